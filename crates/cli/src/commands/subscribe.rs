//! `mosaik sub`: writes the items of a stream to standard output.

use {
    crate::{
        admission::{StreamTickets, refusal},
        args::{NetworkArgs, TimeoutArgs},
        failure::Failure,
        io::{
            opaque::Listener,
            output::{self, Output},
            shown::Shown,
            units,
        },
        names, reach,
        session::{self, interrupted, report_peers, say, warn},
    },
    bytes::Bytes,
    clap::Args,
    mosaik::{
        Criteria, Network, StreamId,
        futures::StreamExt,
        gateway::Rejection,
        streams::{
            Consumer,
            consumer::{Builder, ConsumerEvent, Events, Source, SourceState},
        },
    },
    std::num::NonZeroU64,
};

/// The approximate size limit of one output batch.
const BATCH_BYTES: usize = 256 << 10;

pub(crate) const HELP: &str = "\
Published lines are written as lines, and frames byte for byte. If a program publishes the stream,
text items are written as lines, byte items unchanged, and all other items as one line of JSON each.

Selection, for lines that are JSON:
  --where 'celsius > 30 and site in [\"oslo\", \"rome\"]'
  --where 'position.altitude >= 1_000 or not (tags has \"test\")'
  --where 'level == \"error\" sample 1/10 last 20'
Comparisons: == != < <= > >= in has; and, or, not, parentheses; `.` is the whole item.
`sample 1/10` selects one item in ten. `last 20` starts with the last 20 matching items that were
published before. The publisher evaluates the selection, so items that are not selected are not
sent.";

#[derive(Debug, Args)]
pub(crate) struct SubArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    #[command(flatten)]
    pub(crate) tickets: StreamTickets,
    /// The stream's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) stream: String,
    /// Exit after this many items.
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<NonZeroU64>,
    /// Exit once every publisher has finished and all their items have arrived. Fails if a
    /// publisher died before it finished.
    #[arg(long)]
    pub(crate) until_end: bool,
    /// Receive only the items that match this selection. See below for the syntax.
    #[arg(long = "where", value_name = "SELECTION", value_parser = parse_criteria)]
    pub(crate) criteria: Option<Criteria>,
    /// Share the stream with the other subscribers of this name, so that each item goes to one of them.
    #[arg(long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) share: Option<String>,
    /// Print every item as JSON, even if it is text.
    #[arg(long)]
    pub(crate) json: bool,
}

pub(super) fn parse_criteria(text: &str) -> Result<Criteria, String> {
    text.parse().map_err(|error| format!("{error:#}"))
}

/// Prints items until `--count` or `--until-end` is met, a gap or a signal arrives, or the output is closed.
pub(crate) async fn run(args: SubArgs) -> Result<(), Failure> {
    args.tickets.services.check(&args.network)?;
    session::warn_odd_names([args.stream.as_str()]);
    let network = args.network.join().await?;
    let outcome = tokio::select! {
        outcome = subscribe(&network, &args) => outcome,
        () = report_peers(&network) => Ok(()),
    };
    network.close().await;
    outcome
}

async fn subscribe(network: &Network, args: &SubArgs) -> Result<(), Failure> {
    let stream = StreamId::from(args.stream.as_str());
    let mut consumer = network
        .streams()
        .consumer::<Shown>()
        .with_stream_id(stream)
        .with_criteria(args.criteria.clone().unwrap_or_default());
    if let Some(name) = args.share.as_deref() {
        consumer = consumer.share(name);
    }
    for name in args.tickets.services.names() {
        consumer = consumer.require_service(name);
    }
    let validators = args.tickets.validators();
    let mut consumer = validators.fold(consumer, Builder::require_ticket).build();
    say!("subscribing as {}", network.local().id());
    let mut opaque = Listener::new(network, stream);
    let has_tickets = !args.network.admission.ticket_files().is_empty();
    let refusals = report_refusals(consumer.events(), has_tickets);
    let output = Output::to(std::io::stdout())?;
    let outcome = tokio::select! {
        outcome = copy(&mut consumer, &output, args) => outcome,
        () = opaque.listen() => Ok(()),
        () = refusals => Ok(()),
        () = reach::explain_missing_publisher(network, stream) => Ok(()),
        () = output::reader_left() => return Ok(()),
        // Writing failed. Just stop here, because finishing the output below returns the error.
        () = output.failed() => Ok(()),
        () = interrupted() => {
            let is_done = args.count.is_none() && !args.until_end;
            is_done.ok_or_else(Failure::interrupted)
        }
    };
    if args.criteria.is_some() {
        opaque.conclude();
    }
    let read_to_the_end = output.finish_unless_interrupted().await?;
    match outcome {
        // A closed pipe, as with `head`, is not an error.
        _ if !read_to_the_end => Ok(()),
        Ok(()) => verdict(&consumer.sources(), args.until_end),
        outcome => outcome,
    }
}

