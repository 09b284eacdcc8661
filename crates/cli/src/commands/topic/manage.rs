//! `mosaik topic list`, `configure`, `reset`, `delete` and `accept-loss`.

use {
    super::{Client, FilterArgs, Target, parse},
    crate::{
        admission::TopicTickets,
        args::Span,
        failure::Failure,
        inspection::text::sections,
        io::{confirm::confirm, shown::print_json, units},
        names,
        session::{say, unless_interrupted},
        terminal::text::{printable, safe},
    },
    clap::{Args, ValueEnum},
    mosaik::{
        inspect::TopicReport,
        topics::{self, Error, Start, WhenFull},
    },
    std::io::{self, IsTerminal, Write},
};

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    client: Client,
    /// Print a JSON object for each topic.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Policy {
    Refuse,
    DropOldest,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigureArgs {
    #[command(flatten)]
    target: Target,
    /// The size at which --when-full applies, such as 500MB or 4GiB. A new topic has 1GiB.
    #[arg(long, value_name = "SIZE", value_parser = parse::size)]
    max_bytes: Option<u64>,
    /// Remove items at this age, such as 7d. A new topic has `none`.
    #[arg(long, value_name = "AGE", value_parser = parse::age)]
    max_age: Option<Span>,
    /// Whether to keep unacknowledged items and refuse new ones, as a new topic does, or to remove them too.
    #[arg(long, value_name = "POLICY", ignore_case = true)]
    when_full: Option<Policy>,
    /// Only say how many items the limits would remove.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    tickets: TopicTickets,
}

