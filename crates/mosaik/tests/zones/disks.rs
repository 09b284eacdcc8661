//! Data directories that the host has changed, and recovery from them.

use {
    super::{Guest, Notes, Vendor, World, images},
    crate::support::{data_dirs, on_disk, succeeds, unpacked, until, within},
    mosaik::zones::{JoinError, OwnerError},
    mosaik_storage::{DiskStore, LogStore, WriteBatch},
    std::fs,
    testkit::TempDir,
};

const MARKER: &str = "MARKER-51d0";

fn shows_marker(directory: &TempDir) -> bool {
    let mut files = fs::read_dir(directory.path())
        .expect("listed")
        .map(|it| it.expect("listed").path());
    files.any(|file| {
        file.is_file() && String::from_utf8_lossy(&fs::read(file).expect("read")).contains(MARKER)
    })
}

// Guarantees: A2, A3
#[tokio::test(flavor = "multi_thread")]
async fn snapshots_under_several_secrets_are_unreadable_and_recoverable() {
    let (world, [directory]) = (World::new().await, data_dirs());
    let zone = world.zone("vault");
    let guest = world
        .found(
            &zone,
            &world.sign(&zone, 1, images(&[7])),
            7,
            &[Some(&directory)],
        )
        .await
        .remove(0);
    let (notes, mut count) = (guest.notes().await, 0);
    while notes.status().snapshot.is_zero() {
        succeeds("it is stored", notes.insert(count, MARKER.repeat(10_000))).await;
        count += 1;
    }
    let second = world.sign(&zone, 2, images(&[7]));
    succeeds("it is published", world.owner(&zone, &second).publish()).await;
    until("the secret is rotated", || guest.secret_number() == 2).await;
    succeeds("it is stored", notes.insert(count, MARKER.to_owned())).await;
    guest.close().await;
    assert!(!shows_marker(&directory));

    let owner = world.owner(&zone, &second);
    let restarted = async {
        let guest = world.join(&zone, 7, Some(&directory)).await;
        (guest.notes().await, guest)
    };
    let ((notes, guest), ()) =
        tokio::join!(restarted, succeeds("it is recovered", owner.recover()));
    assert_eq!(
        (notes.len(), guest.secret_number()),
        (count as usize + 1, 3)
    );
    assert_eq!(notes.get(&0), Some(MARKER.repeat(10_000)));
}

// Guarantees: A2
#[tokio::test(flavor = "multi_thread")]
async fn an_altered_foreign_or_plain_directory_is_refused_and_left_alone() {
    let (world, [altered, foreign, plain]) = (World::new().await, data_dirs());
    let [zone, other] = ["vault", "other"].map(|name| world.zone(name));
    let manifests = [&zone, &other].map(|zone| world.sign(zone, 1, images(&[7])));
    let (vault_disks, other_disks) = ([Some(&altered), None], [Some(&foreign)]);
    let (mut guests, mut others) = tokio::join!(
        world.found(&zone, &manifests[0], 7, &vault_disks),
        world.found(&other, &manifests[1], 7, &other_disks),
    );
    for guest in [guests.remove(0), others.remove(0)] {
        let notes = guest.notes().await;
        succeeds("it is stored", notes.insert(1, MARKER.to_owned())).await;
        guest.close().await;
    }
    let ordinary = on_disk(*guests[0].network_id(), plain.path(), None).await;
    let notes = Notes::writer(&ordinary, "notes");
    within("the map is online", notes.when().online()).await;
    succeeds("it is stored", notes.insert(1, MARKER.to_owned())).await;
    ordinary.close().await;
    assert!(
        shows_marker(&plain),
        "the search finds what is not encrypted"
    );

    // The host rewrites an entry through the store itself, so that all checksums are right.
    let mut store = DiskStore::open(altered.path()).expect("opened");
    let group = store.groups().expect("listed")[0];
    let last = store
        .load(group)
        .expect("loaded")
        .expect("there")
        .last
        .index;
    let mut entry = store
        .entries(group, last..=last, 0)
        .expect("read")
        .remove(0);
    let mut payload = entry.payload.to_vec();
    payload[40] ^= 1;
    entry.payload = payload.into();
    store
        .write(WriteBatch::new(group).truncate_from(last).append([entry]))
        .expect("written");
    drop(store);

    for (directory, why) in [
        (altered, "was altered or belongs"),
        (foreign, "belongs to another zone"),
        (plain, "not encrypted"),
    ] {
        let keyring = || fs::read(directory.file("keyring")).ok();
        let before = keyring();
        let joining = world.try_join(&zone, world.device(7), Some(directory.path()));
        let error = within("it is refused", joining).await.err();
        assert!(
            matches!(&error, Some(it @ (JoinError::Tampered(_) | JoinError::UnknownSecret)) if it.to_string().contains(why)),
            "{error:?}"
        );
        assert_eq!(keyring(), before);
    }
}

