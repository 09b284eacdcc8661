//! Policies for Arm CCA, with tokens of a simulated platform.

use {
    chrono::{TimeDelta, Utc},
    mosaik_attest::{
        KeyOrigin, Platform, Refusal, Statement, Ticket,
        cca::{Cca, Measurement, PlatformKey, verify},
        testing::cca::Device,
    },
    mosaik_primitives::Digest,
};

const PEER: [u8; 32] = [1; 32];
const NETWORK: Digest = Digest::from_bytes([2; 32]);

fn check(policy: &Cca, token: impl FnOnce(&[u8; 64]) -> Vec<u8>) -> Result<(), Refusal> {
    let now = Utc::now();
    let statement = Statement::new(
        PEER,
        NETWORK,
        now,
        now,
        now + TimeDelta::hours(1),
        KeyOrigin::Generated,
    );
    let token = token(&statement.report_data(Platform::Cca));
    let ticket = Ticket::new(Platform::Cca, statement, token)?.encode();
    assert!(policy.check(&ticket, &[9; 32], &NETWORK, now).is_err());
    assert!(
        policy
            .check(&ticket, &PEER, &Digest::hash(b"another network"), now)
            .is_err()
    );
    assert!(
        policy
            .check(&ticket, &PEER, &NETWORK, now + TimeDelta::hours(2))
            .is_err()
    );
    policy.check(&ticket, &PEER, &NETWORK, now).map(drop)
}

#[test]
fn a_policy_admits_only_what_it_names() {
    let [a, b, c] = [[1; 32], [2; 32], [3; 32]];
    let device = Device::new()
        .with_measurement(a)
        .with_extensible(0, b)
        .with_firmware([b, c]);
    let known =
        || Cca::new().allow_platforms([Device::new().platform_key(), device.platform_key()]);
    let forged = PlatformKey {
        key: Device::new().platform_key().key,
        ..device.platform_key()
    };
    let typed: Measurement = format!(" 0x{}\r\n", hex::encode(a)).parse().unwrap();
    for (policy, cause) in [
        (known().allow_measurement(typed).allow_any_firmware(), None),
        (
            known().allow_measurement(a),
            Some("no rule for the firmware"),
        ),
        (
            Cca::any_genuine().allow_platforms([device.platform_key()]),
            Some("no rule for the firmware"),
        ),
        (
            known()
                .allow_measurement(a)
                .allow_firmware([b])
                .allow_any_firmware(),
            Some("the firmware's measurement"),
        ),
        (
            known()
                .allow_measurement(c)
                .allow_realm(a, [b])
                .allow_firmware([c, b]),
            None,
        ),
        (known(), Some(&*Refusal::NoCriteria.to_string())),
        (
            Cca::any_genuine(),
            Some("not among the trusted platform keys"),
        ),
        (
            Cca::any_genuine().allow_platforms([forged]),
            Some("signature"),
        ),
        (
            known().allow_measurement(b),
            Some("the realm's measurement"),
        ),
        (
            known().allow_realm(a, [c]).allow_realm(c, [b]),
            Some("the realm's measurement"),
        ),
        (
            known().allow_measurement(a).allow_firmware([b]),
            Some("the firmware's measurement"),
        ),
    ] {
        for device in [device.clone(), device.clone().with_content_types()] {
            match (check(&policy, |data| device.token(data)), cause) {
                (Ok(()), None) => {}
                (Err(why), Some(cause)) if why.to_string().contains(cause) => {}
                other => panic!("{other:?}"),
            }
        }
    }
    let unwaived = known().allow_measurement(a);
    let policy = unwaived.clone().allow_any_firmware();
    assert_eq!(policy.signature(), unwaived.signature());
    assert_eq!(
        check(&policy, |_| device.token(&[0; 64])),
        Err(Refusal::ReportData)
    );
    assert_eq!(
        check(&policy, |data| device.with_lifecycle(0x4000).token(data)),
        Err(Refusal::Debug)
    );
}

#[test]
fn bad_tokens_are_refused_with_their_cause() {
    let device = Device::new().with_content_types();
    let (token, keys) = (device.token(&[0; 64]), [device.platform_key()]);
    let find = |part: &[u8]| token.windows(part.len()).position(|it| it == part).unwrap();
    for length in 0..token.len() {
        assert!(
            matches!(verify(&token[..length], &keys), Err(Refusal::Malformed(_))),
            "{length}"
        );
    }
    assert!(matches!(
        verify(&token.repeat(100), &keys),
        Err(Refusal::TooLarge(_))
    ));
    for name in ["cca_platform#", "realm#"] {
        let mut newer = token.clone();
        newer[find(name.as_bytes()) + name.len()] = b'7';
        assert_eq!(
            verify(&newer, &keys),
            Err(Refusal::UnknownProfile(format!(
                "tag:arm.com,2023:{name}7.0.0"
            )))
        );
    }
    // Both halves are validly signed, but the platform has not vouched for this realm's key.
    let (realm, other) = (
        find(&[0x19, 0xac, 0xd1, 0x82]),
        Device::new().with_content_types().token(&[0; 64]),
    );
    assert!(matches!(
        verify(&[&token[..realm], &other[realm..]].concat(), &keys),
        Err(Refusal::OtherProcessor(_))
    ));
}

#[test]
fn ids_are_pinned_and_a_name_hides_the_rules() {
    let key = PlatformKey {
        implementation: [1; 32],
        instance: [2; 33],
        key: vec![4; 65],
    };
    let policy = Cca::new()
        .allow_platforms([key])
        .allow_realm([1; 32], [[2; 32]])
        .allow_firmware([[3; 32]]);
    let id = |policy: Cca| hex::encode(&policy.signature().as_bytes()[..8]);
    assert_eq!(
        [
            policy.clone(),
            Cca::new().succeeding(policy.clone()),
            policy.named("a"),
            Cca::new().named("a")
        ]
        .map(id),
        [
            "efba65c0f24eabae",
            "efba65c0f24eabae",
            "579ba7e769b3cee1",
            "579ba7e769b3cee1"
        ]
    );
}
