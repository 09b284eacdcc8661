//! [`Nodes`]: named processes of the service, and what they have printed.

pub(crate) use testkit::until_some as until;
use {
    std::{
        collections::BTreeMap,
        process::{Command, Stdio},
        sync::{Arc, Mutex},
        time::Instant,
    },
    testkit::{ChildGuard, for_each_line, piped, without_proxies},
};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_near-intents");

struct Node {
    child: ChildGuard,
    arguments: Vec<String>,
    /// Both outputs of the current process.
    lines: Arc<Mutex<Vec<(Instant, String)>>>,
}

/// Kills its processes on drop.
pub(crate) struct Nodes {
    by_name: BTreeMap<String, Node>,
    begun: Instant,
}

impl Nodes {
    pub(crate) fn new() -> Self {
        Self {
            by_name: BTreeMap::new(),
            begun: Instant::now(),
        }
    }

    pub(crate) fn start(&mut self, name: &str, arguments: &[impl ToString]) {
        let arguments: Vec<_> = arguments.iter().map(ToString::to_string).collect();
        let mut command = Command::new(PROGRAM);
        piped(without_proxies(&mut command)).stdin(Stdio::piped());
        let mut child = ChildGuard::spawn(command.arg("--attended").args(&arguments));
        let lines = Arc::<Mutex<Vec<_>>>::default();
        let collect = || {
            let (name, lines, begun) = (name.to_owned(), lines.clone(), self.begun);
            move |line| {
                eprintln!("{:.1?} {name}: {line}", begun.elapsed());
                lines.lock().unwrap().push((Instant::now(), line));
            }
        };
        for_each_line(child.stdout.take().unwrap(), collect());
        for_each_line(child.stderr.take().unwrap(), collect());
        let node = Node {
            child,
            arguments,
            lines,
        };
        self.by_name.insert(name.to_owned(), node);
    }

    /// Sends `SIGKILL` to a node, which must still be running.
    pub(crate) fn kill(&mut self, name: &str) {
        eprintln!("{:.1?} {name} is killed", self.begun.elapsed());
        let child = &mut self.by_name.get_mut(name).unwrap().child;
        assert_eq!(child.try_wait().unwrap(), None, "{name} ended by itself");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Starts a node that was killed, with the same arguments.
    pub(crate) fn restart(&mut self, name: &str) {
        self.start(name, &self.by_name[name].arguments.clone());
    }

    /// Waits for a node to end, and asserts that it reports a failure.
    pub(crate) fn wait_for_failure(&mut self, name: &str) {
        let child = &mut self.by_name.get_mut(name).unwrap().child;
        let status = until("the node to end", || child.try_wait().unwrap());
        assert_eq!(status.code(), Some(1));
    }

    /// Returns the latest line that contains `text`, and when the node printed it.
    pub(crate) fn said(&self, name: &str, text: &str) -> Option<(Instant, String)> {
        let lines = self.by_name[name].lines.lock().unwrap();
        lines.iter().rfind(|(_, line)| line.contains(text)).cloned()
    }

    #[track_caller]
    pub(crate) fn wait_for_line(&self, name: &str, text: &str) -> String {
        until(&format!("{name} to say `{text}`"), || self.said(name, text)).1
    }

    /// Waits until a node serves HTTP, and returns its address.
    pub(crate) fn address(&self, name: &str) -> String {
        let serves = "serves http://";
        self.wait_for_line(name, serves).split_off(serves.len())
    }
}
