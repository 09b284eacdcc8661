//! Checks that the ledger follows the rules of the verifier contract.

use {
    super::parsers::with_intents,
    crate::common::{
        START_MS, account, contract, diff, eth, gift, near, nonce, payload, sign, signed, usdc,
        wallet,
    },
    near_intents_core::{
        Amount, Deadline, Fee, Intent, Ledger, Nonce, Payload, Refusal, Salt, TokenId, Verified,
        Versioned, ledger::InvariantViolated,
    },
    serde_json::json,
    std::collections::BTreeSet,
};

const SALT: Salt = Salt([1, 2, 3, 4]);

/// Returns a ledger in which three accounts hold 1,000 of each token.
fn ledger(pips: u32) -> Ledger {
    let fee = Fee::from_pips(pips).unwrap();
    let mut ledger = Ledger::new(contract(), account("fees.near"), fee, SALT);
    for person in 1..=3 {
        for token in [usdc(), near(), eth()] {
            ledger
                .deposit(wallet(person).account(), &token, 1000)
                .unwrap();
        }
    }
    ledger
}

fn has(ledger: &Ledger, person: u8) -> [u128; 3] {
    [usdc(), near(), eth()].map(|token| ledger.balance(wallet(person).account(), &token))
}

#[test]
fn a_swap_updates_both_balances_and_emits_the_contracts_event() {
    let mut ledger = ledger(0);
    let (alice, bob) = (wallet(1), wallet(2));
    let batch = [
        signed(&alice, 1, vec![diff(&[(&usdc(), -100), (&near(), 40)])]),
        signed(&bob, 1, vec![diff(&[(&usdc(), 100), (&near(), -40)])]),
    ];
    let report = ledger.execute(&batch, START_MS).unwrap();
    assert_eq!(
        (has(&ledger, 1), has(&ledger, 2)),
        ([900, 1040, 1000], [1100, 960, 1000])
    );
    let mut report = json!(report);
    let logs = report["logs"].take();
    let executed = |signed: &Verified| {
        json!({
            "intent_hash": signed.hash(),
            "account_id": signed.payload().signer_id,
            "nonce": signed.payload().nonce,
        })
    };
    let expected = json!({
        "intents_executed": [executed(&batch[0]), executed(&batch[1])],
        "logs": null,
        "min_deadline": "2026-01-01T00:01:00Z",
        "invariant_violated": null,
        "state": { "fee": 0, "current_salt": "01020304" },
    });
    assert_eq!(report, expected);
    let first = logs[0]
        .as_str()
        .unwrap()
        .strip_prefix("EVENT_JSON:")
        .unwrap();
    let expected = json!({
        "standard": "dip4", "version": "0.3.0", "event": "token_diff",
        "data": [{
            "intent_hash": batch[0].hash(),
            "account_id": alice.account(),
            "diff": { "nep141:usdc.near": "-100", "nep141:wrap.near": "40" },
            "fees_collected": {},
        }],
    });
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(first).unwrap(),
        expected
    );
}

#[test]
fn unmatched_deltas_are_reported_and_not_executed() {
    let mut ledger = ledger(0);
    let before = ledger.clone();
    let batch = [
        signed(&wallet(1), 1, vec![diff(&[(&usdc(), -100), (&near(), 40)])]),
        signed(&wallet(2), 1, vec![diff(&[(&usdc(), 99), (&near(), -40)])]),
    ];
    let report = ledger.simulate(&batch, START_MS).unwrap().report(&ledger);
    let Some(InvariantViolated::UnmatchedDeltas { unmatched_deltas }) = report.invariant_violated
    else {
        panic!("nobody gets one USDC");
    };
    assert_eq!(json!(unmatched_deltas), json!({ "nep141:usdc.near": "-1" }));
    assert_eq!(
        ledger.execute(&batch, START_MS).unwrap_err(),
        Refusal::Unmatched(unmatched_deltas)
    );
    assert_eq!(ledger, before);
}

#[test]
fn rings_of_three_and_two_trades_of_one_signer_match() {
    let mut ledger = ledger(0);
    let batch = [
        signed(&wallet(1), 1, vec![diff(&[(&usdc(), -10), (&near(), 20)])]),
        signed(
            &wallet(2),
            1,
            vec![diff(&[(&near(), -20)]), diff(&[(&eth(), 30)])],
        ),
        signed(&wallet(3), 1, vec![diff(&[(&eth(), -30), (&usdc(), 10)])]),
    ];
    ledger.execute(&batch, START_MS).unwrap();
    assert_eq!(has(&ledger, 1), [990, 1020, 1000]);
    assert_eq!(has(&ledger, 2), [1000, 980, 1030]);
    assert_eq!(has(&ledger, 3), [1010, 1000, 970]);
}

