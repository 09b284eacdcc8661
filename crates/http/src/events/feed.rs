//! [`Feed`]: one reading of a source, with its latest events, which any number of a caller's readers share.
//!
//! A feed reads on when its fastest reader has had everything. A reader that falls behind its events gets another feed, and
//! returns to the oldest one as soon as it can. So no reader waits for another.

use {
    super::{Event, Move, Position, RETRY_DELAY, Source},
    crate::{
        caller::Context,
        limits::{Permit, Resource},
        problem::{Kind, Problem},
    },
    bytes::Bytes,
    futures::StreamExt,
    mosaik::Digest,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::{Arc, Weak},
    },
    tokio::sync::{Notify, watch},
    tokio_util::task::AbortOnDropHandle,
};

/// A feed keeps this much, and always the events that it has read last.
const KEPT_BYTES: usize = 128 << 10;
/// The size at which a feed, and a reader, pass on what they have.
const CHUNK_BYTES: usize = 16 << 10;
/// How far a reader may be ahead of a feed that it joins. A quiet or filtered feed has no event at the latest position.
const MAX_LEAD: u64 = 4_096;

#[derive(Default)]
struct Ring {
    /// Each event, with the position before it.
    events: VecDeque<(Option<Position>, Move, Bytes)>,
    /// How many events have left the ring.
    dropped: u64,
    bytes: usize,
    /// The position after all events.
    end: Option<Position>,
    /// The problem that has interrupted the feed, as an event.
    trouble: Option<Bytes>,
    has_ended: bool,
}

impl Ring {
    fn extend(&mut self, events: Vec<(Move, Bytes)>) {
        while self.bytes > KEPT_BYTES
            && let Some((.., old)) = self.events.pop_front()
        {
            self.bytes -= old.len();
            self.dropped += 1;
        }
        for (step, bytes) in events {
            self.bytes += bytes.len();
            self.events.push_back((self.end, step, bytes));
            self.end = step.apply(self.end);
        }
    }

    /// Returns the number of the first event that a reader at `position` may need.
    fn find(&self, position: Position) -> Option<u64> {
        let lead = |from: Option<Position>| position.since(from?);
        let nth = match lead(self.end) {
            _ if self.has_ended => return None,
            Some(lead) => (lead <= MAX_LEAD).then_some(self.events.len())?,
            None => self
                .events
                .iter()
                .rposition(|(before, ..)| lead(*before).is_some())?,
        };
        Some(self.dropped + nth as u64)
    }
}

struct Feed {
    ring: watch::Receiver<Ring>,
    demand: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
    _permit: Permit,
}

/// The running feeds by caller and source, the oldest first.
#[derive(Default)]
pub(crate) struct Feeds(Mutex<HashMap<Digest, Vec<Weak<Feed>>>>);

/// Reads a source into the ring, until it fails.
async fn fill(
    context: &Context,
    source: &dyn Source,
    ring: &watch::Sender<Ring>,
    demand: &Notify,
) -> Result<(), Problem> {
    let from = ring.borrow().end;
    let mut events = source.open(context, from).await?;
    loop {
        let (mut chunk, mut bytes, mut next) = (Vec::new(), 0, Some(events.next().await));
        let outcome = loop {
            let held = match next {
                None => break Ok(()),
                Some(None) => {
                    break Err(Kind::Unavailable.because("the server has ended the stream"));
                }
                Some(Some(event)) => {
                    event.and_then(|it| Ok((it.step, context.caller.share.hold(it.text)?)))
                }
            };
            match held {
                Ok((step, text)) => {
                    bytes += text.len();
                    chunk.push((step, text));
                }
                Err(problem) => break Err(problem),
            }
            next = (bytes < CHUNK_BYTES)
                .then(|| futures::FutureExt::now_or_never(events.next()))
                .flatten();
        };
        ring.send_if_modified(|ring| {
            if !chunk.is_empty() && ring.trouble.take().is_some() {
                chunk.insert(0, (Move::Stay, Event::ready(None).text.into()));
            }
            chunk.retain(|(_, text)| !text.is_empty());
            bytes = chunk.len();
            ring.extend(chunk);
            bytes > 0
        });
        outcome?;
        if bytes > 0 {
            demand.notified().await;
        }
    }
}

