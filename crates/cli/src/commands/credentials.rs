//! `mosaik credentials`: the root, and the files that it issues.

use {
    super::objects::Client,
    crate::{
        args::parse_time,
        failure::Failure,
        files::{create_secret_file, in_file, make_stdout_private, read, read_secret},
        names::parse_service,
        session::say,
    },
    chrono::{DateTime, SubsecRound, Utc},
    clap::{ArgGroup, Args, Subcommand, ValueHint},
    core::{str::FromStr, time::Duration},
    mosaik::{
        Digest,
        credentials::{Credentials, Error, Holder, Root},
        gateway::TokenInfo,
        keepers,
        network::environment::replace_file,
        primitives::ShortFmtExt,
    },
    std::{
        fs,
        io::{self, Write},
        path::{Path, PathBuf},
        time::SystemTime,
    },
};

pub(crate) const HELP: &str = "\
mosaik credentials init shop.root
mosaik credentials issue shop.root --server > server.creds
mosaik credentials issue shop.root --admin alice > admin.creds
mosaik credentials issue shop.root --service billing > billing.creds

Give each node its file with --credentials or MOSAIK_CREDENTIALS_FILE. Replicas share one.
To rotate a service's key, issue a new file, put it in the old one's place, and revoke the old one.
That ends the old file's bearer tokens and tickets, so replace them first.";

const ROTATE_HELP: &str = "\
No node has to restart:

  1. mosaik credentials rotate shop.root
  2. Issue and replace every file. Old and new ones work together.
     Replace every bearer token and ticket with one from a new file.
  3. mosaik credentials rotate shop.root --finish
  4. Issue and replace every file again. Each node then stops trusting the old key,
     which ends all tokens and tickets from the files before step 2.

Step 3 cannot be undone. A node that has missed step 2 takes a later file only when it restarts.";

