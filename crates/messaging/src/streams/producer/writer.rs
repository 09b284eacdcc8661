//! Writes one subscription's items from the queue to its sub-stream, in batches.

use {
    super::{
        absence::Missed,
        admission::Admission,
        shared::{Next, STALL_TIMEOUT, Subscription},
    },
    crate::streams::{
        frame::{self, Control, Frame, Parsed, Reset},
        report::{FULL_WRITE_BYTES, Reported, SmallWrites},
        status::Stats,
    },
    bytes::{Bytes, BytesMut},
    core::{future::poll_fn, sync::atomic::Ordering, time::Duration},
    iroh::endpoint::{ApplicationClose, ConnectionError, VarInt},
    mosaik_peers::transport::{
        close::{
            DifferentType, GracefulShutdown, NotAllowed, Reason, Success, TooSlow, UnexpectedClose,
        },
        links::{LinkUse, RecvStream, SendStream},
    },
    mosaik_primitives::shape::Shape,
    std::time::Instant,
};

/// Approximate maximum size of one write. Items are never split.
const WRITE_BYTES: usize = 256 << 10;
/// How long to wait for a consumer's last progress report after it has stopped reading.
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// The producer closed, and the consumer has everything.
    Drained,
    Disconnect(Reason),
    Left,
    Lost,
    /// The consumer resumed on a new subscription.
    Replaced,
}

impl Ended {
    /// Returns whether the consumer may reconnect and resume.
    pub(super) const fn may_return(self) -> bool {
        matches!(self, Self::Disconnect(_) | Self::Lost)
    }
}

/// Writes until the subscription ends, keeping the link open.
pub(super) async fn run(
    subscription: &Subscription,
    stats: &Stats,
    mut admission: Admission,
    mut send: SendStream,
    mut recv: RecvStream,
    link: LinkUse,
    nested: Option<&Shape>,
) -> Ended {
    let reported = Reported::default();
    let listening = async {
        let on_report = |items| {
            subscription.writer_state.on_report();
            subscription.shared.confirm(subscription.id, items);
        };
        reported.listen(&mut recv, on_report).await;
        // The consumer will send no more reports. Never resolve, so that one of the other futures
        // in the `select!` below decides how the subscription ended.
        core::future::pending::<Ended>().await
    };
    let stopped = send.stopped();
    let stopped = async {
        match stopped.await {
            // The final report shows whether the consumer got everything or left early.
            Ok(_) => {
                let mut reports = reported.updates();
                let last = reports.wait_for(|ended| *ended);
                // On a timeout, unconfirmed items count as not received.
                let _ = tokio::time::timeout(FINAL_REPORT_TIMEOUT, last).await;
                let Subscription { shared, id, .. } = subscription;
                if shared.is_closed() && shared.outstanding(*id) == 0 {
                    Ended::Drained
                } else {
                    Ended::Left
                }
            }
            Err(_) => lost(&link),
        }
    };
    // Poll `disconnect` first, so that a consumer that loses admission gets no queued items.
    let ended = tokio::select! {
        biased;
        ended = disconnect(subscription) => ended,
        () = link.expelled() => Ended::Disconnect(NotAllowed::REASON),
        ended = serve(subscription, stats, &mut send, &reported, &link, nested) => ended,
        ended = listening => ended,
        ended = stopped => ended,
        ended = stuck(subscription) => ended,
        () = admission.expired() => Ended::Disconnect(NotAllowed::REASON),
    };
    if let Ended::Disconnect(reason) = ended {
        subscription.shared.meter.rejected.increment(1);
        let end = subscription.shared.end(subscription.id);
        let code = Reset::new(reason.code, end).to_code();
        let code = VarInt::from_u64(code).expect("a reset has 62 bits");
        // Fails only when the stream has ended already.
        let _ = send.reset(code);
    }
    ended
}

/// Returns how the closing of its connection ends a subscription: `Lost`, unless either side
/// closed it on purpose.
fn lost(link: &LinkUse) -> Ended {
    let is_deliberate = |close: &ApplicationClose| UnexpectedClose != *close;
    match link.connection().close_reason() {
        Some(ConnectionError::ApplicationClosed(close)) if is_deliberate(&close) => Ended::Left,
        _ if link.is_expelled() => Ended::Disconnect(NotAllowed::REASON),
        _ => Ended::Lost,
    }
}

/// Resolves when the producer ends the subscription, even during a write.
async fn disconnect(subscription: &Subscription) -> Ended {
    loop {
        subscription.writer_state.interrupt.notified().await;
        if let Some(ended) = subscription.shared.ended_by_producer(subscription.id) {
            return ended;
        }
    }
}

/// Resolves when a consumer stops reading after the producer has closed. If `disconnect_lagging` is
/// off, the check only begins once the network is shutting down.
async fn stuck(subscription: &Subscription) -> Ended {
    const CHECK_INTERVAL: Duration = Duration::from_millis(500);
    let Subscription {
        shared,
        writer_state,
        ..
    } = subscription;
    shared.closed().await;
    if !shared.config.disconnect_lagging {
        // Cannot fail: `shared` owns the sender.
        let _ = shared
            .shutting_down
            .subscribe()
            .wait_for(|shutting_down| *shutting_down)
            .await;
    }
    let mut last = (writer_state.activity(), Instant::now());
    while last.1.elapsed() < STALL_TIMEOUT {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let activity = writer_state.activity();
        if activity != last.0 {
            last = (activity, Instant::now());
        }
    }
    Ended::Disconnect(TooSlow::REASON)
}

