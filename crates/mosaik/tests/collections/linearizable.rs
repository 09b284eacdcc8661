//! Checks that collections stay linearizable while their processes are killed, paused and
//! partitioned, and that equal versions have equal contents.
//!
//! The default run is short. `MOSAIK_LINEARIZABLE_RUNS` sets the number of runs.
//! `MOSAIK_LINEARIZABLE_SEED` reproduces the faults, but not the processes' timing. Partitions
//! require network namespaces.

use {
    core::{num::NonZero, time::Duration},
    mosaik::{
        Digest, Network, SecretKey,
        collections::{Cell, CollectionConfig, Error, Guard, Lock, Map, Once, Set, Token, Version},
        discovery,
        groups::ConsensusConfig,
        iroh::EndpointAddr,
        network::Preset,
    },
    mosaik_primitives::prng::Prng,
    mosaik_sim::linearizability::{Model, Span, Verdict, check},
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        io::{Read, Write},
        process::Stdio,
        sync::{
            Arc, Condvar, Mutex,
            atomic::{AtomicBool, AtomicU64, Ordering},
        },
        time::{Instant, SystemTime, UNIX_EPOCH},
    },
    testkit::{
        ChildGuard, TempDir, for_each_line, or_skip,
        router::{self, Router},
        seconds, test_command,
    },
};

const ROLE: &str = "MOSAIK_TEST_LINEARIZABLE";
const RUNS: &str = "MOSAIK_LINEARIZABLE_RUNS";
const SEED: &str = "MOSAIK_LINEARIZABLE_SEED";
const MARK: &str = "@ ";

const MEMBERS: usize = 3;
const CLIENTS: usize = 8;
const FAULTS: u64 = 3;
/// A member counts as making progress once it completes this many operations.
const MIN_OPERATIONS: usize = 20;

/// The lock's lease, set to the minimum allowed.
const LEASE: Duration = Duration::from_secs(1);

/// The state of an object under test. Transactions use both slots, one for each of their
/// keys. All other objects use only the first.
type Values = [Option<u8>; 2];

/// The current values and the highest fencing token seen.
type State = (Values, u64);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Expected {
    Anything,
    Something,
    This(Option<u8>),
}

impl Expected {
    fn is(self, value: Option<u8>) -> bool {
        match self {
            Self::Anything => true,
            Self::Something => value.is_some(),
            Self::This(this) => value == this,
        }
    }
}

/// The effect of a write on one value.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum New {
    Same,
    To(Option<u8>),
}

