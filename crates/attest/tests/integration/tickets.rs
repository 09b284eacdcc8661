//! Tests attestation ticket validation and rollback protection for collateral.

use {
    chrono::{DateTime, TimeDelta, Utc},
    dcap_qvl::TcbStatus,
    mosaik_attest::{
        KeyOrigin, MAX_EVIDENCE, Platform, Refusal, Statement, Ticket,
        tdx::{Admission, CollateralStore, Measurement, MeasurementsCriteria, Tdx, TrustAnchor},
        testing::{Device, Publication, Vendor},
    },
    mosaik_primitives::Digest,
};

const PEER: [u8; 32] = [1; 32];
const KERNEL: [u8; 48] = [0x11; 48];
const FILES: [u8; 48] = [0x22; 48];

fn now() -> DateTime<Utc> {
    "2026-05-01T12:00:00Z".parse().unwrap()
}

fn network() -> Digest {
    Digest::from("tests")
}

fn statement(peer: [u8; 32]) -> Statement {
    let (started, ends) = (now() - TimeDelta::hours(1), now() + TimeDelta::hours(23));
    Statement::new(
        peer,
        network(),
        started,
        started,
        ends,
        KeyOrigin::Generated,
    )
}

fn ticket(device: &Device, statement: Statement) -> Vec<u8> {
    let quote = device.quote(&statement.report_data(Platform::Tdx));
    Ticket::new(Platform::Tdx, statement, quote)
        .unwrap()
        .encode()
}

fn world() -> (Device, CollateralStore) {
    let vendor = Vendor::new();
    let store = CollateralStore::new(vendor.anchor());
    let published = vendor.publish(&Publication::at(now()));
    assert_eq!(store.add(published, now()), Ok(true));
    (
        vendor.device().with_rtmr(1, KERNEL).with_rtmr(2, FILES),
        store,
    )
}

fn check(policy: &Tdx, ticket: &[u8]) -> Result<Admission, Refusal> {
    policy.check(ticket, &PEER, &network(), now())
}

#[test]
fn a_ticket_admits_its_peer_until_it_expires() {
    let (device, store) = world();
    let policy = Tdx::new()
        .require_mrtd([0; 48])
        .require_rtmr0([0; 48])
        .require_rtmr1(KERNEL)
        .require_rtmr2(FILES)
        .with_collateral(store);
    let ticket = ticket(&device, statement(PEER));
    let admission = check(&policy, &ticket).unwrap();
    let ends = now() + TimeDelta::hours(23);
    assert_eq!(
        (admission.until, admission.statement),
        (ends, statement(PEER))
    );
    let short = policy.clone().max_age(TimeDelta::hours(2));
    assert_eq!(
        check(&short, &ticket).unwrap().until,
        now() + TimeDelta::hours(1)
    );

    let refused = policy.check(&ticket, &[2; 32], &network(), now());
    assert_eq!(refused, Err(Refusal::OtherPeer));
    let refused = policy.check(&ticket, &PEER, &Digest::from("others"), now());
    assert_eq!(refused, Err(Refusal::OtherNetwork));
    assert_eq!(
        policy.check(&ticket, &PEER, &network(), ends),
        Err(Refusal::Expired(ends))
    );
    let earlier = now() - TimeDelta::hours(2);
    let refused = policy.check(&ticket, &PEER, &network(), earlier);
    let quoted = now() - TimeDelta::hours(1);
    assert_eq!(refused, Err(Refusal::FromTheFuture(quoted)));

    let refused = check(&policy.clone().max_lifetime(TimeDelta::hours(23)), &ticket);
    assert_eq!(refused, Err(Refusal::TooLong(TimeDelta::hours(24))));
    let too_old = Err(Refusal::TooOld(quoted));
    assert_eq!(
        check(&policy.clone().max_age(TimeDelta::minutes(59)), &ticket),
        too_old
    );
    assert_eq!(check(&policy.clone().not_before(now()), &ticket), too_old);
    let processor = admission.claims.processor;
    let refused = check(&policy.deny_processor(processor.to_uppercase()), &ticket);
    assert_eq!(refused, Err(Refusal::DeniedProcessor(processor)));
}

