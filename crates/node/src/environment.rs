//! The `MOSAIK_*` variables that `NetworkBuilder` and the tool read. Not a stable API.

mod mistakes;

pub use {
    super::ticket_file::bare_token,
    mistakes::Mistake,
    mosaik_peers::util::{
        paths::{anchored, has_secret_label, shown_path, sync_parent},
        private_file::check_private,
        replace_file, replace_public_file,
        variables::{RUNTIME_DIR, is_set, path, text},
    },
    mosaik_state::cluster::placement::check_tag,
};
use {
    super::{
        Error,
        cluster::Role,
        identity,
        ticket_file::{TicketFile, read_text},
    },
    core::{fmt::Display, net::SocketAddr, num::NonZero},
    iroh::SecretKey,
    mosaik_peers::{
        discovery::{Location, Seed},
        tickets::Unproven,
    },
    mosaik_primitives::{Digest, text::strip_bom},
    std::{
        env,
        path::{Path, PathBuf},
    },
};

pub const PEERS: &str = "MOSAIK_PEERS";
pub const PORT: &str = "MOSAIK_PORT";
pub const EXTERNAL_ADDRESS: &str = "MOSAIK_EXTERNAL_ADDRESS";
pub const DATA_DIR: &str = "MOSAIK_DATA_DIR";
pub const LOCATION: &str = "MOSAIK_LOCATION";
pub const ROLE: &str = "MOSAIK_ROLE";
pub const CLUSTER: &str = "MOSAIK_CLUSTER";
pub const IDENTITY: &str = "MOSAIK_IDENTITY";
pub const IDENTITY_FILE: &str = "MOSAIK_IDENTITY_FILE";
pub const TICKET_FILE: &str = "MOSAIK_TICKET_FILE";
pub const CREDENTIALS_FILE: &str = "MOSAIK_CREDENTIALS_FILE";
pub const TICKET_RULE: &str = "MOSAIK_REQUIRE_NETWORK_TICKET";
pub const NETWORK_KEY: &str = "MOSAIK_NETWORK_KEY";
pub const NETWORK_KEY_FILE: &str = "MOSAIK_NETWORK_KEY_FILE";
pub const OPEN: &str = "MOSAIK_OPEN";
/// The variables for scheduled backups, which only the tool's server makes.
const BACKUPS: [&str; 4] = [
    "MOSAIK_BACKUP_TO",
    "MOSAIK_BACKUP_PUBLIC_KEY",
    "MOSAIK_BACKUP_UNENCRYPTED",
    "MOSAIK_BACKUP_PLATFORM_CREDENTIALS",
];

fn invalid(variable: &'static str, problem: impl Display) -> Error {
    let problem = problem.to_string();
    Error::Environment { variable, problem }
}

fn parse<T, E: Display>(
    variable: &'static str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Error> {
    let Some(value) = path(variable) else {
        return Ok(None);
    };
    let text = value
        .to_str()
        .ok_or_else(|| invalid(variable, "not UTF-8"))?;
    parse(text).map(Some).map_err(|why| invalid(variable, why))
}

fn list<T, E: Display>(
    variable: &'static str,
    item: fn(&str) -> Result<T, E>,
) -> Result<Vec<T>, Error> {
    let items = parse(variable, |text| {
        text.split(',')
            .flat_map(str::split_whitespace)
            .map(item)
            .collect::<Result<_, _>>()
    });
    Ok(items?.unwrap_or_default())
}

pub fn seeds() -> Result<Vec<Seed>, Error> {
    list(PEERS, str::parse)
}

pub fn location() -> Result<Option<Location>, Error> {
    parse(LOCATION, str::parse)
}

pub fn role() -> Result<Option<Role>, Error> {
    parse(ROLE, str::parse)
}

pub fn cluster() -> Result<Option<super::cluster::ClusterId>, Error> {
    parse(CLUSTER, str::parse)
}

