//! The driver's commands and their queue.

use {
    super::{
        proposing::results::ResultSlot,
        setup::{Join, SaveError},
    },
    crate::{
        Link,
        error::Halted,
        index::Index as CommandIndex,
        lanes::{Frame, LaneKind, LaneSender},
        machine::LeadershipPreference,
        store::{Opened, Saved},
    },
    bytes::Bytes,
    core::any::Any,
    mosaik_peers::{discovery::SharedKey, transport::links::LinkError, util::PeerId},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Entry, Index, LogIndex, Outcome, Position, Term},
    mosaik_storage::StoreError,
    parking_lot::Mutex,
    std::sync::{Arc, atomic::AtomicBool},
    tokio::sync::{Notify, OwnedSemaphorePermit, oneshot},
};

/// Identifies a group within the driver. Never reused in a process.
pub(crate) type Slot = u32;
/// Identifies a lane (a one-way stream of group messages). Never reused in a process.
pub(crate) type LaneId = u64;

const MAX_REQUESTS: usize = 65_536;
/// Maximum total size of the commands in queued requests.
const MAX_REQUEST_BYTES: usize = 64 << 20;

/// A query with strong consistency, boxed so that the driver need not know its type.
pub(crate) type ErasedQuery = Box<dyn Any + Send>;

#[derive(Debug)]
pub(crate) struct Propose {
    pub(crate) slot: Slot,
    pub(crate) commands: Vec<Bytes>,
    pub(crate) reply: Reply,
}

/// A proposal's outcome, and its log position if a leader accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Settled {
    pub(crate) outcome: Outcome,
    pub(crate) accepted: Option<(Term, Index)>,
}

/// The reply channel of a proposal, and when to reply on it.
#[derive(Debug)]
pub(crate) enum Reply {
    /// Reply once the commands are committed and applied locally.
    Applied {
        to: oneshot::Sender<Settled>,
        accepted: Option<(Term, Index)>,
        /// The slot for the first command's result, if the caller wants it.
        result: Option<ResultSlot>,
    },
    /// Reply once a leader has appended the commands to its log.
    Accepted(oneshot::Sender<Settled>),
    Discard,
}

impl Reply {
    /// Records the proposal's log position, and replies if the caller only awaits acceptance.
    pub(super) fn accept(&mut self, term: Term, first: Index) {
        match self {
            Self::Applied { accepted, .. } => *accepted = Some((term, first)),
            Self::Accepted(_) => {
                std::mem::replace(self, Self::Discard).send(Outcome::Accepted { first, term });
            }
            Self::Discard => {}
        }
    }

    pub(super) const fn result(&self) -> Option<&ResultSlot> {
        match self {
            Self::Applied { result, .. } => result.as_ref(),
            Self::Accepted(_) | Self::Discard => None,
        }
    }

    pub(crate) fn send(self, outcome: Outcome) {
        let (to, accepted) = match self {
            Self::Applied { to, accepted, .. } => (to, accepted),
            Self::Accepted(to) => (to, None),
            Self::Discard => return,
        };
        // The caller may have stopped waiting.
        let _ = to.send(Settled { outcome, accepted });
    }
}

/// A control request from the application.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Transfer(Option<PeerId>),
    /// Ask this leader to hand over to this member.
    AskToLead(PeerId),
    /// Recover from a lost majority by continuing the group with this member as the only voter.
    Recover,
    /// Ask the leader to remove a member.
    Remove(PeerId),
    /// Leave the group. With `permanently`, membership is not resumed at the next start.
    Leave {
        permanently: bool,
    },
    /// Make this member, so far an observer, eligible to vote.
    Vote(LeadershipPreference),
    /// Pass the latest list of keepers and founding rule to the core.
    Keep,
    /// The group's `PeerPolicy` has changed.
    ReviewPeerPolicy,
    /// The state machine has become stuck, or has returned.
    ReviewFitness,
    Allow(PeerId, crate::peer_policy::Intent),
    Forget,
    Erase,
    /// Compacts the whole log, unless it starts after this index.
    Compact(u64),
    CloseBond {
        peer: PeerId,
        code: u32,
    },
}

#[derive(Debug)]
pub(crate) enum LaneEvent {
    /// The peer opened a lane (a one-way stream of group messages) to this node.
    Accepted {
        link: Link,
        /// Dropping this stops the task that reads the peer's frames.
        alive: oneshot::Sender<()>,
        /// Set once the peer has proven that it holds a group key.
        proven: Arc<AtomicBool>,
    },
    Frames {
        frames: Vec<Frame>,
        /// Limits how much unprocessed data a peer can queue. Released once the frames are handled.
        permit: OwnedSemaphorePermit,
    },
    /// A frame is arriving slowly, and holds up the later ones.
    Delayed,
    /// An incoming lane ended.
    InEnded { violation: Option<String> },
    /// An attempt to open a lane finished.
    Opened(Result<(LaneSender, Link), LinkError>),
    /// An outgoing lane ended.
    OutEnded,
}

