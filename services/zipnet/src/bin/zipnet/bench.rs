//! `zipnet bench`: the measurements in the README.

use {
    crate::Failure,
    core::time::Duration,
    futures::StreamExt,
    mosaik::{Digest, Network, SecretKey, network::Preset},
    mosaik_toolkit::files::if_found,
    std::{path::Path, sync::Arc, time::Instant},
    zipnet::{Config, DatumType, Entry, Role, ServerSettings, ShuffleWindow, Untyped},
    zipnet_core::{Action, Client, Committee, Entropy, Header, Params, SigningKey},
};

const MESSAGE_BYTES: u32 = 240;

#[derive(clap::Subcommand)]
pub(crate) enum Bench {
    /// One server's time to compute its partial, without a network
    Unblind,
    /// The pace of the interactive window, and the time to bind, with all nodes in this process
    Rounds {
        /// The number of clients, all of which always have a message
        #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u8).range(3..=64))]
        clients: u8,
        /// The number of rounds to measure
        #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(2..))]
        rounds: u64,
    },
    /// Memory and disk use over many short rounds, with all nodes in this process
    Soak {
        /// The number of rounds
        #[arg(long, default_value_t = 10_000)]
        rounds: u64,
    },
}

impl Bench {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Unblind => [64, 1024].into_iter().try_for_each(unblind),
            Self::Rounds { clients, rounds } => pace(clients.into(), rounds).await,
            Self::Soak { rounds } => soak(rounds).await,
        }
    }
}

/// Returns the median and the maximum.
fn summary(mut times: Vec<Duration>) -> (Duration, Duration) {
    times.sort();
    (times[times.len() / 2], times[times.len() - 1])
}

fn entropy() -> Entropy {
    Entropy::new(*Digest::random().as_bytes())
}

fn unblind(clients: u32) -> Result<(), Failure> {
    let window = ShuffleWindow::interactive();
    let params = Arc::new(Params {
        deployment: [0; 32],
        datum_bytes: MESSAGE_BYTES,
        min_participants: window.min_participants,
        max_participants: clients,
        round_period: window.round_period,
        fold_deadline: window.fold_deadline,
        round_deadline: window.round_deadline,
        servers: Vec::new(),
        committee_size: 1,
        min_servers: 1,
        retention: 1,
        operator: None,
    });
    let mut committee = Committee::new(Arc::clone(&params));
    let key = SigningKey::from_bytes(&entropy().bytes());
    let mut server = zipnet_core::Server::new(Arc::clone(&params), key, [0; 32], entropy());
    committee.apply(0, server.command(Action::Announce([0; 32])))?;
    let mut header = Header {
        deployment: params.deployment,
        round: 0,
        previous: committee.head(),
        roster: committee.roster(),
        clients: Vec::new(),
    };
    for _ in 0..clients {
        let peer = entropy().bytes();
        let keys = Client::new(Arc::clone(&params), peer, 1, entropy())
            .register()
            .keys();
        server.register(&committee, peer, keys, Duration::ZERO)?;
        let (id, key) = (keys.id(&params, &peer), keys.signing);
        header.clients.push(zipnet_core::Member { id, key });
    }
    let participants: Vec<_> = (0..clients).collect();
    let mut times = Vec::new();
    for round in 1..=31 {
        header.round = round;
        let started = Instant::now();
        core::hint::black_box(server.release(&header, &participants)?);
        times.push(started.elapsed());
    }
    let (median, max) = summary(times);
    println!(
        "{clients} clients, {} bytes per envelope: {median:.2?} per round (at most {max:.2?}), {:.1?} per client",
        params.vector_bytes(),
        median / clients
    );
    Ok(())
}

/// Three servers, two aggregators and talking clients, each with a node of its own.
struct Cluster {
    name: Digest,
    deployment: Untyped,
    servers: Vec<zipnet::Server>,
    aggregators: Vec<zipnet::Aggregator>,
    talkers: tokio::task::JoinSet<()>,
    networks: Vec<Network>,
    directory: tempfile::TempDir,
}

