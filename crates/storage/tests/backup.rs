//! Tests backing up a store while it is in use, and restoring from backups.

mod common;

use {
    common::{GROUP, batch, entry, small_journal},
    mosaik_storage::{
        BackUpFailure, DiskStore, Entry, GroupId, Incarnation, LogStore, MemoryStore, OpenError,
        StoreError, conformance::Workload, faulty::SplitMix,
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        io::{self, BufRead, BufReader},
        path::Path,
        process::Stdio,
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
        thread,
        time::Duration,
    },
    testkit::{ChildGuard, TempDir},
};

const SEED: u64 = 31;
const GROUPS: u64 = 3;

fn workload(group: u64) -> Workload {
    Workload {
        seed: SEED,
        group: GroupId::from_u64(group),
    }
}

/// Checks that each group holds a prefix of its workload that includes all acknowledged batches.
fn check(store: &mut DiskStore, acknowledged: [u64; GROUPS as usize]) {
    for (group, acknowledged) in (0..GROUPS).zip(acknowledged) {
        let checked = workload(group).check(store, &mut MemoryStore::new(), acknowledged, u64::MAX);
        checked.expect("everything can be read");
    }
}

fn contents(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(directory).expect("listed");
    files
        .map(|file| {
            let file = file.expect("listed");
            let name = file.file_name().into_string().expect("a plain name");
            (name, fs::read(file.path()).expect("read"))
        })
        .collect()
}

// Guarantees: G6
#[test]
fn backup_during_writes_is_consistent_and_has_all_acknowledged_batches() {
    let directory = TempDir::new("written");
    let backups = TempDir::new("backups");
    let store = DiskStore::open_with(directory.path(), small_journal()).expect("opens");
    let original = store.place().expect("known");
    let acknowledged: [AtomicU64; GROUPS as usize] = Default::default();
    let done = AtomicBool::new(false);
    let mut places = BTreeSet::from([original]);
    thread::scope(|scope| {
        for (group, acknowledged) in (0..GROUPS).zip(&acknowledged) {
            let (mut store, done) = (store.clone(), &done);
            scope.spawn(move || {
                let (workload, mut ahead) = (workload(group), MemoryStore::new());
                for number in 1.. {
                    if done.load(Ordering::Relaxed) {
                        break;
                    }
                    let state = ahead.load(workload.group).expect("memory loads");
                    let batch = workload.batch(number, state.as_ref());
                    ahead.write(batch.clone()).expect("memory writes");
                    store.write(batch).expect("written");
                    acknowledged.store(number, Ordering::Release);
                }
            });
        }
        for number in 0..6 {
            while acknowledged[0].load(Ordering::Relaxed) < number * 50 {
                thread::yield_now();
            }
            let before = acknowledged
                .each_ref()
                .map(|number| number.load(Ordering::Acquire));
            let path = backups.file(number.to_string());
            let made = store.back_up(&path).expect("made");
            assert!(made.bytes > 0 || number == 0, "{made:?}");
            let mut copy = DiskStore::open(&path).expect("a backup is a store");
            check(&mut copy, before);
            assert!(copy.is_copy() && !store.is_copy());
            assert!(places.insert(copy.place().expect("known")));
            copy.open(GROUP, Incarnation(1)).expect("it takes writes");
            drop(copy);
            let mut copy = DiskStore::open(&path).expect("it opens again");
            check(&mut copy, before);
            let place = copy.place().expect("known");
            assert!(places.contains(&place), "the id is stable");
        }
        done.store(true, Ordering::Relaxed);
    });
    assert_eq!(store.place(), Ok(original));
}

// Guarantees: G6
#[test]
fn backup_restored_over_its_original_gets_a_new_location_id() {
    let directory = TempDir::new("original");
    let backup = TempDir::new("backup");
    let mut store = DiskStore::open(directory.path()).expect("opens");
    store.open(GROUP, Incarnation(1)).expect("creates");
    let mut places = BTreeSet::from([store.place().expect("known")]);
    store.back_up(backup.path()).expect("made");
    drop(store);
    // Overwrite the files in place. The store must still detect that it has been restored.
    for (name, content) in contents(backup.path()) {
        fs::write(directory.file(name), content).expect("written");
    }
    let store = DiskStore::open(directory.path()).expect("opens");
    assert!(places.insert(store.place().expect("known")));
    drop(store);
    // Each restore of the same backup gets a new place id, which marks it as a separate copy.
    for number in 0..2 {
        let restored = backup.file("..").join(format!(
            "{}-{number}",
            backup.path().file_name().expect("named").display()
        ));
        DiskStore::restore(backup.path(), &restored).expect("restored");
        let store = DiskStore::open(&restored).expect("opens");
        assert!(places.insert(store.place().expect("known")));
        drop(store);
        fs::remove_dir_all(restored).expect("removed");
    }
}

