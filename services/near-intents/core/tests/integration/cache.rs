//! Checks the ledger against a model chain, while readings and conclusions arrive in any order.

use {
    crate::{
        common::{diff, gift, near, nonce, payload, sign, usdc, wallet},
        on_chain::{FUNDS, PEOPLE, World, tokens, who},
    },
    near_intents_core::{
        Fee, Hash, Ledger, Verified,
        auction::{Command, Conclusion, Needs, Reading},
    },
    proptest::{prelude::*, sample::Index},
};

#[derive(Clone, Debug)]
enum Act {
    /// Publishes messages as `(person, nonce, kind)`. Small ranges make matches and clashes likely.
    Publish(Vec<(u8, u64, u8)>),
    Quote(u8, u64, Index, i128),
    Execute(Index),
    Conclude(Index),
    /// Reads a person's balances from the chain, without committing the reading yet.
    Read(u8),
    Commit(Index),
    Wait(u64),
    /// Changes a balance or the fee outside the auction.
    Elsewhere(u8, u128, u32),
}

fn acts() -> impl Strategy<Value = Act> {
    let message = || (PEOPLE, 0..30_u64, 0..6_u8);
    let index = any::<Index>;
    prop_oneof![
        6 => message().prop_map(|one| Act::Publish(vec![one])),
        2 => prop::collection::vec(message(), 2..4).prop_map(Act::Publish),
        2 => (PEOPLE, 0..30_u64, index(), 0..3_i128).prop_map(|it| Act::Quote(it.0, it.1, it.2, it.3)),
        4 => index().prop_map(Act::Execute),
        3 => index().prop_map(Act::Conclude),
        4 => PEOPLE.prop_map(Act::Read),
        3 => index().prop_map(Act::Commit),
        1 => (0..2000_u64).prop_map(Act::Wait),
        1 => (PEOPLE, 0..2 * FUNDS, 0..2_u32).prop_map(|it| Act::Elsewhere(it.0, it.1, it.2)),
    ]
}

fn message((person, number, kind): (u8, u64, u8)) -> Verified {
    let intents = match kind {
        0 => vec![],
        1 | 2 => vec![diff(&[(&usdc(), -300), (&near(), 200)])],
        3 => vec![diff(&[(&usdc(), 300), (&near(), -200)])],
        _ => vec![gift(&wallet(person % 4 + 1), &usdc(), 250)],
    };
    let wallet = wallet(person);
    sign(&wallet, &payload(&wallet, nonce(number), intents)).unwrap()
}

fn take<T>(from: &mut Vec<T>, index: Index) -> Option<T> {
    (!from.is_empty()).then(|| from.remove(index.index(from.len())))
}

struct Run {
    world: World,
    readings: Vec<Reading>,
    conclusions: Vec<(Hash, Conclusion)>,
    /// The members of the settlements whose conclusions are committed.
    concluded: Vec<Vec<Verified>>,
    trades_elsewhere: bool,
}

impl Run {
    fn act(&mut self, act: Act) {
        let world = &mut self.world;
        match act {
            Act::Publish(messages) => {
                let messages: Vec<_> = messages.into_iter().map(message).collect();
                // Refusals are expected. `publish` checks that they match the auction's statuses.
                let _ = world.publish(&messages.iter().collect::<Vec<_>>(), &[]);
            }
            Act::Quote(person, number, subject, surplus) => {
                let Some(intent) = take(&mut world.auction.pending(), subject) else {
                    return;
                };
                let trade = vec![diff(&[(&usdc(), 299), (&near(), -201 - surplus)])];
                let wallet = wallet(person);
                let signed = sign(&wallet, &payload(&wallet, nonce(number), trade)).unwrap();
                let subject = intent.hash();
                world.run(Command::Quote { subject, signed });
            }
            Act::Execute(index) => {
                let is_new = |id: &Hash| world.auction.submission(id).unwrap().sent.is_empty();
                let may_start = |id: &Hash| is_new(id) && !world.auction.must_wait(id);
                let mut open = world.auction.unsettled().filter(may_start).collect();
                if let Some(id) = take(&mut open, index) {
                    let conclusion = world.execute(&world.auction.settlement(&id).unwrap().clone());
                    let is_executed = matches!(conclusion, Conclusion::Executed { .. });
                    assert!(
                        is_executed || self.trades_elsewhere,
                        "funds were promised twice"
                    );
                    self.conclusions.push((id, conclusion));
                }
            }
            Act::Conclude(index) => {
                if let Some((id, conclusion)) = take(&mut self.conclusions, index) {
                    (self.concluded).push(world.auction.settlement(&id).unwrap().members.clone());
                    world.conclude(id, conclusion);
                }
            }
            Act::Read(person) => {
                let mut needs = world.auction.stale(0);
                needs.account(&who(person)).tokens = tokens().into();
                self.readings.push(world.reading(needs));
            }
            Act::Commit(index) => {
                if let Some(reading) = take(&mut self.readings, index) {
                    world.commit(reading);
                }
            }
            Act::Wait(ms) => world.wait(ms),
            Act::Elsewhere(person, amount, pips) if self.trades_elsewhere => {
                world.chain.set_balance(&who(person), &usdc(), amount);
                let collector = world.chain.collector().clone();
                (world.chain).set_fee(Fee::from_pips(pips).unwrap(), collector);
            }
            Act::Elsewhere(..) => {}
        }
    }

