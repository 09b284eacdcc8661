//! `mosaik pub`: publishes standard input on a stream.

use {
    crate::{
        admission::StreamTickets,
        args::{NetworkArgs, TimeoutArgs, parse_time},
        failure::Failure,
        io::{
            input::{self, Framing},
            item::{self, Frame, Line, LineOrValue},
            json::{self, TypeArgs},
            numbers,
            opaque::Announcer,
            units,
        },
        names, reach,
        session::{self, complain, interrupted, report_peers, say},
    },
    bytes::Bytes,
    clap::Args,
    core::{
        cell::Cell,
        fmt::{self, Display},
        time::Duration,
    },
    futures::SinkExt,
    mosaik::{
        Datum, Network,
        dynamic::{Node, Shape, Value},
        futures,
        streams::{
            Producer,
            producer::{Builder, Error},
            status::ChannelInfo,
        },
    },
    std::{io, sync::Arc},
    tokio::sync::mpsc,
};

/// The maximum number of items that a subscriber may leave unacknowledged. While one
/// subscriber reconnects, the other subscribers can therefore get at most this far ahead.
/// The producer also limits the total size of these items.
const BUFFER: usize = 100_000;

/// A program whose type is self-describing passes the type check, and leaves at the first text.
const JSON_AS_TEXT: &str = "a subscriber left early; if it is a program that could not decode the \
     lines as text, pass --json";

pub(crate) const HELP: &str = "\
Everyone who subscribed before the start receives all items from the first one on. The slowest
subscriber sets the pace, so a connected subscriber loses nothing. At the end of the input,
`mosaik pub` waits until every subscriber has received everything, and exits.

A subscriber that is suspended or loses its connection resumes where it stopped. It may hold up the
publisher for 10 seconds (--resume-window). After that it loses items, and both sides report the
loss. While no subscriber is connected, the input pauses and the time does not count, so an only
subscriber can be away for any length of time. The time does count with --wait 0, and after the end
of the input, unless the only subscriber is suspended on the same Linux machine.
`mosaik sub --until-end` gives up on a publisher that it cannot reach for 10 seconds.
A subscriber that is killed and started again is a new one. It does not get the items that were on
their way to the old process, and the publisher reports them as lost.

An item is the text of a line without its line ending. Windows line endings, byte-order marks and
UTF-16 with a byte-order mark are recognised. --frames sends any input byte for byte. Programs read
the lines of a stream as `String`.

If the first subscriber is a program that reads another type, such as a struct, each line must be JSON
that fits this type, and is sent as a value of it. --json and --type make lines JSON whoever subscribes
first. Blank lines are then skipped. A line that does not fit is reported and left out, and the exit
code is 1. A program that reads `serde_json::Value` or an untagged or internally tagged enum cannot be
told from `mosaik sub`, and needs --json.";

#[derive(Debug, Args)]
pub(crate) struct PubArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    /// The stream's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) stream: String,
    /// Send frames of this size, such as 1400 or 64KiB, instead of lines.
    #[arg(
        long,
        value_name = "SIZE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "65536",
        value_parser = parse_frame,
        conflicts_with_all = ["json", "shape"]
    )]
    pub(crate) frames: Option<usize>,
    #[command(flatten)]
    pub(crate) tickets: StreamTickets,
    #[command(flatten)]
    pub(crate) typing: TypeArgs,
    /// Start once there are this many subscribers. With 0, items are lost while nobody subscribes.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) wait: usize,
    /// Keep this many recent items for subscribers that use `--where 'last N'`.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) history: usize,
    /// How long a subscriber that is away may hold up the others before it loses items: `90s`, `1h`.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_time)]
    pub(crate) resume_window: Duration,
}

fn parse_frame(text: &str) -> Result<usize, String> {
    const MAX: u64 = 16 << 20;
    match super::topic::parse::size(text)? {
        bytes @ 1..=MAX => Ok(bytes as usize),
        _ => Err(format!("at least 1 byte, and at most {MAX}")),
    }
}

/// Publishes standard input, then waits until all subscribers have received it.
pub(crate) async fn run(args: PubArgs) -> Result<(), Failure> {
    args.tickets.services.check(&args.network)?;
    session::warn_odd_names([args.stream.as_str()]);
    let network = args.network.join().await?;
    let publishing = publish_as_asked(&network, &args);
    let outcome = tokio::select! {
        outcome = publishing => outcome,
        () = report_peers(&network) => Ok(()),
    };
    network.close().await;
    outcome
}

