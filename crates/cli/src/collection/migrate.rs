//! `mosaik map migrate` and `mosaik queue migrate`: migrations whose entries need no conversion.

use {
    super::{CollectionArgs, Remote, TypeArgs, args::config, choice::Choice, read_secret, shapes},
    crate::{
        admission::{CollectionTickets, Rule},
        failure::Failure,
        io::confirm::confirm,
        session::{meanwhile, say, start, unless_interrupted},
        terminal::text::safe,
    },
    clap::{Args, ValueHint},
    mosaik::{
        Network,
        collections::{
            CollectionConfig, Error,
            dynamic::{Kind, Search},
        },
        dynamic::Shape,
        keepers::{self, Role},
    },
    std::path::PathBuf,
};

pub(crate) const HELP: &str = "\
The usual options describe the result. Types, the version, rules and the secret stay unless you give
others. Give the present rules and secret with the --old options.
  mosaik map migrate -n shop --role client prices --type u64
  mosaik queue migrate -n shop --role client jobs --collection-secret-file jobs.secret
Every entry must fit as it is, or else the content stays where it is. Keys and values of the type text
may hold JSON. To convert entries, use `migrating_from` in Rust or Python.
A new secret or --require-ticket erases the old entries, which would stay readable without it.

If the command is interrupted, writes may fail until you repeat it.";

const HEADING: &str = "Migration";

#[derive(Debug, Args)]
pub(crate) struct MigrateArgs {
    /// The new version, which programs then state. A change inside a struct or enum needs a higher one
    /// [default: the present version]
    #[arg(long, value_name = "N", help_heading = HEADING, value_parser = clap::value_parser!(u32).range(1..))]
    to_version: Option<u32>,
    /// The present --require-ticket. Repeatable.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    old_require_ticket: Vec<Rule>,
    /// The present --require-writer-ticket. Repeatable.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    old_require_writer_ticket: Vec<Rule>,
    /// The present --collection-secret-file.
    #[arg(long, value_name = "FILE", help_heading = HEADING, value_hint = ValueHint::FilePath)]
    old_collection_secret_file: Option<PathBuf>,
    /// Remove the present secret.
    #[arg(long, help_heading = HEADING, requires = "old_collection_secret_file")]
    without_secret: bool,
    /// Remove the present rules that you do not repeat.
    #[arg(long, help_heading = HEADING)]
    without_tickets: bool,
    /// The present type of the keys. Needed only if the command says that it is unknown.
    #[arg(long, value_name = "TYPE", help_heading = HEADING)]
    old_key_type: Option<Shape>,
    /// What to migrate if the name stands for several, such as `map of text to u32`.
    #[arg(long, value_name = "DESCRIPTION", help_heading = HEADING)]
    from: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl MigrateArgs {
    fn old_tickets(&self) -> CollectionTickets {
        CollectionTickets::new(&self.old_require_ticket, &self.old_require_writer_ticket)
    }
}

struct Migration<'a, C: Remote> {
    args: &'a CollectionArgs<C>,
    types: &'a TypeArgs,
    change: &'a MigrateArgs,
    old_config: CollectionConfig,
    new_config: CollectionConfig,
    /// What protects the result.
    protection: String,
    /// Whether the result needs a secret or a ticket that the old collection does not.
    erases: bool,
}

pub(crate) async fn run<C: Remote>(
    args: &CollectionArgs<C>,
    types: &TypeArgs,
    change: &MigrateArgs,
) -> Result<(), Failure> {
    if args.role.role()? != Some(Role::Client) {
        return Err(Failure::usage(
            "this command needs `mosaik server` and --role client; without servers, use `migrating_from` in Rust or Python",
        ));
    }
    let old_file = change.old_collection_secret_file.clone();
    let old_secret = old_file.map_or(Ok(None), |file| read_secret(Some(file)))?;
    let secret = match args.read_secret()? {
        Some(_) if change.without_secret => {
            return Err(Failure::usage(
                "--without-secret contradicts --collection-secret-file (MOSAIK_COLLECTION_SECRET_FILE)",
            ));
        }
        None if !change.without_secret => old_secret.clone(),
        secret => secret,
    };
    let old_tickets = change.old_tickets();
    let tickets = if change.without_tickets {
        args.tickets.clone()
    } else {
        args.tickets.or(&old_tickets)
    };
    let (old_config, new_config) = (
        config(&old_tickets, old_secret.as_deref()),
        config(&tickets, secret.as_deref()),
    );
    let migration = Migration {
        args,
        types,
        change,
        erases: new_config.excludes_readers_of(&old_config),
        old_config,
        new_config,
        protection: tickets.protection(secret.is_some()),
    };
    let builder = args.role.apply(args.network.builder(Vec::new())?)?;
    let network = start(builder).await?;
    let outcome = unless_interrupted(Box::pin(migration.run(&network))).await;
    network.close().await;
    outcome
}