#[derive(Debug)]
pub(crate) enum Command {
    Join(Box<Join>),
    /// A joining group's stored state has been loaded.
    Opened {
        join: Box<Join>,
        opened: Result<Box<Opened>, StoreError>,
    },
    /// Log entries that the core requested have been read.
    Fetched {
        slot: Slot,
        from: LogIndex,
        entries: Result<Vec<Entry>, StoreError>,
    },
    Propose(Propose),
    Read {
        slot: Slot,
        question: ErasedQuery,
    },
    Action {
        slot: Slot,
        action: Action,
    },
    Lane {
        peer: PeerId,
        lane: LaneId,
        kind: LaneKind,
        event: LaneEvent,
    },
    /// Prompts the driver to read the applied index. Sent after a set number of applied bytes.
    Applied(Slot),
    /// The result of backing up this node's store, which is done before a fork that was
    /// restored from a backup replaces this member's data.
    SetAside {
        slot: Slot,
        result: Result<std::path::PathBuf, String>,
    },
    Halted {
        slot: Slot,
        why: Halted,
    },
    Sync {
        slot: Slot,
        peer: PeerId,
        message: Bytes,
    },
    /// The state sync that the core requested has ended.
    Synced {
        slot: Slot,
        position: Position,
        installed: bool,
    },
    /// The applier reports how far the log may be compacted.
    MayCompact {
        slot: Slot,
        epoch: u64,
        safe: Option<CommandIndex>,
    },
    Saved {
        slot: Slot,
        group: Digest,
        attempt: u64,
        saved: Result<Saved, SaveError>,
    },
    /// Discovery has finished looking up a peer that was not in the catalog.
    Resolved {
        peer: PeerId,
        slot: Slot,
    },
    Validated {
        peer: PeerId,
        slot: Slot,
        /// The nonce of the hello for which the tickets were validated, or 0.
        nonce: u64,
    },
    /// The warden has answered a request.
    Permit {
        request: super::permits::Request,
        granted: bool,
    },
    /// An older process with this node's key is running (`Some`) or has stopped (`None`).
    DuplicateIdentity(Option<SharedKey>),
    Hold(super::holding::HoldRequest),
    /// Leave all groups, then reply.
    Close(oneshot::Sender<()>),
}

/// Why a request was rejected. A rejected request has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InboxError {
    Overloaded,
    Closed,
}

#[derive(Debug, Default)]
struct Queue {
    commands: Vec<Command>,
    requests: usize,
    bytes: usize,
    closed: bool,
}

/// The driver's command queue. The driver takes all commands at once, so that it can batch
/// concurrent calls.
///
/// The queue limits the number and size of application requests. Received frames are
/// limited by a semaphore in the task that reads them. Other commands need no limit,
/// because they occur once per group, peer or stream.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    queue: Mutex<Queue>,
    wake: Notify,
}

impl Inbox {
    /// Queues a command. Returns `false` if the driver has ended.
    pub(crate) fn notify(&self, command: Command) -> bool {
        let mut queue = self.queue.lock();
        if queue.closed {
            return false;
        }
        queue.commands.push(command);
        let first = queue.commands.len() == 1;
        drop(queue);
        if first {
            self.wake.notify_one();
        }
        true
    }

    /// Queues an action for the group in `slot`. Returns `false` if the driver has ended.
    pub(crate) fn act(&self, slot: Slot, action: Action) -> bool {
        self.notify(Command::Action { slot, action })
    }

    /// Queues an application request, or returns it if it is rejected.
    pub(crate) fn ask(
        &self,
        command: Command,
        bytes: usize,
    ) -> Result<(), (InboxError, Box<Command>)> {
        let mut queue = self.queue.lock();
        let fits = queue.bytes == 0 || queue.bytes + bytes <= MAX_REQUEST_BYTES;
        let refusal = match queue.requests >= MAX_REQUESTS || !fits {
            _ if queue.closed => Some(InboxError::Closed),
            true => Some(InboxError::Overloaded),
            false => None,
        };
        if let Some(refusal) = refusal {
            drop(queue);
            return Err((refusal, Box::new(command)));
        }
        queue.requests += 1;
        queue.bytes += bytes;
        queue.commands.push(command);
        let first = queue.commands.len() == 1;
        drop(queue);
        if first {
            self.wake.notify_one();
        }
        Ok(())
    }

    pub(super) async fn ready(&self) {
        while self.queue.lock().commands.is_empty() {
            self.wake.notified().await;
        }
    }

    /// Swaps the queue with `commands`, which must be empty.
    pub(crate) fn take(&self, commands: &mut Vec<Command>) {
        assert!(commands.is_empty(), "previous commands were handled");
        let mut queue = self.queue.lock();
        (queue.requests, queue.bytes) = (0, 0);
        std::mem::swap(&mut queue.commands, commands);
    }

    /// Rejects further commands and drops the queued ones, which wakes their callers.
    pub(super) fn close(&self) {
        let commands = {
            let mut queue = self.queue.lock();
            queue.closed = true;
            std::mem::take(&mut queue.commands)
        };
        drop(commands);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> Command {
        Command::Propose(Propose {
            slot: 1,
            commands: Vec::new(),
            reply: Reply::Discard,
        })
    }

    #[tokio::test]
    async fn requests_are_bounded_by_size_until_they_are_taken() {
        let inbox = Inbox::default();
        assert!(inbox.ask(request(), 2 * MAX_REQUEST_BYTES).is_ok());
        let refused = inbox.ask(request(), 1).map_err(|(refusal, _)| refusal);
        assert_eq!(refused, Err(InboxError::Overloaded));
        assert!(
            inbox.notify(Command::Applied(1)),
            "internal commands are unbounded"
        );
        inbox.ready().await;
        let mut commands = Vec::new();
        inbox.take(&mut commands);
        assert_eq!(commands.len(), 2);
        assert!(inbox.ask(request(), 1).is_ok());
    }

    #[test]
    fn closed_inbox_drops_pending_and_refuses_new_commands() {
        let inbox = Inbox::default();
        let (done, mut closed) = oneshot::channel();
        assert!(inbox.notify(Command::Close(done)));
        inbox.close();
        assert!(closed.try_recv().is_err());
        let refused = inbox.ask(request(), 0).map_err(|(refusal, _)| refusal);
        assert_eq!(refused, Err(InboxError::Closed));
        assert!(!inbox.notify(Command::Applied(1)));
    }
}
