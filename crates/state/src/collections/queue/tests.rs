//! Model tests of upgraded queues, and their behaviour in merges and with stored logs.

use {
    super::{
        End, Next, Policy, Pushed, Queue, QueueOperation, Queued, Repair, eviction::Forgotten,
    },
    crate::{
        collections::{
            Cx, Item, Priority, Raw, Remark, State,
            merge::{Journal, Rewriter},
            snapshot::{Command, Content, encode},
            tests::{key_hasher, saved_and_restored},
        },
        work::{self, Due},
    },
    bytes::Bytes,
    core::{num::NonZero, slice::from_ref},
    proptest::{collection::vec, prelude::*, test_runner::RngSeed},
    std::collections::BTreeMap,
};

const CAPACITY: usize = 4;
const LEASE: u64 = 600;
const POLICY: Policy = Policy {
    min_backoff_ms: 100,
    max_backoff_ms: 300,
    max_attempts: Some(4),
};

/// One member's copy of a queue, with its log.
#[derive(Clone)]
struct Replica<P> {
    copy: Rewriter<Queue<P>>,
    log: Vec<Bytes>,
    cx: Cx,
}

impl<P: Priority> Replica<P> {
    fn empty() -> Queue<P> {
        Queue::new(key_hasher(), CAPACITY as u64)
    }

    fn new() -> Self {
        Self {
            copy: Rewriter {
                content: Content::new(Self::empty()),
                journal: Journal::default(),
            },
            log: Vec::new(),
            cx: Cx {
                at: 1_000,
                ..Cx::default()
            },
        }
    }

    fn state(&self) -> &Queue<P> {
        &self.copy.content.state
    }

    fn commit(&mut self, command: Bytes) -> bool {
        self.cx.index += 1;
        self.copy.apply(&command, self.cx);
        self.log.push(command);
        self.copy.content.had_effect(self.cx.index) == Some(true)
    }

    fn run(&mut self, operation: QueueOperation<'_>) -> bool {
        self.commit(encode(&Command::Operate(7, operation)).unwrap().into())
    }

    fn reload(&mut self) {
        self.copy.content = saved_and_restored(&self.copy.content, &Self::empty());
    }

    fn carried(&self, after: usize) -> Vec<Bytes> {
        let commands = &self.log[after..];
        self.copy.rewrite(after as u64 + 1, commands, 1 << 20)
    }

    /// Returns each key's priority, value, attempts, and whether it is dead.
    fn jobs(&self) -> BTreeMap<u8, (u8, u8, u32, bool)> {
        let state = self.state();
        let job = |item: &Item| {
            let (key, queued) = (item.key(), Queued::of(item).unwrap());
            let is_dead = state.dead_letters().any(|dead| dead == item);
            let attempts = state.attempts(key);
            let job = (queued.priority[0], queued.value[0], attempts, is_dead);
            (key[0], job)
        };
        state.items().map(job).collect()
    }
}

fn pushed<'a>(priority: &'a u8, key: &'a u8, value: &'a u8) -> Pushed<'a> {
    Pushed {
        priority: Raw(from_ref(priority)),
        key: Raw(from_ref(key)),
        value: Raw(from_ref(value)),
    }
}

fn take(keys: &[u8]) -> QueueOperation<'_> {
    QueueOperation::Take {
        candidates: keys.chunks(1).map(Raw).collect(),
        lease: LEASE,
        policy: POLICY,
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Free,
    Claimed { claim: u64, until: u64 },
    Delayed { until: u64 },
    Dead,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    priority: u8,
    value: u8,
    since: u64,
    attempts: u32,
    stage: Stage,
    is_replaced: bool,
}

impl Job {
    const fn is_claimed(&self) -> bool {
        matches!(self.stage, Stage::Claimed { .. })
    }

    fn fail(&mut self, next: Next, now: u64) {
        self.stage = match next {
            _ if core::mem::take(&mut self.is_replaced) => Stage::Free,
            _ if self.attempts >= 4 => Stage::Dead,
            Next::Never => Stage::Dead,
            Next::AfterMillis(0) => Stage::Free,
            Next::AfterMillis(delay) => Stage::Delayed { until: now + delay },
            Next::AfterBackoff => Stage::Delayed {
                until: now + [100, 200, 300][self.attempts as usize - 1],
            },
        };
    }
}

/// The time since the previous step, the kind of step, a key, a priority and a value.
type Step = (u64, u8, u8, u8, u8);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    vec((0..250u64, 0..30u8, 0..6u8, 0..4u8, 0..3u8), 0..150)
}

