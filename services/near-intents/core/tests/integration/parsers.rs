//! Checks that parsers never panic, and that accepted values round-trip.

use {
    crate::parse::all,
    near_intents_core::{
        AccountId, Auction, MAX_SIGNED_BYTES, Refusal, Verified,
        auction::{Command, Config},
    },
    proptest::prelude::*,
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
