//! `mosaik machine history`: prints the commands that a machine has applied.

use {
    super::{Machine, Target, types},
    crate::{commands::topic::parse, failure::Failure, io::shown::escape_controls, session::say},
    chrono::{DateTime, SecondsFormat, Utc},
    clap::Args,
    mosaik::{
        dynamic::Value,
        machines::{Error, Recorded, Since},
        topics::Start,
    },
    std::{
        io::{self, BufWriter, Write},
        time::SystemTime,
    },
};

pub(super) const HELP: &str = "\
Each line is JSON, with the command's shard, index, time, cause, sender and outcome:

  mosaik machine history -n bank bank --from 2h --sender wallet --named Hold
  mosaik machine history -n bank bank --shard 3 --from 1742 --follow

If the history lacks commands that you ask for, this fails and says where it begins.";

#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    pub(super) target: Target,
    /// `first`, `now`, an age such as 2h, a time such as 2026-01-31T08:00:00Z, or one shard's index.
    #[arg(long, value_name = "START", default_value = "first", value_parser = since)]
    from: Since,
    /// End after this time, or this age.
    #[arg(long, value_name = "TIME", value_parser = parse::moment)]
    until: Option<SystemTime>,
    /// Only the commands of this service.
    #[arg(long, value_name = "SERVICE", value_parser = crate::names::parse_service)]
    sender: Option<String>,
    /// Only the commands that are this variant.
    #[arg(long, value_name = "VARIANT")]
    named: Option<String>,
    /// Only the shard that owns this key.
    #[arg(long, allow_hyphen_values = true)]
    key: Option<String>,
    /// Only the shard with this number, from 0.
    #[arg(long, value_name = "N", conflicts_with = "key")]
    shard: Option<usize>,
    /// Wait for new commands.
    #[arg(short, long)]
    follow: bool,
}

fn since(text: &str) -> Result<Since, &'static str> {
    let expected =
        "expected first, now, an index, an age such as 2h, or a time such as 2026-01-31T08:00:00Z";
    Ok(match parse::start(text).map_err(|_| expected)? {
        Start::Now => Since::Now,
        Start::Offset(index) => Since::Index(index),
        Start::Time(time) => time.into(),
        _ => Since::First,
    })
}

fn shown(time: SystemTime) -> String {
    DateTime::<Utc>::from(time).to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn line(recorded: Recorded) -> String {
    let time = ("time".to_owned(), Value::Text(shown(recorded.time)));
    let fields = recorded.into_fields().into_iter();
    let fields = fields.map(|field| {
        if field.0 == "time_ms" {
            time.clone()
        } else {
            field
        }
    });
    escape_controls(&Value::Struct(fields.collect()).to_json())
}

pub(super) async fn print(machine: Machine, args: &HistoryArgs) -> Result<(), Failure> {
    types(&machine).await?;
    let machine = match (&args.key, args.shard) {
        (Some(key), _) => machine.shard(key).await?,
        (None, Some(index)) => {
            let shards = machine.shards().await?;
            let why = format!("the shards are numbered from 0 to {}", shards.len() - 1);
            shards
                .into_iter()
                .nth(index)
                .ok_or_else(|| Failure::usage(why))?
        }
        (None, None) => machine,
    };
    let mut history = machine.history().from(args.from);
    if let Some(sender) = &args.sender {
        history = history.by(sender);
    }
    if let Some(variant) = &args.named {
        history = history.named(variant.trim());
    }
    if args.follow {
        history = history.follow();
    }
    let (mut out, mut is_first) = (BufWriter::new(io::stdout()), args.from == Since::First);
    loop {
        let next = history.next().await.map_err(|why| match why {
            Error::HistoryGap(why) => Failure::new(why.split(';').next().unwrap_or_default()),
            why => why.into(),
        })?;
        if let Some(time) = history
            .begins_after()
            .filter(|_| core::mem::take(&mut is_first))
        {
            say!("the history lacks commands up to {}", shown(time));
        }
        let is_wanted = |recorded: &Recorded| args.until.is_none_or(|until| recorded.time <= until);
        let Some(recorded) = next.filter(is_wanted) else {
            return Ok(out.flush()?);
        };
        writeln!(out, "{}", line(recorded))?;
        if args.follow {
            out.flush()?;
        }
    }
}
