//! [`TopicLease`]: a job's lease as data, which any worker of its consumer group can settle.

use {
    super::{
        batches,
        connection::Connection,
        item::Item,
        job::{Job, Settling, Verdicts, rejection},
    },
    crate::{
        Error,
        state::{MAX_REASON_BYTES, Settlement, Verdict},
        wire::Request,
    },
    core::time::Duration,
    mosaik_peers::util::{
        inspection::millis,
        leases::{Action, LeaseId},
    },
    mosaik_state::work::clip,
    serde::{Deserialize, Serialize},
};

/// The lease of a topic's job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicLease {
    history: u64,
    offset: u64,
    token: u64,
    lease_ms: u64,
    backoff_ms: u64,
    #[serde(skip)]
    id: Option<LeaseId>,
}

impl TopicLease {
    /// Returns how long a renewal lasts.
    pub const fn length(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// Gives the next verdict an id.
    #[must_use]
    pub const fn with_id(mut self, id: Option<LeaseId>) -> Self {
        self.id = id;
        self
    }

    pub(super) fn of<T>(job: Job<T>, connection: &Connection) -> Result<(Item<T>, Self), Error> {
        let Job { item, mut lease } = job;
        let (history, resets) = connection.history();
        if resets != lease.resets {
            return Err(Error::Stale);
        }
        let backoff_ms = match lease.fallback.take() {
            Some(Verdict::Retry { delay_ms }) => delay_ms,
            _ => 0,
        };
        let detached = Self {
            history,
            offset: lease.offset,
            token: lease.token,
            lease_ms: millis(lease.length),
            backoff_ms,
            id: None,
        };
        Ok((item, detached))
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn settle(
        &self,
        action: Action,
        connection: &Connection,
        verdicts: &Verdicts,
    ) -> Result<(), Error> {
        // Refresh the stamp, because the lease may be from a later epoch or generation than this
        // node has seen.
        if connection.history().0 != self.history {
            connection.request(Request::Status).await?;
        }
        let (history, resets) = connection.history();
        if history != self.history {
            return Err(Error::Stale);
        }
        let verdict = match action {
            Action::Renew => Verdict::Extend {
                lease_ms: self.lease_ms,
            },
            Action::Done => Verdict::Ack,
            Action::Retry(delay, why) => {
                let delay_ms = delay.map_or(self.backoff_ms, millis);
                match why.map(|why| clip(&why, MAX_REASON_BYTES).to_owned()) {
                    Some(error) => Verdict::Fail { delay_ms, error },
                    None => Verdict::Retry { delay_ms },
                }
            }
            Action::Release => Verdict::Release,
            Action::Reject(why) => rejection(why),
        };
        let settling = Settling {
            settlement: Settlement {
                offset: self.offset,
                token: self.token,
                verdict,
            },
            resets,
            id: self.id.map(LeaseId::number),
        };
        batches::submit(verdicts, Ok(Some(settling))).await
    }
}

mosaik_peers::util::pinned::shapes!("leases of topics": TopicLease);
