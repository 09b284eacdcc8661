//! Tests removing the bytes of deleted records from a store's files.

use {
    crate::common::{GROUP, batch, entry, small_journal},
    bytes::Bytes,
    mosaik_storage::{
        DiskStore, GroupId, Incarnation, LogStore, MemoryStore, SnapshotMeta, WriteBatch,
        conformance::Workload,
    },
    std::{cell::RefCell, fs},
    testkit::TempDir,
};

fn has(directory: &TempDir, text: &str) -> bool {
    let mut files = fs::read_dir(directory.path()).unwrap();
    files.any(|file| {
        fs::read(file.unwrap().path()).is_ok_and(|it| String::from_utf8_lossy(&it).contains(text))
    })
}

// Guarantees: R3
#[test]
fn a_scrub_erases_removed_records_and_keeps_staged_chunks() {
    let directory = TempDir::new("scrub");
    let mut store = DiskStore::open_with(directory.path(), small_journal()).unwrap();
    let other = || WriteBatch::new(GroupId::from_u8(2));
    let chunk = Bytes::from("staged");
    for batch in [
        batch().create(Incarnation(1)).append((1..=3).map(entry)),
        batch().truncate_from(3),
        batch().compact_through(1),
        batch().stage(0, chunk.clone()),
        other()
            .create(Incarnation(1))
            .hard_state(b"a removed group".to_vec()),
        other().remove(),
    ] {
        store.write(batch).unwrap();
    }
    let traces =
        || ["payload of 1", "payload of 3", "a removed group"].map(|it| has(&directory, it));
    assert_eq!(traces(), [true; 3]);
    store.scrub(&|| true).unwrap();
    assert_eq!(traces(), [false; 3]);
    let last = store.load(GROUP).unwrap().unwrap().last;
    store
        .write(batch().install(SnapshotMeta {
            last,
            chunks: 1,
            meta: Bytes::new(),
        }))
        .unwrap();
    drop(store);
    let mut store = DiskStore::open(directory.path()).unwrap();
    assert_eq!(store.chunk(GROUP, 0), Ok(Some(chunk)));
}

// Guarantees: G6, R3
#[test]
fn writes_during_a_finished_or_cancelled_scrub_survive_a_reopening() {
    let directory = TempDir::new("scrub");
    let open = || DiskStore::open_with(directory.path(), small_journal()).unwrap();
    let (workload, model) = (
        Workload {
            seed: 7,
            group: GROUP,
        },
        RefCell::new(MemoryStore::new()),
    );
    let mut store = open();
    let place = store.place().unwrap();
    for (batches, is_wanted) in [(40, true), (40, false), (40, true), (0, true)] {
        // The store asks while it copies its tables.
        let write = || {
            let (mut store, mut model) = (store.clone(), model.borrow_mut());
            for _ in 0..batches {
                let state = model.load(GROUP).unwrap();
                let batch = workload.batch(Workload::number(state.as_ref()) + 1, state.as_ref());
                model.write(batch.clone()).unwrap();
                store.write(batch).unwrap();
            }
            is_wanted
        };
        let scrubbed = store.scrub(&write);
        assert_eq!(scrubbed.is_ok(), is_wanted, "{scrubbed:?}");
        assert!(!directory.file("groups.redb.scrubbed").exists());
        write();
        drop(store);
        store = open();
        assert_eq!((store.place(), store.damaged_tail()), (Ok(place), None));
        let written = Workload::number(model.borrow_mut().load(GROUP).unwrap().as_ref());
        workload
            .check(&mut store, &mut MemoryStore::new(), written, written)
            .unwrap();
    }
}

// Guarantees: G6, R3
#[test]
fn a_crash_between_the_renames_of_a_scrub_loses_nothing() {
    for is_copy_in_place in [false, true] {
        let directory = TempDir::new("scrub");
        let open = || DiskStore::open_with(directory.path(), small_journal()).unwrap();
        let mut store = open();
        let first = batch().create(Incarnation(1)).append([entry(1)]);
        store.write(first).unwrap();
        let place = store.place();
        drop(store);
        let [tables, replaced, copy] =
            ["", ".replaced", ".scrubbed"].map(|end| directory.file(format!("groups.redb{end}")));
        if is_copy_in_place {
            fs::write(&replaced, "the old tables").unwrap();
        } else {
            fs::rename(tables, &replaced).unwrap();
            fs::write(&copy, "the new tables").unwrap();
        }
        let mut store = open();
        assert_eq!(store.entries(GROUP, 1..=1, usize::MAX).unwrap(), [entry(1)]);
        assert_eq!(store.place(), place);
        assert!(!replaced.exists() && !copy.exists());
    }
}
