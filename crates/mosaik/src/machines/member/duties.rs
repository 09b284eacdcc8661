//! The background tasks of every member. They propose the entries that its replica asks for,
//! compact its log on request, and report disputed digests.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        host::Host,
    },
    core::{pin::pin, time::Duration},
    futures::future::join_all,
    mosaik_groups::{Consistency, Groups, sweep::Scope},
    mosaik_machines::{Timers, View},
    mosaik_node::cluster::Keeper,
    mosaik_peers::util::inspection::problem_kind,
    std::sync::Weak,
    tokio::time::{Instant, sleep, timeout},
};

/// How often a busy replica is polled for entries to propose, and a failed proposal is retried.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a dispute lasts before it is reported. A shorter one is only waiting for another vote.
const DISPUTE_REPORT_DELAY: Duration = Duration::from_secs(3);

/// Proposes the entries that the replica asks for. `first` is the machine's first shard, whose id
/// is the same for every number of shards.
#[mosaik_macros::precompiled]
pub(super) async fn propose(host: Host, first: Host, keeper: Option<Weak<Keeper>>) {
    let has_topic = keeper.is_some();
    let is_first_elsewhere = || {
        let keeper = keeper
            .as_ref()
            .and_then(Weak::upgrade)
            .filter(|_| first.group.shared().is_dormant());
        keeper.is_some_and(|keeper| keeper.has_first_shard(first.group.id(), host.shard.count))
    };
    let (started, mut timers) = (Instant::now(), Timers::default());
    let mut status = host.status.clone();
    let mut leadership = host.group.shared().leadership.subscribe();
    loop {
        let is_online = leadership.borrow_and_update().online;
        let mut is_busy = status.borrow_and_update().is_busy;
        let view = View {
            now: started.elapsed(),
            leads: host.leads(),
            voters: host.voters(),
            has_topic,
            may_found: host.shard.index == 0
                || first.status.borrow().serving().is_ok()
                || is_first_elsewhere(),
        };
        // Ask even while offline, because that also lets the replica notice a finished digest.
        match host
            .ask(ReplicaQuery::Duties(view, timers), Consistency::Weak)
            .await
        {
            Ok(ReplicaAnswer::Duties(entries, next)) if is_online => {
                timers = next;
                let replies = join_all(entries.iter().map(|entry| host.propose(entry))).await;
                // Poll again. If a proposal has failed, the replica then asks for that entry again.
                is_busy |= !replies.is_empty();
            }
            Ok(_) => {}
            Err(_) if host.group.shared().has_ended() => return,
            Err(_) => is_busy = true,
        }
        tokio::select! {
            Ok(()) = leadership.changed() => {}
            Ok(()) = status.changed() => {}
            () = sleep(POLL_INTERVAL), if is_busy && !host.group.shared().is_dormant() => {}
            else => return,
        }
    }
}

#[mosaik_macros::precompiled]
pub(super) async fn compact(host: Host, groups: Groups) {
    let (mut status, mut done) = (host.status.clone(), 0);
    loop {
        let due = status.wait_for(|status| status.compactions != done && status.serving().is_ok());
        let Ok(compactions) = due.await.map(|status| status.compactions) else {
            return;
        };
        let Some(group) = groups
            .overview_of(&Scope::Only([*host.group.id()].into()))
            .pop()
        else {
            return;
        };
        // Stop compacting if the replica stops serving, because it must then keep its log.
        let interrupted = host.wait_for(|status| status.serving().is_err());
        tokio::select! {
            () = group.compact() => done = compactions,
            _ = interrupted => {}
        }
    }
}

/// Reports a problem while the members' digests differ and no majority agrees.
#[mosaik_macros::precompiled]
pub(super) async fn report_disputes(host: Host) {
    while host.wait_for(|status| status.disputed.is_some()).await {
        let mut settled = pin!(host.wait_for(|status| status.disputed.is_none()));
        if timeout(DISPUTE_REPORT_DELAY, &mut settled).await.is_ok() {
            continue;
        }
        host.raise(
            problem_kind::DIVERGED_REPLICA,
            true,
            "the members' digests differ after the same commands, and no majority agrees, so none serves".to_owned(),
            "Start the missing voters. If all are running, a rule has changed without a new version, or the machine is not \
             deterministic: restart the members with one corrected build, and they replay their logs.",
        );
        settled.await;
        host.group.shared().withdraw(problem_kind::DIVERGED_REPLICA);
    }
}