impl<C: Remote> Migration<'_, C> {
    fn successor(&self, old: &Choice) -> Choice {
        let of = old
            .of
            .retyped(self.types.key_type.as_ref(), self.types.value_type.as_ref());
        Choice {
            of: of.with_version(self.change.to_version.unwrap_or(old.of.version())),
            min_voters: self.args.min_voters.unwrap_or(old.min_voters),
            max_voters: old.max_voters,
        }
    }

    fn changes(&self, old: &Choice) -> bool {
        let name = &self.args.name;
        old.group_id(name, &self.old_config) != self.successor(old).group_id(name, &self.new_config)
    }

    async fn find(&self, network: &Network) -> Result<Choice, Failure> {
        let (noun, name) = (C::NOUN, self.args.name.as_str());
        // The search would not tell a missing grant from a missing collection.
        if self.args.network.admission.credentials()?.is_some()
            && let Err(refusal @ keepers::Error::NotAllowed(_)) =
                keepers::Cluster::new(network).list(name).await
        {
            return Err(refusal.into());
        }
        let search = Search::new(network, name, self.old_config.clone());
        search.settled().await;
        if !search.sees_servers() {
            return Err(Failure::new(
                "no server was found; start `mosaik server`, or see `mosaik doctor`",
            ));
        }
        let (found, from) = (search.results(), self.change.from.as_deref());
        let mut all: Vec<_> = found
            .iter()
            .filter(|it| !it.voters.is_empty())
            .filter_map(Choice::of)
            .filter(|it| it.of.kind() == Some(C::KIND))
            .filter(|it| from.is_none_or(|from| it.to_string() == from.trim()))
            .collect();
        // After an interruption, the successor is among them.
        if all.iter().any(|it| self.changes(it)) {
            all.retain(|it| self.changes(it));
        }
        if all.len() > 1 {
            let all: Vec<_> = all
                .iter()
                .map(|it| format!("--from {:?}", it.to_string()))
                .collect();
            return Err(Failure::usage(format!(
                "the name {name:?} stands for several; choose with {}",
                all.join(" or ")
            )));
        }
        all.pop().ok_or_else(|| {
            Failure::new(format!(
                "found no such {noun} {name:?}; see `mosaik ls`. Give its present secret and rules with \
                 --old-collection-secret-file, --old-require-ticket and --old-require-writer-ticket"
            ))
        })
    }

    async fn ask(&self, old: &Choice, new: &Choice) -> Result<(), Failure> {
        let (name, change) = (&self.args.name, self.change);
        let before = change
            .old_tickets()
            .protection(change.old_collection_secret_file.is_some());
        let plan = format!(
            "{name:?} is a {old}, with {before}. It becomes a {new}, with {}",
            self.protection
        );
        say!("{}", safe(&plan));
        say!("programs with the old types or settings will get errors");
        if self.erases {
            say!("the old entries will be erased once they are copied");
        }
        if C::KIND == Kind::Queue {
            say!("running jobs will run again");
        }
        if !change.yes {
            confirm(&format!("migrate {name:?}")).await?;
        }
        Ok(())
    }

    async fn run(&self, network: &Network) -> Result<(), Failure> {
        let name = self.args.name.as_str();
        let mut old = self.find(network).await?;
        old.of = shapes::with(old.of, self.change.old_key_type.clone(), None);
        let (new, version) = (self.successor(&old), old.of.version());
        if new.of.version() < version {
            return Err(Failure::usage(format!(
                "{name:?} has version {version}, and --to-version cannot lower it"
            )));
        }
        if !self.changes(&old) {
            return Err(Failure::usage(format!(
                "{name:?} is already a {} with these settings; a change inside a struct or enum needs --to-version {}",
                safe(&old.to_string()),
                version.saturating_add(1)
            )));
        }
        let old_config = old.apply(self.old_config.clone());
        // The migration itself would wait for a missing ticket. An interrupted one has left a seal.
        match self
            .online(&C::client(network, name, &old.of, old_config.clone())?)
            .await?
        {
            Err(error @ (Error::NotAllowed(()) | Error::Denied(..))) => return Err(error.into()),
            _ => self.ask(&old, &new).await?,
        }
        let config = new
            .apply(self.new_config.clone())
            .migrating_dynamically(&old.of, old_config, &new.of, None);
        let client = C::client(network, name, &new.of, config)?;
        self.online(&client).await?.map_err(|error| match error {
            Error::Migrated(..) => Failure::new(format!(
                "{name:?} has had these types and settings before; give it a higher --to-version"
            )),
            error => Failure::new(safe(&error.to_string())),
        })?;
        say!("migrated {name:?}");
        if !self.erases {
            say!(
                "the old entries stay until you drop the `migrated` object in `mosaik ls` with --id"
            );
        }
        Ok(())
    }

    async fn online(&self, client: &C::Client) -> Result<Result<(), Error<()>>, Failure> {
        let online = Box::pin(meanwhile(
            C::online(client),
            "working; if you interrupt this, repeat the command",
        ));
        let unfinished = "the migration, which continues if you repeat the command, did not end";
        self.args.timeout.bound(online, || 0, unfinished).await
    }
}
