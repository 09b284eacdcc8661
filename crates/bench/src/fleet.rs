//! [`Fleet`]: server processes on loopback, treated as a platform treats its machines.
//!
//! The servers bind any free port and find each other through their client. Cases that need fixed
//! addresses start their own. Waiting blocks the thread, so call it from the main task.

use {
    crate::{
        end::job::{READY, Result},
        measure::{memory_kib, processor_time},
        nodes::{self, NETWORK},
    },
    iroh::EndpointAddr,
    mosaik::{
        Network,
        keepers::{self, Role},
        network::NetworkBuilder,
    },
    std::{
        env, fs,
        io::{Read, Write},
        net::TcpStream,
        path::PathBuf,
        process::{Command, Stdio},
        thread,
        time::{Duration, Instant},
    },
    tempfile::TempDir,
    testkit::{Process, piped},
};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
pub(crate) const READY_TIMEOUT: Duration = Duration::from_mins(2);

/// Returns the builder of a node that uses a fleet, and is its seed.
pub(crate) fn client() -> NetworkBuilder {
    nodes::builder(None).with_role(Role::Client)
}

/// A program that accepts a [`Placement`] after its own arguments.
pub(crate) struct Program {
    path: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) variables: Vec<(&'static str, String)>,
    wait_ready: fn(&Process, Duration) -> Result<()>,
}

impl Program {
    /// Returns `mosaik server --role server:3`, given the tool's path.
    pub(crate) fn tool(path: &str) -> Result<Self> {
        let version = Command::new(path).arg("--version").output();
        version.map_err(|error| format!("cannot run {path}: {error}"))?;
        let line = format!(
            "server -n {NETWORK} --role=server:3 --open --preset=isolated --health=127.0.0.1:0"
        );
        Ok(Self {
            path: path.into(),
            arguments: line.split(' ').map(String::from).collect(),
            variables: Vec::new(),
            wait_ready: wait_for_readyz,
        })
    }

    /// Returns this program, with the arguments of a command that calls [`serve`].
    pub(crate) fn own(arguments: &[&str]) -> Result<Self> {
        Ok(Self {
            path: env::current_exe()?,
            arguments: arguments.iter().copied().map(String::from).collect(),
            variables: Vec::new(),
            wait_ready: wait_for_line,
        })
    }
}

