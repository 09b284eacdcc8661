//! Runs the parties of the atomic swap as processes, and kills them with SIGKILL.

#[allow(dead_code, reason = "the test is only a user of the services")]
#[path = "../party.rs"]
mod party;
#[allow(dead_code, reason = "the test is only a user of the services")]
#[path = "../services.rs"]
mod services;

use {
    mosaik::{
        deployments::{BindOptions, Deployment},
        functions::CallError,
    },
    party::{PAUSE, Party, create_issuer, retry},
    services::{Ledger, LedgerHandles, Outcome, Transfer, Vote},
    std::{
        collections::BTreeMap,
        fs,
        process::{Command, Stdio},
        thread,
        time::Duration,
    },
    testkit::{Process, TempDir, piped, seconds, without_proxies},
    tokio::{runtime::Runtime, time::timeout},
};

const ROLES: [&str; 4] = ["euros", "dollars", "coordinator", "user"];

/// The steps of a swap, in order. Between two of them lies one message or one logged change.
const STEPS: [(&str, &str); 18] = [
    ("user", "order read"),
    ("coordinator", "order received"),
    ("coordinator", "order logged"),
    ("euros", "prepare received"),
    ("euros", "prepare logged"),
    ("coordinator", "euros voted"),
    ("dollars", "prepare received"),
    ("dollars", "prepare logged"),
    ("coordinator", "dollars voted"),
    ("coordinator", "decision logged"),
    ("euros", "release received"),
    ("euros", "release logged"),
    ("coordinator", "euros released"),
    ("dollars", "release received"),
    ("dollars", "release logged"),
    ("coordinator", "dollars released"),
    ("coordinator", "end logged"),
    ("user", "answer received"),
];

const COMMITTED: &str = "Committed";
const NO_DOLLARS: &str = r#"Aborted("dollars: bob has insufficient funds")"#;

/// Longer than the parties take to notice that a peer is dead.
const A_WHILE: Duration = Duration::from_secs(3);

/// The four parties, and a node of the test's own that reads the ledgers.
struct World {
    parties: BTreeMap<&'static str, Process>,
    vote_timeout: Duration,
    /// The euros and the dollars of all swaps that were acknowledged as committed.
    swapped: [u64; 2],
    ledgers: [LedgerHandles; 2],
    _auditor: Party,
    runtime: Runtime,
    directory: TempDir,
}

impl World {
    /// No vote times out here, so every swap has one right outcome even on a slow machine.
    fn start() -> Self {
        Self::with_vote_timeout(seconds(120))
    }

    fn with_vote_timeout(vote_timeout: Duration) -> Self {
        let directory = TempDir::new("swap");
        create_issuer(directory.path()).unwrap();
        let parties = ROLES.map(|role| (role, spawn(&directory, role, vote_timeout)));
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        let auditor = Party::start(directory.path(), "auditor");
        let auditor = runtime.block_on(auditor).unwrap();
        let ledgers = bind(&runtime, &auditor);
        Self {
            parties: parties.into(),
            vote_timeout,
            swapped: [0, 0],
            ledgers,
            _auditor: auditor,
            runtime,
            directory,
        }
    }

    fn party(&mut self, role: &str) -> &mut Process {
        self.parties.get_mut(role).unwrap()
    }

    fn kill(&mut self, role: &str) {
        let party = self.party(role);
        party.kill();
        let code = party.wait(seconds(10)).code();
        let was_killed = code.is_none() || cfg!(windows);
        assert!(was_killed, "{role} had exited: {:#?}", party.said());
    }

    fn restart(&mut self, role: &str) {
        *self.party(role) = spawn(&self.directory, role, self.vote_timeout);
    }

    /// Waits for a line of `role` that starts with `prefix`, and returns its rest.
    fn wait_line(&self, role: &str, skip: usize, prefix: &str) -> String {
        let found = self.parties[role].wait_written(|lines| {
            let mut lines = lines.iter().skip(skip);
            lines.find_map(|line| Some(line.strip_prefix(prefix)?.to_owned()))
        });
        found.unwrap_or_else(|| {
            let parties = self.parties.iter();
            let logs: Vec<_> = parties
                .map(|(role, it)| (role, it.lines(), it.said()))
                .collect();
            panic!("{role} did not write {prefix:?}: {logs:#?}")
        })
    }

    fn order(&mut self, id: &str, [euros, dollars]: [u64; 2]) {
        assert!(
            self.party("user")
                .write(&format!("{id} {euros} {dollars}\n"))
        );
    }

    fn answer(&self, id: &str) -> String {
        self.wait_line("user", 0, &format!("{id} = "))
    }

    /// Places an order, which may be a repetition, and returns the answer.
    fn swap(&mut self, id: &str, amounts: [u64; 2]) -> String {
        let earlier = self.parties["user"].lines().len();
        self.order(id, amounts);
        self.wait_line("user", earlier, &format!("{id} = "))
    }