#[test]
fn the_fee_is_deducted_from_the_tokens_given() {
    let mut ledger = ledger(10_000);
    let batch = [
        signed(&wallet(1), 1, vec![diff(&[(&usdc(), -100), (&near(), 49)])]),
        signed(&wallet(2), 1, vec![diff(&[(&usdc(), 99), (&near(), -50)])]),
    ];
    ledger.execute(&batch, START_MS).unwrap();
    assert_eq!(
        (has(&ledger, 1), has(&ledger, 2)),
        ([900, 1049, 1000], [1099, 950, 1000])
    );
    let fees = [usdc(), near()].map(|token| ledger.balance(&account("fees.near"), &token));
    assert_eq!(fees, [1, 1]);
}

#[test]
fn a_batch_is_executed_completely_or_not_at_all() {
    let mut ledger = ledger(0);
    let before = ledger.clone();
    let batch = [
        signed(&wallet(1), 1, vec![gift(&wallet(2), &usdc(), 500)]),
        signed(&wallet(3), 1, vec![gift(&wallet(2), &usdc(), 1001)]),
    ];
    assert_eq!(
        ledger.execute(&batch, START_MS).unwrap_err(),
        Refusal::Balance
    );
    assert_eq!(ledger, before);
    // Funds received earlier in the same batch can be spent.
    let batch = [
        signed(&wallet(1), 1, vec![gift(&wallet(3), &usdc(), 1)]),
        signed(&wallet(3), 1, vec![gift(&wallet(2), &usdc(), 1001)]),
    ];
    ledger.execute(&batch, START_MS).unwrap();
    assert_eq!(has(&ledger, 2)[0], 2001);
}

#[test]
fn withdrawals_leave_the_ledger() {
    let mut ledger = ledger(0);
    let art: TokenId = "nep171:art.near:7".parse().unwrap();
    let alice = wallet(1);
    ledger.deposit(alice.account(), &art, 1).unwrap();
    assert_eq!(
        ledger.deposit(alice.account(), &art, 1),
        Err(Refusal::Balance),
        "it exists once"
    );
    let receiver_id = account("alice.near");
    let batch = [signed(
        &alice,
        1,
        vec![
            Intent::FtWithdraw {
                token: account("usdc.near"),
                receiver_id: receiver_id.clone(),
                amount: Amount(10),
                storage_deposit: Some(Amount(5)),
            },
            Intent::NftWithdraw {
                token: account("art.near"),
                receiver_id: receiver_id.clone(),
                token_id: "7".into(),
                storage_deposit: None,
            },
            Intent::NativeWithdraw {
                receiver_id,
                amount: Amount(3),
            },
        ],
    )];
    ledger.execute(&batch, START_MS).unwrap();
    assert_eq!(has(&ledger, 1), [990, 992, 1000]);
    assert_eq!(
        (ledger.supply().get(&usdc()), ledger.supply().get(&art)),
        (2990, 0)
    );
}

#[test]
fn accounts_can_add_and_remove_keys() {
    let mut ledger = ledger(0);
    let (alice, bob) = (wallet(1), wallet(2));
    let for_alice = |number| {
        let signer_id = alice.account().clone();
        sign(
            &bob,
            &Payload {
                signer_id,
                ..payload(&bob, nonce(number), vec![])
            },
        )
        .unwrap()
    };
    let unknown = Refusal::UnknownKey(alice.account().clone(), bob.public_key());
    assert!(unknown.to_string().contains("public key doesn't exist"));
    assert_eq!(
        ledger.execute(&[for_alice(1)], START_MS).unwrap_err(),
        unknown
    );
    let add = Intent::AddPublicKey {
        public_key: bob.public_key(),
    };
    ledger
        .execute(&[signed(&alice, 1, vec![add])], START_MS)
        .unwrap();
    ledger.execute(&[for_alice(2)], START_MS).unwrap();
    let remove = Intent::RemovePublicKey {
        public_key: alice.public_key(),
    };
    ledger
        .execute(&[signed(&alice, 3, vec![remove])], START_MS)
        .unwrap();
    assert!(!ledger.has_key(alice.account(), &alice.public_key()));
    assert!(ledger.has_key(alice.account(), &bob.public_key()));
}

