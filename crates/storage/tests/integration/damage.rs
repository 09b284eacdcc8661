//! Damage to the files of a crashed store never goes unnoticed, and the files are private.

use {
    crate::common::{GROUP, batch, entry, small_journal},
    mosaik_storage::{DiskStore, Incarnation, LogStore, StoreError, faulty::SplitMix},
    std::fs,
    testkit::TempDir,
};

const FILES: [&str; 3] = ["journal-0", "journal-1", "groups.redb"];

type Files = [Vec<u8>; 3];

/// Returns the files as a crash leaves them after `count` commits, the last three of which are only
/// in the journal.
fn crashed(count: u64) -> Files {
    let directory = TempDir::new("crashed");
    let [early, mut late] = [1..count - 2, count - 2..count + 1].map(|indices| {
        let mut store = DiskStore::open_with(directory.path(), small_journal()).expect("opens");
        store.open(GROUP, Incarnation(1)).expect("a group");
        for index in indices {
            store
                .write(batch().append([entry(index)]))
                .expect("written");
        }
        drop(store);
        FILES.map(|name| fs::read(directory.file(name)).expect("read"))
    });
    late[2].clone_from(&early[2]);
    late
}

fn written(files: &Files) -> TempDir {
    let directory = TempDir::new("damaged");
    for (name, bytes) in FILES.iter().zip(files) {
        fs::write(directory.file(name), bytes).expect("written");
    }
    directory
}

/// Returns the file and the offset of the frame with the highest sequence number.
fn last_frame(files: &Files) -> (usize, usize) {
    let slots =
        (0..2).flat_map(|file| (0..files[file].len()).step_by(64).map(move |at| (file, at)));
    let frames = slots.filter(|&(file, at)| files[file][at + 8..].starts_with(b"mosaikJ1"));
    let sequence = |&(file, at): &(usize, usize)| [files[file][at + 25], files[file][at + 24]];
    frames.max_by_key(sequence).expect("a frame")
}

/// Opens the files, and returns whether the store is refused, suspect or complete.
fn outcome(files: &Files, count: u64) -> &'static str {
    let directory = written(files);
    let Ok(mut store) = DiskStore::open(directory.path()) else {
        return "refused";
    };
    match store
        .load(GROUP)
        .and_then(|_| store.entries(GROUP, 1..=count, usize::MAX))
    {
        Err(StoreError::Corrupt { .. }) => "refused",
        _ if store.is_suspect(GROUP) == Ok(true) => "suspect",
        Ok(entries) if entries.iter().cloned().eq((1..=count).map(entry)) => "complete",
        _ => "silently wrong",
    }
}

// Guarantees: G6
#[test]
fn a_flipped_bit_anywhere_is_harmless_or_noticed() {
    let mut rng = SplitMix::new(1);
    // The last commit is in a new file, at the start of the second, and in a reused one.
    for count in [10, 128, 300] {
        let intact = crashed(count);
        assert_eq!(outcome(&intact, count), "complete");
        let (file, start) = last_frame(&intact);
        assert_eq!(start == 0, count == 128);
        for at in (start..start + 96).step_by(4) {
            let mut files = intact.clone();
            files[file][at] ^= 1 << rng.below(8);
            assert_eq!(outcome(&files, count), "suspect", "{count}: byte {at}");
        }
        for file in (0..3).cycle().take(30) {
            let mut files = intact.clone();
            let used = (0..files[file].len()).filter(|at| *at == 0 || files[file][*at] != 0);
            let used: Vec<_> = used.collect();
            let at = used[rng.below(used.len() as u64) as usize];
            files[file][at] ^= 1 << rng.below(8);
            assert_ne!(
                outcome(&files, count),
                "silently wrong",
                "{count}: {file}, {at}"
            );
        }
    }
}

#[test]
fn a_group_stays_suspect_until_it_is_cleared() {
    let mut files = crashed(10);
    let (file, start) = last_frame(&files);
    files[file][start + 40..].fill(0);
    let directory = written(&files);
    let open = || DiskStore::open(directory.path()).expect("opens");
    let mut store = open();
    let damage = store.damaged_tail().expect("damage").to_string();
    assert!(
        damage.contains("journal-0") && damage.contains(&format!("byte {start}")),
        "{damage}"
    );
    store.write(batch().append([entry(10)])).expect("written");
    drop(store);
    let store = open();
    assert_eq!(
        (store.damaged_tail(), store.is_suspect(GROUP)),
        (None, Ok(true))
    );
    store.clear_suspect(GROUP).expect("cleared");
    drop(store);
    assert_eq!(open().is_suspect(GROUP), Ok(false));
}

#[cfg(unix)]
#[test]
fn new_old_and_backed_up_files_are_private_in_any_directory() {
    use std::os::unix::fs::PermissionsExt;
    let (new, old) = (TempDir::new("new"), written(&crashed(10)));
    for name in FILES {
        fs::set_permissions(old.file(name), fs::Permissions::from_mode(0o644)).expect("set");
    }
    for directory in [new, old] {
        let (store, backup) = (
            DiskStore::open(directory.path()).expect("opens"),
            TempDir::new("backup"),
        );
        store.place().expect("a place");
        store.back_up(backup.path()).expect("a backup");
        for file in [&directory, &backup]
            .into_iter()
            .flat_map(|it| fs::read_dir(it.path()).expect("listed"))
        {
            let file = file.expect("listed");
            let mode = file.metadata().expect("metadata").permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{file:?}");
        }
    }
}
