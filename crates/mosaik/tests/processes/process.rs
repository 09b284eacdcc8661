//! The test's side of a member's process, and of all of them.

use {
    super::{
        history::{History, Id, Note},
        member::{Identity, MARK, ROLE, Said, Told},
    },
    core::time::Duration,
    std::{
        collections::BTreeSet,
        io::{Read, Write},
        path::Path,
        process::{ChildStdin, ExitStatus, Stdio},
        sync::{Arc, Condvar, Mutex},
        thread::JoinHandle,
        time::Instant,
    },
    testkit::{
        ChildGuard, TempDir, for_each_line, or_skip,
        router::{Router, Way},
        seconds, test_command,
    },
};

/// Operations that show that a group is at work.
pub(crate) const SOME: usize = 100;

/// Copies a directory of files to where there may be another one, which is removed.
fn replace(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).expect("it can be removed");
    }
    std::fs::create_dir(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("it kept something") {
        let entry = entry.expect("an entry");
        std::fs::copy(entry.path(), to.join(entry.file_name())).expect("a file is copied");
    }
}

/// What the processes of one test have said, and a bell for every line.
#[derive(Default)]
struct Heard {
    notes: Vec<Note>,
    /// How often each member's clients, of all its lives, were answered.
    answers: Vec<usize>,
    /// How often they were not.
    failures: Vec<usize>,
    /// How often damaged data was set aside.
    set_aside: u32,
    /// What no process may say.
    panics: Vec<String>,
    members: Vec<State>,
}

/// What is known of one member's present process.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) online: bool,
    /// Whether it may find damage.
    damaged: bool,
    /// Whether it ever was online.
    worked: bool,
    pub(crate) votes: bool,
    pub(crate) leads: bool,
    /// Whether another process with its key was first, if there is one.
    pub(crate) shares_key: Option<bool>,
    /// Whether its log does not begin at the beginning.
    cut: bool,
    pub(crate) stopped: bool,
    /// What was shown so far of what the group holds.
    held: Vec<Id>,
    shown: bool,
    /// Its last lines that are not meant for the test.
    other: Vec<String>,
}

struct Process {
    child: ChildGuard,
    orders: ChildStdin,
    ears: [JoinHandle<()>; 2],
}

impl Process {
    /// Waits until it has ended and all that it said was heard.
    fn ended(mut self) -> ExitStatus {
        let status = self.child.wait().expect("it has ended");
        for ear in self.ears {
            ear.join().expect("it was heard");
        }
        status
    }
}

/// A process that runs on a copy of a member's data.
pub(crate) struct Copy {
    _child: ChildGuard,
    said: std::sync::mpsc::Receiver<Said>,
}

impl Copy {
    /// Waits until it says something of this kind.
    pub(crate) fn wait<T>(&self, within: Duration, look: impl Fn(Said) -> Option<T>) -> T {
        let deadline = Instant::now() + within;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let said = self.said.recv_timeout(left).expect("it says so in time");
            if let Some(found) = look(said) {
                return found;
            }
        }
    }
}

/// A group of processes, in a place of its own that is gone afterwards.
pub(crate) struct Cluster {
    /// Declared first, so that the processes are killed before their directory is removed.
    processes: Vec<Option<Process>>,
    place: TempDir,
    durable: bool,
    cuts: bool,
    router: Option<Router>,
    lives: Vec<u64>,
    /// Whose data was damaged since it worked last.
    damaged: Vec<bool>,
    heard: Arc<(Mutex<Heard>, Condvar)>,
}

impl Cluster {
    /// Starts so many members on loopback, and waits until each takes commands and counts.
    pub(crate) fn start(members: usize, durable: bool) -> Self {
        Self::begin(members, durable, false, None)
    }

    /// As [`start`](Self::start), with a router between the members; says so where there can be
    /// none.
    pub(crate) fn routed(members: usize, durable: bool) -> Option<Self> {
        Self::router(members).map(|router| Self::begin(members, durable, false, Some(router)))
    }

    /// As [`routed`](Self::routed), durable, with a host that nobody is on yet.
    pub(crate) fn with_spare_host(members: usize) -> Option<Self> {
        let router = Self::router(members + 1);
        router.map(|router| Self::begin(members, true, false, Some(router)))
    }

