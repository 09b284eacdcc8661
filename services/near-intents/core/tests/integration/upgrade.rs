//! Tests what the upgrade adds, and that commands before it keep their meaning.

use {
    crate::{
        common::{diff, eth, near, nonce, payload, sign, signed, usdc, wallet},
        on_chain::{World, who},
    },
    ed25519_dalek::{Signer, SigningKey},
    near_intents_core::{
        Deadline, Fee, Hash, Refusal, Signature, Signed, TokenId, Verified,
        auction::{Command, Exact, Request, Terms},
    },
    serde_json::{Value, json},
};

/// Signs a cancellation of `wallet(1)` in which one field is replaced.
fn message(field: &str, value: Value) -> Verified {
    let mut fields = json!(payload(&wallet(1), nonce(1), Vec::new()));
    fields[field] = value;
    let payload = fields.to_string();
    let signature = SigningKey::from_bytes(&[1; 32]).sign(payload.as_bytes());
    let (public_key, signature) = (
        wallet(1).public_key(),
        Signature::Ed25519(signature.to_bytes()),
    );
    Verified::new(Signed::RawEd25519 {
        payload,
        public_key,
        signature,
    })
    .unwrap()
}

fn upgraded() -> World {
    let mut world = World::new();
    world.run(Command::Upgrade);
    world
}

fn unknown_version() -> Value {
    let mut nonce = nonce(1);
    nonce.0[..5].copy_from_slice(&[0x56, 0x28, 0xf6, 0xc6, 1]);
    json!(nonce)
}

fn call(min_gas: &Value) -> Value {
    json!([{ "intent": "auth_call", "contract_id": "a.near", "msg": "", "min_gas": min_gas }])
}

#[test]
fn each_form_that_the_contract_accepts_settles_after_the_upgrade() {
    let key = wallet(2).public_key().to_string();
    let add = |key: &str| json!([{ "intent": "add_public_key", "public_key": key }]);
    let deposit = |name: &str| json!([{ "intent": "storage_deposit", "contract_id": "a.near", name: "b.near", "amount": "1" }]);
    for (field, usual, newer) in [
        ("intents", call(&json!("5")), call(&json!(5))),
        (
            "intents",
            deposit("deposit_for_account_id"),
            deposit("account_id"),
        ),
        ("intents", add(&key), add(&key.replace("ed25519:", ""))),
        (
            "intents",
            add(&key),
            add(&key.replace("ed25519:", "ED25519:")),
        ),
        (
            "nonce",
            json!(nonce(1)),
            json!(nonce(1).to_string().replace('=', "")),
        ),
        ("nonce", json!(nonce(1)), unknown_version()),
        (
            "deadline",
            json!("2027-01-01T00:00:00+00:00"),
            json!("2027-01-01T00:00:00+0000"),
        ),
        (
            "deadline",
            json!("9999-01-01T00:00:00Z"),
            json!("+010000-01-01T00:00:00.000Z"),
        ),
    ] {
        let (usual, newer) = (message(field, usual), message(field, newer));
        assert!(newer.needs_upgrade() && !usual.needs_upgrade(), "{newer:?}");
        assert_eq!(newer.payload().intents, usual.payload().intents);
        newer.check_format().unwrap();
        let mut world = upgraded();
        world.publish(&[&newer], &[]).unwrap();
        assert_eq!(world.settle(), 1);
    }
}

#[test]
fn spellings_outside_the_signed_text_need_no_upgrade() {
    let usual = signed(&wallet(1), 1, Vec::new());
    for (from, to) in [("ed25519:", ""), ("ed25519:", "ED25519:"), ("=", "")] {
        let read = Verified::from_json(&usual.signed().to_json().replace(from, to)).unwrap();
        assert!(read == usual && !read.needs_upgrade());
    }
}

#[test]
fn commands_before_the_upgrade_are_refused_as_they_were() {
    let mut world = World::new();
    let odd = message("nonce", unknown_version());
    assert_eq!(world.publish(&[&odd], &[]), Err(Refusal::InvalidNonce));
    let why = world.publish(&[&message("intents", call(&json!(5)))], &[]);
    assert!(
        why.unwrap_err()
            .to_string()
            .contains("integer `5`, expected a string")
    );
    let transfer =
        json!([{ "intent": "transfer", "receiver_id": "b.near", "tokens": {}, "min_gas": 5 }]);
    let any = Hash::default();
    for verdict in [
        bid(&mut world, any, &message("intents", transfer), &[]),
        bid(&mut world, any, &odd, &[&odd]),
    ] {
        assert!(matches!(verdict, Err(Refusal::Unsupported(_))));
    }
}

