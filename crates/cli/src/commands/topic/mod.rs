//! `mosaik topic`: durable streams on the servers.

mod manage;
pub(super) mod parse;
mod publish;
mod read;
mod work;

use {
    crate::{
        admission::RoleArgs,
        args::{NetworkArgs, TimeoutArgs},
        failure::Failure,
        names,
        session::{self, unless_interrupted},
    },
    clap::{Args, Subcommand},
    core::time::Duration,
    mosaik::{
        Network,
        dynamic::Value,
        topics::{self, Error},
    },
};

pub(crate) const HELP: &str = "\
Topics need servers. One is enough to try them, and three survive a failure:

  mosaik server -n shop --data-dir data &
  seq 1000 | mosaik topic pub -n shop numbers
  mosaik topic sub -n shop numbers --from first --until-end
  mosaik topic work -n shop numbers --group printers --until-empty -- cat

A topic keeps 1 GiB unless it is configured otherwise. Its dead letters are in the topic NAME.dead.";

type Topic = topics::Topic<Value>;

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    /// Append items: the arguments, or else each line of standard input that is not blank.
    #[command(visible_alias = "publish", after_help = publish::HELP)]
    Pub(publish::PubArgs),
    /// Print items, one per line: text as it is, and anything else as JSON.
    #[command(visible_alias = "read")]
    Sub(read::ReadArgs),
    /// Run a command for each item, as a worker of a consumer group.
    #[command(after_help = work::HELP)]
    Work(work::WorkArgs),
    /// Print the topics with their sizes, limits and consumer groups.
    #[command(visible_alias = "ls")]
    List(manage::ListArgs),
    /// Create a topic, or change its retention or access rules. Lower limits remove items at once.
    Configure(manage::ConfigureArgs),
    /// Move a consumer group to another offset, or create it there.
    Reset(manage::ResetArgs),
    /// Delete a topic with its items, or one of its consumer groups.
    Delete(manage::DeleteArgs),
    /// Give up the items of which no server has a copy, so that the servers become ready again.
    #[command(after_help = manage::LOSS_HELP)]
    AcceptLoss(manage::LossArgs),
}

#[derive(Debug, Args)]
struct Client {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    timeout: TimeoutArgs,
    #[command(flatten)]
    role: RoleArgs,
}

impl Client {
    async fn run(
        &self,
        work: impl AsyncFnOnce(&Network) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let network = session::start(
            self.role
                .apply_as_client(self.network.builder(Vec::new())?)?,
        )
        .await?;
        let outcome = Box::pin(work(&network)).await;
        network.close().await;
        outcome
    }
}

#[derive(Debug, Args)]
struct Target {
    #[command(flatten)]
    client: Client,
    /// The topic's name.
    #[arg(value_parser = names::parse)]
    topic: String,
}

impl Target {
    /// Runs `work`, which handles signals itself.
    async fn open(
        &self,
        work: impl AsyncFnOnce(Topic) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        session::warn_odd_names([self.topic.as_str()]);
        let timeout = self.client.timeout.timeout.unwrap_or(Duration::MAX);
        self.client
            .run(async |network| work(Topic::new(network, &self.topic).with_timeout(timeout)).await)
            .await
    }

    async fn run(
        &self,
        work: impl AsyncFnOnce(Topic) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.open(async |topic| unless_interrupted(work(topic)).await)
            .await
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = crate::terminal::text::safe(&error.to_string()).into_owned();
        match error {
            Error::Unavailable(_) => Self::timeout(message),
            Error::Invalid(_) | Error::TooLarge { .. } | Error::WrongType(_) => {
                Self::usage(message)
            }
            Error::Gap { .. } => Self::lost(message),
            _ => Self::new(message),
        }
    }
}

pub(crate) async fn run(command: TopicCommand) -> Result<(), Failure> {
    match &command {
        TopicCommand::Pub(args) => publish::run(args).await,
        TopicCommand::Sub(args) => read::run(args).await,
        TopicCommand::Work(args) => work::run(args).await,
        TopicCommand::List(args) => manage::list(args).await,
        TopicCommand::Configure(args) => manage::configure(args).await,
        TopicCommand::Reset(args) => manage::reset(args).await,
        TopicCommand::AcceptLoss(args) => manage::accept_loss(args).await,
        TopicCommand::Delete(args) => manage::delete(args).await,
    }
}

/// Returns the hex digits of an ordering key, unless it is text.
fn binary_key(key: &[u8]) -> Option<String> {
    let digits = key.iter().map(|byte| format!("{byte:02x}"));
    (str::from_utf8(key).is_err() || key.contains(&0)).then(|| digits.collect())
}
