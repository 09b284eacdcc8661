//! [`Disks`]: what servers tell each other about their disks and files (ADR 46).
//!
//! This is not in the topics' logs, because a full disk concerns all topics, and may prevent
//! commits.

use {
    super::{TopicServer, replica::Replica},
    crate::calls::caller,
    core::{convert::Infallible, time::Duration},
    mosaik_groups::naming::DISKS,
    mosaik_messaging::functions::Functions,
    mosaik_node::cluster::positional::{self, Caller},
    mosaik_peers::util::PeerId,
    mosaik_state::cluster::grants::Target,
    mosaik_topics::{
        Error,
        state::{Operation, Segment},
        wire::{Refusal, admit},
    },
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, sync::Arc},
    tokio::{
        sync::watch,
        time::{sleep, timeout},
    },
};

/// How long a server waits for a change before it repeats its answer.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Question {
    /// Waits until the server's trouble differs from this one.
    Trouble(Option<String>),
    /// Verifies these segments of a topic, and lists all that the server lacks.
    Missing(String, Vec<Segment>),
    /// Makes a closed topic's files durable, and lists the segments that the server may lack.
    Park(String),
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Account {
    trouble: Option<String>,
    pub(super) missing: Vec<Segment>,
}

pub(super) struct Disks {
    calls: Caller<Question, Account, Error>,
    /// Why this server should get no further items, by topic.
    own: watch::Sender<BTreeMap<String, String>>,
    /// The same for the other keepers.
    others: Mutex<BTreeMap<PeerId, String>>,
}

impl Disks {
    pub(super) fn new(functions: &Functions) -> Self {
        Self {
            calls: caller(functions, DISKS, 2 * POLL_TIMEOUT).build(),
            own: watch::Sender::default(),
            others: Mutex::default(),
        }
    }

    /// Returns whether the topic's trouble has changed.
    pub(super) fn note(&self, topic: &str, trouble: Option<String>) -> bool {
        self.own.send_if_modified(|all| match trouble {
            Some(why) => all.insert(topic.to_owned(), why.clone()) != Some(why),
            None => all.remove(topic).is_some(),
        })
    }

    /// Returns how many of this server's topics cannot store items.
    pub(super) fn troubled(&self) -> usize {
        self.own.borrow().len()
    }

    pub(super) async fn ask(&self, peer: &PeerId, question: Question) -> Result<Account, Refusal> {
        Box::pin(positional::ask(&self.calls, peer, question)).await
    }

    async fn follow(&self, peer: PeerId) {
        loop {
            let known = self.others.lock().get(&peer).cloned();
            let account = self.ask(&peer, Question::Trouble(known.clone())).await;
            // If the keeper does not answer, assume that its disk is unchanged.
            let trouble = account.map_or(known.clone(), |account| account.trouble);
            match trouble {
                same if same == known => sleep(RETRY_DELAY / 4).await,
                Some(why) => drop(self.others.lock().insert(peer, why)),
                None => drop(self.others.lock().remove(&peer)),
            }
        }
    }
}

