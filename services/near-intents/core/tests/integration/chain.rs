//! Scenario tests of an auction that follows the chain.

use {
    crate::{
        common::{account, diff, eth, gift, near, nonce, payload, sign, signed, usdc, wallet},
        on_chain::{World, who},
    },
    near_intents_core::{
        Amount, Deadline, Fee, Hash, Intent, Nonce, Payload, Refusal, Salt, Verified, Versioned,
        auction::{Command, Conclusion, Exact, Needs, Progress, Reading, Request, Status},
        relay,
    },
};

/// Returns a trade of USDC for NEAR, from the signer's point of view.
fn trade(person: u8, number: u64, dollars: i128, coins: i128) -> Verified {
    let trade = diff(&[(&usdc(), dollars), (&near(), coins)]);
    signed(&wallet(person), number, vec![trade])
}

fn pay(person: u8, number: u64, to: u8, amount: u128) -> Verified {
    let transfer = gift(&wallet(to), &usdc(), amount);
    signed(&wallet(person), number, vec![transfer])
}

fn cancel(person: u8, number: u64) -> Verified {
    signed(&wallet(person), number, Vec::new())
}

/// Asks for quotes for `dollars`, and has the solver answer with `quote`.
fn offer(world: &mut World, dollars: u128, quote: &Verified) -> Result<Hash, Refusal> {
    let request = Request {
        requester: quote.hash(),
        random: [0; 16],
        asset_in: usdc(),
        asset_out: near(),
        amount: Exact::In(dollars),
        min_deadline_ms: 2000,
        wait_ms: 100,
    };
    let subject = request.id();
    world.run(Command::Ask(request));
    bid(world, subject, quote).map(|()| subject)
}

fn bid(world: &mut World, subject: Hash, quote: &Verified) -> Result<(), Refusal> {
    let verdict = world.auction.check_quote(&subject, quote).map(drop);
    let signed = quote.clone();
    world.run(Command::Quote { subject, signed });
    verdict
}

fn progress(world: &World, message: &Verified) -> Progress {
    match world.status(message) {
        Status::Matched { progress, .. } => progress,
        other => panic!("{other:?}"),
    }
}

#[test]
fn keys_locks_nonces_and_salts_come_from_the_chain() {
    let mut world = World::new();
    let (alice, key) = (account("alice.near"), wallet(9).public_key());
    let check = |world: &mut World, salt: u8, number: u8| {
        let template = payload(&wallet(9), nonce(0), vec![gift(&wallet(1), &usdc(), 1)]);
        let (salt, deadline) = (Salt([salt; 4]), template.deadline);
        let payload = Payload {
            signer_id: alice.clone(),
            nonce: Nonce::versioned(Versioned { salt, deadline }, [number; 15]),
            ..template
        };
        let message = sign(&wallet(9), &payload).unwrap();
        world.read(world.auction.stale(0));
        world.read(world.auction.needs(std::slice::from_ref(&message), &[]));
        world.publish(&[&message], &[]).map(|()| message)
    };
    let unknown_key = Err(Refusal::UnknownKey(alice.clone(), key));
    assert_eq!(check(&mut world, 7, 0), unknown_key);
    world.chain.set_key(&alice, key, true);
    assert_eq!(check(&mut world, 7, 0), Err(Refusal::Balance));
    world.chain.set_balance(&alice, &usdc(), 10);
    assert_eq!(check(&mut world, 0, 0), Err(Refusal::InvalidSalt));
    check(&mut world, 7, 0).unwrap();
    // The auction never sees the second salt as the current one.
    world.chain.change_salt(Salt([8; 4]));
    world.chain.change_salt(Salt([9; 4]));
    for salt in 7..=9 {
        check(&mut world, salt, 1).unwrap();
    }
    assert_eq!(world.settle(), 4);
    world.chain.revoke_salt(Salt([7; 4]));
    assert_eq!(check(&mut world, 7, 2), Err(Refusal::InvalidSalt));
    world.locked.insert(alice.clone());
    assert_eq!(check(&mut world, 9, 3), Err(Refusal::Locked(alice.clone())));
    world.locked.clear();
    world.chain.set_key(&alice, key, false);
    assert_eq!(check(&mut world, 9, 3), unknown_key);

    let spent = pay(1, 5, 2, 1);
    world.chain.use_nonce(&who(1), nonce(5));
    world.read(Needs::of([&spent]));
    assert_eq!(world.publish(&[&spent], &[]), Err(Refusal::NonceUsed));
}

