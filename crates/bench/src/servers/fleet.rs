//! [`Fleet`]: processes of `mosaik server --role server:3`, treated as a platform treats its machines.

use {
    super::{READY_TIMEOUT, seed},
    crate::{end::job::Result, nodes::NETWORK},
    mosaik::Network,
    std::{
        collections::VecDeque,
        fs,
        io::{Read, Write},
        net::TcpStream,
        path::PathBuf,
        process::Command,
        thread,
        time::{Duration, Instant},
    },
    tempfile::TempDir,
    testkit::{Process, piped},
};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Machine {
    pub(super) process: Process,
    pub(super) data: PathBuf,
}

impl Machine {
    /// Blocks until `/readyz` succeeds.
    pub(super) fn wait_ready(&self) -> Result<()> {
        let address = self.process.said_within(READY_TIMEOUT, |line| {
            let url = line.split_once("readiness is at")?.1;
            Some(url.split('/').nth(2)?.to_owned())
        });
        let (address, started) = (address.ok_or("a server has not started")?, Instant::now());
        loop {
            let (mut stream, mut response) = (TcpStream::connect(&address)?, String::new());
            stream.set_read_timeout(Some(READY_TIMEOUT))?;
            stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: server\r\n\r\n")?;
            stream.read_to_string(&mut response)?;
            if response.starts_with("HTTP/1.1 200") {
                return Ok(());
            }
            if started.elapsed() > READY_TIMEOUT {
                return Err(format!("a server is not ready: {response}").into());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

pub(super) struct Fleet {
    /// The oldest first.
    pub(super) machines: VecDeque<Machine>,
    pub(super) directory: TempDir,
    tool: String,
    seed: String,
    started: usize,
}

impl Fleet {
    /// Starts three servers, whose seed is `network`.
    pub(super) fn start(network: &Network, tool: &str) -> Result<Self> {
        Command::new(tool)
            .arg("--version")
            .output()
            .map_err(|error| format!("cannot run {tool}: {error}"))?;
        let mut fleet = Self {
            machines: VecDeque::new(),
            directory: tempfile::tempdir()?,
            tool: tool.to_owned(),
            seed: seed(network)?,
            started: 0,
        };
        for _ in 0..3 {
            fleet.start_blank();
        }
        Ok(fleet)
    }

    pub(super) fn wait_ready(&self) -> Result<()> {
        self.machines.iter().try_for_each(Machine::wait_ready)
    }

    fn boot(&mut self, data: PathBuf, options: &[&str]) -> &Machine {
        let mut command = Command::new(&self.tool);
        command
            .args([
                "server",
                "-n",
                NETWORK,
                "--role=server:3",
                "--open",
                "--preset=isolated",
            ])
            .args(["--peer", &self.seed, "--health=127.0.0.1:0", "--data-dir"])
            .arg(&data)
            .arg("--node-name")
            .args(data.file_name())
            .args(options)
            .env_remove("MOSAIK_BACKUP_TO");
        let process = Process::start(piped(&mut command));
        self.machines.push_back(Machine { process, data });
        self.machines.back().expect("one was just added")
    }

    pub(super) fn start_blank(&mut self) -> &Machine {
        self.started += 1;
        self.boot(self.directory.path().join(self.started.to_string()), &[])
    }

    /// Kills a server, and erases its data and its identity.
    pub(super) fn destroy_oldest(&mut self) -> Result<()> {
        let mut oldest = self.machines.pop_front().ok_or("no server is left")?;
        oldest.process.kill();
        Ok(fs::remove_dir_all(oldest.data)?)
    }

    /// Kills all servers, and starts them with further options.
    pub(super) fn restart_with(&mut self, options: &[&str]) {
        let disks: Vec<_> = self
            .machines
            .drain(..)
            .map(|machine| machine.data)
            .collect();
        for data in disks {
            self.boot(data, options);
        }
    }
}
