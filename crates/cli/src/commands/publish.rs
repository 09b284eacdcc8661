//! `mosaik pub`: publishes standard input on a stream.

use {
    crate::{
        args::{NetworkArgs, TimeoutArgs, parse_time},
        failure::Failure,
        io::{
            input::{self, Framing},
            item::{self, Frame, Line},
            opaque::Announcer,
            units,
        },
        names,
        session::{self, interrupted, report_peers, say},
    },
    bytes::Bytes,
    clap::Args,
    core::{
        cell::Cell,
        fmt::{self, Display},
        num::NonZeroUsize,
        time::Duration,
    },
    futures::SinkExt,
    mosaik::{
        Datum, Network, StreamId, futures,
        streams::{Producer, producer::Error, status::ChannelInfo},
    },
    std::io,
    tokio::sync::mpsc,
};

/// The maximum number of items that a subscriber may leave unacknowledged. While one
/// subscriber reconnects, the other subscribers can therefore get at most this far ahead.
/// The producer also limits the total size of these items.
const BUFFER: usize = 100_000;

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
the lines of a stream as `String`.";

#[derive(Debug, Args)]
pub(crate) struct PubArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    /// The stream's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) stream: String,
    /// Send frames of this many bytes instead of lines.
    #[arg(
        long,
        value_name = "BYTES",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "65536",
        value_parser = parse_frame
    )]
    pub(crate) frames: Option<usize>,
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
    const MAX: usize = 16 << 20;
    let bytes: NonZeroUsize = text.parse().map_err(|error| format!("{error}"))?;
    if bytes.get() > MAX {
        Err(format!("at most {MAX}"))
    } else {
        Ok(bytes.get())
    }
}

/// Publishes standard input, then waits until all subscribers have received it.
pub(crate) async fn run(args: PubArgs) -> Result<(), Failure> {
    session::warn_odd_names([args.stream.as_str()]);
    let network = args.network.join().await?;
    let publishing = async {
        match args.frames {
            Some(bytes) => publish(&network, &args, Framing::Frames(bytes), Frame).await,
            None => publish(&network, &args, Framing::Lines, Line::new).await,
        }
    };
    let outcome = tokio::select! {
        outcome = publishing => outcome,
        () = report_peers(&network) => Ok(()),
    };
    network.close().await;
    outcome
}

async fn publish<I: Datum>(
    network: &Network,
    args: &PubArgs,
    framing: Framing,
    item: fn(Bytes) -> I,
) -> Result<(), Failure> {
    // Unless `--wait` is 0, pause the input while there is no subscriber, so that no item is lost.
    let required = args.wait.min(1);
    let mut producer = network
        .streams()
        .producer::<I>()
        .with_stream_id(StreamId::from(args.stream.as_str()))
        .disconnect_lagging(false)
        .with_resume_window(args.resume_window)
        .with_buffer_size(BUFFER)
        .with_history(args.history)
        .online_when(move |conditions| conditions.minimum_of(required))
        .build()
        .map_err(|error| Failure::new(error.to_string()))?;
    network.discovery().name_stream(&args.stream);
    say!("publishing as {}", network.local().id());
    let sent = Sent::default();
    let mut announcer = Announcer::new(network, *producer.stream_id());
    let work = async {
        if args.wait > 0 {
            match args.wait {
                1 => say!("waiting for a subscriber"),
                wait => say!("waiting for {wait} subscribers"),
            }
            let subscribed = producer.when().subscribed().minimum_of(args.wait);
            let standstill = || match args.wait {
                1 => "no subscriber connected".to_owned(),
                wait => format!("fewer than {wait} subscribers connected"),
            };
            args.timeout.bound(subscribed, || 0, standstill).await?;
        }
        let batches = input::read(std::io::stdin(), framing)?;
        send(&mut producer, args, batches, item, &sent, &mut announcer).await
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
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
    let standstill = || "not every subscriber received the remaining items".to_owned();
    let finishing = args.timeout.bound(producer.finish(), taken, standstill);
    let slow = "the input has ended; waiting for a subscriber that has not taken everything";
    let delivered = tokio::select! {
        delivered = session::meanwhile(finishing, slow) => delivered?,
        () = interrupted() => return Err(Failure::interrupted()),
    };
    say!("published {sent}");
    delivered.map_err(|undelivered| Failure::lost(undelivered.to_string()))?;
    Ok(())
}

#[derive(Default)]
struct Sent {
    items: Cell<u64>,
    bytes: Cell<u64>,
}

impl Display for Sent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items = match self.items.get() {
            1 => "1 item".to_owned(),
            items => format!("{} items", units::count(items)),
        };
        write!(f, "{items}, {}", units::bytes(self.bytes.get() as f64))
    }
}

async fn send<I: Datum>(
    producer: &mut Producer<I>,
    args: &PubArgs,
    mut batches: mpsc::Receiver<io::Result<Vec<Bytes>>>,
    item: fn(Bytes) -> I,
    sent: &Sent,
    announcer: &mut Announcer<'_>,
) -> Result<(), Failure> {
    while let Some(batch) = batches.recv().await {
        let batch = batch?;
        let sending = async {
            for bytes in batch {
                let size = bytes.len() as u64;
                producer.feed(item(bytes)).await?;
                sent.items.set(sent.items.get() + 1);
                sent.bytes.set(sent.bytes.get() + size);
            }
            Ok::<(), Error<I>>(())
        };
        let standstill = || "no subscriber accepted an item".to_owned();
        let progress = || sent.items.get();
        let sending = args.timeout.bound(sending, progress, standstill).await?;
        sending.map_err(|error| Failure::new(error.to_string()))?;
        announcer.update(item::opaque_lines());
    }
    Ok(())
}
