//! Who gets into a zone, and how upgrades and evictions change that.

use {
    super::{Guest, Notes, World, images, wait_for_voters},
    crate::support::{
        data_dirs, knowing, lossless_producer, named_consumer, named_producer, start_node,
        succeeds, until, within,
    },
    chrono::{TimeDelta, Utc},
    futures::{SinkExt, StreamExt},
    mosaik::{
        PeerId, SecretKey,
        streams::consumer::ConsumerEvent,
        tdx::NetworkTdxExt,
        tee::testing::Publication,
        zones::{Grace, GuestState, JoinError, Manifest, OwnerError},
    },
    std::time::{Duration, Instant},
};

// Guarantees: A1
#[tokio::test(flavor = "multi_thread")]
async fn an_unlisted_image_gets_nothing_even_at_a_known_address() {
    let world = World::new().await;
    let zone = world.zone("vault");
    let guests = world
        .found(&zone, &world.sign(&zone, 1, images(&[7])), 7, &[None, None])
        .await;
    let joined = within(
        "it is refused",
        world.try_join(&zone, world.device(8), None),
    )
    .await;
    assert!(matches!(
        joined.err(),
        Some(JoinError::NotAdmitted { version: 1, .. })
    ));

    // These run their own programs, which check nothing: another image, and the right image with a
    // key that the host supplied.
    let mut secrets = named_producer::<u32>(&guests[0], "secrets");
    let mut intruders = Vec::new();
    for (program, is_generated) in [(8, true), (7, false)] {
        let mut builder = knowing(*guests[0].network_id(), guests[0].local().addr());
        if !is_generated {
            builder = builder.with_secret_key(SecretKey::generate());
        }
        let network = start_node(builder).await;
        let tdx = network.tdx().with_source(world.device(program));
        tdx.install_own_ticket().expect("installed");
        let consumer = named_consumer::<u32>(&network, "secrets");
        let mut events = consumer.events();
        network.discovery().feed(guests[0].discovery().me());
        let event = within("it has tried", events.next()).await;
        assert!(
            !matches!(event, Some(ConsumerEvent::Connected { .. })),
            "{event:?}"
        );
        intruders.push((consumer, network));
    }
    let mut member = named_consumer::<u32>(&guests[1], "secrets");
    succeeds("it is sent", secrets.send(1)).await;
    assert_eq!(within("it arrives", member.recv()).await, Some(1));
    assert_eq!(secrets.consumers().count(), 1);
    for (mut consumer, network) in intruders {
        assert!(consumer.try_recv().is_err());
        assert!(
            guests[0]
                .discovery()
                .catalog()
                .get(&network.local().id())
                .is_none()
        );
    }
}

// Guarantees: A1
#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_upgrade_keeps_the_data() {
    let (world, directories) = (World::new().await, data_dirs::<3>());
    let zone = world.zone("vault");
    let first = world.sign(&zone, 1, images(&[7]));
    let guests = world
        .found(&zone, &first, 7, &directories.each_ref().map(Some))
        .await;
    let notes = futures::future::join_all(guests.iter().map(Guest::notes)).await;
    let mut members: Vec<_> = guests.into_iter().zip(notes).collect();
    until("all vote", || {
        members.iter().all(|(it, _)| it.can_lose() == 1)
    })
    .await;

    let only_new = world.sign(&zone, 3, images(&[8]));
    let too_early = world.owner(&zone, &only_new).publish().await;
    assert!(
        matches!(
            too_early,
            Err(OwnerError::EvictsMajority {
                evicted: 3,
                members: 3
            })
        ),
        "{too_early:?}"
    );
    let both = world.sign(&zone, 2, images(&[7, 8]));
    succeeds("both are allowed", world.owner(&zone, &both).publish()).await;
    for (step, directory) in (0..).zip(&directories) {
        let (old, notes) = members.remove(0);
        succeeds("it is stored", notes.insert(step, "kept".to_owned())).await;
        old.close().await;
        let new = world.join(&zone, 8, Some(directory)).await;
        let notes = new.notes().await;
        until("it votes", || new.can_lose() == 1).await;
        members.push((new, notes));
    }
    let owner = world.owner(&zone, &only_new);
    succeeds("the old image is removed", owner.publish()).await;
    for (guest, notes) in &members {
        until("the secret is rotated", || guest.secret_number() == 3).await;
        until("all vote", || guest.can_lose() == 1).await;
        for step in 0..3 {
            assert_eq!(
                succeeds("it is read", notes.get_strong(&step))
                    .await
                    .as_deref(),
                Some("kept")
            );
        }
    }
    let status = succeeds("the guests are listed", owner.status()).await;
    let healthy = GuestState::Member {
        secret_number: 3,
        groups: 2,
        stalled: 0,
        can_lose: 1,
    };
    assert!(
        status.len() == 3 && status.iter().all(|it| it.state == healthy),
        "{status:?}"
    );
}