    /// Durable members of a group that cuts its logs, with a router between them where there can
    /// be one.
    pub(crate) fn cutting(members: usize) -> Self {
        Self::begin(members, true, true, Self::router(members))
    }

    /// A router between members; says so where there can be none.
    fn router(members: usize) -> Option<Router> {
        or_skip("network namespaces", Router::new(members))
    }

    fn begin(members: usize, durable: bool, cuts: bool, router: Option<Router>) -> Self {
        let place = TempDir::new("processes");
        std::fs::create_dir_all(place.file("run")).expect("a directory");
        let heard = Heard {
            members: vec![State::default(); members],
            answers: vec![0; members],
            failures: vec![0; members],
            ..Heard::default()
        };
        let mut cluster = Self {
            place,
            durable,
            cuts,
            router,
            lives: vec![0; members],
            damaged: vec![false; members],
            processes: (0..members).map(|_| None).collect(),
            heard: Arc::new((Mutex::new(heard), Condvar::new())),
        };
        for member in 0..members {
            cluster.spawn(member);
        }
        for member in 0..members {
            cluster.wait_voter(member);
        }
        cluster
    }

    pub(crate) fn len(&self) -> usize {
        self.processes.len()
    }

    /// What is known of a member's present process.
    pub(crate) fn state(&self, member: usize) -> State {
        self.heard.0.lock().expect("not poisoned").members[member].clone()
    }

    /// Whether a member has a process, paused or not.
    pub(crate) fn lives(&self, member: usize) -> bool {
        self.processes[member].is_some()
    }

    /// From now on these ways between members are cut, and no others.
    pub(crate) fn cut(&mut self, ways: &BTreeSet<Way>) {
        let router = self.router.as_mut();
        router.expect("there is one").cut(ways);
    }

    /// Takes out a member's cable, or puts it in.
    pub(crate) fn plug(&self, member: usize, plugged: bool) {
        let router = self.router.as_ref();
        router.expect("there is one").plug(member, plugged);
    }

    /// Whether there is a router between the members.
    pub(crate) const fn is_routed(&self) -> bool {
        self.router.is_some()
    }

    /// Takes away what a member that does not live has kept.
    pub(crate) fn wipe(&self, member: usize) {
        assert!(!self.lives(member), "it would notice");
        let data = self.place.file(format!("data-{member}"));
        std::fs::remove_dir_all(data).expect("it kept something");
    }

    /// Makes a copy of what a member that does not live has kept, in place of the copy before.
    pub(crate) fn back_up(&self, member: usize) {
        assert!(!self.lives(member), "it would go on writing");
        let [data, copy] = ["data", "copy"].map(|name| self.place.file(format!("{name}-{member}")));
        replace(&data, &copy);
    }

    /// Puts the copy in place of what a member that does not live has kept since.
    pub(crate) fn put_back(&self, member: usize) {
        assert!(!self.lives(member), "it would notice");
        let [data, copy] = ["data", "copy"].map(|name| self.place.file(format!("{name}-{member}")));
        replace(&copy, &data);
    }

    /// Changes one bit of the stored tables of a member that does not live, at each of these
    /// places, taken as numbers of a circle. Not of the journal: damage of its end is not told from
    /// a commit that was cut short.
    pub(crate) fn damage(&mut self, member: usize, places: &[u64]) {
        assert!(!self.lives(member), "it would not notice");
        let file = self.place.file(format!("data-{member}/groups.redb"));
        let mut bytes = std::fs::read(&file).expect("it kept something");
        for place in places {
            let at = (place % bytes.len() as u64) as usize;
            bytes[at] ^= 1 << (place >> 61);
        }
        std::fs::write(&file, bytes).expect("it can be written");
        self.damaged[member] = true;
        let mut heard = self.heard.0.lock().expect("not poisoned");
        heard.members[member].worked = false;
    }

    /// How often members have set damaged data aside.
    pub(crate) fn set_aside(&self) -> u32 {
        self.heard.0.lock().expect("not poisoned").set_aside
    }

