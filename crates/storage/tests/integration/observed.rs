//! Tests the observer callback for a store's syncs.

use {
    crate::common::{GROUP, batch, entry},
    mosaik_storage::{DiskStore, Incarnation, LogStore, SyncObserver},
    std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    testkit::TempDir,
};

#[test]
fn observer_sees_a_sync_before_each_acknowledgement() {
    let directory = TempDir::new("observed");
    let syncs = Arc::new(AtomicU64::new(0));
    let observer: SyncObserver = {
        let syncs = Arc::clone(&syncs);
        Arc::new(move |_| {
            syncs.fetch_add(1, Ordering::SeqCst);
        })
    };
    let mut store = DiskStore::open_observed(directory.path(), &observer).expect("opens");
    store.open(GROUP, Incarnation(1)).expect("opens");
    for index in 1..=5 {
        let before = syncs.load(Ordering::SeqCst);
        store.write(batch().append([entry(index)])).expect("writes");
        assert!(syncs.load(Ordering::SeqCst) > before, "write {index}");
    }
    let held = store.entries(GROUP, 0..=u64::MAX, usize::MAX);
    assert_eq!(held.expect("read").len(), 5);
}