// Guarantees: A1
#[tokio::test(flavor = "multi_thread")]
async fn timed_an_eviction_disconnects_within_five_seconds_and_rotates_the_secret() {
    let world = World::new().await;
    let zone = world.zone("vault");
    let first = world.sign(&zone, 1, images(&[7, 8]));
    let guests = world.found(&zone, &first, 7, &[None, None, None]).await;
    let device = world.device(7);
    let revocation = format!("processor {:032x}", device.serial());
    let evicted = [
        world.join(&zone, 8, None).await,
        succeeds("it joins", world.try_join(&zone, device, None)).await,
    ];
    let mut secrets = lossless_producer::<u32>(&guests[0]);
    let [mut kept, mut lost @ ..] =
        [&guests[1], &evicted[0], &evicted[1]].map(|it| it.streams().consume::<u32>());
    until("all have subscribed", || secrets.consumers().count() == 3).await;
    let notes = guests[0].notes().await;
    let copies = [evicted[0].notes().await, evicted[1].notes().await];
    let others = [guests[1].notes().await, guests[2].notes().await];
    wait_for_voters(&notes, 5).await;

    // The evicted programs keep running, as a compromised one would.
    let owner = world.owner(
        &zone,
        &world.sign(&zone, 2, images(&[7]).revoke(revocation)),
    );
    let disconnection = async {
        until("the manifest arrives", || {
            guests.iter().any(|it| it.manifest().version() == 2)
        })
        .await;
        let since = Instant::now();
        // Anyone may connect and ask for a node's entry, so a bare connection shows nothing.
        let is_evicted = |peer: &PeerId| evicted.iter().any(|it| it.local().id() == *peer);
        let knows = |guest: &Guest| {
            guest
                .discovery()
                .catalog()
                .peers()
                .any(|it| is_evicted(it.id()))
        };
        until("they leave the catalogs", || !guests.iter().any(knows)).await;
        until("they leave the stream", || secrets.consumers().count() == 1).await;
        let is_cut_off = |copy: &Notes| copy.status().leader.is_none_or(|it| is_evicted(&it));
        until("they leave the map", || copies.iter().all(is_cut_off)).await;
        since.elapsed()
    };
    let ((), took) = tokio::join!(succeeds("it is published", owner.publish()), disconnection);
    assert!(took < Duration::from_secs(5), "{took:?}");

    until("the secret is rotated", || {
        guests.iter().all(|it| it.secret_number() == 2)
    })
    .await;
    succeeds("it is sent", secrets.send(1)).await;
    assert_eq!(within("it arrives", kept.recv()).await, Some(1));
    within("it is stored", async {
        while notes.insert(1, "new".to_owned()).await.is_err() {}
    })
    .await;
    until("it is replicated", || {
        others.iter().all(|it| it.contains_key(&1))
    })
    .await;
    for ((guest, consumer), copy) in evicted.iter().zip(&mut lost).zip(copies) {
        within("it learns of its eviction", guest.evicted()).await;
        assert!(guest.secret_number() == 1 && consumer.try_recv().is_err() && copy.is_empty());
    }
}

// Guarantees: A1
#[tokio::test(flavor = "multi_thread")]
async fn an_expired_manifest_stops_the_zone_until_a_new_one_arrives() {
    let world = World::new().await;
    let zone = world.zone("vault");
    let guests = world
        .found(
            &zone,
            &world.sign(&zone, 1, images(&[7])),
            7,
            &[None, None, None],
        )
        .await;
    let notes = futures::future::join_all(guests.iter().map(Guest::notes)).await;
    wait_for_voters(&notes[0], 3).await;
    succeeds("it is stored", notes[0].insert(0, "before".to_owned())).await;
    let expires = Utc::now() + TimeDelta::seconds(6);
    let brief = Manifest::sign(&zone, &world.secret, 2, expires, images(&[7])).expect("signed");
    succeeds("it is published", world.owner(&zone, &brief).publish()).await;
    until("the members part", || {
        guests
            .iter()
            .all(|it| it.discovery().catalog().peers_count() == 0)
    })
    .await;
    // A member rechecks its catalog, its connections and its own ticket independently.
    within("the map stops", async {
        while notes[0].get_strong(&0).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    assert!(notes[0].insert(1, "refused".to_owned()).await.is_err());

    let renewed = world.sign(&zone, 3, images(&[7]));
    succeeds("it is published", world.owner(&zone, &renewed).publish()).await;
    let read = within("the zone resumes", async {
        loop {
            match notes[1].get_strong(&0).await {
                Ok(note) => break note,
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    });
    assert_eq!(read.await.as_deref(), Some("before"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_without_updates_joins_only_within_the_manifests_grace_period() {
    let (world, now) = (World::new().await, Utc::now());
    let stricter = world.vendor.publish(&Publication::early(now));
    assert_eq!(world.collateral.add(stricter, now), Ok(true));
    let (zone, mut rules) = (world.zone("vault"), images(&[7]));
    let strict = world.owner(&zone, &world.sign(&zone, 1, rules.clone()));
    rules.grace = Some(Grace {
        levels_since: now - TimeDelta::days(3_650),
        until: now + TimeDelta::days(1),
    });
    let founding = async {
        let guests = succeeds("the guest is listed", strict.status()).await;
        assert!(
            matches!(&guests[0].state, GuestState::Refused(why) if why.contains("update")),
            "{guests:?}"
        );
        succeeds(
            "it is founded",
            world.owner(&zone, &world.sign(&zone, 2, rules)).found(),
        )
        .await;
    };
    tokio::join!(world.join(&zone, 7, None), founding);
}
