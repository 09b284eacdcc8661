//! [`Identity`]: the secret key that a command's node runs with, and where it comes from.

use {
    super::HEADING,
    crate::{
        environment::variable,
        failure::Failure,
        files::{in_file, read_secret},
        session::meanwhile,
    },
    clap::{Args, ValueHint},
    core::{convert::Infallible, fmt, time::Duration},
    mosaik::{
        NetworkId, PeerId, SecretKey,
        discovery::Discovery,
        network::environment::{IDENTITY, IDENTITY_FILE, Mistake, parse_identity},
    },
    std::{
        fs::{File, TryLockError},
        path::{Path, PathBuf},
    },
    tokio::time::{Instant, sleep},
};

/// How long a command waits for another process with its identity to exit.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
const TURN_POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Args)]
pub(crate) struct IdentityArgs {
    /// Exists only to be refused with advice, and without being quoted.
    #[arg(short = 's', long = "identity", alias = "secret", hide = true, allow_hyphen_values = true, value_parser = |_: &str| Ok::<_, Infallible>(()))]
    secret: Option<()>,
    /// A file with this node's identity, as `mosaik id --create` writes it. Nodes that run at the
    /// same time need different identities [default: `MOSAIK_IDENTITY_FILE` or `MOSAIK_IDENTITY` if set, otherwise a new one]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    identity_file: Option<PathBuf>,
}

impl IdentityArgs {
    /// Returns whether an option names the identity, which overrides the environment.
    pub(crate) const fn is_explicit(&self) -> bool {
        self.secret.is_some() || self.identity_file.is_some()
    }

    /// Returns whether the options or the environment name an identity.
    pub(crate) fn is_given(&self) -> bool {
        self.is_explicit() || variable(IDENTITY_FILE).is_some() || variable(IDENTITY).is_some()
    }

    /// Returns the identity file that the options or the environment name.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        if self.is_explicit() {
            return self.identity_file.clone();
        }
        variable(IDENTITY_FILE).map(PathBuf::from)
    }

    /// Reads the identity of the node that uses `data_dir`.
    pub(crate) fn read(&self, data_dir: Option<&Path>) -> Result<Option<Identity>, Failure> {
        if self.secret.is_some() {
            return Err(Failure::usage(format!(
                "other users can read --identity in the process list. Put the same text into \
                 {IDENTITY}, or into a private file for --identity-file; the peer id stays the same"
            )));
        }
        let text = variable(IDENTITY).filter(|_| !self.is_explicit());
        let file = self.file();
        let parse = |text: &str, source: &dyn fmt::Display| {
            let key = parse_identity(text)?;
            Mistake::in_identity(text)
                .check(source, data_dir)
                .map(|()| key)
        };
        let key = match (&file, text) {
            (Some(_), Some(_)) => {
                let both = format!("{IDENTITY} and {IDENTITY_FILE} are both set; unset one");
                return Err(Failure::usage(both));
            }
            (Some(file), None) => {
                parse(&read_secret(file)?, &file.display()).map_err(|why| in_file(file, why))?
            }
            (None, Some(text)) => {
                let key = text
                    .to_str()
                    .ok_or("not UTF-8")
                    .and_then(|text| parse(text, &IDENTITY));
                key.map_err(|why| Failure::usage(format!("{IDENTITY}: {why}")))?
            }
            (None, None) => return Ok(None),
        };
        Ok(Some(Identity { key, file }))
    }
}

pub(crate) struct Identity {
    pub(crate) key: SecretKey,
    file: Option<PathBuf>,
}

impl Identity {
    /// Waits until no other process of this user runs in `network` with this identity. Two such
    /// nodes cannot connect to each other, and each gets messages that are meant for the other.
    ///
    /// Returns a lock on the identity's file. Hold it until the node is listed in the runtime
    /// directory, so that two commands that start at the same moment notice each other.
    pub(super) async fn wait_for_turn(&self, network: NetworkId) -> Result<Option<File>, Failure> {
        let (peer, deadline) = (self.key.public(), Instant::now() + TURN_TIMEOUT);
        let turn = async {
            loop {
                match self.file.as_deref().map(lock).transpose() {
                    Ok(lock) if !is_running(network, peer) => return Ok(lock.flatten()),
                    _ if Instant::now() < deadline => {}
                    _ => return Err(in_use(peer)),
                }
                sleep(TURN_POLL_INTERVAL).await;
            }
        };
        meanwhile(turn, "waiting for another process with this identity").await
    }
}

struct Locked;

/// Locks a file if the system has advisory locks for it.
fn lock(path: &Path) -> Result<Option<File>, Locked> {
    // On Windows a lock would keep others from reading the file, and opening a pipe can block.
    let file = (cfg!(unix) && path.is_file()).then(|| File::open(path));
    let Some(Ok(file)) = file else {
        return Ok(None);
    };
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(Locked),
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

fn is_running(network: NetworkId, peer: PeerId) -> bool {
    let networks = Discovery::networks_on_this_machine();
    networks.get(&network).is_some_and(|at| at.contains(&peer))
}

fn in_use(peer: PeerId) -> Failure {
    Failure::new(format!(
        "another process is in this network with the same identity ({}). Commands that run at the \
         same time each need their own identity and ticket; see `mosaik id --help`",
        peer.fmt_short()
    ))
}