async fn run(
    context: Context,
    source: Arc<dyn Source>,
    ring: watch::Sender<Ring>,
    demand: Arc<Notify>,
) {
    let mut told = None;
    while let Err(problem) = fill(&context, &*source, &ring, &demand).await {
        context.forget_if_outdated(&problem);
        // Servers refuse an expired token as if they were away.
        let problem = context.caller.check().err().unwrap_or(problem);
        let is_known = ring.borrow().trouble.is_some() && told == Some(problem.kind);
        if !is_known {
            let event = Bytes::from(Event::problem(Move::Stay, &problem).text);
            ring.send_modify(|ring| {
                ring.extend(vec![(Move::Stay, event.clone())]);
                (ring.trouble, ring.has_ended) = (Some(event), !problem.kind.may_pass());
            });
        }
        if !problem.kind.may_pass() {
            return;
        }
        told = Some(problem.kind);
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// A reader's place in a feed.
pub(super) struct Cursor {
    key: Option<Digest>,
    position: Option<Position>,
    /// The feed, and the number of its next event.
    place: Option<(Arc<Feed>, u64)>,
    /// A problem that the feed has had since before this reader came.
    trouble: Option<Bytes>,
}

impl Cursor {
    pub(super) const fn new(position: Option<Position>) -> Self {
        Self {
            key: None,
            position,
            place: None,
            trouble: None,
        }
    }

    /// Moves to the oldest feed that has this reader's next events, or else starts one.
    pub(super) fn attach(
        &mut self,
        context: &Context,
        source: &Arc<dyn Source>,
    ) -> Result<(), Problem> {
        self.place
            .take_if(|(feed, next)| *next < feed.ring.borrow().dropped);
        let key = *self.key.get_or_insert_with(|| {
            source
                .key()
                .iter()
                .fold(context.caller.id, |key, it| key.derive(it))
        });
        let mut all = context.shared.feeds.0.lock();
        for feed in all
            .get(&key)
            .into_iter()
            .flatten()
            .filter_map(Weak::upgrade)
        {
            let ring = feed.ring.borrow();
            if self
                .place
                .as_ref()
                .is_some_and(|(own, _)| Arc::ptr_eq(own, &feed))
            {
                return Ok(());
            }
            let Some(next) = self.position.and_then(|it| ring.find(it)) else {
                continue;
            };
            // Only the feed that has told of a problem tells of its end.
            if self
                .place
                .as_ref()
                .is_some_and(|(own, _)| own.ring.borrow().trouble.is_some())
            {
                continue;
            }
            self.trouble.clone_from(&ring.trouble);
            drop(ring);
            self.place = Some((feed, next));
            return Ok(());
        }
        let permit = context.caller.share.take(Resource::Feeds, 1)?;
        let (sender, ring) = watch::channel(Ring {
            end: self.position,
            ..Ring::default()
        });
        let (demand, own) = (
            Arc::new(Notify::new()),
            Context::new(&context.shared, &context.caller),
        );
        let task = tokio::spawn(run(own, Arc::clone(source), sender, Arc::clone(&demand)));
        let feed = Arc::new(Feed {
            ring,
            demand,
            _task: AbortOnDropHandle::new(task),
            _permit: permit,
        });
        all.retain(|_, feeds| {
            feeds.retain(|it| it.strong_count() > 0);
            !feeds.is_empty()
        });
        all.entry(key).or_default().push(Arc::downgrade(&feed));
        self.place = Some((feed, 0));
        Ok(())
    }

    /// Returns the next events, or waits until there may be some. Cancel safe.
    pub(super) async fn read(&mut self) -> Option<Bytes> {
        if self.trouble.is_some() {
            return self.trouble.take();
        }
        let (feed, next) = self.place.as_mut()?;
        let mut ring = feed.ring.clone();
        let (mut parts, mut bytes, first) = (Vec::new(), 0, *next);
        {
            let ring = ring.borrow_and_update();
            for (_, step, event) in ring
                .events
                .iter()
                .skip(next.checked_sub(ring.dropped)? as usize)
            {
                if bytes > 0 && bytes + event.len() > CHUNK_BYTES {
                    break;
                }
                *next += 1;
                let is_known = matches!((step, self.position), (Move::To(it), Some(own)) if own.since(*it).is_some());
                if !is_known {
                    self.position = step.apply(self.position);
                    bytes += event.len();
                    parts.push(event.clone());
                }
            }
        }
        if *next == first {
            feed.demand.notify_one();
            // A feed that has ended says so in its ring.
            let _ = ring.changed().await;
        }
        if parts.len() > 1 {
            Some(parts.concat().into())
        } else {
            parts.pop()
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.place.as_ref().is_some_and(|(feed, next)| {
            let is_closed = feed.ring.has_changed().is_err();
            let ring = feed.ring.borrow();
            is_closed && *next == ring.dropped + ring.events.len() as u64
        })
    }
}
