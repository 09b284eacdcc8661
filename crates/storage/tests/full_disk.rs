//! Tests running out of disk space, on a small file system in a private mount namespace.
#![cfg(target_os = "linux")]

use {
    mosaik_storage::{
        BackUpFailure, DiskOptions, DiskStore, Entry, GroupId, Incarnation, LogStore, OpenError,
        StoreError, WriteBatch,
    },
    std::{
        env,
        fs::{self, File, OpenOptions},
        io::{self, BufRead, BufReader},
        path::Path,
        process::Stdio,
        thread,
        time::{Duration, Instant},
    },
    testkit::{
        ChildGuard,
        small_disk::{self, fill, free},
        test_command,
    },
};

const TEST: &str = "full_disk_allows_reads_and_reopening_and_writes_resume_with_space";
/// Environment variable that tells a child process either to mount the small file system, or to
/// write the entry of `LOADS` with the given index. It is unset in the parent.
const ROLE: &str = "MOSAIK_FULL_DISK";
/// Environment variable that tells a writer how many batches it may add to each group.
const BATCHES: &str = "MOSAIK_FULL_DISK_BATCHES";
/// The most payload that is written before the disk is filled. A writer can fill the whole disk
/// in the time that a busy machine takes to kill it, and then no space could be freed.
const EARLY_BYTES: u64 = 12_000_000;
/// Holds the largest load's journal (16 MiB), its early writes (about 21), the room for its later
/// writes (39), and a whole reserve (36), without which writes do not resume.
const DISK_MEBIBYTES: u32 = 128;

#[derive(Clone, Copy, Debug)]
struct Load {
    groups: u64,
    payload_bytes: usize,
    journal_bytes: u64,
}

impl Load {
    const fn new(groups: u64, payload_bytes: usize, journal_bytes: u64) -> Self {
        Self {
            groups,
            payload_bytes,
            journal_bytes,
        }
    }
}

/// Covers many small records, many groups, half-empty pages, and records that span many pages.
const LOADS: [Load; 5] = [
    Load::new(1, 100, 256 << 10),
    Load::new(300, 10, 256 << 10),
    Load::new(8, 1_500, 1 << 20),
    Load::new(3, 4_200, 1 << 20),
    Load::new(2, 300_000, 8 << 20),
];

impl Load {
    fn open(self, directory: &Path) -> Result<DiskStore, OpenError> {
        let mut options = DiskOptions::DEFAULT;
        options.journal_bytes = self.journal_bytes;
        DiskStore::open_with(directory, options)
    }

    fn batch(self, group: u64, index: u64) -> WriteBatch {
        let batch = WriteBatch::new(GroupId::from_u64(group));
        let batch = batch.append([self.entry(group, index)]);
        if index == 1 {
            batch.create(Incarnation(1))
        } else {
            batch
        }
    }

    fn entry(self, group: u64, index: u64) -> Entry {
        Entry {
            index,
            term: 1,
            payload: vec![(group + index) as u8; self.payload_bytes].into(),
        }
    }

    /// Verifies the contents of a group's log, and returns its last index.
    fn read(self, store: &mut DiskStore, group: u64) -> Result<u64, StoreError> {
        let id = GroupId::from_u64(group);
        let Some(state) = store.load(id)? else {
            return Ok(0);
        };
        let mut next = 1;
        while next <= state.last.index {
            for entry in store.entries(id, next..=u64::MAX, 1 << 20)? {
                assert_eq!(entry, self.entry(group, next));
                next += 1;
            }
        }
        Ok(state.last.index)
    }

    /// Checks that each group holds all acknowledged batches, and at most one more.
    fn check(self, store: &mut DiskStore, acknowledged: &[u64]) {
        for (group, &acknowledged) in (0..).zip(acknowledged) {
            let last = self.read(store, group).expect("it can be read");
            let expected = acknowledged..=acknowledged + 1;
            assert!(expected.contains(&last), "{last} of {expected:?}, {self:?}");
        }
    }