/// Writes items until the producer closes, then writes the end frame.
async fn serve(
    subscription: &Subscription,
    stats: &Stats,
    send: &mut SendStream,
    reported: &Reported,
    link: &LinkUse,
    nested: Option<&Shape>,
) -> Ended {
    let Some(ended) = write(subscription, stats, send, reported, nested).await else {
        // The consumer stopped reading. Stay pending: `run` notices this too and finds out why.
        return core::future::pending().await;
    };
    if ended != Ended::Drained {
        return ended;
    }
    let ends_early = subscription.shared.ends_early.load(Ordering::Acquire);
    let reason = if ends_early {
        GracefulShutdown::REASON
    } else {
        Success::REASON
    };
    let end = Control::End(reason.code).encode().freeze();
    if send.write_chunk(end).await.is_ok() && send.finish().is_ok() {
        let mut reports = reported.updates();
        // Wait for the consumer to stop sending progress reports, as it does after the last item.
        if reports.wait_for(|ended| *ended).await.is_ok()
            && subscription.shared.outstanding(subscription.id) == 0
        {
            return match link.connection().close_reason() {
                Some(_) if lost(link) == Ended::Lost => Ended::Lost,
                _ => Ended::Drained,
            };
        }
    }
    core::future::pending().await
}

/// Encodes the frames that tell the consumer how many items it missed.
fn announcement(missed: Missed) -> Bytes {
    let mut frames = BytesMut::new();
    match missed {
        Missed::Uncounted => frames = Control::Missed(0).encode(),
        Missed::Counted(mut left) => {
            while left > 0 {
                let count = u32::try_from(left).unwrap_or(u32::MAX);
                frames.extend_from_slice(&Control::Missed(count).encode());
                left -= u64::from(count);
            }
        }
    }
    frames.freeze()
}

/// Converts the items in `frames` to a form of their type with nested unions.
fn nest(form: &Shape, frames: &Bytes) -> Option<Bytes> {
    let (mut rest, mut all, mut one) = (&frames[..], BytesMut::new(), BytesMut::new());
    while let Parsed::Frame(frame, len) = frame::parse(rest, usize::MAX).ok()? {
        if let Frame::Item(item) = frame {
            frame::begin_item(&mut one);
            one.extend_from_slice(&form.nest(frames.slice_ref(item)).ok()?);
            let start = frame::finish_item(&mut one);
            all.extend_from_slice(&one[start..]);
        } else {
            all.extend_from_slice(&rest[..len]);
        }
        rest = &rest[len..];
    }
    rest.is_empty().then(|| all.freeze())
}

/// Writes items until the subscription ends. Returns `None` if the consumer stopped reading.
async fn write(
    subscription: &Subscription,
    stats: &Stats,
    send: &mut SendStream,
    reported: &Reported,
    nested: Option<&Shape>,
) -> Option<Ended> {
    let Subscription {
        shared, id, missed, ..
    } = subscription;
    let announcement = announcement(*missed);
    if !announcement.is_empty() {
        send.write_chunk(announcement).await.ok()?;
    }
    let mut chunks: Vec<Bytes> = Vec::new();
    let mut small = SmallWrites::default();
    let mut reports = reported.updates();
    loop {
        let waits = small.are_too_many(reported);
        let min_bytes = if waits { FULL_WRITE_BYTES } else { 1 };
        let next = tokio::select! {
            biased;
            next = poll_fn(|cx| shared.poll_next(*id, min_bytes, WRITE_BYTES, &mut chunks, cx)) => next,
            Ok(()) = reports.changed(), if waits => continue,
        };
        let batch = match next {
            Next::Batch(batch) => batch,
            Next::Disconnect(reason) => return Some(Ended::Disconnect(reason)),
            Next::Drained => return Some(Ended::Drained),
            Next::Replaced => return Some(Ended::Replaced),
        };
        if let Some(form) = nested {
            match nest(form, &chunks.concat().into()) {
                Some(frames) => chunks = vec![frames],
                None => return Some(Ended::Disconnect(DifferentType::REASON)),
            }
        }
        let mut rest = chunks.as_mut_slice();
        while !rest.is_empty() {
            let bytes = send.write_many_chunks(&mut rest).await.ok()?;
            subscription.writer_state.wrote(bytes);
        }
        chunks.clear();
        small.wrote(batch.items(), batch.bytes);
        shared.taken(*id, &batch);
        let (items, bytes) = (batch.items(), batch.payload as u64);
        stats.add(items as usize, batch.payload);
        shared.meter.items.increment(items);
        shared.meter.bytes.increment(bytes);
        shared.meter.all_items.increment(items);
        shared.meter.all_bytes.increment(bytes);
    }
}