/// Anyone who holds a ticket can edit its statement, so the evidence must cover every byte.
#[test]
fn no_byte_of_the_statement_can_be_changed() {
    let (device, store) = world();
    let policy = Tdx::any_genuine().with_collateral(store);
    let mut bytes = ticket(&device, statement(PEER));
    assert!(check(&policy, &bytes).is_ok());
    let evidence = Ticket::decode(&bytes).unwrap().evidence().len();
    for at in 0..bytes.len() - evidence {
        bytes[at] ^= 1;
        assert!(check(&policy, &bytes).is_err(), "byte {at}");
        bytes[at] ^= 1;
    }
    // Another peer presents the evidence as its own.
    let stolen = Ticket::decode(&bytes).unwrap().evidence().to_vec();
    let claimed = Ticket::new(Platform::Tdx, statement([2; 32]), stolen).unwrap();
    let refused = policy.check(&claimed.encode(), &[2; 32], &network(), now());
    assert_eq!(refused, Err(Refusal::ReportData));
}

#[test]
fn malformed_and_oversized_tickets_are_refused() {
    let policy = Tdx::any_genuine();
    let (device, _) = world();
    let whole = ticket(&device, statement(PEER));
    for length in 0..200 {
        let refused = check(&policy, &whole[..length]).unwrap_err();
        assert!(
            matches!(refused, Refusal::Malformed(_)),
            "{length}: {refused}"
        );
    }
    let long = [&whole[..], &[0; MAX_EVIDENCE]].concat();
    assert!(matches!(check(&policy, &long), Err(Refusal::TooLarge(_))));
    let refused = Ticket::new(Platform::Tdx, statement(PEER), vec![0; MAX_EVIDENCE + 1]);
    assert_eq!(refused, Err(Refusal::TooLarge(MAX_EVIDENCE + 1)));
}

#[test]
fn only_allowed_measurements_are_admitted() {
    let (device, store) = world();
    let ticket = ticket(&device, statement(PEER));
    let validate = |policy: Tdx| {
        let policy = policy.allow_unnamed_stages().with_collateral(store.clone());
        check(&policy, &ticket).err()
    };
    let other = [0x33; 48];
    let refused = |register, have: [u8; 48]| {
        Some(Refusal::Measurement(
            register,
            Measurement::new(have).to_string(),
        ))
    };
    assert_eq!(validate(Tdx::new()), Some(Refusal::NoCriteria));
    assert_eq!(validate(Tdx::default()), Some(Refusal::NoCriteria));
    assert_eq!(validate(Tdx::any_genuine()), None);
    assert_eq!(
        validate(Tdx::new().require_rtmr1(other)),
        refused("RTMR1", KERNEL)
    );
    // Requiring an all-zero measurement must not disable the check.
    assert_eq!(
        validate(Tdx::new().require_rtmr1([0; 48])),
        refused("RTMR1", KERNEL)
    );
    let kernel = |kernel| MeasurementsCriteria::new().require_rtmr1(Measurement::new(kernel));
    let base = || Tdx::new().require_rtmr2(FILES);
    assert_eq!(
        validate(base().allow_variant(kernel(other))),
        refused("RTMR1", KERNEL)
    );
    let both = base()
        .allow_variant(kernel(other))
        .allow_variant(kernel(KERNEL));
    assert_eq!(validate(both), None);
    // A variant without criteria would match every guest, so the policy rejects all tickets.
    let open = Tdx::new()
        .allow_variant(kernel(other))
        .allow_variant(MeasurementsCriteria::new());
    assert_eq!(validate(open), Some(Refusal::NoCriteria));
}

