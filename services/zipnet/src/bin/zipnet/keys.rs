//! Files with secret keys, and tickets.

use {
    crate::{Failure, text},
    mosaik::{
        SecretKey,
        network::environment::check_private,
        tickets::{ChronoDuration, Expiration},
    },
    mosaik_toolkit::{
        files::{self, at},
        program::print_line,
    },
    std::path::{Path, PathBuf},
    zipnet::{
        Role,
        syntax::{Hex, Key},
    },
};

pub(crate) fn read(path: &Path) -> Result<SecretKey, Failure> {
    let secret = text::read_file(path)?.parse::<Hex>();
    let secret = secret.map_err(|why| format!("{} is not a key file: {why}", path.display()))?;
    check_private(path).map_err(at(path))?;
    Ok(SecretKey::from_bytes(&secret.0))
}

/// Writes a file that must not exist yet. On Unix, only the owner can read a secret one.
pub(crate) fn create(path: &Path, content: &str, is_secret: bool) -> Result<(), Failure> {
    let written = files::create(path, content, is_secret);
    written.map_err(|why| format!("cannot create {}: {why}", path.display()).into())
}

pub(crate) fn write(path: &Path, key: &SecretKey) -> Result<(), Failure> {
    create(path, &format!("{}\n", hex::encode(key.to_bytes())), true)
}

pub(crate) fn keygen(path: &Path) -> Result<(), Failure> {
    let key = SecretKey::generate();
    write(path, &key)?;
    print_line(key.public())
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Holder {
    Client,
    Reader,
}

#[derive(clap::Args)]
pub(crate) struct Issue {
    /// What the ticket admits its holder as
    #[arg(ignore_case = true)]
    role: Holder,
    /// The holder's public key, as `zipnet keygen` printed it
    holder: Key,
    /// The file with the issuer's secret key
    #[arg(long, value_name = "FILE", default_value = "issuer.key")]
    key: PathBuf,
    /// How long the ticket is valid
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(1..))]
    days: u16,
}

impl Issue {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let role = match self.role {
            Holder::Client => Role::Client,
            Holder::Reader => Role::Reader,
        };
        let until = Expiration::after(ChronoDuration::days(self.days.into()));
        let ticket = role.ticket(&read(&self.key)?, &self.holder.0, until);
        print_line(str::from_utf8(ticket.data())?)
    }
}
