//! [`CollectionServer`]: a running server's collections, and its decisions on new ones.

mod admin;
mod learning;
mod names;
mod predecessors;
mod replica;
mod review;
#[cfg(test)]
mod tests;

use {
    super::{Server, registry::described_ids, server::already_running, topics},
    core::{convert::Infallible, sync::atomic::AtomicBool, time::Duration},
    futures::future::BoxFuture,
    mosaik_collections::description::{Description, validators},
    mosaik_groups::{
        Groups, WAKING,
        naming::TOPIC_PREFIX,
        peer_policy::Intent,
        sweep::{Scope, Sweep},
    },
    mosaik_node::{
        Network,
        cluster::{CollectionHost, Keeper, Named, Refusal, RoleError, refusals},
    },
    mosaik_peers::{
        credentials::Services,
        discovery::Discovery,
        peer::PeerInfo,
        tickets::{Denial, Policy, TicketValidator},
        util::{GroupId, texts},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::{
        MachineDescription,
        grants::{Need, Target},
    },
    parking_lot::Mutex,
    replica::{Opener, Opens, Replica},
    review::{Open, Sizes},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::time::sleep,
};

pub(super) use replica::Stored;

/// How often a collection that could not be opened is tried again, in case a ticket has arrived.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A recorded collection, or why it is not open.
type Held = Result<(Arc<Description>, Arc<dyn Replica>), Refusal>;

pub(super) struct CollectionServer {
    settings: Server,
    keeper: Arc<Keeper>,
    discovery: Discovery,
    groups: Groups,
    /// Lock this after the registry's state.
    held: Mutex<BTreeMap<GroupId, Held>>,
    /// Each collection's latest writer's types, if they differ from those in the registry.
    latest_types: Mutex<BTreeMap<GroupId, [String; 2]>>,
    sizes: Mutex<Sizes>,
    /// Whether all objects together exceeded the server's limit at the last review.
    is_full: AtomicBool,
    unopened: Mutex<Sweep>,
}

impl CollectionServer {
    pub(super) fn start(
        settings: Server,
        keeper: &Arc<Keeper>,
        network: &Network,
    ) -> Result<Arc<Self>, RoleError> {
        let mut host = keeper.host.lock();
        if host.as_ref().is_some_and(|host| host.strong_count() > 0) {
            return Err(already_running());
        }
        let server = Arc::new(Self {
            settings,
            keeper: Arc::clone(keeper),
            discovery: network.discovery().clone(),
            groups: network.groups().clone(),
            held: Mutex::default(),
            latest_types: Mutex::default(),
            sizes: Mutex::default(),
            is_full: AtomicBool::new(false),
            unopened: Mutex::default(),
        });
        *host = Some(Arc::<Self>::downgrade(&server));
        Ok(server)
    }

    pub(super) async fn run(&self, network: &Network, topics: &topics::TopicServer) -> Infallible {
        let (mut state, mut copies) = (self.keeper.state.clone(), self.keeper.changed.subscribe());
        let opening = async {
            let mut sweep = Sweep::default();
            loop {
                let scope = sweep.next(&self.groups);
                self.open_recorded(network, &scope).await;
                for (id, _) in scope
                    .of(&self.held.lock())
                    .filter(|(_, held)| held.is_err())
                {
                    sweep.again(*id);
                }
                tokio::select! {
                    Ok(()) = state.changed() => {}
                    Ok(()) = copies.changed() => {}
                    () = sleep(RETRY_INTERVAL) => {}
                }
            }
        };
        tokio::join!(self.review(topics), self.answer_replicas(), opening).0
    }

    fn get(&self, group: &GroupId) -> Option<(Arc<Description>, Arc<dyn Replica>)> {
        let held = self
            .keeper
            .is_listed(group)
            .then(|| self.held.lock().get(group)?.clone().ok())?;
        held.filter(|(_, replica)| !replica.shared().is_dropped())
    }

    fn replica(&self, group: &GroupId) -> Option<Arc<dyn Replica>> {
        self.get(group).map(|(_, replica)| replica)
    }

    /// Records a collection in the registry.
    async fn describe(&self, group: GroupId, description: &Description) -> Result<(), Refusal> {
        let (bytes, limit) = (description.with_own_timing(), self.settings.max_collections);
        self.keeper.describe(group, bytes, limit).await
    }

    fn recorded(&self, group: &GroupId) -> Option<Description> {
        Description::decode(self.keeper.state.borrow().descriptions.get(group)?).ok()
    }

    fn open(&self, scope: &Scope) -> Vec<Open> {
        let held = self.held.lock();
        let open = scope.of(&held).filter_map(|(id, held)| {
            held.clone()
                .ok()
                .map(|(description, replica)| (*id, description, replica))
        });
        open.collect()
    }

    async fn open_recorded(&self, network: &Network, scope: &Scope) {
        {
            let state = self.keeper.state.borrow();
            let mut held = self.held.lock();
            scope.retain(&mut held, |id, held| {
                held.as_ref()
                    .map_or(state.descriptions.contains_key(id), |(_, replica)| {
                        !replica.shared().is_dropped()
                    })
                    && self.keeper.keeps_by(&state, id)
            });
            scope.retain(&mut self.sizes.lock(), |id, _| held.contains_key(id));
            scope.retain(&mut self.latest_types.lock(), |id, _| held.contains_key(id));
        }
        let is_open = |id: &GroupId, bytes: &[u8]| {
            bytes.starts_with(TOPIC_PREFIX)
                || MachineDescription::decode(bytes).is_some()
                || matches!(self.held.lock().get(id), Some(Ok(_)))
        };
        let mut batch = BTreeSet::new();
        for (group, bytes) in self.keeper.openable(scope, is_open) {
            if batch.len() == WAKING {
                let batch = Scope::Only(core::mem::take(&mut batch));
                self.keeper.pace(&batch).await;
            }
            batch.insert(group);
            let opener = async {
                let description = Description::decode(&bytes)?;
                Ok((self.opener(&group, &description).await?, description))
            };
            let opener = opener.await;
            let _lifecycle = self.keeper.lifecycle.lock().await;
            if self.keeper.is_listed(&group)
                && self.keeper.keeps(&group)
                && self.keeper.state.borrow().descriptions.get(&group) == Some(&bytes)
            {
                let opened =
                    opener.map(|(open, description)| (Arc::new(description), open(network)));
                self.held.lock().insert(group, opened);
            }
        }
    }

    /// Returns the server's validators, and the rules for services that are among `signatures`.
    fn validators(&self, signatures: &[Digest]) -> Vec<Arc<dyn TicketValidator>> {
        let (given, owner) = (self.settings.validators.0.iter(), self.discovery.owner());
        let services = signatures
            .iter()
            .filter_map(|signature| Services::with_signature(*signature, &owner));
        given.cloned().chain(services).collect()
    }

    async fn opener(&self, group: &GroupId, description: &Description) -> Result<Opener, Refusal> {
        if description.is_protected() && !self.keeper.is_gated() {
            return Err(refusals::unguarded("the server"));
        }
        let config = description.config(group, &self.validators(&description.writer_rules()))?;
        let needed = [&config.tickets[..], &config.writer_tickets].concat();
        self.check_tickets("server", &self.discovery.my_info(), &needed)
            .await?;
        description.visit(config, Opens)
    }

    async fn check_tickets(
        &self,
        who: &str,
        peer: &PeerInfo,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Result<(), Refusal> {
        let links = self.discovery.links();
        let policy = Policy::new(
            links.network_id(),
            "a server's collection",
            |_| true,
            validators,
        );
        let verdict = policy.admit_when_decided(peer, links.limits()).await;
        verdict.map(drop).map_err(|why| {
            let detail = format!("the {who} has no valid ticket for the collection ({why})");
            Refusal::rejected(detail, &format!("Give the {who} a ticket."))
                .final_if(why != Denial::UNDECIDED && why != Denial::PENDING)
        })
    }

    async fn accept(
        &self,
        group: GroupId,
        bytes: &[u8],
        client: &PeerInfo,
        exists: bool,
    ) -> Result<(), Refusal> {
        let asked = Description::decode(bytes)?;
        let config = asked.config(&group, &self.validators(&asked.writer_rules()))?;
        let brought = Vec::from_iter(exists.then_some(group));
        if let Some(recorded) = self.recorded(&group) {
            if recorded.order != asked.order {
                return Err(Refusal::rejected(
                    texts::OTHER_ORDER,
                    "Use the same type of priorities in all programs, or another name.",
                ));
            }
            self.check_open(&group, &asked, client).await?;
            self.learn(&group, &asked, client).await;
            return self.keeper.adopt(&brought).await;
        }
        drop(self.opener(&group, &asked).await?);
        self.check_tickets("client", client, &config.tickets)
            .await?;
        self.check_new(&group, &asked, client, exists).await?;
        self.keeper.adopt(&brought).await?;
        let (description, limit) = (asked.with_own_timing(), self.settings.max_collections);
        let target = Target::described(&group, bytes);
        let is_reader = self
            .keeper
            .access()
            .is_some_and(|access| access.preview(client, Need::Prepare, &target).is_err());
        if is_reader {
            self.keeper
                .describe_tentatively(group, description, limit)
                .await
        } else {
            self.keeper.describe(group, description, limit).await
        }
    }

    /// Succeeds if `peer` meets the validators with these signatures, or is a keeper, which has the
    /// files anyway.
    async fn check_rules(&self, signatures: &[Digest], peer: &PeerInfo) -> Result<(), Refusal> {
        if signatures.is_empty() || self.keeper.is_keeper(peer).await {
            return Ok(());
        }
        let peer = self
            .discovery
            .entry(peer.id())
            .unwrap_or_else(|| peer.clone());
        self.check_tickets(
            "client",
            &peer,
            &validators(signatures, &self.validators(signatures))?,
        )
        .await
    }
}

impl CollectionHost for CollectionServer {
    fn admit<'a>(
        &'a self,
        group: GroupId,
        description: &'a [u8],
        client: &'a PeerInfo,
        exists: bool,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(self.accept(group, description, client, exists))
    }

    fn decide<'a>(
        &'a self,
        group: GroupId,
        client: &'a PeerInfo,
        intent: Intent,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(self.allow(group, client, intent))
    }

    fn look_up<'a>(&'a self, store: Digest, client: &'a PeerInfo) -> BoxFuture<'a, Vec<Named>> {
        Box::pin(self.named(store, client))
    }

    fn free_log(&self) -> Option<GroupId> {
        topics::free_log(&self.keeper.state.borrow())
    }

    fn failure(&self) -> Option<Refusal> {
        let all = || described_ids(&self.keeper);
        let mut found = self.unopened.lock().find(&self.groups, all, 1, |id| {
            let (state, held) = (self.keeper.state.borrow(), self.held.lock());
            let description = state.descriptions.get(id)?;
            if let Some(machine) = MachineDescription::decode(description) {
                // Visit the machine again in any case, because the program can close it at any
                // time.
                let is_missing = state.origins.contains_key(id) && !self.groups.has_joined(id);
                return Some(Vec::from_iter(
                    is_missing.then(|| self.keeper.unopened_machine(&machine)),
                ));
            }
            let (is_topic, group) = (description.starts_with(TOPIC_PREFIX), state.group_of(id));
            let refusal = match held.get(id) {
                Some(held) => Some(held.as_ref().err()?.clone()),
                // The planner's reports count the placed groups that are not open yet.
                None if state.placed(id).is_some() => return None,
                None if is_topic && self.groups.has_joined(&group) => return None,
                None => state
                    .origins
                    .get(&group)
                    .map(|_| Refusal::temporary("the server is starting")),
            };
            let due = refusal.filter(|_| !self.keeper.record(&state, &group).is_new());
            Some(Vec::from_iter(due.map(|refusal| Refusal {
                detail: format!("group {} is not open: {}", group.short(), refusal.detail),
                ..refusal
            })))
        });
        found.pop()
    }
}