/// Reports publishers that refuse this node, which would otherwise just seem to be silent. Never
/// resolves.
async fn report_refusals(mut events: Events, has_tickets: bool) {
    let mut is_reported = false;
    while let Some(event) = events.next().await {
        match event {
            ConsumerEvent::Connected { .. } => is_reported = false,
            // If this node refuses the publisher, the reason has more text and the library logs it.
            ConsumerEvent::Refused { producer, reason }
                if Rejection::of(&reason.reason) == Rejection::NotAllowed
                    && !core::mem::replace(&mut is_reported, true) =>
            {
                let (publisher, why) = (producer.fmt_short(), refusal(has_tickets));
                warn(format_args!("publisher {publisher} {why}"));
            }
            _ => {}
        }
    }
    std::future::pending::<()>().await;
}

async fn copy(
    consumer: &mut Consumer<Shown>,
    output: &Output,
    args: &SubArgs,
) -> Result<(), Failure> {
    let mut left = args.count.map_or(u64::MAX, u64::from);
    while left > 0 {
        let next = async {
            if args.until_end {
                consumer.recv_until_end().await
            } else {
                consumer.recv().await
            }
        };
        let standstill = "no item was received";
        let Some(first) = args.timeout.bound(next, || 0, standstill).await? else {
            return match consumer.take_gap() {
                Some(gap) => Err(Failure::lost(gap)),
                None if args.until_end => Ok(()),
                None => Err(Failure::new("the subscription ended")),
            };
        };
        let batch = gather(consumer, first.written(args.json), left, args.json);
        left -= batch.len() as u64;
        if !output.put(batch).await {
            return Ok(());
        }
    }
    Ok(())
}

/// Batches `first` with the items that have already arrived, up to `most` in total.
fn gather(consumer: &mut Consumer<Shown>, first: Bytes, most: u64, as_json: bool) -> Vec<Bytes> {
    let mut size = first.len();
    let mut batch = vec![first];
    while size < BATCH_BYTES && (batch.len() as u64) < most {
        let Ok(item) = consumer.try_recv() else {
            break;
        };
        let item = item.written(as_json);
        size += item.len();
        batch.push(item);
    }
    batch
}

/// Fails if items were lost or, with `until_end`, if a publisher's stream is incomplete.
fn verdict(sources: &[Source], until_end: bool) -> Result<(), Failure> {
    let fault = |source: &Source| {
        let publisher = source.producer;
        match source.state {
            _ if source.missed > 0 => {
                let missed = units::count(source.missed);
                Some(format!("{missed} items of {publisher} were lost"))
            }
            _ if !until_end || source.is_whole() => None,
            SourceState::Refused => Some(format!("{publisher} does not serve this node")),
            SourceState::Lost => Some(format!(
                "{publisher} disconnected before the end of its stream: items may be missing"
            )),
            _ => Some(format!("items of {publisher} may be missing")),
        }
    };
    let faults: Vec<String> = sources.iter().filter_map(fault).collect();
    faults
        .is_empty()
        .ok_or_else(|| Failure::lost(faults.join("; ")))
}
