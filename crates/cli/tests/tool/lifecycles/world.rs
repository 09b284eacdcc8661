//! The machines on which a case runs, and the transcript that is printed if it fails.

use {
    crate::tool::Place,
    std::{
        cell::{OnceCell, RefCell},
        ffi::OsStr,
        fmt::Display,
        process::Command,
        thread,
        time::{Duration, Instant, SystemTime},
    },
    testkit::{Namespace, Process, piped, seconds},
};

pub(super) const TOOL: &str = env!("CARGO_BIN_EXE_mosaik");
/// The network name. All cases can use the same one, because each [`World`] is isolated.
pub(super) const NETWORK: &str = "lifecycles";
pub(super) const STORE: &str = "prices";
/// The command that a stall message must suggest.
pub(super) const ADVICE: &str = "mosaik group recover";
/// The index of the machine for scripts and short commands. Long-lived processes use lower indices.
pub(super) const DESK: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// All processes share loopback and a runtime directory.
    OneMachine,
    /// Each machine is a network namespace with its own runtime directory, attached to a bridge.
    Lan,
}

type Log = Box<dyn Fn() -> Vec<String>>;

pub(super) struct World {
    place: Place,
    machines: [OnceCell<(Namespace, Place)>; DESK + 1],
    switch: Option<Namespace>,
    started: Instant,
    story: RefCell<Vec<String>>,
    remarks: RefCell<Vec<String>>,
    logs: RefCell<Vec<(String, Log)>>,
}

impl World {
    /// Creates a test environment. Fails if `layout` needs namespaces and the kernel forbids them.
    pub(super) fn new(layout: Layout) -> Result<Self, String> {
        let switch = (layout == Layout::Lan).then(Namespace::hub).transpose()?;
        if let Some(switch) = &switch {
            let bridges = "link add side0 up type bridge mcast_snooping 0\n\
                           link add side1 up type bridge mcast_snooping 0\n";
            switch.ip(bridges)?;
        }
        Ok(Self {
            place: Place::new(),
            machines: Default::default(),
            switch,
            started: Instant::now(),
            story: RefCell::default(),
            remarks: RefCell::default(),
            logs: RefCell::default(),
        })
    }

    pub(super) fn is_lan(&self) -> bool {
        self.switch.is_some()
    }

    /// The path for a data directory or a backup.
    pub(super) fn path(&self, name: &str) -> String {
        self.place.file(name).to_string_lossy().into_owned()
    }

    /// The path of a server's identity, which outlives its data directory.
    pub(super) fn identity(&self, machine: usize) -> String {
        self.place.identity(&format!("secret-of-server-{machine}"))
    }

    fn machine(&self, switch: &Namespace, number: usize) -> &(Namespace, Place) {
        self.machines[number].get_or_init(|| {
            let host = switch.inner().expect("a namespace");
            let cable = format!(
                "link add port{number} type veth peer name eth0 netns {}\n\
                 link set port{number} master side0 up\n",
                host.id()
            );
            let address = format!(
                "link set lo up\n\
                 addr add 10.79.0.1{number}/24 dev eth0\n\
                 link set eth0 addrgenmode none\n\
                 link set eth0 up\n\
                 route add default dev eth0\n"
            );
            switch.ip(&cable).expect("a cable");
            host.ip(&address).expect("an address");
            (host, Place::new())
        })
    }

    /// Moves a machine to side 0 or 1 of a partition. All machines start on side 0.
    pub(super) fn move_to(&self, machine: usize, side: usize) {
        let switch = self.switch.as_ref().expect("only a LAN can be partitioned");
        self.machine(switch, machine);
        let order = format!("link set port{machine} master side{side}\n");
        switch.ip(&order).expect("a port");
    }

    pub(super) fn command(&self, machine: usize, program: impl AsRef<OsStr>) -> Command {
        let (mut command, place, preset) = if let Some(switch) = &self.switch {
            let (host, place) = self.machine(switch, machine);
            let mut command = host.enter();
            command.arg(program);
            (command, place, "lan")
        } else {
            (Command::new(program), &self.place, "local")
        };
        let filter = testkit::log_filter().unwrap_or_default();
        piped(&mut command)
            .env("MOSAIK_RUNTIME_DIR", place.file("run"))
            .env("MOSAIK_PRESET", preset)
            .env("RUST_LOG", format!("warn,iroh_gossip=error,{filter}"));
        command
    }

    /// Starts a process whose log becomes part of the transcript.
    pub(super) fn spawn(&self, name: String, command: &mut Command) -> Process {
        self.note(format_args!("start {name}"));
        let tool = Process::start(command);
        self.logs.borrow_mut().push((name, Box::new(tool.log())));
        tool
    }

    pub(super) fn tool(&self, machine: usize, args: &[&str]) -> Process {
        let name = format!("#{machine} {}", args.join(" "));
        self.spawn(name, self.command(machine, TOOL).args(args))
    }

