//! Runs one [`World`] for each shard in step, and carries the messages between them.
//!
//! Each shard has members, faults and an upgrade of its own, so one may be down or at an earlier
//! version while another sends to it.

use {
    super::{
        Failure, Promise, Report, clocks,
        drives::inspect,
        member::Happening,
        release::Release,
        report::{Broken, Checked},
        world::{Settings, World},
    },
    crate::{Delivery, Entry, Link, MAX_SHARDS, Shard, messages::Message, panics},
    core::{mem::discriminant, time::Duration},
};

/// How far one world's time can be ahead of another's, and how often leaders look for messages.
const STEP: Duration = Duration::from_millis(20);
/// The number of steps between two leaps of the clocks.
const LEAP_STEPS: u64 = 100;

pub(super) fn run(releases: &[Release], settings: Settings, seed: u64) -> Result<Report, Failure> {
    let failure = |Broken(promise, facts), elapsed| Failure {
        seed,
        promise,
        elapsed,
        facts,
    };
    let invalid = |why| failure(Broken(Promise::Versions, why), Duration::ZERO);
    if !(1..=MAX_SHARDS).contains(&settings.shards) {
        return Err(invalid(format!("a machine has 1 to {MAX_SHARDS} shards")));
    }
    let builds = releases.iter().map(|release| release.build.as_ref());
    let builds: Vec<_> = builds
        .collect::<Result<_, _>>()
        .map_err(|why| invalid(why.to_string()))?;
    let mut worlds: Vec<_> = Shard::all(settings.shards)
        .map(|shard| World::new(releases, builds.clone(), settings, shard, seed))
        .collect();
    // After a panic, only the worlds' time is read.
    let was_quiet = panics::IS_QUIET.replace(settings.allows_panics);
    let ended = panics::catch(|| run_all(&mut worlds));
    panics::IS_QUIET.set(was_quiet);
    let ended = ended.unwrap_or_else(|panics::Panic { location, message }| {
        Err(Broken(
            Promise::NoPanic,
            format!("at {location}: {message}"),
        ))
    });
    let elapsed = worlds[0].now();
    ended.map_err(|broken| failure(broken, elapsed))?;
    let mut report = Report::default();
    for world in &worlds {
        report.add(&world.report());
    }
    Ok(Report { elapsed, ..report })
}

/// Runs `step` on each world, and names the shard in a failure.
fn each<'a>(worlds: &mut [World<'a>], mut step: impl FnMut(&mut World<'a>) -> Checked) -> Checked {
    worlds.iter_mut().try_for_each(|world| {
        step(world).map_err(|Broken(promise, facts)| match world.shard {
            Shard { count: 1, .. } => Broken(promise, facts),
            shard => Broken(promise, format!("in {shard}, {facts}")),
        })
    })
}

