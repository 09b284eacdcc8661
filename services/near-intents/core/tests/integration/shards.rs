//! Tests how messages are divided among shards, and two shards that share a chain.

use {
    crate::{
        common::{diff, eth, gift, near, signed, usdc, wallet},
        on_chain::{FUNDS, World, who},
    },
    near_intents_core::{
        Intent, Refusal, TokenId, Verified,
        auction::{Command, Progress, Status},
        shards::{InvalidShards, Shards},
    },
    std::collections::BTreeSet,
};

fn token(letter: char) -> TokenId {
    format!("nep141:{letter}.near").parse().unwrap()
}

fn shards(lists: &[&str]) -> Result<Shards, InvalidShards> {
    let tokens = |list: &&str| list.chars().map(token).collect();
    Shards::new(lists.iter().map(tokens).collect())
}

/// Reads a message such as `a>b`, which sells `a` for `b`. Commas separate its intents.
fn message(text: &str) -> Vec<Intent> {
    let intent = |text: &str| {
        let Some((sells, buys)) = text.split_once('>') else {
            return gift(&wallet(2), &token('a'), 1);
        };
        let sides = (sells.chars().map(|letter| (token(letter), -1)))
            .chain(buys.chars().map(|letter| (token(letter), 1)));
        let sides: Vec<_> = sides.collect();
        let changes: Vec<_> = sides.iter().map(|(token, delta)| (token, *delta)).collect();
        diff(&changes)
    };
    text.split(',').map(intent).collect()
}

#[test]
fn a_batch_has_one_shard_or_is_refused() {
    let (sharded, across) = (
        shards(&["cde", "ba", "bc"]).unwrap(),
        Err(Refusal::AcrossShards),
    );
    for (batch, expected) in [
        ("a>b", Ok(1)),
        ("b>a", Ok(1)),
        ("c>b", Ok(2)),
        ("a>c", Ok(0)),
        ("x>y", Ok(0)),
        ("transfer", Ok(0)),
        ("a>", Ok(0)),
        ("a>b,transfer transfer", Ok(1)),
        ("a> >b", Ok(1)),
        ("cd>e", Ok(3)),
        // Rings and routes.
        ("c>d d>e e>c", Ok(3)),
        ("x>y y>z z>x", Ok(0)),
        ("a>b b>c c>a", across.clone()),
        ("a>b b>c", across.clone()),
        ("a>x x>b", across.clone()),
        // A counterparty sees only what is left of one message.
        ("a>x,x>b", Ok(1)),
        ("a>b c>d", across.clone()),
        ("a>b x>y", across.clone()),
        ("a>bx", across.clone()),
        ("ac>b", across),
    ] {
        let messages: Vec<_> = batch.split(' ').map(message).collect();
        let shard = |shards: &Shards| shards.of_messages(messages.iter().map(Vec::as_slice));
        assert_eq!(shard(&sharded), expected, "{batch}");
        assert_eq!(shard(&Shards::default()), Ok(0), "{batch}");
    }
    for one in "abcdex".chars() {
        for other in "abcdex".chars().filter(|other| *other != one) {
            let signed = sharded.of_messages([&message(&format!("{one}>{other}"))[..]]);
            assert_eq!(signed, Ok(sharded.of_pair(&token(other), &token(one))));
        }
    }
}

#[test]
fn every_pair_has_exactly_one_shard() {
    assert_eq!(shards(&["ab", "cd"]), shards(&["dc", "ba"]));
    assert_eq!(shards(&["ab", "aa"]), Err(InvalidShards::NoPair));
    let shared = InvalidShards::SharedPair(token('b'), token('c'));
    assert_eq!(shards(&["abc", "xy", "bcd"]), Err(shared));
    let pair = |number| BTreeSet::from([usdc(), format!("nep141:{number}.near").parse().unwrap()]);
    let count = |listed| Shards::new((0..listed).map(pair).collect()).map(|shards| shards.count());
    assert_eq!(count(Shards::MAX_LISTED), Ok(Shards::MAX_LISTED + 1));
    assert_eq!(count(Shards::MAX_LISTED + 1), Err(InvalidShards::TooMany));
}

