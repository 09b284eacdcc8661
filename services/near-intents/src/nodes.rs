//! [`Nodes`]: runs roles of this program as child processes.

use {
    crate::Failure,
    mosaik_toolkit::process::spawn_attended,
    std::{
        process::Child,
        sync::mpsc::{Receiver, SyncSender, sync_channel},
    },
};

pub(crate) struct Nodes {
    network: String,
    /// Arguments for every node.
    shared: Vec<String>,
    processes: Vec<(String, Child)>,
    sender: SyncSender<OutputLine>,
}

/// A child's index and one line of its output, or `None` at the end of its output.
pub(crate) type OutputLine = (usize, Option<String>);

impl Nodes {
    /// Creates an empty set of processes, and the receiver for their output.
    pub(crate) fn new() -> (Self, Receiver<OutputLine>) {
        let (sender, receiver) = sync_channel(1000);
        let nodes = Self {
            network: format!("near-intents-{}", std::process::id()),
            shared: Vec::new(),
            processes: Vec::new(),
            sender,
        };
        (nodes, receiver)
    }

    pub(crate) fn network(&self) -> &str {
        &self.network
    }

    /// Passes `arguments` to every node that is started from now on.
    pub(crate) fn share(&mut self, arguments: &[&str]) {
        self.shared = arguments.iter().map(ToString::to_string).collect();
    }

    pub(crate) fn title(&self, node: usize) -> &str {
        &self.processes[node].0
    }

    pub(crate) fn process_id(&self, node: usize) -> u32 {
        self.processes[node].1.id()
    }

    /// Kills a process and waits for it to exit, so that its data directory can be reused.
    pub(crate) fn kill(&mut self, node: usize) -> Result<(), Failure> {
        let (_, process) = &mut self.processes[node];
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    /// Spawns this program with the subcommand and arguments in `role`. Returns the child's index.
    pub(crate) fn start(&mut self, title: &str, role: &[&str]) -> Result<usize, Failure> {
        let (role, rest) = role.split_first().ok_or("no role")?;
        let (network, shared) = (self.network.clone(), self.shared.clone());
        let mut arguments = [&[*role, network.as_str()], rest].concat();
        arguments.extend(shared.iter().map(String::as_str));
        self.spawn(title, &arguments)
    }

    /// Like [`Self::start`], for a subcommand that takes no network name.
    pub(crate) fn spawn(&mut self, title: &str, arguments: &[&str]) -> Result<usize, Failure> {
        // Killing and stopping nodes is part of the run, so warnings about it are noise.
        let filter = std::env::var_os("RUST_LOG").unwrap_or_else(|| "mosaik=error".into());
        let (node, sender) = (self.processes.len(), self.sender.clone());
        let child = spawn_attended(
            |command| command.env("RUST_LOG", filter).args(arguments),
            move |line| sender.send((node, line)).is_ok(),
        )?;
        self.processes.push((title.to_owned(), child));
        Ok(node)
    }

    /// Waits for a process to exit, and fails unless it exited successfully.
    pub(crate) fn wait(&mut self, node: usize) -> Result<(), Failure> {
        let (title, child) = &mut self.processes[node];
        let status = child.wait()?;
        status
            .success()
            .ok_or_else(|| format!("{title} failed").into())
    }
}

/// Closes each child's standard input, which makes it exit, and waits for all of them.
impl Drop for Nodes {
    fn drop(&mut self) {
        for (_, child) in &mut self.processes {
            drop(child.stdin.take());
        }
        for (title, child) in &mut self.processes {
            if let Err(why) = child.wait() {
                eprintln!("failed to wait for {title}: {why}");
            }
        }
    }
}
