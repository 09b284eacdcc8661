//! The options for a command's whole node: its identity, its tickets, and those of its peers.

use {
    super::{HEADING, IdentityArgs, Rule, presented::Presented},
    crate::{environment::variable, failure::Failure},
    clap::{Args, ValueHint},
    core::time::Duration,
    mosaik::{
        Network, NetworkId,
        network::{
            NetworkBuilder, control,
            environment::{TICKET_FILE, TICKET_RULE},
        },
    },
    std::path::{Path, PathBuf},
};

/// How long a node takes at most to list itself in the runtime directory after it has started.
const LISTING_DELAY: Duration = Duration::from_millis(500);

const RULE_HELP: &str = "\
Admit only peers whose ticket meets the rule. Repeatable; a peer then needs a ticket for each rule
[default: MOSAIK_REQUIRE_NETWORK_TICKET if set]

A rule is a list of settings, such as keys=office.jwks,issuer=office,claim=role=admin
  keys=FILE           a key set, reloaded when it changes (Jwt::with_jwks)
  name=NAME           the key set's name [default: the file's name without its extension]
  key=FILE            a fixed public key (Jwt::with_key); repeatable
  issuer=NAME         an allowed issuer; repeatable
  audience=NAME       an allowed audience; repeatable
  subject=NAME        the required subject
  claim=NAME=VALUE    a required claim, as JSON or plain text; repeatable
  peer-claim=NAME     the claim that holds the peer's id; needs audience, subject, claim or allow-any-account
  revocations=FILE    a revocation list, reloaded when it changes
  max-lifetime=TIME, max-age=TIME, allow-non-expiring, allow-bearers, allow-any-account
Put a value that contains a comma in double quotes.";

#[derive(Clone, Debug, Args)]
pub(crate) struct AdmissionArgs {
    /// A file from `mosaik credentials issue`, which is all that a secured network needs. It is reloaded when it changes
    /// [default: `MOSAIK_CREDENTIALS_FILE` if set]
    #[arg(long, alias = "credentials-file", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    credentials: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) identity: IdentityArgs,
    /// A file with a ticket to present, issued to this node's identity. It is reloaded when it
    /// changes. Repeatable [default: `MOSAIK_TICKET_FILE` if set]
    #[arg(long = "ticket", value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    ticket_files: Vec<PathBuf>,
    /// Admit only peers whose ticket meets the rule, such as keys=office.jwks,issuer=office
    #[arg(long, value_name = "RULE", long_help = RULE_HELP, help_heading = HEADING)]
    require_network_ticket: Vec<Rule>,
    /// Let peers whose ticket meets the rule inspect this node from other machines. Repeatable; one
    /// of the rules must be met [default: nobody may]
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    allow_inspection: Vec<Rule>,
}

impl AdmissionArgs {
    /// Returns the files from `--ticket`, or else from the environment, which lists them like `PATH`.
    pub(crate) fn ticket_files(&self) -> Vec<PathBuf> {
        match variable(TICKET_FILE) {
            Some(list) if self.ticket_files.is_empty() => std::env::split_paths(&list)
                .filter(|file| !file.as_os_str().is_empty())
                .collect(),
            _ => self.ticket_files.clone(),
        }
    }

    pub(crate) fn credentials(&self) -> Result<Option<PathBuf>, Failure> {
        self.credentials
            .clone()
            .map_or_else(crate::environment::credentials_file, |it| Ok(Some(it)))
    }

    fn rules(&self) -> Result<Vec<Rule>, Failure> {
        match variable(TICKET_RULE) {
            Some(text) if self.require_network_ticket.is_empty() => {
                let rule = text.to_string_lossy().parse();
                let rule = rule.map_err(|why| Failure::usage(format!("{TICKET_RULE}: {why}")))?;
                Ok(vec![rule])
            }
            _ => Ok(self.require_network_ticket.clone()),
        }
    }

    /// Starts a node in `network` with this identity, these tickets and these requirements.
    pub(crate) async fn start(
        &self,
        mut builder: NetworkBuilder,
        network: NetworkId,
        data_dir: Option<&Path>,
    ) -> Result<Network, Failure> {
        if let Some(file) = self.credentials()? {
            builder = builder.with_credentials_file(file);
        }
        for rule in self.rules()? {
            builder = builder.require_ticket(rule.validator());
        }
        for rule in &self.allow_inspection {
            builder = builder.allow_inspection(rule.validator());
        }
        crate::environment::check_data_dir(data_dir)?;
        // A variable that was exported for other commands must not turn a member into another node.
        let stored = match data_dir {
            Some(directory) if !self.identity.is_explicit() => {
                control::stored_id(directory, false)?
            }
            _ => None,
        };
        let identity = match stored {
            Some(_) => None,
            None => self.identity.read(data_dir)?,
        };
        let own = stored.or(identity.as_ref().map(|identity| identity.key.public()));
        let presented = Presented::read(self.ticket_files(), own)?;
        let mut turn = None;
        if let Some(identity) = identity {
            turn = identity.wait_for_turn(network).await?;
            builder = builder.with_secret_key(identity.key);
        }
        let builder = presented
            .tickets()
            .fold(builder, NetworkBuilder::with_ticket);
        let network = builder.build().await?;
        tokio::spawn(presented.follow(network.discovery().clone(), self.credentials()?.is_some()));
        tokio::spawn(async move {
            tokio::time::sleep(LISTING_DELAY).await;
            drop(turn);
        });
        Ok(network)
    }
}
