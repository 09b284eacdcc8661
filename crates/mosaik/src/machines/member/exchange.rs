//! The task with which a shard's leader applies other shards' messages, and the task that reports
//! undelivered messages (ADR 69).

use {
    super::{adapter::ReplicaQuery, host::Host, leading::Task, neighbours::Neighbour},
    crate::machines::{Error, client::Connection},
    core::time::Duration,
    futures::future::select_all,
    mosaik_groups::Consistency,
    mosaik_machines::{Build, Caller, Entry, Link, MAX_COMMAND_BYTES, Reply},
    mosaik_peers::util::inspection::problem_kind,
    std::{collections::BTreeMap, sync::Arc},
    tokio::{
        sync::Notify,
        time::{Instant, sleep},
    },
};

/// The shortest time between two entries that only confirm messages. Also how often a leader looks
/// again at a shard that is down, or whose messages wait for a version.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long messages may stay unconfirmed before a problem is reported.
const UNDELIVERED_REPORT_DELAY: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state with which the leader of one shard exchanges messages.
#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) host: Host,
    pub(super) hosts: Arc<[Host]>,
    pub(super) build: Build,
    pub(super) wakers: Arc<[Notify]>,
    /// Reaches the shards that this node does not hold.
    pub(super) machine: Arc<Connection>,
}

impl Host {
    /// Continues this shard's stopped pairs, and returns their number.
    #[mosaik_macros::precompiled]
    pub(super) async fn accept_loss(
        &self,
        hosts: &[Self],
        machine: &Connection,
    ) -> Result<u32, Error> {
        self.ask(ReplicaQuery::Nothing, Consistency::Strong).await?;
        let (types, status) = (self.online()?.id(), self.status.borrow().clone());
        let mut deliveries = Vec::new();
        for sender in hosts {
            let pair = status.pair(sender.shard.index);
            if pair.is_stopped {
                let sender = Neighbour::new(sender.clone(), machine);
                deliveries.push(
                    sender
                        .read_strongly(self, pair.received)
                        .await?
                        .resumption(),
                );
            }
        }
        let count = deliveries.len() as u32;
        let entry = Entry::Exchange {
            era: status.era,
            types,
            deliveries,
            confirmations: Vec::new(),
        };
        if count > 0 && self.propose(&entry).await? != Reply::Done {
            return Err(Error::Unavailable("the leader has changed".to_owned()));
        }
        Ok(count)
    }
}

impl Exchange {
    pub(super) fn into_task(self) -> Task {
        Box::new(move |era| Box::pin(self.clone().run(era)))
    }

    #[mosaik_macros::precompiled]
    async fn run(self, era: u64) -> Result<(), String> {
        let hosts = self.hosts.iter();
        let senders: Vec<_> = hosts
            .map(|host| Neighbour::new(host.clone(), &self.machine))
            .collect();
        let waker = &self.wakers[self.host.shard.index as usize];
        let following = senders
            .iter()
            .map(|sender| Box::pin(sender.follow(&self.host, waker)));
        tokio::select! {
            outcome = self.deliver(era, &senders) => outcome,
            (never, ..) = select_all(following.collect::<Vec<_>>()) => match never {},
        }
    }

