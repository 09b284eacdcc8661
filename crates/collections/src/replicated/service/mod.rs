//! Serves this node's replicas to handles that have none (ADR 34).
//!
//! Two functions serve all collections of a node: one `answers` requests, and one `scans`. Both
//! pass through `admission`.

mod admission;
mod answers;
mod scans;
mod sessions;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use {
    super::Replicated,
    crate::{
        machine::{Machine, Served},
        site::Site,
        wire::{self, Call, Fault, Page, Refusal, Reply, Request, Scan, witness::Witness},
    },
    core::time::Duration,
    futures::{
        StreamExt, TryFutureExt, TryStreamExt,
        future::BoxFuture,
        stream::{self, BoxStream},
    },
    mosaik_groups::{
        Group,
        naming::{CALL, SCAN},
    },
    mosaik_messaging::functions::CallContext,
    mosaik_node::cluster::positional::{self, Handler, Received},
    mosaik_peers::{
        peer::PeerInfo,
        tickets::{Denial, Policy},
        util::{
            GroupId,
            slots::{Slot, Slots},
        },
    },
    mosaik_state::cluster::grants::Need,
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        sync::{Arc, OnceLock},
    },
    tokio::sync::mpsc,
    tokio_util::sync::CancellationToken,
};

pub(crate) use admission::Sender;

/// The most snapshots that a node sends one client at once. Each keeps replaced entries in memory.
const MAX_SNAPSHOTS: usize = 64;
/// How many snapshots a client still gets when others have taken `MAX_SNAPSHOTS`.
const RESERVED_SNAPSHOTS: usize = 4;
const MAX_CALLS: usize = 65_536;
/// How long a client may leave a page unread.
const PAGE_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) type Pages = BoxStream<'static, Result<Page, Fault>>;
type Handlers = (
    Handler<Call<Request>, Reply, Fault>,
    Handler<Call<Scan>, Page, Fault>,
);

/// A replica of any kind.
trait Backend: Send + Sync {
    fn group(&self) -> &Group<Machine>;

    fn is_handed_over(&self) -> bool;
    fn offers_sessions(&self) -> bool;

    /// Classifies an encoded operation.
    fn need(&self, operation: &[u8]) -> Need;

    fn reply(
        &self,
        stamp: Option<u64>,
        witness: Option<Witness>,
        request: Request,
    ) -> BoxFuture<'_, Result<Reply, Refusal>>;

    fn scan<'a>(&'a self, scan: Scan, out: &'a Outlet<'a>) -> BoxFuture<'a, Result<(), Fault>>;
}

pub(crate) struct Service {
    replica: Box<dyn Backend>,
    readers: Policy,
    writers: Policy,
    /// Cancelled when the program has dropped its handle.
    dropped: CancellationToken,
}

pub(crate) struct Services {
    /// One for each writer's handle.
    by_group: Mutex<HashMap<GroupId, Vec<Arc<Service>>>>,
    handlers: OnceLock<Handlers>,
    snapshots: Slots,
}

impl Default for Services {
    fn default() -> Self {
        Self {
            by_group: Mutex::default(),
            handlers: OnceLock::new(),
            snapshots: Slots::new(MAX_SNAPSHOTS, RESERVED_SNAPSHOTS),
        }
    }
}

impl Services {
    pub(crate) fn get(&self, group: &GroupId) -> Option<Arc<Service>> {
        self.by_group
            .lock()
            .get(group)?
            .iter()
            .rfind(|service| !service.replica.group().shared().has_ended())
            .cloned()
    }
}

/// Serves a replica until it is dropped.
pub(crate) struct Registration(Arc<Site>, Arc<Service>);

impl Registration {
    pub(crate) fn new<S: Served>(site: &Arc<Site>, replica: &Replicated<S>) -> Self {
        let (config, network) = (replica.group.config(), site.discovery.links().network_id());
        let service = Arc::new(Service {
            replica: Box::new(replica.in_background()),
            readers: Policy::new(network, "a collection's clients", |_| true, config.auth()),
            writers: Policy::of_writers(network, "a collection's writers", config.writers()),
            dropped: CancellationToken::new(),
        });
        site.services
            .by_group
            .lock()
            .entry(*replica.id())
            .or_default()
            .push(Arc::clone(&service));
        if replica.votes && (site.keepers.is_none() || !replica.group.is_founded_once()) {
            site.services.handlers.get_or_init(|| serve(site));
        }
        Self(Arc::clone(site), service)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Self(site, service) = self;
        service.dropped.cancel();
        let (mut all, group) = (site.services.by_group.lock(), service.replica.group().id());
        let others = all.entry(*group).or_default();
        others.retain(|other| !Arc::ptr_eq(other, service));
        if others.is_empty() {
            all.remove(group);
        }
    }
}

