//! Turns a replica's status into problems: a pause, a skipped command, a restore, a wrong clock,
//! and tables that cannot be read or written.
//!
//! The group itself reports a stuck call. A problem's detail can reach clients, so a panic's
//! message goes only into `panic_message`.

use {
    super::host::Host,
    core::time::Duration,
    mosaik_groups::MachineShard,
    mosaik_machines::{Pause, Skip},
    mosaik_peers::util::{
        inspection::{problem_kind, report::Problem, unix_millis},
        report, sleep_until_some,
    },
    tokio::time::{Instant, sleep},
};

/// How long a pause or a wait after a restore lasts before it is reported. Most end at once.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// How long a skipped command is reported.
const SKIP_REPORT_DURATION: Duration = Duration::from_hours(1);
/// The shortest time between two reviews, because a busy replica's status changes all the time.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// Delays the report of a condition. The key tells one occurrence from the next.
#[derive(Default)]
struct Delay(Option<(u64, Instant)>);

impl Delay {
    /// Notes whether the condition holds. Returns whether it has lasted long enough.
    fn has_passed(&mut self, key: Option<u64>, now: Instant) -> bool {
        let known = self.0.filter(|(known, _)| Some(*known) == key);
        self.0 = known.or(key.map(|key| (key, now + REPORT_DELAY)));
        self.0.is_some_and(|(_, end)| end <= now)
    }

    fn deadline(&self, now: Instant) -> Option<Instant> {
        self.0.map(|(_, end)| end).filter(|end| now < *end)
    }
}

/// Raises and withdraws the shard's problems.
#[mosaik_macros::precompiled]
pub(super) async fn report(host: Host) {
    let (shared, mut changes) = (host.group.shared(), host.status.clone());
    let shard = host.group.config().shard.clone();
    let shard = shard.expect("the group is a machine's");
    // The lineage changes only together with the leader.
    let mut leadership = shared.leadership.subscribe();
    let (mut pausing, mut holding) = (Delay::default(), Delay::default());
    while !shared.has_ended() {
        leadership.mark_unchanged();
        let (status, now) = (changes.borrow_and_update().clone(), Instant::now());
        let position = status.pause.as_ref().map(|pause| pause.position);
        let is_paused = pausing.has_passed(position, now);
        let pause = status.pause.as_ref().filter(|_| is_paused);
        let is_held = status.is_current && status.is_held(host.restorable_lineage());
        let is_held = holding.has_passed(is_held.then_some(0), now);
        let skip = status.last_skip.as_ref().and_then(|skip| {
            let age = Duration::from_millis(unix_millis().saturating_sub(skip.time_ms));
            Some((skip, now + SKIP_REPORT_DURATION.checked_sub(age)?))
        });
        for (kind, problem) in [
            (
                problem_kind::PAUSED_SHARD,
                pause.map(|pause| paused(&shard, pause)),
            ),
            (
                problem_kind::SKIPPED_COMMAND,
                skip.map(|(skip, _)| skipped(&shard, skip, status.skips)),
            ),
            (
                problem_kind::RESTORED_MACHINE,
                is_held.then(|| restored(&shard)),
            ),
            (
                problem_kind::DIFFERING_CLOCKS,
                status.clock_offset_ms.map(wrong_clock),
            ),
            (
                problem_kind::DAMAGED_TABLE,
                status.loss.as_deref().map(damaged),
            ),
            (
                problem_kind::NO_ROOM_FOR_ROWS,
                status.write_failure.as_ref().map(|(_, why)| unwritten(why)),
            ),
        ] {
            show(&host, kind, problem);
        }
        (host.group).set_unfit(status.loss.is_some() || host.check_room().is_err());
        let expiry = skip.map(|(_, expiry)| expiry);
        let deadlines = [pausing.deadline(now), holding.deadline(now), expiry];
        sleep(REVIEW_INTERVAL).await;
        tokio::select! {
            Ok(()) = changes.changed() => {}
            Ok(()) = leadership.changed() => {}
            () = sleep_until_some(deadlines.into_iter().flatten().min()) => {}
        }
    }
    // The group's halt now says why the member does not serve.
    shared.withdraw(problem_kind::PAUSED_SHARD);
}