#[derive(Debug, Subcommand)]
pub(crate) enum CredentialsCommand {
    /// Create a network's root. No node needs this file, so keep it offline.
    Init(RootFile),
    /// Write credentials with a new key to standard output. If that is a file, it becomes private.
    Issue(IssueArgs),
    /// Print whom a file or token is for, its id and its expiry, but no secret. Fails if it has expired.
    Inspect {
        /// A file with credentials, a bearer token or the root.
        #[arg(value_hint = ValueHint::FilePath)]
        file: PathBuf,
    },
    /// Shut a file with all its tokens, or one token, out of the network for good. This takes an admin's --credentials.
    Revoke {
        /// A file with the credentials or the token, or the id of either.
        #[arg(value_name = "FILE_OR_ID", value_hint = ValueHint::FilePath)]
        revoked: PathBuf,
        #[command(flatten)]
        client: Box<Client>,
    },
    /// Replace the root's key.
    #[command(after_help = ROTATE_HELP)]
    Rotate {
        #[command(flatten)]
        root: RootFile,
        /// Remove the old key, once every node has a file from after the first step.
        #[arg(long)]
        finish: bool,
    },
    /// Print a secret bearer token with a file's rights, for the HTTP API.
    Token {
        /// The credentials of a service or an admin.
        #[arg(value_hint = ValueHint::FilePath)]
        file: PathBuf,
        /// The token's lifetime, which ends with the file's at the latest.
        #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_time)]
        expires_in: Duration,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RootFile {
    /// The root's file.
    #[arg(value_name = "ROOT", value_hint = ValueHint::FilePath)]
    path: PathBuf,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder").required(true))]
pub(crate) struct IssueArgs {
    #[command(flatten)]
    root: RootFile,
    /// For all servers.
    #[arg(long, group = "holder")]
    server: bool,
    /// For all replicas of this service, which may do what `mosaik grant` allows it.
    #[arg(long, group = "holder", value_name = "NAME", value_parser = parse_service)]
    service: Option<String>,
    /// For an operator, who has all rights and changes grants. The servers' logs show the name.
    #[arg(long, group = "holder", value_name = "NAME", num_args = 0..=1, default_missing_value = "admin", value_parser = parse_service)]
    admin: Option<String>,
    /// The file's lifetime.
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = parse_time)]
    expires_in: Duration,
    /// Add the line `report-only`, with which nodes refuse nothing, and report what they would refuse.
    #[arg(long)]
    report_only: bool,
    /// Only report missing grants for streams and functions.
    #[arg(long)]
    report_streams_and_functions: bool,
    /// The network has no servers, so do not wait for their revocations.
    #[arg(long, conflicts_with = "server")]
    no_servers: bool,
}

/// Reads a file whose key is to be used. A file that has leaked can still be inspected and revoked.
fn parsed<T: FromStr<Err = Error>>(path: &Path) -> Result<T, Failure> {
    read_secret(path)?.parse().map_err(|why| in_file(path, why))
}

fn expiry(credentials: &Credentials) -> DateTime<Utc> {
    credentials.expires_at().into()
}

fn issue(args: IssueArgs) -> Result<(), Failure> {
    let holder = args
        .service
        .map(Holder::Service)
        .or(args.admin.map(Holder::Admin))
        .unwrap_or(Holder::Server);
    let issued = parsed::<Root>(&args.root.path)?
        .issue(&holder, args.expires_in)
        .map_err(Failure::usage)?
        .with_report_only(args.report_only)
        .with_report_streams_and_functions(args.report_streams_and_functions)
        .with_no_servers(args.no_servers);
    make_stdout_private()?;
    io::stdout().write_all(issued.to_text().as_bytes())?;
    say!(
        "issued the credentials {} of {holder}, which expire at {}",
        issued.id(),
        expiry(&issued)
    );
    Ok(())
}

fn inspect(path: &Path) -> Result<(), Failure> {
    let (text, mut out) = (read(path)?, io::stdout().lock());
    let ids = |roots: &[Digest]| {
        roots
            .iter()
            .map(|it| it.short().to_string())
            .collect::<Vec<_>>()
            .join(", rotating from ")
    };
    if TokenInfo::resembles(&text) {
        let token: TokenInfo = text.parse().map_err(|why| in_file(path, why))?;
        writeln!(
            out,
            "holder   {}\nid       {}\nroot     {}\nexpires  {}\ntoken    of the credentials {}",
            token.holder,
            token.id,
            ids(&token.roots),
            DateTime::<Utc>::from(token.expires_at),
            token.issuer
        )?;
        return (SystemTime::now() < token.expires_at)
            .ok_or_else(|| in_file(path, "the token has expired"));
    }
    if text.contains("root-secret") {
        let root: Root = text.parse().map_err(|why| in_file(path, why))?;
        return Ok(writeln!(
            out,
            "holder   the root; keep this file offline\nroot     {}",
            ids(&root.ids())
        )?);
    }
    let file: Credentials = text.parse().map_err(|why| in_file(path, why))?;
    let mode = if file.is_report_only() {
        "report-only"
    } else if file.reports_streams_and_functions() {
        "enforced, but report-streams-and-functions"
    } else {
        "enforced"
    };
    let servers = if file.has_no_servers() {
        ", no-servers"
    } else {
        ""
    };
    writeln!(
        out,
        "holder   {}\nid       {}\nroot     {}\nexpires  {}\nmode     {mode}{servers}",
        file.holder(),
        file.id(),
        ids(file.roots()),
        expiry(&file)
    )?;
    (SystemTime::now() < file.expires_at())
        .ok_or_else(|| in_file(path, "the credentials have expired"))
}

fn rotate(path: &Path, is_finish: bool) -> Result<(), Failure> {
    let mut root: Root = parsed(path)?;
    if is_finish {
        root.finish_rotation()
    } else {
        root.begin_rotation()
    }
    .map_err(|why| in_file(path, why))?;
    let path = fs::canonicalize(path).map_err(|why| in_file(path, why))?;
    let text = format!("{}\n", root.to_text().trim_end());
    replace_file(&path, text.as_bytes()).map_err(|why| in_file(&path, why))?;
    let next = if is_finish {
        "again; until then, nodes trust the old key"
    } else {
        "now, and then repeat this command with --finish"
    };
    say!(
        "the root's key is {}. Issue and replace every file {next}",
        root.ids()[0].short()
    );
    say!(
        "warning: bearer tokens and tickets from files older than this rotation end when nodes get files from after --finish. \
         Replace them first, with `mosaik credentials token` and a new file"
    );
    Ok(())
}

fn token(file: &Path, lifetime: Duration) -> Result<(), Failure> {
    let credentials = parsed::<Credentials>(file)?;
    let (token, id) = credentials
        .token(lifetime)
        .map_err(|why| in_file(file, why))?;
    make_stdout_private()?;
    say!(
        "the token of {} has the id {id}. It expires at {}, or when the credentials {} are revoked or their root is rotated. `mosaik credentials revoke` also ends it alone",
        credentials.holder(),
        expiry(&credentials)
            .min(Utc::now() + lifetime)
            .trunc_subsecs(0),
        credentials.id()
    );
    Ok(writeln!(io::stdout(), "{token}")?)
}

async fn revoke(revoked: &Path, client: &Client) -> Result<(), Failure> {
    let argument = revoked.to_string_lossy();
    let argument = argument.trim();
    if !revoked.exists() && argument.chars().all(|digit| digit.is_ascii_hexdigit()) {
        return match Digest::from_hex(argument) {
            Some(id) => revoke_token(argument, id, client).await,
            None => revoke_file(argument, client).await,
        };
    }
    let (text, unreadable) = (read(revoked)?, |why: Error| in_file(revoked, why));
    if TokenInfo::resembles(&text) {
        let token: TokenInfo = text.parse().map_err(unreadable)?;
        revoke_token(&text, token.id, client).await
    } else {
        let id = text.parse::<Credentials>().map_err(unreadable)?.id();
        revoke_file(&id, client).await
    }
}

async fn revoke_file(id: &str, client: &Client) -> Result<(), Failure> {
    Box::pin(client.run_secured(async |cluster| Ok(cluster.revoke_credentials(id).await?))).await?;
    say!("revoked the credentials {id}, and all bearer tokens and tickets that they have issued");
    Ok(())
}

async fn revoke_token(token_or_id: &str, id: Digest, client: &Client) -> Result<(), Failure> {
    Box::pin(client.run_secured(
        async |cluster| match cluster.revoke_token(token_or_id).await {
            // The argument has been checked, so the cause is the cluster's state.
            Err(keepers::Error::Invalid(why)) => Err(Failure::new(why)),
            outcome => Ok(outcome?),
        },
    ))
    .await?;
    say!("revoked the token {id}");
    Ok(())
}

pub(crate) async fn run(command: CredentialsCommand) -> Result<(), Failure> {
    match command {
        CredentialsCommand::Init(RootFile { path }) => {
            let root = Root::generate();
            create_secret_file(&path, root.to_text().trim_end())?;
            say!(
                "created the root {}; keep {} secret and offline",
                root.ids()[0].short(),
                path.display()
            );
            Ok(())
        }
        CredentialsCommand::Issue(args) => issue(args),
        CredentialsCommand::Inspect { file } => inspect(&file),
        CredentialsCommand::Revoke { revoked, client } => revoke(&revoked, &client).await,
        CredentialsCommand::Rotate { root, finish } => rotate(&root.path, finish),
        CredentialsCommand::Token { file, expires_in } => token(&file, expires_in),
    }
}
