//! Limits on the work and the gas that one client can cause.
//!
//! The member that proposes a message charges it, in its own memory. The auction's rules know nothing
//! of this, so the limits can differ between members and versions without changing the log's meaning.

use {
    crate::{
        bucket::Bucket,
        machine::{Assessment, Proposal},
        market,
    },
    near_intents_core::{
        AccountId, Verified,
        auction::{CANCELLATIONS_PER_SETTLEMENT, Needs},
        gas::{self, TGAS},
    },
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        time::{Duration, Instant},
    },
    tokio::sync::{Semaphore, SemaphorePermit},
};

/// How many transactions per hour a client gets for accounts without funds. They are not refused
/// outright, because the contract cannot list an account's tokens, and a nonce may need cancelling
/// before a deposit. The largest call of `publish_intents` takes half of them.
const UNFUNDED_PER_HOUR: f64 = 20.0;
/// Such a transaction counts once for each of this many Tgas.
const UNFUNDED_TGAS: f64 = 50.0;
/// The gas of a typical quote and of the message that passes on its surplus.
const COUNTERPARTY_GAS: u64 = 5 * TGAS;
/// The least burst of messages and of view calls, which admits the largest request twice.
const MIN_BURST: f64 = 2.0 * Needs::MAX_CALLS as f64;
/// How long a reading waits for the client's earlier ones.
const READING_TIMEOUT: Duration = Duration::from_secs(5);

/// The messages and view calls per second, and the readings at once, of each class of [`Streams`].
const STREAM_RATE: u32 = 100;
const STREAM_READINGS: usize = 8;
/// The valid messages per second that an account with funds may send.
const ACCOUNT_RATE: f64 = 1000.0;
const MAX_ACCOUNTS: usize = 10_000;

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize,
)]
pub(crate) enum Exceeded {
    #[error("too many signed messages from this client")]
    Messages,
    #[error("too many readings of the chain for this client")]
    Readings,
    #[error("this client has used up its gas (`client_tgas_per_hour`)")]
    Gas,
    #[error(
        "this client has used up its {UNFUNDED_PER_HOUR} transactions per hour for accounts without funds"
    )]
    Unfunded,
    #[error("the auction is crowded: name a quote, or set a deadline within 10 minutes")]
    Crowded,
    #[error("the auction has no room for more messages from this client")]
    Full,
}

impl Exceeded {
    /// Gas and room return too slowly for a client to repeat its call, as it does after other failures.
    pub(crate) fn lasts(self) -> bool {
        matches!(self, Self::Gas | Self::Unfunded | Self::Crowded)
    }
}

/// Returns the gas of each transaction that publishing `messages` can lead to.
pub(crate) fn transactions(messages: &[Verified]) -> impl Iterator<Item = u64> {
    // Only a batch of cancellations is longer than one chunk.
    messages.chunks(CANCELLATIONS_PER_SETTLEMENT).map(|some| {
        let trades = some.iter().any(market::sells);
        gas::estimate(some).saturating_add(u64::from(trades) * COUNTERPARTY_GAS)
    })
}

/// Returns the number of transactions that a proposal is charged for, and their gas in Tgas.
fn cost(proposal: &Proposal, assessment: &Assessment) -> Result<(f64, f64), Exceeded> {
    if assessment.crowds {
        return Err(Exceeded::Crowded);
    }
    Ok(match proposal {
        // A pending intent has paid for a transaction, and must always be cancellable.
        Proposal::Publish(messages, _) if !assessment.cancels_pending => transactions(messages)
            .fold((0.0, 0.0), |(count, tgas), gas| {
                (count + 1.0, tgas + gas as f64 / TGAS as f64)
            }),
        _ => (0.0, 0.0),
    })
}

/// What one client may still use.
pub(crate) struct Quota {
    messages: Bucket,
    calls: Bucket,
    readings: Semaphore,
    tgas: Bucket,
    unfunded: Bucket,
}

impl Quota {
    /// Allows `rate` messages and view calls per second, and `readings` readings at once.
    pub(crate) fn new(rate: u32, readings: usize, tgas_per_hour: u64) -> Self {
        let per_second = || Bucket::new(rate.into(), MIN_BURST.max(2.0 * f64::from(rate)));
        Self {
            messages: per_second(),
            calls: per_second(),
            readings: Semaphore::new(readings),
            tgas: Bucket::hourly(tgas_per_hour as f64),
            unfunded: Bucket::hourly(UNFUNDED_PER_HOUR),
        }
    }

    pub(crate) fn take_messages(&self, count: usize) -> Result<(), Exceeded> {
        take(&self.messages, count as f64, Exceeded::Messages)
    }

    /// Charges a reading, which may run while the permit is held.
    pub(crate) async fn take_reading(&self, calls: usize) -> Result<SemaphorePermit<'_>, Exceeded> {
        take(&self.calls, calls as f64, Exceeded::Readings)?;
        let permit = tokio::time::timeout(READING_TIMEOUT, self.readings.acquire()).await;
        permit.ok().and_then(Result::ok).ok_or(Exceeded::Readings)
    }

    /// Charges the gas of a proposal that the auction would accept.
    pub(crate) fn take_gas(
        &self,
        proposal: &Proposal,
        assessment: &Assessment,
    ) -> Result<(), Exceeded> {
        let (count, tgas) = cost(proposal, assessment)?;
        take(&self.tgas, tgas, Exceeded::Gas)?;
        if assessment.funded.is_none() {
            // Weigh costly calls, so that they cannot use up the gas of the accounts with funds.
            let count = count.max(tgas / UNFUNDED_TGAS);
            take(&self.unfunded, count, Exceeded::Unfunded)
                .inspect_err(|_| self.tgas.refund(tgas))?;
        }
        Ok(())
    }
}

