//! `mosaik topic sub`.

use {
    super::{FilterArgs, Target, Topic, parse},
    crate::{
        commands::{subscribe::parse_criteria, work::timestamp},
        failure::Failure,
        io::{
            output::{self, Output},
            shown::escape_controls,
        },
        session::{complain, interrupted, searching},
    },
    bytes::Bytes,
    chrono::{DateTime, SecondsFormat},
    clap::Args,
    core::cell::Cell,
    mosaik::{
        Criteria,
        dynamic::Value,
        futures::FutureExt,
        topics::{Error, Item, Start},
    },
    serde_json::json,
    std::{num::NonZeroU64, time::SystemTime},
};

const BATCH_BYTES: usize = 256 << 10;

#[derive(Debug, Args)]
pub(crate) struct ReadArgs {
    #[command(flatten)]
    target: Target,
    /// Where to start: first, now, an offset, an age such as 2h, or a time such as 2026-01-31T08:00:00Z
    #[arg(long, value_name = "START", default_value = "first", value_parser = parse::start)]
    from: Start,
    /// Exit after this many items.
    #[arg(long, value_name = "N")]
    count: Option<NonZeroU64>,
    /// Exit after the items that the topic has now, instead of waiting for more.
    #[arg(long)]
    until_end: bool,
    #[command(flatten)]
    filter: FilterArgs,
    /// Print only the items that match this selection. See `mosaik sub --help` for the syntax.
    #[arg(long = "where", value_name = "SELECTION", value_parser = parse_criteria)]
    criteria: Option<Criteria>,
    /// Print every item as JSON, even if it is text. Text with control characters always is.
    #[arg(long)]
    json: bool,
    /// Print JSON objects with the item's offset, time, key and value, and any headers, due time and origin of a dead letter. A binary key is also in `key_hex`.
    #[arg(long)]
    details: bool,
}

impl ReadArgs {
    fn line(&self, item: &Item<Value>) -> String {
        match item.value() {
            value if self.details => {
                let since = item
                    .time()
                    .duration_since(SystemTime::UNIX_EPOCH)
                    .unwrap_or_default();
                let time = DateTime::from_timestamp_millis(since.as_millis() as i64)
                    .map(|it| it.to_rfc3339_opts(SecondsFormat::Millis, true));
                let (offset, time, key) = (
                    item.offset(),
                    json!(time),
                    json!(String::from_utf8_lossy(item.key())),
                );
                let exact_key = super::binary_key(item.key())
                    .map_or_default(|hex| format!(r#","key_hex":"{hex}""#));
                let origin = item
                    .dead_letter()
                    .map_or_default(|letter| format!(r#","dead_letter":{}"#, json!(letter)));
                let headers = Item::headers(item).next().map(|_| super::headers(item));
                let headers = headers.map_or_default(|headers| format!(r#","headers":{headers}"#));
                let due =
                    Item::due(item).map_or_default(|due| format!(r#","due":"{}""#, timestamp(due)));
                escape_controls(&format!(
                    r#"{{"offset":{offset},"time":{time},"key":{key}{exact_key},"value":{}{headers}{due}{origin}}}"#,
                    value.to_json()
                ))
            }
            Value::Text(text)
                if !self.json && !text.contains(|it: char| it.is_control() && it != '\t') =>
            {
                text.clone()
            }
            value => value.to_json(),
        }
    }

    async fn copy(
        &self,
        topic: &Topic,
        output: &Output,
        skipped: &Cell<u64>,
    ) -> Result<(), Failure> {
        let mut reader = self
            .filter
            .reader(topic.reader(self.from))
            .with_criteria(self.criteria.clone().unwrap_or_default());
        if self.until_end {
            reader = reader.until_end();
        }
        let (timeout, standstill) = (&self.target.client.timeout, "no item was received");
        let waiting = "waiting for the servers, or for the topic to be created";
        let online = searching(reader.online(), waiting);
        timeout.bound(online, || 0, standstill).await??;
        let (mut left, mut text) = (self.count.map_or(u64::MAX, u64::from), String::new());
        let outcome = loop {
            if left == 0 {
                break Ok(());
            }
            let next = if text.len() < BATCH_BYTES
                && let Some(next) = reader.next().now_or_never()
            {
                next
            } else {
                output
                    .put(vec![Bytes::from(core::mem::take(&mut text))])
                    .await;
                timeout.bound(reader.next(), || 0, standstill).await?
            };
            match next {
                Ok(Some(item)) => (text, left) = (text + &self.line(&item) + "\n", left - 1),
                Ok(None) => break Ok(()),
                Err(error) => {
                    let count = match error {
                        // After a restore, the number is unknown.
                        Error::Gap { missed, .. } => missed.max(1),
                        Error::Unreadable { .. } => 1,
                        _ => break Err(error.into()),
                    };
                    skipped.set(skipped.get().saturating_add(count));
                    complain(format_args!("{}", Failure::from(error)));
                }
            }
        };
        // `finish` reports a failure to write.
        output.put(vec![text.into()]).await;
        outcome
    }
}

pub(super) async fn run(args: &ReadArgs) -> Result<(), Failure> {
    let (output, skipped) = (Output::to(std::io::stdout())?, Cell::new(0));
    let is_endless = args.count.is_none() && !args.until_end;
    let outcome = args.target.open(async |topic| {
        tokio::select! {
            outcome = args.copy(&topic, &output, &skipped) => outcome,
            () = output::reader_left() => Ok(()),
            () = output.failed() => Ok(()),
            () = interrupted() => is_endless.ok_or_else(Failure::interrupted),
        }
    });
    let outcome = outcome.await;
    output.finish_unless_interrupted().await?;
    match skipped.get() {
        0 => outcome,
        count => outcome.and(Err(Failure::lost(format!(
            "items missing from the output: {count}"
        )))),
    }
}
