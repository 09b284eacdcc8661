//! Runs the tool in a directory of its own.

use {
    futures::future::join_all,
    mosaik::{Digest, inspect},
    std::process::{Command, Stdio},
    testkit::{Process, TempDir},
};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mosaik-bft");

pub(crate) struct Tool {
    pub(crate) network: String,
    pub(crate) directory: TempDir,
}

impl Tool {
    pub(crate) fn new() -> Self {
        Self::in_network(&format!("tool-{}", Digest::random()))
    }

    pub(crate) fn in_network(network: &str) -> Self {
        Self {
            network: network.to_owned(),
            directory: TempDir::new("bft"),
        }
    }

    /// `NET` in the line stands for the network's name.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        testkit::piped(&mut command)
            .stdin(Stdio::piped())
            .env("MOSAIK_PRESET", "local");
        command
            .args(line.replace("NET", &self.network).split(' '))
            .current_dir(self.directory.path());
        command
    }

    /// Returns the standard output, followed by the standard error.
    pub(crate) fn run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    /// Creates the data directories of `nodes` nodes, and a charter that lists four. Returns the ids.
    pub(crate) fn found(&self, nodes: usize) -> Vec<String> {
        let id = |at| self.run(&format!("id NET --data-dir {at}")).unwrap();
        let ids: Vec<_> = (0..nodes).map(id).collect();
        let charter = self
            .run(&format!("create ledger {}", ids[..4].join(" ")))
            .unwrap();
        std::fs::write(self.directory.file("charter"), charter).unwrap();
        ids
    }

    pub(crate) fn validator(&self, at: usize) -> Process {
        Process::start(&mut self.command(&format!("run NET charter --data-dir {at}")))
    }

    /// Waits until four validators report no problem, and so no pending upgrade.
    pub(crate) fn wait_for_upgrade(&self) {
        self.wait_for_validators(4, |report| report.problems.is_empty());
    }

    /// Waits until the reports of `count` validators meet the condition.
    pub(crate) fn wait_for_validators(
        &self,
        count: usize,
        condition: impl Fn(&inspect::Report) -> bool,
    ) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        testkit::until("the validators report the expected state", || {
            let mut nodes = inspect::local_nodes();
            nodes.retain(|node| node.is_in(&self.network.as_str().into()) == Some(true));
            let reports = runtime.block_on(join_all(nodes.iter().map(inspect::LocalNode::report)));
            // Killed nodes do not answer.
            let reports = reports.into_iter().flatten();
            reports
                .filter(|report| !report.groups.is_empty() && condition(report))
                .count()
                == count
        });
    }
}