#[derive(Debug, Args)]
pub(crate) struct ResetArgs {
    #[command(flatten)]
    target: Target,
    /// The consumer group.
    #[arg(long, value_parser = names::parse)]
    group: String,
    /// The group's next item: first, now, an offset, an age such as 2h, or a time such as 2026-01-31T08:00:00Z
    #[arg(long, value_name = "START", value_parser = parse::start)]
    to: Start,
    #[command(flatten)]
    filter: FilterArgs,
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    target: Target,
    /// Delete only this consumer group.
    #[arg(long, value_parser = names::parse)]
    group: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(super) const LOSS_HELP: &str = "\
This cannot be undone. First restart the servers, which writes the latest items again from their logs,
and look for the topic's files in your backups. `mosaik inspect` shows the missing offsets.

A damaged segment, of up to 4 MiB, is given up whole, including any items in it that look intact.
All servers must be running. Readers and consumer groups are then told of the gap, and continue after it.";

#[derive(Debug, Args)]
pub(crate) struct LossArgs {
    #[command(flatten)]
    target: Target,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

fn print(topics: &[TopicReport]) -> Result<(), Failure> {
    let table = sections::topics(topics.iter().map(|topic| ([""; 2], topic, None))).with_details();
    Ok(io::stdout().write_all(printable(&table.lines(usize::MAX), false).as_bytes())?)
}

pub(super) async fn list(args: &ListArgs) -> Result<(), Failure> {
    args.client
        .run(async |network| {
            let listed = async {
                loop {
                    match topics::list(network).await {
                        // The library has logged the cause, and --timeout decides when to give up.
                        Err(Error::Unavailable(_)) => {}
                        listed => return listed,
                    }
                }
            };
            let standstill = "no server has listed the topics";
            let listed = args.client.timeout.bound(listed, || 0, standstill);
            let topics = unless_interrupted(listed).await??;
            if topics.is_empty() {
                say!("there are no topics that this node may use");
            } else if !args.json {
                return print(&topics);
            }
            for topic in &topics {
                print_json(&serde_json::json!(topic))?;
            }
            Ok(())
        })
        .await
}

pub(super) async fn configure(args: &ConfigureArgs) -> Result<(), Failure> {
    let policy = args.when_full.map(|policy| match policy {
        Policy::Refuse => WhenFull::Refuse,
        Policy::DropOldest => WhenFull::DropOldest,
    });
    let mut config = args.tickets.config();
    if let Some(policy) = policy {
        config = config.when_full(policy);
    }
    if let Some(max) = args.max_bytes {
        config = config.with_max_bytes(max);
    }
    if let Some(age) = args.max_age {
        config = config.with_max_age(age.time);
    }
    args.target
        .run(async |topic| {
            let has_limits = args.max_bytes.is_some() || args.max_age.is_some() || policy.is_some();
            let removed = if has_limits {
                topic.would_remove(&config).await
            } else {
                Ok(0)
            };
            let removed = removed.map(|count| (count, units::counted(count as usize, "item")));
            if args.dry_run {
                // A mistyped name must not look like a topic that would lose nothing.
                topic.status().await?;
                return Ok(writeln!(
                    io::stdout(),
                    "the limits would remove {}",
                    removed?.1
                )?);
            }
            if let Err(error @ (Error::Unavailable(_) | Error::Closed)) = removed {
                return Err(error.into());
            }
            if let Some(age) = args.max_age.filter(|age| age.is_ambiguous)
                && io::stdin().is_terminal()
                && !matches!(removed, Ok((0, _)))
            {
                let items = removed
                    .as_ref()
                    .map_or("items", |(_, items)| items.as_str());
                let seconds = age.time.as_secs_f64();
                confirm(&format!(
                    "set a maximum age of {seconds} s and remove {items}"
                ))
                .await?;
            }
            topic.configure(config).await?;
            match removed {
                Ok((0, _)) => {}
                Ok((_, items)) => say!("the limits have removed {items}"),
                Err(why) => say!(
                    "the number of removed items is unknown: {}",
                    safe(&why.to_string())
                ),
            }
            match topic.status().await {
                Ok(status) => print(&[status])?,
                Err(why) => say!("the settings are changed, but cannot be shown: {why}"),
            }
            Ok(())
        })
        .await
}

pub(super) async fn reset(args: &ResetArgs) -> Result<(), Failure> {
    args.target
        .run(async |topic| {
            let before = topic
                .status()
                .await?
                .groups
                .into_iter()
                .find(|it| it.name == args.group);
            if args.filter.is_given() {
                let worker = topic.worker(&args.group).start(args.to);
                args.filter.worker(worker).online().await?;
            }
            let offset = topic.reset_group(&args.group, args.to).await?;
            match before {
                Some(before) => say!(
                    "moved {:?} from offset {} to {offset}",
                    args.group,
                    before.offset
                ),
                None => say!(
                    "created the consumer group {:?} at offset {offset}",
                    args.group
                ),
            }
            Ok(())
        })
        .await
}

pub(super) async fn delete(args: &DeleteArgs) -> Result<(), Failure> {
    args.target
        .run(async |topic| {
            let status = topic.status().await?;
            let what = match &args.group {
                Some(group) => format!("the consumer group {group:?}"),
                None => format!(
                    "the topic with its {} items",
                    status.next.saturating_sub(status.first)
                ),
            };
            if !args.yes {
                confirm(&format!("delete {what}")).await?;
            }
            match &args.group {
                Some(group) => topic.delete_group(group).await?,
                None => topic.delete().await?,
            }
            say!("deleted {what}");
            Ok(())
        })
        .await
}

pub(super) async fn accept_loss(args: &LossArgs) -> Result<(), Failure> {
    args.target
        .run(async |topic| {
            topic.status().await?;
            if !args.yes {
                confirm("give up the missing items for good").await?;
            }
            let lost = topic.accept_loss().await.map_err(|error| match error {
                // The name is valid, so this is about the servers.
                Error::Invalid(why) => Failure::new(safe(&why)),
                error => error.into(),
            })?;
            if lost.is_empty() {
                say!("the servers know of no item that all of them lack, so nothing was changed");
            }
            for run in lost {
                say!(
                    "gave up the items from offset {} to before {}",
                    run.start,
                    run.end
                );
            }
            Ok(())
        })
        .await
}