#[derive(Clone, Default)]
struct Model {
    jobs: BTreeMap<u8, Job>,
    /// The latest claim on each key, which may have ended.
    claims: BTreeMap<u8, u64>,
    evicted: Option<u8>,
}

impl Model {
    fn insert(&mut self, key: u8, priority: u8, value: u8, since: u64) -> bool {
        let old = self.jobs.get(&key).copied();
        let claimed = old.filter(Job::is_claimed);
        let job = Job {
            priority,
            value,
            since,
            attempts: 0,
            stage: claimed.map_or(Stage::Free, |job| job.stage),
            is_replaced: claimed.is_some(),
        };
        let fits = old.is_some() || self.jobs.len() < CAPACITY;
        self.jobs.extend(fits.then_some((key, job)));
        fits
    }

    fn evict(&mut self, priority: u8, end: End) {
        let worse = |it: u8| if end == End::Min { u8::MAX - it } else { it };
        let unclaimed = self.jobs.iter().filter(|(_, job)| !job.is_claimed());
        let victims = unclaimed.filter(|(_, job)| worse(job.priority) > worse(priority));
        let victim = victims.max_by_key(|(_, job)| (worse(job.priority), job.since));
        self.evicted = victim.map(|(key, _)| *key);
        self.jobs.retain(|key, _| Some(*key) != self.evicted);
    }

    fn pass(&mut self, now: u64) {
        for job in self.jobs.values_mut() {
            match job.stage {
                Stage::Claimed { until, .. } if until <= now => job.fail(Next::AfterBackoff, now),
                Stage::Delayed { until } if until <= now => job.stage = Stage::Free,
                _ => {}
            }
        }
    }

    /// Applies a step to the model and to `replica`, and checks that the outcomes agree.
    fn step(&mut self, replica: &mut Replica<u8>, (after, what, key, priority, value): Step) {
        replica.cx.at += after;
        let (now, index) = (replica.cx.at, replica.cx.index + 1);
        self.pass(now);
        self.evicted = None;
        let (entry, exists) = (
            pushed(&priority, &key, &value),
            self.jobs.contains_key(&key),
        );
        let claim = self.claims.get(&key).copied().unwrap_or(0);
        let held = self.jobs.get_mut(&key).filter(|job| job.is_claimed());
        let is_held = held.is_some();
        let candidates = [key, priority, value];
        let (operation, expected) = match what {
            0 | 1 => (
                QueueOperation::Insert(entry),
                self.insert(key, priority, value, index),
            ),
            2 => (
                QueueOperation::InsertIfAbsent(entry),
                !exists && self.insert(key, priority, value, index),
            ),
            3 | 4 => {
                let end = if what == 3 { End::Min } else { End::Max };
                if !exists && self.jobs.len() == CAPACITY {
                    self.evict(priority, end);
                }
                let is_inserted = self.insert(key, priority, value, index);
                (QueueOperation::InsertEvicting(entry, end), is_inserted)
            }
            5 => {
                let job = self.jobs.get_mut(&key);
                let dead = job.filter(|job| job.stage == Stage::Dead);
                let requeued = dead.map(|job| (job.stage, job.attempts) = (Stage::Free, 0));
                (QueueOperation::Requeue(entry.key), requeued.is_some())
            }
            6 | 7 => {
                let is_done = what == 6;
                match held {
                    Some(job) if is_done && !job.is_replaced => drop(self.jobs.remove(&key)),
                    Some(job) => {
                        (job.stage, job.is_replaced) = (Stage::Free, false);
                        job.attempts = job.attempts.saturating_sub(1);
                    }
                    None => {}
                }
                (QueueOperation::Settle { claim, is_done }, is_held)
            }
            8..=13 => {
                let next = match what {
                    8 => Next::Never,
                    9 | 10 => Next::AfterMillis(u64::from(value) * 200),
                    _ => Next::AfterBackoff,
                };
                if let Some(job) = held {
                    job.fail(next, now);
                }
                (QueueOperation::Fail { claim, next }, is_held)
            }
            24..=26 => {
                let (delay, fits) = (
                    u64::from(value) * 400,
                    !exists && self.insert(key, priority, value, index),
                );
                if let Some(job) = self.jobs.get_mut(&key).filter(|_| fits && delay > 0) {
                    job.stage = Stage::Delayed { until: now + delay };
                }
                let due = [Due::After(delay), Due::At(now + delay)][usize::from(what % 2)];
                (QueueOperation::Schedule(entry, due), fits)
            }
            27..=29 => {
                let repair =
                    [Repair::Hasten, Repair::Cancel, Repair::Discard][usize::from(what - 27)];
                (
                    QueueOperation::Repair(entry.key, repair),
                    self.repair(key, repair),
                )
            }
            _ => (take(&candidates), self.take(&candidates, index, now)),
        };
        assert_eq!(replica.run(operation), expected);
        if matches!(what, 3 | 4) {
            let evicted = replica.state().evicted(index).unwrap();
            assert_eq!(evicted.map(|item| item.key()[0]), self.evicted);
        }
    }

