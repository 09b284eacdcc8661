//! The test's side of a process on a machine.

use {
    crate::{
        program::{MARK, Node, ORDER, Order, Said},
        world::Machine,
    },
    std::{
        process::Stdio,
        sync::{
            Arc, Mutex,
            mpsc::{Receiver, channel},
        },
        time::{Duration, Instant},
    },
    testkit::{ChildGuard, TempDir, for_each_line, seconds, test_command},
};

/// A process, and what it says.
pub(crate) struct Process {
    child: ChildGuard,
    said: Receiver<Said>,
    /// How it has last reached the other node, also if nobody has waited for that.
    path: Arc<Mutex<String>>,
    place: TempDir,
}

impl Process {
    /// Starts one, and waits until it serves.
    pub(crate) fn start(machine: &Machine, order: &Order) -> Self {
        let place = TempDir::new("networks");
        let log = std::fs::File::create(place.file("log")).expect("a log");
        let mut command = test_command(Some(machine.host.enter()), "program::process");
        command
            .env(ORDER, serde_json::to_string(order).expect("plain data"))
            // Processes of one machine find each other by files, and these are on several.
            .env("MOSAIK_RUNTIME_DIR", place.path())
            .env(
                "RUST_LOG",
                std::env::var("TEST_TRACE").unwrap_or("info".into()),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log);
        let mut child = ChildGuard::spawn(&mut command);
        let output = child.stdout.take().expect("it is piped");
        let (sender, said) = channel();
        let path = Arc::new(Mutex::new(String::new()));
        let last_path = Arc::clone(&path);
        for_each_line(output, move |line| {
            let Some((_, said)) = line.split_once(MARK) else {
                return;
            };
            let said = serde_json::from_str(said).expect("a JSON message");
            if let Said::Path { text, .. } = &said {
                last_path.lock().expect("a path").clone_from(text);
            }
            // The receiver is gone once the test has dropped the process.
            let _ = sender.send(said);
        });
        let process = Self {
            child,
            said,
            path,
            place,
        };
        process.wait("it serves", |said| *said == Said::Ready);
        process
    }

    pub(crate) fn start_relay(machine: &Machine) -> Self {
        let number = machine.number;
        Self::start(machine, &Order::Relay { number })
    }

    pub(crate) fn node(machine: &Machine, node: &Node) -> Self {
        Self::start(machine, &Order::Node(node.clone()))
    }

    /// Waits until it has said something, and fails with its log.
    pub(crate) fn wait(&self, what: &str, is_it: impl FnMut(&Said) -> bool) -> Said {
        self.wait_for(what, seconds(60), is_it)
    }

    pub(crate) fn wait_for(
        &self,
        what: &str,
        timeout: Duration,
        mut is_it: impl FnMut(&Said) -> bool,
    ) -> Said {
        let limit = Instant::now() + timeout;
        loop {
            let left = limit.saturating_duration_since(Instant::now());
            match self.said.recv_timeout(left) {
                Ok(Said::Wrong(why)) => panic!("{why}; it logged:\n{}", self.logged()),
                Ok(said) if is_it(&said) => return said,
                Ok(_) => {}
                Err(why) => panic!("not in time: {what}: {why}; it logged:\n{}", self.logged()),
            }
        }
    }

    /// The number of the relay through which it reaches the other node, once that is one of these.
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

    /// Ends the process without letting it do anything about that.
    pub(crate) fn kill(&mut self) {
        self.child.kill_and_wait();
    }

    /// Forgets what it has said until now.
    pub(crate) fn forget(&self) {
        for said in self.said.try_iter() {
            if let Said::Wrong(why) = said {
                panic!("{why}; it logged:\n{}", self.logged());
            }
        }
    }

    /// Waits until it has received something that it had not.
    pub(crate) fn wait_numbers(&self, timeout: Duration) {
        self.forget();
        let is_number = |said: &Said| matches!(said, Said::Numbers(_));
        self.wait_for("more numbers", timeout, is_number);
    }

    /// Waits until it receives numbers again, and writes to the map again.
    pub(crate) fn wait_at_work(&self, timeout: Duration) {
        self.forget();
        let (mut receives, mut writes) = (false, false);
        self.wait_for("numbers and writes", timeout, |said| {
            receives |= matches!(said, Said::Numbers(_));
            writes |= *said == Said::Written;
            receives && writes
        });
    }

    /// Makes a sender end. Answers how many numbers it has sent.
    pub(crate) fn end(&mut self) -> u64 {
        drop(self.child.stdin.take());
        self.ended()
    }

    /// How many numbers there were in all.
    pub(crate) fn ended(&self) -> u64 {
        match self.wait("the end", |said| matches!(said, Said::End(_))) {
            Said::End(count) => count,
            other => unreachable!("waited for the end and got {other:?}"),
        }
    }

    /// Stops the process, or lets it go on.
    pub(crate) fn signal(&self, signal: &str) {
        self.child.signal(signal);
    }

    fn logged(&self) -> String {
        std::fs::read_to_string(self.place.file("log")).unwrap_or_default()
    }
}
