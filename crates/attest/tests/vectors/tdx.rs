//! Verifies quotes from real TDX machines, at a time when their collateral was valid.

use {
    chrono::{DateTime, TimeDelta, Utc},
    mosaik_attest::{
        Refusal,
        tdx::{
            Answers, Claims, Collateral, CollateralStore, Quote, Requirements, TrustAnchor, verify,
        },
    },
    std::path::PathBuf,
    testkit::vectors::{file, read, tdx_sample},
};

struct Sample {
    quote: fn() -> PathBuf,
    collateral: &'static str,
    /// A time at which the quote is valid.
    at: &'static str,
}

const V4: Sample = Sample {
    quote: || tdx_sample("tdx_quote"),
    collateral: "tdx_quote_collateral.json",
    at: "2025-07-19T10:00:34Z",
};
const V5: Sample = Sample {
    quote: || tdx_sample("tdx_quote_td15ex"),
    collateral: "tdx_quote_td15ex_collateral.json",
    at: "2026-11-06T23:45:10Z",
};
/// A quote that comes with an event log. It shares the processor family and collateral of `V5`.
const WITH_LOG: Sample = Sample {
    quote: || file("attestation/tdx-quote-with-log.bin"),
    ..V5
};
const OUTDATED: Sample = Sample {
    quote: || tdx_sample("tdx_quote_outdated"),
    collateral: "tdx_quote_outdated_collateral.json",
    at: "",
};

impl Sample {
    fn quote(&self) -> Vec<u8> {
        read(&(self.quote)())
    }

    fn collateral(&self) -> Collateral {
        Collateral::from_json(&read(&tdx_sample(self.collateral))).unwrap()
    }

    fn at(&self) -> DateTime<Utc> {
        self.at.parse().unwrap()
    }

    fn validate(&self, bytes: &[u8], now: DateTime<Utc>) -> Result<Claims, Refusal> {
        validate(bytes, &self.collateral(), now)
    }
}

fn validate(bytes: &[u8], collateral: &Collateral, now: DateTime<Utc>) -> Result<Claims, Refusal> {
    let (anchor, requirements) = (TrustAnchor::Intel, Requirements::DEFAULT);
    verify(
        &Quote::parse(bytes)?,
        collateral,
        &anchor,
        now,
        &requirements,
    )
}

#[test]
fn genuine_machines_are_accepted_while_their_collateral_is_valid() {
    for sample in [V4, V5, WITH_LOG] {
        let claims = sample.validate(&sample.quote(), sample.at()).unwrap();
        assert_eq!(claims.advisories, [""; 0]);
        assert_eq!(claims.multithreading, Some(true));
        assert!(claims.until >= sample.at());
        let collateral = sample.collateral();
        let second = TimeDelta::seconds(1);
        let (before, after) = (collateral.starts() - second, collateral.ends() + second);
        let refused = sample.validate(&sample.quote(), before).unwrap_err();
        assert_eq!(
            refused,
            Refusal::CollateralFromTheFuture(collateral.starts())
        );
        let refused = sample.validate(&sample.quote(), after).unwrap_err();
        assert_eq!(refused, Refusal::CollateralExpired(collateral.ends()));
    }
}

#[test]
fn a_machine_below_every_tcb_level_is_refused() {
    let collateral = OUTDATED.collateral();
    let refused = validate(&OUTDATED.quote(), &collateral, collateral.ends()).unwrap_err();
    assert_eq!(refused, Refusal::BelowAllLevels);
}

/// The older quote, checked against newer collateral, models a machine that missed updates.
#[test]
fn a_machine_that_gets_no_updates_is_refused_a_year_later() {
    let refused = validate(&V4.quote(), &V5.collateral(), V5.at()).unwrap_err();
    assert!(matches!(refused, Refusal::OutOfDate(_)), "{refused:?}");
}

