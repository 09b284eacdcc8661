//! Helps the examples that start their parties as separate processes.

use {
    crate::Failure,
    mosaik::Digest,
    std::{
        env, fs,
        io::{self, BufRead, BufReader, Write},
        path::{Path, PathBuf},
        process::{Child, ChildStdout, Command, Stdio},
    },
    tokio::task::block_in_place,
};

/// A process of this program, which is killed on drop.
pub(crate) struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Process {
    pub(crate) fn start(directory: &Path, role: &[&str]) -> Result<Self, Failure> {
        let mut command = Command::new(env::current_exe()?);
        command.arg(directory).args(role);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        Ok(Self { child, output })
    }

    pub(crate) fn order(&mut self, order: &str) -> Result<(), Failure> {
        let input = self.child.stdin.as_mut().expect("the input is piped");
        Ok(writeln!(input, "{order}")?)
    }

    /// Shows the next line that contains `marker`, and checks that it starts with `expected`.
    pub(crate) fn expect(&mut self, marker: &str, expected: &str) -> Result<(), Failure> {
        let mut lines = (&mut self.output).lines();
        let is_last =
            |line: &Result<String, _>| line.as_ref().map_or(true, |it| it.contains(marker));
        let line = block_in_place(|| lines.find(is_last)).ok_or("a party has exited")??;
        println!("{line}");
        if !line.starts_with(expected) {
            return Err(format!("expected `{expected}`").into());
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("failed to kill a party: {error}");
        }
    }
}

/// A directory that is removed on drop.
pub(crate) struct Temporary(pub(crate) PathBuf);

impl Temporary {
    pub(crate) fn new(label: &str) -> io::Result<Self> {
        let directory =
            env::temp_dir().join(format!("{label}-{:.8}", Digest::random().to_string()));
        fs::create_dir(&directory)?;
        Ok(Self(directory))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("failed to remove {}: {error}", self.0.display());
        }
    }
}
