//! One measurement of one system: which processes run, and where.
//!
//! Nothing else listens in a fresh namespace, so the ports are fixed.

use {
    crate::{
        cases::{Case, Load, ROUND_TRIP, System},
        clients,
        job::{Result, Task, TopicTask, VOTING},
        options::Options,
        processes::Processes,
        report::Round,
    },
    std::{
        env,
        net::{Ipv4Addr, SocketAddr, SocketAddrV4},
        path::Path,
        process::Command,
        time::{Duration, Instant},
    },
    testkit::{LinkSettings, LongLink, Namespace},
};

/// How long processes may take to start, find each other and elect a leader.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The addresses at which the members of a cluster serve clients.
const MEMBERS: [SocketAddr; 3] = [loopback(4_001), loopback(4_002), loopback(4_003)];

const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

/// Returns the address at which a member of etcd or JetStream listens for the other members.
fn cluster_address(member: SocketAddr) -> SocketAddr {
    loopback(member.port() + 100)
}

pub(crate) fn run(case: &Case, system: System, options: &Options, round: u64) -> Result<Round> {
    // The system's temporary directory may be in memory, where syncing costs nothing.
    let directory = tempfile::tempdir_in(&options.out)?;
    let (warm_up, window) = case.timing(options.window);
    let deadline = Instant::now() + SETUP_TIMEOUT + warm_up + window;
    let trial = Trial {
        case,
        system,
        options,
        directory: directory.path(),
        processes: Processes::new(directory.path(), deadline),
    };
    match case.load {
        Load::LongStream { loss } => {
            let link = LongLink::new(LinkSettings {
                round_trip: ROUND_TRIP,
                loss,
                seed: round,
                ..LinkSettings::default()
            })?;
            let ends = [0, 1].map(|end| (link.namespace(end), LongLink::address(end)));
            trial.pair(["publish", "subscribe"], ends)
        }
        Load::Stream => trial.pair(
            ["publish", "subscribe"],
            [(&host()?, Ipv4Addr::LOCALHOST); 2],
        ),
        Load::Calls => trial.pair(["serve", "call"], [(&host()?, Ipv4Addr::LOCALHOST); 2]),
        Load::Topic(TopicTask::Publish) => trial.cluster("topic-publish", &host()?),
        Load::Client(Task::Write) => trial.cluster("client-write", &host()?),
        Load::Client(Task::Idle) => trial.cluster("client-idle", &host()?),
        Load::Topic(_) | Load::Client(_) => trial.cluster(case.name, &host()?),
        Load::Writes { at_leader: true } => trial.cluster("write-leader", &host()?),
        Load::Writes { at_leader: false } => trial.cluster("write-follower", &host()?),
    }
}

/// Creates a namespace that has only loopback.
fn host() -> Result<Namespace> {
    let namespace = Namespace::hub()?;
    namespace.run(&["ip", "link", "set", "lo", "up"], "")?;
    Ok(namespace)
}

struct Trial<'a> {
    case: &'a Case,
    system: System,
    options: &'a Options,
    directory: &'a Path,
    processes: Processes,
}

