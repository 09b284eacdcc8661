//! Helpers that run the tool as a child process and check its output.

use {
    std::{
        fs::{self, File},
        os::unix::fs::PermissionsExt,
        path::{Path, PathBuf},
        process::Command,
    },
    testkit::{NETWORK_KEY, Process, TempDir, piped, without_proxies},
};

/// A temporary directory with a test's files and the runtime directory that its processes share.
pub(crate) struct Place {
    directory: TempDir,
    has_key: bool,
}

impl Place {
    pub(crate) fn new() -> Self {
        let directory = TempDir::new("cli");
        fs::create_dir_all(directory.file("run")).expect("a directory");
        for private in ["", "run"] {
            fs::set_permissions(directory.file(private), fs::Permissions::from_mode(0o700))
                .expect("its owner's only");
        }
        Self {
            directory,
            has_key: false,
        }
    }

    /// A place whose commands hold [`NETWORK_KEY`], and so meet the nodes of other places and of the test's own process.
    pub(crate) fn keyed() -> Self {
        Self {
            has_key: true,
            ..Self::new()
        }
    }

    /// Writes an identity, and returns the path for `--identity-file`.
    pub(crate) fn identity(&self, secret: &str) -> String {
        let name = mosaik::Digest::hash(secret.as_bytes());
        let file = self.file(&format!("{name}.identity"));
        // Another process may be reading the file.
        if !file.exists() {
            fs::write(&file, secret).expect("a file");
        }
        file.to_str().expect("plain text").to_owned()
    }

    /// Makes a command's nodes run in this place, and keeps them on loopback.
    pub(crate) fn settle<'c>(&self, command: &'c mut Command) -> &'c mut Command {
        const KEY: &str = "MOSAIK_NETWORK_KEY";
        if self.has_key {
            command.env(KEY, NETWORK_KEY);
        } else if std::env::var_os(KEY).is_some() {
            // Not removed otherwise, so that a namespace's key survives `launch`.
            command.env_remove(KEY);
        }
        command
            .env("MOSAIK_RUNTIME_DIR", self.file("run"))
            .env("MOSAIK_PRESET", "local")
            .env_remove("MOSAIK_NETWORK_KEY_FILE")
            .env_remove("MOSAIK_OPEN")
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.file(name)
    }

    /// Builds a command that runs the tool with this test's runtime directory.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mosaik"));
        self.settle(&mut command)
            .args(args)
            .env_remove("MOSAIK_RELAY_CA")
            .env_remove("MOSAIK_COLLECTION_SECRET_FILE")
            .env_remove("MOSAIK_IDENTITY")
            .env_remove("MOSAIK_IDENTITY_FILE")
            .env_remove("MOSAIK_TICKET_FILE")
            .env_remove("MOSAIK_REQUIRE_NETWORK_TICKET")
            .env_remove("MOSAIK_ROLE")
            .env_remove("MOSAIK_CREDENTIALS_FILE")
            .env_remove("MOSAIK_CLUSTER")
            .env_remove("MOSAIK_LOCATION")
            .env_remove("MOSAIK_PEERS")
            .env_remove("MOSAIK_PORT")
            .env_remove("MOSAIK_EXTERNAL_ADDRESS")
            .env_remove("MOSAIK_DATA_DIR")
            .env_remove("MOSAIK_BACKUP_TO")
            .env_remove("RUST_LOG");
        piped(without_proxies(&mut command));
        command
    }

    /// Starts the tool without waiting for it to exit.
    pub(crate) fn run(&self, args: &[&str]) -> Process {
        Process::start(&mut self.command(args))
    }
}

/// Starts `tool` through a `launcher` such as `env`, which takes a command as its last arguments.
pub(crate) fn launch(launcher: &mut Command, tool: &Command) -> Process {
    Process::start(imitate(launcher.arg(tool.get_program()), tool))
}

/// Returns the same command for another build of the tool.
pub(crate) fn with_program(program: &str, tool: &Command) -> Command {
    let mut command = Command::new(program);
    imitate(&mut command, tool);
    command
}

/// Gives `command` the arguments, the environment and the directory of `tool`.
fn imitate<'c>(command: &'c mut Command, tool: &Command) -> &'c mut Command {
    command.args(tool.get_args());
    for (name, value) in tool.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(directory) = tool.get_current_dir() {
        command.current_dir(directory);
    }
    piped(command)
}

/// Waits until `mosaik pub` or `mosaik sub` has printed its peer id, and returns the id.
pub(crate) fn wait_id(tool: &Process) -> String {
    tool.wait_said("its id", |line| {
        Some(line.split_once("ing as ")?.1.to_owned())
    })
}

/// Returns deterministic pseudo-random bytes, including line feeds.
pub(crate) fn noise(len: usize) -> Vec<u8> {
    let mut random = mosaik_primitives::prng::Prng::new(0);
    // Unoptimised iterators would take seconds for a large file.
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        bytes.extend_from_slice(&random.next().to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}

/// Asserts that the file contains exactly `expected`, reporting the first difference.
pub(crate) fn assert_holds(path: &Path, expected: &[u8]) {
    let bytes = fs::read(path).expect("readable");
    assert!(
        bytes == expected,
        "{} has {} bytes of {}, and the first difference at {:?}",
        path.display(),
        bytes.len(),
        expected.len(),
        bytes.iter().zip(expected).position(|(a, b)| a != b),
    );
}

pub(crate) fn create(path: &Path) -> File {
    File::create(path).expect("a file")
}

pub(crate) fn open(path: &Path) -> File {
    File::open(path).expect("a file")
}
