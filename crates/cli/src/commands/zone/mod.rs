//! `mosaik zone`: the owner's side of a trust zone.
//!
//! `directory` reads and writes the owner's files, and `orders` talks to the running guests.

mod directory;
mod orders;

use {
    crate::{
        args::{NetworkArgs, parse_time, parse_wait},
        failure::Failure,
    },
    clap::{Args, Subcommand, ValueHint},
    core::time::Duration,
    std::path::PathBuf,
};

pub(crate) const HELP: &str = "\
A zone's owner keeps a directory with these files:
  owner.key      the secret key; without it, the zone cannot be updated or recovered
  zone.json      the zone's name and rules, which you edit
  manifest.json  the rules with a version, an expiry and a signature; it is not secret

  mosaik zone create vault --name vault    then add the images to vault/zone.json
  mosaik zone sign vault
  mosaik zone found vault -n exchange      once, when the first guests are waiting
  mosaik zone publish vault -n exchange    after each later `sign`
  mosaik zone recover vault -n exchange    after all members, or a majority, have stopped";

const CREATE_HELP: &str = r#"The rules in zone.json look like this:
  "images":     [{"name": "1.0", "mrtd": "…", "rtmr0": "…", "rtmr1": "…", "rtmr2": "…"}]
  "revoked":    ["processor 0f3a…"]
  "corridors":  [{"name": "orders", "zones": ["<id of the first zone>", "<id of the second>"]}]
  "grace":      {"levels_since": "2024-03-13T00:00:00Z", "until": "2027-01-31T00:00:00Z"}

`mosaik attest inspect` shows the rtmr0 in a quote from a machine that you trust. With "rtmr0": "any",
the host can supply code to the guest's kernel."#;

const RECOVER_HELP: &str = "\
Make sure that no member is running out of reach, or the zone will exist twice. A group continues
once the disks of a majority of its voters are back. If the host has rolled those disks back, the
group continues from that older state. A healthy zone is left as it is.";

#[derive(Debug, Subcommand)]
pub(crate) enum ZoneCommand {
    /// Create a directory with an owner's key and empty rules.
    #[command(after_help = CREATE_HELP)]
    Create(CreateArgs),
    /// Sign the rules in zone.json as the next version of the manifest.
    Sign {
        #[command(flatten)]
        directory: DirectoryArg,
        /// How long the manifest is valid. The zone stops when it expires.
        #[arg(long, value_name = "TIME", default_value = "90d", value_parser = parse_time)]
        valid_for: Duration,
        /// The manifest's version [default: one more than that of manifest.json]
        #[arg(long, value_name = "NUMBER")]
        manifest_version: Option<u64>,
    },
    /// Verify a manifest's signature and show its content.
    Show {
        /// A manifest, or the owner's directory.
        #[arg(value_hint = ValueHint::AnyPath)]
        path: PathBuf,
    },
    /// List the guests of a zone, and whether each is a member.
    Status(ContactArgs),
    /// Start a new zone on the guests that wait to join it.
    Found {
        #[command(flatten)]
        contact: ContactArgs,
        #[command(flatten)]
        guests: GuestsArg,
    },
    /// Give the manifest to the running guests. Those that it no longer admits are evicted.
    Publish {
        #[command(flatten)]
        contact: ContactArgs,
        /// Publish even if half of the members or more are evicted, which stops the zone.
        #[arg(long)]
        force: bool,
    },
    /// Restart a zone, or those of its groups that have lost their majority.
    #[command(after_help = RECOVER_HELP)]
    Recover {
        #[command(flatten)]
        contact: ContactArgs,
        #[command(flatten)]
        guests: GuestsArg,
        /// Also continue groups that lack the disks of a majority. This can lose acknowledged writes.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DirectoryArg {
    /// The owner's directory.
    #[arg(value_hint = ValueHint::DirPath)]
    directory: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    directory: DirectoryArg,
    /// The zone's name, exactly as the program spells it.
    #[arg(long, value_parser = crate::names::parse)]
    name: String,
    /// Use the owner.key of another zone instead of a new key.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    key: Option<PathBuf>,
    /// Trust a simulated vendor with this root certificate (DER) instead of Intel.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    test_root: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct ContactArgs {
    #[command(flatten)]
    directory: DirectoryArg,
    #[command(flatten)]
    network: NetworkArgs,
    /// Give up after this time.
    #[arg(long, value_name = "TIME", default_value = "90", value_parser = parse_wait)]
    timeout: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct GuestsArg {
    /// Wait until this many guests answer.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    guests: usize,
}

pub(crate) async fn run(command: ZoneCommand) -> Result<(), Failure> {
    use orders::Action;
    match command {
        ZoneCommand::Create(args) => directory::create(&args),
        ZoneCommand::Sign {
            directory,
            valid_for,
            manifest_version,
        } => directory::sign(&directory.directory, valid_for, manifest_version),
        ZoneCommand::Show { path } => directory::show(&path),
        ZoneCommand::Status(contact) => orders::run(&contact, Action::Status, 1, false).await,
        ZoneCommand::Found { contact, guests } => {
            orders::run(&contact, Action::Found, guests.guests, false).await
        }
        ZoneCommand::Publish { contact, force } => {
            orders::run(&contact, Action::Publish, 1, force).await
        }
        ZoneCommand::Recover {
            contact,
            guests,
            force,
        } => orders::run(&contact, Action::Recover, guests.guests, force).await,
    }
}
