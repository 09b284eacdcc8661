//! Manifests as people save them, and as attackers change them.

use {
    super::{World, images},
    crate::support::{isolated, start_node, succeeds, until, within},
    chrono::{TimeDelta, Utc},
    mosaik::{
        SecretKey,
        discovery::PeerEntry,
        tickets::Ticket,
        zones::{
            Corridor, JoinError, MAX_MANIFEST, Manifest, ManifestError, Owner, OwnerError,
            OwnerSecret, Zone,
        },
    },
    std::time::Duration,
};

#[tokio::test]
async fn a_manifest_survives_being_saved_by_any_editor() {
    let world = World::new().await;
    let manifest = world.sign(&world.zone("Tresor für Aufträge"), 1, images(&[7]));
    let json = manifest.to_json();
    let windows = format!("\u{feff}{}\r\n\r\n", json.replace('\n', "\r\n"));
    let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let sorted = serde_json::from_str::<serde_json::Value>(&json)
        .expect("JSON")
        .to_string();
    for saved in [windows.as_bytes(), &wide, sorted.as_bytes()] {
        assert_eq!(Manifest::parse(saved).as_ref(), Ok(&manifest));
    }
    let key = format!("\u{feff} {}\r\n", world.secret.reveal().to_uppercase());
    assert_eq!(
        key.parse::<OwnerSecret>().map(|it| it.public()),
        Ok(world.secret.public())
    );
    assert!(!format!("{:?}", world.secret).contains(&world.secret.reveal()));
}

/// `mosaik zone sign` of that release wrote the fixture.
#[test]
fn manifests_keep_their_released_form_with_and_without_rtmr0() {
    let released = include_str!("../fixtures/manifest-e3556a92.json");
    let manifest = Manifest::parse(released.as_bytes()).expect("valid");
    assert!(manifest.to_json().lines().eq(released.lines()));
    let omitted = &manifest.rules().images[0];
    let opted_out = omitted.clone().with_any_rtmr0();
    assert_eq!(opted_out, *omitted);
    assert_eq!(serde_json::json!(opted_out), serde_json::json!(omitted));
}

// Guarantees: A1
#[tokio::test(flavor = "multi_thread")]
async fn a_pinned_rtmr0_refuses_other_machines() {
    let world = World::new().await;
    let (zone, mut rules) = (world.zone("vault"), images(&[7]));
    rules.images[0] = rules.images[0].clone().with_rtmr0([0; 48].into());
    let _guests = world
        .found(&zone, &world.sign(&zone, 1, rules), 7, &[None])
        .await;
    let joining = world.try_join(&zone, world.device(7).with_rtmr(0, [0xab; 48]), None);
    let error = within("it is refused", joining)
        .await
        .err()
        .expect("refused");
    assert!(error.to_string().contains("RTMR0 abab"), "{error}");
}

// Guarantees: A1
#[tokio::test]
async fn no_change_to_a_manifest_goes_unnoticed() {
    let world = World::new().await;
    let zone = world.zone("vault");
    let rules = images(&[7]).revoke(format!("processor {}", "ab".repeat(16)));
    let manifest = world.sign(
        &zone,
        1,
        rules.with_corridor(&Corridor::new("way", [zone.clone()])),
    );
    let (json, mut forged) = (manifest.to_json().into_bytes(), 0);
    for at in 0..json.len() {
        let mut changed = json.clone();
        changed[at] ^= 1;
        match Manifest::parse(&changed) {
            Err(ManifestError::Forged) => forged += 1,
            Err(ManifestError::Malformed(_)) => {}
            other => panic!("byte {at}: {other:?}"),
        }
    }
    assert!(forged > 400, "{forged}");
    let long = vec![b' '; MAX_MANIFEST + 1];
    assert_eq!(
        Manifest::parse(&long),
        Err(ManifestError::TooLarge(long.len()))
    );
}

