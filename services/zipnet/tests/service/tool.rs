//! Runs the tool in a directory of its own.

use {
    std::{
        fs,
        process::{Command, Stdio},
    },
    testkit::{Namespace, Process, TempDir, piped, seconds},
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_zipnet");

pub(crate) struct Tool(TempDir);

impl Tool {
    pub(crate) fn new() -> Self {
        Self(TempDir::new("zipnet"))
    }

    /// Runs `zipnet init` with a network of its own, and shortens the rounds. The deployment is open unless `options` gate it.
    pub(crate) fn init(options: &str) -> Self {
        let (tool, network) = (Self::new(), mosaik::Digest::random());
        let network = hex::encode(&network.as_bytes()[..8]);
        let open = if options.contains("--gated") {
            ""
        } else {
            "--open"
        };
        tool.run(&format!("init test --network {network} {open} {options}"));
        let config = tool
            .read("zipnet.toml")
            .replace("round_period_ms = 1000", "round_period_ms = 150")
            .replace("fold_deadline_ms = 400", "fold_deadline_ms = 40");
        tool.write("zipnet.toml", config);
        tool
    }

    /// Like [`Tool::init`], with a file as versions up to 0.6.0 wrote it.
    pub(crate) fn init_without_safe_resends() -> Self {
        let tool = Self::init("");
        tool.write(
            "zipnet.toml",
            tool.read("zipnet.toml").replace("safe_resends = true", ""),
        );
        tool
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.file(file)).unwrap()
    }

    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::write(self.0.file(file), content).unwrap();
    }

    pub(crate) fn path(&self, file: &str) -> std::path::PathBuf {
        self.0.file(file)
    }

    pub(crate) fn start(&self, arguments: &str) -> Process {
        self.spawn(Command::new(PROGRAM), arguments)
    }

    pub(crate) fn start_in(&self, machine: &Namespace, arguments: &str) -> Process {
        let mut command = machine.enter();
        command.arg(PROGRAM);
        self.spawn(command, arguments)
    }

    fn spawn(&self, mut command: Command, arguments: &str) -> Process {
        piped(&mut command)
            .stdin(Stdio::piped())
            .args(arguments.split_whitespace())
            .env_remove("MOSAIK_PRESET")
            .current_dir(self.0.file(""));
        Process::start(&mut command)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn run(&self, arguments: &str) -> Vec<String> {
        let mut process = self.start(arguments);
        process.succeed(seconds(300));
        process.lines()
    }

    /// Runs a command that must fail, and returns its last message.
    pub(crate) fn fail(&self, arguments: &str) -> String {
        let mut process = self.start(arguments);
        assert_eq!(
            process.wait(seconds(60)).code(),
            Some(1),
            "{:#?}",
            process.said()
        );
        process.said().pop().unwrap()
    }
}