/// Returns a person's half of a trade. The amounts are equal, because the chain has no fee.
fn half(person: u8, nonce: u64, gives: &TokenId, gets: &TokenId, amount: u128) -> Verified {
    let amount = amount.cast_signed();
    signed(
        &wallet(person),
        nonce,
        vec![diff(&[(gives, -amount), (gets, amount)])],
    )
}

fn quote(world: &mut World, intent: &Verified, quote: &Verified) {
    world.publish(&[intent], &[]).unwrap();
    let (subject, signed) = (intent.hash(), quote.clone());
    world.run(Command::Quote { subject, signed });
}

#[test]
fn only_the_account_that_promised_one_balance_in_two_shards_gets_the_fault() {
    // Each row has the user and the solver in each shard. Person 1 promises all its USDC twice.
    for (deals, faulty) in [([(2, 1), (3, 1)], Some(1)), ([(1, 2), (1, 3)], None)] {
        let (mut worlds, mut intents) = ([World::new(), World::new()], Vec::new());
        for (shard, other) in [near(), eth()].iter().enumerate() {
            let (user, solver) = deals[shard];
            let [intent, offer] = [user, solver].map(|person| match person {
                1 => half(person, shard as u64, &usdc(), other, FUNDS),
                _ => half(person, shard as u64, other, &usdc(), FUNDS),
            });
            quote(&mut worlds[shard], &intent, &offer);
            worlds[shard].wait(3000);
            intents.push(intent);
        }
        let [first, second] = &mut worlds;
        assert_eq!(first.settle(), 1);
        (second.chain, second.height) = (first.chain.clone(), first.height);
        assert_eq!(second.settle(), 0);
        assert!(matches!(
            second.status(&intents[1]),
            Status::Matched { progress: Progress::Failed(why), .. } if why == "refused"
        ));
        let records = first.auction.solvers().chain(second.auction.solvers());
        let faults = records.flat_map(|(who, record)| (0..record.faults).map(move |_| who.clone()));
        assert_eq!(faults.collect::<Vec<_>>(), Vec::from_iter(faulty.map(who)));
        // The innocent side has its funds back, and the shard has learnt that the other's are gone.
        assert_eq!(second.has(3), [FUNDS; 3]);
        assert_eq!(second.auction.ledger().balance(&who(1), &usdc()), 0);
    }
}

#[test]
fn a_cancellation_concerns_only_the_shard_that_has_its_nonce() {
    let (mut world, other) = (World::new(), World::new());
    let sell = |person, nonce, amount| half(person, nonce, &usdc(), &near(), amount);
    let buy = |person, nonce, amount| half(person, nonce, &near(), &usdc(), amount);
    world.publish(&[&sell(1, 1, 10)], &[]).unwrap();
    world.publish(&[&sell(1, 2, 20)], &[]).unwrap();
    world.publish(&[&buy(2, 2, 20)], &[]).unwrap();
    let quoted = sell(3, 3, 30);
    quote(&mut world, &quoted, &buy(4, 4, 30));
    for (person, nonce, verdict) in [
        (1, 1, Some(Ok(()))),
        (1, 2, Some(Err(Refusal::NonceUsed))),
        (4, 4, Some(Ok(()))),
        (1, 4, None),
        (4, 1, None),
    ] {
        let cancellation = [signed(&wallet(person), nonce, Vec::new())];
        assert!(other.auction.concerned(&cancellation).is_empty());
        // A repeated offer must find the same shard.
        for _ in 0..2 {
            let is_concerned = !world.auction.concerned(&cancellation).is_empty();
            let published = is_concerned.then(|| world.publish(&[&cancellation[0]], &[]));
            assert_eq!(published, verdict, "{person} {nonce}");
        }
    }
    assert!(
        world
            .auction
            .concerned(std::slice::from_ref(&quoted))
            .is_empty()
    );
    world.wait(3000);
    assert_eq!(world.status(&quoted), Status::Pending);
    assert_eq!(
        world.status(&sell(1, 1, 10)),
        Status::Refused(Refusal::Cancelled)
    );
}