    /// Starts a member's next life, with the data of the one before, if it keeps any.
    pub(crate) fn spawn(&mut self, member: usize) {
        assert!(self.processes[member].is_none(), "one life at a time");
        let data = self.place.file(format!("data-{member}"));
        // A life that came online has found what there was to find.
        self.damaged[member] &= !self.state(member).worked;
        let identity = Identity {
            network: self.place.path().to_string_lossy().into_owned(),
            number: member as u8 + 1,
            members: self.len() as u32,
            life: self.lives[member],
            data: self.durable.then_some(data),
            damaged: self.damaged[member],
            routed: self.is_routed(),
            cuts: self.cuts,
            copy_on: None,
        };
        self.lives[member] += 1;
        self.heard.0.lock().expect("not poisoned").members[member] = State {
            damaged: identity.damaged,
            ..State::default()
        };
        let mut child = self.run(member, &identity);
        let stdout = child.stdout.take().expect("it is piped");
        let stderr = child.stderr.take().expect("it is piped");
        let ears = [self.listen(member, stdout), self.listen(member, stderr)];
        let orders = child.stdin.take().expect("it is piped");
        self.processes[member] = Some(Process {
            child,
            orders,
            ears,
        });
    }

    /// Starts a process on a host.
    fn run(&self, host: usize, identity: &Identity) -> ChildGuard {
        let role = serde_json::to_string(identity).expect("it encodes");
        let launcher = self.router.as_ref().map(|router| router.enter(host));
        let mut command = test_command(launcher, "member::member");
        command
            .env(ROLE, role)
            .env("MOSAIK_RUNTIME_DIR", self.place.file("run"))
            .env_remove("MOSAIK_PRESET")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        ChildGuard::spawn(&mut command)
    }

    /// Starts the copy that was made of a member's data on the spare host.
    pub(crate) fn start_copy(&self, member: usize) -> Copy {
        let identity = Identity {
            network: self.place.path().to_string_lossy().into_owned(),
            number: member as u8 + 1,
            members: self.len() as u32,
            life: 1_000,
            data: Some(self.place.file(format!("copy-{member}"))),
            damaged: false,
            routed: true,
            cuts: self.cuts,
            copy_on: Some(self.len()),
        };
        let mut child = self.run(self.len(), &identity);
        let stdout = child.stdout.take().expect("it is piped");
        let mut stderr = child.stderr.take().expect("it is piped");
        std::thread::spawn(move || std::io::copy(&mut stderr, &mut std::io::sink()));
        let (sender, said) = std::sync::mpsc::channel();
        for_each_line(stdout, move |line| {
            if let Some((_, json)) = line.split_once(MARK)
                && let Ok(said) = serde_json::from_str(json)
            {
                // The receiver is gone once the test has dropped the process.
                let _ = sender.send(said);
            }
        });
        Copy {
            _child: child,
            said,
        }
    }

    /// How often the clients of all members were told that something failed.
    pub(crate) fn failures(&self) -> usize {
        let heard = self.heard.0.lock().expect("not poisoned");
        heard.failures.iter().sum()
    }

    /// Takes down what a process says.
    fn listen(&self, member: usize, lines: impl Read + Send + 'static) -> JoinHandle<()> {
        let heard = Arc::clone(&self.heard);
        for_each_line(lines, move |line| {
            heard.0.lock().expect("not poisoned").take(member, line);
            heard.1.notify_all();
        })
    }

    /// Ends a member's process in the middle of whatever it does.
    pub(crate) fn kill(&mut self, member: usize) {
        let mut process = self.processes[member].take().expect("it lives");
        process.child.kill().expect("it is killed");
        process.ended();
    }

    /// Lets a member leave in good order.
    pub(crate) fn quit(&mut self, member: usize) {
        self.tell(member, Told::Quit);
        let process = self.processes[member].as_mut().expect("it lives");
        let ends = process.child.wait_timeout(seconds(60)).is_some();
        assert!(ends, "member {member} does not end: {}", self.last_words());
        let process = self.processes[member].take().expect("it lives");
        let status = process.ended();
        assert!(
            status.success(),
            "member {member} ended badly: {}",
            self.last_words()
        );
    }

