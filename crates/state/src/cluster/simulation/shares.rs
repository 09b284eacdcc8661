//! One client takes whatever it can get, beside one that needs little.

use {
    super::{Dice, Verdict, begin, check, describe, ensure, id, revision},
    crate::cluster::{
        Shares,
        registry::{Command, MIN_UNWRITTEN, State},
    },
};

fn history(dice: &mut Dice) -> Verdict {
    let (mut shares, mut held, mut registry) =
        (Shares::new(8, 2), [0, 0], begin(&State::default(), 1));
    let mut written = Vec::new();
    for step in 0..200 {
        let peer = usize::from(dice.below(4) == 0);
        if held[peer] > 0 && dice.below(if peer == 0 { 8 } else { 2 }) == 0 {
            shares.release(&peer);
            held[peer] -= 1;
        } else if shares.take(peer) {
            held[peer] += 1;
        } else {
            ensure(
                held[peer] >= 2 && held[0] + held[1] >= 8,
                "a client is refused within its share",
            )?;
        }
        let group = id(step);
        registry.apply(describe(group, step), step as u64);
        if peer == 1 && written.len() < 7 {
            let revision = revision(&registry, &group).ok_or("reads have used up the slots")?;
            registry.apply(
                Command::Bind {
                    group,
                    revision,
                    released: Vec::new(),
                    limit: 8,
                },
                step as u64,
            );
            written.push(group);
        }
        registry.apply(Command::Evict(vec![id(dice.below(200))]), 0);
        ensure(
            written
                .iter()
                .all(|id| registry.directory.is_sole_holder(id)),
            "a written object is evicted",
        )?;
        ensure(
            registry.descriptions.len() <= 8 + MIN_UNWRITTEN,
            "reads make the registry grow",
        )?;
    }
    Ok(())
}

// Guarantees: R4
#[test]
fn no_client_takes_the_share_of_another() {
    check(history, &["shares-reserve", "evicts-any", "opening-binds"]);
}
