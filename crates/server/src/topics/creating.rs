//! Creates topics: lists them in the registry, and gives them slots.

use {
    super::{
        TopicServer,
        log::{Change, Command, Key, Log, SHARED, topic_id},
        replica::Replica,
    },
    core::time::Duration,
    mosaik_groups::naming::TOPIC_PREFIX,
    mosaik_peers::{peer::PeerInfo, util::GroupId},
    mosaik_state::cluster::grants::Target,
    mosaik_topics::{
        Error,
        state::{Entry, Operation, Settings, root},
        wire::Refusal,
    },
    std::collections::BTreeMap,
    tokio::time::timeout,
};

/// How long a follower waits for the leader to create a topic. It is enough for a read and a commit
/// of the registry within one region.
const LEADERS_HEAD_START: Duration = Duration::from_millis(50);

/// A handshake that may create its topic.
pub(super) struct Creation<'a> {
    pub(super) name: &'a str,
    pub(super) declared: &'a Settings,
    pub(super) client: &'a PeerInfo,
    /// Whether a new topic holds no slot yet, because a worker's mistyped name must not use up
    /// those of publishers.
    pub(super) is_tentative: bool,
}

impl TopicServer {
    /// Returns a topic that this server does not have open, and lists it if necessary. Also returns
    /// whether the topic's state has every command that was acknowledged before this call.
    pub(super) async fn find_or_create(
        &self,
        creation: &Creation<'_>,
    ) -> Result<(Replica, bool), Refusal> {
        let name = creation.name;
        let log = self.choose_log(name);
        self.node.keeper.check_keeps(&log)?;
        self.leave_creation_to_leader(name, &log).await?;
        match self.create_without_reading(creation, log).await {
            Ok(Some(replica)) => return Ok((replica, true)),
            Err(refusal) if !refusal.is_final() => return Err(refusal),
            // The topic may exist after all. Otherwise the refusal occurs again below.
            Ok(None) | Err(_) => {}
        }
        if let Some(replica) = self.find(name).await? {
            return Ok((replica, false));
        }
        self.check_creation(name, creation.declared, creation.client)
            .await?;
        let replica = if creation.is_tentative {
            self.list_topic(name, log, self.max_groups, true).await?
        } else {
            self.create(name).await?
        };
        Ok((replica, false))
    }

    /// Creates a topic with one commit of the registry and one of the shared log. This server may
    /// lag behind both, because these commands leave an existing topic as it is.
    async fn create_without_reading(
        &self,
        creation: &Creation<'_>,
        home: GroupId,
    ) -> Result<Option<Replica>, Refusal> {
        let Creation {
            name,
            declared,
            client,
            is_tentative,
        } = *creation;
        let (keeper, id) = (&self.node.keeper, topic_id(name));
        // A topic of dead letters depends on the current rules of another topic.
        let is_new = root(name) == name && !keeper.state.borrow().descriptions.contains_key(&id);
        let Some(log) = self.shared(&home).filter(|_| is_new) else {
            return Ok(None);
        };
        self.check_creation(name, declared, client).await?;
        self.register(name, home, self.max_groups, is_tentative)
            .await?;
        let listed = {
            let state = keeper.state.borrow();
            let is_shared = state.group_of(&id) == home && !state.has_moved(&id);
            let object = state.directory.objects.get(&id).filter(|_| is_shared);
            object.map(|object| (object.generation, state.directory.position()))
        };
        let Some((generation, seen)) = listed.filter(|_| log.table.get(name).is_none()) else {
            return Ok(None);
        };
        let create = Operation::Found {
            declared: declared.clone(),
            checked: None,
        };
        log.prepare_all([
            Change::add_empty(name, generation, seen).into(),
            Command::For(Key::Shared(generation), Entry::Own(create)),
        ])
        .await?;
        let replica = self.get(name).filter(|replica| !replica.store.has_ended());
        if replica.is_some() {
            self.audit_declared(name, declared, client);
        }
        Ok(replica)
    }

    /// A client may ask all servers at once to create a topic. On a follower, this gives the shared
    /// log's leader a head start, and fails if the topic is listed meanwhile. Otherwise each server
    /// would commit the same commands.
    async fn leave_creation_to_leader(&self, name: &str, log: &GroupId) -> Result<(), Refusal> {
        let (mut registry, id) = (self.node.keeper.state.clone(), topic_id(name));
        let follows = |log: Log| log.group.leader().is_some() && !log.group.is_leader();
        if !self.shared(log).is_some_and(follows)
            || registry.borrow().descriptions.contains_key(&id)
        {
            return Ok(());
        }
        let listed = registry.wait_for(|state| state.descriptions.contains_key(&id));
        match timeout(LEADERS_HEAD_START, listed).await {
            Ok(Ok(_)) => Err(Refusal::offline("another server is creating the topic")),
            // If the registry has stopped, creating the topic says why.
            Ok(Err(_)) | Err(_) => Ok(()),
        }
    }

    /// Returns the log of a topic, or the one for a new topic. Servers that reach each other choose
    /// the same, so that only that log's holders create the topic.
    fn choose_log(&self, name: &str) -> GroupId {
        let keeper = &self.node.keeper;
        if keeper.state.borrow().logs.all.len() <= 1 {
            return *SHARED;
        }
        let (id, running) = (topic_id(name), keeper.running());
        let state = keeper.state.borrow();
        let home = state.logs.homes.get(&id).map(|home| home.log);
        if let Some(log) = home.or_else(|| state.log_of_relative(name)) {
            return log;
        }
        // The planner splits a log until its topics require the same tag, so any one topic shows
        // its log's tag.
        let (wanted, mut tags) = (state.tag_for(&Target::topic(name)), BTreeMap::new());
        for (topic, home) in state
            .logs
            .homes
            .iter()
            .take_while(|_| !state.placement.tags.is_empty())
        {
            tags.entry(home.log).or_insert_with(|| state.tag_of(topic));
        }
        let best = state.logs.all.keys().max_by_key(|log| {
            let holders = state.holders(log);
            let has_majority =
                2 * holders.iter().filter(|id| running.contains(id)).count() > holders.len();
            (
                has_majority,
                tags.get(*log).copied().flatten() == wanted,
                log.derive(name),
            )
        });
        best.map_or(*SHARED, |log| *log)
    }

    async fn register(
        &self,
        name: &str,
        log: GroupId,
        limit: u32,
        is_tentative: bool,
    ) -> Result<(), Refusal> {
        let (ids, keeper) = ((topic_id(name), log), &self.node.keeper);
        let description = [TOPIC_PREFIX, name.as_bytes()].concat();
        let described = keeper.describe_topic(ids, description, limit, is_tentative);
        Ok(described.await?)
    }

    pub(super) async fn list_topic(
        &self,
        name: &str,
        log: GroupId,
        limit: u32,
        is_tentative: bool,
    ) -> Result<Replica, Refusal> {
        self.register(name, log, limit, is_tentative).await?;
        Ok(self.open(name).await?.ok_or(Error::NotFound)?)
    }

    pub(super) async fn create(&self, name: &str) -> Result<Replica, Refusal> {
        let replica = match self.get(name) {
            Some(_) => self.find(name).await?.ok_or(Error::NotFound)?,
            None => {
                self.list_topic(name, self.choose_log(name), self.max_groups, false)
                    .await?
            }
        };
        self.give_slot(&replica).await?;
        Ok(replica)
    }

    pub(super) async fn give_slot(&self, replica: &Replica) -> Result<(), Refusal> {
        let given = self
            .node
            .keeper
            .give_slot(&replica.store.id, self.max_groups);
        Ok(given.await?)
    }
}