#[test]
fn refusals_have_the_phrases_that_clients_look_for() {
    let mut ledger = ledger(0);
    let alice = wallet(1);
    ledger
        .execute(&[signed(&alice, 7, vec![])], START_MS)
        .unwrap();
    let trade = || vec![diff(&[(&usdc(), -1), (&near(), 1)])];
    let fine = || payload(&alice, nonce(1), trade());
    let versioned = |salt, deadline_ms| {
        let deadline = Deadline::from_millis(deadline_ms);
        Nonce::versioned(Versioned { salt, deadline }, [0; 15])
    };
    let with = |intents| Payload { intents, ..fine() };
    let mut unknown_version = versioned(SALT, START_MS + 60_000);
    unknown_version.0[4] = 9;
    let too_much = i128::MAX;
    for (bad, phrase) in [
        (
            Payload {
                verifying_contract: account("other.near"),
                ..fine()
            },
            "wrong verifying contract",
        ),
        (
            Payload {
                deadline: Deadline::from_millis(START_MS - 1),
                ..fine()
            },
            "deadline has expired",
        ),
        (
            Payload {
                nonce: nonce(7),
                ..fine()
            },
            "nonce was already used",
        ),
        (
            Payload {
                nonce: versioned(Salt([9; 4]), START_MS + 60_000),
                ..fine()
            },
            "invalid salt",
        ),
        (
            Payload {
                nonce: versioned(SALT, START_MS + 59_999),
                ..fine()
            },
            "deadline is greater than nonce",
        ),
        (
            with(vec![diff(&[(&usdc(), -1001), (&near(), 1)])]),
            "insufficient balance or overflow",
        ),
        (
            with(vec![diff(&[(&near(), too_much)]); 3]),
            "insufficient balance or overflow",
        ),
        (with(vec![diff(&[])]), "invalid intent"),
        (with(vec![gift(&alice, &usdc(), 1)]), "invalid intent"),
        (
            with(vec![Intent::ImtMint {
                receiver_id: account("bob.near"),
                tokens: [("gold".into(), Amount(1))].into(),
            }]),
            "unsupported intent",
        ),
    ] {
        let before = ledger.clone();
        let why = ledger
            .execute(&[sign(&alice, &bad).unwrap()], START_MS)
            .unwrap_err();
        assert!(why.to_string().contains(phrase), "{why}, not {phrase}");
        assert_eq!(ledger, before);
    }
    // The contract takes a nonce of an unknown version for a random one.
    let odd = [sign(&alice, &payload(&alice, unknown_version, vec![])).unwrap()];
    let mut copy = ledger.clone();
    for expected in [None, Some(Refusal::NonceUsed)] {
        assert_eq!(copy.execute(&odd, START_MS).err(), expected);
    }
    let good = Payload {
        nonce: versioned(SALT, START_MS + 60_000),
        ..with(vec![])
    };
    ledger
        .execute(&[sign(&alice, &good).unwrap()], START_MS)
        .unwrap();
}

#[test]
fn versioned_nonces_are_pruned_only_after_their_deadline() {
    let mut ledger = ledger(0);
    let alice = wallet(1);
    let deadline = Deadline::from_millis(START_MS + 60_000);
    let nonce = Nonce::versioned(
        Versioned {
            salt: SALT,
            deadline,
        },
        [0; 15],
    );
    let intent = [sign(&alice, &payload(&alice, nonce, vec![])).unwrap()];
    ledger.execute(&intent, START_MS).unwrap();
    ledger.forget_expired(START_MS + 60_000);
    assert_eq!(
        ledger.execute(&intent, START_MS + 60_000).unwrap_err(),
        Refusal::NonceUsed
    );
    ledger.forget_expired(START_MS + 60_001);
    assert!(!ledger.is_used(alice.account(), &nonce));
    assert_eq!(
        ledger.execute(&intent, START_MS + 60_001).unwrap_err(),
        Refusal::Expired
    );
}

#[test]
fn salts_are_valid_until_revoked() {
    let mut ledger = ledger(0);
    let deadline = Deadline::from_millis(START_MS + 60_000);
    let with = |salt, random| {
        let nonce = Nonce::versioned(Versioned { salt, deadline }, [random; 15]);
        [sign(&wallet(1), &payload(&wallet(1), nonce, vec![])).unwrap()]
    };
    ledger.change_salt(Salt([5; 4]));
    ledger.execute(&with(SALT, 1), START_MS).unwrap();
    ledger.execute(&with(Salt([5; 4]), 1), START_MS).unwrap();
    ledger.revoke_salt(SALT);
    assert_eq!(
        ledger.execute(&with(SALT, 2), START_MS).unwrap_err(),
        Refusal::InvalidSalt
    );
}