#[test]
fn a_pending_intent_follows_the_fee_and_ends_when_its_funds_leave() {
    let mut world = World::new();
    let (first, second) = (trade(1, 1, -100, 99), trade(3, 1, -500, 1));
    for intent in [&first, &second] {
        world.publish(&[intent], &[]).unwrap();
    }
    (world.chain).set_fee(Fee::from_pips(10_000).unwrap(), account("other.near"));
    world.chain.set_balance(&who(3), &usdc(), 499);
    world.wait(10_000);
    world.read(world.auction.stale(2));
    world.publish(&[&trade(2, 1, 99, -100)], &[]).unwrap();
    assert_eq!(world.settle(), 1);
    world.wait(3000);
    assert_eq!(world.status(&second), Status::Refused(Refusal::Balance));
    assert_eq!(world.has(1), [900, 1099, 1000]);
}

#[test]
fn a_batch_is_atomic_and_ordered() {
    let mut world = World::new();
    let (brings, spends) = (pay(1, 1, 2, 600), pay(2, 1, 3, 1600));
    assert_eq!(
        world.publish(&[&spends, &brings], &[]),
        Err(Refusal::Balance)
    );
    assert_eq!(world.settle(), 0);
    for _ in 0..2 {
        world.publish(&[&brings, &spends], &[]).unwrap();
    }
    let more = pay(1, 2, 2, 1);
    assert_eq!(
        world.publish(&[&more, &brings], &[]),
        Err(Refusal::NonceUsed)
    );
    assert_eq!(world.settle(), 1);
    assert_eq!([1, 2, 3].map(|person| world.has(person)[0]), [400, 0, 2600]);

    // A batch with a trade waits as a whole.
    let (before, swap) = (pay(3, 1, 2, 100), trade(2, 2, -100, 40));
    world.publish(&[&before, &swap], &[]).unwrap();
    assert_eq!(
        (world.status(&before), world.settle()),
        (Status::Pending, 0)
    );
    world.publish(&[&trade(4, 1, 100, -40)], &[]).unwrap();
    assert_eq!((world.settle(), world.has(2)), (1, [0, 1040, 1000]));
    assert_eq!(progress(&world, &before), progress(&world, &swap));
}

#[test]
fn a_cancellation_ends_the_pending_batch_and_reaches_the_chain() {
    let mut world = World::new();
    let (swap, after) = (trade(1, 1, -100, 40), pay(1, 2, 3, 1));
    world.publish(&[&swap, &after], &[]).unwrap();
    let forged = payload(&wallet(1), nonce(2), Vec::new());
    let forged = sign(&wallet(2), &forged).unwrap();
    assert!(world.publish(&[&forged], &[]).is_err());
    assert_eq!(world.status(&swap), Status::Pending);

    let cancellations: Vec<_> = (2..402).map(|number| cancel(1, number)).collect();
    world
        .publish(&cancellations.iter().collect::<Vec<_>>(), &[])
        .unwrap();
    for message in [&swap, &after] {
        assert_eq!(world.publish(&[message], &[]), Err(Refusal::Cancelled));
    }
    let opposite = trade(2, 1, 100, -40);
    world.publish(&[&opposite], &[]).unwrap();
    assert_eq!(world.status(&opposite), Status::Pending);
    assert_eq!(
        world.auction.unsettled().count(),
        10,
        "a transaction's logs are limited"
    );
    let first = world.auction.latest(10).last().unwrap().clone();
    let conclusion = world.execute(&first);
    world.conclude(first.id, conclusion);
    assert!(world.chain.is_used(&who(1), &nonce(2)));

    // A match is binding.
    world.publish(&[&trade(3, 1, -100, 40)], &[]).unwrap();
    assert_eq!(
        world.publish(&[&cancel(3, 1)], &[]),
        Err(Refusal::NonceUsed)
    );
}