// Guarantees: A1
#[tokio::test]
async fn expired_foreign_and_outdated_manifests_are_refused() {
    let world = World::new().await;
    let (zone, stranger, now) = (world.zone("vault"), OwnerSecret::generate(), Utc::now());
    let sign = |zone: &Zone, secret, days| {
        Manifest::sign(zone, secret, 9, now + TimeDelta::days(days), images(&[7]))
    };
    assert_eq!(sign(&zone, &stranger, 1), Err(ManifestError::Forged));
    let refusal = async |manifest: Result<Manifest, _>| {
        let joining = zone.join(&world.network, manifest.expect("signed"));
        match within(
            "it is refused",
            joining.with_source(world.device(7)).into_future(),
        )
        .await
        {
            Err(JoinError::Manifest(why)) => why,
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(
        refusal(sign(&zone, &world.secret, -1)).await,
        ManifestError::Expired(_)
    ));
    let of_stranger =
        Zone::new("vault", stranger.public()).with_collateral(world.collateral.clone());
    let trusting_intel = Zone::new("vault", world.secret.public());
    for (other, secret) in [
        (world.zone("other"), &world.secret),
        (trusting_intel, &world.secret),
        (of_stranger, &stranger),
    ] {
        assert!(matches!(
            refusal(sign(&other, secret, 1)).await,
            ManifestError::Foreign { .. }
        ));
    }

    let newest = world.sign(&zone, 2, images(&[7]));
    let wrong = Owner::new(&world.network, &zone, stranger, newest.clone());
    assert!(matches!(wrong, Err(OwnerError::WrongKey)));
    let guests = world.found(&zone, &newest, 7, &[None]).await;
    for version in [1, 2] {
        let older = world.sign(&zone, version, images(&[7, 8]));
        let published = world.owner(&zone, &older).publish().await;
        let outdated = ManifestError::Outdated { version, newest: 2 };
        assert!(
            matches!(&published, Err(OwnerError::Manifest(why)) if *why == outdated),
            "{published:?}"
        );
        // A host that starts an evicted image with the old manifest gains nothing either.
        let parent = world.outsider().await;
        let joining = zone
            .join(&parent, older.clone())
            .with_source(world.device(8));
        if version == 1 {
            let joined = within("it is refused", joining.into_future()).await;
            assert!(
                matches!(joined, Err(JoinError::NotAdmitted { version: 2, .. })),
                "{joined:?}"
            );
        }
    }
    assert_eq!(guests[0].manifest(), newest);
}

#[tokio::test]
async fn a_parent_whose_key_the_host_may_know_is_refused() {
    let world = World::new().await;
    let (id, directory) = (*world.network.network_id(), testkit::TempDir::new("parent"));
    let builders = [
        isolated(id).with_secret_key(SecretKey::generate()),
        isolated(id).with_data_dir(directory.path()),
    ];
    for builder in builders {
        let parent = start_node(builder).await;
        let joined = world
            .zone("vault")
            .join(&parent, None)
            .with_source(world.device(7))
            .await;
        assert!(matches!(joined, Err(JoinError::ParentKey)), "{joined:?}");
    }
}

// Guarantees: A1
#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_with_an_old_manifest_hinders_neither_guests_nor_the_owner() {
    let world = World::new().await;
    let (zone, stranger) = (world.zone("vault"), world.outsider().await);
    let (old, id) = (world.sign(&zone, 1, images(&[7])), zone.id());
    let discovery = stranger.discovery();
    discovery.add_ticket(Ticket::new(id.derive("manifest"), old.to_json().into()));
    discovery.add_tags([id, id.derive("member")]);
    let meddling = async {
        loop {
            discovery.add_tags(id.derive("guest"));
            tokio::time::sleep(Duration::from_millis(400)).await;
            discovery.remove_tags(id.derive("guest"));
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
    };
    let owning = async {
        let founding = async {
            // The guest publishes the old manifest once it has taken it.
            let knows = |peer: &PeerEntry| peer.tickets_of(id.derive("manifest")).count() > 0;
            until("the guest has it", || {
                discovery.catalog().peers().any(knows)
            })
            .await;
            let owner = world.owner(&zone, &world.sign(&zone, 2, images(&[8])));
            succeeds("it is founded", owner.found()).await;
        };
        let (guest, ()) = tokio::join!(world.join(&zone, 8, None), founding);
        let owner = world.owner(&zone, &world.sign(&zone, 3, images(&[8])));
        succeeds("it is published", owner.publish()).await;
        guest.manifest().version()
    };
    tokio::select! {
        () = meddling => {}
        version = owning => assert_eq!(version, 3),
    }
}
