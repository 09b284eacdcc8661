//! Checks that parsers never panic, that accepted values round-trip, and that the format check
//! agrees with the contract.

use {
    crate::{
        common::{nonce, wallet},
        parse::all,
    },
    near_intents_core::{
        AccountId, Auction, MAX_SIGNED_BYTES, Nep413, Refusal, Verified,
        auction::{Command, Config},
    },
    proptest::prelude::*,
    serde_json::{Value, json},
};

fn auction() -> Auction {
    let contract: AccountId = "intents.near".parse().unwrap();
    Auction::new(Config::new(contract.clone(), contract))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_text_is_read_or_refused(input in any::<String>()) {
        all(&input);
    }

    #[test]
    fn near_valid_text_is_read_or_refused(
        start in prop::sample::select(vec![
            "", "nep141:", "nep171:a.b:", "nep245:", "ed25519:", "secp256k1:", "2025-05-21T",
            "{\"timestamp\":", "{\"intent\":\"transfer\",", "{\"nep141:a.b\":",
        ]),
        rest in "[-+0-9a-zA-Z:.\"{}\\[\\], é]{0,100}",
    ) {
        all(&format!("{start}{rest}"));
    }

    #[test]
    fn arbitrary_command_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        if let Ok(command) = postcard::from_bytes::<Command>(&bytes) {
            auction().apply(1, command);
        }
    }

    #[test]
    fn a_damaged_state_is_refused_or_consistent(
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        len in any::<prop::sample::Index>(),
    ) {
        let mut saved = Vec::new();
        auction().save(&mut saved).unwrap();
        for (at, byte) in damage {
            let at = at.index(saved.len());
            saved[at] = byte;
        }
        saved.truncate(len.index(saved.len() + 1));
        let mut restored = auction();
        let before = restored.digest();
        if restored.restore(&mut saved.as_slice()).is_ok() {
            prop_assert!(restored.adds_up());
        } else {
            prop_assert_eq!(restored.digest(), before);
        }
    }
}

#[test]
fn long_messages_are_refused_unread() {
    let long = format!("\"{}\"", "x".repeat(MAX_SIGNED_BYTES));
    assert_eq!(Verified::from_json(&long).unwrap_err(), Refusal::TooLarge);
    all(&"1".repeat(1_000_000));
    all(&"[".repeat(10_000));
}

fn signed_json(message: &Value) -> Verified {
    Verified::new(wallet(1).sign_message(Nep413 {
        message: message.to_string(),
        nonce: nonce(1),
        recipient: "intents.near".into(),
        callback_url: None,
    }))
    .unwrap()
}

/// Returns a message of `wallet(1)` with intents that [`Intent`](near_intents_core::Intent) may be
/// unable to express.
pub(crate) fn with_intents(intents: &[Value]) -> Verified {
    let signer = wallet(1).account().clone();
    signed_json(
        &json!({ "signer_id": signer, "deadline": "2026-01-01T00:01:00Z", "intents": intents }),
    )
}

