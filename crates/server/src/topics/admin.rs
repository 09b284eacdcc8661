//! Lists, exports and imports a server's topics, and says who may drop them.

use {
    super::{TopicServer, log::topic_id, replica::Replica},
    crate::{
        calls::Outlet,
        object::{Error, Object, ObjectState, rule_names},
    },
    bytes::Bytes,
    mosaik_peers::{peer::PeerInfo, util::GroupId},
    mosaik_state::cluster::grants::Need,
    mosaik_topics::{
        state::{Entry, Import, Outcome, check_name, root},
        wire::Refusal,
    },
};

pub(super) fn encode(step: &Import) -> Vec<u8> {
    postcard::to_allocvec(step).expect("numbers, text and bytes can be encoded")
}

fn decode(command: &[u8]) -> Result<Import, Error> {
    postcard::from_bytes(command)
        .map_err(|why| Error::Invalid(format!("the export is malformed: {why}")))
}

#[doc(hidden)]
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal.error() {
            _ if refusal.may_have_run => Self::Unknown(refusal.to_string()),
            Some(mosaik_topics::Error::NotAllowed(why)) => Self::NotAllowed(why.clone()),
            Some(error @ mosaik_topics::Error::NotFound) => Self::NotFound(error.to_string()),
            Some(error) => Self::Invalid(error.to_string()),
            None if refusal.is_denial() => Self::NotAllowed(refusal.to_string()),
            None if refusal.is_final() => Self::Invalid(refusal.to_string()),
            None => Self::Unavailable(refusal.to_string()),
        }
    }
}

impl TopicServer {
    async fn current(&self, name: &str) -> Result<Replica, Refusal> {
        let replica = self
            .find(name)
            .await?
            .ok_or(mosaik_topics::Error::NotFound)?;
        replica.refresh().await?;
        Ok(replica)
    }

    /// Adds the topic's rules to `object`, if `peer` meets them.
    pub(crate) async fn describe_rules(
        &self,
        object: &mut Object,
        peer: &PeerInfo,
    ) -> Result<(), Error> {
        let rules = self
            .authorize(&object.name, Need::See, peer)
            .await?
            .unwrap_or_default();
        let (readers, workers) = rules.readers_and_workers();
        object.rules = [
            rule_names("reader ticket", &readers),
            rule_names("worker ticket", &workers),
            rule_names("publisher ticket", &rules.publishers),
        ]
        .concat();
        Ok(())
    }

    /// Adds the replica's item type, size and state to `object`.
    pub(crate) async fn measure(&self, object: &mut Object) -> Result<(), Error> {
        let replica = self.current(&object.name).await?;
        let state = replica.store.state.read();
        state
            .types
            .last()
            .map_or("anything", |latest| &latest.name)
            .clone_into(&mut object.type_name);
        object.entries = Some(
            state
                .segments
                .iter()
                .map(|segment| segment.end.offset - segment.start.offset)
                .sum(),
        );
        object.bytes = Some(state.bytes());
        object.state = match (state.exists, state.is_importing()) {
            (true, _) => ObjectState::InUse,
            (_, true) => ObjectState::Incomplete,
            _ => ObjectState::Unused,
        };
        Ok(())
    }

    pub(crate) async fn check_manager(&self, name: &str, peer: &PeerInfo) -> Result<(), Error> {
        // Skip the check if there is no rule for keepers, because then no topic has access rules.
        // That lets a topic without a majority be dropped.
        let (keeper, own) = (&self.node.keeper, self.get(root(name)));
        let is_elsewhere = !keeper.is_holder(&topic_id(root(name)));
        let is_open = own.map_or(is_elsewhere, |replica| {
            !replica.store.state.read().settings.is_protected()
        });
        if is_open && !keeper.is_gated() || is_elsewhere && keeper.is_keeper(peer).await {
            return Ok(());
        }
        match self.authorize(name, Need::Manage, peer).await {
            Err(refusal) if refusal.error() != Some(&mosaik_topics::Error::NotFound) => {
                Err(refusal.into())
            }
            _ => Ok(()),
        }
    }

    pub(crate) async fn export(&self, name: &str, out: &Outlet) -> Result<(), Error> {
        let replica = self.current(name).await?;
        let ((first, last), segments) = {
            let state = Some(replica.store.state.read())
                .filter(|state| state.exists)
                .ok_or(Refusal::from(mosaik_topics::Error::NotFound))?;
            let files = state.files().map(|file| (file, state.export_file(file)));
            (state.export(), files.collect::<Vec<_>>())
        };
        for step in first {
            out.send(encode(&step)).await?;
        }
        for (segment, step) in segments {
            if replica.store.state.read().segment(segment.id()).is_none() {
                return Err(Error::Unavailable("retention has removed items during the export; try again, or export from a backup".to_owned()));
            }
            let records = replica.whole(segment, false).await.map_err(Refusal::from)?;
            out.send(encode(&step(records))).await?;
        }
        for step in last {
            out.send(encode(&step)).await?;
        }
        Ok(())
    }

    /// Returns whether the topic is registered, but neither a client nor an import has created it.
    pub(crate) async fn is_blank(&self, name: &str) -> Result<bool, Error> {
        Ok(self
            .current(name)
            .await?
            .store
            .state
            .read()
            .settings
            .rules
            .is_none())
    }

    /// Succeeds if `peer` could import a topic that begins with `command`.
    pub(crate) async fn check_import(
        &self,
        name: &str,
        id: &GroupId,
        command: &[u8],
        peer: &PeerInfo,
    ) -> Result<(), Error> {
        let (Import::Begin(settings), true) = (
            decode(command)?,
            check_name(name).is_ok() && topic_id(name) == *id,
        ) else {
            return Err(Error::Invalid("the export is malformed".to_owned()));
        };
        self.check_settings(&settings).map_err(Refusal::from)?;
        self.check_rules(&settings.rules.unwrap_or_default(), Need::Manage, peer)
            .await?;
        self.check_manager(name, peer).await
    }

    pub(crate) async fn begin_import(&self, name: &str) -> Result<(), Error> {
        if root(name) != name {
            self.rules(name).await?;
        }
        Ok(self.create(name).await?.refresh().await?)
    }

    pub(crate) async fn import(&self, name: &str, commands: &[Bytes]) -> Result<(), Error> {
        let replica = self.current(name).await?;
        for command in commands {
            replica.check_capacity().map_err(Refusal::from)?;
            if let Outcome::Refused(why) = replica.submit(Entry::Import(decode(command)?)).await? {
                return Err(Refusal::from(why).into());
            }
        }
        Ok(())
    }
}

mosaik_peers::util::pinned::shapes!("imports of topics": Import);