fn show(host: &Host, kind: &str, problem: Option<Problem>) {
    let shared = host.group.shared();
    let Some(problem) = problem else {
        return shared.withdraw(kind);
    };
    let problem = report!(Problem {
        kind: kind.to_owned(),
        subject: host.group.config().subject(),
        ..problem
    });
    if kind != problem_kind::SKIPPED_COMMAND {
        shared.raise(problem);
    } else if shared.status.lock().problem(kind) != Some(&problem) {
        // The replica has logged the skip.
        shared.raise_silently(problem);
    }
}

fn paused(shard: &MachineShard, pause: &Pause) -> Problem {
    let names: Vec<_> = pause.missing.iter().map(|(_, name)| &**name).collect();
    let (obstacle, first_remedy) = match (pause.has_caller, &*names) {
        (false, _) => (
            "the command has no caller, so only an operator can skip it".to_owned(),
            "Deploy a fix.",
        ),
        (true, []) => (
            "its skip has not been committed".to_owned(),
            "Check that a majority is running, or deploy a fix.",
        ),
        (true, names) => (
            format!("its skip waits for the reports of {}", names.join(", ")),
            "Start or reconnect those members, or deploy a fix.",
        ),
    };
    let (position, location) = (shard.position(pause.position), &pause.location);
    report!(Problem {
        is_error: true,
        peers: pause.missing.iter().map(|(member, _)| *member).collect(),
        detail: format!("the command at {position} has failed at {location}, and {obstacle}"),
        remedy: format!(
            "{first_remedy} To give the command up, restart the servers with `--skip {position}`."
        ),
        panic_message: pause.message.clone(),
    })
}

fn skipped(shard: &MachineShard, skip: &Skip, count: u64) -> Problem {
    let (position, location) = (shard.position(skip.position), &skip.location);
    report!(Problem {
        detail: format!(
            "the command at {position} has failed at {location}, and was skipped ({count} so far)"
        ),
        remedy: "Fix the code that has panicked. This warning ends an hour after the last skip."
            .to_owned(),
        panic_message: skip.message.clone(),
    })
}

fn restored(shard: &MachineShard) -> Problem {
    report!(Problem {
        is_error: true,
        detail: "the machine has been restored or recovered, so its timers and its leader's tasks \
                 wait: they could repeat an effect"
            .to_owned(),
        remedy: format!(
            "Check which effects have happened since the backup, and then run \
             `mosaik machine resume {}`.",
            shard.name
        ),
    })
}

fn damaged(why: &str) -> Problem {
    report!(Problem {
        is_error: true,
        detail: format!("this member waits for another's state, because {why}"),
        remedy:
            "Check the disk, and that the other members run. If none has an intact state, put the \
                 file back and restart, or use `mosaik backup restore`."
                .to_owned(),
    })
}

fn unwritten(why: &str) -> Problem {
    report!(Problem {
        is_error: true,
        detail: format!("the machine's tables cannot be written: {why}"),
        remedy: "Free space, or repair the disk. The member keeps trying.".to_owned(),
    })
}

fn wrong_clock(offset_ms: i64) -> Problem {
    let direction = if offset_ms > 0 { "ahead of" } else { "behind" };
    // Round the offset, because each new text is logged.
    let seconds = 1u64 << (offset_ms.unsigned_abs() / 1_000).max(1).ilog2();
    report!(Problem {
        detail: format!(
            "this node's clock is at least {seconds} s {direction} most other members'"
        ),
        remedy: "Synchronise the servers' clocks. Until then, timers may fire late.".to_owned(),
    })
}

#[test]
fn short_pauses_do_not_add_up_to_a_problem() {
    let (mut delay, start) = (Delay::default(), Instant::now());
    for (second, position, is_reported) in [
        (0, Some(1), false),
        (2, Some(2), false),
        (4, Some(2), false),
        (5, Some(2), true),
        (6, None, false),
        (7, Some(2), false),
    ] {
        let now = start + Duration::from_secs(second);
        assert_eq!(delay.has_passed(position, now), is_reported, "{second}");
    }
}
