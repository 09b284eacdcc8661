//! Controls the member processes and collects their reports.

use {
    super::{
        history::{History, Id, Note},
        member::{Identity, Order, REPORT_PREFIX, ROLE, Report},
    },
    core::time::Duration,
    mosaik::Digest,
    std::{
        collections::BTreeSet,
        io::{Read, Write},
        path::Path,
        process::{ChildStdin, ExitStatus, Stdio},
        sync::{Arc, Condvar, Mutex, MutexGuard},
        thread::JoinHandle,
        time::Instant,
    },
    testkit::{
        ChildGuard, TempDir, all_variations, for_each_line, or_skip,
        router::{Router, Way},
        seconds, test_command,
    },
};

/// How many operations must succeed for a test to conclude that the group makes progress.
pub(crate) const PROGRESS_OPS: usize = 100;
/// The pause between a client's operations where a test needs a large log, and in long runs.
const BUSY: Duration = Duration::from_millis(1);
/// The pause otherwise. Busy clients would take all processors while the members wait for their
/// timeouts, so the clients are busy only in a [burst](Cluster::burst).
const CALM: Duration = Duration::from_millis(150);

/// Replaces the directory `to` with a copy of the files in `from`.
fn replace(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).expect("it can be removed");
    }
    std::fs::create_dir(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("the member has data") {
        let entry = entry.expect("an entry");
        std::fs::copy(entry.path(), to.join(entry.file_name())).expect("a file is copied");
    }
}

fn running<P>(process: Option<P>) -> P {
    process.expect("the member is running")
}

/// The reports of all members, accumulated.
#[derive(Default)]
struct Observed {
    notes: Vec<Note>,
    /// Successful operations per member, across restarts.
    answers: Vec<usize>,
    /// Failed operations per member, across restarts.
    failures: Vec<usize>,
    set_aside: u32,
    /// Unexpected panic messages, which fail the test.
    panics: Vec<String>,
    members: Vec<State>,
}

/// The reported state of a member's current process.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) online: bool,
    damaged: bool,
    worked: bool,
    pub(crate) votes: bool,
    pub(crate) leads: bool,
    /// `Some` if another process uses this member's key, with `true` if the other one is older.
    pub(crate) shares_key: Option<bool>,
    /// Whether the log has been compacted.
    compacted: bool,
    pub(crate) stopped: bool,
    /// The command ids received so far in response to `Show`.
    held: Vec<Id>,
    shown: bool,
    /// The latest output lines other than reports, for failure messages.
    other: Vec<String>,
}

struct Process {
    child: ChildGuard,
    orders: ChildStdin,
    readers: [JoinHandle<()>; 2],
}

impl Process {
    /// Waits until the process has exited and all its output is read.
    fn ended(mut self) -> ExitStatus {
        let status = self.child.wait().expect("it has ended");
        for reader in self.readers {
            reader.join().expect("it was heard");
        }
        status
    }
}

/// A process that runs on a copy of a member's data.
pub(crate) struct Copy {
    _child: ChildGuard,
    said: std::sync::mpsc::Receiver<Report>,
}

impl Copy {
    /// Waits for a report for which `find` returns a value.
    pub(crate) fn wait<T>(&self, within: Duration, find: impl Fn(Report) -> Option<T>) -> T {
        let deadline = Instant::now() + within;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let said = self.said.recv_timeout(left).expect("it says so in time");
            if let Some(found) = find(said) {
                return found;
            }
        }
    }
}

pub(crate) struct Cluster {
    /// Declared first, so that the processes are killed before their directory is removed.
    processes: Vec<Option<Process>>,
    directory: TempDir,
    /// The seed of the members' keys. A node's port is derived from its key, so clusters on
    /// loopback need different keys to stay out of each other's way.
    keys: u128,
    durable: bool,
    compacts: bool,
    pause: Duration,
    router: Option<Router>,
    incarnations: Vec<u64>,
    /// For each member, whether its data was corrupted since it was last online.
    damaged: Vec<bool>,
    observed: Arc<(Mutex<Observed>, Condvar)>,
}

impl Cluster {
    /// Starts members on loopback, and waits until all are online voters.
    pub(crate) fn start(members: usize, durable: bool) -> Self {
        Self::new(members, durable, false, None).started()
    }

    /// Starts two clusters on disk, on different networks, whose members have the same keys.
    pub(crate) fn two_with_same_keys(members: usize) -> [Self; 2] {
        let [first, mut second] = [(); 2].map(|()| Self::new(members, true, false, None));
        second.keys = first.keys;
        [first, second].map(Self::started)
    }