    fn repair(&mut self, key: u8, repair: Repair) -> bool {
        let Some(job) = self.jobs.get_mut(&key) else {
            return false;
        };
        match (repair, job.stage, job.attempts) {
            (Repair::Hasten, Stage::Delayed { .. }, 1..) => job.stage = Stage::Free,
            (Repair::Cancel, Stage::Delayed { .. }, 0) | (Repair::Discard, Stage::Dead, _) => {
                self.jobs.remove(&key);
            }
            _ => return false,
        }
        true
    }

    fn take(&mut self, candidates: &[u8], claim: u64, now: u64) -> bool {
        for key in candidates {
            if let Some(job) = self.jobs.get_mut(key).filter(|it| it.stage == Stage::Free) {
                let until = now + LEASE;
                job.stage = Stage::Claimed { claim, until };
                job.attempts += 1;
                self.claims.insert(*key, claim);
                return true;
            }
        }
        false
    }

    fn check(&self, replica: &Replica<u8>) {
        let jobs = self.jobs.iter().map(|(key, job)| {
            let is_dead = job.stage == Stage::Dead;
            (*key, (job.priority, job.value, job.attempts, is_dead))
        });
        assert_eq!(replica.jobs(), jobs.collect());
        let (state, key) = (replica.state(), |item: &Item| item.key()[0]);
        let mut order: Vec<_> = self.jobs.iter().collect();
        order.sort_by_key(|(_, job)| (job.priority, job.since));
        let free = order.iter().filter(|(_, job)| job.stage == Stage::Free);
        assert!(state.claimable(LEASE).map(key).eq(free.map(|it| *it.0)));
        order.sort_by_key(|(_, job)| (u8::MAX - job.priority, job.since));
        let highest_first = order.iter().map(|it| *it.0);
        assert!(state.highest_first().map(key).eq(highest_first));
        for (key, job) in &self.jobs {
            let standing = state.standing(&[*key]);
            let expected = match job.stage {
                Stage::Free => (work::Stage::Ready, None),
                Stage::Claimed { .. } => (work::Stage::Claimed, None),
                Stage::Delayed { until } => (work::Stage::Delayed, Some(until)),
                Stage::Dead => (work::Stage::Dead, None),
            };
            assert_eq!((standing.stage, standing.next_try), expected);
        }
        for (claimed, claim) in &self.claims {
            let holds = self.jobs.get(claimed).is_some_and(Job::is_claimed);
            assert_eq!(state.claimed(*claim).map(key), holds.then_some(*claimed));
        }
    }
}

fn upgraded() -> Replica<u8> {
    let mut replica = Replica::new();
    replica.run(take(&[]));
    replica
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: RngSeed::Fixed(25),
        ..ProptestConfig::default()
    })]

    // Guarantees: G8
    #[test]
    fn jobs_follow_the_model_across_snapshots(steps in steps(), every in 5..40usize) {
        let (mut replica, mut model) = (upgraded(), Model::default());
        for (nth, step) in steps.into_iter().enumerate() {
            model.step(&mut replica, step);
            if nth % every == 0 {
                replica.reload();
            }
            model.check(&replica);
        }
    }

    #[test]
    fn attempts_and_dead_letters_survive_two_merges(lost in steps()) {
        let (mut loser, mut model) = (upgraded(), Model::default());
        for step in lost {
            model.step(&mut loser, step);
        }
        let (mut winner, mut last) = (Replica::<u8>::new(), Replica::<u8>::new());
        (winner.cx.at, last.cx.at) = (loser.cx.at, loser.cx.at);
        for command in loser.carried(0) {
            winner.commit(command);
        }
        for command in winner.carried(0) {
            last.commit(command);
        }
        for mut side in [winner, last] {
            side.reload();
            prop_assert_eq!((side.jobs(), side.copy.content.reports.total), (loser.jobs(), 0));
            for (key, job) in &model.jobs {
                let is_held = matches!(job.stage, Stage::Delayed { .. } | Stage::Dead);
                prop_assert_eq!(side.state().is_held(&[*key]), is_held);
            }
        }
    }

    /// The second member cannot decode priority 0.
    #[test]
    fn members_agree_although_one_cannot_decode_a_priority(mut steps in steps()) {
        // Eviction depends on the order.
        steps.retain(|(_, what, ..)| !matches!(what, 3 | 4));
        let (mut new, mut old) = (upgraded(), Replica::<NonZero<u8>>::new());
        let mut model = Model::default();
        old.commit(new.log[0].clone());
        for step in steps {
            model.step(&mut new, step);
            old.cx.at = new.cx.at;
            old.commit(new.log.last().unwrap().clone());
        }
        old.reload();
        prop_assert_eq!(old.copy.content.digest()?, new.copy.content.digest()?);
        let unreadable = model.jobs.values().filter(|job| job.priority == 0);
        prop_assert_eq!(old.state().unranked().count(), unreadable.count());
    }
}

