//! Limits how many of a topic's sessions one client can use, and how much of a server's memory
//! topics can use.

use {
    super::{TopicServer, replica::Replica, topic_names},
    core::{sync::atomic::Ordering::Relaxed, time::Duration},
    mosaik_collections::replicated::background::Finding,
    mosaik_groups::sweep::Scope,
    mosaik_peers::util::{GroupId, PeerId, inspection::problem_kind},
    mosaik_state::cluster::grants::Target,
    mosaik_topics::{
        Error,
        state::{Consumers, MAX_CLAIMED, Operation, Turn},
        wire::Refusal,
    },
    std::collections::HashMap,
    tokio::time::Instant,
};

/// The most sessions that a peer may open per `PERIOD`: a quarter of those that a topic remembers.
/// The period is the time for which a client repeats a request by default.
const MAX_NEW_SESSIONS: u32 = 1_024;
const PERIOD: Duration = Duration::from_secs(30);
const MAX_PEERS: usize = 4_096;

/// How many sessions each peer has opened in the current period.
#[derive(Default)]
pub(super) struct SessionQuota {
    ends_at: Option<Instant>,
    opened: HashMap<PeerId, u32>,
}

impl SessionQuota {
    /// Counts a request, and returns whether the peer is within its quota. A peer that is alone has
    /// no limit, because it displaces no other peer's sessions.
    fn admit(&mut self, peer: PeerId, is_new: bool, now: Instant) -> bool {
        if self.ends_at.is_none_or(|at| now >= at) || self.opened.len() >= MAX_PEERS {
            *self = Self {
                ends_at: Some(now + PERIOD),
                opened: HashMap::new(),
            };
        }
        let opened = self.opened.entry(peer).or_default();
        *opened = opened.saturating_add(is_new.into());
        !is_new || *opened <= MAX_NEW_SESSIONS || self.opened.len() == 1
    }
}

impl Replica {
    pub(super) fn check_session(&self, turn: &Turn, peer: &PeerId) -> Result<(), Refusal> {
        // Count only a session's first request, because the state never records an idle worker's
        // polls.
        let is_new = turn.number == 1 && !self.store.state.read().sessions.contains(turn.session);
        self.store.sessions.lock().admit(*peer, is_new, Instant::now()).ok_or_else(|| {
            Refusal::offline(format!("this node has used its share of {MAX_NEW_SESSIONS} new sessions in {PERIOD:?}; reuse its publishers and workers"))
        })
    }

    /// Returns whether the topic's state must stop growing. A prefix gets twice its limit here,
    /// because draining a full topic may need a new consumer group.
    fn is_full(&self) -> bool {
        self.node.is_full.load(Relaxed)
            || self.node.keeper.access().is_some_and(|access| {
                access
                    .exceeded(&Target::topic(&self.store.name), 2)
                    .is_some()
            })
    }

    pub(super) fn check_memory(&self, operation: &Operation) -> Result<(), Error> {
        match operation {
            Operation::Join(name, _) | Operation::Reset(name, _) | Operation::Select(name, ..)
                if self.is_full() && !self.store.state.read().groups.contains_key(name) =>
            {
                Err(Error::DiskFull(
                    "they have reached --max-bytes or the prefix's limit, and create no consumer group".to_owned(),
                ))
            }
            Operation::Append(..) | Operation::Outputs(..) | Operation::Feed(..) if self.is_full() && operation.has_delays() => Err(Error::DiskFull(
                "they have reached --max-bytes or the prefix's limit, and delay no further item".to_owned(),
            )),
            Operation::Publish(_) | Operation::Append(..) if self.outgrows_ids(operation) => Err(Error::DiskFull(
                "they have reached --max-bytes or the prefix's limit, and take no new id until older ones expire".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// Returns whether the operation adds to the ids of a burst on a full server.
    fn outgrows_ids(&self, operation: &Operation) -> bool {
        let has_surplus = self.store.state.read().has_surplus_ids();
        has_surplus && self.is_full() && self.store.state.read().adds_ids(operation)
    }

    /// Returns whether a group's window may grow. On a full server it stays small, so that the
    /// group still works, although ordering keys block more items.
    pub(super) fn may_look_ahead(&self, group: &Consumers) -> bool {
        group.window_len() < MAX_CLAIMED as usize || !self.is_full()
    }
}

impl TopicServer {
    /// Returns the memory that each topic's state takes, and the size of its items.
    pub(crate) fn sizes(&self, scope: &Scope) -> Vec<(GroupId, (u64, u64))> {
        let names = topic_names(scope.of(&self.node.keeper.state.borrow().descriptions));
        let sizes = names.iter().filter_map(|name| {
            let replica = self.get(name)?;
            let state = replica.store.state.read();
            Some((replica.store.id, (state.memory_bytes(), state.bytes())))
        });
        sizes.collect()
    }

    /// Records whether the server is full. If so, `full` has the largest object and the problem to
    /// show there.
    pub(crate) fn set_full(&self, full: Option<&(GroupId, Finding)>) {
        if !self.node.is_full.swap(full.is_some(), Relaxed) && full.is_none() {
            return;
        }
        for replica in self.replicas() {
            let (detail, remedy) = full
                .filter(|(id, _)| *id == replica.store.id)
                .map(|(_, (_, detail, remedy))| (detail.clone(), *remedy))
                .unzip();
            replica.show(
                problem_kind::FULL_SERVER,
                true,
                detail,
                remedy.unwrap_or_default(),
            );
        }
    }
}

#[test]
fn a_peer_exceeds_its_share_of_sessions_only_while_it_is_alone() {
    let [greedy, other] = [1, 2].map(|byte| iroh::SecretKey::from_bytes(&[byte; 32]).public());
    let (mut sessions, now) = (SessionQuota::default(), Instant::now());
    assert!((0..2 * MAX_NEW_SESSIONS).all(|_| sessions.admit(greedy, true, now)));
    assert!(sessions.admit(other, true, now) && sessions.admit(greedy, false, now));
    assert!(!sessions.admit(greedy, true, now) && sessions.admit(greedy, true, now + PERIOD));
}