    /// Adds `batches` to each group, printing each acknowledged batch, and `full` for each refused
    /// one. Then waits to be killed.
    fn write(self, directory: &Path, batches: u64) {
        const THREADS: u64 = 8;
        let store = self.open(directory).expect("opens");
        thread::scope(|scope| {
            for first in 0..self.groups.min(THREADS) {
                let mut store = store.clone();
                scope.spawn(move || {
                    let groups = (first..self.groups).step_by(THREADS as usize);
                    let mut lasts: Vec<(u64, u64)> = groups
                        .map(|group| (group, self.read(&mut store, group).expect("read")))
                        .collect();
                    for _ in 0..batches {
                        for (group, last) in &mut lasts {
                            self.write_next(&mut store, *group, *last);
                            *last += 1;
                            println!("{group} {last}");
                        }
                    }
                });
            }
        });
        io::read_to_string(io::stdin()).expect("read");
    }

    fn write_next(self, store: &mut DiskStore, group: u64, last: u64) {
        while let Err(error) = store.write(self.batch(group, last + 1)) {
            assert!(matches!(error, StoreError::NoSpace { .. }), "{error}");
            let read = self.read(store, group);
            assert_eq!(read, Ok(last), "a full disk can be read");
            println!("full");
        }
    }
}

/// Kills a writer process after it has printed `enough` lines that start with `what`, and records
/// its progress in `acknowledged`. The writer adds at most `batches` to each group.
fn write_and_kill(load: usize, batches: u64, what: &str, enough: usize, acknowledged: &mut [u64]) {
    let mut command = test_command(None, TEST);
    command.env(ROLE, load.to_string()).stdout(Stdio::piped());
    command
        .env(BATCHES, batches.to_string())
        .stdin(Stdio::piped());
    let mut writer = ChildGuard::spawn(&mut command);
    let output = BufReader::new(writer.stdout.take().expect("piped"));
    let mut heard = 0;
    for line in output.lines() {
        let line = line.expect("read");
        if let Some((group, index)) = line.split_once(' ')
            && let (Ok(group), Ok(index)) = (group.parse::<usize>(), index.parse())
        {
            acknowledged[group] = index;
        }
        heard += usize::from(line.starts_with(what));
        if heard == enough {
            writer.kill().expect("killed");
        }
    }
    writer.wait().expect("ended");
    assert!(heard >= enough, "the writer ended by itself");
}

fn on_full_disk(disk: &Path, number: usize, load: Load) {
    let [store, filler] = ["store", "filler"].map(|name| disk.join(name));
    let mut acknowledged = vec![0; load.groups as usize];

    // Kill the writer while some commits are only in its journal, then use up all free space.
    let batches = EARLY_BYTES / load.groups / load.payload_bytes.max(1_000) as u64;
    write_and_kill(number, batches, "0 ", 10, &mut acknowledged);
    fs::remove_file(store.join("reserve")).expect("the reserve file exists");
    let filled = fill(&filler);
    match load.open(&store) {
        Err(OpenError::NoSpace { needed_bytes, .. }) => {
            let file = OpenOptions::new().write(true).open(&filler);
            let left = filled.checked_sub(needed_bytes).expect("fits the filler");
            file.and_then(|file| file.set_len(left)).expect("cut");
        }
        opened => drop(opened.expect("only NoSpace is expected")),
    }
    load.check(
        &mut load.open(&store).expect("there is room"),
        &acknowledged,
    );

    // Free just enough space for the store's reserve file and some growth of its database, so
    // that the store's own writes fill the disk.
    let file = File::create(&filler).expect("emptied");
    let room = 4 * load.journal_bytes + (7 << 20);
    file.set_len(0).expect("emptied");
    drop(file);
    fill(&filler);
    free(&filler, room);
    write_and_kill(number, u64::MAX, "full", 20, &mut acknowledged);
    fill(&filler);
    let mut opened = load.open(&store).expect("the reserve lets the store open");
    load.check(&mut opened, &acknowledged);
    let backup = disk.join("backup");
    let error = opened.back_up(&backup).expect_err("the disk is full");
    let is_full = matches!(error.reason, BackUpFailure::NoSpace { .. });
    assert!(is_full && !backup.exists(), "{error}");

    fs::remove_file(&filler).expect("removed");
    let deadline = Instant::now() + Duration::from_mins(1);
    let last = load.read(&mut opened, 0).expect("read");
    while let Err(error) = opened.write(load.batch(0, last + 1)) {
        assert!(matches!(error, StoreError::NoSpace { .. }), "{error}");
        let lacks = opened.shortage();
        assert!(
            Instant::now() < deadline,
            "writes did not resume: {load:?}, {lacks:?}"
        );
        // Writes fail immediately until the store's periodic check finds free space.
        thread::yield_now();
    }
    acknowledged[0] = last + 1;
    drop(opened);
    load.check(&mut load.open(&store).expect("opens"), &acknowledged);
    fs::remove_dir_all(&store).expect("removed");
}