impl TopicServer {
    /// Follows the disks of the connected keepers.
    pub(super) async fn follow_disks(&self) -> Infallible {
        let mut followers = BTreeMap::new();
        loop {
            let mut peers = self.node.keeper.connected();
            let serving = Arc::clone(&self.node.disks.calls.candidates().borrow());
            peers.retain(|peer| serving.contains_key(peer));
            followers.retain(|peer, _| peers.contains(peer));
            self.node
                .disks
                .others
                .lock()
                .retain(|peer, _| peers.contains(peer));
            for peer in peers {
                let (node, tasks) = (Arc::clone(&self.node), self.node.discovery.tasks());
                followers.entry(peer).or_insert_with(|| {
                    tasks.spawn_owned(async move { node.disks.follow(peer).await })
                });
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Answers another keeper's question. Consumes `self`, so that a waiting call does not keep a
    /// stopped server's topics open.
    pub(super) async fn account(
        self: Arc<Self>,
        question: Question,
        peer: &PeerId,
    ) -> Result<Account, Refusal> {
        admit(&self.node.discovery, &self.node.keeper.rule, peer).await?;
        if !self.node.keeper.connected().contains(peer) {
            return Err(Error::NotAllowed("only keepers may ask".to_owned()).into());
        }
        match question {
            Question::Trouble(known) => {
                let (mut own, functions) =
                    (self.node.disks.own.subscribe(), self.node.functions.clone());
                drop(self);
                tokio::select! {
                    _ = timeout(POLL_TIMEOUT, own.wait_for(|all| all.values().next() != known.as_ref())) => {}
                    () = functions.closing() => {}
                }
                let trouble = own.borrow().values().next().cloned();
                Ok(Account {
                    trouble,
                    ..Account::default()
                })
            }
            Question::Missing(topic, suspects) => {
                let replica = self.find(&topic).await?.ok_or(Error::NotFound)?;
                Ok(Account {
                    missing: replica.missing(&suspects).await?,
                    ..Account::default()
                })
            }
            Question::Park(topic) => Ok(Account {
                missing: self.park(&topic).await?,
                ..Account::default()
            }),
        }
    }
}

impl Replica {
    pub(super) fn voters(&self) -> Vec<PeerId> {
        self.log
            .group
            .shared()
            .status
            .lock()
            .voters()
            .map(|voter| voter.peer)
            .collect()
    }

    /// Returns the other voters that are connected and have disk space for items.
    pub(super) fn others_with_space(&self) -> Vec<PeerId> {
        let (mut voters, bonds) = (self.voters(), self.log.group.bonds());
        voters.retain(|voter| {
            bonds.contains_peer(voter) && !self.node.disks.others.lock().contains_key(voter)
        });
        voters
    }

    /// Fails if the topic's prefix has reached its limit, or unless this server and a majority have
    /// disk space. Every commit needs a majority, including one that frees space.
    pub(super) fn check_capacity(&self) -> Result<(), Error> {
        if let Some(why) = self
            .node
            .keeper
            .access()
            .and_then(|access| access.exceeded(&Target::topic(&self.store.name), 1))
        {
            return Err(Error::DiskFull(format!(
                "{why}; lower the retention of its topics, or raise it with `mosaik limit`"
            )));
        }
        self.check_disks()
    }

    /// Like [`Self::check_capacity`], without the limit of the topic's prefix.
    pub(super) fn check_disks(&self) -> Result<(), Error> {
        if let Some(why) = self.store.files.trouble_text() {
            return Err(Error::DiskFull(why));
        }
        let troubled = self.node.disks.others.lock().clone();
        if troubled.is_empty() {
            return Ok(());
        }
        let voters = self.voters();
        let with_room = self.others_with_space().len()
            + usize::from(voters.contains(&self.log.group.local_id()));
        match troubled.iter().find(|(peer, _)| voters.contains(peer)) {
            Some((peer, why)) if 2 * with_room <= voters.len() => {
                let (all, peer) = (voters.len(), peer.fmt_short());
                Err(Error::DiskFull(format!(
                    "only {with_room} of {all} have room; on {peer}, {why}"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Refuses an item or an atomic batch that is larger than the remaining quota of its prefix.
    pub(super) fn check_size(&self, operation: &Operation) -> Result<(), Error> {
        let access = self.node.keeper.access();
        let Some(room) = access.and_then(|access| access.room(&Target::topic(&self.store.name)))
        else {
            return Ok(());
        };
        let bytes = operation.indivisible_bytes()?;
        if bytes > room {
            return Err(Error::DiskFull(format!(
                "the item or batch has {bytes} bytes, and its prefix has room for {room}; publish less at a time, or raise the limit with `mosaik limit`"
            )));
        }
        Ok(())
    }
}

mosaik_peers::util::pinned::shapes!("questions about disks": Question, Account);