/// Chooses the item type.
async fn publish_as_asked(network: &Network, args: &PubArgs) -> Result<(), Failure> {
    let streams = network.streams();
    let TypeArgs { json, shape } = &args.typing;
    if args.frames.is_some() {
        let frame = |_: &_, bytes| Ok(Some(Frame(bytes)));
        return publish(network, args, streams.producer(), frame).await;
    }
    if *json || shape.as_ref().is_some_and(|shape| !json::is_text(shape)) {
        let builder = match shape {
            Some(shape) => streams.producer::<Value>().with_shape(Arc::clone(shape)),
            None => streams.producer::<Value>().with_shape_of_consumers(),
        };
        let value = |producer: &_, line: Bytes| value_of(producer, &line, *json);
        return publish(network, args, builder, value).await;
    }
    let mut builder = streams.producer::<LineOrValue>();
    // With `--wait 0`, the first lines could not wait for a subscriber to decide.
    if shape.is_none() && args.wait > 0 {
        builder = builder.learn_shape();
    }
    let item = |producer: &Producer<LineOrValue>, line: Bytes| {
        if producer.shape().is_none_or(|shape| json::is_text(shape)) {
            return Ok(Some(LineOrValue::Line(Line::new(line))));
        }
        Ok(value_of(producer, &line, false)?.map(LineOrValue::Value))
    };
    publish(network, args, builder, item).await
}

/// Converts a line to a value of the producer's type. Returns `None` for a blank line.
fn value_of<I: Datum>(
    producer: &Producer<I>,
    line: &[u8],
    is_strict: bool,
) -> Result<Option<Value>, String> {
    let line = core::str::from_utf8(line).map_err(|_| "the line is not valid UTF-8")?;
    if line.trim().is_empty() {
        return Ok(None);
    }
    let is_definite = |shape: &&Arc<Shape>| shape.nodes()[0] != Node::Any;
    if let Some(shape) = producer.shape().filter(is_definite) {
        return json::parse(line, shape, is_strict).map(Some);
    }
    let value = Value::from_json(line).map_err(|why| why.to_string())?;
    if !is_strict && let Some(number) = json::Printer::Json.respelled(line) {
        return Err(json::would_change(number));
    }
    // The stream has no type, but a program that subscribed later must still be able to read it.
    let Some(shape) = producer.consumer_shape().borrow().clone() else {
        return numbers::check_untyped(line).map(|()| Some(value));
    };
    numbers::check(line, |probe| shape.fit(probe).is_ok())?;
    let bytes = shape.encode_value(&value).map_err(|why| why.to_string())?;
    shape
        .decode(&bytes)
        .map(Some)
        .map_err(|why| why.to_string())
}

/// Names the flags that help, once a subscriber cannot read the items. Never resolves.
async fn explain_mismatch<I: Datum>(producer: Producer<I>) {
    let mut wanted = producer.consumer_shape();
    let is_unable = |wanted: &Option<Arc<Shape>>| {
        let shapes = wanted.as_ref().zip(producer.shape());
        shapes.is_some_and(|(wanted, offered)| wanted.reads(offered).is_err())
    };
    let unable = wanted
        .wait_for(is_unable)
        .await
        .ok()
        .and_then(|shape| shape.clone());
    if let Some((shape, offered)) = unable.zip(producer.shape()) {
        say!(
            "a subscriber cannot read {offered}, which is being published; to publish its type, \
             pass --json or --type '{}'",
            shape.to_text().replace('\'', "\\u0027")
        );
    }
    std::future::pending::<()>().await;
}

/// Converts a line or frame to an item, or to `None` to skip it. An error refuses the line.
trait Convert<I: Datum>: Fn(&Producer<I>, Bytes) -> Result<Option<I>, String> {}
impl<I: Datum, F: Fn(&Producer<I>, Bytes) -> Result<Option<I>, String>> Convert<I> for F {}