impl New {
    fn after(self, before: Option<u8>) -> Option<u8> {
        match self {
            Self::Same => before,
            Self::To(value) => value,
        }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Call {
    Read(usize),
    /// Updates both values if both expectations hold.
    Write([Expected; 2], [New; 2]),
    /// Sets the first value, unless a higher fencing token has been seen.
    Fenced(u64, u8),
}

impl Call {
    /// Returns a write that affects only the first value.
    const fn one(expected: Expected, new: Option<u8>) -> Self {
        Self::Write([expected, Expected::Anything], [New::To(new), New::Same])
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Answer {
    Value(Option<u8>),
    Applied(bool),
}

/// The sequential specification of every [`Thing`].
struct Registers;

impl Model for Registers {
    type State = State;
    type Call = Call;
    type Reply = Answer;

    fn initial() -> State {
        State::default()
    }

    fn step((values, fence): &State, call: &Call, reply: Option<&Answer>) -> Option<State> {
        let before = (*values, *fence);
        let (after, answer) = match *call {
            Call::Read(at) => (before, Answer::Value(values[at])),
            Call::Write(expected, new) => {
                let applied = (0..2).all(|at| expected[at].is(values[at]));
                let after = [0, 1].map(|at| new[at].after(values[at]));
                let after = if applied { after } else { *values };
                ((after, *fence), Answer::Applied(applied))
            }
            Call::Fenced(token, _) if token < *fence => (before, Answer::Applied(false)),
            Call::Fenced(token, value) => (([Some(value), None], token), Answer::Applied(true)),
        };
        reply.is_none_or(|given| *given == answer).then_some(after)
    }
}

/// Checks that a history is linearizable. If not, the error shows the end of the longest
/// valid ordering that was found, and the operations that could not follow it.
fn explain(history: &[Span<Call, Answer>]) -> Result<(), String> {
    let longest = match check::<Registers>(history, u64::MAX) {
        Verdict::Linearizable => return Ok(()),
        Verdict::Violated { longest } => longest,
        Verdict::TooHard => unreachable!("the search has no step limit"),
    };
    let last = &longest[longest.len().saturating_sub(2 * CLIENTS)..];
    let last: Vec<_> = last.iter().map(|at| &history[*at]).collect();
    let rest = (0..history.len()).filter(|at| !longest.contains(at));
    let mut rest: Vec<_> = rest.map(|at| &history[at]).collect();
    rest.sort_by_key(|span| span.start);
    rest.truncate(2 * CLIENTS);
    Err(format!("no valid order continues {last:#?} with {rest:#?}"))
}

/// An object whose history is checked independently of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Thing {
    Key(u8),
    Pair,
    Element(u8),
    Cell,
    Once,
    /// A key that is written only with the lock's fencing tokens.
    Fenced,
}

/// The two map keys that are written only by transactions.
const PAIR: [u8; 2] = [100, 101];
/// The map key for fenced writes.
const FENCED: u8 = 102;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Report {
    Asked(u64, u64, Thing, Call),
    Told(u64, u64, Answer),
    /// The operation with this id definitely did not take effect.
    Refused(u64),
    /// The client held the lock: `(fencing token, time in nanoseconds since the Unix epoch)`.
    Holds(u64, u64),
    Stopped,
    /// The version and content hash of each collection.
    Content([(u64, u64); 4]),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Identity {
    network: Digest,
    number: usize,
    life: u64,
    data: std::path::PathBuf,
    is_routed: bool,
}

fn say(said: &Report) {
    println!("{MARK}{}", serde_json::to_string(said).expect("it encodes"));
}

fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.expect("after 1970").as_nanos() as u64
}

fn key(number: usize) -> SecretKey {
    SecretKey::from_bytes(&[number as u8 + 1; 32])
}

fn config() -> CollectionConfig {
    let consensus = ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(100))
        .with_heartbeat_jitter(Duration::from_millis(30))
        .with_max_missed_heartbeats(10)
        .with_election_timeout(Duration::from_millis(400))
        .with_election_timeout_jitter(Duration::from_millis(300))
        .with_bootstrap_delay(Duration::from_millis(500))
        .with_forward_timeout(Duration::from_secs(2))
        .with_query_timeout(Duration::from_secs(2))
        .with_min_voters(MEMBERS as u32 / 2 + 1)
        .with_digest_interval(NonZero::new(16))
        .build();
    CollectionConfig::default().with_consensus(consensus.expect("the configuration is valid"))
}

/// Entry point of a member's child process. Does nothing unless [`ROLE`] is set.
#[test]
fn member() {
    let Ok(role) = std::env::var(ROLE) else {
        return;
    };
    // Have the kernel kill this process when the parent test exits, even if this one is paused.
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .expect("it is asked for");
    tracing_subscriber::fmt()
        .with_env_filter("mosaik=error")
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    let identity: Identity = serde_json::from_str(&role).expect("an identity");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(live(identity));
}

async fn live(identity: Identity) {
    let mut discovery = discovery::Config::builder();
    let mut builder = Network::builder(identity.network)
        .with_preset(Preset::Local)
        .with_secret_key(key(identity.number))
        .with_data_dir(&identity.data);
    if identity.is_routed {
        let others = (0..MEMBERS).filter(|other| *other != identity.number);
        let known = others.map(|other| {
            EndpointAddr::new(key(other).public()).with_ip_addr(router::address(other))
        });
        discovery = discovery.with_bootstrap(known.collect::<Vec<_>>());
        let own = router::address(identity.number);
        builder = builder.with_preset(Preset::Isolated).with_addresses([own]);
    }
    let network = builder.with_discovery(discovery).build().await;
    let network = network.expect("a node starts");
    let things = Things {
        map: Map::writer_with_config(&network, "map", config()),
        set: Set::writer_with_config(&network, "set", config()),
        cell: Cell::writer_with_config(&network, "cell", config()),
        once: Once::writer_with_config(&network, "once", config()),
        lock: Lock::new_with_config(&network, "lock", config()).with_lease(LEASE),
        late: Arc::default(),
    };
    let (is_over, next) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicU64::new(0)),
    );
    let first = ((identity.number as u64) << 56) | (identity.life << 40);
    let clients = (0..CLIENTS).filter(|client| client % MEMBERS == identity.number);
    let clients: Vec<_> = clients
        .map(|client| {
            let (things, is_over, next) = (things.clone(), Arc::clone(&is_over), Arc::clone(&next));
            tokio::spawn(async move {
                let mut random = Prng::new(first ^ ((client as u64) << 32) ^ now());
                while !is_over.load(Ordering::Relaxed) {
                    let id = first + next.fetch_add(1, Ordering::Relaxed);
                    things.operate(id, &mut random).await;
                }
            })
        })
        .collect();
    // Run the clients until the parent sends a line or closes stdin.
    let line = || std::io::stdin().lines().next();
    let told = tokio::task::spawn_blocking(line).await;
    is_over.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("a client ends");
    }
    say(&Report::Stopped);
    if told.expect("it only reads").is_some() {
        // The parent sends the second line once the clients of all members have stopped.
        let told = tokio::task::spawn_blocking(line).await;
        if told.expect("it only reads").is_some() {
            say(&Report::Content(things.content().await));
        }
    }
    let ended = tokio::task::spawn_blocking(line).await;
    drop(ended);
    drop(things);
    network.close().await;
}

