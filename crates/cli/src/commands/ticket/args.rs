//! The arguments of `mosaik ticket`.

use {
    crate::{admission::parse_claim, args::parse_time},
    clap::{Args, Subcommand, ValueHint},
    core::time::Duration,
    mosaik::PeerId,
    serde_json::Value,
    std::path::PathBuf,
};

#[derive(Debug, Subcommand)]
pub(crate) enum TicketCommand {
    /// Generate a key for signing tickets.
    #[command(after_help = KEY_HELP)]
    Key(KeyArgs),
    /// Issue a ticket for a peer.
    #[command(after_help = ISSUE_HELP)]
    Issue(IssueArgs),
    /// Show a ticket's claims without verifying it.
    Inspect(InspectArgs),
    /// Verify a ticket as a node would, and show when it expires or why it is invalid.
    Verify(VerifyArgs),
}

const KEY_HELP: &str = "\
The secret key goes to the file. The key set with the public key goes to standard output, for those who
check tickets:
  mosaik ticket key --id 2026 office.key > office.jwks
If the file exists, its key is kept, and the same key set is written again.
On Windows the file inherits the permissions of its directory, so choose a private one.";

const ISSUE_HELP: &str = "\
Everybody in the network can read a ticket, and only the peer can use it. A command presents it with
--ticket FILE, and a program with `with_ticket(Ticket::new(Jwt::CLASS, text.into()))` on its builder.
`mosaik id` prints the id for --peer.

FILE is a JWK, an RSA, ECDSA or Ed25519 key in PEM, or an Ed25519 key as 64 hex digits.";

#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    /// The file for the secret key.
    #[arg(value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) file: PathBuf,
    /// The key's id, which tickets use to identify their signing key.
    #[arg(long)]
    pub(crate) id: String,
}

#[derive(Debug, Args)]
pub(crate) struct IssueArgs {
    /// The file with the secret key.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) key: PathBuf,
    /// The id of the peer that the ticket is for.
    #[arg(long, value_name = "ID")]
    pub(crate) peer: PeerId,
    /// How long the ticket is valid: `30m`, `24h`, `7d`, or `never` for no expiry
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_lifetime)]
    pub(crate) expires_in: Lifetime,
    /// The issuer (`iss`).
    #[arg(long, value_name = "NAME")]
    pub(crate) issuer: Option<String>,
    /// The intended audience (`aud`).
    #[arg(long, value_name = "NAME")]
    pub(crate) audience: Option<String>,
    /// The subject (`sub`) [default: the peer's id]
    #[arg(long, value_name = "NAME")]
    pub(crate) subject: Option<String>,
    /// The ticket's own id (`jti`), by which it can be revoked.
    #[arg(long, value_name = "ID")]
    pub(crate) id: Option<String>,
    /// An additional claim. The value is JSON or plain text. Repeatable.
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = parse_claim)]
    pub(crate) claims: Vec<(String, Value)>,
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// The ticket [default: from standard input]
    pub(crate) token: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// The ticket [default: from standard input]
    pub(crate) token: Option<String>,
    /// The file with the public keys: a key set (JWKS), a JWK, or keys or certificates in PEM.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) keys: PathBuf,
    /// The peer that presents the ticket [default: the peer named in the ticket]
    #[arg(long, value_name = "ID")]
    pub(crate) peer: Option<PeerId>,
    /// The claim that holds the peer's id. It needs --subject, --claim, or --audience unless it is
    /// `aud`, or --allow-any-account [default: `cnf`, or else `sub`]
    #[arg(long, value_name = "NAME")]
    pub(crate) peer_claim: Option<String>,
    /// With --peer-claim, accept every user and application of the identity provider.
    #[arg(long, requires = "peer_claim")]
    pub(crate) allow_any_account: bool,
    /// An issuer that is allowed. Repeatable [default: all]
    #[arg(long, value_name = "NAME")]
    pub(crate) issuer: Vec<String>,
    /// An audience that is allowed. Repeatable [default: all]
    #[arg(long, value_name = "NAME")]
    pub(crate) audience: Vec<String>,
    /// The required subject.
    #[arg(long, value_name = "NAME")]
    pub(crate) subject: Option<String>,
    /// A required claim. The value is JSON or plain text. Repeatable.
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = parse_claim)]
    pub(crate) claims: Vec<(String, Value)>,
    /// A file with revocations: `token ID`, `peer ID` or `issuer NAME` on each line. Append `issued
    /// before TIME` to keep newer tickets valid. Put a name with punctuation in double quotes.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) revocations: Option<PathBuf>,
    /// Accept a ticket that never expires.
    #[arg(long)]
    pub(crate) allow_non_expiring: bool,
}

/// How long a ticket is valid. `None` means that it never expires.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime(pub(crate) Option<Duration>);

fn parse_lifetime(text: &str) -> Result<Lifetime, &'static str> {
    if text.trim().eq_ignore_ascii_case("never") {
        return Ok(Lifetime(None));
    }
    match parse_time(text)? {
        time if time.as_secs() == 0 => Err("a ticket must be valid for at least one second"),
        time => Ok(Lifetime(Some(time))),
    }
}