    /// Lets a member's process stand still, or go on.
    pub(crate) fn pause(&self, member: usize, paused: bool) {
        use rustix::process::{Pid, Signal, kill_process};
        let process = self.processes[member].as_ref().expect("it lives");
        let signal = if paused { Signal::STOP } else { Signal::CONT };
        let pid = Pid::from_child(&process.child);
        kill_process(pid, signal).expect("it is signalled");
    }

    /// Tells `from`, which leads, to hand leadership to `to`.
    fn hand_over(&mut self, from: usize, to: usize) {
        self.tell(from, Told::HandOver(to as u8 + 1));
    }

    /// Makes a member the leader. Leadership stays where it is if whoever is to take it over is too slow.
    pub(crate) fn lead(&mut self, member: usize) {
        let mut leader = self.wait_leader(None);
        while leader != member {
            self.hand_over(leader, member);
            let asked = Instant::now();
            while !self.state(member).leads && asked.elapsed() < seconds(2) {
                std::thread::sleep(Duration::from_millis(20));
            }
            leader = self.wait_leader(None);
        }
    }

    /// Tells a member to go on without the majority.
    pub(crate) fn recover(&mut self, member: usize) {
        self.tell(member, Told::Recover);
    }

    /// Ends the load, and waits until it has ended.
    pub(crate) fn stop(&mut self) {
        for member in 0..self.len() {
            self.tell(member, Told::Stop);
        }
        for member in 0..self.len() {
            self.wait_stopped(member);
        }
    }

    /// Ends the load of one member, online or not yet.
    pub(crate) fn stop_member(&mut self, member: usize) {
        self.tell(member, Told::Stop);
        self.wait_stopped(member);
    }

    fn wait_stopped(&self, member: usize) {
        let what = format!("the clients of member {member} end");
        self.wait(&what, |heard| heard.members[member].stopped.then_some(()));
    }

    /// What a member holds when it has everything that was committed.
    pub(crate) fn held(&mut self, member: usize) -> Vec<Id> {
        self.tell(member, Told::Show);
        let what = format!("member {member} shows what it holds");
        self.wait(&what, |heard| {
            let state = &mut heard.members[member];
            let shown = std::mem::take(&mut state.shown);
            shown.then(|| std::mem::take(&mut state.held))
        })
    }

    fn tell(&mut self, member: usize, told: Told) {
        let process = self.processes[member].as_mut().expect("it lives");
        let line = serde_json::to_string(&told).expect("it encodes");
        writeln!(process.orders, "{line}").expect("it listens");
    }

    /// Waits until something holds of what was heard.
    fn wait<T>(&self, what: &str, mut look: impl FnMut(&mut Heard) -> Option<T>) -> T {
        let deadline = Instant::now() + seconds(60);
        let mut heard = self.heard.0.lock().expect("not poisoned");
        loop {
            if let Some(found) = look(&mut heard) {
                return found;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                drop(heard);
                panic!("not in time: {what}; {}", self.last_words());
            }
            heard = self
                .heard
                .1
                .wait_timeout(heard, left)
                .expect("not poisoned")
                .0;
        }
    }

    pub(crate) fn wait_voter(&self, member: usize) {
        let what = format!("member {member} is online and votes");
        self.wait(&what, |heard| {
            let state = &heard.members[member];
            (state.online && state.votes).then_some(())
        });
    }

    /// Waits until a member can be expected to take commands, or knows that it cannot.
    pub(crate) fn wait_online(&self, member: usize, online: bool) {
        let what = format!("member {member} is online: {online}");
        self.wait(&what, |heard| {
            (heard.members[member].online == online).then_some(())
        });
    }

    /// Waits until a member's log is cut.
    pub(crate) fn wait_cut(&self, member: usize) {
        let what = format!("the log of member {member} is cut");
        self.wait(&what, |heard| heard.members[member].cut.then_some(()));
    }

    /// Fails when a member comes online, or any member is answered, within some elections' time.
    pub(crate) fn stays_offline(&self, member: usize) {
        let answers = self.heard.0.lock().expect("not poisoned").answers.clone();
        std::thread::sleep(Duration::from_secs(4));
        let heard = self.heard.0.lock().expect("not poisoned");
        assert!(!heard.members[member].online, "it has no majority");
        assert_eq!(heard.answers, answers, "nobody has one");
    }

