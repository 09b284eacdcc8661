//! `mosaik topic pending`, `retry`, `skip`, `discard` and `cancel`.

use {
    super::{Target, Topic, parse},
    crate::{
        commands::work::{ListingArgs, Unfinished},
        failure::Failure,
        io::units,
        names,
        session::say,
    },
    clap::Args,
    mosaik::{
        futures::{StreamExt, TryStreamExt, future::try_join_all},
        topics::Error,
    },
};

#[derive(Debug, Args)]
pub(crate) struct PendingArgs {
    #[command(flatten)]
    target: Target,
    /// The consumer group [default: all]
    #[arg(long, value_parser = names::parse)]
    group: Option<String>,
    #[command(flatten)]
    listing: ListingArgs,
}

#[derive(Debug, Args)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    target: Target,
    /// The consumer group. Other groups are not affected.
    #[arg(long, value_parser = names::parse)]
    group: String,
    /// The items' offsets, as `pending` prints them.
    #[arg(value_name = "OFFSET", required = true, value_parser = parse::offset)]
    offsets: Vec<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct LettersArgs {
    #[command(flatten)]
    target: Target,
    /// The consumer group. Other groups are not affected.
    #[arg(long, value_parser = names::parse)]
    group: String,
    /// The items' offsets, as `pending` prints them.
    #[arg(value_name = "OFFSET", required_unless_present = "all", value_parser = parse::offset)]
    offsets: Vec<u64>,
    /// All dead letters of the group.
    #[arg(long, alias = "all-dead", conflicts_with = "offsets")]
    all: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CancelArgs {
    #[command(flatten)]
    target: Target,
    /// The ids with which the items were published.
    #[arg(value_name = "ID", required = true, value_parser = names::parse_id)]
    ids: Vec<String>,
}

pub(super) async fn pending(args: &PendingArgs) -> Result<(), Failure> {
    args.target
        .run(async |topic| {
            let mut groups = Vec::from_iter(args.group.clone());
            if groups.is_empty() {
                let status = topic.status().await?;
                groups.extend(status.groups.into_iter().map(|it| it.name));
                if groups.is_empty() {
                    let delayed = units::counted(status.delayed as usize, "delayed item");
                    say!("the topic has no consumer group, and {delayed}");
                    return Ok(());
                }
            }
            let mut lists = Vec::new();
            for group in groups {
                let items = topic.pending(&group).take(args.listing.wanted());
                let items = items.map_ok(|item| Unfinished {
                    place: Some((group.clone(), item.offset)),
                    key: String::from_utf8_lossy(&item.key).into_owned(),
                    progress: item.progress,
                });
                lists.push(items.try_collect().await?);
            }
            args.listing.print(lists)
        })
        .await
}

/// Changes each item. Fails at the end if one was not `wanted`.
async fn each(
    target: &Target,
    offsets: &[u64],
    [verb, wanted]: [&str; 2],
    change: impl AsyncFn(&Topic, u64) -> Result<bool, Error>,
) -> Result<(), Failure> {
    target
        .run(async |topic| {
            let mut missing = Vec::new();
            for offset in offsets {
                if change(&topic, *offset).await? {
                    say!("{verb} item {offset}");
                } else {
                    missing.push(offset.to_string());
                }
            }
            if missing.is_empty() {
                return Ok(());
            }
            Err(Failure::new(format!(
                "the group has no {wanted} at offset {}; see `mosaik topic pending`",
                missing.join(", ")
            )))
        })
        .await
}

impl LettersArgs {
    /// Changes the items at the given offsets, or all dead letters.
    async fn change(
        &self,
        words @ [verb, _]: [&str; 2],
        one: impl AsyncFn(&Topic, &str, u64) -> Result<bool, Error>,
        all: impl AsyncFn(&Topic, &str) -> Result<u64, Error>,
    ) -> Result<(), Failure> {
        if !self.all {
            let one = async |topic: &Topic, at| one(topic, &self.group, at).await;
            return each(&self.target, &self.offsets, words, one).await;
        }
        self.target
            .run(async |topic| {
                let count = all(&topic, &self.group).await? as usize;
                say!("{verb} {}", units::counted(count, "dead letter"));
                Ok(())
            })
            .await
    }
}

pub(super) async fn retry(args: &LettersArgs) -> Result<(), Failure> {
    let words = [
        "retried",
        "dead letter, and no item that waits after a failure,",
    ];
    args.change(words, Topic::retry, Topic::retry_dead_letters)
        .await
}

pub(super) async fn discard(args: &LettersArgs) -> Result<(), Failure> {
    let words = ["discarded", "dead letter"];
    args.change(words, Topic::discard, Topic::discard_dead_letters)
        .await
}

pub(super) async fn skip(args: &SkipArgs) -> Result<(), Failure> {
    let words = [
        "skipped",
        "item that is due, unfinished and not a dead letter",
    ];
    each(&args.target, &args.offsets, words, async |topic, at| {
        topic.skip(&args.group, at).await
    })
    .await
}

pub(super) async fn cancel(args: &CancelArgs) -> Result<(), Failure> {
    args.target
        .run(async |topic| {
            // A publisher would create the topic.
            topic.status().await?;
            let publisher = topic.publisher();
            let outcomes = try_join_all(args.ids.iter().map(|id| publisher.cancel(id))).await?;
            let ids = args.ids.iter().zip(outcomes);
            let missing: Vec<_> = ids
                .filter(|it| !it.1)
                .map(|it| format!("{:?}", it.0))
                .collect();
            say!(
                "cancelled {}",
                units::counted(args.ids.len() - missing.len(), "item")
            );
            if missing.is_empty() {
                return Ok(());
            }
            Err(Failure::new(format!(
                "no delayed item has the id {}; an item that is due cannot be cancelled",
                missing.join(", ")
            )))
        })
        .await
}