fn ask(world: &mut World, asset_in: TokenId, amount: u128, asset_out: TokenId) -> Hash {
    let request = Request {
        requester: Hash::default(),
        random: [0; 16],
        asset_in,
        asset_out,
        amount: Exact::In(amount),
        min_deadline_ms: 2000,
        wait_ms: 100,
    };
    world.run(Command::Ask(request.clone()));
    request.id()
}

fn bid(
    world: &mut World,
    subject: Hash,
    quote: &Verified,
    legs: &[&Verified],
) -> Result<(), Refusal> {
    let others: Vec<_> = legs.iter().map(|leg| leg.hash()).collect();
    let verdict = world.auction.check_routed_quote(&subject, quote, &others);
    let signed = quote.clone();
    world.run(Command::RoutedQuote {
        subject,
        signed,
        others,
    });
    verdict.map(drop)
}

/// Has solvers quote USDC for ETH and ETH for NEAR. Returns these legs, the message of a router that
/// has no funds and keeps 1 USDC, and the user's intent.
fn route(world: &mut World) -> [Verified; 4] {
    let mut first = payload(
        &wallet(2),
        nonce(1),
        vec![diff(&[(&usdc(), 99), (&eth(), -10)])],
    );
    first.deadline = Deadline::from_millis(world.now_ms + 45_000);
    let first = sign(&wallet(2), &first).unwrap();
    let second = signed(&wallet(3), 1, vec![diff(&[(&eth(), 10), (&near(), -40)])]);
    for (from, amount, to, leg) in [(usdc(), 99, eth(), &first), (eth(), 10, near(), &second)] {
        let request = ask(world, from, amount, to);
        bid(world, request, leg, &[]).unwrap();
    }
    let router = signed(&wallet(9), 1, vec![diff(&[(&usdc(), 1)])]);
    let intent = signed(&wallet(1), 1, vec![diff(&[(&usdc(), -100), (&near(), 40)])]);
    [first, second, router, intent]
}

#[test]
fn a_route_is_offered_and_settled_as_one_quote_and_outlives_the_requests_of_its_legs() {
    let mut world = upgraded();
    let [first, second, router, intent] = &route(&mut world);
    world.wait(20_000);
    let request = ask(&mut world, usdc(), 100, near());
    assert_eq!(
        bid(&mut world, request, router, &[first]),
        Err(Refusal::DoesNotMatch)
    );
    assert_eq!(
        bid(&mut world, request, router, &[first, router]),
        Err(Refusal::UnknownQuote)
    );
    bid(&mut world, request, router, &[first, second, first]).unwrap();
    for (pips, offers) in [(100_000, 0), (0, 1)] {
        world.chain.set_fee(Fee::from_pips(pips).unwrap(), who(4));
        world.read_all();
        assert_eq!(world.auction.offers(&request).len(), offers);
    }
    world.wait(15_000);
    assert!(!world.auction.knows(&first.hash()));
    let offer = &world.auction.offers(&request)[0];
    assert_eq!(
        (offer.amount_out, offer.deadline),
        (40, first.payload().deadline)
    );
    assert_eq!(world.auction.needs(&[], &[offer.quote]).accounts.len(), 3);
    world.publish(&[intent], &[router]).unwrap();
    assert_eq!(world.settle(), 1);
    assert_eq!([world.has(1), world.has(9)], [[900, 1040, 1000], [1, 0, 0]]);
    world.wait(30_000);
    assert!(world.auction.request(&request).is_none());
}

#[test]
fn a_route_is_only_as_good_as_each_leg() {
    let mut world = upgraded();
    let [first, second, router, intent] = &route(&mut world);
    let request = ask(&mut world, usdc(), 100, near());
    bid(&mut world, request, router, &[first, second]).unwrap();
    let terms = Terms {
        quotes: vec![router.hash()],
        excluded: [who(3)].into(),
        ..Terms::default()
    };
    assert_eq!(
        world.auction.check_intent(intent, &terms),
        Err(Refusal::Excluded)
    );

    // Routes may nest, up to four legs in all.
    let mut inner = router.clone();
    for legs in 3..=5 {
        let outer = signed(&wallet(9), legs, Vec::new());
        assert_eq!(
            bid(&mut world, request, &outer, &[&inner]).is_ok(),
            legs <= 4
        );
        inner = outer;
    }

    world.publish(&[intent], &[router]).unwrap();
    world.chain.set_balance(&who(3), &near(), 0);
    assert_eq!(world.settle(), 0);
    for (solver, record) in world.auction.solvers() {
        assert_eq!(record.faults, u64::from(*solver == who(3)));
    }
    world
        .publish(&[&signed(&wallet(2), 1, Vec::new())], &[])
        .unwrap();
    assert_eq!(world.auction.offers(&request), []);
}