    /// Places an order and returns once the swap is paused at `step`. Fails if it never gets there.
    fn run_until(&mut self, id: &str, amounts: [u64; 2], (role, step): (&str, &str)) {
        let step = format!("{id}: {role}: {step}");
        fs::write(self.directory.file(PAUSE), &step).unwrap();
        self.order(id, amounts);
        self.wait_line(role, 0, &step);
    }

    fn resume(&self) {
        fs::remove_file(self.directory.file(PAUSE)).unwrap();
    }

    /// Returns Alice's balance, Bob's balance and the held amounts of one ledger.
    fn money(&self, ledger: usize) -> (u64, u64, Vec<u64>) {
        let statement = self.ledgers[ledger].statement();
        let read = async { timeout(seconds(60), retry("audit", || statement.call(()))).await };
        let money = self.runtime.block_on(read).unwrap();
        let (alice, bob) = (money.balances["alice"], money.balances["bob"]);
        let held: Vec<_> = money.holds.values().map(|hold| hold.amount).collect();
        assert_eq!(alice + bob + held.iter().sum::<u64>(), 2_000, "the total");
        (alice, bob, held)
    }

    /// Asserts that both parts of each committed swap were paid once, and that nothing else was
    /// paid or is held.
    fn assert_settled(&self, case: &str) {
        let [euros, dollars] = self.swapped;
        let expected = [
            (1_000 - euros, 1_000 + euros, vec![]),
            (1_000 + dollars, 1_000 - dollars, vec![]),
        ];
        assert_eq!([self.money(0), self.money(1)], expected, "{case}");
    }

    fn count(&mut self, [euros, dollars]: [u64; 2]) {
        self.swapped = [self.swapped[0] + euros, self.swapped[1] + dollars];
    }
}

fn spawn(directory: &TempDir, role: &str, vote_timeout: Duration) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_atomic-swap"));
    command.arg(directory.path()).arg(role);
    if role == "coordinator" {
        command.arg(vote_timeout.as_millis().to_string());
    }
    Process::start(piped(without_proxies(&mut command)).stdin(Stdio::piped()))
}

fn bind(runtime: &Runtime, party: &Party) -> [LedgerHandles; 2] {
    let options = BindOptions::default().with_timeout(seconds(60));
    party.configs.ledgers.each_ref().map(|config| {
        let bound = async { Ledger::bind_with(&party.network, config, options).await };
        runtime.block_on(bound).unwrap()
    })
}

fn euros_to_bob(amount: u64) -> Transfer {
    let (from, to) = ("alice".into(), "bob".into());
    Transfer { from, to, amount }
}

/// Kills `victim` at each of its own steps, of a swap that commits and of one that aborts. It is also killed at every
/// fourth step of the other roles, or at all of them in the long run.
fn kill_at_each_step(victim: &str) {
    let is_chosen =
        |at: usize| STEPS[at].0 == victim || at.is_multiple_of(4) || testkit::all_variations();
    let commits = (0..STEPS.len())
        .filter(|at| is_chosen(*at))
        .map(|at| (STEPS[at], [2, 3], COMMITTED));
    let own = STEPS.iter().filter(|(role, _)| *role == victim);
    let aborts = own.map(|step| (*step, [2, 5_000], NO_DOLLARS));
    let cases: Vec<_> = commits.chain(aborts).collect();
    let mut world = World::start();
    for (number, &(step, amounts, expected)) in cases.iter().enumerate() {
        let id = format!("swap-{number}");
        let case = format!("{id}: {victim} killed at {step:?}");
        world.run_until(&id, amounts, step);
        world.kill(victim);
        world.resume();
        world.restart(victim);
        if victim == "user" {
            world.order(&id, amounts);
        }
        assert_eq!(world.answer(&id), expected, "{case}");
        if expected == COMMITTED {
            world.count(amounts);
        }
        world.assert_settled(&case);
    }

    // Every acknowledged outcome is final, also after all parties were down at once.
    for role in ROLES {
        world.kill(role);
    }
    for role in ROLES {
        world.restart(role);
    }
    for (number, &(_, amounts, expected)) in cases.iter().enumerate() {
        assert_eq!(world.swap(&format!("swap-{number}"), amounts), expected);
    }
    world.assert_settled("after repeating every order");
}

#[test]
fn a_swap_is_atomic_wherever_the_user_is_killed() {
    kill_at_each_step("user");
}

#[test]
fn a_swap_is_atomic_wherever_the_coordinator_is_killed() {
    kill_at_each_step("coordinator");
}

#[test]
fn a_swap_is_atomic_wherever_the_first_ledger_is_killed() {
    kill_at_each_step("euros");
}

