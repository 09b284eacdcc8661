//! Checks what a store makes of collateral that arrives in any order, form and from any source.

use {
    chrono::{DateTime, TimeDelta, Utc},
    dcap_qvl::TcbStatus,
    mosaik_attest::{
        Refusal,
        tdx::{
            Collateral, CollateralStore, MAX_FAMILIES, Measurement, MeasurementsCriteria, Quote,
            Requirements, Tdx, verify,
        },
        testing::{Device, Publication, Vendor},
    },
    mosaik_primitives::prng::Prng,
    serde_json::{Value, json},
};

const GRACE: TimeDelta = TimeDelta::days(10);
const REVOKED: u64 = 7;

fn start() -> DateTime<Utc> {
    "2026-05-01T12:00:00Z".parse().unwrap()
}

fn day(number: i64) -> DateTime<Utc> {
    start() + TimeDelta::days(number)
}

fn quote(device: &Device) -> Quote {
    Quote::parse(&device.quote(&[0; 64])).unwrap()
}

fn judge(store: &CollateralStore, quote: &Quote, now: DateTime<Utc>) -> Result<(), Refusal> {
    let requirements = Requirements::DEFAULT.allow_out_of_date_for(GRACE);
    store.judge(quote, now, &requirements).map(drop)
}

fn open(vendor: &Vendor) -> CollateralStore {
    let store = CollateralStore::new(vendor.anchor());
    store.take_offers();
    store
}

/// Returns set 17, or a later one that finds the default firmware out of date.
fn set(number: u32, at: DateTime<Utc>) -> Publication {
    let status = if number > 17 {
        TcbStatus::OutOfDate
    } else {
        TcbStatus::UpToDate
    };
    Publication {
        number,
        status,
        ..Publication::at(at)
    }
}

fn parts(collateral: &Collateral) -> Value {
    serde_json::from_str(&collateral.to_json()).unwrap()
}

/// Combines separately signed parts, as anybody can.
fn spliced(vendor: &Vendor, levels: &Publication, lists: &Publication) -> Collateral {
    let (mut all, lists) = (
        parts(&vendor.publish(levels)),
        parts(&vendor.publish(lists)),
    );
    for part in ["pck_crl", "root_ca_crl"] {
        all[part] = lists[part].clone();
    }
    Collateral::from_json(all.to_string().as_bytes()).unwrap()
}

/// What the program has added for one family.
#[derive(Clone, Copy, Default)]
struct Added {
    newest: Option<(u32, DateTime<Utc>)>,
    /// When set 17 was replaced or expires.
    grace_starts: Option<DateTime<Utc>>,
}

#[test]
fn no_order_of_adds_offers_and_restarts_readmits_or_locks_out() {
    let vendor = Vendor::new();
    let families = [vendor.with_family([1; 6]), vendor.with_family([2; 6])];
    let quotes = families.each_ref().map(|family| {
        let updated = family.with_firmware(6);
        [
            updated.device(),
            updated.device_numbered(REVOKED),
            family.device(),
        ]
        .map(|it| quote(&it))
    });
    let (mut revocations, mut graces, mut ended_graces) = (0, 0, 0);
    for seed in 0..24 {
        let mut random = Prng::new(seed);
        let mut below = |bound| i64::try_from(random.below(bound)).unwrap();
        let (mut store, mut now) = (open(&vendor), start());
        let (mut added, mut floor, mut is_revoked) = ([Added::default(); 2], 0, false);
        let revoked_at = day(below(60));
        for step in 0..24 {
            let case = format!("seed {seed}, step {step}");
            now += TimeDelta::hours([1, 1, 100, 500][below(4) as usize]);
            let (index, action) = (below(2) as usize, below(5));
            let number =
                [17, 17, 17, 18, 20][below(if step < 6 && action < 2 { 3 } else { 5 }) as usize];
            let levels = set(number, now - TimeDelta::days(below(29)));
            let mut lists = Publication::at(now - TimeDelta::days(below(29)));
            lists.ends += TimeDelta::days(60);
            lists
                .revoked
                .extend((lists.starts > revoked_at).then_some(REVOKED));
            let collateral = spliced(&families[index], &levels, &lists);
            is_revoked |= action < 4 && !lists.revoked.is_empty();
            match action {
                0 | 1 => {
                    let result = store.add(collateral, now);
                    assert_eq!(result.is_ok(), number >= floor, "{case}: {result:?}");
                    if result.is_ok() {
                        let added = &mut added[index];
                        floor = number;
                        added.newest = added.newest.max(Some((number, levels.ends)));
                        added.grace_starts = match added.newest {
                            Some((17, ends)) => Some(ends),
                            _ => added.grace_starts.map(|at| at.min(now)),
                        };
                    }
                }
                2 | 3 => drop(store.offer(collateral.to_json().as_bytes(), now)),
                _ => {
                    let saved = store.save();
                    store = open(&vendor);
                    store.restore(&saved, now).unwrap();
                }
            }
            for ([updated, revoked, lagging], added) in quotes.iter().zip(added) {
                if is_revoked {
                    assert!(judge(&store, revoked, now).is_err(), "{case}");
                    revocations += 1;
                }
                let is_admitted = judge(&store, lagging, now).is_ok();
                let in_force = store.find(lagging).ok().filter(|it| now <= it.ends());
                let in_force = in_force.map(|it| it.evaluation());
                if let Some((number, _)) = added.newest.filter(|(_, ends)| now <= *ends) {
                    assert_eq!(in_force, Some(number.into()), "{case}");
                }
                assert_eq!(
                    judge(&store, updated, now).is_ok(),
                    in_force.is_some(),
                    "{case}"
                );
                let in_grace = added.grace_starts.map(|at| now <= at + GRACE);
                let expected = in_force.is_some_and(|it| it == 17 || in_grace == Some(true));
                assert_eq!(is_admitted, expected, "{case}");
                graces += usize::from(in_force > Some(17) && in_grace == Some(true));
                ended_graces += usize::from(in_force > Some(17) && in_grace == Some(false));
            }
        }
    }
    assert!(
        revocations.min(graces).min(ended_graces) > 20,
        "{revocations} {graces} {ended_graces}"
    );
}