impl Cluster {
    async fn start(config: Config, clients: usize) -> Result<Self, Failure> {
        let keys = [(); 3].map(|()| SecretKey::generate());
        let public = keys.iter().map(|key| *key.public().as_bytes());
        let datum = DatumType {
            message_type: "bench".into(),
            message_size: MESSAGE_BYTES,
        };
        let mut cluster = Self {
            name: Digest::random(),
            deployment: Untyped::new(config.with_keys(Role::Server, public.collect()), datum),
            servers: Vec::new(),
            aggregators: Vec::new(),
            talkers: tokio::task::JoinSet::new(),
            networks: Vec::new(),
            directory: tempfile::tempdir()?,
        };
        for _ in 0..5 {
            cluster.networks.push(cluster.join().await?);
        }
        let (deployment, secret) = (&cluster.deployment, entropy().bytes());
        for (number, (network, key)) in cluster.networks.iter().zip(keys).enumerate() {
            let directory = cluster.directory.path().join(number.to_string());
            let settings = ServerSettings::new(key, secret, directory);
            cluster
                .servers
                .push(deployment.serve(network, settings).await?);
        }
        for network in &cluster.networks[3..5] {
            cluster
                .aggregators
                .push(deployment.aggregate(network, None)?);
        }
        futures::future::join_all(cluster.servers.iter().map(zipnet::Server::ready)).await;
        for _ in 0..clients {
            let network = cluster.join().await?;
            let mut submitter = deployment.submit(&network).await?;
            cluster.networks.push(network);
            let message = bytes::Bytes::from(vec![1; MESSAGE_BYTES as usize]);
            let talk = async move { while submitter.send(message.clone()).await.is_ok() {} };
            cluster.talkers.spawn(talk);
        }
        Ok(cluster)
    }

    async fn join(&self) -> Result<Network, Failure> {
        Ok(Network::builder(self.name)
            .with_preset(Preset::Local)
            .build()
            .await?)
    }

    async fn close(self) {
        drop((self.talkers, self.aggregators));
        futures::future::join_all(self.servers.into_iter().map(zipnet::Server::close)).await;
        futures::future::join_all(self.networks.into_iter().map(Network::close)).await;
    }
}

async fn pace(clients: usize, rounds: u64) -> Result<(), Failure> {
    let cluster = Cluster::start(Config::new("bench").with_safe_resends(), clients).await?;
    let network = cluster.join().await?;
    let mut entries = cluster.deployment.read(&network).await?.with_meta();
    let (mut records, mut last_round) = (Vec::new(), 0);
    while (records.len() as u64) <= rounds {
        let Some(Entry::Message { record, .. }) = entries.next().await else {
            return Err("the reader has missed records".into());
        };
        // The measurement starts once all clients have registered and reserved.
        let has_started = !records.is_empty()
            || record.body.participants as usize == clients
                && record.body.messages.len() > clients / 2;
        if core::mem::replace(&mut last_round, record.body.round) != last_round && has_started {
            records.push((Instant::now(), record));
        }
    }
    let intervals = records.windows(2).map(|pair| pair[1].0 - pair[0].0);
    let (median, max) = summary(intervals.collect());
    let bodies = || records.iter().map(|(_, record)| &record.body);
    let messages: usize = bodies().map(|body| body.messages.len()).sum();
    let fewest = bodies().map(|body| body.participants).min().unwrap_or(0);
    println!("{clients} clients: a record every {median:.1?} (at most {max:.1?})");
    println!(
        "{:.1} messages per record, at least {fewest} participants",
        messages as f64 / records.len() as f64
    );

    let mut times = Vec::new();
    for _ in 0..21 {
        let started = Instant::now();
        let newcomer = cluster.join().await?;
        drop(cluster.deployment.read(&newcomer).await?);
        times.push(started.elapsed());
        newcomer.close().await;
    }
    let (median, max) = summary(times);
    println!("starting a node, binding and opening a reader: {median:.1?} (at most {max:.1?})");
    network.close().await;
    cluster.close().await;
    Ok(())
}

async fn soak(rounds: u64) -> Result<(), Failure> {
    let window = ShuffleWindow {
        round_period: Duration::from_millis(10),
        fold_deadline: Duration::from_millis(3),
        ..ShuffleWindow::interactive()
    };
    let config = Config::new("bench")
        .with_safe_resends()
        .with_window(window)
        .with_retention(1000);
    let cluster = Cluster::start(config, 4).await?;
    println!("round\tmemory of the process\tdisk of three servers");
    for tenth in 1..=10 {
        while cluster.servers[0].published_round() < rounds * tenth / 10 {
            tokio::time::sleep(window.round_period).await;
        }
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let memory = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let (round, disk) = (
            cluster.servers[0].published_round(),
            size_of_tree(cluster.directory.path())?,
        );
        println!(
            "{round}\t{}\t{} kB",
            memory.map_or("unknown", str::trim),
            disk / 1024
        );
    }
    cluster.close().await;
    Ok(())
}

fn size_of_tree(directory: &Path) -> std::io::Result<u64> {
    let mut total = 0;
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        total += match if_found(entry.metadata())? {
            Some(metadata) if metadata.is_dir() => size_of_tree(&entry.path())?,
            Some(metadata) => metadata.len(),
            // The store has just replaced the file.
            None => 0,
        };
    }
    Ok(total)
}