#[test]
fn chosen_quotes_settle_together_or_are_refused_at_once() {
    let mut world = World::new();
    let (one, other) = (trade(2, 1, 60, -24), trade(3, 1, 40, -16));
    let request = offer(&mut world, 60, &one).unwrap();
    offer(&mut world, 40, &other).unwrap();
    let intent = trade(1, 1, -100, 40);
    assert_eq!(
        world.publish(&[&intent], &[&one]),
        Err(Refusal::DoesNotMatch)
    );
    // A quote can be taken until the time that its offer states.
    let expires_ms = world.auction.offers(&request)[0].deadline.to_millis();
    world.wait(expires_ms - 1 - world.now_ms);
    world.publish(&[&intent], &[&one, &other]).unwrap();
    assert_eq!((world.settle(), world.has(1)), (1, [900, 1040, 1000]));
    let again = trade(1, 2, -60, 24);
    assert_eq!(world.publish(&[&again], &[&one]), Err(Refusal::NonceUsed));
    world.wait(1000);
    assert_eq!(
        world.publish(&[&again], &[&one]),
        Err(Refusal::UnknownQuote)
    );
    assert!(world.auction.pending().is_empty());
}

#[test]
fn the_user_gets_the_surplus_of_a_solvers_own_price() {
    let mut world = World::new();
    let intent = trade(1, 1, -100, 40);
    world.publish(&[&intent], &[]).unwrap();
    let short = bid(&mut world, intent.hash(), &trade(2, 1, 100, -39));
    assert_eq!(short, Err(Refusal::DoesNotMatch));
    let bonus = vec![
        diff(&[(&usdc(), 100), (&near(), -40)]),
        gift(&wallet(1), &near(), 4),
    ];
    for quote in [signed(&wallet(2), 1, bonus), trade(3, 1, 98, -45)] {
        bid(&mut world, intent.hash(), &quote).unwrap();
    }
    world.wait(3000);
    assert_eq!(world.settle(), 1);
    assert_eq!(
        (world.has(1), world.has(3)),
        ([902, 1045, 1000], [1098, 955, 1000])
    );
}

#[test]
fn a_failure_frees_funds_and_nonces_unless_a_newer_transaction_exists() {
    let mut world = World::new();
    let (intent, quote) = (trade(1, 1, -100, 40), trade(2, 1, 100, -40));
    offer(&mut world, 100, &quote).unwrap();
    world.publish(&[&intent], &[&quote]).unwrap();
    let id = world.auction.unsettled().next().unwrap();
    let failed = |latest| Conclusion::Failed {
        why: "out of gas".into(),
        latest,
        reading: Reading::default(),
    };
    // A second relayer knows nothing of the first one's transaction.
    let first = world.record(id, None);
    world.record(id, None);
    world.conclude(id, failed(None));
    assert_eq!(
        progress(&world, &intent),
        Progress::Broadcast(first.to_string())
    );
    let second = world.record(id, Some(first));
    world.conclude(id, failed(Some(second)));
    assert_eq!(
        progress(&world, &intent),
        Progress::Failed("out of gas".into())
    );
    assert_eq!(world.has(1), [1000; 3]);
    world.publish(&[&intent], &[&quote]).unwrap();
    assert_eq!((world.settle(), world.has(1)), (1, [900, 1040, 1000]));
    assert_eq!(world.auction.solvers().next().unwrap().1.faults, 0);
}

#[test]
fn only_a_solvers_own_faults_suspend_it_and_only_for_a_while() {
    let mut world = World::new();
    let (user, solver) = (who(1), who(2));
    let mut number = 0;
    // Makes a trade that `spoil` turns into a failure, and returns the solver's faults.
    let mut fail = |world: &mut World, spoil: &dyn Fn(&mut World, Nonce)| {
        number += 1;
        let (intent, quote) = (trade(1, number, -10, 4), trade(2, number, 10, -4));
        offer(world, 10, &quote).unwrap();
        world.publish(&[&intent], &[&quote]).unwrap();
        let before = world.chain.clone();
        spoil(world, nonce(number));
        assert_eq!(world.settle(), 0);
        world.chain = before;
        world.locked.clear();
        world.read(Needs::of([&intent, &quote]));
        world.auction.solvers().next().unwrap().1.faults
    };
    assert_eq!(
        fail(&mut world, &|it, _| it.chain.set_balance(&user, &usdc(), 9)),
        0
    );
    let taken_with_another_intent = |it: &mut World, nonce| {
        it.chain.use_nonce(&solver, nonce);
        it.chain.set_balance(&solver, &near(), 0);
    };
    assert_eq!(fail(&mut world, &taken_with_another_intent), 0);
    assert_eq!(
        fail(&mut world, &|it, _| it.chain.set_balance(
            &solver,
            &near(),
            3
        )),
        1
    );
    assert_eq!(
        fail(&mut world, &|it, _| it.locked = [solver.clone()].into()),
        2
    );
    let key = wallet(2).public_key();
    assert_eq!(
        fail(&mut world, &|it, _| it.chain.set_key(&solver, key, false)),
        3
    );

    let record = world.auction.solvers().next().unwrap().1.clone();
    assert_eq!((record.quotes, record.wins), (5, 5));
    let until = Deadline::from_millis(world.now_ms + 600_000);
    let template = payload(
        &wallet(2),
        nonce(99),
        trade(2, 99, 10, -4).payload().intents.clone(),
    );
    let deadline = Deadline::from_millis(world.now_ms + 700_000);
    let late = sign(
        &wallet(2),
        &Payload {
            deadline,
            ..template
        },
    )
    .unwrap();
    assert_eq!(offer(&mut world, 10, &late), Err(Refusal::Suspended(until)));
    world.wait(600_000);
    offer(&mut world, 10, &late).unwrap();
}