#[test]
fn a_newer_list_alone_revokes_in_every_family() {
    let vendor = Vendor::new();
    let (store, other) = (open(&vendor), vendor.with_family([1; 6]));
    let quote = quote(&other.device_numbered(REVOKED));
    for family in [&vendor, &other] {
        store
            .add(family.publish(&set(17, day(-10))), start())
            .unwrap();
    }
    assert_eq!(judge(&store, &quote, start()), Ok(()));
    let lists = Publication {
        revoked: vec![REVOKED],
        ..Publication::at(start())
    };
    let news = spliced(&vendor, &set(17, day(-10)), &lists);
    assert_eq!(store.add(news, start()), Ok(true));
    assert_eq!(
        judge(&store, &quote, start()),
        Err(Refusal::CertificateRevoked)
    );
}

#[test]
fn a_standard_offer_is_taken_again_when_the_early_set_expires() {
    let vendor = Vendor::new();
    let (store, quote) = (open(&vendor), quote(&vendor.device()));
    let early = vendor.publish(&Publication::early(start())).to_json();
    let standard = vendor.publish(&set(17, day(20))).to_json();
    assert_eq!(store.offer(early.as_bytes(), start()), Ok(true));
    assert!(store.offer(standard.as_bytes(), day(20)).is_err());
    assert!(matches!(
        judge(&store, &quote, day(20)),
        Err(Refusal::OutOfDate(_))
    ));
    assert_eq!(store.offer(standard.as_bytes(), day(31)), Ok(true));
    assert_eq!(judge(&store, &quote, day(31)), Ok(()));
}

#[test]
fn grace_is_not_restarted_by_old_collateral_or_an_edited_file() {
    let vendor = Vendor::new();
    let (store, quote) = (open(&vendor), quote(&vendor.device()));
    store
        .add(vendor.publish(&set(17, start())), start())
        .unwrap();
    store.add(vendor.publish(&set(18, day(1))), day(1)).unwrap();
    assert_eq!(judge(&store, &quote, day(11)), Ok(()));
    // The program adds a recent copy of the old set before it restores its file.
    let restarted = open(&vendor);
    restarted
        .add(vendor.publish(&set(17, day(12))), day(12))
        .unwrap();
    restarted.restore(&store.save(), day(12)).unwrap();
    assert!(matches!(
        judge(&restarted, &quote, day(12)),
        Err(Refusal::OutOfDate(_))
    ));

    let mut edited: Value = serde_json::from_str(&store.save()).unwrap();
    edited["retired"][0][0] = json!(day(100));
    let restarted = open(&vendor);
    restarted.restore(&edited.to_string(), day(41)).unwrap();
    restarted
        .add(vendor.publish(&set(18, day(41))), day(41))
        .unwrap();
    assert!(matches!(
        judge(&restarted, &quote, day(41)),
        Err(Refusal::OutOfDate(_))
    ));
}

