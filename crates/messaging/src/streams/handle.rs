//! [`Streams`]: the streams of one node.

use {
    super::{
        config::Config,
        producer::{Registered, Shared, server},
    },
    core::any::TypeId,
    mosaik_peers::{
        credentials::Owner,
        discovery::Discovery,
        transport::links::{Links, Protocol},
        util::{
            PeerId, Quota, StreamId, impl_debug,
            inspection::{
                Cause,
                report::{Report, Subject},
            },
        },
    },
    mosaik_primitives::ShortFmtExt,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio_util::{sync::CancellationToken, task::TaskTracker},
};

/// Creates the producers and consumers of one node. Cheap to clone.
#[derive(Clone)]
pub struct Streams(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) links: Links,
    pub(super) discovery: Discovery,
    pub(super) config: Config,
    /// This node's producers. One stream id can have producers of several item types.
    pub(super) producers: Mutex<HashMap<StreamId, Vec<(TypeId, Registered)>>>,
    /// Limits each peer's subscriptions, so that some of its sub-streams remain for other
    /// protocols.
    pub(super) subscriptions: Arc<Quota<1>>,
    /// Tracks the tasks that serve subscriptions, which may still run after a producer is dropped.
    pub(super) served: TaskTracker,
    /// Cancelled on shutdown, which stops all consumers and closes any new producer.
    pub(super) closing: CancellationToken,
}

impl_debug! { Streams { .. } }

#[doc(hidden)]
impl Streams {
    pub fn start(links: &Links, discovery: &Discovery, config: Config) -> Self {
        let substreams = links.limits().substreams_per_peer as usize;
        let reserved = (substreams / 64).max(4).min(substreams / 2);
        let streams = Self(Arc::new(Inner {
            links: links.clone(),
            discovery: discovery.clone(),
            config,
            producers: Mutex::default(),
            subscriptions: Quota::new([substreams - reserved], [usize::MAX]),
            served: TaskTracker::new(),
            closing: CancellationToken::new(),
        }));
        links.serve_for(&streams.0, Protocol::Stream, |inner, incoming| {
            server::subscribe(Self(inner), incoming)
        });
        streams
    }

    pub(super) fn owner(&self) -> Owner<'_> {
        self.0.discovery.owner()
    }

    /// Stops advertising the stream if no local producer accepts subscriptions.
    pub(super) fn update_advertised(&self, stream_id: &StreamId) {
        let producers = self.0.producers.lock();
        let mut of_stream = producers.get(stream_id).into_iter().flatten();
        if !of_stream.any(|(_, one)| one.shared.serves(None) || one.shared.has_work(|_| true)) {
            self.0.discovery.remove_stream(*stream_id);
        }
    }

    /// Unregisters a producer that has nothing left to deliver.
    pub(super) fn retire(&self, shared: &Arc<Shared>) {
        let mut producers = self.0.producers.lock();
        if let Some(of_stream) = producers.get_mut(&shared.config.stream_id) {
            of_stream.retain(|(_, one)| !Arc::ptr_eq(&one.shared, shared));
            if of_stream.is_empty() {
                producers.remove(&shared.config.stream_id);
            }
        }
    }

    /// Returns the number of consumers with undelivered items, and the total of those items.
    /// Includes dropped producers that are still draining.
    pub fn backlog(&self) -> (usize, u64) {
        let producers = self.0.producers.lock();
        let all = producers.values().flatten();
        all.map(|(_, one)| one.shared.backlog())
            .fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }

    fn producers(&self) -> Vec<Registered> {
        let producers = self.0.producers.lock();
        let all = producers.values().flatten();
        all.map(|(_, one)| one.clone()).collect()
    }

    /// Adds the producers to a report. Consumers report through the node's probes.
    pub fn report(&self, report: &mut Report) {
        for producer in self.producers() {
            producer.report(&self.0.discovery, report);
        }
    }

    /// Resolves once all producers have stopped waiting for known consumers to subscribe. The node
    /// must stay discoverable until then.
    pub async fn opened(&self) {
        for producer in self.producers() {
            producer.shared.opened().await;
        }
    }

    /// Ends all consumers, closes all producers and waits for their items to be delivered,
    /// including those of dropped producers. Gives up on a subscriber only after 5 s without
    /// progress.
    pub async fn close(&self) {
        // Cancel first, so that any producer created from now on starts out closed.
        self.0.closing.cancel();
        for producer in &self.producers() {
            producer.shared.close();
            producer.shared.begin_shutdown();
        }
        self.0.served.close();
        self.0.served.wait().await;
    }

    /// Records that a producer or consumer of the stream `subject` has refused `peer`.
    pub(super) fn refused(&self, subject: &Subject, peer: &PeerId, cause: Cause, reason: &str) {
        let probes = self.0.links.probes();
        probes.refused(peer, ("stream", subject), cause, reason);
    }

    pub(super) fn local_id(&self) -> PeerId {
        self.0.links.local_id()
    }

    pub(super) fn labels(&self, stream_id: &StreamId) -> [(&'static str, String); 2] {
        [
            ("network", self.0.links.network_id().short().to_string()),
            ("stream", stream_id.short().to_string()),
        ]
    }
}