fn serve(site: &Arc<Site>) -> Handlers {
    // The site owns the handlers, so strong references would form a cycle.
    let (weak, other) = (Arc::downgrade(site), Arc::downgrade(site));
    let calls = site
        .functions
        .handler()
        .with_function_id(CALL)
        .with_max_concurrent(MAX_CALLS);
    let calls = calls.serve(move |call: Received<Call<Request>>, context| {
        let site = weak.upgrade();
        positional::reply(async move {
            let call = call.known()?;
            let (site, is_write) = (site.ok_or(Fault::Offline)?, call.body.is_write());
            let service = find(&site, &call, &context)?;
            let client = Sender { peer: context.caller_info().clone(), history: call.history };
            let reply = tokio::select! {
                biased;
                reply = service.reply(&site, &client, call.stamp, call.sequence, call.witness, call.body) => reply?,
                () = site.functions.closing(), if !is_write => return Err(Refusal::from(Fault::Offline)),
            };
            let local = site.discovery.links().local_id();
            Ok(Reply { proof: wire::proof(service.replica.group().config(), &local, context.caller().id()), ..reply })
        })
    });
    let scans = site
        .functions
        .handler()
        .with_function_id(SCAN)
        .with_max_concurrent(MAX_CALLS);
    let scans = scans.serve_stream(move |call: Received<Call<Scan>>, context| {
        let site = other.upgrade();
        let pages = async move {
            let (call, site) = (call.known()?, site.ok_or(Fault::Offline)?);
            let service = find(&site, &call, &context)?;
            service
                .admit_scan(&site, context.caller_info(), call.history)
                .await?;
            let client = Sender {
                peer: context.caller_info().clone(),
                history: call.history,
            };
            Ok(service.scan(site, call.body, client).map_err(Refusal::from))
        };
        pages.try_flatten_stream().map(positional::pack)
    });
    calls
        .ok()
        .zip(scans.ok())
        .expect("only this module serves these functions")
}

/// Returns the call's replica, if the caller proves that it has the group's key.
fn find<T>(site: &Site, call: &Call<T>, context: &CallContext) -> Result<Arc<Service>, Fault> {
    let (service, client) = (
        site.services.get(&call.group).ok_or(Fault::Offline)?,
        context.caller_info(),
    );
    let expected = wire::proof(
        service.replica.group().config(),
        client.id(),
        &site.discovery.links().local_id(),
    );
    if !wire::is_proof(&call.proof, &expected) {
        return Err(Fault::NotAllowed);
    }
    Ok(service)
}

/// Checks the current tickets of a client or server.
pub(crate) async fn check(site: &Site, policy: &Policy, peer: &PeerInfo) -> Result<(), Fault> {
    if !policy.needs_tickets() {
        return Ok(());
    }
    let current = site.discovery.entry(peer.id());
    match policy
        .admit_when_decided(
            current.as_ref().unwrap_or(peer),
            site.discovery.links().limits(),
        )
        .await
    {
        Ok(_) => Ok(()),
        Err(why) if why == Denial::UNDECIDED || why == Denial::PENDING => Err(Fault::Offline),
        Err(_) => Err(Fault::NotAllowed),
    }
}

/// Where the pages of a scan go.
struct Outlet<'a> {
    site: &'a Site,
    pages: &'a mpsc::Sender<Result<Page, Fault>>,
    service: &'a Service,
    client: Sender,
}

impl Outlet<'_> {
    /// Waits until the client may be sent another snapshot.
    async fn snapshot_slot(&self) -> Slot<'_> {
        let snapshots = &self.site.services.snapshots;
        snapshots.acquire(*self.client.peer.id()).await
    }

    async fn send(&self, page: Page) -> Result<(), Fault> {
        let Sender { peer, history } = &self.client;
        let discovery = &self.site.discovery;
        // Check the client's current entry, because its credentials can expire during a watch.
        let current = if discovery.access().is_none()
            || peer.is_guest()
            || *peer.id() == discovery.links().local_id()
        {
            peer
        } else {
            &Box::pin(discovery.resolve(*peer.id()))
                .await
                .ok_or(Fault::Offline)?
        };
        self.service
            .admit_scan(self.site, current, *history)
            .await?;
        self.pages
            .send_timeout(Ok(page), PAGE_TIMEOUT)
            .await
            .map_err(|_| Fault::Overloaded)
    }
}

impl Service {
    /// Scans in a task of its own, which can time out while nobody polls the stream.
    pub(crate) fn scan(self: Arc<Self>, site: Arc<Site>, scan: Scan, client: Sender) -> Pages {
        let (pages, mut received) = mpsc::channel(1);
        site.discovery.tasks().clone().spawn(async move {
            let out = Outlet {
                site: &site,
                pages: &pages,
                service: &self,
                client,
            };
            let outcome = tokio::select! {
                outcome = self.replica.scan(scan, &out) => outcome,
                () = pages.closed() => Ok(()),
                () = self.dropped.cancelled() => Err(Fault::Offline),
                () = site.functions.closing() => Err(Fault::Offline),
            };
            drop(self);
            if let Err(fault) = outcome {
                // The client may have gone.
                let _ = pages.send(Err(fault)).await;
            }
        });
        stream::poll_fn(move |cx| received.poll_recv(cx)).boxed()
    }
}
