//! What the commands share: logs, joining a network, signals, and telling who comes and goes.

use {
    super::{
        args::{NetworkArgs, PatienceArgs, Peer},
        failure::Failure,
        names, ticket,
    },
    core::{
        fmt,
        pin::pin,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    iroh::EndpointAddr,
    mosaik::{
        Network, Tag,
        discovery::{self, Event},
        iroh,
        network::{NetworkBuilder, Preset, RelayMode},
    },
    std::{
        io::{self, IsTerminal, Write},
        sync::LazyLock,
    },
    tokio::{
        sync::{broadcast::error::RecvError, watch},
        time::timeout,
    },
    tracing_subscriber::EnvFilter,
};

/// Whether the user wants to hear of failures alone.
static QUIET: AtomicBool = AtomicBool::new(false);
/// Whether the process was asked to end.
static ASKED: LazyLock<watch::Sender<bool>> = LazyLock::new(|| watch::Sender::new(false));
/// Whoever waits longer wonders why.
const LONG: Duration = Duration::from_secs(2);
/// Within this time, further signals are the same request: `timeout`, for one, sends two.
const SAME_REQUEST: Duration = Duration::from_secs(1);

/// Starts logging to standard error. While a command draws on the terminal, logs that would end
/// up on it are left out.
pub(crate) fn start_logging(draws: bool, quiet: bool) {
    QUIET.store(quiet, Ordering::Relaxed);
    let is_terminal = std::io::stderr().is_terminal();
    if draws && is_terminal {
        return;
    }
    // Gossip and QUIC warn whenever a peer exits. `mosaik map` reports stalls and conflicts itself.
    let muted = "iroh_gossip=error,noq_proto=error,mosaik::groups::stall=error,\
                 mosaik::collections::displaced=error";
    let default = if quiet { "error" } else { "warn" };
    let filter =
        std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_else(|_| format!("{default},{muted}"));
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::builder().parse_lossy(filter))
        .with_writer(|| Unfailing(std::io::stderr()))
        .with_ansi(is_terminal)
        .init();
}

/// Standard error whose reader may leave: nobody is left to be told of that.
struct Unfailing(std::io::Stderr);

impl Write for Unfailing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(self.0.write(bytes).unwrap_or(bytes.len()))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Something the user of a command wants to know while it runs.
macro_rules! say {
    ($($format:tt)*) => {
        $crate::session::note(format_args!($($format)*))
    };
}
pub(crate) use say;

/// Says something on standard error, unless the user wants to hear of failures alone.
pub(crate) fn note(text: fmt::Arguments<'_>) {
    if !QUIET.load(Ordering::Relaxed) {
        complain(text);
    }
}

/// Says on standard error what went wrong.
pub(crate) fn complain(text: fmt::Arguments<'_>) {
    // In one piece, or logs of other threads come in between. Never fails.
    let _ = Unfailing(io::stderr()).write_all(format!("mosaik: {text}\n").as_bytes());
}

/// What comes of `work`; tells the user what it is if it takes long.
pub(crate) async fn meanwhile<T>(work: impl Future<Output = T>, what: &str) -> T {
    let mut work = pin!(work);
    if let Ok(done) = timeout(LONG, &mut work).await {
        return done;
    }
    say!("{what}");
    work.await
}

/// Says where a name has a space that others will hardly type.
pub(crate) fn tell_odd<'n>(names: impl IntoIterator<Item = &'n str>) {
    for oddity in names.into_iter().filter_map(names::oddity) {
        say!("{oddity}");
    }
}

impl NetworkArgs {
    /// How far the network reaches. The tool stays on this machine unless it is told otherwise.
    pub(crate) fn preset(&self) -> Result<Preset, Failure> {
        match self.preset {
            Some(preset) => Ok(preset),
            None if std::env::var_os(Preset::ENV).is_none_or(|name| name.is_empty()) => {
                Ok(Preset::Local)
            }
            None => Preset::from_env()
                .map_err(|error| Failure::usage(format!("{}: {error}", Preset::ENV))),
        }
    }

    /// How far the network reaches, for commands that are about finding each other: as far as for programs,
    /// unless they are told otherwise.
    pub(crate) fn preset_of_programs(&self) -> Result<Preset, Failure> {
        if self.preset.is_none() && std::env::var_os(Preset::ENV).is_none_or(|name| name.is_empty())
        {
            return Ok(Preset::default());
        }
        self.preset()
    }

