//! `mosaik id`: prints the peer id of an identity, and creates identities.

use {
    crate::{
        admission::IdentityArgs,
        failure::Failure,
        files::{create_secret_file, in_file},
    },
    clap::{Args, ValueHint},
    mosaik::{Digest, SecretKey, network::control},
    std::{
        io::{self, Write},
        path::{Path, PathBuf},
    },
};

pub(crate) const HELP: &str = "\
A ticket admits one peer id, so a command that presents one needs the same identity at each start:
  mosaik ticket key --id 2026 office.key > office.jwks
  ID=$(mosaik id --create --identity-file alice.id)
  mosaik ticket issue --key office.key --peer \"$ID\" --issuer office --expires-in 24h > alice.jwt
  mosaik peers -n office --identity-file alice.id --ticket alice.jwt
Commands that run at the same time in one network each need their own identity and ticket.";

#[derive(Debug, Args)]
pub(crate) struct IdArgs {
    #[command(flatten)]
    identity: IdentityArgs,
    /// The data directory of a node, which may be running.
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, conflicts_with_all = ["secret", "identity_file"])]
    data_dir: Option<PathBuf>,
    /// Create the identity file or the data directory's identity, unless it exists. On Unix, only
    /// you can read it.
    #[arg(long, conflicts_with = "secret")]
    create: bool,
}

pub(crate) async fn run(args: IdArgs) -> Result<(), Failure> {
    let id = match &args.data_dir {
        Some(directory) => of_directory(directory, args.create).await?,
        None => of_identity(&args.identity, args.create)?,
    };
    Ok(writeln!(io::stdout(), "{id}")?)
}

fn of_identity(args: &IdentityArgs, create: bool) -> Result<Digest, Failure> {
    match args.file() {
        Some(file) if file.exists() => {}
        Some(file) if create => {
            let secret = Digest::from_bytes(SecretKey::generate().to_bytes());
            create_secret_file(&file, &secret.to_string())?;
        }
        Some(file) => return Err(in_file(&file, "no such file; --create makes one")),
        None if create => {
            let missing = "--create needs --identity-file FILE or --data-dir DIR";
            return Err(Failure::usage(missing));
        }
        None => {}
    }
    let identity = args
        .read(crate::environment::data_dir().as_deref())?
        .ok_or_else(|| {
            Failure::usage("name an identity with --identity-file, --data-dir or MOSAIK_IDENTITY")
        })?;
    Ok(Digest::from_bytes(*identity.key.public().as_bytes()))
}

async fn of_directory(directory: &Path, create: bool) -> Result<Digest, Failure> {
    // A program that sets its key keeps none in the directory, but the node or its store knows it.
    let status = control::status(directory).await.ok();
    let (known, is_running) = status.map_or((None, false), |node| (node.node, node.running));
    if let (Some(id), true) = (known, is_running) {
        return Ok(id);
    }
    let stored = control::stored_id(directory, create && known.is_none())?;
    let stored = stored.map(|id| Digest::from_bytes(*id.as_bytes()));
    stored
        .or(known)
        .ok_or_else(|| in_file(directory, "no identity is stored here; --create makes one"))
}