#[derive(Clone)]
struct Things {
    map: Map<u8, u8>,
    set: Set<u8>,
    cell: Cell<u8>,
    once: Once<u8>,
    lock: Lock,
    /// The fencing token from an earlier acquisition of the lock, which may be stale.
    late: Arc<Mutex<Option<Token>>>,
}

/// Returns the result of a write, or `None` on error. Reports definite failures to the parent.
fn outcome<T>(id: u64, written: Result<Version, Error<T>>) -> Option<Answer> {
    match written {
        Ok(version) => Some(Answer::Applied(version.applied())),
        Err(Error::Fenced(_)) => Some(Answer::Applied(false)),
        Err(error) => {
            if error.is_surely_not_done() {
                say(&Report::Refused(id));
            }
            None
        }
    }
}

fn read(id: u64, value: Result<Option<u8>, Error<()>>) -> Option<Answer> {
    if value.is_err() {
        say(&Report::Refused(id));
    }
    value.ok().map(Answer::Value)
}

impl Things {
    async fn operate(&self, id: u64, random: &mut Prng) {
        let thing = match random.next() % 10 {
            nth @ 0..=1 => Thing::Key(nth as u8),
            2..=3 => Thing::Pair,
            nth @ 4..=5 => Thing::Element(nth as u8),
            6 => Thing::Cell,
            7 => Thing::Once,
            _ => Thing::Fenced,
        };
        let mut value = || (random.next() % 5) as u8;
        let mut option = || Some(value()).filter(|value| *value != 0);
        let (one, other, new, action) = (option(), option(), option(), random.next() % 5);
        let asked = |call| say(&Report::Asked(id, now(), thing, call));
        let Self {
            map,
            set,
            cell,
            once,
            ..
        } = self;
        use Expected::{Anything, Something, This};
        let answer = match (thing, action) {
            (Thing::Key(key), 0..=1) => {
                asked(Call::Read(0));
                read(id, map.get_strong(&key).await)
            }
            (Thing::Key(key), 2) => {
                asked(Call::one(Anything, Some(7)));
                outcome(id, map.insert(key, 7).await)
            }
            (Thing::Key(key), 3) => {
                asked(Call::one(Something, None));
                outcome(id, map.remove(&key).await)
            }
            (Thing::Key(key), _) => {
                asked(Call::one(This(one), new));
                outcome(id, map.compare_exchange(key, one, new).await)
            }
            (Thing::Pair, 0..=1) => {
                let at = action as usize;
                asked(Call::Read(at));
                read(id, map.get_strong(&PAIR[at]).await)
            }
            (Thing::Pair, 2) => {
                asked(Call::Write(
                    [Anything; 2],
                    [New::To(Some(1)), New::To(None)],
                ));
                let both = map.transaction().insert(PAIR[0], 1).remove(PAIR[1]);
                outcome(id, both.commit().await)
            }
            (Thing::Pair, _) => {
                asked(Call::Write(
                    [This(one), This(other)],
                    [New::To(new), New::To(one)],
                ));
                let both = map
                    .transaction()
                    .expect(PAIR[0], one)
                    .expect(PAIR[1], other);
                let both = [(PAIR[0], new), (PAIR[1], one)].into_iter().fold(
                    both,
                    |both, (key, value)| match value {
                        Some(value) => both.insert(key, value),
                        None => both.remove(key),
                    },
                );
                outcome(id, both.commit().await)
            }
            (Thing::Element(element), 0..=1) => {
                asked(Call::Read(0));
                let has = set.contains_strong(&element).await;
                read(id, has.map(|has| has.then_some(1)))
            }
            (Thing::Element(element), 2..=3) => {
                asked(Call::one(This(None), Some(1)));
                outcome(id, set.insert(element).await)
            }
            (Thing::Element(element), _) => {
                asked(Call::one(Something, None));
                outcome(id, set.remove(&element).await)
            }
            (Thing::Cell, 0..=1) => {
                asked(Call::Read(0));
                read(id, cell.read_strong().await)
            }
            (Thing::Cell, 2) => {
                asked(Call::one(Anything, None));
                outcome(id, cell.clear().await)
            }
            (Thing::Cell, 3) => {
                asked(Call::one(Anything, Some(9)));
                outcome(id, cell.write(9).await)
            }
            (Thing::Cell, _) => {
                asked(Call::one(This(one), new));
                outcome(id, cell.compare_exchange(one, new).await)
            }
            (Thing::Once, 0..=2) => {
                asked(Call::Read(0));
                read(id, once.read_strong().await)
            }
            (Thing::Once, _) => {
                let value = (id >> 56 << 4) as u8 | (id >> 40) as u8;
                asked(Call::one(This(None), Some(value)));
                outcome(id, once.write(value).await)
            }
            (Thing::Fenced, 0) => {
                asked(Call::Read(0));
                read(id, map.get_strong(&FENCED).await)
            }
            (Thing::Fenced, _) => self.hold(id, action, random).await,
        };
        match answer {
            Some(answer) => say(&Report::Told(id, now(), answer)),
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    /// Performs a fenced write, either holding the lock or using an earlier holder's token.
    async fn hold(&self, id: u64, action: u64, random: &mut Prng) -> Option<Answer> {
        let late = *self.late.lock().expect("not poisoned");
        let guard = match late.filter(|_| action == 1) {
            Some(_) => None,
            None => Some(self.lock.try_acquire().await.ok()??),
        };
        let token = guard.as_ref().map(Guard::token).or(late)?;
        let tell = || {
            // Read the clock first: if the guard is still held afterwards, it was held at `at`.
            let at = now();
            if guard.as_ref().is_some_and(Guard::is_held) {
                say(&Report::Holds(token.number(), at));
            }
        };
        tell();
        let value = random.next() as u8;
        let call = Call::Fenced(token.number(), value);
        say(&Report::Asked(id, now(), Thing::Fenced, call));
        let written = self.map.fenced(token).insert(FENCED, value).await;
        let answer = outcome(id, written);
        tokio::time::sleep(Duration::from_millis(random.next() % 20)).await;
        tell();
        *self.late.lock().expect("not poisoned") = Some(token);
        if let Some(guard) = guard.filter(|_| action == 2) {
            // If the release fails, the lease expires instead.
            drop(guard.release().await);
        }
        answer
    }

    async fn content(&self) -> [(u64, u64); 4] {
        fn sum(values: impl Iterator<Item = u64>) -> u64 {
            values
                .map(|value| Prng::new(value).next())
                .fold(0, u64::wrapping_add)
        }
        macro_rules! current {
            ($what:expr) => {
                loop {
                    if let Ok(version) = $what.refreshed().await {
                        break version.as_u64();
                    }
                }
            };
        }
        let entries = |(key, value)| u64::from(key) << 8 | u64::from(value);
        [
            (current!(self.map), sum(self.map.iter().map(entries))),
            (current!(self.set), sum(self.set.iter().map(u64::from))),
            (
                current!(self.cell),
                sum(self.cell.read().into_iter().map(u64::from)),
            ),
            (
                current!(self.once),
                sum(self.once.read().into_iter().map(u64::from)),
            ),
        ]
    }
}

#[derive(Default)]
struct Heard {
    asked: BTreeMap<u64, (u64, Thing, Call)>,
    told: BTreeMap<u64, (u64, Answer)>,
    refused: BTreeSet<u64>,
    /// For each token, the interval in which its owner definitely held the lock.
    held: BTreeMap<u64, (u64, u64)>,
    /// The number of operations that each member has completed since it last started.
    answers: [usize; MEMBERS],
    stopped: [bool; MEMBERS],
    contents: BTreeMap<usize, [(u64, u64); 4]>,
    /// Error output from the members. Any entry fails the test.
    complaints: Vec<String>,
}

impl Heard {
    fn take(&mut self, member: usize, line: &str) {
        let Some((_, said)) = line.split_once(MARK) else {
            if line.contains("panicked") || line.contains("states of two members differ") {
                self.complaints.push(format!("member {member}: {line}"));
            }
            return;
        };
        // A killed process may leave its last line truncated.
        let Ok(said) = serde_json::from_str(said) else {
            return;
        };
        match said {
            Report::Asked(id, at, thing, call) => {
                self.asked.insert(id, (at, thing, call));
            }
            Report::Told(id, at, answer) => {
                self.told.insert(id, (at, answer));
                self.answers[member] += 1;
            }
            Report::Refused(id) => {
                self.refused.insert(id);
            }
            Report::Holds(token, at) => {
                let (first, last) = self.held.entry(token).or_insert((at, at));
                (*first, *last) = (at.min(*first), at.max(*last));
            }
            Report::Stopped => self.stopped[member] = true,
            Report::Content(content) => {
                self.contents.insert(member, content);
            }
        }
    }
}

struct Members {
    network: Digest,
    /// Declared before `place`, so that the processes are killed before that directory is removed.
    processes: [Option<ChildGuard>; MEMBERS],
    place: TempDir,
    router: Option<Router>,
    lives: [u64; MEMBERS],
    heard: Arc<(Mutex<Heard>, Condvar)>,
}

impl Members {
    fn start() -> Self {
        let router = or_skip("network namespaces for partitions", Router::new(MEMBERS));
        let place = TempDir::new("data");
        std::fs::create_dir_all(place.file("run")).expect("a directory");
        let mut this = Self {
            network: Digest::random(),
            place,
            router,
            processes: [const { None }; MEMBERS],
            lives: [0; MEMBERS],
            heard: Arc::default(),
        };
        (0..MEMBERS).for_each(|member| this.spawn(member));
        this
    }

    fn spawn(&mut self, member: usize) {
        let identity = Identity {
            network: self.network,
            number: member,
            life: self.lives[member],
            data: self.place.file(member.to_string()),
            is_routed: self.router.is_some(),
        };
        self.lives[member] += 1;
        self.heard.0.lock().expect("not poisoned").answers[member] = 0;
        let launcher = self.router.as_ref().map(|router| router.enter(member));
        let mut command = test_command(launcher, "collections::linearizable::member");
        command
            .env(ROLE, serde_json::to_string(&identity).expect("it encodes"))
            .env("MOSAIK_RUNTIME_DIR", self.place.file("run"))
            .env_remove("MOSAIK_PRESET")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = ChildGuard::spawn(&mut command);
        self.listen(member, child.stdout.take().expect("it is piped"));
        self.listen(member, child.stderr.take().expect("it is piped"));
        self.processes[member] = Some(child);
    }

    fn listen(&self, member: usize, lines: impl Read + Send + 'static) {
        let heard = Arc::clone(&self.heard);
        for_each_line(lines, move |line| {
            heard.0.lock().expect("not poisoned").take(member, &line);
            heard.1.notify_all();
        });
    }

    fn kill(&mut self, member: usize) {
        let mut process = self.processes[member].take().expect("it lives");
        process.kill_and_wait();
    }

    fn pause(&self, member: usize, signal: rustix::process::Signal) {
        let process = self.processes[member].as_ref().expect("it lives");
        let pid = rustix::process::Pid::from_child(process);
        rustix::process::kill_process(pid, signal).expect("it is signalled");
    }

    fn tell(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            let stdin = process.stdin.as_mut().expect("it is piped");
            stdin.write_all(b"next\n").expect("it listens");
        }
    }

    fn wait(&self, what: &str, is_so: impl Fn(&Heard) -> bool) {
        let (heard, bell) = &*self.heard;
        let deadline = Instant::now() + seconds(60);
        let mut heard = heard.lock().expect("not poisoned");
        while !is_so(&heard) {
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(
                !left.is_zero(),
                "not in time: {what}; {:?}",
                heard.complaints
            );
            heard = bell.wait_timeout(heard, left).expect("not poisoned").0;
        }
    }

    fn wait_progress(&self) {
        let before = self.heard.0.lock().expect("not poisoned").answers;
        self.wait("all members go on", |heard| {
            let mut both = heard.answers.iter().zip(before);
            both.all(|(now, before)| *now >= before + MIN_OPERATIONS)
        });
    }

    fn inject_fault(&mut self, random: &mut Prng) {
        let mut pass = |most_ms| {
            std::thread::sleep(Duration::from_millis(random.next() % most_ms));
            random.next()
        };
        let (member, other) = (pass(200) as usize % MEMBERS, pass(1) as usize % MEMBERS);
        match pass(1) % 5 {
            0 | 1 => {
                self.kill(member);
                pass(800);
                self.spawn(member);
            }
            2 => {
                self.pause(member, rustix::process::Signal::STOP);
                pass(1_500);
                self.pause(member, rustix::process::Signal::CONT);
            }
            what => {
                let others = (0..MEMBERS).filter(|other| *other != member);
                let both = others.flat_map(|other| [(member, other), (other, member)]);
                let ways = match what {
                    3 => both.collect(),
                    _ => BTreeSet::from([(member, other)]),
                };
                if let Some(router) = &mut self.router {
                    router.cut(&ways);
                    pass(2_000);
                }
                if let Some(router) = &mut self.router {
                    router.cut(&BTreeSet::new());
                }
            }
        }
    }

    /// Stops the clients, and checks the final contents and the recorded histories.
    fn conclude(mut self) -> usize {
        self.tell();
        self.wait("clients end", |heard| heard.stopped == [true; MEMBERS]);
        self.tell();
        self.wait("contents", |heard| heard.contents.len() == MEMBERS);
        let heard = std::mem::take(&mut *self.heard.0.lock().expect("not poisoned"));
        assert!(heard.complaints.is_empty(), "{:#?}", heard.complaints);
        let [first, others @ ..] = [0, 1, 2].map(|member| heard.contents[&member]);
        assert_eq!(
            others,
            [first; MEMBERS - 1],
            "versions and contents are equal"
        );
        let mut histories = BTreeMap::<Thing, Vec<Span<Call, Answer>>>::new();
        for (id, (at, thing, call)) in &heard.asked {
            let told = heard.told.get(id);
            let is_read = matches!(call, Call::Read(_));
            if heard.refused.contains(id) || told.is_none() && is_read {
                continue;
            }
            histories.entry(*thing).or_default().push(Span {
                call: *call,
                start: *at,
                end: told.copied(),
            });
        }
        let held: Vec<_> = heard.held.values().collect();
        let one_at_a_time = held.is_sorted_by(|(_, before), (after, _)| before < after);
        assert!(one_at_a_time, "two had the lock: {:?}", heard.held);
        for (thing, history) in histories {
            if let Err(why) = explain(&history) {
                panic!("{thing:?}: {why}");
            }
        }
        heard.told.len()
    }
}

// Guarantees: G1, G8
#[test]
fn some_order_explains_all_client_results_under_faults() {
    let setting = |name| std::env::var(name).ok();
    let runs = setting(RUNS).map_or(2, |text| text.parse().expect("a number of runs"));
    let seed = setting(SEED).map_or_else(now, |text| text.parse().expect("a seed"));
    for run in 0..runs {
        let seed = seed.wrapping_add(run);
        println!("run {run}, {SEED}={seed}");
        let mut random = Prng::new(seed);
        let mut members = Members::start();
        members.wait_progress();
        for _ in 0..FAULTS {
            members.inject_fault(&mut random);
        }
        members.wait_progress();
        println!("{} answers", members.conclude());
    }
}

#[test]
fn checker_detects_non_linearizable_histories() {
    let asked = |call, answer, at, answered| Span {
        call,
        start: at,
        end: Some((answered, answer)),
    };
    let write = |value, at, answered| {
        let call = Call::one(Expected::Anything, Some(value));
        asked(call, Answer::Applied(true), at, answered)
    };
    let read = |value, at, answered| asked(Call::Read(0), Answer::Value(value), at, answered);
    let good = [
        write(1, 0, 10),
        write(2, 0, 10),
        read(Some(2), 5, 6),
        read(Some(1), 7, 8),
    ];
    explain(&good).expect("1 was written last");
    let stale = [write(1, 0, 1), write(2, 2, 3), read(Some(1), 4, 5)];
    explain(&stale).expect_err("1 was overwritten before");
    let back = [write(1, 0, 10), read(Some(1), 1, 2), read(None, 3, 4)];
    explain(&back).expect_err("what was read once stays");
    let mut lost = write(1, 0, 1);
    lost.end = None;
    for value in [None, Some(1)] {
        explain(&[lost.clone(), read(value, 5, 6)]).expect("nobody knows what became of it");
    }
    explain(&[lost, read(Some(1), 5, 6), read(None, 7, 8)]).expect_err("it is done once");
}
