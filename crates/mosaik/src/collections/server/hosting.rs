//! [`Hosting`]: a running server's collections, and its decisions on new ones.

use {
    super::{
        Server,
        description::{Description, Opener},
        namesakes::Summary,
        replica::Replica,
        review::Open,
    },
    crate::{
        discovery::Discovery,
        groups::{Groups, naming::TOPIC_PREFIX},
        network::{
            Network,
            keepers::{Host, Keeper, Obstacle},
        },
        peer::PeerInfo,
        tickets::{Denial, Policy, TicketValidator},
        util::GroupId,
    },
    futures::future::BoxFuture,
    mosaik_primitives::ShortFmtExt,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// A recorded collection, or why it is not open.
type Held = Result<(Arc<Description>, Arc<dyn Replica>), Obstacle>;

pub(super) struct Hosting {
    settings: Server,
    keeper: Arc<Keeper>,
    discovery: Discovery,
    groups: Groups,
    /// Lock this after the registry's state.
    held: Mutex<BTreeMap<GroupId, Held>>,
}

impl Hosting {
    pub(super) fn new(settings: Server, keeper: &Arc<Keeper>, network: &Network) -> Self {
        Self {
            settings,
            keeper: Arc::clone(keeper),
            discovery: network.discovery().clone(),
            groups: network.groups().clone(),
            held: Mutex::default(),
        }
    }

    /// Returns the descriptions in the registry whose collections are not open.
    fn unopened(&self) -> Vec<(GroupId, Result<Description, Obstacle>)> {
        let (state, held) = (self.keeper.state.borrow(), self.held.lock());
        let unopened = state.descriptions.iter().filter(|(id, bytes)| {
            !bytes.starts_with(TOPIC_PREFIX) && !matches!(held.get(id), Some(Ok(_)))
        });
        unopened
            .map(|(id, bytes)| (*id, Description::decode(bytes)))
            .collect()
    }

    pub(super) fn open(&self) -> Vec<Open> {
        let held = self.held.lock();
        let open = held
            .iter()
            .filter_map(|(id, held)| held.clone().ok().map(|(it, replica)| (*id, it, replica)));
        open.collect()
    }

    pub(super) async fn open_recorded(&self, network: &Network) {
        for (group, description) in self.unopened() {
            let opened = async {
                let description = description?;
                let open = self.opener(&group, &description).await?;
                Ok((Arc::new(description), open(network)))
            };
            let opened = opened.await;
            self.held.lock().insert(group, opened);
        }
    }

    async fn opener(&self, group: &GroupId, description: &Description) -> Result<Opener, Obstacle> {
        if description.is_protected() && !self.keeper.is_gated {
            return Err(Obstacle::unguarded("the server"));
        }
        let config = description.config(group, &self.settings.validators.0)?;
        let needed = [&config.tickets[..], &config.writer_tickets].concat();
        self.check_tickets("server", &self.discovery.my_info(), &needed)
            .await?;
        description.opener(config)
    }

    async fn check_tickets(
        &self,
        who: &str,
        peer: &PeerInfo,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Result<(), Obstacle> {
        let links = self.discovery.links();
        let policy = Policy::new(
            links.network_id(),
            "a server's collection",
            |_| true,
            validators,
        );
        let verdict = policy.admit_when_decided(peer, links.limits()).await;
        verdict.map(drop).map_err(|why| Obstacle {
            is_refusal: why != Denial::UNDECIDED && why != Denial::PENDING,
            detail: format!("the {who} has no valid ticket for the collection ({why})"),
            remedy: format!("Give the {who} a ticket."),
        })
    }

    async fn accept(
        &self,
        group: GroupId,
        bytes: &[u8],
        client: &PeerInfo,
    ) -> Result<(), Obstacle> {
        let asked = Description::decode(bytes)?;
        let config = asked.config(&group, &self.settings.validators.0)?;
        let recorded = self.keeper.state.borrow().descriptions.get(&group).cloned();
        if let Some(recorded) = recorded {
            if Description::decode(&recorded)?.order != asked.order {
                return Err(Obstacle::refusal(
                    "the servers keep this queue with another order of priorities",
                    "Use the same type of priorities in all programs, or another name.",
                ));
            }
        } else {
            drop(self.opener(&group, &asked).await?);
            self.check_tickets("client", client, &config.tickets)
                .await?;
            // A collection that exists needs keepers even if it has a namesake.
            if !self.keeper.exists(&group) {
                self.check_namesakes(&group, &asked, true).await?;
            }
            self.keeper
                .describe(group, bytes.to_vec(), self.settings.max_collections)
                .await?;
        }
        self.check_namesakes(&group, &asked, false).await
    }

    /// Fails if another collection of the same name and kind has content, which `asked` would hide.
    async fn check_namesakes(
        &self,
        group: &GroupId,
        asked: &Description,
        is_new: bool,
    ) -> Result<(), Obstacle> {
        let unavailable = || {
            Obstacle::passing(
                "another collection with this name is unavailable, and may have content",
            )
        };
        if is_new
            && self
                .unopened()
                .iter()
                .any(|(id, it)| id != group && it.as_ref().is_ok_and(|it| it.has_name_of(asked)))
        {
            return Err(unavailable());
        }
        let namesake = |(id, held): (&GroupId, &Held)| {
            let held = held
                .as_ref()
                .ok()
                .filter(|(it, _)| id != group && it.has_name_of(asked))?;
            Some((*id, held.clone()))
        };
        let namesakes: Vec<_> = self.held.lock().iter().filter_map(namesake).collect();
        let own = self
            .held
            .lock()
            .get(group)
            .cloned()
            .and_then(Result::ok)
            .map(|(_, replica)| replica.summary().succession);
        for (id, (other, replica)) in namesakes {
            if is_new && self.keeper.exists(&id) && replica.refresh().await.is_err() {
                return Err(unavailable());
            }
            let is_stranded =
                |it: Summary| it.is_stranded_by(group, own.as_ref(), &asked.predecessors);
            if is_new && asked.is_lock() && is_stranded(replica.summary().of_lock()) {
                return Err(Obstacle::refusal(
                    format!(
                        "the servers keep this name {} (group {}), and each of two locks could have a holder",
                        other.difference(asked),
                        id.short()
                    ),
                    "Open it with its own settings. To change those, use `migrating_from`, or another name.",
                ));
            }
            if is_stranded(replica.summary()) {
                return Err(Obstacle::refusal(
                    format!(
                        "stranded data: the servers keep this name {}, and that collection (group {}) is not empty",
                        other.difference(asked),
                        id.short()
                    ),
                    "Open it with its own types and settings. To change those, use `migrating_from`, or empty it first.",
                ));
            }
        }
        Ok(())
    }
}

impl Host for Hosting {
    fn admit<'a>(
        &'a self,
        group: GroupId,
        description: &'a [u8],
        client: &'a PeerInfo,
    ) -> BoxFuture<'a, Result<(), Obstacle>> {
        Box::pin(self.accept(group, description, client))
    }

    fn failure(&self) -> Option<Obstacle> {
        let (state, held) = (self.keeper.state.borrow(), self.held.lock());
        state.descriptions.iter().find_map(|(id, description)| {
            let mut obstacle = match held.get(id) {
                Some(held) => held.as_ref().err()?.clone(),
                None if description.starts_with(TOPIC_PREFIX) && self.groups.has_joined(id) => {
                    return None;
                }
                None => state
                    .origins
                    .get(id)
                    .map(|_| Obstacle::passing("the server is starting"))?,
            };
            obstacle.detail = format!("group {} is not open: {}", id.short(), obstacle.detail);
            Some(obstacle)
        })
    }
}