#[test]
fn optional_fields_are_checked_only_where_the_contract_reads_them() {
    let state = |version, code, data| json!({ "version": version, "code": code, "data": data });
    let code = || json!({ "account_id": "code.near" });
    // Each field with the values that the contract accepts and those that it refuses.
    let fields = [
        ("memo", json!(["", null]), json!([1, {}])),
        ("msg", json!(["hi", null]), json!([true])),
        (
            "referral",
            json!(["app.near", null]),
            json!(["My App", "", "a..b", 1]),
        ),
        (
            "min_gas",
            json!(["18446744073709551615", 1, null]),
            json!(["18446744073709551616", "lots", "", -1, 1.5, true]),
        ),
        (
            "attached_deposit",
            json!(["0", "5"]),
            json!(["-1", 5, null]),
        ),
        (
            "state_init",
            json!([
                null,
                state("v1", code(), json!({ "YQ==": "", "Yg==": "YWJj" })),
                state("v1", json!({ "hash": "1".repeat(32) }), json!({}))
            ]),
            json!([
                {},
                state("v2", code(), json!({})),
                state("v1", json!({ "hash": "1" }), json!({})),
                state("v1", code(), json!({ "YQ==": "?" }))
            ]),
        ),
    ];
    // The fields that any kind of intent requires.
    let required = json!({
        "diff": {}, "tokens": {}, "token": "a.near", "token_id": "1", "token_ids": [], "amount": "1",
        "amounts": [], "receiver_id": "b.near", "contract_id": "c.near", "minter_id": "d.near",
        "deposit_for_account_id": "e.near", "public_key": wallet(2).public_key(), "enabled": true, "msg": "",
    });
    for (kind, reads) in [
        ("token_diff", "memo referral"),
        ("transfer", "memo msg min_gas state_init"),
        ("imt_mint", "memo msg min_gas state_init"),
        ("imt_burn", "memo"),
        ("ft_withdraw", "memo msg min_gas"),
        ("nft_withdraw", "memo msg min_gas"),
        ("mt_withdraw", "memo msg min_gas"),
        ("auth_call", "attached_deposit min_gas state_init"),
        ("native_withdraw", ""),
        ("storage_deposit", ""),
        ("add_public_key", ""),
        ("remove_public_key", ""),
        ("set_auth_by_predecessor_id", ""),
    ] {
        for (field, good, bad) in &fields {
            if (kind, *field) == ("auth_call", "msg") {
                // Required there, so `Verified::new` checks it.
                continue;
            }
            for (values, valid) in [(good, true), (bad, !reads.contains(field))] {
                for value in values.as_array().unwrap() {
                    let mut intent = required.clone();
                    (intent["intent"], intent[field]) = (json!(kind), value.clone());
                    let checked = with_intents(&[intent]).check_format();
                    assert_eq!(
                        checked.is_ok(),
                        valid,
                        "{kind} {field} {value}: {checked:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn messages_that_the_contract_cannot_parse_stay_readable_but_fail_the_check() {
    for (message, phrase) in [
        (
            signed_json(&json!({ "signer_id": "a.near", "deadline": { "timestamp": 1 } })),
            "invalid type: map, expected an RFC 3339 formatted date and time string",
        ),
        (
            with_intents(&[json!({ "intent": "token_diff", "diff": {}, "referral": "My App" })]),
            "the Account ID contains an invalid character",
        ),
        (
            with_intents(&[
                json!({ "intent": "storage_deposit", "contract_id": "a.near", "account_id": "b.near", "deposit_for_account_id": "B", "amount": "1" }),
            ]),
            "the Account ID contains an invalid character",
        ),
        (
            with_intents(&[json!(["storage_deposit", "a.near", "b.near", "1"])]),
            "invalid type: sequence",
        ),
        (
            signed_json(&json!(["a.near", "2026-01-01T00:01:00Z"])),
            "invalid type: sequence",
        ),
    ] {
        let stored = postcard::to_stdvec(&message).unwrap();
        let checked = postcard::from_bytes::<Verified>(&stored)
            .unwrap()
            .check_format();
        assert!(
            matches!(&checked, Err(Refusal::Malformed(why)) if why.contains(phrase)),
            "{checked:?}, not {phrase}"
        );
    }
}

#[test]
fn storage_deposits_prefer_and_write_the_contracts_name_for_the_account() {
    let current = json!({ "intent": "storage_deposit", "contract_id": "a.near", "deposit_for_account_id": "b.near", "amount": "1" });
    let mut both = current.clone();
    both["account_id"] = json!("other.near");
    assert_eq!(
        json!(with_intents(&[both]).payload().intents),
        json!([current])
    );
}

#[test]
fn transfers_that_call_their_receiver_may_be_refunded() {
    for (msg, refundable) in [(json!(null), false), (json!(""), true), (json!(1), true)] {
        let transfer =
            json!({ "intent": "transfer", "receiver_id": "b.near", "tokens": {}, "msg": msg });
        assert_eq!(with_intents(&[transfer]).may_be_refunded(), refundable);
    }
}
