//! Verifies reports from a simulated SEV-SNP vendor.

use {
    chrono::{TimeDelta, Utc},
    mosaik_attest::{
        KeyOrigin, Platform, Refusal, Statement, Ticket,
        snp::{
            Authorities, Claims, Firmware, Product, Report, Requirements, RevocationLists,
            SigningKey, Snp,
        },
        testing::snp::{Device, Vendor},
        tsm::Source,
    },
    mosaik_primitives::Digest,
};

fn vendor(product: Product) -> Vendor {
    Vendor::new(product, Utc::now())
}

/// A simulated vendor publishes no revocation lists.
const WITHOUT_LISTS: Requirements = Requirements::DEFAULT.allow_revoked_authorities();
const ANY_FIRMWARE: Requirements = WITHOUT_LISTS.allow_any_firmware();

fn trusting(authorities: Authorities) -> Snp {
    Snp::any_genuine()
        .with_authorities(authorities)
        .with_requirements(ANY_FIRMWARE)
}

fn with_vlek(vendor: &Vendor) -> Authorities {
    vendor
        .authorities()
        .allow_vlek(vendor.vlek_chain().as_bytes())
        .unwrap()
}

fn check(policy: &Snp, device: &Device) -> Result<Claims, Refusal> {
    let (peer, network, now) = ([1; 32], Digest::from("network"), Utc::now());
    let end = now + TimeDelta::days(1);
    let statement = Statement::new(peer, network, now, now, end, KeyOrigin::Generated);
    let report = device.report(&statement.report_data(Platform::Snp));
    let evidence = [report, device.certificate()].concat();
    let ticket = Ticket::new(Platform::Snp, statement, evidence).unwrap();
    Ok(policy.check(&ticket.encode(), &peer, &network, now)?.claims)
}

#[test]
fn a_test_vendor_is_trusted_only_by_its_own_authorities() {
    for product in [Product::Milan, Product::Genoa, Product::Turin] {
        let (ours, other) = (vendor(product), vendor(product));
        let claims = check(&trusting(ours.authorities()), &ours.device()).unwrap();
        assert_eq!(
            (claims.product, claims.signing_key),
            (product, SigningKey::Vcek)
        );
        for policy in [Snp::any_genuine(), trusting(other.authorities())] {
            assert_eq!(check(&policy, &ours.device()), Err(Refusal::QuoteIssuer));
        }
    }
}

#[test]
fn a_vlek_needs_its_configured_authority() {
    let (ours, other) = (vendor(Product::Milan), vendor(Product::Milan));
    let device = ours.device().with_vlek("cloud.example");
    for authorities in [Authorities::AMD, ours.authorities(), with_vlek(&other)] {
        assert_eq!(
            check(&trusting(authorities), &device),
            Err(Refusal::NoVlekAuthority)
        );
    }
    let policy = trusting(with_vlek(&ours));
    let claims = check(&policy, &device).unwrap();
    assert_eq!(claims.provider.as_deref(), Some("cloud.example"));
    assert!(check(&policy, &ours.device()).is_ok());

    // Hiding the id does not get a processor past the deny list.
    let hidden = device.clone().with_hidden_id();
    assert_eq!(check(&policy, &hidden).unwrap().processor, "0".repeat(128));
    let denying = policy.deny_processor(&claims.processor);
    assert_eq!(
        check(&denying, &device),
        Err(Refusal::DeniedProcessor(claims.processor))
    );
    assert_eq!(check(&denying, &hidden), Err(Refusal::HiddenProcessor));

    // Neither a foreign authority, nor the root, the usual authority or a leaf can be configured.
    let host = ours.device().with_host_certificate();
    let (_, table) = host.evidence_with_certificates(&[0; 64]).unwrap();
    for chain in [
        other.vlek_chain().into_bytes(),
        table,
        device.certificate(),
        Vec::new(),
    ] {
        assert!(ours.authorities().allow_vlek(&chain).is_err());
    }
    assert!(
        Authorities::AMD
            .allow_vlek(ours.vlek_chain().as_bytes())
            .is_err()
    );
}

#[test]
fn firmware_needs_a_rule_or_a_waiver_which_keeps_the_id() {
    let (vendor, default) = (vendor(Product::Milan), || WITHOUT_LISTS);
    let version = |snp| Firmware {
        snp,
        ..Firmware::default()
    };
    let device = vendor.device();
    device.update_firmware(version(5), 0);
    for (requirements, refusal) in [
        (default(), Some("no_firmware_rule")),
        (default().require_fmc(1), Some("no_firmware_rule")),
        (
            default().require_firmware(version(0)),
            Some("no_firmware_rule"),
        ),
        (default().require_firmware(version(5)), None),
        (default().require_firmware(version(6)), Some("out_of_date")),
        (ANY_FIRMWARE, None),
        (
            ANY_FIRMWARE.require_firmware(version(6)),
            Some("out_of_date"),
        ),
    ] {
        let policy = trusting(vendor.authorities()).with_requirements(requirements);
        let found = check(&policy, &device).err();
        assert_eq!(found.as_ref().map(Refusal::label), refusal, "{policy:?}");
    }
    assert_eq!(ANY_FIRMWARE.signature(), Requirements::DEFAULT.signature());
}

