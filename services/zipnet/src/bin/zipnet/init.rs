//! `zipnet init`: writes a new deployment's files.

use {
    crate::{Failure, file::Name, keys, text},
    core::fmt::Write,
    mosaik::{Digest, SecretKey},
    std::path::PathBuf,
    zipnet::{Config, DatumType, ShuffleWindow, Untyped},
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
    /// The network that the deployment runs on
    #[arg(long, value_name = "NAME", default_value = "mosaik.universe")]
    pub(crate) network: Name,
}

fn quoted(name: &Name) -> String {
    format!("\"{}\"", name.0.replace('\\', "\\\\").replace('"', "\\\""))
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
        eprintln!(
            "Resending a destroyed message can reveal its sender. See submit --max-attempts."
        );
        if !self.gated {
            eprintln!("Anybody can join as a client, and so jam rounds or fill them. See --gated.");
        }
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
            .with_window(window)
            .with_retention(retention);
        let datum = DatumType {
            message_type: text::MESSAGE_TYPE.into(),
            message_size: self.message_size,
        };
        Untyped::new(config.with_committee_size(self.servers.into()), datum).validate()?;

        let mut secrets = Vec::new();
        let mut key = |file: &str| {
            let key = SecretKey::generate();
            let public = format!("\"{}\"", key.public());
            secrets.push((self.dir.join(file), key));
            public
        };
        let mut servers = String::new();
        for number in 1..=self.servers {
            let file = format!("server-{number}.key");
            writeln!(servers, "    {}, # {file}", key(&file))?;
        }
        let (operator, aggregator) = (key("operator.key"), key("aggregator.key"));
        let issuer = if self.gated {
            key("issuer.key")
        } else {
            String::new()
        };
        key(SECRET_FILE);
        let document = format!(
            "# This file is public. Everything above [network] identifies the deployment: parties whose
# values differ do not meet. To change a running deployment, see `zipnet succeed`.
name = {name}
epoch = 0
# The key that can replace the deployment with a successor.
operator = {operator}
init = \"{init}\"

# With any other type than \"{text}\", `submit` and `read` use hexadecimal digits.
message_type = \"{text}\"
message_size = {size}
# The number of rounds whose records the servers keep.
retention = {retention}

servers = [
{servers}]
# Rounds need all servers. With min_servers = k of n, they need only k, but anonymity then needs
# n - k + 1 honest servers instead of one.
# min_servers = {majority}
aggregators = [{aggregator}]
# The keys that issue tickets. An empty list admits everybody.
client_issuers = [{issuer}]
reader_issuers = []
# Revoked tickets, in lines such as `peer KEY`. This setting alone can change at any time.
# revocations = \"revoked.txt\"

[window]
round_period_ms = {period}
min_participants = {min}
max_participants = {max}
fold_deadline_ms = {fold}
round_deadline_ms = {deadline}

[network]
name = {network}
# How far nodes look for each other: \"local\" (this machine), \"lan\", \"internet\", or \"isolated\"
# (only through peers). The default is MOSAIK_PRESET, or \"local\".
# preset = \"lan\"
# Nodes through which to join, as ID@HOST:PORT. A server prints its own when it starts.
peers = []
relays = []
",
            majority = self.servers / 2 + 1,
            name = quoted(&self.name),
            init = hex::encode(Digest::random().as_bytes()),
            text = text::MESSAGE_TYPE,
            size = self.message_size,
            period = window.round_period.as_millis(),
            min = window.min_participants,
            max = window.max_participants,
            fold = window.fold_deadline.as_millis(),
            deadline = window.round_deadline.as_millis(),
            network = quoted(&self.network),
        );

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