#[test]
fn a_policy_that_leaves_out_a_stage_needs_a_waiver_which_keeps_its_id() {
    let (device, store) = world();
    let ticket = ticket(&device, statement(PEER));
    let validate = |policy: Tdx| {
        let policy = policy.allow_any_rtmr0().with_collateral(store.clone());
        check(&policy, &ticket).err()
    };
    let firmware = [0; 48];
    let ends = Tdx::new().require_mrtd(firmware).require_rtmr2(FILES);
    let kernel = MeasurementsCriteria::new().require_rtmr1(KERNEL.into());
    assert_eq!(validate(ends.clone().require_rtmr1(KERNEL)), None);
    assert_eq!(validate(ends.clone().allow_variant(kernel.clone())), None);
    assert_eq!(validate(Tdx::any_genuine().require_mrtd(firmware)), None);
    let no_firmware = kernel.clone().require_rtmr2(FILES.into());
    let whole = no_firmware.clone().require_mrtd(firmware.into());
    // The guest matches the first variant, and the gap is in the second.
    let second = |variant| {
        Tdx::new()
            .allow_variant(whole.clone())
            .allow_variant(variant)
    };
    for (policy, stage, missing) in [
        (ends, "kernel", "RTMR1"),
        (
            Tdx::new().require_mrtd(firmware),
            "kernel",
            "RTMR1 and RTMR2",
        ),
        (
            Tdx::new().require_rtmr3([0; 48]),
            "firmware",
            "MRTD and RTMR1 and RTMR2",
        ),
        (second(no_firmware), "firmware", "MRTD"),
        (second(kernel).require_mrtd(firmware), "program", "RTMR2"),
    ] {
        let (waived, missing) = (policy.clone().allow_unnamed_stages(), missing.to_owned());
        assert_eq!(waived.signature(), policy.signature());
        assert_eq!(
            validate(policy),
            Some(Refusal::UnnamedStage { stage, missing })
        );
        assert_eq!(validate(waived), None);
    }
}

#[test]
fn a_policy_that_leaves_out_rtmr0_needs_a_waiver_which_keeps_its_id() {
    let (device, store) = world();
    let (machine, other) = ([0x44; 48], [0x55; 48]);
    let ticket = ticket(&device.with_rtmr(0, machine), statement(PEER));
    let validate = |policy: Tdx| {
        let refusal = check(&policy.with_collateral(store.clone()), &ticket).err();
        refusal.as_ref().map(Refusal::label)
    };
    let stages = || {
        Tdx::new()
            .require_mrtd([0; 48])
            .require_rtmr1(KERNEL)
            .require_rtmr2(FILES)
    };
    let on = |machine: [u8; 48]| MeasurementsCriteria::new().require_rtmr0(machine.into());
    let anywhere = || MeasurementsCriteria::new().require_rtmr1(KERNEL.into());
    let either = |first, second| stages().allow_variant(first).allow_variant(second);
    let (unnamed, mismatch) = (Some("unnamed_rtmr0"), Some("measurement"));
    for (policy, plain, waived) in [
        (stages(), unnamed, None),
        (stages().allow_variant(anywhere()), unnamed, None),
        (either(on(machine), anywhere()), unnamed, None),
        (either(on(other), anywhere()), unnamed, None),
        (either(on(other), on(machine)), None, None),
        (stages().require_rtmr0(machine), None, None),
        (
            either(on(machine), anywhere()).require_rtmr0(machine),
            None,
            None,
        ),
        (stages().require_rtmr0(other), mismatch, mismatch),
        (stages().allow_variant(on(other)), mismatch, mismatch),
        (Tdx::any_genuine().require_rtmr1(KERNEL), None, None),
    ] {
        assert_eq!(validate(policy.clone()), plain, "{policy:?}");
        for waive in [Tdx::allow_any_rtmr0, Tdx::allow_unnamed_stages] {
            assert_eq!(waive(policy.clone()).signature(), policy.signature());
            assert_eq!(validate(waive(policy.clone())), waived, "{policy:?}");
        }
    }
}

