//! Controls a child process that runs a node or a relay.

use {
    super::{
        program::{Node, ORDER, Order, REPORT_PREFIX, Report},
        world::Machine,
    },
    std::{
        process::Stdio,
        sync::{Arc, Mutex, mpsc::Receiver},
        time::{Duration, Instant},
    },
    testkit::{ChildGuard, TempDir, seconds, test_command},
};

pub(crate) struct Process {
    child: ChildGuard,
    reports: Receiver<Report>,
    path: Arc<Mutex<String>>,
    directory: TempDir,
}

impl Process {
    /// Starts a process and waits until it is ready.
    pub(crate) fn start(machine: &Machine, order: &Order) -> Self {
        let directory = TempDir::new("networks");
        let log = std::fs::File::create(directory.file("log")).expect("a log");
        let mut command = test_command(Some(machine.host.enter()), "networks::program::process");
        command
            .env(ORDER, serde_json::to_string(order).expect("plain data"))
            // A shared runtime directory would let the nodes discover each other through files.
            .env("MOSAIK_RUNTIME_DIR", directory.path())
            .env("RUST_LOG", testkit::log_filter().unwrap_or("info".into()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log);
        let mut child = ChildGuard::spawn(&mut command);
        let path = Arc::new(Mutex::new(String::new()));
        let last_path = Arc::clone(&path);
        let reports = child.reports(move |line| {
            let (_, report) = line.split_once(REPORT_PREFIX)?;
            let report = serde_json::from_str(report).expect("a JSON message");
            if let Report::Path { text, .. } = &report {
                last_path.lock().expect("a path").clone_from(text);
            }
            Some(report)
        });
        let process = Self {
            child,
            reports,
            path,
            directory,
        };
        process.wait("readiness", |report| *report == Report::Ready);
        process
    }

    pub(crate) fn start_relay(machine: &Machine) -> Self {
        let number = machine.number;
        Self::start(machine, &Order::Relay { number })
    }

    pub(crate) fn node(machine: &Machine, node: &Node) -> Self {
        Self::start(machine, &Order::Node(node.clone()))
    }

    /// Waits for a matching report. Panics with the process's log on timeout.
    pub(crate) fn wait(&self, what: &str, accept: impl FnMut(&Report) -> bool) -> Report {
        self.wait_for(what, seconds(60), accept)
    }

    pub(crate) fn wait_for(
        &self,
        what: &str,
        timeout: Duration,
        mut accept: impl FnMut(&Report) -> bool,
    ) -> Report {
        let limit = Instant::now() + timeout;
        loop {
            let left = limit.saturating_duration_since(Instant::now());
            match self.reports.recv_timeout(left) {
                Ok(Report::Wrong(why)) => panic!("{why}; it logged:\n{}", self.logged()),
                Ok(report) if accept(&report) => return report,
                Ok(_) => {}
                Err(why) => panic!("not in time: {what}: {why}; it logged:\n{}", self.logged()),
            }
        }
    }

    /// Waits until the connection goes through one of the `alive` relays, and returns its number.
    pub(crate) fn wait_relay(&self, alive: &[usize]) -> usize {
        let limit = Instant::now() + seconds(60);
        loop {
            let path = self.path.lock().expect("a path").clone();
            let number = path.split_once("through the relay https://10.90.");
            let number = number.and_then(|(_, rest)| rest.split('.').next()?.parse().ok());
            if let Some(number) = number.filter(|number| alive.contains(number)) {
                assert!(path.contains(", because "), "{path}");
                return number;
            }
            assert!(
                Instant::now() < limit,
                "{path}, and not through one of {alive:?}; it logged:\n{}",
                self.logged()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("it can be asked").is_some()
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill_and_wait();
    }

    /// Discards pending reports, but panics if one is an error.
    pub(crate) fn discard_reports(&self) {
        for report in self.reports.try_iter() {
            if let Report::Wrong(why) = report {
                panic!("{why}; it logged:\n{}", self.logged());
            }
        }
    }

    /// Waits until this process reports that it has received more items from the test's stream.
    pub(crate) fn wait_numbers(&self, timeout: Duration) {
        self.discard_reports();
        let is_number = |report: &Report| matches!(report, Report::Numbers(_));
        self.wait_for("more numbers", timeout, is_number);
    }

    /// Waits until this process has received more stream items and written to the replicated map.
    pub(crate) fn wait_progress(&self, timeout: Duration) {
        self.discard_reports();
        let (mut receives, mut writes) = (false, false);
        self.wait_for("numbers and writes", timeout, |report| {
            receives |= matches!(report, Report::Numbers(_));
            writes |= *report == Report::Written;
            receives && writes
        });
    }

    /// Stops a sender and returns how many numbers it sent.
    pub(crate) fn end(&mut self) -> u64 {
        drop(self.child.stdin.take());
        self.ended()
    }

    /// Waits for the end of the stream and returns its item count.
    pub(crate) fn ended(&self) -> u64 {
        match self.wait("the end", |report| matches!(report, Report::End(_))) {
            Report::End(count) => count,
            other => unreachable!("waited for the end and got {other:?}"),
        }
    }

    pub(crate) fn signal(&self, signal: &str) {
        self.child.signal(signal);
    }

    fn logged(&self) -> String {
        std::fs::read_to_string(self.directory.file("log")).unwrap_or_default()
    }
}