#[test]
fn authorities_need_revocation_lists_or_a_waiver() {
    let vendor = vendor(Product::Milan);
    let (authorities, unwaived) = (
        with_vlek(&vendor),
        Requirements::DEFAULT.allow_any_firmware(),
    );
    let (empty, missing) = (
        RevocationLists::new(),
        Refusal::NoCollateral("Milan".into()),
    );
    for device in [vendor.device(), vendor.device().with_vlek("cloud.example")] {
        let report = [device.report(&[0; 64]), device.certificate()].concat();
        let report = Report::parse(&report).unwrap();
        for (requirements, lists, refusal) in [
            (&unwaived, None, Some(Refusal::NoRevocationLists)),
            (&ANY_FIRMWARE, None, None),
            (&unwaived, Some(&empty), Some(missing.clone())),
            (&ANY_FIRMWARE, Some(&empty), Some(missing.clone())),
        ] {
            let policy = trusting(authorities.clone()).with_requirements(requirements.clone());
            let policy = lists
                .into_iter()
                .cloned()
                .fold(policy, Snp::with_revocation_lists);
            assert_eq!(check(&policy, &device).err(), refusal, "{policy:?}");
            let verified = match lists {
                Some(lists) => {
                    authorities.verify_with_lists(&report, Utc::now(), requirements, lists)
                }
                None => authorities.verify(&report, Utc::now(), requirements),
            };
            assert_eq!(verified.err(), refusal, "{policy:?}");
        }
    }
}

#[test]
fn the_first_mutable_code_can_be_required() {
    let requiring = |vendor: &Vendor, fmc| {
        trusting(vendor.authorities()).with_requirements(ANY_FIRMWARE.require_fmc(fmc))
    };
    let (turin, milan) = (vendor(Product::Turin), vendor(Product::Milan));
    let device = turin.device();
    device.update_firmware(Firmware::default(), 2);
    assert_eq!(check(&requiring(&turin, 2), &device).unwrap().fmc, Some(2));
    let refused = check(&requiring(&turin, 3), &device);
    assert_eq!(refused, Err(Refusal::OutOfDate(vec!["FMC 2".into()])));
    assert_eq!(
        check(&requiring(&milan, 9), &milan.device()).unwrap().fmc,
        None
    );
}

#[test]
fn the_certificate_is_found_in_every_form_and_damage_never_yields_another() {
    let vendor = vendor(Product::Genoa);
    let device = vendor.device().with_host_certificate();
    let (report, mut table) = device.evidence_with_certificates(&[0; 64]).unwrap();
    let (report, der) = (Report::parse(&report).unwrap(), device.certificate());
    let pem = vendor.vlek_chain() + &pem::encode(&pem::Pem::new("CERTIFICATE", der.clone()));
    let utf16 = format!("\u{feff}{pem}");
    for form in [
        der.clone(),
        [&der[..], &[0; 99]].concat(),
        table.clone(),
        pem.replace("\r\n", "\n").into_bytes(),
        format!("\u{feff}subject=SEV-VCEK\r\n{pem}\r\n").into_bytes(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        assert_eq!(report.with_certificate(&form).unwrap().certificate(), der);
    }
    let other = vendor.device().certificate();
    assert_eq!(report.with_certificate(&other), Err(Refusal::OtherKey));
    for form in [
        vec![],
        vec![0; 4096],
        vec![0xff; 4096],
        pem.repeat(6).into_bytes(),
    ] {
        assert!(matches!(
            report.with_certificate(&form),
            Err(Refusal::Malformed(_))
        ));
    }
    for byte in 0..4 * 24 {
        table[byte] ^= 0x81;
        let found = report.with_certificate(&table);
        assert!(
            found.ok().is_none_or(|found| found.certificate() == der),
            "byte {byte}"
        );
        table[byte] ^= 0x81;
    }
}

#[test]
fn identity_follows_the_name_and_the_authorities() {
    let (ours, other) = (vendor(Product::Milan), vendor(Product::Milan));
    let named = || Snp::new().named("vault").allow_measurement([1; 48]);
    let changed = named().allow_measurement([2; 48]).deny_processor("ab");
    assert_eq!(changed.signature(), named().signature());
    let all = [
        Snp::new().allow_measurement([1; 48]),
        Snp::any_genuine(),
        Snp::any_genuine().with_requirements(Requirements::DEFAULT.require_fmc(1)),
        trusting(ours.authorities()),
        trusting(other.authorities()),
        trusting(with_vlek(&ours)),
        named(),
        named().named("another"),
        named().with_authorities(ours.authorities()),
        named().with_authorities(with_vlek(&ours)),
    ];
    let signatures: std::collections::BTreeSet<_> = all.iter().map(Snp::signature).collect();
    assert_eq!(signatures.len(), all.len());
}

/// Ids of stored groups derive from this, so it spells out the released derivation.
#[test]
fn unnamed_policies_keep_their_released_signature() {
    let requirements = Digest::from("mosaik.snp.requirements.v1")
        .derive([0; 4])
        .derive([0; 4]);
    let rules = Snp::CLASS.derive([0]).derive(requirements.as_bytes());
    let rules = rules.derive("measurement").derive([1; 48]);
    let rules = rules
        .derive("denied")
        .derive(Digest::from_parts(&["ab"]).as_bytes());
    let expected = (0..3).fold(rules, |rules, _| rules.derive(i64::MIN.to_le_bytes()));
    let policy = Snp::new().allow_measurement([1; 48]).deny_processor("AB");
    assert_eq!(policy.signature(), expected);
    let waived = policy
        .clone()
        .with_requirements(ANY_FIRMWARE)
        .allow_provided_keys();
    assert_eq!(waived.signature(), expected);
    let with_lists = policy.clone().with_revocation_lists(RevocationLists::new());
    assert_eq!(with_lists.signature(), expected);
    let successor = Snp::new().allow_measurement([2; 48]).succeeding(policy);
    assert_eq!(successor.signature(), expected);
    let for_tests = successor.with_authorities(vendor(Product::Milan).authorities());
    assert_ne!(for_tests.signature(), expected);
}
