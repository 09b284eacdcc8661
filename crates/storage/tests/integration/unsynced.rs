//! Tests reopening a store after a failed sync.

use {
    crate::common::GROUP,
    mosaik_storage::{DiskStore, Entry, FileMedium, LogStore, Medium, WriteBatch},
    testkit::TempDir,
};

// Guarantees: G6
#[test]
fn unsynced_data_is_rewritten_on_open() {
    let directory = TempDir::new("unsynced");
    let mut store = DiskStore::open(directory.path()).expect("opened");
    let entry = Entry {
        index: 1,
        term: 1,
        payload: "entry".into(),
    };
    let batch = WriteBatch::new(GROUP).create(mosaik_storage::Incarnation(1));
    store.write(batch.append([entry.clone()])).expect("written");
    drop(store);
    let mark = directory.file("unsynced");
    assert!(!mark.exists());
    // `/dev/null` accepts writes, but fails to sync.
    let device = directory.file("device");
    std::os::unix::fs::symlink("/dev/null", &device).expect("linked");
    let mode = || device.metadata().expect("the device exists").permissions();
    let shared = mode();
    let medium = FileMedium::open(&device, false).expect("opened");
    assert_eq!(mode(), shared);
    medium.sync().expect_err("the sync fails");
    assert!(mark.exists(), "a marker records the failed sync");
    drop(medium);
    let before = std::fs::metadata(directory.file("journal-1")).expect("there");
    let mut store = DiskStore::open(directory.path()).expect("opened");
    let after = std::fs::metadata(directory.file("journal-1")).expect("there");
    let modified = |of: std::fs::Metadata| of.modified().expect("known");
    assert!(
        modified(after) > modified(before),
        "the journal is rewritten"
    );
    assert!(!mark.exists());
    assert_eq!(store.entries(GROUP, 1..=1, 1_000), Ok(vec![entry]));
}
