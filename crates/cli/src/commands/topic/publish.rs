//! `mosaik topic pub`.

use {
    super::{Target, parse},
    crate::{
        collection::values::{FormatArgs, plain},
        commands::work::{Delay, DelayArgs},
        failure::Failure,
        io::{
            input::{self, Framing},
            json::{self, Printer},
        },
        session::say,
    },
    bytes::Bytes,
    clap::Args,
    core::cell::Cell,
    mosaik::{
        dynamic::Value,
        topics::{
            Batch, Error, MAX_BATCH_BYTES, MAX_BATCH_ITEMS, MAX_ITEM_BYTES, Publish, Publisher,
            Receipt,
        },
    },
    std::io::{self, Write},
};

pub(super) const HELP: &str = "\
If a program has published to the topic, each item must be JSON that fits its type. Otherwise an item is
JSON if `sub` would print it as it was written, apart from its layout, and text if not. An object or array
with a number such as 1.10 needs --json. The command succeeds once a majority of the
servers has synced every item. It stops at the first item that is refused, and says how many were acknowledged.";

const BATCH: usize = 8_192;

#[derive(Debug, Args)]
pub(crate) struct PubArgs {
    #[command(flatten)]
    target: Target,
    /// The items. Their offsets are printed.
    #[arg(value_name = "ITEM", allow_negative_numbers = true)]
    items: Vec<String>,
    /// The ordering key of all items. A consumer group works on one item of a key at a time.
    #[arg(long, conflicts_with = "key_field")]
    key: Option<String>,
    /// Take each item's ordering key from this field, such as customer.name
    #[arg(long, value_name = "PATH")]
    key_field: Option<String>,
    /// The id of the one ITEM. A repeat within two minutes or the topic's last 100,000 ids is not stored again, and fails if its key or value differs.
    #[arg(long, conflicts_with = "id_field", value_parser = crate::names::parse_id)]
    id: Option<String>,
    /// Take each item's id from this field, or with `.`, from the whole item.
    #[arg(long, value_name = "PATH")]
    id_field: Option<String>,
    /// A header of all items. Can be repeated.
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = parse::header)]
    headers: Vec<(String, String)>,
    #[command(flatten)]
    delay: DelayArgs,
    /// Store all items or none. There can be 8,192 of them, with 2 MiB in all.
    #[arg(long)]
    atomic: bool,
    /// Like --atomic, but exit with code 4 unless the first item gets this offset.
    #[arg(long, value_name = "OFFSET", value_parser = parse::offset)]
    expect_end: Option<u64>,
    #[command(flatten)]
    format: FormatArgs,
}

fn field(item: &Value, path: &str) -> Result<String, Failure> {
    let found = path
        .split('.')
        .filter(|name| !name.is_empty())
        .try_fold(item, |value, name| match value {
            Value::Struct(fields) => fields.iter().find(|it| it.0 == name).map(|it| &it.1),
            Value::Map(fields) => fields
                .iter()
                .find(|it| plain(&it.0) == name)
                .map(|it| &it.1),
            Value::Seq(items) => items.get(name.parse::<usize>().ok()?),
            _ => None,
        });
    // Items without an id must not count as repeats of each other.
    let found = found
        .filter(|it| !matches!(it, Value::None | Value::Unit))
        .map(plain)
        .filter(|it| !it.is_empty());
    found.ok_or_else(|| Failure::usage(format!("the field {path:?} is missing or empty")))
}

/// Counts the acknowledged items.
#[derive(Default)]
struct Tally {
    acknowledged: Cell<u64>,
    repeats: Cell<u64>,
    /// If items have ids, the lowest offset that a new one can get. It shows repeats where a receipt does not.
    next: Cell<Option<u64>>,
}

impl Tally {
    /// Returns the item's offset.
    fn add(
        &self,
        Receipt {
            offset, is_repeat, ..
        }: Receipt,
    ) -> u64 {
        self.acknowledged.update(|it| it + 1);
        if let Some(next) = self.next.get() {
            self.repeats
                .update(|count| count + u64::from(is_repeat.unwrap_or(offset < next)));
            self.next.set(Some(next.max(offset.saturating_add(1))));
        }
        offset
    }
}

impl PubArgs {
    fn value(&self, line: &str, publisher: &Publisher<Value>) -> Result<Value, Failure> {
        json::check_size(line, MAX_ITEM_BYTES).map_err(Failure::usage)?;
        let fit = |value: &Value| {
            publisher
                .check(value)
                .map_err(|why| Failure::from(why).to_string())
        };
        let read = json::read(line, self.format.get(), Printer::Plain, fit);
        read.map(|(value, ())| value).map_err(Failure::usage)
    }

