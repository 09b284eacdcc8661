//! `--counts`: what the servers do together for an operation. Noise changes these far less than times.

use {
    crate::{
        job::{ALLOCATIONS, Result},
        usage::{field, stat},
    },
    std::{
        fs,
        io::{Read, Write},
        os::unix::{fs::MetadataExt, net::UnixStream},
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
    testkit::ChildGuard,
};

/// perf's names for all system calls, and for those of `futex`, `fdatasync` and `fsync`.
pub(crate) const EVENTS: &str = "raw_syscalls:sys_enter,syscalls:sys_enter_futex,syscalls:sys_enter_fdatasync,syscalls:sys_enter_fsync";

pub(crate) const TITLES: [&str; 10] = [
    "system calls",
    "`futex`",
    "`fdatasync`",
    "`fsync`",
    "sleeps",
    "page faults",
    "packets",
    "bytes to the disk",
    "allocations",
    "bytes allocated",
];

/// One figure for each of [`TITLES`].
pub(crate) type Counts = [Option<f64>; TITLES.len()];

fn sum(processes: &[u32], of: impl Fn(u32) -> Result<f64>) -> Result<f64> {
    processes.iter().map(|process| of(*process)).sum()
}

fn sleeps(process: u32) -> Result<f64> {
    let threads = fs::read_dir(format!("/proc/{process}/task"))?.flatten();
    // A thread may end meanwhile.
    let counts = threads
        .filter_map(|thread| field(&thread.path().join("status"), "voluntary_ctxt_switches:").ok());
    Ok(counts.sum())
}

/// Returns the packets that the process's namespace has sent, the client's included.
fn packets(process: u32) -> Result<f64> {
    let devices = fs::read_to_string(format!("/proc/{process}/net/dev"))?;
    let loopback = devices.split_once("lo:").ok_or("there is no loopback")?.1;
    Ok(loopback.split_whitespace().nth(1).unwrap_or("").parse()?)
}

/// Returns the bytes that all programs have written to the directory's device. `/proc` would count a
/// whole large page for each sync.
fn device_bytes(directory: &Path) -> Option<f64> {
    let device = fs::metadata(directory).ok()?.dev();
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xf_ff00);
    let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    Some(stat.split_whitespace().nth(6)?.parse::<f64>().ok()? * 512.0)
}

/// Asks mosaik's servers for the number and size of their allocations.
fn allocations(directory: &Path) -> Result<[Option<f64>; 2]> {
    let mut totals = [None; 2];
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|end| end == ALLOCATIONS) {
            let mut answer = String::new();
            UnixStream::connect(path)?.read_to_string(&mut answer)?;
            for (total, count) in totals.iter_mut().zip(answer.split_whitespace()) {
                *total.get_or_insert(0.0) += count.parse::<f64>()?;
            }
        }
    }
    Ok(totals)
}

/// Counts from its start to [`Self::finish`].
pub(crate) struct Counter {
    servers: Vec<u32>,
    directory: PathBuf,
    before: [Option<f64>; 6],
    perf: ChildGuard,
}

impl Counter {
    fn totals(&self) -> Result<[Option<f64>; 6]> {
        let [count, bytes] = allocations(&self.directory)?;
        Ok([
            Some(sum(&self.servers, sleeps)?),
            Some(sum(&self.servers, |process| Ok(stat(process)?[7]))?),
            Some(packets(self.servers[0])?),
            device_bytes(&self.directory),
            count,
            bytes,
        ])
    }

    /// Attaches perf, which takes a while and counts nothing yet.
    pub(crate) fn prepare(servers: Vec<u32>, directory: &Path) -> Result<Self> {
        let list: Vec<_> = servers.iter().map(u32::to_string).collect();
        let mut perf = Command::new("perf");
        perf.args(["stat", "--delay=-1", "--control=fd:0", "-x,", "-e", EVENTS])
            .args(["--pid", &list.join(","), "--output"])
            .arg(directory.join("perf"))
            .stdin(Stdio::piped())
            .stderr(Stdio::null());
        Ok(Self {
            servers,
            directory: directory.to_owned(),
            before: [None; 6],
            perf: ChildGuard::spawn(&mut perf),
        })
    }

    fn tell_perf(&mut self, order: &str) -> Result<()> {
        let orders = self.perf.stdin.as_mut().expect("it is piped");
        Ok(orders.write_all(format!("{order}\n").as_bytes())?)
    }

    pub(crate) fn start(&mut self) -> Result<()> {
        self.before = self.totals()?;
        self.tell_perf("enable")
    }

    pub(crate) fn finish(mut self) -> Result<Counts> {
        self.tell_perf("disable")?;
        let after = self.totals()?;
        let perf = self.perf.id().to_string();
        Command::new("kill").args(["-INT", &perf]).status()?;
        self.perf.wait()?;
        let output = fs::read_to_string(self.directory.join("perf"))?;
        let events = EVENTS.split(',').map(|event| {
            let line = output.lines().find(|line| line.contains(event))?;
            line.split(',').next()?.parse().ok()
        });
        let others = after.into_iter().zip(self.before);
        let mut all = events.chain(others.map(|(after, before)| Some(after? - before?)));
        Ok(std::array::from_fn(|_| all.next().flatten()))
    }
}
