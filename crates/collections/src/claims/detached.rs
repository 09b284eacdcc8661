//! [`QueueLease`]: a claim as data, which any client of its queue can settle.

use {
    super::{Claim, Ending, Grant, Source, retry::delay_ms},
    crate::{
        Error, Key, OrderedKey, Token, Value,
        remote::Remote,
        state::{Next, QueueOperation, timers::millis},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_peers::util::{GroupId, leases::Action},
    mosaik_state::{
        cluster::Stamp,
        work::{MAX_ERROR_BYTES, clip},
    },
    serde::{Deserialize, Serialize},
};

/// The lease of a queue's job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueueLease {
    group: GroupId,
    history: Option<Stamp>,
    command: u64,
    key: Bytes,
    token: Token,
    lease_ms: u64,
}

impl<P: OrderedKey, K: Key, V: Value> Claim<P, K, V> {
    /// Returns `None` for the claim of a replica.
    pub(crate) fn detach(mut self, length: Duration) -> Option<QueueLease> {
        let Source::Remote(remote, history) = &self.grant.queue else {
            return None;
        };
        self.on_drop = None;
        Some(QueueLease {
            group: *remote.id(),
            history: *history,
            command: self.grant.command,
            key: self.grant.key.clone(),
            token: self.grant.token,
            lease_ms: millis(length),
        })
    }
}

impl QueueLease {
    /// Returns how long a renewal lasts.
    pub const fn length(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// Returns the claim's fencing token.
    pub const fn token(&self) -> Token {
        self.token
    }

    /// Renews or ends the claim. Returns whether it still held.
    pub(crate) async fn settle(&self, action: Action, remote: &Remote) -> Result<bool, Error<()>> {
        if *remote.id() != self.group {
            return Ok(false);
        }
        let (ending, error) = match action {
            Action::Renew => (None, None),
            Action::Done => (Some(Ending::Done), None),
            Action::Release => (Some(Ending::Released), None),
            Action::Retry(delay, why) => {
                let next = delay.map_or(Next::AfterBackoff, |delay| {
                    Next::AfterMillis(delay_ms(delay))
                });
                (Some(Ending::Failed(next)), why)
            }
            Action::Reject(why) => (Some(Ending::Failed(Next::Never)), Some(why)),
        };
        // A client's claim does not depend on the type of priorities.
        let grant = Grant::<u8> {
            queue: Source::Remote(remote.clone(), self.history),
            command: self.command,
            key: self.key.clone(),
            token: self.token,
            attempt: 0,
            error: error.map(|text| clip(&text, MAX_ERROR_BYTES).into()),
        };
        let renewal = QueueOperation::Renew {
            claim: self.command,
            lease: self.lease_ms,
        };
        let version = match ending {
            Some(ending) => grant.end(ending).await?,
            None => grant.submit(renewal, None).await?,
        };
        Ok(version.applied())
    }
}

mosaik_peers::util::pinned::shapes!("leases of queues": QueueLease);
