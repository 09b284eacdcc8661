//! Tests the entries that are compacted before they have reached the tables.

use {
    crate::common::{GROUP, batch},
    mosaik_storage::{
        DiskOptions, DiskStore, Entry, Incarnation, LogStore, Position,
        faulty::{SimulatedDisk, SplitMix},
    },
    std::sync::Arc,
};

/// Starts the payload of each entry that must not reach the tables.
const BRIEF: &[u8] = b"a short-lived entry";

#[test]
fn entries_that_one_transaction_appends_and_compacts_never_reach_the_tables() {
    for seed in 0..30 {
        let mut random = SplitMix::new(seed);
        let mut options = DiskOptions::DEFAULT;
        options.journal_bytes = 128 << 10;
        let disk = Arc::new(SimulatedDisk::new(seed));
        let open = |disk: &Arc<SimulatedDisk>| {
            DiskStore::open_media(disk.media(), options).expect("opens")
        };
        let mut store = open(&disk);
        store.open(GROUP, Incarnation(1)).expect("opens");
        drop(store);
        let tables = disk.image().swap_remove(0);

        let mut store = open(&disk);
        let (mut log, mut base, mut term) =
            (Vec::<Entry>::new(), Position { index: 0, term: 0 }, 1);
        for step in 0..60 {
            let (last, kept) = (
                base.index + log.len() as u64,
                random.below(log.len() as u64 + 1),
            );
            let write = match if step == 59 { 0 } else { random.below(6) } {
                0 if !log.is_empty() => {
                    let count = if step == 59 {
                        log.len()
                    } else {
                        kept.max(1) as usize
                    };
                    let Entry { index, term, .. } =
                        log.drain(..count).next_back().expect("not empty");
                    base = Position { index, term };
                    batch().compact_through(index)
                }
                1 if kept < log.len() as u64 => {
                    log.truncate(kept as usize);
                    term += 1;
                    batch().truncate_from(base.index + kept + 1)
                }
                _ => {
                    let payload = if step == 59 { b"late" } else { BRIEF };
                    log.push(Entry {
                        index: last + 1,
                        term,
                        payload: payload.into(),
                    });
                    batch().append(log.last().cloned())
                }
            };
            store.write(write).expect("writes");
        }
        drop(store);

        // With the earlier tables, recovery applies the whole journal in one transaction.
        let mut image = disk.image();
        image[0] = tables;
        let disk = Arc::new(SimulatedDisk::with_image(seed, &image));
        let mut store = open(&disk);
        let state = store.load(GROUP).expect("loads").expect("exists");
        assert_eq!(state.base, base, "seed {seed}");
        assert_eq!(
            store
                .entries(GROUP, 0..=u64::MAX, usize::MAX)
                .expect("reads"),
            log
        );
        drop(store);
        assert!(
            open(&disk).load(GROUP).is_ok(),
            "the tables pass their check"
        );
        // Entries that were truncated after the last compaction's index may have been written.
        let written = disk.image()[0]
            .windows(BRIEF.len())
            .filter(|it| *it == BRIEF)
            .count();
        assert!(written <= log.len() + 8, "seed {seed}: {written}");
    }
}
