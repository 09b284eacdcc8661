//! [`Watch`]: checks that the chain is usable, and tells the group what has changed on it.
//!
//! RPC providers count calls, so polls become rare while no client needs the relayer. An idle
//! market's log does not grow.

use {
    super::link::Link,
    crate::{Failure, meter},
    mosaik::futures::future::try_join_all,
    near_intents_core::auction::Reading,
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
};

/// The time between polls doubles from the first to the second while nothing happens.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(40);
/// How often the contract's parameters and one of the keys are read without a cause.
const ROUTINE_INTERVAL: Duration = Duration::from_mins(5);
/// How many pending intents have their accounts read again per poll.
const STALE_PER_POLL: usize = 4;

pub(super) struct Watch {
    link: Arc<Link>,
    /// When the latest poll began.
    polled: Instant,
    was_healthy: bool,
    health_changed: Option<Instant>,
    /// When a key last had its routine check, and its index.
    key_checked: (Instant, usize),
}

/// Returns the time from a poll to the next, given when something last happened.
fn interval(polled: Instant, happened: Option<Instant>) -> Duration {
    let quiet = happened.map_or(MAX_INTERVAL, |at| polled.saturating_duration_since(at));
    quiet.clamp(MIN_INTERVAL, MAX_INTERVAL)
}

impl Watch {
    /// Makes the first poll.
    pub(super) async fn start(link: Arc<Link>) -> Result<Self, Failure> {
        let mut watch = Self {
            link,
            polled: Instant::now(),
            was_healthy: true,
            health_changed: None,
            key_checked: (Instant::now(), 0),
        };
        watch.poll().await.map(|()| watch)
    }

    /// Polls until the group stops.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        loop {
            tokio::time::sleep(MIN_INTERVAL).await;
            if self.is_due().await? {
                self.poll().await?;
            }
        }
    }

    async fn is_due(&self) -> Result<bool, Failure> {
        let overview = self.link.council.overview(0).await?;
        let is_active = overview.last_relayer == Some(self.link.me);
        let is_reported = overview.chain.is_some_and(|it| it.trouble.is_some());
        let is_healthy = self.link.is_healthy();
        let state = self.link.state();
        let happened = state.needed.max(state.failed).max(self.health_changed);
        Ok(is_healthy != self.was_healthy
            || is_active && is_reported == is_healthy
            || self.polled.elapsed() >= interval(self.polled, happened))
    }

    async fn poll(&mut self) -> Result<(), Failure> {
        self.polled = Instant::now();
        let link = Arc::clone(&self.link);
        let is_active = link.council.overview(0).await?.last_relayer == Some(link.me);
        let read = self.read(is_active).await;
        link.note_poll(read.as_ref().err().map(ToString::to_string));
        if read.is_ok() {
            self.check_keys().await;
        }
        let is_healthy = link.is_healthy();
        if std::mem::replace(&mut self.was_healthy, is_healthy) != is_healthy {
            self.health_changed = Some(Instant::now());
        }
        meter::chain_usable(is_healthy);
        let status = link.council.overview(0).await?.chain.unwrap_or_default();
        // Only the active relayer's health concerns the market. Otherwise a healthy relayer and an
        // unhealthy one would contradict each other forever.
        let is_reported = status.trouble.is_some();
        match read {
            Ok(reading) if is_healthy => {
                let is_known = status.height > 0
                    && !(is_active && is_reported)
                    && reading.accounts.is_empty()
                    && link.council.agrees(reading.parameters.clone()).await?;
                if !is_known {
                    link.commit(None, reading).await?;
                }
            }
            _ if is_active && !is_reported => link.report_trouble().await?,
            _ => {}
        }
        Ok(())
    }

    /// Reads the final block, and whatever else is due.
    async fn read(&self, is_active: bool) -> Result<Reading, Failure> {
        let stale = if is_active { STALE_PER_POLL } else { 0 };
        let mut needs = self.link.council.stale(stale).await?;
        let are_fresh = {
            let state = self.link.state();
            // A server may answer for blocks and fail on views.
            let doubted = state.needed.max(state.failed);
            let is_fresh = |at: Instant| Some(at) > doubted && at.elapsed() < ROUTINE_INTERVAL;
            self.was_healthy && state.parameters_read.is_some_and(is_fresh)
        };
        if are_fresh {
            needs.salts.clear();
        }
        self.link.read(needs).await
    }

    /// Checks the unusable keys and one other as a routine, and every key if none is usable.
    async fn check_keys(&mut self) {
        let (link, (checked, last)) = (&self.link, self.key_checked);
        if link.is_healthy() && checked.elapsed() < ROUTINE_INTERVAL {
            return;
        }
        let next = (last + 1) % link.keys.iter().len();
        self.key_checked = (Instant::now(), next);
        let mut checks = Vec::new();
        for (index, key) in link.keys.iter().enumerate() {
            if index == next || key.trouble().is_some() {
                checks.push(key.check(&link.contract, link.council.market.gas_tgas));
            }
        }
        if let Err(why) = try_join_all(checks).await {
            eprintln!("cannot check whether the relayer can pay for gas: {why}");
        }
    }
}