#[test]
fn a_store_takes_real_collateral_as_a_server_or_a_peer_sends_it() {
    let parts: serde_json::Value = serde_json::from_str(&V5.collateral().to_json()).unwrap();
    let part = |name: &str| parts[name].as_str().unwrap();
    let answer = |name: &str, field: &str| {
        let (text, signature) = (part(field), part(&format!("{field}_signature")));
        format!(r#"{{ "{name}": {text}, "signature": "{signature}" }}"#).into_bytes()
    };
    let answers = Answers {
        levels: (
            &answer("tcbInfo", "tcb_info"),
            part("tcb_info_issuer_chain"),
        ),
        enclave: (
            &answer("enclaveIdentity", "qe_identity"),
            part("qe_identity_issuer_chain"),
        ),
        revocations: (
            &hex::decode(part("pck_crl")).unwrap(),
            part("pck_crl_issuer_chain"),
        ),
        root_revocations: part("root_ca_crl").as_bytes(),
    };
    let fetched = answers.parse().unwrap();
    let [quote, lagging] = [V5, V4].map(|sample| Quote::parse(&sample.quote()).unwrap());
    assert_eq!(quote.check_origin(&TrustAnchor::Intel), Ok(()));
    assert_eq!(quote.family(), Ok(fetched.processors()));
    assert_eq!(fetched.family().parse(), Ok(fetched.processors()));

    let [own, offered] = [(); 2].map(|()| CollateralStore::new(TrustAnchor::Intel));
    offered.take_offers();
    assert_eq!(
        offered.offer(fetched.to_json().as_bytes(), V5.at()),
        Ok(true)
    );
    assert_eq!(own.add(V4.collateral(), V4.at()), Ok(true));
    assert_eq!(own.add(fetched, V5.at()), Ok(true));
    // The older set's expiry starts the grace period, for the store that had it.
    let grace = V5.at() - V4.collateral().ends();
    let requirements = Requirements::DEFAULT.allow_out_of_date_for(grace);
    for (store, has_grace) in [(own, true), (offered, false)] {
        let restored = CollateralStore::new(TrustAnchor::Intel);
        restored.restore(&store.save(), V5.at()).unwrap();
        restored
            .judge(&quote, V5.at(), &Requirements::DEFAULT)
            .unwrap();
        let verdict = restored.judge(&lagging, V5.at(), &requirements);
        assert_eq!(verdict.is_ok(), has_grace, "{verdict:?}");
    }
}

/// Parsing must strip padding, or two copies of one quote could compare as different.
#[test]
fn padding_does_not_change_a_quote() {
    let plain = Quote::parse(&V4.quote()).unwrap();
    for padding in [1, 3000] {
        let padded = [V4.quote(), vec![0; padding]].concat();
        assert_eq!(Quote::parse(&padded).unwrap(), plain);
    }
    let too_long = vec![0; mosaik_attest::MAX_EVIDENCE + 1];
    let refused = Quote::parse(&too_long).unwrap_err();
    assert_eq!(refused, Refusal::TooLarge(too_long.len()));
}

#[test]
fn every_truncation_is_refused() {
    // Every truncated quote must be refused. Stop before the trailing padding, because a quote
    // that lacks only padding is still valid.
    for sample in [V4, V5, WITH_LOG] {
        let (collateral, now) = (sample.collateral(), sample.at());
        let quote = sample.quote();
        let meaningful = Quote::parse(&quote).unwrap().as_bytes().len();
        for length in 0..meaningful {
            let refused = validate(&quote[..length], &collateral, now);
            assert!(refused.is_err(), "{length} bytes of {meaningful}");
        }
    }
}

#[test]
fn every_flipped_bit_of_the_signed_part_is_refused() {
    let samples = [(V4, 48 + 584), (V5, 48 + 6 + 885), (WITH_LOG, 48 + 584)];
    for (sample, signed) in samples {
        let (collateral, now) = (sample.collateral(), sample.at());
        let mut bytes = sample.quote();
        for bit in 0..signed * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let refused = validate(&bytes, &collateral, now);
            let refused = refused.expect_err(&format!("bit {bit}"));
            assert!(
                !matches!(refused, Refusal::Other(_)),
                "bit {bit}: {refused}"
            );
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