fn run_all(worlds: &mut [World<'_>]) -> Checked {
    each(worlds, World::begin)?;
    let mut steps = 0;
    while !worlds.iter().all(World::is_drained) {
        steps += 1;
        if steps % LEAP_STEPS == 0 && worlds.iter().any(|world| world.phase.has_faults()) {
            clocks::leap(worlds);
        }
        let until = worlds[0].now() + STEP;
        each(worlds, |world| world.run_until(until))?;
        for to in 0..worlds.len() {
            exchange(worlds, to)?;
        }
        // A shard's clients stop only with all others', whose commands may reach it.
        if worlds.iter().all(World::has_recovered) {
            worlds.iter_mut().for_each(World::drain);
        }
    }
    each(worlds, |world| world.compare_states())?;
    check_messages(worlds)?;
    check_final_invariants(worlds)
}

/// Lets the leaders of one shard read any member of each other shard, as the library's task does.
fn exchange(worlds: &mut [World<'_>], to: usize) -> Checked {
    if worlds.iter().all(|world| world.oracle.sent.is_empty()) {
        return Ok(());
    }
    for node in 0..worlds[to].members.len() {
        let world = &mut worlds[to];
        if world
            .process(node)
            .is_none_or(|process| process.era.is_none())
        {
            continue;
        }
        let (choice, delay) = (world.random.bits() as usize, world.random.millis(0..60));
        if let Some(entry) = entry(worlds, to, node, choice)? {
            worlds[to].tell(node, delay, Happening::Propose(entry.encode()));
        }
    }
    Ok(())
}

fn entry(worlds: &[World<'_>], to: usize, node: usize, choice: usize) -> Checked<Option<Entry>> {
    let leader = worlds[to].process(node).expect("it leads");
    let (Some(era), Some(active)) = (leader.era, leader.online()) else {
        return Ok(None);
    };
    let mut deliveries = Vec::<Delivery>::new();
    let mut confirmations = Vec::<(u32, Link)>::new();
    for (from, world) in worlds.iter().enumerate() {
        let sender = world.process(choice % world.members.len());
        let Some(sender) = sender.filter(|process| process.online().is_some()) else {
            continue;
        };
        let (own, theirs) = (
            leader.status.pair(from as u32),
            sender.status.pair(to as u32),
        );
        confirmations.extend(own.confirmation(&theirs).map(|link| (from as u32, link)));
        if !own.expects(&theirs) || leader.status.is_outbox_full {
            continue;
        }
        let broken = |why| {
            Broken(
                Promise::Messages,
                format!("from shard {from} to {to}: {why}"),
            )
        };
        let pending = sender.replica.pending(to as u32, own.received);
        let pending = pending.map_err(broken)?;
        // The library confirms a mismatch with a strong read.
        if !pending.is_mismatch() || sender.replica.index() == world.oracle.entries() {
            let build = worlds[to].builds[leader.release];
            deliveries.extend(pending.delivery(build, active).map_err(broken)?);
        }
    }
    let has_any = !deliveries.is_empty() || !confirmations.is_empty();
    Ok(has_any.then(|| Entry::Exchange {
        era,
        types: active.id(),
        deliveries,
        confirmations,
    }))
}

/// A conversion to a later version may change the bytes.
fn is_same(sent: &Message, received: &Message) -> bool {
    if sent.command.types == received.command.types {
        sent == received
    } else {
        discriminant(&sent.kind) == discriminant(&received.kind)
    }
}

/// Compares what each shard has applied with what the others have sent it.
fn check_messages(worlds: &[World<'_>]) -> Checked {
    for (sender, receiver) in worlds
        .iter()
        .flat_map(|one| worlds.iter().map(move |other| (one, other)))
    {
        let (from, to) = (sender.shard.index, receiver.shard.index);
        let sent = sender.oracle.sent.get(&to).map_or(&[][..], Vec::as_slice);
        let received = receiver.oracle.received.get(&from);
        let received = received.map_or(&[][..], Vec::as_slice);
        let mut pairs = sent.iter().zip(received);
        let differs = pairs.position(|(one, other)| !is_same(one, other));
        let what = match differs {
            Some(nth) => format!("another command than the one sent as number {}", nth + 1),
            None if sent.len() != received.len() => {
                format!("{} of the {} commands", received.len(), sent.len())
            }
            None => continue,
        };
        let facts = format!("shard {to} has applied {what} from shard {from}");
        return Err(Broken(Promise::Messages, facts));
    }
    Ok(())
}

fn check_final_invariants(worlds: &[World<'_>]) -> Checked {
    let machines = worlds
        .iter()
        .map(|world| world.process(0)?.replica.machine());
    let machines: Vec<_> = machines.collect::<Option<_>>().expect("all members serve");
    let last = worlds[0].releases.last().expect("there is a release");
    let mut invariants = last.final_invariants.iter();
    inspect(|| invariants.try_for_each(|check| check(&machines)))
        .map_err(|why| Broken(Promise::Invariant, format!("at the end: {why}")))
}