#[test]
fn named_levels_are_accepted_without_any_history() {
    let vendor = Vendor::new();
    let early = vendor.publish(&Publication::early(start()));
    let dated = "2024-04-01T00:00:00Z".parse().unwrap();
    let requirements = Requirements::DEFAULT.allow_levels_since(dated, day(5));
    let until = |firmware, now| {
        let quote = quote(&vendor.with_firmware(firmware).device());
        let claims = verify(&quote, &early, &vendor.anchor(), now, &requirements);
        claims.ok().map(|claims| claims.until)
    };
    assert_eq!(until(4, start()), Some(day(5)));
    assert_eq!(until(4, day(6)), None);
    assert_eq!(until(3, start()), None);
    assert_eq!(until(6, day(6)), Some(day(30)));
}

/// Signatures cover neither a list's envelope nor the choice of certificates in a chain.
#[test]
fn no_altered_offer_makes_a_store_refuse_sound_machines() {
    let vendor = Vendor::new();
    let quote = quote(&vendor.device());
    let genuine = parts(&vendor.publish(&set(17, day(1))));
    let mut offers = Vec::new();
    for part in ["pck_crl", "root_ca_crl"] {
        let list = hex::decode(genuine[part].as_str().unwrap()).unwrap();
        // The envelope is the first four bytes, and the algorithm and the signature at the end.
        for at in (0..4).chain(list.len() - 90..list.len() - 60) {
            let (mut offer, mut list) = (genuine.clone(), list.clone());
            list[at] ^= 1;
            offer[part] = json!(hex::encode(list));
            offers.push(offer);
        }
    }
    let foreign = parts(&Vendor::new().publish(&set(17, day(1))));
    for part in ["tcb_info_issuer_chain", "pck_crl_issuer_chain"] {
        let mut offer = genuine.clone();
        let [own, junk] = [&genuine, &foreign].map(|it| it[part].as_str().unwrap());
        offer[part] = json!(own.to_owned() + &junk.repeat(150));
        offers.push(offer);
    }
    for offer in offers {
        let store = open(&vendor);
        // The offer may be taken or refused.
        drop(store.offer(offer.to_string().as_bytes(), day(1)));
        drop(store.offer(genuine.to_string().as_bytes(), day(1)));
        assert_eq!(judge(&store, &quote, day(1)), Ok(()), "{offer}");
        assert!(store.save().len() < 20_000);
    }
}

#[test]
fn offers_do_not_evict_the_programs_collateral() {
    let vendor = Vendor::new();
    let store = open(&vendor);
    store
        .add(vendor.publish(&set(17, day(-20))), start())
        .unwrap();
    for family in 0..=MAX_FAMILIES as u8 {
        let offer = vendor.with_family([family; 6]).publish(&set(17, start()));
        store.offer(offer.to_json().as_bytes(), start()).unwrap();
    }
    assert_eq!(store.all().len(), MAX_FAMILIES);
    assert_eq!(judge(&store, &quote(&vendor.device()), start()), Ok(()));
}

#[test]
fn a_store_that_version_0_5_saved_is_restored() {
    let vendor = Vendor::restore(include_str!("../data/store-0.5-vendor.json")).unwrap();
    let store = open(&vendor);
    store
        .restore(include_str!("../data/store-0.5.json"), start())
        .unwrap();
    assert_eq!(judge(&store, &quote(&vendor.device()), start()), Ok(()));
    let revoked = judge(&store, &quote(&vendor.device_numbered(REVOKED)), start());
    assert_eq!(revoked, Err(Refusal::CertificateRevoked));
    assert!(store.add(vendor.publish(&set(17, day(1))), day(1)).is_err());
    assert_eq!(
        store.add(vendor.publish(&set(18, day(2))), day(2)),
        Ok(true)
    );
}

