//! Decides which `MOSAIK_*` variables apply to the running command.
//!
//! Every command in a container sees the variables of the container's node. A port, a data directory,
//! an identity and a keeper's role belong to one process, so the others must leave them alone.

use {
    crate::failure::Failure,
    clap::ArgMatches,
    mosaik::{
        discovery::{Location, Seed},
        keepers::Role,
        network::{
            Error,
            environment::{
                self as library, DATA_DIR, EXTERNAL_ADDRESS, IDENTITY, IDENTITY_FILE, PORT, ROLE,
                TICKET_FILE,
            },
        },
    },
    std::{
        ffi::OsString,
        net::SocketAddr,
        path::{Path, PathBuf},
        sync::OnceLock,
    },
    tokio::process::Command,
};

const ADDRESSES: [&str; 2] = [PORT, EXTERNAL_ADDRESS];
const OF_ONE_NODE: [&str; 6] = [
    PORT,
    EXTERNAL_ADDRESS,
    DATA_DIR,
    IDENTITY,
    IDENTITY_FILE,
    TICKET_FILE,
];

/// The variables that belong to another process.
static IGNORED: OnceLock<&[&str]> = OnceLock::new();
/// The role that credentials imply.
static DEFAULT_ROLE: OnceLock<Role> = OnceLock::new();
static PASSED_ON: OnceLock<Vec<(&str, Option<OsString>)>> = OnceLock::new();

pub(crate) fn choose(matches: &ArgMatches) {
    let path = core::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let Some((command, options)) = path.last() else {
        return;
    };
    let has_directory = matches!(options.try_get_one::<PathBuf>("data_dir"), Ok(Some(_)));
    let has_credentials = matches!(options.try_get_one::<PathBuf>("credentials"), Ok(Some(_)))
        || library::path(library::CREDENTIALS_FILE).is_some();
    if has_credentials && command != "server" {
        DEFAULT_ROLE.get_or_init(|| Role::Client);
    }
    IGNORED.get_or_init(|| match command {
        "server" | "keep" | "id" => &[],
        _ if has_directory => &ADDRESSES,
        _ if has_keeper_role() || library::path(DATA_DIR).is_some() => &OF_ONE_NODE,
        "beacon" | "gateway" | "serve" | "work" => &[],
        _ if std::process::id() == 1 => &[],
        _ => &ADDRESSES,
    });
}

fn has_keeper_role() -> bool {
    matches!(library::role(), Ok(Some(role)) if role != Role::Client)
}

fn applies(name: &str) -> bool {
    IGNORED.get().is_none_or(|ignored| !ignored.contains(&name))
}

fn read<T: Default>(name: &str, parse: fn() -> Result<T, Error>) -> Result<T, Failure> {
    if !applies(name) {
        return Ok(T::default());
    }
    parse().map_err(Failure::usage)
}

/// Returns a variable, unless it is unset, empty or another process's.
pub(crate) fn variable(name: &str) -> Option<OsString> {
    let raw = std::env::var_os(name).filter(|value| !value.is_empty() && applies(name))?;
    // A blank identity or rule must be refused, not ignored.
    Some(library::path(name).map_or(raw, PathBuf::into_os_string))
}

pub(crate) fn seeds() -> Result<Vec<Seed>, Failure> {
    read(library::PEERS, library::seeds)
}

pub(crate) fn location() -> Result<Option<Location>, Failure> {
    read(library::LOCATION, library::location)
}

pub(crate) fn port() -> Result<Option<u16>, Failure> {
    read(PORT, library::port)
}

pub(crate) fn external_addresses() -> Result<Vec<SocketAddr>, Failure> {
    read(EXTERNAL_ADDRESS, library::external_addresses)
}

/// Returns the data directory for `server` and `keep`.
pub(crate) fn data_dir() -> Option<PathBuf> {
    library::path(DATA_DIR)
}

/// Checks the variable, unless an option has chosen another directory.
pub(crate) fn check_data_dir(chosen: Option<&Path>) -> Result<(), Failure> {
    let named = chosen.filter(|_| chosen == data_dir().as_deref());
    named
        .map_or(Ok(()), library::check_data_dir)
        .map_err(Failure::usage)
}

/// Returns the role. A command beside a keeper is its client.
pub(crate) fn role() -> Result<Option<Role>, Failure> {
    let role = read(ROLE, library::role)?.or(DEFAULT_ROLE.get().copied());
    Ok(role.map(|role| {
        if applies(DATA_DIR) {
            role
        } else {
            Role::Client
        }
    }))
}

pub(crate) fn cluster() -> Result<Option<mosaik::keepers::ClusterId>, Failure> {
    read(library::CLUSTER, library::cluster)
}

pub(crate) fn credentials_file() -> Result<Option<PathBuf>, Failure> {
    read(library::CREDENTIALS_FILE, library::credentials_file)
}

/// Sets the variables that stand for this command's options in its child processes. `None` removes one.
pub(crate) fn pass_on(variables: Vec<(&'static str, Option<OsString>)>) {
    PASSED_ON.get_or_init(|| variables);
}

/// Gives a child process this node's access to the network, but not its identity, or what only one process can use.
pub(crate) fn prepare(child: &mut Command) {
    for (name, value) in PASSED_ON.get().into_iter().flatten() {
        match value {
            Some(value) => child.env(name, value),
            None => child.env_remove(name),
        };
    }
    for name in OF_ONE_NODE {
        child.env_remove(name);
    }
    if has_keeper_role() {
        child.env(ROLE, Role::Client.to_string());
    }
}
