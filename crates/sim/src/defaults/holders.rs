//! Programs that compete for a lock. Each believes in its lease by its own clock, and no two may do so at once.

use {
    super::{
        Programs, Report,
        replay::Replay,
        site::{Collection, Site},
    },
    crate::{
        failure::Failure,
        history::OperationId,
        invariants::node_name,
        queue::Nanos,
        rng::Rng,
        world::{Ended, World},
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::Lineage,
    mosaik_state::collections::{
        Lease, LeaseOperation, Raw, Timers, planted::planted, snapshot::Command, timers,
    },
    std::collections::BTreeMap,
};

/// The library's default.
const LEASE: Duration = Duration::from_secs(10);
const RENEWALS_PER_LEASE: u32 = 4;
/// A holder releases the lock after this many grants at the latest, so that others get their turn.
const MAX_GRANTS: u32 = 12;

struct Guard {
    until: Instant,
    renew_at: Instant,
    /// The lineage that has last granted or renewed the lease.
    lineage: Lineage,
}

struct Request {
    operation: OperationId,
    tag: u64,
    asked: Instant,
    asked_at: Nanos,
}

/// One attempt of one process to acquire and hold the lock.
#[derive(Default)]
struct Attempt {
    life: u32,
    id: [u8; 16],
    request: Option<Request>,
    guard: Option<Guard>,
    /// How often the lease has been granted or renewed.
    grants: u32,
}

#[derive(Default)]
pub(super) struct Holders {
    replay: Replay<Lease>,
    attempts: BTreeMap<usize, Attempt>,
    /// The leaders' ticks in flight.
    ticks: BTreeMap<usize, OperationId>,
    acquisitions: usize,
    /// When the latest successful request for the lock was made.
    acquired_at: Nanos,
}

impl Programs for Holders {
    const COLLECTION: Collection = Collection::Lock;

    fn step(&mut self, world: &mut World, site: &Site, rng: &mut Rng) -> Result<(), Failure> {
        self.replay.catch_up(world);
        world.told.clear();
        self.hear(world);
        self.check(world, site)?;
        for node in site.members() {
            self.tick(world, node)?;
        }
        site.users().try_for_each(|node| self.act(world, node, rng))
    }

    fn progress(&self, _: &World, since: Nanos) -> Result<(), String> {
        let is_acquired = self.acquired_at > since;
        is_acquired.ok_or_else(|| "nobody acquires the lock".to_owned())
    }
}

impl Holders {
    fn hear(&mut self, world: &mut World) {
        for (operation, node, ended) in core::mem::take(&mut world.ended) {
            self.ticks.retain(|_, tick| *tick != operation);
            let node = node.expect("every request names its node");
            let Some(attempt) = self.attempts.get_mut(&node) else {
                continue;
            };
            let request = attempt
                .request
                .take_if(|request| request.operation == operation);
            let (Some(request), Ended::Answered(_)) = (request, ended) else {
                continue;
            };
            let lineage = world.answered_in[&operation];
            if !self.replay.sides[&lineage].had_effect(request.tag) {
                attempt.guard = None;
                continue;
            }
            if attempt.guard.is_none() {
                world.tell(0, || format!("{} HOLDS THE LOCK", node_name(node)));
                self.acquisitions += 1;
                self.acquired_at = request.asked_at;
            }
            attempt.grants += 1;
            let lasts = if planted("defaults-outlives-lease") {
                LEASE * 2
            } else {
                timers::guaranteed(LEASE)
            };
            attempt.guard = Some(Guard {
                until: request.asked + lasts,
                renew_at: request.asked + LEASE / RENEWALS_PER_LEASE,
                lineage,
            });
        }
    }

    fn check(&self, world: &World, site: &Site) -> Result<(), Failure> {
        let holders = self.attempts.iter().filter_map(|(node, attempt)| {
            let (state, guard) = (&world.nodes[*node], attempt.guard.as_ref()?);
            let runs = state.is_up() && state.life == attempt.life;
            let believes = runs && state.clock.shown(world.now()) < guard.until;
            believes.then_some((node_name(*node), guard.lineage))
        });
        let holders: Vec<_> = holders.collect();
        if let [(one, first), (other, second), ..] = holders[..]
            && site.is_exclusive
        {
            let facts = format!("{one} holds it in {first}, and {other} in {second}");
            return Err(site.failure(world, "a lock has one holder", &facts));
        }
        Ok(())
    }

    /// Keeps the lock's clock running, if `node` leads.
    fn tick(&mut self, world: &mut World, node: usize) -> Result<(), Failure> {
        let state = &world.nodes[node];
        let Some(side) = self.replay.sides.get(&state.lineage) else {
            return Ok(());
        };
        let wait = side.content().running_timers().and_then(Timers::until_tick);
        let idle = Duration::from_nanos(world.now() - side.changed_at);
        if state.leads() && wait.is_some_and(|wait| idle >= wait) && !self.ticks.contains_key(&node)
        {
            let (operation, _) = self.replay.submit(world, node, &Command::Tick)?;
            self.ticks.insert(node, operation);
        }
        Ok(())
    }

    fn act(&mut self, world: &mut World, node: usize, rng: &mut Rng) -> Result<(), Failure> {
        let (state, attempt) = (&world.nodes[node], self.attempts.entry(node).or_default());
        if !state.is_up() {
            return Ok(());
        }
        let (life, now) = (state.life, state.clock.shown(world.now()));
        let is_over =
            |guard: &Guard| now >= guard.until || attempt.grants > MAX_GRANTS || rng.chance(5);
        if attempt.life != life || attempt.guard.as_ref().is_some_and(is_over) {
            let next = Attempt {
                life,
                id: u128::from(world.number()).to_le_bytes(),
                ..Attempt::default()
            };
            let over = core::mem::replace(attempt, next);
            if over.life == life {
                world.tell(0, || format!("{} drops its guard", node_name(node)));
                let release = Command::Operate(0, LeaseOperation::Release(Raw(&over.id)));
                self.replay.submit(world, node, &release)?;
            }
            return Ok(());
        }
        let (id, holder, lease) = (Raw(&attempt.id), [node as u8; 32], timers::millis(LEASE));
        let operation = match &attempt.guard {
            _ if attempt.request.is_some() => return Ok(()),
            Some(guard) if now >= guard.renew_at => LeaseOperation::Renew(id, lease),
            None if rng.chance(30) => LeaseOperation::Acquire {
                attempt: id,
                holder: Raw(&holder),
                lease,
            },
            _ => return Ok(()),
        };
        let command = Command::Operate(0, operation);
        let (operation, tag) = self.replay.submit(world, node, &command)?;
        attempt.request = Some(Request {
            operation,
            tag,
            asked: now,
            asked_at: world.now(),
        });
        Ok(())
    }

    pub(super) const fn finish(&self, report: &mut Report) {
        report.acquisitions = self.acquisitions;
    }
}