/// Starts a writer process and kills it during a backup. Returns the last acknowledged batch per
/// group, both as of the start of each backup and as of the kill.
fn kill_during_a_backup(
    directory: &Path,
    backups: &Path,
    rng: &mut SplitMix,
) -> Vec<[u64; GROUPS as usize]> {
    let mut writer = ChildGuard::spawn(
        testkit::own_program(env!("CARGO_BIN_EXE_crash_writer"))
            .arg(directory)
            .args([SEED.to_string(), GROUPS.to_string()])
            .arg(backups)
            .stdout(Stdio::piped()),
    );
    let output = BufReader::new(writer.stdout.take().expect("its output is a pipe"));
    let (mut acknowledged, mut before) = ([0; GROUPS as usize], Vec::new());
    // The number of output lines to read before the kill. Set when the second backup starts.
    let mut left = None;
    for line in output.lines() {
        let line = line.expect("the pipe is read");
        if line.starts_with("backup ") {
            before.push(acknowledged);
            if before.len() == 2 {
                left = Some(rng.below(150));
            }
        } else if let Some((group, number)) = line.split_once(' ')
            && let (Ok(group), Ok(number)) = (group.parse::<usize>(), number.parse::<u64>())
        {
            acknowledged[group] = acknowledged[group].max(number);
        }
        match &mut left {
            // Keep reading after the kill, to collect the remaining acknowledgements.
            Some(0) => {
                writer.kill().expect("the writer is killed");
                left = None;
            }
            Some(left) => *left -= 1,
            None => {}
        }
    }
    writer.wait().expect("the writer ends");
    before.push(acknowledged);
    before
}

// Guarantees: G6
#[test]
fn interrupted_backup_is_refused_and_read_only_open_changes_nothing() {
    let mut rng = SplitMix::new(SEED);
    let mut interrupted = 0;
    for cycle in 0..8 {
        let directory = TempDir::new("killed");
        let backups = TempDir::new("interrupted");
        let mut before = kill_during_a_backup(directory.path(), backups.path(), &mut rng);
        let acknowledged = before.pop().expect("the final progress was recorded");
        for (number, before) in before.into_iter().enumerate() {
            let backup = backups.file(number.to_string());
            let restored = backups.file(format!("restored-{number}"));
            let files = backup.exists().then(|| contents(&backup));
            match DiskStore::restore(&backup, &restored) {
                Ok(_) => {
                    check(&mut DiskStore::open(&restored).expect("opens"), before);
                    check(&mut DiskStore::open(&backup).expect("opens"), before);
                }
                Err(error) => {
                    assert!(number > 0, "the first was complete: {error}");
                    assert!(!restored.exists());
                    let BackUpFailure::Open(reason) = &error.reason else {
                        panic!("expected an incomplete store: {error}");
                    };
                    match reason {
                        OpenError::Unfinished { .. } => {
                            interrupted += 1;
                            let opened = DiskStore::open(&backup);
                            assert!(matches!(opened, Err(OpenError::Unfinished { .. })));
                        }
                        OpenError::Missing { .. } => {
                            let files = files.unwrap_or_default();
                            assert!(files.keys().all(|name| name == "LOCK"), "{error}");
                        }
                        other => panic!("expected an incomplete store: {other}"),
                    }
                }
            }
        }
        // Open the crashed store read-only, before its journal has been replayed into the database.
        let files = contents(directory.path());
        let mut view = DiskStore::open_read_only(directory.path()).expect("opens");
        check(&mut view, acknowledged);
        let copy = backups.file("copy");
        view.back_up(&copy).expect("made");
        let also = DiskStore::open_read_only(directory.path());
        also.expect("read-only opens can overlap");
        drop(view);
        assert!(contents(directory.path()) == files, "cycle {cycle}");
        check(&mut DiskStore::open(&copy).expect("opens"), acknowledged);
    }
    assert!(interrupted > 0, "no backup was interrupted");
}

