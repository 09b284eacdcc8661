//! The function through which users and solvers call auctioneers.
//!
//! A caller refuses a handler whose types have variants that it does not know, so these enums cannot
//! grow. Refusals, which do, travel as JSON.

use {
    crate::{
        market::Market,
        messages::{Bid, Order},
    },
    mosaik::UniqueId,
    near_intents_core::{
        Hash, Refusal, Salt,
        auction::{Offer, Progress, Request, Status},
    },
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

/// How long [`Call::Watch`] waits for a change.
pub(crate) const WATCH_TIMEOUT: Duration = Duration::from_secs(2);

/// The function is not an item of the deployment, because that would change the market's id.
pub(crate) fn function(market: &Market) -> UniqueId {
    market.signature().derive("calls")
}

/// Returns the function that takes several orders, each like a [`Call::Publish`].
pub(crate) fn batch_function(market: &Market) -> UniqueId {
    market.signature().derive("batched orders")
}

/// Returns a shard's function that takes the [`Call::Publish`] of a cancellation only if that concerns
/// the shard, and otherwise answers [`Stage::Absent`].
pub(crate) fn cancel_function(market: &Market) -> UniqueId {
    market.signature().derive("offered cancellations")
}

pub(crate) const MAX_BATCHED: usize = 64;

/// Some answers to a batch, each with the index of its order.
pub(crate) type Published = Vec<(usize, Result<Stage, Fault>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Party {
    User,
    Solver,
}

/// Every call is safe to repeat, on any auctioneer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// Checks that the market has a leader and admits the caller, and returns the salt.
    Hello(Party),
    Ask(Request),
    Publish(Box<Order>),
    Bid(Bid),
    /// Waits until a message's stage has a higher [rank](Stage::rank) than this.
    Watch(Party, Hash, u8),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// `None` until a relayer has read the chain.
    Salt(Option<Salt>),
    Offers(Vec<Offer>),
    Stage(Stage),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Fault {
    Refused(Reason),
    NotAdmitted(String),
    Quota(String),
    Temporary(String),
}

/// How far an intent or a quote has come.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Stage {
    Pending,
    Matched(Progress),
    Refused(Reason),
    Absent,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Reason {
    json: Option<String>,
    /// For callers that do not know the variant.
    text: String,
}

impl Call {
    pub(crate) fn party(&self) -> Party {
        match self {
            Self::Hello(party) | Self::Watch(party, ..) => *party,
            Self::Ask(_) | Self::Publish(_) => Party::User,
            Self::Bid(_) => Party::Solver,
        }
    }
}

impl Stage {
    pub(crate) const FINAL: u8 = 4;

    /// Orders the stages, so that a replica that lags cannot take a caller back.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Self::Pending => 1,
            Self::Matched(Progress::Matched) => 2,
            Self::Matched(Progress::Broadcast(_)) => 3,
            _ => Self::FINAL,
        }
    }

    /// Chooses among all shards' answers about one message, of which there must be at least one.
    ///
    /// Only if all shards have answered is a message absent. Several can know it, for example as part of
    /// different batches, and the chain then executes it for at most one of them.
    pub(crate) fn most_telling<T, E>(
        answers: impl IntoIterator<Item = Result<T, E>>,
        stage: impl Fn(&T) -> Self,
    ) -> Result<T, E> {
        let weight = |answer: &Result<T, E>| match answer.as_ref().map(&stage) {
            Ok(Self::Absent) => 0,
            Err(_) => 1,
            Ok(Self::Refused(_)) => 2,
            Ok(Self::Matched(Progress::Failed(_))) => 3,
            Ok(stage) => 3 + stage.rank(),
        };
        let best = answers.into_iter().max_by_key(weight);
        best.expect("a market has at least one shard")
    }

    pub(crate) fn is_failure(&self) -> bool {
        matches!(
            self,
            Self::Absent | Self::Refused(_) | Self::Matched(Progress::Failed(_))
        )
    }
}

impl From<Status> for Stage {
    fn from(status: Status) -> Self {
        match status {
            Status::Unknown => Self::Absent,
            Status::Pending => Self::Pending,
            Status::Matched { progress, .. } => Self::Matched(progress),
            Status::Refused(why) => Self::Refused(why.into()),
        }
    }
}

impl From<Refusal> for Reason {
    fn from(why: Refusal) -> Self {
        Self {
            json: serde_json::to_string(&why).ok(),
            text: why.to_string(),
        }
    }
}

impl From<Reason> for Refusal {
    fn from(Reason { json, text }: Reason) -> Self {
        json.and_then(|json| serde_json::from_str(&json).ok())
            .unwrap_or_else(|| Self::failed(text))
    }
}

impl From<Refusal> for Fault {
    fn from(why: Refusal) -> Self {
        Self::Refused(why.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_shard_hides_no_status_and_makes_no_message_absent() {
        let ascending = [
            Ok(Stage::Absent),
            Err("no leader"),
            Ok(Stage::Refused(Refusal::Cancelled.into())),
            Ok(Stage::Matched(Progress::Failed("refused".into()))),
            Ok(Stage::Pending),
            Ok(Stage::Matched(Progress::Broadcast("a".into()))),
            Ok(Stage::Matched(Progress::Settled("a".into()))),
        ];
        for pair in ascending.windows(2) {
            for answers in [[&pair[0], &pair[1]], [&pair[1], &pair[0]]] {
                let best = Stage::most_telling(answers.map(Clone::clone), Stage::clone);
                assert_eq!(format!("{best:?}"), format!("{:?}", pair[1]));
            }
        }
    }
}