/// The quotas of the users and solvers that call an auctioneer.
///
/// Node ids and empty accounts cost nothing, so all senders without funds count as one client. Each
/// account with funds is a client, and together they get the gas of two.
pub(crate) struct Streams {
    pub(crate) strangers: Quota,
    funded: Quota,
    /// Pays for work that can be left out, so that such work never delays other messages. Each
    /// shard has an equal part, or every added auctioneer would add readings to the same trades.
    pub(crate) spare: Vec<Quota>,
    /// Keeps optional readings from queueing for `spare`.
    pub(crate) spare_turns: Semaphore,
    /// Each account's messages and Tgas.
    accounts: Mutex<HashMap<AccountId, (Bucket, Bucket)>>,
    tgas_per_hour: u64,
}

impl Streams {
    pub(crate) fn new(tgas_per_hour: u64, shards: usize) -> Self {
        let quota = |tgas| Quota::new(STREAM_RATE, STREAM_READINGS, tgas);
        let part = || {
            Bucket::new(
                f64::from(STREAM_RATE) / shards as f64,
                MIN_BURST / shards as f64,
            )
        };
        let spare = |_| Quota {
            messages: part(),
            calls: part(),
            ..quota(0)
        };
        Self {
            strangers: quota(tgas_per_hour),
            funded: quota(tgas_per_hour.saturating_mul(2)),
            spare: (0..shards).map(spare).collect(),
            spare_turns: Semaphore::new(STREAM_READINGS),
            accounts: Mutex::default(),
            tgas_per_hour,
        }
    }

    /// Returns the quota that pays for reading the signer's account.
    pub(crate) fn of(&self, assessment: &Assessment) -> &Quota {
        match assessment.funded {
            Some(_) => &self.funded,
            None => &self.strangers,
        }
    }

    /// Charges a proposal that is about to be committed.
    pub(crate) fn take(
        &self,
        proposal: &Proposal,
        assessment: &Assessment,
    ) -> Result<(), Exceeded> {
        // Anybody can replay an account's old messages, so refusals are not charged to their signer.
        if assessment.verdict.is_err() {
            return self.strangers.take_messages(1);
        }
        let Some(account) = &assessment.funded else {
            self.strangers.take_messages(1)?;
            return self.strangers.take_gas(proposal, assessment);
        };
        let (_, tgas) = cost(proposal, assessment)?;
        let mut accounts = self.accounts.lock();
        if accounts.len() >= MAX_ACCOUNTS {
            // The limit on all accounts together still holds.
            accounts.clear();
        }
        let (messages, own) = accounts.entry(account.clone()).or_insert_with(|| {
            (
                Bucket::new(ACCOUNT_RATE, MIN_BURST),
                Bucket::hourly(self.tgas_per_hour as f64),
            )
        });
        take(messages, 1.0, Exceeded::Messages)?;
        take(own, tgas, Exceeded::Gas)?;
        take(&self.funded.tgas, tgas, Exceeded::Gas).inspect_err(|_| own.refund(tgas))
    }
}

fn take(bucket: &Bucket, amount: f64, otherwise: Exceeded) -> Result<(), Exceeded> {
    bucket
        .take(amount, Instant::now())
        .then_some(())
        .ok_or(otherwise)
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::market::Market,
        near_intents_core::{Refusal, auction::Terms},
    };

    /// Returns how many cancellations of 2.9 Tgas pass before the first is refused.
    fn admitted(streams: &Streams, funded: Option<&str>, verdict: Result<(), Refusal>) -> usize {
        let wallet = market::wallet("quota", "user");
        let signed =
            wallet.sign(&Market::built_in().payload(wallet.account(), None, Vec::new(), 1000));
        let proposal = Proposal::Publish(vec![Verified::new(signed).unwrap()], Terms::default());
        let funded = funded.map(|name| name.parse().unwrap());
        let assessment = Assessment {
            verdict,
            funded,
            cancels_pending: false,
            crowds: false,
        };
        (0..100_000)
            .take_while(|_| streams.take(&proposal, &assessment).is_ok())
            .count()
    }

    #[test]
    fn no_sender_on_the_streams_uses_up_the_quota_of_an_account_with_funds() {
        let streams = Streams::new(88, 1);
        assert_eq!(admitted(&streams, None, Ok(())), 20);
        assert!(admitted(&streams, Some("a.near"), Err(Refusal::NonceUsed)) < 5000);
        let each = ["a.near", "b.near", "c.near"].map(|it| admitted(&streams, Some(it), Ok(())));
        assert_eq!(each, [30, 30, 0]);
    }

    #[tokio::test]
    async fn readings_are_charged_by_their_calls() {
        let quota = Quota::new(1, 1, 0);
        for expected in [None, None, Some(Exceeded::Readings)] {
            assert_eq!(quota.take_reading(Needs::MAX_CALLS).await.err(), expected);
        }
    }
}