// Guarantees: A3
#[tokio::test(flavor = "multi_thread")]
async fn recovery_from_too_few_disks_needs_force() {
    let (world, directories) = (World::new().await, data_dirs::<3>());
    let zone = world.zone("vault");
    let manifest = world.sign(&zone, 1, images(&[7]));
    let guests = world
        .found(&zone, &manifest, 7, &directories.each_ref().map(Some))
        .await;
    let notes = futures::future::join_all(guests.iter().map(Guest::notes)).await;
    until("all vote", || guests.iter().all(|it| it.can_lose() == 1)).await;
    let second = world.sign(&zone, 2, images(&[7]));
    succeeds("it is published", world.owner(&zone, &second).publish()).await;
    until("it is backed up", || {
        guests.iter().all(|it| it.secret_number() == 2)
    })
    .await;
    succeeds("it is stored", notes[0].insert(1, "early".to_owned())).await;
    for guest in guests {
        guest.close().await;
    }

    // Only the disk that left first comes back, beside a blank one.
    let owner = world.owner(&zone, &second).with_guests(2);
    let open = async |directory| {
        let guest = world.join(&zone, 7, directory).await;
        (Notes::writer(&guest, "notes"), guest)
    };
    let recovery = async {
        let outcome = owner.recover().await;
        assert!(
            matches!(outcome, Err(OwnerError::TooFewDisks { found: ..=1, .. })),
            "{outcome:?}"
        );
        succeeds("it is forced", owner.force(true).recover()).await;
    };
    let (_old, blank, ()) = tokio::join!(open(Some(&directories[0])), open(None), recovery);
    until("the old state is back", || blank.0.get(&1).is_some()).await;
}

// Guarantees: A3
#[tokio::test(flavor = "multi_thread")]
async fn a_keyring_of_another_zone_starts_nothing() {
    let (world, [directory]) = (World::new().await, data_dirs());
    let [zone, other] = ["vault", "other"].map(|name| world.zone(name));
    let guests = world
        .found(
            &other,
            &world.sign(&other, 1, images(&[7])),
            7,
            &[Some(&directory)],
        )
        .await;
    for guest in guests {
        guest.close().await;
    }
    let owner = world.owner(&zone, &world.sign(&zone, 1, images(&[7])));
    let outcome = tokio::select! {
        _ = world.join(&zone, 7, Some(&directory)) => panic!("the guest has joined"),
        outcome = owner.recover() => outcome,
    };
    assert!(
        matches!(outcome, Err(OwnerError::NoKeyring { rejected: 1 })),
        "{outcome:?}"
    );
}

/// `e3556a92` wrote the fixture with the steps of this file's first test: one note under each of two
/// secrets. The files `owner` and `vendor` were added, because the zone's id depends on both.
#[tokio::test(flavor = "multi_thread")]
async fn a_released_zone_is_recovered_whole() {
    let directory = unpacked("zone-e3556a92.tgz");
    let read = |name| fs::read_to_string(directory.file(name)).unwrap();
    let mut world = World::of(Vendor::restore(&read("vendor")).unwrap(), "kept".into()).await;
    world.secret = read("owner").parse().unwrap();
    let zone = world.zone("vault");
    let owner = world.owner(&zone, &world.sign(&zone, 3, images(&[7])));
    let restarted = async {
        let guest = world.join(&zone, 7, Some(&directory)).await;
        (guest.notes().await, guest)
    };
    let ((notes, _guest), ()) = tokio::join!(
        restarted,
        succeeds("the zone is recovered", owner.recover())
    );
    assert_eq!(
        (notes.get(&0), notes.get(&1)),
        (Some("first".into()), Some("second".into()))
    );
}
