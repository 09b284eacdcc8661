//! Code shared by the commands: logging, joining a network, signals and progress messages.

use {
    crate::{
        admission::AdmissionArgs,
        args::{NetworkArgs, TimeoutArgs},
        environment,
        failure::Failure,
        files,
        io::stderr::Stderr,
        names, program, reach,
    },
    clap::ArgMatches,
    core::{
        fmt,
        pin::pin,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    mosaik::{
        Network, NetworkId, Tag,
        discovery::{self, Event, Seed},
        network::{NetworkBuilder, Preset, RelayMode},
    },
    mosaik_toolkit::{
        logging,
        network::{self, Access},
    },
    std::{
        fs::File,
        io::{IsTerminal, Write},
        path::PathBuf,
        sync::{LazyLock, OnceLock},
    },
    tokio::{
        sync::{broadcast::error::RecvError, watch},
        time::timeout,
    },
};

static QUIET: AtomicBool = AtomicBool::new(false);
/// Whether a full-screen view occupies the terminal that standard error goes to.
static DRAWS: AtomicBool = AtomicBool::new(false);
/// Whether a second signal ends the process.
static EXITS_ON_SIGNAL: AtomicBool = AtomicBool::new(true);
/// The running command, such as `mosaik map keep`.
static COMMAND: OnceLock<String> = OnceLock::new();
static REDIRECTED: OnceLock<fn(fmt::Arguments<'_>)> = OnceLock::new();
static INTERRUPTED: LazyLock<watch::Sender<bool>> = LazyLock::new(|| watch::Sender::new(false));
/// The environment variable that stands in for `--relay-ca`.
const RELAY_CA_ENV: &str = "MOSAIK_RELAY_CA";
/// How long an operation may take before a progress message is printed.
pub(crate) const PROGRESS_DELAY: Duration = Duration::from_secs(2);
/// Signals that arrive within this interval count as one, because programs such as
/// `timeout(1)` send the same signal twice.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

/// Notes which command runs, as the default name of its node.
pub(crate) fn remember_command(matches: &ArgMatches) {
    let path = core::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let words: Vec<&str> = path.map(|(word, _)| word).collect();
    COMMAND.get_or_init(|| format!("{} {}", program::name::get(), words.join(" ")));
}

/// Starts logging to standard error. Logs are suppressed if the command `draws` a full-screen view
/// and standard error is a terminal.
pub(crate) fn start_logging(draws: bool, quiet: bool) {
    QUIET.store(quiet, Ordering::Relaxed);
    let is_terminal = std::io::stderr().is_terminal();
    if draws && is_terminal {
        DRAWS.store(true, Ordering::Relaxed);
        return;
    }
    // The commands have their own warnings about stalls, discarded writes, `min_voters` and finding no peer.
    let muted = "mosaik::groups::stall=error,mosaik::discovery::alone=error,\
                 mosaik::collections::displaced=error,mosaik::collections::config=error";
    let default = if quiet {
        "error"
    } else {
        "warn,mosaik::audit=info"
    };
    logging::start(&format!("{default},{muted}"), || Stderr);
}

/// Prints a status message to standard error, unless `--quiet` was given.
macro_rules! say {
    ($($format:tt)*) => {
        $crate::session::note(format_args!($($format)*))
    };
}
pub(crate) use say;

/// Implements `say!`.
pub(crate) fn note(text: fmt::Arguments<'_>) {
    if !QUIET.load(Ordering::Relaxed) {
        warn(text);
    }
}

/// Prints a message to standard error, even with `--quiet`, but not over a full-screen view.
pub(crate) fn warn(text: fmt::Arguments<'_>) {
    if !DRAWS.load(Ordering::Relaxed) {
        complain(text);
    }
}

/// Prints a message to standard error, even with `--quiet`.
pub(crate) fn complain(text: fmt::Arguments<'_>) {
    if let Some(report) = REDIRECTED.get() {
        return report(text);
    }
    // `Stderr` returns no errors.
    let _ = Stderr.write_all(format!("{}: {text}\n", program::name::get()).as_bytes());
}

/// Passes all messages to `report` instead of printing them.
pub fn redirect_messages(report: fn(fmt::Arguments<'_>)) {
    REDIRECTED.get_or_init(|| report);
}

/// Awaits `work`, and prints the message `what` if it takes longer than `PROGRESS_DELAY`.
pub(crate) async fn meanwhile<T>(work: impl Future<Output = T>, what: &str) -> T {
    let mut work = pin!(work);
    if let Ok(done) = timeout(PROGRESS_DELAY, &mut work).await {
        return done;
    }
    say!("{what}");
    work.await
}

/// Like [`meanwhile`], for a wait for other nodes. The message also says how far this node looks.
pub(crate) async fn searching<T>(work: impl Future<Output = T>, what: &str) -> T {
    let mut work = pin!(work);
    if let Ok(done) = timeout(PROGRESS_DELAY, &mut work).await {
        return done;
    }
    say!("{}", reach::explain(what));
    work.await
}

pub(crate) fn warn_odd_names<'n>(names: impl IntoIterator<Item = &'n str>) {
    for oddity in names.into_iter().filter_map(names::oddity) {
        say!("{oddity}");
    }
}

/// Warns of stray whitespace in the arguments that choose an entry, a shard or a member of a set.
pub(crate) fn warn_odd_keys(matches: &ArgMatches) {
    const KEYS: [&str; 11] = [
        "key",
        "keys",
        "key_prefix",
        "prefix",
        "id",
        "ids",
        "group",
        "share",
        "name",
        "names",
        "objects",
    ];
    let path = core::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let Some((_, options)) = path.last() else {
        return;
    };
    // An argument of another type, such as the path of a key file, gives an error.
    let given = KEYS
        .iter()
        .filter_map(|id| options.try_get_many::<String>(id).ok()?);
    warn_odd_names(given.flatten().map(String::as_str));
}

impl NetworkArgs {
    /// Returns the preset from `--preset` or the environment.
    pub(crate) fn preset(&self) -> Result<Option<Preset>, Failure> {
        network::preset(self.preset).map_err(Failure::usage)
    }

    /// Returns the discovery settings, without bootstrap peers and tags.
    pub(crate) fn discovery(&self) -> discovery::ConfigBuilder {
        discovery::Config::builder()
            .with_no_dht_bootstrap(self.no_dht)
            .with_private_dht(self.private_dht.iter().cloned())
    }

    pub(crate) fn seeds(&self) -> Result<Vec<Seed>, Failure> {
        if self.peers.is_empty() {
            environment::seeds()
        } else {
            Ok(self.peers.clone())
        }
    }

    pub(crate) fn port(&self) -> Result<Option<u16>, Failure> {
        self.port
            .map_or_else(environment::port, |port| Ok(Some(port)))
    }

    pub(crate) fn builder(&self, tags: Vec<Tag>) -> Result<Joining, Failure> {
        let node = self.builder_of_programs(tags)?;
        let chosen = node.preset;
        Ok(node.with(|builder| network::with_preset(builder, chosen)))
    }

    /// Like [`Self::builder`], but with the library's default preset, so that a diagnosis sees the network as a program does.
    pub(crate) fn builder_of_programs(&self, tags: Vec<Tag>) -> Result<Joining, Failure> {
        warn_odd_names([self.network.as_str()]);
        let discovery = self.discovery().with_tags(tags);
        let name = self.node_name.as_ref().or(COMMAND.get());
        let builder = Network::builder(self.network.as_str())
            .with_name(name.map_or("mosaik", String::as_str))
            .with_discovery(discovery);
        let preset = self.preset()?;
        let mut builder = self.access.apply(builder);
        if let Some(preset) = preset {
            builder = builder.with_preset(preset);
        }
        let given = self.location.clone();
        if let Some(location) = given.map_or_else(environment::location, |given| Ok(Some(given)))? {
            builder = builder.with_location(location);
        }
        let external = if self.external_address.is_empty() {
            environment::external_addresses()?
        } else {
            self.external_address.clone()
        };
        for address in external {
            builder = builder.with_external_address(address);
        }
        if let Some(port) = self.port()? {
            builder = builder.with_port(port);
        }
        for seed in self.seeds()? {
            builder = builder.with_seed(seed);
        }
        // The preset's relays need this too, if a proxy inspects TLS.
        if let Some(pem) = self.relay_authorities()? {
            builder = builder.with_relay_certificates(pem);
        }
        if !self.relays.is_empty() {
            builder = builder.with_relay_mode(RelayMode::custom(self.relays.iter().cloned()));
        }
        if let Some(file) = &self.relay_token {
            builder = builder.with_relay_token(files::read(file)?.trim());
        }
        Ok(Joining {
            builder,
            network: self.network.as_str().into(),
            preset,
            access: self.access.clone(),
            admission: self.admission.clone(),
            data_dir: None,
        })
    }

    /// Reads the file that `--relay-ca` or the environment names.
    fn relay_authorities(&self) -> Result<Option<String>, Failure> {
        let (source, file) = match (
            &self.relay_ca,
            mosaik::network::environment::path(RELAY_CA_ENV),
        ) {
            (Some(file), _) => ("--relay-ca", file.clone()),
            (None, Some(file)) => (RELAY_CA_ENV, file),
            (None, None) => return Ok(None),
        };
        let why = match files::read(&file) {
            Ok(pem) if pem.contains("-----BEGIN CERTIFICATE-----") => return Ok(Some(pem)),
            Err(failure) if File::open(&file).is_err() => failure.to_string(),
            _ => format!(
                "{} has no certificate in PEM (-----BEGIN CERTIFICATE-----). To convert one from \
                 DER: openssl x509 -inform der -in FILE",
                file.display()
            ),
        };
        Err(Failure::new(format!("{source}: {why}")))
    }

    pub(crate) async fn join(&self) -> Result<Network, Failure> {
        start(self.builder(Vec::new())?).await
    }
}

/// A node that is about to [`start`]. Its identity and tickets are read only then, because they
/// depend on its data directory.
#[must_use]
pub(crate) struct Joining {
    builder: NetworkBuilder,
    network: NetworkId,
    preset: Option<Preset>,
    access: Access,
    admission: AdmissionArgs,
    data_dir: Option<PathBuf>,
}

impl Joining {
    pub(crate) fn with_data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        let directory = self.data_dir.insert(directory.into()).clone();
        self.with(|builder| builder.with_data_dir(directory))
    }

    /// Changes any other setting of the library's builder.
    pub(crate) fn with(mut self, change: impl FnOnce(NetworkBuilder) -> NetworkBuilder) -> Self {
        self.builder = change(self.builder);
        self
    }
}

pub(crate) async fn start(node: Joining) -> Result<Network, Failure> {
    let started = node
        .admission
        .start(node.builder, node.network, node.data_dir.as_deref());
    let network = unless_interrupted(Box::pin(started)).await?;
    environment::pass_on(node.access.variables(node.preset, network.audience()));
    reach::follow(&network);
    Ok(network)
}

impl TimeoutArgs {
    /// Awaits `work`. Fails with the message `standstill` if the `progress` counter does not
    /// change for a whole `--timeout`.
    pub(crate) async fn bound<T>(
        &self,
        work: impl Future<Output = T>,
        progress: impl Fn() -> u64,
        standstill: &str,
    ) -> Result<T, Failure> {
        let Some(limit) = self.timeout else {
            return Ok(work.await);
        };
        let mut work = pin!(work);
        loop {
            let before = progress();
            if let Ok(outcome) = timeout(limit, &mut work).await {
                return Ok(outcome);
            }
            if progress() == before {
                return Err(Failure::timeout(format!("{standstill} within {limit:?}")));
            }
        }
    }
}

/// Installs the signal handler. The first signal requests a graceful shutdown. A second one runs
/// `before_exit` and exits immediately.
pub(crate) fn watch_signals(before_exit: fn()) {
    let first = mosaik::shutdown_signal();
    tokio::spawn(async move {
        first.await;
        INTERRUPTED.send_replace(true);
        tokio::time::sleep(SIGNAL_DEBOUNCE).await;
        mosaik::shutdown_signal().await;
        if EXITS_ON_SIGNAL.load(Ordering::Relaxed) {
            before_exit();
            std::process::exit(130);
        }
    });
}

/// Keeps a second signal from ending the process, for a command that passes signals on to a child.
pub(crate) fn keep_running_on_signals() {
    EXITS_ON_SIGNAL.store(false, Ordering::Relaxed);
}

/// Resolves when the user or the system asks the process to end.
pub(crate) async fn interrupted() {
    // Waiting cannot fail, because the sender is a static and is never dropped.
    let _ = INTERRUPTED.subscribe().wait_for(|asked| *asked).await;
}

pub(crate) fn is_interrupted() -> bool {
    *INTERRUPTED.borrow()
}

/// Reports peers that join or leave on standard error. Never resolves.
pub(crate) async fn report_peers(network: &Network) {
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
            Err(RecvError::Lagged(missed)) => say!("missed {missed} peer events"),
            Err(RecvError::Closed) => return std::future::pending().await,
        }
    }
}

pub(crate) async fn unless_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        outcome = work => outcome,
        () = interrupted() => Err(Failure::interrupted()),
    }
}