#[test]
fn a_merge_neither_ends_the_winners_claim_nor_evicts_its_job() {
    let mut winner = upgraded();
    for key in 0..CAPACITY as u8 {
        winner.run(QueueOperation::Insert(pushed(&key, &key, &0)));
    }
    let (mut loser, fork) = (winner.clone(), winner.log.len());
    loser.run(take(&[0]));
    let (claim, next) = (loser.cx.index, Next::Never);
    loser.run(QueueOperation::Fail { claim, next });
    assert!(loser.run(QueueOperation::InsertEvicting(pushed(&0, &9, &0), End::Max)));
    winner.run(take(&[0]));
    winner.run(take(&[3]));
    for command in loser.carried(fork) {
        winner.commit(command);
    }
    assert!(winner.state().is_claimed(&[0]) && winner.state().is_claimed(&[3]));
    assert_eq!(winner.copy.content.reports.latest[0].written[0].key(), [9]);
    let next = Next::AfterBackoff;
    assert!(winner.run(QueueOperation::Fail { claim, next }));
    assert_eq!(winner.state().dead_letters().count(), 1);
}

#[test]
fn a_stored_queue_keeps_its_rules_and_format_until_it_is_upgraded() {
    let format = |replica: &Replica<u8>| {
        let mut saved = Vec::new();
        replica.copy.content.save(&mut saved).unwrap();
        saved[0]
    };
    let entry = pushed(&1, &1, &1);
    let mut old = Replica::<u8>::new();
    old.run(QueueOperation::Insert(entry));
    assert!(old.run(QueueOperation::Claim(LEASE)));
    old.run(QueueOperation::Insert(entry));
    assert!(old.run(QueueOperation::Claim(LEASE)), "the claim has ended");
    assert_eq!(format(&old), 1);
    let (claim, next) = (0, Next::Never);
    for operation in [
        take(&[]),
        QueueOperation::Fail { claim, next },
        QueueOperation::Requeue(entry.key),
        QueueOperation::InsertIfAbsent(entry),
        QueueOperation::InsertEvicting(entry, End::Min),
    ] {
        let mut new = old.clone();
        new.run(operation);
        new.reload();
        assert_eq!(format(&new), 2);
        assert_eq!(new.state().evicted(new.cx.index), Err(Forgotten));
        new.run(QueueOperation::Insert(entry));
        assert!(new.state().claimed(old.cx.index).is_some());
        new.run(QueueOperation::Insert(pushed(&2, &2, &2)));
        assert!(!new.run(QueueOperation::Claim(LEASE)));
    }
}

#[test]
fn a_worker_and_its_error_are_kept_but_change_no_digest() {
    let (mut plain, mut remarked) = (Replica::<u8>::new(), Replica::<u8>::new());
    let (entry, error) = (pushed(&1, &1, &1), "é".repeat(999));
    let (claim, is_done) = (2, false);
    for (operation, remark) in [
        (QueueOperation::Insert(entry), None),
        (QueueOperation::Claim(LEASE), Some(Remark::Worker("mailer"))),
        (
            QueueOperation::Settle { claim: 0, is_done },
            Some(Remark::Error(claim, &error)),
        ),
    ] {
        plain.run(operation);
        let trailer = remark.map_or_default(|remark| remark.encode());
        remarked.commit([&plain.log.last().unwrap()[..], &trailer].concat().into());
        remarked.reload();
        let [ours, theirs] = [&remarked, &plain].map(|it| &it.copy.content);
        assert_eq!(
            (ours.digest().unwrap(), ours.state.is_upgraded()),
            (theirs.digest().unwrap(), false)
        );
    }
    let standing = remarked.state().standing(&[1]);
    assert_eq!(standing.worker.as_deref(), Some("mailer"));
    assert_eq!(
        standing.error.as_deref(),
        Some(&error[..work::MAX_ERROR_BYTES])
    );

    remarked.run(QueueOperation::Schedule(pushed(&2, &2, &2), Due::After(1)));
    remarked.reload();
    assert!(remarked.state().is_extended);
}