// Guarantees: G6
#[test]
fn copy_refuses_a_non_empty_target_and_an_invalid_source() {
    let source = TempDir::new("source");
    let other = TempDir::new("other");
    let mut store = DiskStore::open(source.path()).expect("opens");
    store.open(GROUP, Incarnation(1)).expect("creates");
    let log: Vec<Entry> = (1..=50).map(entry).collect();
    store.write(batch().append(log)).expect("writes");

    let named = |error: &dyn std::fmt::Display, from: &Path, to: &Path| {
        let text = error.to_string();
        for path in [from, to] {
            assert!(text.contains(&path.display().to_string()), "{text}");
        }
    };
    fs::write(other.file("notes"), "mine").expect("written");
    let before = contents(other.path());
    let error = store.back_up(other.path()).expect_err("target not empty");
    assert!(matches!(&error.reason, BackUpFailure::Occupied { found } if found == "notes"));
    named(&error, source.path(), other.path());
    let error = store
        .back_up(source.path())
        .expect_err("the target is the source");
    assert!(matches!(error.reason, BackUpFailure::Occupied { .. }));
    assert_eq!(contents(other.path()), before);

    let new = other.file("new");
    let error = DiskStore::restore(source.path(), &new).expect_err("it is in use");
    let locked = matches!(error.reason, BackUpFailure::Open(OpenError::Locked { .. }));
    assert!(locked, "{error}");
    named(&error, source.path(), &new);
    drop(store);

    let missing = other.file("missing");
    let error = DiskStore::restore(&missing, &new).expect_err("nothing is there");
    let none = matches!(error.reason, BackUpFailure::Open(OpenError::Missing { .. }));
    assert!(none && !missing.exists(), "{error}");

    let mut view = DiskStore::open_read_only(source.path()).expect("opens");
    assert_eq!(view.groups(), Ok(vec![GROUP]));
    let refused = view.write(batch().hard_state("vote"));
    assert!(
        matches!(&refused, Err(StoreError::Io { kind, .. }) if *kind == io::ErrorKind::ReadOnlyFilesystem),
        "{refused:?}"
    );
    let opened = DiskStore::open(source.path());
    assert!(
        matches!(opened, Err(OpenError::Locked { .. })),
        "{opened:?}"
    );
    drop(view);

    let tables = source.file("groups.redb");
    let mut damaged = fs::read(&tables).expect("read");
    let needle = b"payload of 33";
    for place in 0..damaged.len() - needle.len() {
        if damaged[place..].starts_with(needle) {
            damaged[place + 4] ^= 4;
        }
    }
    fs::write(&tables, damaged).expect("written");
    let error = DiskStore::restore(source.path(), &new).expect_err("it is damaged");
    let corrupt = matches!(
        &error.reason,
        BackUpFailure::Open(OpenError::Store(StoreError::Corrupt { .. }))
    );
    assert!(corrupt, "{error}");
    named(&error, source.path(), &new);
    assert!(!new.exists(), "the partial copy is removed");
}

#[test]
fn listed_extra_files_are_copied_with_the_store() {
    let directory = TempDir::new("beside");
    let [backup, restored] = ["backup", "restored"].map(|name| directory.file(name));
    let store = DiskStore::open(directory.file("store")).expect("opens");
    fs::write(directory.file("store/identity"), "key").expect("written");
    fs::write(directory.file("store/notes"), "notes").expect("written");
    let beside = ["identity", "not there"];
    store.back_up_with(&backup, &beside).expect("made");
    DiskStore::restore_with(&backup, &restored, &beside).expect("restored");
    for copy in [backup, restored] {
        let files = contents(&copy);
        assert_eq!(files["identity"], b"key");
        let names: Vec<&str> = files.keys().map(String::as_str).collect();
        let expected = ["LOCK", "groups.redb", "identity", "journal-0", "journal-1"];
        assert_eq!(names, expected);
    }
}

/// A monitor that polls the store's status must not prevent a service from starting.
#[test]
fn store_opens_while_others_poll_it_read_only() {
    let directory = TempDir::new("looked-into");
    let in_use = |error: &OpenError| matches!(error, OpenError::Locked { .. });
    drop(DiskStore::open(directory.path()).expect("creates"));
    let ended = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !ended.load(Ordering::Relaxed) {
                    match DiskStore::open_read_only(directory.path()) {
                        Ok(view) => drop(view),
                        Err(error) => assert!(in_use(&error), "{error}"),
                    }
                    thread::sleep(Duration::from_millis(2));
                }
            });
        }
        let opened: Vec<_> = (0..50)
            .map(|_| DiskStore::open(directory.path()).map(drop))
            .collect();
        ended.store(true, Ordering::Relaxed);
        for opened in opened {
            opened.expect("opens");
        }
    });
    let store = DiskStore::open(directory.path()).expect("opens");
    let second = DiskStore::open(directory.path()).expect_err("it is in use");
    assert!(in_use(&second), "{second}");
    drop(store);
}

#[test]
fn readers_that_always_overlap_do_not_starve_a_writer() {
    let directory = TempDir::new("overlapping");
    drop(DiskStore::open(directory.path()).expect("creates"));
    let left_by_a_killed_writer = directory.file("LOCK.waiting");
    fs::write(&left_by_a_killed_writer, "").expect("written");
    let mut reader = DiskStore::open_read_only(directory.path()).expect("opens read-only");
    thread::scope(|scope| {
        let writer = scope.spawn(|| DiskStore::open(directory.path()).map(drop));
        while !writer.is_finished() {
            match DiskStore::open_read_only(directory.path()) {
                Ok(next) => reader = next,
                Err(OpenError::Locked { .. }) => break,
                Err(error) => panic!("{error}"),
            }
        }
        drop(reader);
        writer.join().unwrap().expect("the writer opens the store");
    });
    assert!(!left_by_a_killed_writer.exists());
}
