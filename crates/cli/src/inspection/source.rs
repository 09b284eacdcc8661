//! [`SourceArgs`]: the arguments that choose which nodes to inspect.

use {
    super::Watcher,
    crate::{
        args::NetworkArgs,
        failure::Failure,
        session::{interrupted, searching},
    },
    clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, parser::ValueSource},
    mosaik::network::Preset,
};

const NETWORK_HELP: &str = "Only this network [default: all networks on this machine]";
const REMOTE_HELP: &str = "Also join the network, and ask its nodes on other machines. A node answers \
    only if it allows inspection by a ticket that this command presents. The default preset is then \
    `internet`. With --credentials, --ticket or --peer, the command joins too, with the usual preset";

/// The arguments of any command that joins a network, but all optional. clap cannot derive that.
#[derive(Debug)]
pub(crate) struct SourceArgs {
    network: Option<NetworkArgs>,
    is_remote: bool,
}

impl Args for SourceArgs {
    fn augment_args(command: Command) -> Command {
        let remote = Arg::new("remote").long("remote").help(REMOTE_HELP);
        NetworkArgs::augment_args(command.arg(remote.action(ArgAction::SetTrue)))
            .mut_arg("network", |arg| arg.required(false).help(NETWORK_HELP))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SourceArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_given = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        let network = matches.contains_id("network");
        let network = network.then(|| NetworkArgs::from_arg_matches(matches));
        let mut network = network.transpose()?;
        // The usual preset may not reach other machines. If the environment names an invalid
        // preset, joining reports that.
        if let (Some(args), true) = (&mut network, is_given("remote"))
            && args.preset() == Ok(None)
        {
            args.preset = Some(Preset::Internet);
        }
        Ok(Self {
            network,
            is_remote: ["remote", "peers", "ticket_files", "credentials"]
                .into_iter()
                .any(is_given),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl SourceArgs {
    pub(crate) async fn watch(&self) -> Result<Watcher, Failure> {
        let args = match (&self.network, self.is_remote) {
            (Some(args), true) => args,
            (None, true) => return Err(Failure::usage("remote inspection needs --network NAME")),
            (args, false) => return Ok(Watcher::local(args.as_ref().map(|it| &*it.network))),
        };
        let search = Watcher::remote(args.join().await?);
        tokio::select! {
            watcher = searching(search, "looking for the network's nodes") => Ok(watcher),
            () = interrupted() => Err(Failure::interrupted()),
        }
    }
}
