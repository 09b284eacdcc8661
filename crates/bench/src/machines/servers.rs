//! [`Servers`]: processes of this program that are servers, and members of a machine.

use {
    super::{COMMAND, faults, rates, scaling},
    crate::{end::job::Result, nodes::NETWORK},
    core::time::Duration,
    mosaik::{
        Network,
        keepers::{Role, Server},
        network::Preset,
    },
    std::{
        path::PathBuf,
        process::{Command, Stdio},
    },
    tempfile::TempDir,
    testkit::{Process, piped},
    tokio::{task::block_in_place, time::sleep},
};

pub(super) const CHILD: &str = "server";
pub(super) const PATIENCE: Duration = Duration::from_mins(2);
const READY: &str = "ready";

pub(super) struct Servers {
    pub(super) running: Vec<(Process, PathBuf)>,
    /// Their client and seed.
    pub(super) client: Network,
    directory: TempDir,
    started: usize,
}

impl Servers {
    pub(super) async fn start(program: &str) -> Result<Self> {
        let client = Network::builder(NETWORK).with_preset(Preset::Isolated);
        let mut servers = Self {
            running: Vec::new(),
            client: client.with_role(Role::Client).build().await?,
            directory: tempfile::tempdir()?,
            started: 0,
        };
        servers.grow(program, 3)?;
        Ok(servers)
    }

    /// Starts blank servers together until there are `count`, and waits until all are ready.
    pub(super) fn grow(&mut self, program: &str, count: usize) -> Result<()> {
        while self.running.len() < count {
            let server = self.spawn(program, None)?;
            self.running.push(server);
        }
        (0..count).try_for_each(|nth| self.wait_ready(nth))
    }

    /// Starts a server with this directory, or an empty one.
    fn spawn(&mut self, program: &str, data: Option<PathBuf>) -> Result<(Process, PathBuf)> {
        self.started += 1;
        let data = data.unwrap_or_else(|| self.directory.path().join(self.started.to_string()));
        let seed = serde_json::to_string(&self.client.local().addr())?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args([COMMAND, CHILD, program, &seed]).arg(&data);
        Ok((
            Process::start(piped(&mut command).stdin(Stdio::piped())),
            data,
        ))
    }

    fn wait_ready(&self, nth: usize) -> Result<()> {
        let (process, _) = &self.running[nth];
        block_in_place(|| process.said_within(PATIENCE, |line| (line == READY).then_some(())))
            .ok_or_else(|| format!("a server is not ready: {:?}", process.said()).into())
    }

    /// Starts a server in place of one that has exited, and waits until it is ready.
    pub(super) fn restart(&mut self, nth: usize, program: &str, is_blank: bool) -> Result<()> {
        let data = (!is_blank).then(|| self.running[nth].1.clone());
        self.running[nth] = self.spawn(program, data)?;
        self.wait_ready(nth)
    }
}

/// The body of a server's process.
pub(super) async fn run(program: &str, seed: &str, data: &str) -> Result<()> {
    let seed: iroh::EndpointAddr = serde_json::from_str(seed)?;
    let builder = Network::builder(NETWORK).with_preset(Preset::Isolated);
    let builder = builder.with_discovery(mosaik::discovery::Config::builder().with_bootstrap(seed));
    let builder = builder
        .with_role(Role::Server { copies: 3 })
        .allow_any_server();
    let network = builder.with_data_dir(data).build().await?;
    let member = async {
        match program {
            "1" => faults::member::<1>(&network).await,
            "2" => faults::member::<2>(&network).await,
            scaling::PROGRAM => scaling::member(&network).await,
            _ => rates::member(&network).await,
        }
    };
    let ready = async {
        while Server::check_ready(&network).is_err() {
            sleep(Duration::from_millis(50)).await;
        }
        eprintln!("{READY}");
        mosaik::shutdown_signal().await;
        Server::hand_over(&network).await;
    };
    tokio::select! {
        biased;
        stopped = member => stopped?,
        Err(error) = Server::new().run(&network) => return Err(error.into()),
        () = ready => {}
    }
    network.close().await;
    Ok(())
}
