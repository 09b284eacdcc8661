//! Runs the corridor's roles as processes, on hosts that kill them and roll back their disks.

#[allow(dead_code, reason = "the test plays only the owner and the host")]
#[path = "../setup.rs"]
mod setup;

use {
    mosaik::{
        Network,
        zones::{Owner, OwnerError},
    },
    setup::{Setup, contains, files},
    std::{
        collections::BTreeMap,
        fs,
        path::Path,
        process::{Command, Stdio},
    },
    testkit::{Process, TempDir, piped, seconds, without_proxies},
    tokio::runtime::Runtime,
};

const MARKER: &str = "MARKER-7c1f";

struct World {
    vaults: BTreeMap<u64, Process>,
    wallet: Process,
    /// The number of notes that the wallet was told to store.
    notes: usize,
    logs: Vec<Box<dyn Fn() -> Vec<String>>>,
    _gateway: Process,
    owner: Owner,
    outsider: Network,
    setup: Setup,
    _server: mosaik::tee::testing::CollateralServer,
    runtime: Runtime,
    directory: TempDir,
}

fn start(directory: &Path, role: &[&str]) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_privacy-corridor"));
    command
        .arg(directory)
        .args(role)
        .env("RUST_LOG", "warn,mosaik=trace");
    Process::start(piped(without_proxies(&mut command)).stdin(Stdio::piped()))
}

fn start_vault(setup: &Setup, number: u64) -> Process {
    start(&setup.directory, &["vault", &number.to_string()])
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for entry in fs::read_dir(from).expect("listed") {
        let entry = entry.expect("listed");
        fs::copy(entry.path(), to.join(entry.file_name())).expect("copied");
    }
}

impl World {
    fn found() -> Self {
        let (directory, runtime) = (TempDir::new("corridor"), Runtime::new().expect("a runtime"));
        let (setup, secret, server) = Setup::create(&directory.file("shared")).expect("created");
        let outsider = runtime.block_on(setup.network()).expect("started");
        let [gateway_owner, owner] = [&setup.gateway, &setup.vault].map(|zone| {
            let _runtime = runtime.enter();
            let owner = setup.owner(&outsider, zone, &secret).expect("the owner");
            owner.with_timeout(seconds(120))
        });
        let gateway = start(&setup.directory, &["gateway", "10"]);
        let vaults = [1, 2, 3].map(|number| (number, start_vault(&setup, number)));
        let owner = owner.with_guests(3);
        let both = async { tokio::try_join!(gateway_owner.found(), owner.found()) };
        runtime.block_on(both).expect("founded");
        let guests = vaults.iter().map(|(_, vault)| vault).chain([&gateway]);
        let world = Self {
            logs: guests.map(|guest| Box::new(guest.log()) as _).collect(),
            vaults: vaults.into(),
            wallet: start(&setup.directory, &["wallet"]),
            notes: 0,
            _gateway: gateway,
            owner,
            outsider,
            setup,
            _server: server,
            runtime,
            directory,
        };
        world.wait_for_votes();
        world
    }