/// A variable that is blank, or lacks its suffix, must not leave the node open.
pub fn credentials_file() -> Result<Option<PathBuf>, Error> {
    match path(CREDENTIALS_FILE) {
        None if is_set(CREDENTIALS_FILE) => {
            Err(invalid(CREDENTIALS_FILE, "the variable is set, but empty"))
        }
        None if path("MOSAIK_CREDENTIALS").is_some() => Err(invalid(
            "MOSAIK_CREDENTIALS",
            format_args!("the variable's name is {CREDENTIALS_FILE}"),
        )),
        file => Ok(file),
    }
}

/// An empty variable counts, so that it is refused instead of leaving the node without its key.
pub(super) fn has_network_key() -> bool {
    is_set(NETWORK_KEY) || is_set(NETWORK_KEY_FILE)
}

pub(super) fn network_key() -> Result<Option<String>, String> {
    let key = is_set(NETWORK_KEY).then(|| path(NETWORK_KEY).unwrap_or_default());
    let key = key.map(|key| key.into_os_string().into_string());
    key.transpose().map_err(|_| "not UTF-8".to_owned())
}

pub(super) fn network_key_file() -> Result<Option<PathBuf>, String> {
    match path(NETWORK_KEY_FILE) {
        None if is_set(NETWORK_KEY_FILE) => Err("the variable is set, but empty".to_owned()),
        file => Ok(file),
    }
}

pub(super) fn is_open() -> Result<bool, Error> {
    let is_open = parse(OPEN, |text| match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" | "y" | "t" => Ok(true),
        "0" | "false" | "no" | "off" | "n" | "f" => Ok(false),
        _ => Err("expected 1 or 0"),
    });
    Ok(is_open?.unwrap_or(false))
}

pub fn port() -> Result<Option<u16>, Error> {
    let port = parse(PORT, |text| match text.parse::<NonZero<u16>>() {
        Ok(port) => Ok(Some(port.get())),
        // Kubernetes sets this variable in every pod if a Service is named `mosaik`.
        Err(_) if text.starts_with("tcp://") || text.starts_with("udp://") => Ok(None),
        Err(_) => Err(format!("{text:?} is not a port from 1 to 65535")),
    });
    Ok(port?.flatten())
}

pub fn external_addresses() -> Result<Vec<SocketAddr>, Error> {
    list(EXTERNAL_ADDRESS, parse_external_address)
}

pub fn parse_external_address(text: &str) -> Result<SocketAddr, String> {
    let address = text.trim().parse::<SocketAddr>().ok();
    let address = address.filter(|address| address.port() != 0 && !address.ip().is_unspecified());
    address.ok_or_else(|| {
        format!(
            "{text:?} is not an IP address and port that peers can dial, such as 192.0.2.7:4433"
        )
    })
}

/// Checks the value of [`DATA_DIR`].
pub fn check_data_dir(directory: &Path) -> Result<(), Error> {
    let checked = Mistake::in_directory(directory).check(&DATA_DIR, Some(directory));
    checked.map_err(|why| invalid(DATA_DIR, format_args!("{why}: {}", directory.display())))
}

/// Checks the value of [`RUNTIME_DIR`]. In another directory, a node would find none of its peers.
pub fn check_runtime_dir() -> Result<(), Error> {
    let Some(directory) = path(RUNTIME_DIR) else {
        return Ok(());
    };
    let checked = Mistake::in_directory(&directory).check(&RUNTIME_DIR, None);
    checked.map_err(|why| invalid(RUNTIME_DIR, format_args!("{why}: {}", directory.display())))
}

/// Parses a saved identity. Any text gives a key, so a mixed-up file has to be
/// recognized here: a key that is derived from a ticket or a key set would be public.
pub fn parse_identity(text: &str) -> Result<SecretKey, &'static str> {
    let text = strip_bom(text).trim();
    let last_word = text.split_whitespace().last().unwrap_or_default();
    if Unproven::read(last_word.as_bytes()).is_ok() {
        Err("this is a ticket, not an identity; pass it with --ticket")
    } else if text.starts_with('{') || text.contains(char::is_control) {
        Err("an identity is one line with a secret, as `mosaik id --create` writes it")
    } else if matches!(text.len(), 56..=63 | 65..=72)
        && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    {
        Err("this looks like a damaged identity, which has 64 hex digits")
    } else if text.is_empty() {
        // Reject empty text, or all nodes started with an unset shell variable would share a key.
        Err("an identity cannot be empty; is a variable unset?")
    } else {
        let secret = Digest::from(text.as_bytes());
        Ok(SecretKey::from_bytes(secret.as_bytes()))
    }
}