    /// Checks that no debit counts twice, by a reading and by its hold.
    fn check_lower_bound(&self) {
        let auction = &self.world.auction;
        let open = auction
            .unsettled()
            .map(|id| &auction.settlement(&id).unwrap().members);
        let open: Vec<_> = open.collect();
        for person in PEOPLE {
            let concluded: i128 = self.concluded.iter().map(|it| change(person, it)).sum();
            let held: i128 = open.iter().map(|it| change(person, it).min(0)).sum();
            let available = auction.ledger().balance(&who(person), &usdc());
            assert!(available.cast_signed() >= FUNDS.cast_signed() + concluded + held);
        }
    }
}

/// Returns by how much a settlement changes a person's USDC.
fn change(person: u8, members: &[Verified]) -> i128 {
    let of = |member: &Verified| {
        let payload = member.payload();
        let gifts_to = |to: u8| {
            payload
                .gifts_to(&who(to))
                .unwrap()
                .get(&usdc())
                .cast_signed()
        };
        let own = payload.trades().unwrap().get(&usdc()) - PEOPLE.map(gifts_to).sum::<i128>();
        gifts_to(person) + own * i128::from(payload.signer_id == who(person))
    };
    members.iter().map(of).sum()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_ledger_follows_the_chain_in_any_order_of_readings_and_conclusions(
        acts in prop::collection::vec(acts(), 1..70),
        trades_elsewhere: bool,
    ) {
        let (readings, conclusions, concluded) = Default::default();
        let mut run = Run { world: World::new(), readings, conclusions, concluded, trades_elsewhere };
        for act in acts {
            run.act(act);
            if !trades_elsewhere {
                run.check_lower_bound();
            }
        }
        let Run { mut world, readings, conclusions, .. } = run;
        for (id, conclusion) in conclusions {
            world.conclude(id, conclusion);
        }
        world.settle();
        // Without outside changes, the auction must get there with no further reading.
        if trades_elsewhere {
            world.read_all();
        }
        for late in readings {
            world.commit(late);
        }
        prop_assert_eq!(world.auction.unsettled().count(), 0);
        for person in PEOPLE {
            world.has(person);
            let used = |ledger: &Ledger| -> Vec<_> {
                (0..30).map(|number| ledger.is_used(&who(person), &nonce(number))).collect()
            };
            prop_assert_eq!(used(world.auction.ledger()), used(&world.chain));
        }
    }
}

/// A busy solver's balance changes in every block, so each reading is overtaken by conclusions.
#[test]
fn a_deposit_is_seen_although_later_settlements_overtake_its_reading() {
    let mut world = World::new();
    world.chain.set_balance(&who(1), &usdc(), 5000);
    let mut needs = Needs::default();
    needs.account(&who(1)).tokens.insert(usdc());
    let reading = world.reading(needs);
    for number in 0..3 {
        world.publish(&[&message((1, number, 4))], &[]).unwrap();
        assert_eq!(world.settle(), 1);
    }
    world.commit(reading);
    assert_eq!(world.has(1)[0], 4250);
}

#[test]
fn a_settlement_waits_only_for_an_older_one_that_needs_its_funds_in_passing() {
    let (pays, receives, gives) = (1, 3, 4);
    // Each first batch pays 300 or 250 of the first person's USDC, and gets as much back.
    for first in [
        [(1, 0, pays), (1, 1, receives)],
        [(1, 0, gives), (4, 1, gives)],
    ] {
        let mut world = World::new();
        let first = first.map(message);
        world.publish(&first.each_ref(), &[]).unwrap();
        let mut waits = Vec::new();
        for number in 2..6 {
            world.publish(&[&message((1, number, gives))], &[]).unwrap();
            let newest = world.auction.unsettled().last().unwrap();
            waits.push(world.auction.must_wait(&newest));
        }
        assert_eq!((waits[0], waits[1], waits[3]), (false, false, true));
        let open: Vec<_> = world.auction.unsettled().collect();
        assert!(!world.auction.must_wait(&open[0]));
        let conclusion = world.execute(&world.auction.settlement(&open[0]).unwrap().clone());
        world.conclude(open[0], conclusion);
        assert!(!open.iter().any(|id| world.auction.must_wait(id)));
        assert_eq!((world.settle(), world.has(1)[0]), (4, 0));
    }
}
