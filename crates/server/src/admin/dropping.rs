//! A server's side of a drop: which topics are dropped with an object, who may drop it, and which
//! servers have erased it.

use {
    super::{
        answers::{Admin, POLL_TIMEOUT, unknown},
        granting,
        wire::Answer,
    },
    crate::{
        calls::{Asker, ObjectRef},
        object::{Details, Erasure, Error, Object},
        registry::described_ids,
    },
    mosaik_collections::wire::MAX_BATCH,
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::{
        MachineDescription,
        grants::Need,
        registry::{Command, State},
    },
    std::collections::BTreeSet,
    tokio::time::timeout,
};

/// Caps the token floor that a drop sets. A writer can raise its own lock's tokens at will, and
/// could otherwise use up those of all later locks.
const MAX_TOKEN_FLOOR: u64 = 1 << 63;

impl Admin {
    pub(super) async fn drop(&self, targets: &[ObjectRef], asker: &Asker) -> Result<(), Error> {
        // Skip the objects that are gone, so that a repeated request succeeds.
        let mut objects: Vec<_> = targets
            .iter()
            .take(MAX_BATCH)
            .filter_map(|target| self.target(*target).ok())
            .collect();
        let Some((first, _)) = objects.first().cloned() else {
            // Still wait for absent servers, because the first attempt may have ended before it
            // did.
            self.keeper.outlast_absent_servers(&BTreeSet::new()).await;
            return Ok(());
        };
        let topics = self.topics_of(&first, &objects);
        objects.retain(|(object, _)| topics.iter().all(|(topic, _)| topic.id != object.id));
        for (object, _) in objects.iter().chain(&topics) {
            granting::permit_on(&self.keeper, &asker.peer, Need::Manage, &object.id).await?;
        }
        if targets.len() > MAX_BATCH
            || objects
                .iter()
                .any(|(object, _)| object.kind != first.kind || !object.has_name(&first.name))
        {
            return Err(Error::Invalid(
                "the objects to drop must have one name and kind".to_owned(),
            ));
        }
        let changed = || Error::Unavailable(format!("{first} is changing"));
        let name = {
            let directory = &self.keeper.state.borrow().directory;
            let listed = directory
                .objects
                .get(&first.id)
                .filter(|object| object.generation == first.generation);
            listed
                .and_then(|object| directory.names.get(&object.name))
                .ok_or_else(changed)?
                .clone()
        };
        // A program would create the missing shards again, empty, beside the others.
        let is_shard = |details: &Details| matches!(details, Details::Machine(machine) if machine.shard.count > 1);
        let left = name
            .groups
            .iter()
            .filter(|id| objects.iter().all(|(object, _)| object.id != **id));
        if left
            .filter_map(|id| self.object(*id))
            .any(|(_, details)| is_shard(&details))
        {
            return Err(Error::Invalid(format!(
                "the {first} has shards, which can only be dropped together; leave out --id"
            )));
        }
        // If another machine keeps the name, it also keeps the outputs.
        if name
            .groups
            .iter()
            .all(|id| objects.iter().any(|(object, _)| object.id == *id))
        {
            objects.extend(topics);
        }
        let mut token = 0;
        for (object, details) in &objects {
            token = self
                .check_drop(object, details, asker)
                .await
                .map_err(|why| why.about(&format_args!("cannot drop the {object}")))?
                .clamp(token, MAX_TOKEN_FLOOR);
        }
        let groups: Vec<_> = objects.iter().map(|(object, _)| object.id).collect();
        let other_voters = groups.iter().filter_map(|id| self.keeper.other_voters(id));
        let other_voters = other_voters.reduce(|all, more| &all | &more);
        self.keeper
            .execute(Command::Drop {
                groups,
                revision: name.revision,
                token,
            })
            .await
            .map_err(|refusal| unknown(&refusal))?;
        if self.target((first.id, first.generation)).is_ok() {
            return Err(changed());
        }
        self.keeper
            .audit(&asker.peer, format_args!("dropped the {first}"));
        if let Some(voters) = other_voters {
            self.keeper.outlast_absent_servers(&voters).await;
        }
        Ok(())
    }

    /// Returns a topic's dead letters or a machine's outputs, which the next object of that name
    /// must not inherit. Shards differ in their named outputs while a build that adds one rolls out.
    fn topics_of(&self, owner: &Object, objects: &[(Object, Details)]) -> Vec<(Object, Details)> {
        let mut names = BTreeSet::new();
        for (object, details) in objects {
            match details {
                _ if object.kind != owner.kind || object.name != owner.name => {}
                Details::Topic => names.extend([owner.name.clone()]),
                Details::Machine(machine) => names.extend(machine.topics()),
                Details::Collection(_) => return Vec::new(),
            }
        }
        described_ids(&self.keeper)
            .into_iter()
            .filter(|id| *id != owner.id)
            .filter_map(|id| self.object(id))
            .filter(|(object, details)| {
                matches!(details, Details::Topic) && names.iter().any(|name| object.has_name(name))
            })
            .collect()
    }

    /// Succeeds if `asker` may drop the object now, and returns a bound on its fencing tokens.
    async fn check_drop(
        &self,
        object: &Object,
        details: &Details,
        asker: &Asker,
    ) -> Result<u64, Error> {
        match details {
            Details::Collection(description) => {
                self.collections
                    .check_drop(&object.id, description, asker)
                    .await?;
                return self.check_unused(&object.id).await;
            }
            Details::Topic => self.topics.check_manager(&object.name, &asker.peer).await?,
            Details::Machine(MachineDescription { tickets, .. }) => {
                self.collections.check_asker(tickets, asker).await?;
                if let Some(servers) = self.keeper.servers_with(&object.id, &object.name).await {
                    return Err(Error::InUse(format!(
                        "it is open on {servers}, and a restart there would create it again, empty. \
                         First restart the servers with a program that does not open it, such as `mosaik server`"
                    )));
                }
            }
        }
        Ok(0)
    }

    pub(super) fn erasing(&self) -> Answer {
        Answer::Erasing(self.keeper.state.borrow().directory.erase_upto)
    }

    pub(super) async fn erased(&self, upto: u64) -> Answer {
        let (mut state, running) = (self.keeper.state.clone(), self.keeper.running());
        let is_done = |state: &State, id: &Digest| state.directory.has_erased(id, upto);
        let is_final = timeout(
            POLL_TIMEOUT,
            state.wait_for(|state| {
                running
                    .iter()
                    .all(|id| is_done(state, id) || !state.is_enrolled(id))
            }),
        )
        .await
        .is_ok();
        let (state, mut erasure) = (state.borrow(), Erasure::default());
        for (id, name) in state
            .nodes
            .iter()
            .filter(|(id, _)| state.is_in_service(id) || running.contains(id))
        {
            let server = format!("{name} ({})", id.short());
            let copies = state
                .directory
                .erased
                .get(id)
                .into_iter()
                .flat_map(|erased| &erased.set_aside);
            erasure
                .set_aside
                .extend(copies.map(|copy| format!("{copy}/ on {server}")));
            erasure
                .pending
                .extend((!is_done(&state, id)).then_some(server));
        }
        erasure.backups = self.keeper.backups();
        Answer::Erased { erasure, is_final }
    }
}
