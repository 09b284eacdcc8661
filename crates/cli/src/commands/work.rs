//! The options and output that `mosaik topic` and `mosaik queue` share: delays, and listings of unfinished work.

use {
    crate::{
        args::{parse_instant, parse_time},
        failure::Failure,
        inspection::text::sections,
        io::shown::escape_controls,
        session::say,
        terminal::text::printable,
    },
    chrono::{DateTime, SecondsFormat, Utc},
    clap::Args,
    core::time::Duration,
    mosaik::topics::{MAX_DELAY, Progress},
    serde_json::json,
    std::{
        io::{self, BufWriter, Write},
        time::SystemTime,
    },
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Delay {
    After(Duration),
    At(SystemTime),
}

#[derive(Debug, Args)]
pub(crate) struct DelayArgs {
    /// Give it to workers only after this time, such as 90s or 7d. The limit is 366 days.
    #[arg(long, value_name = "TIME", value_parser = parse_delay, conflicts_with = "at")]
    after: Option<Duration>,
    /// Give it to workers only from this time on, such as 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_due)]
    at: Option<SystemTime>,
}

impl DelayArgs {
    pub(crate) fn get(&self) -> Option<Delay> {
        self.after.map(Delay::After).or(self.at.map(Delay::At))
    }
}

fn within_limit(delay: Duration) -> Result<Duration, &'static str> {
    let fits = delay <= MAX_DELAY;
    fits.then_some(delay)
        .ok_or("that is more than 366 days ahead")
}

fn parse_delay(text: &str) -> Result<Duration, &'static str> {
    within_limit(parse_time(text)?)
}

fn parse_due(text: &str) -> Result<SystemTime, &'static str> {
    let time = parse_instant(text).ok_or(
        "expected a time with a zone, such as 2026-01-31T08:00:00Z or 2026-01-31T09:00:00+01:00",
    )?;
    within_limit(time.duration_since(SystemTime::now()).unwrap_or_default()).map(|_| time)
}

/// The library keeps the servers' times within the range of dates.
pub(crate) fn timestamp(time: SystemTime) -> String {
    DateTime::<Utc>::from(time).to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// An unfinished item or job.
pub(crate) struct Unfinished {
    /// An item's consumer group and offset.
    pub(crate) place: Option<(String, u64)>,
    pub(crate) key: String,
    pub(crate) progress: Progress,
}

#[derive(Debug, Args)]
pub(crate) struct ListingArgs {
    /// List at most this many, or with 0, all. Those that have been tried come first.
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    /// Print a JSON object for each.
    #[arg(long)]
    json: bool,
}

impl ListingArgs {
    /// Returns how many entries to fetch. One more than the limit shows that some are left out.
    pub(crate) const fn wanted(&self) -> usize {
        match self.limit {
            0 => usize::MAX,
            limit => limit.saturating_add(1),
        }
    }

    /// Prints one list for each consumer group, or that of a queue.
    pub(crate) fn print(&self, lists: Vec<Vec<Unfinished>>) -> Result<(), Failure> {
        let is_cut = lists.iter().any(|it| it.len() == self.wanted());
        let lists = lists.into_iter();
        let all: Vec<_> = lists
            .flat_map(|it| it.into_iter().take(self.wanted() - 1))
            .collect();
        let mut out = BufWriter::new(io::stdout().lock());
        if all.is_empty() {
            say!("nothing is pending");
        } else if self.json {
            for one in &all {
                writeln!(out, "{}", escape_controls(&described(one).to_string()))?;
            }
        } else {
            let rows = all
                .iter()
                .map(|it| (it.place.as_ref(), &*it.key, &it.progress));
            let table = sections::pending(rows, SystemTime::now());
            out.write_all(printable(&table.lines(usize::MAX), false).as_bytes())?;
        }
        out.flush()?;
        if is_cut {
            say!("more are pending; `--limit 0` lists all");
        }
        Ok(())
    }
}

fn described(job: &Unfinished) -> serde_json::Value {
    let progress = &job.progress;
    let mut object = json!({
        "key": job.key,
        "state": sections::job_state(progress.state),
        "attempts": progress.attempts,
        "worker": progress.worker,
        "error": progress.error,
        "next_try": progress.next_try.map(timestamp),
    });
    if let Some((group, offset)) = &job.place {
        (object["group"], object["offset"]) = (json!(group), json!(offset));
    }
    object
}

#[test]
fn times_are_read_as_people_write_them() {
    let noon = SystemTime::UNIX_EPOCH + Duration::from_hours(12);
    for text in [
        " 1970-01-01T12:00:00Z\r",
        "1970-01-01 13:00:00+01:00",
        "1970-01-01t12:00:00z",
    ] {
        assert_eq!(parse_due(text), Ok(noon), "{text}");
    }
    for text in [
        "",
        "1970-01-01",
        "1970-01-01T12:00:00",
        "9999-01-01T00:00:00Z",
    ] {
        assert!(parse_due(text).is_err(), "{text}");
    }
    assert!(parse_delay("366d").is_ok() && parse_delay("367d").is_err());
}
