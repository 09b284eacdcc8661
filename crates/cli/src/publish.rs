//! `mosaik pub`: standard input to a stream.

use {
    super::{
        args::PubArgs,
        failure::Failure,
        input::{self, Framing},
        item::{self, Frame, Line},
        opaque::Announcer,
        session::{self, interrupted, say, report_peers},
        units,
    },
    bytes::Bytes,
    core::{
        cell::Cell,
        fmt::{self, Display},
    },
    futures::SinkExt,
    mosaik::{
        Datum, Network, StreamId, futures,
        streams::{Producer, producer::Error, status::ChannelInfo},
    },
    std::io,
    tokio::sync::mpsc,
};

/// The maximum number of unacknowledged items, subject to the library's byte limit. Other
/// subscribers can get this far ahead of one that is reconnecting.
const BUFFER: usize = 100_000;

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
    // With a subscriber required, a moment without one pauses the input instead of losing it.
    let required = args.wait.min(1);
    let mut producer = network
        .streams()
        .producer::<I>()
        .with_stream_id(StreamId::from(args.stream.as_str()))
        .disconnect_lagging(false)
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
                1 => "no subscriber came".to_owned(),
                wait => format!("fewer than {wait} subscribers came"),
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

/// How much was sent.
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

/// Sends the whole input.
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