#[test]
fn different_policies_have_different_signatures() {
    let (_, store) = world();
    let policy = || Tdx::new().require_rtmr1(KERNEL);
    assert_eq!(policy().signature(), policy().signature());
    assert_ne!(
        policy().with_collateral(store).signature(),
        policy().signature()
    );
    let intel = CollateralStore::new(TrustAnchor::Intel);
    assert_eq!(
        policy().with_collateral(intel).signature(),
        policy().signature()
    );
    let others = [
        policy().require_rtmr2(FILES),
        policy().max_age(TimeDelta::hours(1)),
        policy().max_lifetime(TimeDelta::hours(1)),
        policy().deny_processor("00"),
        policy().allow_variant(MeasurementsCriteria::new()),
        Tdx::any_genuine(),
        Tdx::new(),
    ];
    let mut all: Vec<_> = others.iter().map(Tdx::signature).collect();
    all.push(policy().signature());
    let count = all.len();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), count);
}

/// Collateral is valid for a month, so replaying older collateral could hide a new revocation.
#[test]
fn collateral_rollback_is_refused_even_after_a_restart() {
    let vendor = Vendor::new();
    let device = vendor.device();
    let ticket = ticket(&device, statement(PEER));
    let older = Publication::at(now());
    let mut newer = older.clone();
    (newer.number, newer.status) = (18, TcbStatus::Revoked);

    let store = CollateralStore::new(vendor.anchor());
    let policy = |store: &CollateralStore| Tdx::any_genuine().with_collateral(store.clone());
    let missing = check(&policy(&store), &ticket);
    assert_eq!(missing, Err(Refusal::NoCollateral("50806f000000".into())));
    assert_eq!(store.add(vendor.publish(&older), now()), Ok(true));
    assert_eq!(store.add(vendor.publish(&older), now()), Ok(false));
    assert!(check(&policy(&store), &ticket).is_ok());
    let version = store.version();
    assert_eq!(store.add(vendor.publish(&newer), now()), Ok(true));
    assert!(store.version() > version);
    assert_eq!(check(&policy(&store), &ticket), Err(Refusal::Revoked));

    let rolled_back = Refusal::CollateralRolledBack {
        what: "levels",
        have: 17,
        seen: 18,
    };
    let refused = store.add(vendor.publish(&older), now());
    assert_eq!(refused, Err(rolled_back.clone()));
    let restarted = CollateralStore::new(vendor.anchor());
    restarted.restore(&store.save(), now()).unwrap();
    assert_eq!(
        restarted.add(vendor.publish(&older), now()),
        Err(rolled_back.clone())
    );
    assert_eq!(check(&policy(&restarted), &ticket), Err(Refusal::Revoked));
    // A restarted store must refuse older collateral, even if the newer one has since expired.
    let late = newer.ends + TimeDelta::days(1);
    let restarted = CollateralStore::new(vendor.anchor());
    restarted.restore(&store.save(), late).unwrap();
    assert!(restarted.all().is_empty());
    let mut replayed = older;
    replayed.ends = late + TimeDelta::days(1);
    assert_eq!(
        restarted.add(vendor.publish(&replayed), late),
        Err(rolled_back)
    );
}

#[test]
fn a_store_accepts_only_collateral_signed_by_its_vendor() {
    let (ours, theirs) = (Vendor::new(), Vendor::new());
    let store = CollateralStore::new(ours.anchor());
    let published = theirs.publish(&Publication::at(now()));
    assert_eq!(store.add(published, now()), Err(Refusal::CollateralIssuer));
    let json = ours.publish(&Publication::at(now())).to_json();
    let changed = json.replacen("UpToDate", "Revoked\u{20}", 1);
    let changed = mosaik_attest::tdx::Collateral::from_json(changed.as_bytes());
    assert!(changed.is_err(), "a status that does not exist");
    let changed = json.replacen("OutOfDate", "UpToDate", 1).replacen(
        "\\\"isvsvn\\\":4",
        "\\\"isvsvn\\\":1",
        1,
    );
    let changed = mosaik_attest::tdx::Collateral::from_json(changed.as_bytes()).unwrap();
    let refused = store.add(changed, now());
    assert_eq!(refused, Err(Refusal::CollateralSignature("levels")));
    assert_eq!(store.version(), 0);
}
