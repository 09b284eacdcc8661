//! Groups in a zone exist once, whichever members open them.

use {
    super::{Notes, World, images},
    crate::support::{data_dirs, succeeds, until, within},
    mosaik::{collections::Lock, groups::ManageError, zones::OwnerError},
};

// Guarantees: A3
#[tokio::test(flavor = "multi_thread")]
async fn a_map_whose_members_are_away_does_not_start_empty() {
    let (world, directories) = (World::new().await, data_dirs::<2>());
    let zone = world.zone("vault");
    let manifest = world.sign(&zone, 1, images(&[7]));
    let guests = world
        .found(&zone, &manifest, 7, &directories.each_ref().map(Some))
        .await;
    let notes = guests[0].notes().await;
    succeeds("it is stored", notes.insert(1, "kept".to_owned())).await;
    let offline = notes.when().offline();
    drop(notes);
    within("the member has left", offline).await;

    let other = Notes::writer(&guests[1], "notes");
    let stall = within("the map stalls", other.when().stalled()).await;
    assert!(stall.to_string().contains("mosaik zone recover"), "{stall}");
    assert_eq!(other.recover().await, Err(ManageError::OwnerOnly));
    let _reopened = guests[0].notes().await;
    until("the data arrives", || other.get(&1).is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_can_take_a_lock_one_after_another() {
    let (world, [directory]) = (World::new().await, data_dirs());
    let zone = world.zone("vault");
    let guests = world
        .found(
            &zone,
            &world.sign(&zone, 1, images(&[7])),
            7,
            &[Some(&directory), None],
        )
        .await;
    for guest in guests.iter().cycle().take(3) {
        let lock = Lock::new(guest, "printer");
        within("the lock is online", lock.when().online()).await;
        let guard = succeeds("it is acquired", lock.acquire()).await;
        succeeds("it is released", guard.release()).await;
    }
}

// Guarantees: A3
#[tokio::test(flavor = "multi_thread")]
async fn a_map_whose_disk_is_missing_starts_empty_only_by_force() {
    let (world, directories) = (World::new().await, data_dirs::<2>());
    let zone = world.zone("vault");
    let manifest = world.sign(&zone, 1, images(&[7]));
    let mut guests = world
        .found(&zone, &manifest, 7, &directories.each_ref().map(Some))
        .await;
    let notes = guests[0].notes().await;
    succeeds("it is stored", notes.insert(1, "lost".to_owned())).await;
    guests.remove(0).close().await;

    let (other, owner) = (
        Notes::writer(&guests[0], "notes"),
        world.owner(&zone, &manifest),
    );
    let outcome = owner.recover().await;
    assert!(
        matches!(&outcome, Err(OwnerError::Incomplete(groups)) if groups[..] == [*other.group_id()]),
        "{outcome:?}"
    );
    assert!(other.status().leader.is_none());
    succeeds("it is forced", owner.force(true).recover()).await;
    assert_eq!(succeeds("it is read", other.get_strong(&1)).await, None);
}