#[test]
fn every_kind_of_intent_debits_exactly_the_tokens_that_it_names() {
    let held = [
        "nep141:wrap.near",
        "nep141:usdc.near",
        "nep245:a.near:x",
        "imt:a.near:x",
        "nep171:a.near:x",
    ]
    .map(|token| token.parse::<TokenId>().unwrap());
    let call = |deposit| json!({ "intent": "auth_call", "contract_id": "a.near", "msg": "", "attached_deposit": deposit });
    let set_auth = json!({ "intent": "set_auth_by_predecessor_id", "enabled": false });
    let storage = |amount| json!({ "intent": "storage_deposit", "contract_id": "a.near", "deposit_for_account_id": "b.near", "amount": amount });
    let transfer = |token: &str| json!({ "intent": "transfer", "receiver_id": "b.near", "tokens": { token: "2" } });
    let trade = |token: &str, delta| json!({ "intent": "token_diff", "diff": { token: delta } });
    let mut start = ledger(0);
    for (token, amount) in held[2..].iter().zip([9, 9, 1]) {
        start.deposit(wallet(1).account(), token, amount).unwrap();
    }
    for (intents, debits, new) in [
        (vec![storage("7")], [7, 0, 0, 0, 0], Some("storage_deposit")),
        (vec![call("0")], [0; 5], Some("auth_call")),
        (
            vec![set_auth, call("3"), call("4")],
            [7, 0, 0, 0, 0],
            Some("set_auth_by_predecessor_id"),
        ),
        (vec![transfer("nep141:usdc.near")], [0, 2, 0, 0, 0], None),
        (vec![transfer("imt:a.near:x")], [0, 0, 0, 2, 0], Some("imt")),
        (
            vec![json!({ "intent": "imt_burn", "minter_id": "a.near", "tokens": { "x": "4" } })],
            [0, 0, 0, 4, 0],
            Some("imt_burn"),
        ),
        (
            vec![json!({ "intent": "native_withdraw", "receiver_id": "b.near", "amount": "5" })],
            [5, 0, 0, 0, 0],
            None,
        ),
        (
            vec![
                json!({ "intent": "ft_withdraw", "token": "usdc.near", "receiver_id": "b.near", "amount": "5" }),
            ],
            [0, 5, 0, 0, 0],
            None,
        ),
        (
            vec![
                json!({ "intent": "nft_withdraw", "token": "a.near", "receiver_id": "b.near", "token_id": "x", "storage_deposit": "2" }),
            ],
            [2, 0, 0, 0, 1],
            None,
        ),
        (
            vec![
                json!({ "intent": "mt_withdraw", "token": "a.near", "receiver_id": "b.near", "token_ids": ["x"], "amounts": ["3"], "storage_deposit": "2" }),
            ],
            [2, 0, 3, 0, 0],
            None,
        ),
    ] {
        let message = with_intents(&intents);
        let mut ledger = start.clone();
        ledger
            .execute(std::slice::from_ref(&message), START_MS)
            .unwrap();
        let balance = |ledger: &Ledger, token| ledger.balance(wallet(1).account(), token);
        let debited = held
            .each_ref()
            .map(|token| balance(&start, token) - balance(&ledger, token));
        assert_eq!(debited, debits, "{intents:?}");
        let named = held.iter().zip(debits).filter(|(_, debit)| *debit > 0);
        assert_eq!(
            message.tokens(),
            named.map(|(token, _)| token.clone()).collect()
        );
        assert_eq!(message.unknown_to_first_release(), new);
    }
    let swap = with_intents(&[trade("nep141:usdc.near", "-1"), trade("imt:a.near:x", "1")]);
    assert_eq!(swap.tokens(), [usdc(), held[3].clone()].into());
    assert_eq!(swap.unknown_to_first_release(), Some("imt"));
    for (intent, refusal) in [
        (call("1001"), "insufficient balance"),
        (call("lots"), "malformed intent"),
        (storage("1001"), "insufficient balance"),
        (storage("0"), "invalid intent"),
    ] {
        let why = start
            .execute(&[with_intents(&[intent])], START_MS)
            .unwrap_err();
        assert!(why.to_string().contains(refusal), "{why}, not {refusal}");
    }
}

#[test]
fn a_message_names_its_signing_key_and_the_keys_that_it_changes() {
    let keys = [1, 2, 3].map(|person| wallet(person).public_key());
    let intents = vec![
        Intent::AddPublicKey {
            public_key: keys[1],
        },
        Intent::RemovePublicKey {
            public_key: keys[2],
        },
    ];
    assert_eq!(signed(&wallet(1), 1, intents).keys(), BTreeSet::from(keys));
}
