//! The background tasks of every member. They propose the entries that its replica asks for,
//! compact its log on request, hand over its leadership if it is in the way, and report disputed digests.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        host::Host,
    },
    core::{pin::pin, time::Duration},
    futures::future::join_all,
    mosaik_groups::{Consistency, Groups, sweep::Scope},
    mosaik_machines::{Entry, Status, Timers, View},
    mosaik_node::cluster::Keeper,
    mosaik_peers::util::inspection::{node, problem_kind},
    mosaik_topics::wire::unix_ms,
    std::{sync::Weak, time::SystemTime},
    tokio::time::{Instant, sleep, sleep_until, timeout},
};

/// How often a busy replica is polled for entries to propose, and a failed proposal is retried.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest sleep before a timer, which bounds its delay if the clock is set forward.
const MAX_TIMER_SLEEP: Duration = Duration::from_mins(1);
/// How long a paused leader waits for the other members' reports, before it hands over.
const PAUSE_PATIENCE: Duration = Duration::from_secs(2);
/// How long the log stays after a skip. A lagging member would otherwise need a snapshot, which
/// nobody offers during the next pause.
const SKIP_COMPACTION_DELAY: Duration = Duration::from_secs(10);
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
    // The log may list this member's previous process, whose report a skip would wait for. The
    // replica can replace that statement only once it has replayed its log.
    if host.marker.is_empty() {
        host.group.when().online().await;
        let absence = Entry::Absent(vec![node(&host.group.local_id())]);
        // After a failure, the statement has the same effect.
        let _ = host.propose(&absence).await;
    }
    let (started, mut timers) = (Instant::now(), Timers::default());
    let mut status = host.status.clone();
    let mut leadership = host.group.shared().leadership.subscribe();
    let (bonds, mut has_tasks) = (host.group.bonds(), host.has_tasks.subscribe());
    loop {
        let is_online = leadership.borrow_and_update().online;
        let lineage = host.restorable_lineage();
        let (mut is_busy, timer_ms) = {
            let status = status.borrow_and_update();
            let timer_ms = status.next_timer_ms.filter(|_| !status.is_held(lineage));
            (status.is_busy, timer_ms)
        };
        let time_ms = unix_ms(SystemTime::now());
        let alarm = timer_ms.map(|due_ms| match due_ms.saturating_sub(time_ms) {
            0 => Instant::now() + POLL_INTERVAL,
            left => Instant::now() + MAX_TIMER_SLEEP.min(Duration::from_millis(left)),
        });
        let view = View {
            now: started.elapsed(),
            leads: host.leads(),
            time_ms,
            voters: host.voters(),
            peers: bonds.all_peers().iter().map(node).collect(),
            lineage,
            has_tasks: *has_tasks.borrow_and_update(),
            has_topic,
            retention: host.retention(),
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
        let is_held_here = !host.group.shared().is_dormant();
        tokio::select! {
            Ok(()) = leadership.changed() => {}
            Ok(()) = status.changed() => {}
            Ok(()) = has_tasks.changed() => {}
            () = bonds.changed() => {}
            () = sleep(POLL_INTERVAL), if is_busy && is_held_here => {}
            () = sleep_until(alarm.unwrap_or(started)), if alarm.is_some() && is_held_here => {}
            () = host.group.ended() => return,
        }
    }
}

/// Hands the leadership over if this member's clock is wrong, or if the member is paused while a
/// voter is not. That voter can then record a digest, which ends the pause.
#[mosaik_macros::precompiled]
pub(super) async fn hand_over(host: Host) {
    let is_unfit = |status: &Status| status.clock_offset_ms.is_some() || status.pause.is_some();
    while host.wait_for(is_unfit).await {
        if host.status.borrow().clock_offset_ms.is_some() && host.leads().is_some() {
            host.group.transfer_leadership(None);
        }
        let position = |status: &Status| Some(status.pause.as_ref()?.position);
        let paused_at = position(&host.status.borrow());
        sleep(PAUSE_PATIENCE).await;
        let pause = host.status.borrow().pause.clone();
        let Some(pause) = pause.filter(|pause| Some(pause.position) == paused_at) else {
            continue;
        };
        let (group, bonds) = (host.group.status(), host.group.bonds());
        let mut voters = group.voters().map(|voter| voter.peer);
        let successor =
            voters.find(|peer| bonds.contains_peer(peer) && !pause.reported.contains(&node(peer)));
        if successor.is_some() && host.leads().is_some() {
            host.group.transfer_leadership(successor);
        }
    }
}

#[mosaik_macros::precompiled]
pub(super) async fn compact(host: Host, groups: Groups) {
    let (mut status, mut done, mut skips) = (host.status.clone(), 0, 0);
    loop {
        let due = status.wait_for(|status| status.compactions != done && status.serving().is_ok());
        let due = due.await.map(|status| (status.compactions, status.skips));
        let Ok((compactions, skipped)) = due else {
            return;
        };
        if core::mem::replace(&mut skips, skipped) != skipped {
            sleep(SKIP_COMPACTION_DELAY).await;
            skips = host.status.borrow().skips;
            continue;
        }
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