    /// Discovery's settings that these arguments ask for, without peers and tags.
    pub(crate) fn discovery(&self) -> discovery::ConfigBuilder {
        discovery::Config::builder()
            .with_no_dht_bootstrap(self.no_dht)
            .with_private_dht(self.private_dht.iter().cloned())
    }

    /// The settings of a network that these arguments ask for.
    pub(crate) async fn builder(&self, tags: Vec<Tag>) -> Result<NetworkBuilder, Failure> {
        tell_odd([self.network.as_str()]);
        let mut peers = Vec::new();
        for peer in &self.peers {
            peers.push(peer.resolve().await?);
        }
        let discovery = self.discovery().with_bootstrap(peers).with_tags(tags);
        let builder = Network::builder(self.network.as_str())
            .with_preset(self.preset()?)
            .with_discovery(discovery);
        let builder = match &self.identity {
            Some(identity) => builder.with_secret_key(identity.0.clone()),
            None => builder,
        };
        if self.relays.is_empty() {
            return Ok(builder);
        }
        let builder = builder.with_relay_mode(RelayMode::custom(self.relays.iter().cloned()));
        Ok(match &self.relay_token {
            Some(file) => builder.with_relay_token(ticket::read(file)?.trim()),
            None => builder,
        })
    }

    /// Joins the network.
    pub(crate) async fn join(&self) -> Result<Network, Failure> {
        start(self.builder(Vec::new()).await?).await
    }
}

/// Starts a network, unless the user does not want it any more.
pub(crate) async fn start(builder: NetworkBuilder) -> Result<Network, Failure> {
    tokio::select! {
        network = Box::pin(builder.build()) => Ok(network?),
        () = interrupted() => Err(Failure::interrupted()),
    }
}

impl PatienceArgs {
    /// What comes of `work`, unless `progress` stands still for longer than the user waits.
    pub(crate) async fn bound<T>(
        &self,
        work: impl Future<Output = T>,
        progress: impl Fn() -> u64,
        standstill: impl Fn() -> String,
    ) -> Result<T, Failure> {
        let Some(patience) = self.timeout else {
            return Ok(work.await);
        };
        let mut work = pin!(work);
        loop {
            let before = progress();
            if let Ok(outcome) = timeout(patience, &mut work).await {
                return Ok(outcome);
            }
            if progress() == before {
                let text = format!("{} within {patience:?}", standstill());
                return Err(Failure::timeout(text));
            }
        }
    }
}

impl Peer {
    /// Where the peer is.
    async fn resolve(&self) -> Result<EndpointAddr, Failure> {
        let mut addr = EndpointAddr::new(self.id);
        if let Some(address) = &self.address {
            let found = tokio::net::lookup_host(address.as_str()).await;
            let found = found.map_err(|error| Failure::new(format!("{address}: {error}")))?;
            for address in found {
                addr = addr.with_ip_addr(address);
            }
        }
        Ok(addr)
    }
}

/// Listens to whoever asks the process to end: what runs then ends in good order, and at once when
/// it is asked again. `before_exit` runs before it ends at once.
pub(crate) fn watch_signals(before_exit: fn()) {
    let first = mosaik::shutdown_signal();
    tokio::spawn(async move {
        first.await;
        ASKED.send_replace(true);
        tokio::time::sleep(SAME_REQUEST).await;
        mosaik::shutdown_signal().await;
        before_exit();
        std::process::exit(130);
    });
}

/// Resolves when the user or the system asks the process to end.
pub(crate) async fn interrupted() {
    // The sender is never dropped.
    let _ = ASKED.subscribe().wait_for(|asked| *asked).await;
}

/// Whether the user or the system has asked the process to end.
pub(crate) fn is_interrupted() -> bool {
    *ASKED.borrow()
}

/// Says on standard error who comes and goes, for as long as it is polled.
pub(crate) async fn tell_peers(network: &Network) {
    let mut events = network.discovery().events();
    let known = network.discovery().catalog();
    for peer in known.peers() {
        say!("peer {} is there", peer.id());
    }
    loop {
        match events.recv().await {
            Ok(Event::PeerDiscovered(peer)) => say!("peer {} is there", peer.id()),
            Ok(Event::PeerDeparted(peer)) => say!("peer {peer} is gone"),
            Ok(Event::PeerUpdated(_)) => {}
            Err(RecvError::Lagged(missed)) => say!("{missed} changes of peers went by unseen"),
            Err(RecvError::Closed) => return std::future::pending().await,
        }
    }
}
