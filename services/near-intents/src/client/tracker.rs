//! [`Tracker`]: follows an intent or a quote.

use {
    super::{Error, connection::Connection},
    crate::calls::{Call, Party, Stage},
    near_intents_core::{Hash, Refusal, auction::Progress},
    std::{
        sync::Arc,
        time::{Duration, SystemTime},
    },
};

/// The status of an intent or a quote. All but the first three are final.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// A majority of the auctioneers has stored the message, which waits for a match.
    Pending,
    /// The message is part of a settlement.
    Matched,
    /// The settlement was sent in this transaction. Another may replace it.
    Broadcast(String),
    /// This transaction executed the message in a final block.
    Settled(String),
    /// The settlement failed on the chain for this reason. The order may be published again.
    Failed(String),
    /// The intent expired, was cancelled, or lost its funds before it was matched.
    Dropped(Refusal),
    /// The quote was not chosen.
    Lost,
    /// The message **may or may not have executed**: it was never accepted, has been final for more than
    /// 10 minutes, or its nonce was used by a transaction that the relayers cannot find.
    Unknown,
}

/// Follows one message across failures of auctioneers. Dropping it does not affect the message.
///
/// The methods are cancel safe, and can be called again after an error.
#[derive(Clone, Debug)]
pub struct Tracker {
    connection: Arc<Connection>,
    hash: Hash,
    status: Status,
    rank: u8,
    /// When the status was last confirmed, by a clock that includes the machine's sleep.
    heard: SystemTime,
}

impl Tracker {
    pub(super) async fn start(
        connection: &Arc<Connection>,
        hash: Hash,
        call: Call,
    ) -> Result<Self, Error> {
        Ok(Self::new(connection, hash, connection.stage(call).await?))
    }

    pub(super) fn new(connection: &Arc<Connection>, hash: Hash, stage: Stage) -> Self {
        let mut tracker = Self {
            connection: Arc::clone(connection),
            hash,
            status: Status::Unknown,
            rank: 0,
            heard: SystemTime::now(),
        };
        tracker.update(stage);
        tracker
    }

    /// Returns the message's hash.
    pub fn hash(&self) -> Hash {
        self.hash
    }

    /// Returns the latest status that this tracker has heard.
    pub fn status(&self) -> &Status {
        &self.status
    }

    /// Waits for a later status, which may skip some. Returns `None` if the status is final already.
    pub async fn changed(&mut self) -> Result<Option<Status>, Error> {
        let (seen, connection) = (self.rank, Arc::clone(&self.connection));
        if seen == Stage::FINAL {
            return Ok(None);
        }
        while self.rank == seen {
            let _turn = connection.watches.acquire().await;
            self.update(
                connection
                    .stage(Call::Watch(connection.party, self.hash, seen))
                    .await?,
            );
        }
        Ok(Some(self.status.clone()))
    }

    /// Waits for the final status.
    pub async fn outcome(&mut self) -> Result<Status, Error> {
        while self.changed().await?.is_some() {}
        Ok(self.status.clone())
    }

    fn update(&mut self, stage: Stage) {
        let silence = core::mem::replace(&mut self.heard, SystemTime::now())
            .elapsed()
            .unwrap_or_default();
        if stage.rank() < self.rank {
            return;
        }
        // The auction forgets a losing quote at once, and a winning one after a while.
        let has_lost = self.connection.party == Party::Solver
            && self.status == Status::Pending
            && silence < Duration::from_millis(self.connection.market.rules.memory_ms / 2);
        self.rank = stage.rank();
        self.status = match stage {
            Stage::Pending => Status::Pending,
            Stage::Matched(Progress::Matched) => Status::Matched,
            Stage::Matched(Progress::Broadcast(hash)) => Status::Broadcast(hash),
            Stage::Matched(Progress::Settled(hash)) => Status::Settled(hash),
            Stage::Matched(Progress::Failed(why)) if why != Progress::OUTCOME_UNKNOWN => {
                Status::Failed(why)
            }
            Stage::Refused(why) => Status::Dropped(why.into()),
            Stage::Absent if has_lost => Status::Lost,
            Stage::Absent | Stage::Matched(Progress::Failed(_)) => Status::Unknown,
        };
    }
}
