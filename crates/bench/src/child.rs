//! [`Child`]: a further process of this program, which answers in lines.

use {
    crate::end::job::Result,
    std::{
        process::{Command, Stdio},
        sync::mpsc::Receiver,
        time::Duration,
    },
    testkit::ChildGuard,
    tokio::io::AsyncReadExt,
};

/// The process shares this one's standard error, and is killed on drop.
pub(crate) struct Child {
    pub(crate) process: ChildGuard,
    pub(crate) lines: Receiver<String>,
}

/// Returns a command that runs this program.
pub(crate) fn own_command() -> Command {
    Command::new(std::env::current_exe().expect("the executable's path is available"))
}

/// Runs in the child process: waits until stdin closes, which it does when the parent exits.
pub(crate) async fn parent_exits() {
    let end = tokio::io::stdin().read(&mut [0]).await;
    assert!(matches!(end, Ok(0)), "nothing is ever written");
}

impl Child {
    pub(crate) fn start(command: &mut Command) -> Self {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = ChildGuard::spawn(command);
        let lines = process.reports(Some);
        Self { process, lines }
    }

    /// Blocks until the next line of output. Fails at once if the process exits.
    pub(crate) fn line(&self, timeout: Duration) -> Result<String> {
        let line = self.lines.recv_timeout(timeout);
        Ok(line.map_err(|why| format!("a child process has not answered: {why}"))?)
    }
}