// Guarantees: G6
#[test]
fn full_disk_allows_reads_and_reopening_and_writes_resume_with_space() {
    let disk = env::temp_dir();
    match env::var(ROLE).as_deref() {
        Ok("disk") => {
            for (number, load) in LOADS.into_iter().enumerate() {
                let began = Instant::now();
                on_full_disk(&disk, number, load);
                println!("{load:?} took {:?}", began.elapsed());
            }
        }
        Ok(load) => {
            let batches = env::var(BATCHES).expect("set").parse().expect("a number");
            LOADS[load.parse::<usize>().expect("a load")].write(&disk.join("store"), batches);
        }
        Err(_) => small_disk::run_test(TEST, DISK_MEBIBYTES, (ROLE, "disk")),
    }
}

// Guarantees: G6
#[test]
fn essential_batches_use_the_reserve_and_then_wait_in_order() {
    const TEST: &str = "essential_batches_use_the_reserve_and_then_wait_in_order";
    if env::var(ROLE).is_err() {
        return small_disk::run_test(TEST, 48, (ROLE, "disk"));
    }
    let [directory, filler] = ["store", "filler"].map(|name| env::temp_dir().join(name));
    let load = Load::new(1, 300_000, 4 << 20);
    let mut ordinary = load.open(&directory).expect("opens");
    let mut store = ordinary.clone().essential();
    fill(&filler);
    let deadline = Instant::now() + testkit::seconds(60);
    let (mut submitted, mut done) = (0, Vec::new());
    let mut written_while_short = 0;
    let shortage = loop {
        assert!(Instant::now() < deadline, "the store never blocked");
        store.completed(&mut done);
        let shortage = store.shortage();
        if let Some(shortage) = shortage.filter(|shortage| shortage.is_blocked) {
            break shortage;
        }
        if done.len() as u64 == submitted {
            // Reading waits for the tables, so the store notices the full disk before the next batch.
            assert_eq!(load.read(&mut ordinary, 0), Ok(submitted));
            submitted += 1;
            written_while_short += u32::from(shortage.is_some());
            store.submit(load.batch(0, submitted)).expect("queued");
        }
        thread::yield_now();
    };
    assert!(written_while_short > 1, "the reserve was used");
    let refused = ordinary.write(load.batch(1, 1));
    assert!(matches!(refused, Err(StoreError::NoSpace { .. })));
    let small = WriteBatch::new(GroupId::from_u64(0)).hard_state(b"later".to_vec());
    store.submit(small).expect("queued");
    load.check(&mut ordinary, &[done.len() as u64]);

    free(&filler, shortage.needed_bytes);
    while done.len() as u64 <= submitted || store.shortage().is_some() {
        assert!(Instant::now() < deadline, "{shortage:?} was not enough");
        store.completed(&mut done);
        thread::yield_now();
    }
    assert!(done.iter().all(|one| one.result.is_ok()));
    assert!(done.is_sorted_by_key(|one| one.token.0));
    assert_eq!(load.read(&mut ordinary, 0), Ok(submitted));
    ordinary.write(load.batch(1, 1)).expect("there is room");
}
