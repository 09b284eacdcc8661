//! [`Quotes`]: answers the challenges of many connections with few quotes.
//!
//! The kernel makes one quote at a time, and takes about a second for each. All connections that
//! are challenged meanwhile share the next quote.

use {
    super::{QUOTE_TIMEOUT, Secret, channel, secret},
    bytes::Bytes,
    mosaik_attest::{Channel, ChannelTree, Platform, tsm::Source},
    mosaik_peers::{
        transport::{
            links::{LinkUse, Links},
            tasks::Tasks,
        },
        util::{BlockingCalls, NetworkId, PeerId},
    },
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
    },
    tokio::sync::watch,
};

/// Maximum number of connections that wait for a quote. One quote can cover them all.
const MAX_WAITING: usize = ChannelTree::MAX_CHANNELS;
/// Number of answers cached for repeated challenges on the same connection.
const CACHED_ANSWERS: usize = 256;

pub(super) struct Quotes {
    me: PeerId,
    network: NetworkId,
    source: Arc<dyn Source>,
    calls: BlockingCalls,
    tasks: Tasks,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The connections that wait for a quote, including those whose quote is being made.
    waiting: HashMap<Secret, Waiting>,
    answered: VecDeque<(Secret, Bytes)>,
    has_worker: bool,
}

struct Waiting {
    link: LinkUse,
    evidence: watch::Sender<Option<Bytes>>,
}

/// The evidence that one connection is waiting for.
pub(super) struct PendingEvidence(watch::Receiver<Option<Bytes>>);

impl PendingEvidence {
    /// Waits for the evidence. Returns `None` if the quote failed or the connection closed.
    pub(super) async fn evidence(mut self) -> Option<Bytes> {
        self.0.wait_for(Option::is_some).await.ok()?.clone()
    }
}

impl Quotes {
    pub(super) fn new(links: &Links, source: Arc<dyn Source>) -> Arc<Self> {
        Arc::new(Self {
            me: links.local_id(),
            network: *links.network_id(),
            source,
            calls: BlockingCalls::new(QUOTE_TIMEOUT),
            tasks: links.tasks().clone(),
            state: Mutex::default(),
        })
    }

    /// Requests evidence for a connection. Returns `None` if too many connections are waiting.
    pub(super) fn request_evidence(self: &Arc<Self>, link: &LinkUse) -> Option<PendingEvidence> {
        let key = secret(link);
        let mut state = self.state.lock();
        if let Some((_, evidence)) = state.answered.iter().find(|(known, _)| *known == key) {
            return Some(PendingEvidence(watch::channel(Some(evidence.clone())).1));
        }
        if state.waiting.len() >= MAX_WAITING && !state.waiting.contains_key(&key) {
            return None;
        }
        let waiting = state.waiting.entry(key).or_insert_with(|| Waiting {
            link: link.clone(),
            evidence: watch::Sender::new(None),
        });
        let pending = PendingEvidence(waiting.evidence.subscribe());
        let has_worker = core::mem::replace(&mut state.has_worker, true);
        drop(state);
        if !has_worker {
            self.tasks.spawn(Arc::clone(self).work());
        }
        Some(pending)
    }

    /// Makes quotes until no connection waits.
    async fn work(self: Arc<Self>) {
        while let Some(channels) = self.next() {
            let tree = ChannelTree::new(Platform::Tdx, &channels);
            let tree = tree.expect("between one and `MAX_WAITING` connections wait");
            let quote = self.quote(tree.report_data()).await;
            let evidence = quote.iter().flat_map(|quote| tree.evidence(quote));
            self.deliver(&channels, evidence);
        }
    }

    /// Returns the channels for the next quote, or `None` if the worker must stop.
    fn next(&self) -> Option<Vec<Channel>> {
        let mut state = self.state.lock();
        let is_open = |one: &Waiting| one.link.connection().close_reason().is_none();
        state.waiting.retain(|_, one| is_open(one));
        if state.waiting.is_empty() {
            state.has_worker = false;
            return None;
        }
        let channel = |(secret, one): (&Secret, &Waiting)| {
            channel(self.network, self.me, one.link.peer(), *secret)
        };
        Some(state.waiting.iter().map(channel).collect())
    }

    async fn quote(&self, report_data: [u8; 64]) -> Option<Vec<u8>> {
        let source = Arc::clone(&self.source);
        match self.calls.run(move || source.evidence(&report_data)).await {
            Ok(Ok(quote)) => return Some(quote),
            Ok(Err(why)) => warn!(%why, "failed to generate a quote for a connection"),
            Err(why) => warn!(%why, "the quote generation task failed"),
        }
        None
    }

    /// Gives each of `channels` its evidence. If there is none, its wait ends without any.
    fn deliver(&self, channels: &[Channel], mut all: impl Iterator<Item = Vec<u8>>) {
        for channel in channels {
            let (key, evidence) = (channel.secret, all.next().map(Bytes::from));
            let mut state = self.state.lock();
            if let (Some(waiting), Some(evidence)) = (state.waiting.remove(&key), evidence) {
                waiting.evidence.send_replace(Some(evidence.clone()));
                state.answered.truncate(CACHED_ANSWERS - 1);
                state.answered.push_front((key, evidence));
            }
        }
    }
}
