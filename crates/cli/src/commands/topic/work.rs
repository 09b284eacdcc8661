//! `mosaik topic work`.

use {
    super::{FilterArgs, Target, Topic, parse},
    crate::{
        args::parse_time,
        collection::{parse_lease, values::plain},
        failure::Failure,
        names,
        process::{job, program},
        session::{complain, interrupted, say},
    },
    clap::{Args, ValueHint},
    core::time::Duration,
    mosaik::{
        dynamic::Value,
        futures::{StreamExt, stream::FuturesUnordered},
        topics::{Error, Job, Start},
    },
    std::ffi::OsString,
    tokio::time::{Instant, sleep, timeout, timeout_at},
};

pub(super) const HELP: &str = "\
The command runs directly, without a shell. It gets the item and a line feed on its standard input, and
MOSAIK_JOB_OFFSET, MOSAIK_JOB_KEY, MOSAIK_JOB_ATTEMPT and MOSAIK_JOB_HEADERS (JSON) in its environment.
Exit code 0 acknowledges the item. After any other outcome the item is delivered again later, until it becomes
a dead letter.

On SIGTERM, SIGINT or SIGHUP, running commands finish and no new ones start. Another signal, a second or
more later, kills them. A command is also stopped if its lease cannot be renewed.";

const MAX_BACKOFF: Duration = Duration::from_mins(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(crate) struct WorkArgs {
    #[command(flatten)]
    target: Target,
    /// The consumer group. Each group gets every item, and its workers share them.
    #[arg(long, value_parser = names::parse)]
    group: String,
    /// Where the group starts if it is new, as for `sub`.
    #[arg(long, value_name = "START", default_value = "first", value_parser = parse::start)]
    from: Start,
    #[command(flatten)]
    filter: FilterArgs,
    /// How many commands to run at the same time.
    #[arg(long, visible_alias = "concurrency", value_name = "JOBS", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    at_once: u16,
    /// Make an item a dead letter when it has failed this often.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    max_attempts: u32,
    /// The delay after an item's first failure. It doubles with each further one, up to 10 minutes.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = parse_time)]
    backoff: Duration,
    /// How long an item stays with a worker that has died. A live worker renews the lease.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_lease)]
    lease: Duration,
    /// Exit when the group has no unacknowledged item that is due.
    #[arg(long)]
    until_empty: bool,
    /// The command and its arguments, after `--`.
    #[arg(last = true, required = true, value_hint = ValueHint::CommandName)]
    command: Vec<OsString>,
}

pub(super) async fn run(args: &WorkArgs) -> Result<(), Failure> {
    program::check_command(&args.command)?;
    args.target
        .open(async |topic| work(&topic, args).await)
        .await
}

async fn work(topic: &Topic, args: &WorkArgs) -> Result<(), Failure> {
    let worker = args
        .filter
        .worker(topic.worker(&args.group))
        .start(args.from)
        .with_lease(args.lease)
        .with_max_attempts(args.max_attempts)
        .backoff(args.backoff, MAX_BACKOFF);
    let mut worker = if args.until_empty {
        worker.until_empty()
    } else {
        worker
    };
    tokio::select! {
        online = crate::session::searching(worker.online(), "waiting for the servers") => online?,
        () = interrupted() => return Ok(()),
    }
    say!("waiting for items");
    let mut running = FuturesUnordered::new();
    let mut gap = Ok(());
    let outcome = loop {
        tokio::select! {
            biased;
            () = interrupted() => break Ok(()),
            Some(attempted) = running.next() => if let Err(failure) = attempted {
                break Err(failure);
            },
            next = worker.next(), if running.len() < args.at_once.into() => match next {
                Ok(Some(item)) => running.push(attempt(item, args)),
                Ok(None) => break Ok(()),
                Err(error @ Error::Gap { .. }) => {
                    complain(format_args!("{error}"));
                    gap = Err(Failure::lost("the consumer group has missed items"));
                }
                Err(error) => break Err(error.into()),
            },
        }
    };
    let (finished, closed) = tokio::join!(
        running.collect::<Vec<_>>(),
        timeout(CLOSE_TIMEOUT, worker.close())
    );
    if !matches!(closed, Ok(Ok(()))) {
        say!("an item may stay with this worker until its lease ends");
    }
    outcome
        .and(finished.into_iter().collect::<Result<(), _>>())
        .and(gap)
}

/// Runs the command for one item. Fails only if the command cannot be started, which is no fault of the item.
async fn attempt(item: Job<Value>, args: &WorkArgs) -> Result<(), Failure> {
    if item.leased_at().elapsed() > args.lease / 2 {
        complain(format_args!(
            "handing item {} back, because half of its lease passed before it arrived",
            item.offset()
        ));
        // Closing the worker waits for this.
        drop(item.release());
        return Ok(());
    }
    let offset = item.offset();
    let number = item.attempt();
    let max = args.max_attempts;
    let input = plain(item.value()) + "\n";
    let mut command = job::worker_command(&args.command, input.as_bytes())?;
    command
        .env("MOSAIK_JOB_OFFSET", offset.to_string())
        // The environment cannot hold a zero byte.
        .env(
            "MOSAIK_JOB_KEY",
            String::from_utf8_lossy(item.key()).replace('\0', "\\0"),
        )
        .env(
            "MOSAIK_JOB_KEY_HEX",
            super::binary_key(item.key()).unwrap_or_default(),
        )
        .env("MOSAIK_JOB_HEADERS", super::headers(&item).to_string())
        .env("MOSAIK_JOB_ATTEMPT", number.to_string());
    let mut process = match job::Job::start_leased(&mut command, args.lease, None) {
        Ok(process) => process,
        Err(failure) => {
            // Closing the worker waits for this.
            drop(item.release());
            return Err(failure);
        }
    };
    let status = tokio::select! {
        status = process.feed(input.as_bytes()) => status?,
        () = renew(&item, args.lease) => {
            process.stop(job::grace(args.lease)).await;
            complain(format_args!("stopped item {offset}, because it was skipped or its lease could not be renewed"));
            return Ok(());
        }
    };
    let settled = if status.success() {
        item.done().await
    } else if number < max {
        complain(format_args!(
            "item {offset} failed ({status}) in delivery {number} of {max}, and will be retried"
        ));
        item.with_error(job::failure(status)).retry().await
    } else {
        complain(format_args!(
            "item {offset} failed ({status}) in its last delivery, and is now a dead letter"
        ));
        item.reject(job::failure(status)).await
    };
    if let Err(why) = settled {
        complain(format_args!("item {offset} may run again: {why}"));
    }
    Ok(())
}

/// Renews a lease, and resolves a quarter of it before another worker can have the item.
async fn renew(item: &Job<Value>, lease: Duration) {
    let mut renewed = item.leased_at();
    loop {
        sleep((lease / 4).saturating_sub(renewed.elapsed())).await;
        let deadline = core::mem::replace(&mut renewed, Instant::now()) + lease * 3 / 4;
        if !matches!(timeout_at(deadline, item.renew()).await, Ok(Ok(()))) {
            return;
        }
    }
}