#[test]
fn bundles_are_read_and_other_files_are_named() {
    let vendor = Vendor::new();
    let all = [[1; 6], [2; 6]].map(|family| vendor.with_family(family).publish(&set(17, start())));
    let [first, second] = all.each_ref().map(parts);
    let answer = |parts: &Value, name: &str, field: &str| {
        let content: Value = serde_json::from_str(parts[field].as_str().unwrap()).unwrap();
        json!({ name: content, "signature": parts[format!("{field}_signature")] })
    };
    let levels = |parts| answer(parts, "tcbInfo", "tcb_info");
    let chain = |name: &str| {
        first[name]
            .as_str()
            .unwrap()
            .replace(' ', "%20")
            .replace('\n', "%0A")
    };
    let bundle = json!({ "collaterals": {
        "tcbinfos": [
            { "fmspc": "010101010101", "tdx_tcbinfo": levels(&first) },
            { "fmspc": "030303030303", "sgx_tcbinfo": {}, "tdx_tcbinfo": null },
            { "fmspc": "020202020202", "tdx_tcbinfo": levels(&second) },
        ],
        "pckcacrl": { "platformCrl": first["pck_crl"] },
        "tdqeidentity": answer(&first, "enclaveIdentity", "qe_identity").to_string(),
        "rootcacrl": first["root_ca_crl"],
        "certificates": {
            "SGX-PCK-Certificate-Issuer-Chain": { "PLATFORM": chain("pck_crl_issuer_chain") },
            "TCB-Info-Issuer-Chain": chain("tcb_info_issuer_chain"),
            "SGX-Enclave-Identity-Issuer-Chain": chain("qe_identity_issuer_chain"),
        },
    }});
    let pretty = format!("\u{feff}{bundle:#}\n").replace('\n', "\r\n");
    for json in [
        bundle.to_string(),
        pretty,
        json!([first, second]).to_string(),
    ] {
        let store = open(&vendor);
        for one in Collateral::all_from_json(json.as_bytes()).unwrap() {
            store.add(one, start()).unwrap();
        }
        let quote = quote(&vendor.with_family([2; 6]).device());
        assert_eq!(
            (store.all().len(), judge(&store, &quote, start())),
            (2, Ok(()))
        );
    }
    let marked = format!("\u{feff}{bundle}");
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
        assert_eq!(Collateral::all_from_json(&utf16).unwrap().len(), 2);
    }
    for (json, named) in [
        (bundle.to_string().into_bytes(), "2 families"),
        (
            levels(&first).to_string().into(),
            "one answer of Intel's service",
        ),
        (open(&vendor).save().into(), "a saved store"),
        (
            br#"{"collaterals": {}}"#.into(),
            "lacks the field `certificates`",
        ),
        (b"\xff\xfe{\0}".into(), "invalid character encoding"),
        (b"[]".into(), "no collateral for TDX"),
    ] {
        let why = Collateral::from_json(&json).unwrap_err().to_string();
        assert!(why.contains(named), "{why}");
    }
}

#[test]
fn only_a_name_or_a_predecessor_changes_how_a_policy_is_signed() {
    let simple = || Tdx::new().require_mrtd([1; 48]);
    let requirements = Requirements::DEFAULT.allow_out_of_date_for(TimeDelta::days(30));
    let elaborate = || {
        Tdx::new()
            .require_rtmr1([1; 48])
            .allow_variant(MeasurementsCriteria::new().require_rtmr2(Measurement::new([2; 48])))
            .deny_processor("ab")
            .with_requirements(requirements.clone().allow_performance_counters())
    };
    // Version 0.5 gave these signatures.
    let signed = |policy: Tdx| hex::encode(policy.signature().as_bytes());
    assert_eq!(
        signed(simple()),
        "fce554f2063c5ec6aa9ea57d51144f0fbe5aebdbec168ed0f854c4d032d58ab6"
    );
    assert_eq!(
        signed(elaborate()),
        "15dccfcf75e14cf845dd85dfbc7460740e44a92f0fbf32ee0c30942b7cf2e4b0"
    );
    for waive in [
        Tdx::allow_unnamed_stages,
        Tdx::allow_any_rtmr0,
        Tdx::allow_provided_keys,
    ] {
        assert_eq!(signed(waive(simple())), signed(simple()));
        assert_eq!(signed(waive(elaborate())), signed(elaborate()));
    }
    assert_eq!(signed(simple().named("a")), signed(elaborate().named("a")));
    assert_eq!(signed(elaborate().succeeding(simple())), signed(simple()));

    let test = || open(&Vendor::new());
    let allowing = |requirements| simple().with_requirements(requirements);
    let mut all = [
        simple(),
        simple().named("a"),
        simple().named("b"),
        simple().named("a").with_collateral(test()),
        simple().succeeding(simple()).with_collateral(test()),
        allowing(Requirements::DEFAULT.allow_service_guest()),
        allowing(Requirements::DEFAULT.allow_levels_since(start(), day(1))),
    ]
    .map(signed);
    all.sort();
    assert!(all.windows(2).all(|pair| pair[0] != pair[1]));
}