    /// Waits until an operation of a member's clients fails.
    pub(crate) fn wait_failure(&self, member: usize) {
        let before = self.heard.0.lock().expect("not poisoned").failures[member];
        self.wait(&format!("a client of member {member} fails"), |heard| {
            (heard.failures[member] > before).then_some(())
        });
    }

    /// Waits until so many more operations are answered.
    pub(crate) fn wait_progress(&self, operations: usize) {
        let all: Vec<_> = (0..self.len()).collect();
        self.wait_progress_of(&all, operations);
    }

    /// Waits until so many more operations of these members' clients are answered.
    pub(crate) fn wait_progress_of(&self, members: &[usize], operations: usize) {
        let sum = |answers: &[usize]| members.iter().map(|at| answers[*at]).sum::<usize>();
        let before = sum(&self.heard.0.lock().expect("not poisoned").answers);
        self.wait(&format!("members {members:?} go on"), |heard| {
            (sum(&heard.answers) >= before + operations).then_some(())
        });
    }

    /// Who leads: the first that says so, other than `not`.
    pub(crate) fn wait_leader(&self, not: Option<usize>) -> usize {
        let alive: Vec<_> = self.processes.iter().map(Option::is_some).collect();
        self.wait("there is a leader", |heard| {
            let members = heard.members.iter().zip(&alive).enumerate();
            let mut leaders = members
                .filter(|(member, (state, alive))| state.leads && **alive && Some(*member) != not);
            leaders.next().map(|(member, _)| member)
        })
    }

    /// Ends the load, and holds what the clients saw against what the members hold. Returns how
    /// many operations were asked and answered, and how many commands are held.
    pub(crate) fn conclude(mut self) -> [usize; 3] {
        self.stop();
        let held: Vec<_> = (0..self.len()).map(|member| self.held(member)).collect();
        for (member, ids) in held.iter().enumerate() {
            assert!(*ids == held[0], "members 0 and {member} differ");
        }
        for member in 0..self.len() {
            self.quit(member);
        }
        let heard = std::mem::take(&mut *self.heard.0.lock().expect("not poisoned"));
        let history = History::of(heard.notes);
        let counts = [history.asked(), history.told(), held[0].len()];
        let [asked, told, commands] = counts;
        println!("{asked} operations asked, {told} answered, {commands} commands held");
        history.check(&held[0]);
        assert!(
            heard.panics.is_empty(),
            "a member has panicked: {:#?}",
            heard.panics
        );
        counts
    }

    /// What the processes said last that nobody listened to.
    fn last_words(&self) -> String {
        let heard = self.heard.0.lock().expect("not poisoned");
        let members = heard.members.iter().enumerate();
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

impl Heard {
    fn take(&mut self, member: usize, line: String) {
        let state = &mut self.members[member];
        // The test runner's own words may stand before a line.
        let said = line.split_once(MARK).map(|(_, said)| said);
        match said.and_then(|said| serde_json::from_str(said).ok()) {
            Some(Said::Online(online)) => {
                state.online = online;
                state.worked |= online;
            }
            Some(Said::Votes(votes)) => state.votes = votes,
            Some(Said::Leads(leads)) => state.leads = leads,
            Some(Said::SetAside) => self.set_aside += 1,
            Some(Said::SharesKey(was_first)) => state.shares_key = Some(was_first),
            Some(Said::Halted(why)) => state.other.push(format!("halted: {why}")),
            Some(Said::Cut) => state.cut = true,
            Some(Said::Failed) => self.failures[member] += 1,
            Some(Said::Stopped) => state.stopped = true,
            Some(Said::Held(held)) if held.is_empty() => state.shown = true,
            Some(Said::Held(held)) => state.held.extend(held),
            Some(Said::Noted(note)) => {
                self.answers[member] += usize::from(matches!(note, Note::Told { .. }));
                self.notes.push(note);
            }
            None => {
                // Damaged tables are partly found by a panic, which the store makes an error.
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