fn wait_for_readyz(process: &Process, timeout: Duration) -> Result<()> {
    let address = process.said_within(READY_TIMEOUT, |line| {
        let url = line.split_once("readiness is at")?.1;
        Some(url.split('/').nth(2)?.to_owned())
    });
    let address = address.ok_or("a server has not started")?;
    let started = Instant::now();
    loop {
        let mut stream = TcpStream::connect(&address)?;
        stream.set_read_timeout(Some(READY_TIMEOUT))?;
        stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: server\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        if response.starts_with("HTTP/1.1 200") {
            return Ok(());
        }
        if started.elapsed() > timeout {
            return Err(format!("a server is not ready: {response}").into());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn wait_for_line(process: &Process, timeout: Duration) -> Result<()> {
    let ready = process.said_within(timeout, |line| (line == READY).then_some(()));
    Ok(ready.ok_or("a server is not ready")?)
}

pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) data: PathBuf,
}

/// Dropping a fleet prints the logs of its servers, kills them and erases their data.
pub(crate) struct Fleet {
    /// The oldest first.
    pub(crate) servers: Vec<Server>,
    /// What the next server runs.
    pub(crate) program: Program,
    pub(crate) directory: TempDir,
    seed: String,
    started: usize,
}

impl Fleet {
    /// Starts `count` servers whose seed is `client`, and waits until they are ready.
    pub(crate) fn start(client: &Network, program: Program, count: usize) -> Result<Self> {
        let mut fleet = Self {
            servers: Vec::new(),
            program,
            directory: tempfile::tempdir()?,
            seed: nodes::seed(client),
            started: 0,
        };
        fleet.grow(count);
        fleet.wait_all_ready()?;
        Ok(fleet)
    }

    /// Like [`Fleet::start`], with a new [`client`].
    pub(crate) async fn with_client(program: Program, count: usize) -> Result<(Network, Self)> {
        let client = client().build().await?;
        let fleet = Self::start(&client, program, count)?;
        Ok((client, fleet))
    }

    fn boot(&self, data: PathBuf) -> Server {
        let mut command = Command::new(&self.program.path);
        command
            .args(&self.program.arguments)
            .args(["--peer", &self.seed, "--data-dir"])
            .arg(&data)
            .arg("--node-name")
            .args(data.file_name())
            .envs(self.program.variables.iter().cloned())
            .env_remove("MOSAIK_BACKUP_TO");
        let process = Process::start(piped(&mut command).stdin(Stdio::piped()));
        Server { process, data }
    }

    /// Starts blank servers until there are `count`.
    pub(crate) fn grow(&mut self, count: usize) {
        while self.servers.len() < count {
            self.started += 1;
            let data = self.directory.path().join(self.started.to_string());
            self.servers.push(self.boot(data));
        }
    }

    /// Starts one blank server, and waits until it is ready.
    pub(crate) fn add(&mut self) -> Result<&Server> {
        let nth = self.servers.len();
        self.grow(nth + 1);
        self.wait_ready(nth)?;
        Ok(&self.servers[nth])
    }

    /// Starts a server that has exited again, with its data.
    pub(crate) fn restart(&mut self, nth: usize) {
        self.servers[nth] = self.boot(self.servers[nth].data.clone());
    }

    /// Kills all servers, and starts them again with their data.
    pub(crate) fn kill_and_restart_all(&mut self) {
        for server in &mut self.servers {
            server.process.kill();
        }
        for nth in 0..self.servers.len() {
            self.restart(nth);
        }
    }

    /// Kills a server, and erases its data and its identity.
    pub(crate) fn destroy_oldest(&mut self) -> Result<()> {
        let mut oldest = self.servers.remove(0);
        oldest.process.kill();
        Ok(fs::remove_dir_all(oldest.data)?)
    }

    pub(crate) fn wait_ready(&self, nth: usize) -> Result<()> {
        self.wait_ready_within(nth, READY_TIMEOUT)
    }

    pub(crate) fn wait_ready_within(&self, nth: usize, timeout: Duration) -> Result<()> {
        (self.program.wait_ready)(&self.servers[nth].process, timeout)
    }

    pub(crate) fn wait_all_ready(&self) -> Result<()> {
        (0..self.servers.len()).try_for_each(|nth| self.wait_ready(nth))
    }

    /// Returns the processor time that each server has used.
    pub(crate) fn processor_times(&self) -> Result<Vec<Duration>> {
        let time = |server: &Server| processor_time(server.process.id());
        self.servers.iter().map(time).collect()
    }

    /// Returns each server's resident memory in MiB.
    pub(crate) fn resident_mib(&self) -> Result<Vec<f64>> {
        let size = |server: &Server| Ok(memory_kib(server.process.id(), "VmRSS")? / 1_024.0);
        self.servers.iter().map(size).collect()
    }

    pub(crate) fn mean_resident_mib(&self) -> Result<f64> {
        Ok(self.resident_mib()?.iter().sum::<f64>() / self.servers.len() as f64)
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for (number, server) in self.servers.iter().enumerate() {
            for line in server.process.said().iter().filter(|line| *line != READY) {
                eprintln!("server {number}: {line}");
            }
        }
    }
}

/// The options that a fleet gives each server, under the names that the tool has for them.
#[derive(clap::Args)]
pub(crate) struct Placement {
    #[arg(long, value_parser = nodes::parse_seed)]
    peer: EndpointAddr,
    #[arg(long)]
    data_dir: PathBuf,
    #[arg(long)]
    node_name: String,
}

impl Placement {
    pub(crate) fn builder(self) -> NetworkBuilder {
        nodes::seeded(Some(self.peer))
            .with_data_dir(self.data_dir)
            .with_name(&self.node_name)
    }
}

/// Runs a server in this process, and `member` beside it, until a signal stops them.
pub(crate) async fn serve(
    builder: NetworkBuilder,
    member: impl AsyncFnOnce(&Network) -> Result<()>,
) -> Result<()> {
    let network = builder.build().await?;
    let ready = async {
        while keepers::Server::check_ready(&network).is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        eprintln!("{READY}");
        mosaik::shutdown_signal().await;
        keepers::Server::hand_over(&network).await;
    };
    tokio::select! {
        biased;
        stopped = member(&network) => stopped?,
        Err(error) = keepers::Server::new().run(&network) => return Err(error.into()),
        () = ready => {}
    }
    network.close().await;
    Ok(())
}