    /// Starts members connected through a router. Returns `None` if the test must be skipped.
    pub(crate) fn routed(members: usize, durable: bool) -> Option<Self> {
        Self::router(members)
            .map(|router| Self::new(members, durable, false, Some(router)).started())
    }

    /// Like [`routed`](Self::routed), but members store their data on disk, and there is one
    /// extra host on which no member runs.
    pub(crate) fn with_spare_host(members: usize) -> Option<Self> {
        let router = Self::router(members + 1);
        router.map(|router| Self::new(members, true, false, Some(router)).started())
    }

    /// Starts on-disk members that compact their logs, on loopback unless there is a router.
    pub(crate) fn compacting(members: usize, router: Option<Router>) -> Self {
        Self::new(members, true, true, router).started()
    }

    pub(crate) fn router(members: usize) -> Option<Router> {
        or_skip("network namespaces", Router::new(members))
    }

    fn started(mut self) -> Self {
        for member in 0..self.len() {
            self.spawn(member);
        }
        for member in 0..self.len() {
            self.wait_voter(member);
        }
        self
    }

    fn new(members: usize, durable: bool, compacts: bool, router: Option<Router>) -> Self {
        let directory = TempDir::new("processes");
        std::fs::create_dir_all(directory.file("run")).expect("a directory");
        let observed = Observed {
            members: vec![State::default(); members],
            answers: vec![0; members],
            failures: vec![0; members],
            ..Observed::default()
        };
        let random = *Digest::random().as_bytes().first_chunk().expect("32 bytes");
        let keys = u128::from_le_bytes(random);
        Self {
            directory,
            keys: if router.is_some() { 0 } else { keys },
            durable,
            compacts,
            pause: if compacts || all_variations() {
                BUSY
            } else {
                CALM
            },
            router,
            incarnations: vec![0; members],
            damaged: vec![false; members],
            processes: (0..members).map(|_| None).collect(),
            observed: Arc::new((Mutex::new(observed), Condvar::new())),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.processes.len()
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.0.lock().expect("not poisoned")
    }

    pub(crate) fn state(&self, member: usize) -> State {
        self.observed().members[member].clone()
    }

    /// Returns whether a member has a process, even a paused one.
    pub(crate) fn is_running(&self, member: usize) -> bool {
        self.processes[member].is_some()
    }

    /// Makes the router drop all packets on the one-way routes in `ways`, and on no others.
    pub(crate) fn cut(&mut self, ways: &BTreeSet<Way>) {
        let router = self.router.as_mut();
        router.expect("a router").cut(ways);
    }

    /// Sets a member's link up or down.
    pub(crate) fn plug(&self, member: usize, plugged: bool) {
        let router = self.router.as_ref();
        router.expect("a router").plug(member, plugged);
    }

    pub(crate) const fn is_routed(&self) -> bool {
        self.router.is_some()
    }

    pub(crate) fn wipe(&self, member: usize) {
        assert!(!self.is_running(member), "stop the member first");
        let data = self.directory.file(format!("data-{member}"));
        std::fs::remove_dir_all(data).expect("the member has data");
    }

    /// Copies a stopped member's data, replacing any earlier backup.
    pub(crate) fn back_up(&self, member: usize) {
        assert!(!self.is_running(member), "stop the member first");
        let [data, copy] =
            ["data", "copy"].map(|name| self.directory.file(format!("{name}-{member}")));
        replace(&data, &copy);
    }

    /// Restores a stopped member's data from its backup.
    pub(crate) fn restore(&self, member: usize) {
        assert!(!self.is_running(member), "stop the member first");
        let [data, copy] =
            ["data", "copy"].map(|name| self.directory.file(format!("{name}-{member}")));
        replace(&copy, &data);
    }

    /// Flips a bit at each offset (modulo the file size) in a stopped member's database. The
    /// journal is left intact, because the store would mistake corruption at the journal's end
    /// for an interrupted commit.
    pub(crate) fn damage(&mut self, member: usize, offsets: &[u64]) {
        assert!(!self.is_running(member), "stop the member first");
        let file = self.directory.file(format!("data-{member}/groups.redb"));
        let mut bytes = std::fs::read(&file).expect("the member has data");
        for offset in offsets {
            let at = (offset % bytes.len() as u64) as usize;
            bytes[at] ^= 1 << (offset >> 61);
        }
        std::fs::write(&file, bytes).expect("it can be written");
        self.damaged[member] = true;
        let mut observed = self.observed();
        observed.members[member].worked = false;
    }

    /// Returns how often a member found its store corrupt and moved the files out of the way.
    pub(crate) fn set_aside(&self) -> u32 {
        self.observed().set_aside
    }

    /// Starts a member's process, reusing its data directory if it is durable.
    pub(crate) fn spawn(&mut self, member: usize) {
        assert!(self.processes[member].is_none(), "already running");
        let data = self.directory.file(format!("data-{member}"));
        // If the member's previous process came online, it has dealt with any corrupt data.
        self.damaged[member] &= !self.state(member).worked;
        let identity = Identity {
            network: self.directory.path().to_string_lossy().into_owned(),
            keys: self.keys,
            number: member as u8 + 1,
            members: self.len() as u32,
            incarnation: self.incarnations[member],
            data: self.durable.then_some(data),
            damaged: self.damaged[member],
            routed: self.is_routed(),
            compacts: self.compacts,
            pause: self.pause,
            copy_on: None,
        };
        self.incarnations[member] += 1;
        self.observed().members[member] = State {
            damaged: identity.damaged,
            ..State::default()
        };
        let mut child = self.run(member, &identity);
        let stdout = child.stdout.take().expect("it is piped");
        let stderr = child.stderr.take().expect("it is piped");
        let readers = [self.listen(member, stdout), self.listen(member, stderr)];
        let orders = child.stdin.take().expect("it is piped");
        self.processes[member] = Some(Process {
            child,
            orders,
            readers,
        });
    }

    fn run(&self, host: usize, identity: &Identity) -> ChildGuard {
        let role = serde_json::to_string(identity).expect("it encodes");
        let launcher = self.router.as_ref().map(|router| router.enter(host));
        let mut command = test_command(launcher, "processes::member::member");
        command
            .env(ROLE, role)
            .env("MOSAIK_RUNTIME_DIR", self.directory.file("run"))
            .env_remove("MOSAIK_PRESET")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        ChildGuard::spawn(&mut command)
    }

    /// Starts a duplicate of `member` from its backup, on the extra host of `with_spare_host`.
    pub(crate) fn start_copy(&self, member: usize) -> Copy {
        let identity = Identity {
            network: self.directory.path().to_string_lossy().into_owned(),
            keys: self.keys,
            number: member as u8 + 1,
            members: self.len() as u32,
            incarnation: 1_000,
            data: Some(self.directory.file(format!("copy-{member}"))),
            damaged: false,
            routed: true,
            compacts: self.compacts,
            pause: self.pause,
            copy_on: Some(self.len()),
        };
        let mut child = self.run(self.len(), &identity);
        let mut stderr = child.stderr.take().expect("it is piped");
        std::thread::spawn(move || std::io::copy(&mut stderr, &mut std::io::sink()));
        let said =
            child.reports(|line| serde_json::from_str(line.split_once(REPORT_PREFIX)?.1).ok());
        Copy {
            _child: child,
            said,
        }
    }

    pub(crate) fn failures(&self) -> usize {
        let observed = self.observed();
        observed.failures.iter().sum()
    }

    /// Records a member's output in the background.
    fn listen(&self, member: usize, lines: impl Read + Send + 'static) -> JoinHandle<()> {
        let observed = Arc::clone(&self.observed);
        for_each_line(lines, move |line| {
            observed.0.lock().expect("not poisoned").take(member, line);
            observed.1.notify_all();
        })
    }

    pub(crate) fn kill(&mut self, member: usize) {
        let mut process = running(self.processes[member].take());
        process.child.kill().expect("it is killed");
        process.ended();
    }

    /// Shuts a member down gracefully and asserts that it exits successfully.
    pub(crate) fn quit(&mut self, member: usize) {
        self.tell(member, Order::Quit);
        let process = running(self.processes[member].as_mut());
        let ends = process.child.wait_timeout(seconds(60)).is_some();
        assert!(ends, "member {member} does not end: {}", self.diagnostics());
        let process = running(self.processes[member].take());
        let status = process.ended();
        assert!(
            status.success(),
            "member {member} ended badly: {}",
            self.diagnostics()
        );
    }

    pub(crate) fn pause(&self, member: usize, paused: bool) {
        use rustix::process::{Pid, Signal, kill_process};
        let process = running(self.processes[member].as_ref());
        let signal = if paused { Signal::STOP } else { Signal::CONT };
        let pid = Pid::from_child(&process.child);
        kill_process(pid, signal).expect("it is signalled");
    }

    /// Makes `member` the leader without retrying. Use this only in timing-sensitive tests (named
    /// `timed_*`), because on a busy machine the leadership transfer may time out.
    pub(crate) fn lead(&mut self, member: usize) {
        // Wait for successful operations, which show that the member has caught up with the log.
        self.wait_progress_of(&[member], PROGRESS_OPS / 10);
        let leader = self.wait("exactly one member leads", |observed| {
            observed.sole_leader()
        });
        if leader == member {
            return;
        }
        let requested = Instant::now();
        self.tell(leader, Order::Transfer(member as u8 + 1));
        let successor = self.wait("leadership moves", |observed| {
            observed.sole_leader().filter(|next| *next != leader)
        });
        assert_eq!(successor, member);
        // A leader change that takes over 5 s (ten election timeouts) would have been caused by an
        // election, not by the transfer.
        assert!(requested.elapsed() < seconds(5), "the transfer was late");
    }

    /// Forces a member to resume the group on its own, as if the majority were lost for good.
    pub(crate) fn recover(&mut self, member: usize) {
        self.tell(member, Order::Recover);
    }

    pub(crate) fn stop(&mut self) {
        for member in 0..self.len() {
            self.tell(member, Order::Stop);
        }
        for member in 0..self.len() {
            self.wait_state(member, "has stopped its clients", |it| it.stopped);
        }
    }

    /// Stops one member's clients, even if the member is not online yet.
    pub(crate) fn stop_member(&mut self, member: usize) {
        self.tell(member, Order::Stop);
        self.wait_state(member, "has stopped its clients", |it| it.stopped);
    }

    /// Returns a member's applied commands, using strong reads.
    pub(crate) fn held(&mut self, member: usize) -> Vec<Id> {
        self.tell(member, Order::Show);
        let what = format!("member {member} shows what it holds");
        self.wait(&what, |observed| {
            let state = &mut observed.members[member];
            let shown = std::mem::take(&mut state.shown);
            shown.then(|| std::mem::take(&mut state.held))
        })
    }

    fn tell(&self, member: usize, order: Order) {
        let process = running(self.processes[member].as_ref());
        let line = serde_json::to_string(&order).expect("it encodes");
        writeln!(&process.orders, "{line}").expect("it listens");
    }

    /// Makes the clients of each running member start this many operations without a pause.
    pub(crate) fn burst(&self, operations: usize) {
        for member in (0..self.len()).filter(|member| self.is_running(*member)) {
            self.tell(member, Order::Burst(operations));
        }
    }

    /// Waits until `find` returns a value for the reports so far.
    fn wait<T>(&self, what: &str, mut find: impl FnMut(&mut Observed) -> Option<T>) -> T {
        let mut found = None;
        let is_missing = |observed: &mut Observed| {
            found = find(observed);
            found.is_none()
        };
        let changed = &self.observed.1;
        drop(changed.wait_timeout_while(self.observed(), seconds(60), is_missing));
        found.unwrap_or_else(|| panic!("not in time: {what}; {}", self.diagnostics()))
    }

    fn wait_state(&self, member: usize, what: &str, holds: impl Fn(&State) -> bool) {
        let what = format!("member {member} {what}");
        self.wait(&what, |it| holds(&it.members[member]).then_some(()));
    }

    pub(crate) fn wait_voter(&self, member: usize) {
        self.wait_state(member, "is an online voter", |it| it.online && it.votes);
    }

    pub(crate) fn wait_online(&self, member: usize, online: bool) {
        let what = format!("is online: {online}");
        self.wait_state(member, &what, |it| it.online == online);
    }

    pub(crate) fn wait_compacted(&self, member: usize) {
        self.wait_state(member, "has compacted its log", |it| it.compacted);
    }

    /// Waits 4 s, then asserts that `member` is offline and that no operation succeeded meanwhile.
    pub(crate) fn stays_offline(&self, member: usize) {
        let answers = self.observed().answers.clone();
        std::thread::sleep(Duration::from_secs(4));
        let observed = self.observed();
        assert!(
            !observed.members[member].online,
            "online without a majority"
        );
        assert_eq!(observed.answers, answers, "progress without a majority");
    }

    /// Waits until an operation of a member's clients fails.
    pub(crate) fn wait_failure(&self, member: usize) {
        let before = self.observed().failures[member];
        self.wait(&format!("a client of member {member} fails"), |observed| {
            (observed.failures[member] > before).then_some(())
        });
    }

    /// Waits until this many more operations succeed.
    pub(crate) fn wait_progress(&self, operations: usize) {
        let all: Vec<_> = (0..self.len()).collect();
        self.wait_progress_of(&all, operations);
    }

    /// Waits until this many more operations succeed on the given members.
    ///
    /// Each member starts that many in a burst, so a fault that follows at once interrupts some.
    pub(crate) fn wait_progress_of(&self, members: &[usize], operations: usize) {
        self.burst(operations);
        let sum = |answers: &[usize]| members.iter().map(|at| answers[*at]).sum::<usize>();
        let before = sum(&self.observed().answers);
        self.wait(&format!("members {members:?} go on"), |observed| {
            (sum(&observed.answers) >= before + operations).then_some(())
        });
    }

    /// Waits until a running member other than `not` claims to lead, and returns it.
    pub(crate) fn wait_leader(&self, not: Option<usize>) -> usize {
        let alive: Vec<_> = self.processes.iter().map(Option::is_some).collect();
        self.wait("there is a leader", |observed| {
            let members = observed.members.iter().zip(&alive).enumerate();
            let mut leaders = members
                .filter(|(member, (state, alive))| state.leads && **alive && Some(*member) != not);
            leaders.next().map(|(member, _)| member)
        })
    }

    /// Stops the group and checks the history. Returns the numbers of started operations,
    /// successful operations and applied commands.
    pub(crate) fn conclude(mut self) -> [usize; 3] {
        self.stop();
        let held: Vec<_> = (0..self.len()).map(|member| self.held(member)).collect();
        for (member, ids) in held.iter().enumerate() {
            assert!(*ids == held[0], "members 0 and {member} differ");
        }
        for member in 0..self.len() {
            self.quit(member);
        }
        let observed = std::mem::take(&mut *self.observed());
        let history = History::of(observed.notes);
        let counts = [history.asked(), history.told(), held[0].len()];
        let [asked, told, commands] = counts;
        println!("{asked} operations asked, {told} answered, {commands} commands held");
        history.check(&held[0]);
        assert!(
            observed.panics.is_empty(),
            "a member has panicked: {:#?}",
            observed.panics
        );
        counts
    }

    /// Formats each member's state and latest output for a failure message.
    fn diagnostics(&self) -> String {
        let observed = self.observed();
        let members = observed.members.iter().enumerate();
        let words = members.map(|(member, state)| {
            let State {
                online,
                votes,
                leads,
                other,
                ..
            } = state;
            let other = other.join("\n    ");
            format!("member {member}: online {online}, votes {votes}, leads {leads}\n    {other}")
        });
        words.collect::<Vec<_>>().join("\n")
    }
}

impl Observed {
    fn sole_leader(&self) -> Option<usize> {
        let mut leaders = (0..self.members.len()).filter(|member| self.members[*member].leads);
        leaders.next().filter(|_| leaders.next().is_none())
    }