async fn publish<I: Datum>(
    network: &Network,
    args: &PubArgs,
    mut builder: Builder<'_, I>,
    item: impl Convert<I>,
) -> Result<(), Failure> {
    // Unless `--wait` is 0, pause the input while there is no subscriber, so that no item is lost.
    let required = args.wait.min(1);
    for name in args.tickets.services.names() {
        builder = builder.require_service(name);
    }
    for validator in args.tickets.validators() {
        builder = builder.require_ticket(validator);
    }
    let mut producer = builder
        .with_stream_id(args.stream.as_str())
        .with_resume_window(args.resume_window)
        .with_buffer_size(BUFFER)
        .with_history(args.history)
        .online_when(move |conditions| conditions.minimum_of(required))
        .build()
        .map_err(Failure::new)?;
    network.discovery().name_stream(&args.stream);
    say!("publishing as {}", network.local().id());
    let sent = Sent::default();
    let mut announcer = Announcer::new(network, *producer.stream_id());
    let watched = producer.clone();
    let work = async {
        if args.wait > 0 {
            match args.wait {
                1 => say!("waiting for a subscriber"),
                wait => say!("waiting for {wait} subscribers"),
            }
            let subscribed = producer.when().subscribed().minimum_of(args.wait);
            let standstill = match args.wait {
                1 => "no subscriber connected".to_owned(),
                wait => format!("fewer than {wait} subscribers connected"),
            };
            args.timeout.bound(subscribed, || 0, &standstill).await?;
        }
        let framing = args.frames.map_or(Framing::Lines, Framing::Frames);
        if let Some(shape) = producer.shape().filter(|shape| !json::takes_text(shape)) {
            say!("publishing JSON lines as {shape}");
        }
        let batches = input::read(std::io::stdin(), framing)?;
        send(&mut producer, args, batches, item, &sent, &mut announcer).await
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = explain_mismatch(watched) => Ok(()),
        () = reach::explain_solitude(), if args.wait > 0 => Ok(()),
        () = interrupted() => Err(Failure::interrupted()),
    };
    if let Err(failure) = outcome {
        // Mark the stream as incomplete, so that subscribers do not mistake it for the whole input.
        producer.end_early();
        return Err(failure);
    }
    announcer
        .finish(item::opaque_lines(), producer.consumers())
        .await;
    let subscribers: Vec<ChannelInfo> = producer.consumers().collect();
    let taken = || {
        subscribers
            .iter()
            .map(|one| one.stats().datums() as u64)
            .sum()
    };
    let standstill = "not every subscriber received the remaining items";
    let finishing = args.timeout.bound(producer.finish(), taken, standstill);
    let slow = "the input has ended; waiting for a subscriber that has not taken everything";
    let delivered = tokio::select! {
        delivered = session::meanwhile(finishing, slow) => delivered?,
        () = interrupted() => return Err(Failure::interrupted()),
    };
    say!("published {sent}");
    let has_left = delivered.map_or(true, |delivered| delivered.left > 0);
    if has_left && sent.has_json_as_text.get() {
        say!("{JSON_AS_TEXT}");
    }
    delivered.map_err(Failure::lost)?;
    match sent.refused.get() {
        0 => Ok(()),
        1 => Err(Failure::new("1 line was refused")),
        lines => Err(Failure::new(format!("{lines} lines were refused"))),
    }
}

#[derive(Default)]
struct Sent {
    items: Cell<u64>,
    bytes: Cell<u64>,
    /// The number of lines that did not fit the stream's type.
    refused: Cell<u64>,
    /// Whether the first line looked like a JSON object and was sent as text.
    has_json_as_text: Cell<bool>,
}

impl Display for Sent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items = units::counted(self.items.get() as usize, "item");
        write!(f, "{items}, {}", units::bytes(self.bytes.get() as f64))
    }
}

async fn send<I: Datum>(
    producer: &mut Producer<I>,
    args: &PubArgs,
    mut batches: mpsc::Receiver<io::Result<Vec<Bytes>>>,
    item: impl Convert<I>,
    sent: &Sent,
    announcer: &mut Announcer<'_>,
) -> Result<(), Failure> {
    let mut line = 0_u64;
    while let Some(batch) = batches.recv().await {
        let batch = batch.map_err(input::advise_frames)?;
        let sending = async {
            for bytes in batch {
                let size = bytes.len() as u64;
                line += 1;
                if line == 1 && bytes.starts_with(b"{") {
                    let is_text = producer.shape().is_none_or(|shape| json::is_text(shape));
                    sent.has_json_as_text.set(is_text);
                }
                match item(producer, bytes) {
                    Ok(Some(item)) => producer.feed(item).await?,
                    Ok(None) => continue,
                    Err(why) => {
                        complain(format_args!("line {line}: {why}"));
                        sent.refused.set(sent.refused.get() + 1);
                        continue;
                    }
                }
                sent.items.set(sent.items.get() + 1);
                sent.bytes.set(sent.bytes.get() + size);
            }
            Ok::<(), Error<I>>(())
        };
        let standstill = "no subscriber accepted an item";
        let progress = || sent.items.get();
        let sending = args.timeout.bound(sending, progress, standstill).await?;
        sending.map_err(Failure::new)?;
        announcer.update(item::opaque_lines());
    }
    Ok(())
}
