//! Writes a workload until it is killed. Used by the crash test:
//! `crash_writer DIRECTORY SEED GROUPS [BACKUPS]`.
//!
//! Prints `GROUP NUMBER` for each acknowledged batch. If `BACKUPS` is given, also makes continuous
//! backups in its subdirectories `0`, `1` and so on, and prints `backup NUMBER` before each.

use {
    mosaik_storage::{
        Completion, DiskStore, GroupId, LogStore, MemoryStore, conformance::Workload,
    },
    std::{
        collections::{BTreeMap, VecDeque},
        env,
        error::Error,
        io::{self, Write},
        path::PathBuf,
        sync::Arc,
        task::{Wake, Waker},
        thread::{self, Thread},
    },
};

const IN_FLIGHT: usize = 8;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The workload of one group. `ahead` is the group's state once all in-flight batches are stored.
struct Series {
    name: u64,
    workload: Workload,
    ahead: MemoryStore,
    in_flight: VecDeque<u64>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (directory, seed, groups, backups) = match &arguments[..] {
        [directory, seed, groups] => (directory, seed, groups, None),
        [directory, seed, groups, backups] => (directory, seed, groups, Some(backups)),
        _ => return Err("usage: crash_writer DIRECTORY SEED GROUPS [BACKUPS]".into()),
    };
    let mut store = DiskStore::open(directory)?;
    if let Some(backups) = backups.map(PathBuf::from) {
        let store = store.clone();
        thread::spawn(move || {
            for number in 0..u32::MAX {
                println!("backup {number}");
                let made = store.back_up(backups.join(number.to_string()));
                made.expect("the backup succeeds");
            }
        });
    }
    let mut series = BTreeMap::new();
    for name in 0..groups.parse()? {
        let workload = Workload {
            seed: seed.parse()?,
            group: GroupId::from_u64(name),
        };
        let mut ahead = MemoryStore::new();
        workload.check(&mut store, &mut ahead, 0, u64::MAX)?;
        series.insert(
            workload.group,
            Series {
                name,
                workload,
                ahead,
                in_flight: VecDeque::new(),
            },
        );
    }
    store.wake_on_completion(&Waker::from(Arc::new(Unpark(thread::current()))));
    let mut completions: Vec<Completion> = Vec::new();
    loop {
        for Series {
            workload,
            ahead,
            in_flight,
            ..
        } in series.values_mut()
        {
            while in_flight.len() < IN_FLIGHT {
                let state = ahead.load(workload.group)?;
                let number = Workload::number(state.as_ref()) + 1;
                let batch = workload.batch(number, state.as_ref());
                ahead.write(batch.clone())?;
                store.submit(batch)?;
                in_flight.push_back(number);
            }
        }
        store.completed(&mut completions);
        if completions.is_empty() {
            thread::park();
        }
        let mut out = io::stdout().lock();
        for completion in completions.drain(..) {
            completion.result?;
            let series = series.get_mut(&completion.group).ok_or("unknown group")?;
            let number = series.in_flight.pop_front().ok_or("no batch in flight")?;
            writeln!(out, "{} {number}", series.name)?;
        }
        out.flush()?;
    }
}
