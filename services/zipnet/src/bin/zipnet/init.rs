//! `zipnet init`: writes a new deployment's files.

use {
    crate::{Failure, keys, text},
    mosaik::{Digest, SecretKey},
    mosaik_toolkit::program::print_line,
    std::path::{Path, PathBuf},
    zipnet::{Config, ConfigFile, DatumType, Role, ShuffleWindow, Untyped, syntax::Name},
};

pub(crate) const CONFIG_FILE: &str = "zipnet.toml";
pub(crate) const SECRET_FILE: &str = "committee.secret";
const RETENTION: u32 = 3600;

#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Window {
    /// A round every second, for 3 to 64 clients
    Interactive,
    /// A round every 30 seconds, for 3 to 1,024 clients
    Archival,
}

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("clients").args(["gated", "open"]).required(true))]
pub(crate) struct Init {
    /// The deployment's name, such as acme.mainnet
    pub(crate) name: Name,
    /// The directory for the files
    #[arg(long, value_name = "DIRECTORY", default_value = ".")]
    pub(crate) dir: PathBuf,
    /// The number of servers
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    pub(crate) servers: u8,
    /// The pace and size of rounds
    #[arg(long, default_value = "interactive", ignore_case = true)]
    pub(crate) window: Window,
    /// The size of every message. A line of text can be one byte shorter
    #[arg(long, value_name = "BYTES", default_value_t = 240)]
    pub(crate) message_size: u32,
    /// Admit only clients with a ticket from `issuer.key`
    #[arg(long)]
    pub(crate) gated: bool,
    /// Admit every node of the network as a client. Any of them can then jam rounds, or fill them
    /// until a sender is hidden among nobody
    #[arg(long)]
    pub(crate) open: bool,
    /// The network that the deployment runs on
    #[arg(long, value_name = "NAME", default_value = "mosaik.universe")]
    pub(crate) network: Name,
}

pub(crate) fn print_fingerprint(config: &Path) -> Result<(), Failure> {
    print_line(ConfigFile::read(config)?.fingerprint())
}

impl Init {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        self.write()?;
        let directory = self.dir.display();
        eprintln!(
            "Wrote {CONFIG_FILE} and the secret keys to `{directory}`. In that directory, start:"
        );
        for number in 1..=self.servers {
            eprintln!("  zipnet server --key server-{number}.key");
        }
        eprintln!("  zipnet aggregator --key aggregator.key");
        eprintln!("Rounds start once three clients run `zipnet submit` or `zipnet cover`.");
        Ok(())
    }

    pub(crate) fn write(&self) -> Result<(), Failure> {
        let window = match self.window {
            Window::Interactive => ShuffleWindow::interactive(),
            Window::Archival => ShuffleWindow::archival(),
        };
        let record_bytes = u64::from(window.max_participants) * (u64::from(self.message_size) + 32);
        // Keeps the records of a deployment with large messages within 1 GiB.
        let retention = RETENTION.min(((1 << 30) / record_bytes).max(1) as u32);
        let config = Config::named(&self.name.0)
            .with_safe_resends()
            .with_window(window)
            .with_retention(retention);
        let datum = DatumType {
            message_type: text::MESSAGE_TYPE.into(),
            message_size: self.message_size,
        };
        Untyped::new(
            config.clone().with_committee_size(self.servers.into()),
            datum,
        )
        .validate()?;

        let mut secrets = Vec::new();
        let mut key = |file: &str| {
            let key = SecretKey::generate();
            let public = *key.public().as_bytes();
            secrets.push((self.dir.join(file), key));
            public
        };
        let servers = (1..=self.servers)
            .map(|number| key(&format!("server-{number}.key")))
            .collect();
        let config = config
            .with_keys(Role::Server, servers)
            .with_operator(key("operator.key"))
            .with_keys(Role::Aggregator, vec![key("aggregator.key")])
            .with_keys(
                Role::Client,
                Vec::from_iter(self.gated.then(|| key("issuer.key"))),
            );
        key(SECRET_FILE);
        let config = config.with_init(*Digest::random().as_bytes());
        let document = ConfigFile::new(&Untyped::new(config, datum), &self.network.0)?.to_string();

        let config_file = self.dir.join(CONFIG_FILE);
        let mut files = secrets.iter().map(|(path, _)| path).chain([&config_file]);
        if let Some(path) = files.find(|path| path.symlink_metadata().is_ok()) {
            return Err(format!("{} exists; nothing was written", path.display()).into());
        }
        let created = std::fs::create_dir_all(&self.dir);
        created.map_err(|why| format!("cannot create {}: {why}", self.dir.display()))?;
        for (path, key) in &secrets {
            keys::write(path, key)?;
        }
        keys::create(&config_file, &document, false)
    }
}
