//! A client meets blank, foreign, recovered and outdated servers.

use {
    super::{Dice, Verdict, check, ensure},
    crate::cluster::{
        Epoch, Generation, History, Identity, Input, Output, Rank, Search, Timing, Trust,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::BTreeSet,
};

/// Servers with a majority, and the writes that their one object has.
#[derive(Clone)]
struct Side {
    identity: Identity,
    generation: Generation,
    writes: Vec<u64>,
}

fn history(dice: &mut Dice) -> Verdict {
    let epoch = |dice: &mut Dice, time| Epoch {
        time,
        id: dice.0.next(),
    };
    let found = |dice: &mut Dice, time| Side {
        identity: Identity {
            cluster: dice.0.next(),
            founded_at: time,
            epoch: epoch(dice, time),
        },
        generation: Generation::ADOPTED,
        writes: Vec::new(),
    };
    let mut sides = vec![found(dice, 1)];
    let mut cluster = (dice.below(2) == 0).then_some(sides[0].identity.cluster);
    let (mut trust, mut handle, mut acknowledged, mut latest) =
        (Trust::new(cluster), History::default(), Vec::new(), 0);
    for now in 2..100 {
        let (at, other) = (
            dice.below(sides.len()),
            sides[dice.below(sides.len())].identity,
        );
        let (side, action) = (&mut sides[at], dice.below(24));
        let (own, stamp) = (side.identity, side.identity.stamp(Some(side.generation)));
        let may_serve = own == other || own.founded_at < other.founded_at;
        ensure(
            own.relation(&other).suspends() != may_serve,
            "the wrong side serves",
        )?;
        match action {
            0 => sides.push(found(dice, now)),
            1 | 2 => {
                let mut recovered = side.clone();
                recovered.identity.epoch = epoch(dice, now);
                recovered.writes.truncate(dice.below(4));
                sides.push(recovered);
            }
            3 => (side.generation.index, side.writes) = (now, Vec::new()),
            4 => ensure(
                cluster.is_none() || trust.accept(None).is_err(),
                "a client uses a server without a cluster",
            )?,
            5..=10 => {
                if trust.accept(Some(stamp)).is_ok() {
                    ensure(
                        *cluster.get_or_insert(own.cluster) == own.cluster,
                        "a client changes its cluster",
                    )?;
                    ensure(
                        core::mem::replace(&mut latest, own.epoch.time) <= own.epoch.time,
                        "a client returns to an earlier epoch",
                    )?;
                    if handle.greeted(Some(stamp)) {
                        acknowledged.clear();
                    }
                }
            }
            _ => {
                if handle.stamp.is_some() && handle.answered(Some(stamp)) {
                    ensure(
                        side.writes.ends_with(&acknowledged),
                        "a write is gone, and the handle has not learnt of it",
                    )?;
                    side.writes.push(now);
                    acknowledged.push(now);
                }
            }
        }
    }
    Ok(())
}

// Guarantees: R1
#[test]
fn a_client_stays_with_its_cluster_and_learns_when_data_goes_back() {
    check(
        history,
        &[
            "any-cluster",
            "any-epoch",
            "unidentified",
            "continues-any-epoch",
            "continues-any-generation",
            "ignores-older",
            "yields-to-younger",
            "both-epochs-serve",
        ],
    );
}

fn search(dice: &mut Dice) -> Verdict {
    let ms = |count: usize| Duration::from_millis(count as u64);
    let (count, timing) = (
        dice.below(5),
        Timing {
            stagger: ms(100 * dice.below(2)),
            head_start: ms(500),
        },
    );
    let ranks = [
        Rank::Silent,
        Rank::Unavailable,
        Rank::Refused,
        Rank::Impaired,
        Rank::Usable(None),
        Rank::Preferred,
    ];
    let (ranks, first_reserve): (Vec<_>, _) = (
        (0..count).map(|_| ranks[dice.below(6)]).collect(),
        dice.below(count + 1),
    );
    let (mut search, mut pending) = (Search::new(timing, count, first_reserve), BTreeSet::new());
    let (mut now, mut input, mut outputs) = (Instant::ZERO, Input::Tick, Vec::new());
    let best = ranks[..first_reserve]
        .iter()
        .max()
        .filter(|best| **best > Rank::Silent);
    loop {
        search.handle(now, input, &mut outputs);
        for output in outputs.drain(..) {
            match output {
                Output::Ask(at) => {
                    ensure(
                        at < first_reserve || best.is_none(),
                        "a younger cluster is asked beside an older one",
                    )?;
                    pending.insert((
                        now + ms(if ranks[at] == Rank::Silent {
                            3_000
                        } else {
                            dice.below(90)
                        }),
                        at,
                    ));
                }
                Output::Chosen(at) => {
                    ensure(
                        best < Some(&Rank::Refused) || now < Instant::ZERO + ms(1_000),
                        "a dead server holds the search up",
                    )?;
                    return ensure(
                        at.map(|at| &ranks[at]) == best.or(ranks.iter().max()),
                        "a better server is passed over",
                    );
                }
            }
        }
        (now, input) = match (pending.first().copied(), search.deadline()) {
            (Some((at, server)), due) if due.is_none_or(|due| at <= due) => {
                pending.pop_first();
                (at, Input::Answered(server, ranks[server]))
            }
            (_, due) => (due.ok_or("the search hangs")?, Input::Tick),
        };
    }
}

#[test]
fn the_locator_finds_the_best_server_without_waiting_for_dead_ones() {
    check(search, &["asks-reserves", "stays-with-impaired"]);
}
