//! The policies of all platforms refuse a peer whose key others may have.

use {
    chrono::{TimeDelta, Utc},
    mosaik_attest::{
        KeyOrigin, Platform, Refusal, Statement, Ticket,
        cca::Cca,
        snp::{Product, Requirements, Snp},
        tdx::{CollateralStore, Tdx},
        testing::{Publication, Vendor, cca, snp},
    },
    mosaik_primitives::Digest,
};

const PEER: [u8; 32] = [1; 32];
const NETWORK: Digest = Digest::from_bytes([2; 32]);

/// Checks a policy with and without the waiver. The last argument is the verdict on a provided key with it.
macro_rules! check {
    ($platform:expr, $policy:expr, $evidence:expr, $with_waiver:expr) => {{
        let (plain, now) = ($policy, Utc::now());
        let waived = plain.clone().allow_provided_keys();
        assert_eq!(waived.signature(), plain.signature());
        for (policy, origin, refusal) in [
            (&plain, KeyOrigin::Generated, None),
            (&plain, KeyOrigin::Provided, Some(Refusal::ProvidedKey)),
            (&waived, KeyOrigin::Generated, None),
            (&waived, KeyOrigin::Provided, $with_waiver),
        ] {
            let ends = now + TimeDelta::hours(1);
            let statement = Statement::new(PEER, NETWORK, now, now, ends, origin);
            let evidence = $evidence(&statement.report_data($platform));
            let ticket = Ticket::new($platform, statement, evidence).unwrap();
            let verdict = policy.check(&ticket.encode(), &PEER, &NETWORK, now);
            assert_eq!(verdict.err(), refusal, "{origin:?}, {policy:?}");
        }
    }};
}

#[test]
fn a_provided_key_needs_a_waiver_which_keeps_the_id() {
    let (intel, now) = (Vendor::new(), Utc::now());
    let store = CollateralStore::new(intel.anchor());
    store
        .add(intel.publish(&Publication::at(now)), now)
        .unwrap();
    let (policy, device) = (Tdx::any_genuine().with_collateral(store), intel.device());
    let quote = |data: &[u8; 64]| device.quote(data);
    check!(Platform::Tdx, policy.clone(), quote, None);
    let strict = policy.require_generated_key();
    check!(Platform::Tdx, strict, quote, Some(Refusal::ProvidedKey));

    let amd = snp::Vendor::new(Product::Milan, now);
    let requirements = Requirements::DEFAULT
        .allow_any_firmware()
        .allow_revoked_authorities();
    let policy = Snp::any_genuine()
        .with_authorities(amd.authorities())
        .with_requirements(requirements);
    let device = amd.device();
    let report = |data: &[u8; 64]| [device.report(data), device.certificate()].concat();
    check!(Platform::Snp, policy, report, None);

    let device = cca::Device::new();
    let policy = Cca::any_genuine()
        .allow_platforms([device.platform_key()])
        .allow_any_firmware();
    let token = |data: &[u8; 64]| device.token(data);
    check!(Platform::Cca, policy, token, None);
}