impl Trial<'_> {
    /// Runs two ends. The second connects to the first, or to a NATS server beside the first.
    fn pair(mut self, roles: [&str; 2], ends: [(&Namespace, Ipv4Addr); 2]) -> Result<Round> {
        let [(first, first_ip), (second, second_ip)] = ends;
        let listener = SocketAddr::from((first_ip, 4_001));
        let mut server = None;
        match self.system {
            System::Nats => {
                self.processes
                    .start("nats-server", first, &nats(listener))?;
                server = Some(listener);
            }
            System::ZenohTls | System::ZenohQuic => {
                clients::write_certificate(self.directory, listener.ip())?;
            }
            _ => {}
        }
        self.start_end(roles[0], first, listener, server.as_slice())?;
        self.processes.ready()?;
        self.start_end(roles[1], second, (second_ip, 4_002).into(), &[listener])?;
        self.processes.measured(0)
    }

    /// Runs three members. The callers are in a fourth process, except for mosaik's writes at a member.
    fn cluster(mut self, role: &str, host: &Namespace) -> Result<Round> {
        if matches!(self.system, System::Mosaik | System::Floor) {
            let has_client = matches!(self.case.load, Load::Client(_) | Load::Topic(_));
            for (index, member) in MEMBERS.into_iter().enumerate() {
                self.start_end(
                    if has_client { "keep" } else { role },
                    host,
                    member,
                    &MEMBERS[..index],
                )?;
                self.processes.ready()?;
            }
            if has_client {
                self.start_client(role, host)?;
            }
            let mut round = self.processes.measured(MEMBERS.len())?;
            if self.case.load == Load::Client(Task::Idle) {
                let usage = round.usage.ok_or("the servers were not observed")?;
                round.measured.value = usage.processor_us / round.measured.operations as f64 / 1e6;
                self.processes.kill_first()?;
                let killed = Instant::now();
                self.start_end("keep", host, MEMBERS[0], &MEMBERS[1..])?;
                self.processes.printed(VOTING)?;
                round.restart = Some(killed.elapsed());
            }
            return Ok(round);
        }
        for member in MEMBERS {
            let data = self.directory.join(member.port().to_string());
            let server = match self.system {
                System::Etcd => etcd(member, &data),
                System::JetStreamSynced => {
                    let (file, mut server) =
                        (data.with_extension("conf"), jetstream(member, &data));
                    std::fs::write(&file, "jetstream { sync_interval: always }")?;
                    server.arg("--config").arg(file);
                    server
                }
                _ => jetstream(member, &data),
            };
            self.processes
                .start(&format!("server {member}"), host, &server)?;
        }
        self.start_client(role, host)?;
        self.processes.measured(MEMBERS.len())
    }

    fn start_client(&mut self, role: &str, host: &Namespace) -> Result<()> {
        if self.options.counts {
            self.processes.count()?;
        }
        self.start_end(role, host, loopback(4_000), &MEMBERS)
    }

    fn start_end(
        &mut self,
        role: &str,
        namespace: &Namespace,
        bind: SocketAddr,
        peers: &[SocketAddr],
    ) -> Result<()> {
        let mut command;
        if self.system == System::Mosaik {
            command = Command::new(&self.options.mosaik_bench);
            command.arg("end");
        } else {
            command = Command::new(env::current_exe()?);
            command.args([clients::COMMAND, &self.system.name()]);
        }
        let (warm_up, window) = self.case.timing(self.options.window);
        command
            .args([role, "--bind", &bind.to_string()])
            .args(["--bytes", &self.case.bytes.to_string()])
            .args(["--callers", &self.case.callers.to_string()])
            .args(["--objects", &self.case.objects(self.system).to_string()])
            .args(["--warm-up", &warm_up.as_secs_f64().to_string()])
            .args(["--seconds", &window.as_secs_f64().to_string()])
            .arg("--directory")
            .arg(self.directory);
        if self.options.counts {
            command.arg("--counts");
        }
        for peer in peers {
            command.args(["--peer", &peer.to_string()]);
        }
        self.processes.start(role, namespace, &command)
    }
}

fn nats(address: SocketAddr) -> Command {
    let mut command = Command::new("nats-server");
    command
        .args(["--addr", &address.ip().to_string()])
        .args(["--port", &address.port().to_string()]);
    command
}

/// The server's name is its port, by which the client recognises the leader.
fn jetstream(member: SocketAddr, data: &Path) -> Command {
    let url = |member| format!("nats://{}", cluster_address(member));
    let mut command = nats(member);
    command
        .args(["--server_name", &member.port().to_string()])
        .args(["--cluster_name", "compare", "--cluster", &url(member)])
        .args(["--routes", &MEMBERS.map(url).join(",")])
        .args(["--jetstream", "--store_dir"])
        .arg(data);
    command
}

fn etcd(member: SocketAddr, data: &Path) -> Command {
    let url = |member| format!("http://{}", cluster_address(member));
    let cluster = MEMBERS.map(|member| format!("{}={}", member.port(), url(member)));
    let mut command = Command::new("etcd");
    command
        .args(["--name", &member.port().to_string()])
        .args(["--listen-client-urls", &format!("http://{member}")])
        .args(["--advertise-client-urls", &format!("http://{member}")])
        .args(["--listen-peer-urls", &url(member)])
        .args(["--initial-advertise-peer-urls", &url(member)])
        .args(["--initial-cluster", &cluster.join(",")])
        .arg("--data-dir")
        .arg(data);
    command
}