    fn start(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            let vault = start_vault(&self.setup, number);
            self.logs.push(Box::new(vault.log()));
            self.vaults.insert(number, vault);
        }
    }

    fn kill(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            self.vaults.remove(&number).expect("running").kill();
        }
    }

    fn wait_for_votes(&self) {
        for (number, vault) in &self.vaults {
            let votes = vault.written_within(seconds(90), |lines| lines.first().cloned());
            assert_eq!(
                votes,
                Some(format!("vault {number} votes")),
                "{:#?}",
                warnings(vault)
            );
        }
    }

    /// Tells the wallet to store more notes, without waiting for it.
    fn put(&mut self, count: usize) {
        for key in self.notes..self.notes + count {
            assert!(self.wallet.write(&format!("put {key} {MARKER} {key}\n")));
        }
        self.notes += count;
    }

    fn stored(&self) -> usize {
        self.wallet
            .lines()
            .iter()
            .filter(|line| line.starts_with("stored"))
            .count()
    }

    fn wait_for_puts(&self) {
        let last = format!("stored {}", self.notes - 1);
        let done = self
            .wallet
            .written_within(seconds(90), |lines| lines.contains(&last).then_some(()));
        assert!(
            done.is_some(),
            "{:#?}",
            self.vaults.values().map(warnings).collect::<Vec<_>>()
        );
    }

    fn assert_nothing_is_lost(&mut self) {
        self.wait_for_puts();
        let before = self.wallet.lines().len();
        for key in 0..self.notes {
            assert!(self.wallet.write(&format!("get {key}\n")));
        }
        let count = before + self.notes;
        let read = |lines: &[String]| lines.get(before..count).map(<[_]>::to_vec);
        let expected = (0..self.notes).map(|key| format!("{key}: {MARKER} {key}"));
        assert_eq!(
            self.wallet.written_within(seconds(90), read),
            Some(expected.collect())
        );
    }

    /// Copies a running member's disk, as a host's snapshot does.
    fn snapshot(&self, number: u64) {
        self.vaults[&number].signal("STOP");
        copy(
            &self.setup.data_dir(number),
            &self.directory.file(format!("old-{number}")),
        );
        self.vaults[&number].signal("CONT");
    }

    fn roll_back(&self, number: u64) {
        copy(
            &self.directory.file(format!("old-{number}")),
            &self.setup.data_dir(number),
        );
    }

    fn recover(&self) -> Result<(), OwnerError> {
        self.runtime.block_on(self.owner.recover())
    }

    fn assert_marker_stayed_inside(&mut self) {
        self.kill(self.vaults.keys().copied().collect::<Vec<_>>());
        // A log may show bytes as text, as hexadecimal digits or as a list of numbers.
        let hex: Vec<_> = MARKER.bytes().map(|byte| format!("{byte:02x}")).collect();
        let list = format!("{:?}", MARKER.as_bytes());
        let forms = [MARKER, &hex.concat(), list.trim_matches(['[', ']'])];
        let logs: Vec<_> = self.logs.iter().flat_map(|log| log()).collect();
        assert!(
            logs.iter().any(|line| line.contains("DEBUG")),
            "the logs are verbose"
        );
        let catalog = self.outsider.discovery().catalog();
        let tickets = catalog
            .iter()
            .flat_map(|peer| peer.tickets().values().map(|it| it.data().to_vec()));
        let files = files(&self.directory.file("")).expect("read");
        assert!(files.len() > 9, "the data directories are there");
        let seen = logs
            .into_iter()
            .chain([format!("{catalog:?}")])
            .map(String::into_bytes);
        for content in seen.chain(tickets).chain(files) {
            assert!(!forms.iter().any(|form| contains(&content, form)));
        }
    }
}

fn warnings(process: &Process) -> Vec<String> {
    let lines = process.said().into_iter();
    lines
        .filter(|line| !line.contains("DEBUG") && !line.contains("TRACE"))
        .collect()
}

// Guarantees: A2, A3
#[test]
fn members_that_restart_from_rolled_back_disks_lose_nothing_and_leak_nothing() {
    let mut world = World::found();
    world.put(10);
    world.wait_for_puts();
    (1..=3).for_each(|number| world.snapshot(number));
    for number in [1, 2, 3, 1] {
        world.put(20);
        world.wait_for_puts();
        world.put(20);
        world.kill([number]);
        world.roll_back(number);
        world.start([number]);
        world.wait_for_votes();
    }
    world.assert_nothing_is_lost();
    world.assert_marker_stayed_inside();
}

// Guarantees: A3
#[test]
fn a_rolled_back_majority_cannot_continue_without_the_owner() {
    let mut world = World::found();
    world.put(5);
    world.wait_for_puts();
    (1..=2).for_each(|number| world.snapshot(number));
    world.put(20);
    world.wait_for_puts();
    world.kill([1, 2]);
    // The two old disks are a majority, and the only member with the later notes is paused.
    world.vaults[&3].signal("STOP");
    (1..=2).for_each(|number| world.roll_back(number));
    world.start([1, 2]);
    let acknowledged = world.stored();
    world.put(1);
    for number in [1, 2] {
        let waits = |line: &str| line.contains("waiting to join the zone").then_some(());
        let waits = world.vaults[&number].said_within(seconds(60), waits);
        assert!(waits.is_some(), "{:#?}", warnings(&world.vaults[&number]));
    }
    assert_eq!(world.stored(), acknowledged);

    world.vaults[&3].signal("CONT");
    world.recover().expect("recovered");
    world.assert_nothing_is_lost();
}

// Guarantees: A2, A3
#[test]
fn the_owner_recovers_from_total_outages_without_loss() {
    let mut world = World::found();
    for _ in 0..2 {
        world.put(20);
        world.wait_for_puts();
        world.put(50);
        world.wallet.wait_lines(world.notes - 45);
        world.kill([1, 2, 3]);
        world.start([1, 2, 3]);
        let founded = world.runtime.block_on(world.owner.found());
        assert!(
            matches!(founded, Err(OwnerError::AlreadyFounded)),
            "{founded:?}"
        );
        world.recover().expect("recovered");
        world.wait_for_votes();
    }
    world.assert_nothing_is_lost();
    world.assert_marker_stayed_inside();
}