    /// Starts a subcommand of `mosaik map`.
    pub(super) fn map(&self, machine: usize, verb: &str, rest: &[&str]) -> Process {
        self.tool(
            machine,
            &[&["map", verb, "-n", NETWORK, STORE], rest].concat(),
        )
    }

    /// Starts `mosaik map keep` and waits until the map can be used.
    pub(super) fn keeper(&self, machine: usize, options: &[&str]) -> Process {
        let keeper = self.map(machine, "keep", options);
        until("the keeper is online", || is_ready(&keeper));
        keeper
    }

    /// Runs a subcommand of `mosaik map` that must succeed, and returns its output.
    pub(super) fn shell(&self, verb: &str, rest: &[&str]) -> Vec<String> {
        let mut tool = self.map(DESK, verb, rest);
        tool.succeed(seconds(60));
        tool.lines()
    }

    /// Runs a subcommand of `mosaik group` that must succeed, and returns its output.
    pub(super) fn group(&self, machine: usize, args: &[&str]) -> Vec<String> {
        let mut tool = self.tool(machine, &[&["group"], args].concat());
        tool.succeed(seconds(60));
        tool.lines()
    }

    /// Runs `mosaik group recover` for the writer on `machine`.
    pub(super) fn recover(&self, machine: usize) {
        let nodes = self.group(machine, &["status", "--json"]);
        let node: serde_json::Value = serde_json::from_str(&nodes[0]).expect("a status");
        let group = node["groups"][0]["id"].as_str().expect("a group");
        let mut tool = self.tool(machine, &["group", "recover", "--yes", group]);
        if tool.wait(seconds(60)).success() {
            self.remark("recovered by command");
        } else {
            // Accept the failure only if the group has elected a leader by itself in the meantime.
            assert!(
                has_said(&tool, "the group has a leader"),
                "the advice does not help"
            );
        }
    }

    /// Sends `signal` and waits for the process to exit. Asserts success, except after `KILL`.
    pub(super) fn end(&self, mut tool: Process, signal: &str) {
        self.note(format_args!("send SIG{signal}"));
        tool.signal(signal);
        let status = tool.wait(seconds(60));
        assert!(
            status.success() || signal == "KILL",
            "SIG{signal}: {status}"
        );
    }

    /// Returns the log lines of all processes.
    pub(super) fn logged(&self) -> Vec<String> {
        self.logs
            .borrow()
            .iter()
            .flat_map(|(_, log)| log())
            .collect()
    }

    /// Adds a line to the transcript, with a timestamp (minute and second) that matches the logs.
    pub(super) fn note(&self, what: impl Display) {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set");
        let (minute, second) = (now.as_secs() / 60 % 60, now.as_secs_f64() % 60.0);
        let line = format!("{minute:02}:{second:06.3} {what}");
        self.story.borrow_mut().push(line);
    }

    /// Adds a note to the transcript and to the summary that is printed if the case passes.
    pub(super) fn remark(&self, what: impl Display) {
        self.note(&what);
        self.remarks.borrow_mut().push(format!("; {what}"));
    }

    pub(super) fn summary(&self) -> String {
        format!(
            "{:.0?}{}",
            self.started.elapsed(),
            self.remarks.borrow().concat()
        )
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if thread::panicking() {
            let mut lines = self.story.take();
            for (name, log) in self.logs.take() {
                lines.push(format!("-- log of {name}"));
                lines.extend(log());
            }
            let thread = thread::current();
            let name = thread.name().unwrap_or_default();
            println!("FAILED {name}\n  {}\n", lines.join("\n  "));
        }
    }
}

pub(super) fn has_said(tool: &Process, text: &str) -> bool {
    tool.said().iter().any(|line| line.contains(text))
}

/// Returns whether the keeper has ever reported that the map is online.
pub(super) fn is_ready(keeper: &Process) -> bool {
    has_said(keeper, "the map can be used")
}

/// Returns whether the log line contains `field=N` with `N` greater than zero.
pub(super) fn counts(line: &str, field: &str) -> bool {
    let mut fields = line.split(' ').filter_map(|word| word.split_once('='));
    fields.any(|(name, value)| name == field && value.parse().is_ok_and(|count: u64| count > 0))
}

/// Returns the timeout for an operation that is documented to take at most `limit_secs`.
/// Adds a margin of five seconds.
pub(super) fn promised(limit_secs: f64) -> Duration {
    seconds(limit_secs + 5.0)
}

/// Polls `condition`, and returns whether it came true in time.
pub(super) fn holds_within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    testkit::poll(limit, 200, || condition().then_some(())).is_some()
}

/// Waits until `condition` holds, and panics after a generous timeout.
#[track_caller]
pub(super) fn until(what: &str, condition: impl FnMut() -> bool) {
    assert!(holds_within(seconds(60), condition), "timed out: {what}");
}