    fn item(&self, line: &[u8], publisher: &Publisher<Value>) -> Result<Publish, Failure> {
        let line = input::text_of(line)?;
        input::warn_of_carriage_returns(line.as_bytes());
        let value = self.value(line, publisher)?;
        let of = |path: &Option<String>| path.as_ref().map(|path| field(&value, path)).transpose();
        let (key, id) = (
            of(&self.key_field)?.or(self.key.clone()),
            of(&self.id_field)?.or(self.id.clone()),
        );
        let item = id.into_iter().fold(
            publisher.publish(value).key(key.unwrap_or_default()),
            Publish::id,
        );
        let headers = self.headers.iter();
        let item = headers.fold(item, |item, (name, value)| item.header(name, value));
        let item = match self.delay.get() {
            Some(Delay::After(delay)) => item.after(delay),
            Some(Delay::At(time)) => item.at(time),
            None => item,
        };
        Ok(item.checked()?)
    }

    const fn is_atomic(&self) -> bool {
        self.atomic || self.expect_end.is_some()
    }

    /// Publishes numbered lines up to the first that is refused, and returns their offsets.
    async fn publish(
        &self,
        publisher: &Publisher<Value>,
        lines: &[(Bytes, u64)],
        tally: &Tally,
    ) -> Result<Vec<u64>, Failure> {
        let (mut items, mut outcome, mut offsets) = (Vec::new(), Ok(()), Vec::new());
        let noun = if self.items.is_empty() {
            "line"
        } else {
            "item"
        };
        for (line, number) in lines {
            match self.item(line, publisher) {
                Ok(item) => items.push(item),
                Err(why) => {
                    outcome = Err(Failure::usage(format!("{noun} {number}: {why}")));
                    break;
                }
            }
        }
        if self.is_atomic() {
            outcome?;
            let batch = self
                .expect_end
                .into_iter()
                .fold(publisher.batch(items), Batch::expect_end);
            for receipt in batch.send_with_receipts().await? {
                offsets.push(tally.add(receipt));
            }
            return Ok(offsets);
        }
        let sent: Vec<_> = items.into_iter().map(Publish::send_with_receipt).collect();
        let mut reused = None;
        for (sent, (_, number)) in sent.into_iter().zip(lines) {
            match sent.await {
                // The later items have been sent already, and count if they are stored.
                Err(error @ Error::IdReused { .. }) => {
                    reused.get_or_insert_with(|| Failure::new(format!("{noun} {number}: {error}")));
                }
                receipt => offsets.push(tally.add(receipt?)),
            }
        }
        reused.map_or(outcome, Err).map(|()| offsets)
    }
}

pub(super) async fn run(args: &PubArgs) -> Result<(), Failure> {
    if args.id.is_some() && args.items.len() != 1 {
        return Err(Failure::usage(
            "--id takes one item as an argument; for several, use --id-field",
        ));
    }
    let tally = Tally::default();
    let outcome = args.target.run(async |topic| {
        let publisher = topic.publisher();
        crate::session::searching(publisher.online(), "waiting for the servers").await?;
        if args.id.is_some() || args.id_field.is_some() {
            tally.next.set(Some(topic.status().await?.next));
        }
        if !args.items.is_empty() {
            let items: Vec<_> = args
                .items
                .iter()
                .cloned()
                .map(Bytes::from)
                .zip(1..)
                .collect();
            let offsets = args.publish(&publisher, &items, &tally).await?;
            return Ok(offsets
                .iter()
                .try_for_each(|offset| writeln!(io::stdout(), "{offset}"))?);
        }
        input::prompt("one item per line");
        let (mut input, mut numbers) = (input::read(io::stdin(), Framing::Lines)?, 1..);
        let (mut held, mut held_bytes) = (Vec::new(), 0);
        while let Some(lines) = input.recv().await {
            let mut lines = lines?;
            // A pipe gives little at a time, and each batch waits for a commit.
            let more = core::iter::from_fn(|| input.try_recv().ok())
                .take(4)
                .try_for_each(|more| more.map(|more| lines.extend(more)));
            let lines: Vec<_> = lines
                .into_iter()
                .zip(&mut numbers)
                .filter(|(line, _)| !line.trim_ascii().is_empty())
                .collect();
            if args.is_atomic() {
                held_bytes += lines.iter().map(|(line, _)| line.len()).sum::<usize>();
                held.extend(lines);
                // JSON can be far longer than its encoding, which the library checks.
                if held.len() > MAX_BATCH_ITEMS || held_bytes > 16 * MAX_BATCH_BYTES {
                    return Err(Error::BatchTooLarge.into());
                }
            } else {
                for batch in lines.chunks(BATCH) {
                    args.publish(&publisher, batch, &tally).await?;
                }
            }
            more?;
        }
        if args.is_atomic() {
            args.publish(&publisher, &held, &tally).await?;
        }
        Ok(())
    });
    let outcome = outcome.await;
    if args.items.is_empty() || outcome.is_err() && tally.acknowledged.get() > 0 {
        say!("items acknowledged: {}", tally.acknowledged.get());
    }
    if let repeats @ 1.. = tally.repeats.get() {
        say!("items that repeat an id, and were not stored again: {repeats}");
    }
    outcome
}
