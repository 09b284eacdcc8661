//! `mosaik topic`: durable streams on the servers.

mod manage;
pub(super) mod parse;
mod publish;
mod read;
mod repair;
mod work;

use {
    crate::{
        admission::RoleArgs,
        args::{NetworkArgs, TimeoutArgs},
        failure::Failure,
        names,
        session::{self, unless_interrupted},
    },
    clap::{Args, Subcommand, builder::NonEmptyStringValueParser},
    core::time::Duration,
    data_encoding::HEXLOWER,
    mosaik::{
        Network,
        dynamic::Value,
        topics::{self, Error, Item, Reader, Worker},
    },
};

pub(crate) const HELP: &str = "\
Topics need servers. One is enough to try them, and three survive a failure:

  mosaik server -n shop --data-dir data &
  seq 1000 | mosaik topic pub -n shop numbers
  mosaik topic sub -n shop numbers --from first --until-end
  mosaik topic work -n shop numbers --group printers --until-empty -- cat

A topic keeps 1 GiB unless it is configured otherwise. `pending` shows why a group is stuck, and `retry` gives
its dead letters back.";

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
    /// Print the items that consumer groups have not finished, with their workers, attempts and errors.
    Pending(repair::PendingArgs),
    /// Give dead letters back to their consumer group alone, or try a failing item now.
    Retry(repair::LettersArgs),
    /// End items for a consumer group, as if a worker had acknowledged them.
    Skip(repair::SkipArgs),
    /// Give up a consumer group's dead letters for good.
    Discard(repair::LettersArgs),
    /// Withdraw delayed items that are not due yet.
    Cancel(repair::CancelArgs),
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
pub(super) struct Client {
    #[command(flatten)]
    network: NetworkArgs,
    #[command(flatten)]
    pub(super) timeout: TimeoutArgs,
    #[command(flatten)]
    role: RoleArgs,
}

impl Client {
    pub(super) async fn run(
        &self,
        work: impl AsyncFnOnce(&Network) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let network = self.role.join_as_client(&self.network).await?;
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

#[derive(Debug, Args)]
struct FilterArgs {
    /// Select only the items with this key. A consumer group keeps the filter with which it is created.
    #[arg(long, conflicts_with = "key_prefix", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Select only the items whose keys begin with this text.
    #[arg(long, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
    key_prefix: Option<String>,
}

impl FilterArgs {
    const fn is_given(&self) -> bool {
        self.key.is_some() || self.key_prefix.is_some()
    }

    fn reader(&self, reader: Reader<Value>) -> Reader<Value> {
        let reader = self.key.iter().fold(reader, Reader::with_key);
        self.key_prefix.iter().fold(reader, Reader::with_key_prefix)
    }

    fn worker(&self, worker: Worker<Value>) -> Worker<Value> {
        let worker = self.key.iter().fold(worker, Worker::with_key);
        self.key_prefix.iter().fold(worker, Worker::with_key_prefix)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = crate::terminal::text::safe(&error.to_string()).into_owned();
        match error {
            Error::Unavailable(_) => Self::timeout(message),
            Error::Invalid(_)
            | Error::TooLarge { .. }
            | Error::WrongType(_)
            | Error::HeadersTooLarge { .. }
            | Error::BatchTooLarge
            | Error::DelayTooLong
            | Error::OtherFilter(_) => Self::usage(message),
            Error::Conflict { .. } => Self::unmet(message),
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
        TopicCommand::Pending(args) => repair::pending(args).await,
        TopicCommand::Retry(args) => repair::retry(args).await,
        TopicCommand::Skip(args) => repair::skip(args).await,
        TopicCommand::Discard(args) => repair::discard(args).await,
        TopicCommand::Cancel(args) => repair::cancel(args).await,
        TopicCommand::List(args) => manage::list(args).await,
        TopicCommand::Configure(args) => manage::configure(args).await,
        TopicCommand::Reset(args) => manage::reset(args).await,
        TopicCommand::AcceptLoss(args) => manage::accept_loss(args).await,
        TopicCommand::Delete(args) => manage::delete(args).await,
    }
}

/// Returns an item's headers as a JSON object.
fn headers(item: &Item<Value>) -> serde_json::Value {
    Item::headers(item).collect()
}

/// Returns the hex digits of an ordering key, unless it is text.
fn binary_key(key: &[u8]) -> Option<String> {
    (str::from_utf8(key).is_err() || key.contains(&0)).then(|| HEXLOWER.encode(key))
}