    async fn deliver(&self, era: u64, senders: &[Neighbour]) -> Result<(), String> {
        let (own, count) = (self.host.shard.index, self.hosts.len());
        let (mut confirms_at, mut first) = (Instant::now(), 0);
        loop {
            let status = self.host.status.borrow().clone();
            let active = status.serving().map_err(|why| why.to_string())?;
            let (mut deliveries, mut confirmations) = (Vec::new(), Vec::new());
            let (mut bytes, mut is_unfinished, mut outcome) = (0, false, Ok(()));
            // Begin with another sender each time, so that a busy one cannot starve the others.
            first = (first + 1) % count;
            for at in (first..count).chain(0..first) {
                let (sender, from) = (&senders[at], at as u32);
                let (pair, (theirs, is_in_reach)) = (status.pair(from), sender.pair(&self.host));
                let (confirmation, expects) = (pair.confirmation(&theirs), pair.expects(&theirs));
                if confirmation.is_none() && !expects {
                    continue;
                }
                is_unfinished = true;
                if !is_in_reach {
                    continue;
                }
                confirmations.extend(confirmation.map(|link| (from, link)));
                if expects
                    && !status.is_outbox_full
                    && bytes < MAX_COMMAND_BYTES
                    && self.host.penalty.check(|| Caller::Shard(from)).is_ok()
                    && let Some(pending) = sender.read(&self.host, pair.received).await
                {
                    match pending.delivery(&self.build, active) {
                        Ok(Some(delivery)) => {
                            bytes += delivery.bytes();
                            deliveries.push(delivery);
                        }
                        Ok(None) => {}
                        Err(why) => outcome = Err(format!("a command from shard {from}: {why}")),
                    }
                }
            }
            let is_due = !deliveries.is_empty()
                || !confirmations.is_empty() && Instant::now() >= confirms_at;
            if is_due {
                confirms_at = Instant::now() + INTERVAL;
                let entry = Entry::Exchange {
                    era,
                    types: active.id(),
                    deliveries,
                    confirmations,
                };
                let proposed = self.host.propose(&entry).await;
                proposed.map_err(|why| why.to_string())?;
            }
            outcome?;
            // If the entry had an effect, applying it has already notified the waker.
            tokio::select! {
                () = self.wakers[own as usize].notified() => {}
                () = sleep(INTERVAL), if is_unfinished => {}
            }
        }
    }
}

/// Raises or withdraws a problem about these other shards.
fn update_problem(
    host: &Host,
    kind: &str,
    is_error: bool,
    shards: &[u32],
    detail: impl Fn(&str) -> String,
    remedy: &str,
) {
    if shards.is_empty() {
        return host.group.shared().withdraw(kind);
    }
    let noun = if shards.len() == 1 { "shard" } else { "shards" };
    let numbers: Vec<_> = shards.iter().map(u32::to_string).collect();
    host.raise(
        kind,
        is_error,
        detail(&format!("{noun} {}", numbers.join(", "))),
        remedy,
    );
}

/// Reports the shard's stopped pairs, and the receivers that confirm nothing.
#[mosaik_macros::precompiled]
pub(super) async fn report(host: Host) {
    // For each receiver with unconfirmed messages, its last confirmation and the time since then.
    let mut waiting = BTreeMap::<u32, (Link, Instant)>::new();
    loop {
        let (pairs, now) = (host.status.borrow().pairs.clone(), Instant::now());
        let unconfirmed = pairs.iter().filter(|(_, pair)| pair.unconfirmed() > 0);
        waiting = unconfirmed
            .map(|(to, pair)| {
                let known = waiting.get(to).filter(|(link, _)| *link == pair.confirmed);
                (*to, known.copied().unwrap_or((pair.confirmed, now)))
            })
            .collect();
        let late = waiting
            .iter()
            .filter(|(_, (_, since))| *since + UNDELIVERED_REPORT_DELAY <= now);
        update_problem(
            &host,
            problem_kind::UNDELIVERED_COMMANDS,
            false,
            &late.map(|(to, _)| *to).collect::<Vec<_>>(),
            |shards| format!("the commands to {shards} are not being applied"),
            "Look at the problems of the receiving shard, and finish an activation that has reached only some shards. \
             This shard refuses clients once 16,384 commands or 16 MiB are waiting.",
        );
        let stopped = pairs.iter().filter(|(_, pair)| pair.is_stopped);
        update_problem(
            &host,
            problem_kind::LOST_COMMANDS,
            true,
            &stopped.map(|(from, _)| *from).collect::<Vec<_>>(),
            |shards| {
                format!(
                    "the commands from {shards} do not continue those that this shard has applied, because one side has gone back to an earlier state"
                )
            },
            "Restore all shards from one backup, or run `mosaik machine accept-loss`, and correct the state with commands of your own.",
        );
        if waiting.is_empty() && !host.wait_for(|status| status.pairs != pairs).await {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}