    fn take(&mut self, member: usize, line: String) {
        let state = &mut self.members[member];
        // The test harness may print text before the prefix.
        let said = line.split_once(REPORT_PREFIX).map(|(_, said)| said);
        match said.and_then(|said| serde_json::from_str(said).ok()) {
            Some(Report::Online(online)) => {
                state.online = online;
                state.worked |= online;
            }
            Some(Report::Votes(votes)) => state.votes = votes,
            Some(Report::Leads(leads)) => state.leads = leads,
            Some(Report::SetAside) => self.set_aside += 1,
            Some(Report::SharesKey(was_first)) => state.shares_key = Some(was_first),
            Some(Report::Halted(why)) => state.other.push(format!("halted: {why}")),
            Some(Report::Compacted) => state.compacted = true,
            Some(Report::Failed) => self.failures[member] += 1,
            Some(Report::Stopped) => state.stopped = true,
            Some(Report::Held(held)) if held.is_empty() => state.shown = true,
            Some(Report::Held(held)) => state.held.extend(held),
            Some(Report::Noted(note)) => {
                self.answers[member] += usize::from(matches!(note, Note::Completed { .. }));
                self.notes.push(note);
            }
            None => {
                // redb panics on some corruption, and the store turns that panic into an error.
                let expected = state.damaged && line.contains("/redb-");
                if line.contains("panicked at") && !expected {
                    self.panics.push(format!("member {member}: {line}"));
                }
                state.other.push(line);
                let keep = state.other.len().saturating_sub(20);
                state.other.drain(..keep);
            }
        }
    }
}