#[test]
fn a_counterparty_cannot_bring_what_only_fails_in_execution() {
    let call = Intent::AuthCall {
        contract_id: account("any.near"),
        msg: String::new(),
    };
    let withdrawal = Intent::NativeWithdraw {
        receiver_id: account("any.near"),
        amount: Amount(1),
    };
    for extra in [
        vec![call],
        vec![withdrawal],
        vec![gift(&wallet(3), &usdc(), 1); 4],
    ] {
        let intents = [vec![diff(&[(&usdc(), 10), (&near(), -4)])], extra].concat();
        let (hostile, intent) = (signed(&wallet(2), 1, intents), trade(1, 1, -10, 4));
        for order in [[&hostile, &intent], [&intent, &hostile]] {
            let mut world = World::new();
            let refused = offer(&mut world, 10, &hostile);
            assert!(
                matches!(refused, Err(Refusal::Unsupported(_))),
                "{refused:?}"
            );
            for message in order {
                world.publish(&[message], &[]).unwrap();
            }
            assert_eq!(world.auction.pending().len(), 2);
        }
    }
}

#[test]
fn a_message_whose_nonce_was_used_elsewhere_is_not_reported_as_failed() {
    let mut world = World::new();
    let (executed, other) = (trade(1, 1, -10, 4), trade(2, 1, 10, -4));
    for intent in [&executed, &other] {
        world.publish(&[intent], &[]).unwrap();
    }
    let elsewhere = [executed.clone(), trade(3, 1, 10, -4)];
    world.chain.execute(&elsewhere, world.now_ms).unwrap();
    assert_eq!((world.settle(), world.has(1)), (0, [990, 1004, 1000]));
    let told = |message: &Verified| relay::status(message.hash(), &world.status(message));
    assert_eq!(told(&other)["status_details"], "FAILED");
    assert_eq!(told(&executed).get("status_details"), None);
    assert_eq!(told(&executed)["reason"], Progress::OUTCOME_UNKNOWN);
}

#[test]
fn a_relayer_that_has_lost_the_lease_concludes_nothing() {
    let mut world = World::new();
    world.publish(&[&pay(1, 1, 2, 5)], &[]).unwrap();
    let relayer = Hash([1; 32]);
    world.run(Command::Lease { relayer });
    world.settle();
    assert_eq!(world.auction.unsettled().count(), 1);
}

#[test]
fn idle_accounts_leave_the_cache_and_huge_balances_overflow_nothing() {
    let mut world = World::new();
    // One holder passes the whole supply to another between two readings.
    for (from, to) in [(4, 3), (3, 4)] {
        for person in 1..=4 {
            world.chain.set_balance(&who(person), &eth(), 0);
        }
        world.chain.set_balance(&who(to), &eth(), u128::MAX);
        let all = vec![gift(&wallet(from), &eth(), u128::MAX / 2)];
        let all = signed(&wallet(to), 1, all);
        world.read(Needs::of([&all]));
        assert_eq!(world.publish(&[&all], &[]).is_ok(), to == 3);
    }
    world.wait(3_600_000);
    let is_cached =
        |world: &World, person| !world.auction.ledger().balances(&who(person)).is_empty();
    assert_eq!(
        (is_cached(&world, 1), is_cached(&world, 3)),
        (false, true),
        "3 has a hold"
    );
    world.settle();
    world.wait(3_600_000);
    assert!(world.auction.ledger().supply().is_empty());
}