#[test]
fn a_swap_is_atomic_wherever_the_second_ledger_is_killed() {
    kill_at_each_step("dollars");
}

#[test]
fn money_stays_held_until_the_coordinator_releases_it() {
    let mut world = World::start();

    // Undecided. Neither the user nor a ledger's restart is needed to end it, or able to.
    world.run_until("undecided", [10, 20], ("coordinator", "dollars voted"));
    for role in ["coordinator", "user", "euros"] {
        world.kill(role);
    }
    world.resume();
    world.restart("euros");
    thread::sleep(A_WHILE);
    assert_eq!(world.money(0), (990, 1_000, vec![10]));
    assert_eq!(world.money(1), (1_000, 980, vec![20]));
    world.restart("coordinator");
    world.wait_line("coordinator", 0, "undecided: coordinator: dollars released");
    world.count([10, 20]);
    world.assert_settled("without the user");
    world.restart("user");

    // The euros are paid, so the dollars must follow, however long their ledger is away.
    world.run_until("half", [1, 2], ("coordinator", "euros released"));
    world.kill("dollars");
    world.resume();
    thread::sleep(A_WHILE);
    world.kill("coordinator");
    world.restart("dollars");
    assert_eq!(world.money(0), (989, 1_011, vec![]));
    assert_eq!(world.money(1), (1_020, 978, vec![2]));
    let lines = world.parties["user"].lines();
    assert_eq!(lines, ["half: user: order read"], "no answer yet");
    world.restart("coordinator");
    assert_eq!(world.answer("half"), COMMITTED);
    world.count([1, 2]);
    world.assert_settled("after the second half");
}

#[test]
fn a_prepare_that_arrives_after_the_abort_holds_nothing() {
    let mut world = World::with_vote_timeout(Duration::from_millis(200));
    world.run_until("late", [10, 20], ("coordinator", "order logged"));
    world.kill("euros");
    world.resume();
    world.wait_line("coordinator", 0, "late: coordinator: decision logged");
    world.restart("euros");
    assert_eq!(world.answer("late"), r#"Aborted("euros: no vote in time")"#);

    // The test takes the coordinator's place to deliver the prepare.
    world.kill("coordinator");
    let coordinator = Party::start(world.directory.path(), "coordinator");
    let coordinator = world.runtime.block_on(coordinator).unwrap();
    let [euros, _] = bind(&world.runtime, &coordinator);
    world.runtime.block_on(async {
        let (prepare, request) = (euros.prepare(), ("late".into(), euros_to_bob(10)));
        let vote = prepare.call_with_timeout(request, seconds(60)).await;
        assert_eq!(vote.unwrap(), Vote::No("the swap has ended".into()));
        coordinator.network.close().await;
    });
    world.assert_settled("after the late prepare");
}

#[test]
fn bad_orders_and_callers_without_a_ticket_move_no_money() {
    let mut world = World::start();
    assert_eq!(world.swap("good", [10, 20]), COMMITTED);
    world.count([10, 20]);
    // A step that is missing from `STEPS` would never be a crash point.
    let listed = STEPS.map(|(role, step)| format!("good: {role}: {step}"));
    for line in world.parties.values().flat_map(Process::lines) {
        assert!(
            listed.contains(&line) || line == "good = Committed",
            "{line}"
        );
    }

    let no_euros = r#"Aborted("euros: alice has insufficient funds")"#;
    for (id, amounts, expected) in [
        ("good", [10, 20], COMMITTED),
        ("good", [10, 21], "IdInUse"),
        ("no-euros", [991, 1], no_euros),
        ("no-dollars", [990, 981], NO_DOLLARS),
        ("no-dollars", [1, 1], "IdInUse"),
        ("huge", [u64::MAX, u64::MAX], no_euros),
        (&"x".repeat(65), [1, 1], "InvalidName"),
    ] {
        assert_eq!(world.swap(id, amounts), expected, "{id}");
        world.assert_settled(id);
    }

    // The auditor has a valid ticket, but not for the coordinator's role.
    world.run_until("held", [1, 2], ("coordinator", "decision logged"));
    world.runtime.block_on(async {
        let (prepare, release) = (world.ledgers[0].prepare(), world.ledgers[0].release());
        let request = ("own".into(), euros_to_bob(1));
        let refused = prepare.call_with_timeout(request, seconds(60)).await;
        assert!(
            matches!(refused, Err(CallError::Rejected(_))),
            "{refused:?}"
        );
        let request = ("held".into(), Outcome::Aborted(String::new()));
        let refused = release.call_with_timeout(request, seconds(60)).await;
        assert!(
            matches!(refused, Err(CallError::Rejected(_))),
            "{refused:?}"
        );
    });
    world.resume();
    assert_eq!(world.answer("held"), COMMITTED);
    world.count([1, 2]);
    world.assert_settled("after the refused calls");
}