/// The variables whose effect depends on a builder's other settings.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// With its variable.
    identity: Option<(SecretKey, Mistake, &'static str)>,
    data_dir: Option<PathBuf>,
    pub(super) tickets: Vec<TicketFile>,
    has_rule: bool,
    /// The first of [`BACKUPS`] that is set.
    backups: Option<&'static str>,
}

impl Deferred {
    pub(super) fn read() -> Result<Self, Error> {
        let in_file = |variable, file: &Path, why: String| {
            invalid(variable, format_args!("{}: {why}", shown_path(file)))
        };
        let read = |variable, text: &str| {
            parse_identity(text).map(|key| (key, Mistake::in_identity(text), variable))
        };
        let identity = match (
            parse(IDENTITY, |text| read(IDENTITY, text))?,
            path(IDENTITY_FILE),
        ) {
            (Some(_), Some(_)) => {
                return Err(invalid(
                    IDENTITY,
                    format_args!("{IDENTITY_FILE} is set too; unset one"),
                ));
            }
            (None, Some(file)) => Some(
                check_private(&file)
                    .and_then(|()| read_text(&file))
                    .and_then(|text| Ok(read(IDENTITY_FILE, &text)?))
                    .map_err(|why| in_file(IDENTITY_FILE, &file, why))?,
            ),
            (key, None) => key,
        };
        let files = path(TICKET_FILE).unwrap_or_default();
        let files = env::split_paths(&files).filter(|file| !file.as_os_str().is_empty());
        let tickets = files
            .map(|file| TicketFile::read(&file).map_err(|why| in_file(TICKET_FILE, &file, why)));
        Ok(Self {
            identity,
            data_dir: path(DATA_DIR),
            tickets: tickets.collect::<Result<_, _>>()?,
            has_rule: path(TICKET_RULE).is_some(),
            backups: BACKUPS.into_iter().find(|name| path(name).is_some()),
        })
    }

    pub(super) fn check_requirement(&self, requires_ticket: bool) -> Result<(), Error> {
        if self.has_rule && !requires_ticket {
            return Err(invalid(
                TICKET_RULE,
                "only the tool applies this rule; a program must call `require_ticket`",
            ));
        }
        Ok(())
    }

    /// A server must not run without the backups that its operator has asked for.
    pub(super) fn check_backups(&self, role: Option<Role>) -> Result<(), Error> {
        match self.backups {
            Some(variable) if role.is_some_and(|role| role != Role::Client) => Err(invalid(
                variable,
                "this server would make no backups. Run `mosaik server`, or build the server with \
                 `mosaik_cli::Program`; otherwise unset the variable",
            )),
            _ => Ok(()),
        }
    }

    /// Checks the variable, unless the program has chosen another directory.
    pub(super) fn check_data_dir(&self, chosen: Option<&Path>) -> Result<(), Error> {
        self.data_dir
            .as_deref()
            .filter(|given| chosen == Some(anchored(*given).as_path()))
            .map_or(Ok(()), check_data_dir)
    }

    /// A variable must not turn the member in `data_dir` into another node.
    pub(super) fn identity(&self, data_dir: Option<&Path>) -> Result<Option<SecretKey>, Error> {
        match (&self.identity, data_dir) {
            (Some(_), Some(directory))
                if identity::stored_id(directory, false)
                    .map_err(Error::DataDir)?
                    .is_some() =>
            {
                Ok(None)
            }
            (Some((key, mistake, variable)), _) => {
                mistake
                    .check(variable, data_dir)
                    .map_err(|why| invalid(variable, why))?;
                Ok(Some(key.clone()))
            }
            (None, _) => Ok(None),
        }
    }
}
