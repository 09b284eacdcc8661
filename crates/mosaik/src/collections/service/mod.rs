//! Serves this node's replicas to handles that have none (ADR 34).
//!
//! Two functions serve all collections of a node: one `answers` requests, and one `scans`.

mod answers;
mod grants;
mod kept;
mod kinds;
mod scans;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
pub(crate) mod wire;

use {
    super::{replicated::Replicated, site::Site},
    crate::{
        functions::{CallContext, Handler},
        groups::{
            GroupConfig, Shared,
            naming::{CALL, SCAN},
        },
        peer::PeerInfo,
        tickets::{Denial, Policy},
        util::{GroupId, slots::Slots},
    },
    core::time::Duration,
    futures::{
        StreamExt,
        future::BoxFuture,
        stream::{self, BoxStream},
    },
    mosaik_state::cluster::grants::Need,
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        sync::{Arc, OnceLock},
    },
    tokio::sync::mpsc,
    tokio_util::sync::CancellationToken,
    wire::{Call, Fault, Page, Reply, Request, Scan},
};

pub(super) use kept::Client;
pub(crate) use {super::migration::export::Sink, kinds::Served};

/// The most snapshots that a node sends one client at once. Each keeps replaced entries in memory.
const MAX_SNAPSHOTS: usize = 64;
/// How many a client gets while others have taken those.
const OWN_SNAPSHOTS: usize = 4;
const MAX_CALLS: usize = 65_536;
/// How long a client may leave a page unread.
const PAGE_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) type Pages = BoxStream<'static, Result<Page, Fault>>;
type Handlers = (
    Handler<Call<Request>, Reply, Fault>,
    Handler<Call<Scan>, Page, Fault>,
);

/// A replica of any kind.
trait Backend: Send + Sync {
    fn config(&self) -> &GroupConfig;

    fn has_ended(&self) -> bool;

    /// Returns whether this node holds the replica as a keeper.
    fn is_kept(&self) -> bool;

    fn is_handed_over(&self) -> bool;
    fn shared(&self) -> Arc<Shared>;
    /// Classifies an encoded operation.
    fn need(&self, operation: &[u8]) -> Need;

    fn reply(&self, stamp: Option<u64>, request: Request) -> BoxFuture<'_, Result<Reply, Fault>>;

    fn scan<'a>(&'a self, scan: Scan, out: &'a Outlet<'a>) -> BoxFuture<'a, Result<(), Fault>>;
}

pub(super) struct Service {
    replica: Box<dyn Backend>,
    readers: Policy,
    writers: Policy,
    /// Cancelled when the program has dropped its handle.
    dropped: CancellationToken,
}

pub(super) struct Services {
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
            snapshots: Slots::new(MAX_SNAPSHOTS, OWN_SNAPSHOTS),
        }
    }
}

impl Services {
    pub(super) fn get(&self, group: &GroupId) -> Option<Arc<Service>> {
        self.by_group
            .lock()
            .get(group)?
            .iter()
            .rfind(|it| !it.replica.has_ended())
            .cloned()
    }
}

/// Serves a replica until it is dropped.
pub(super) struct Registration(Arc<Site>, Arc<Service>);

impl Registration {
    pub(super) fn new<S: Served>(site: &Arc<Site>, replica: &Replicated<S>) -> Self {
        let (config, network) = (replica.group.config(), site.discovery.links().network_id());
        let service = Arc::new(Service {
            replica: Box::new(replica.clone()),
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
        let (mut all, group) = (
            site.services.by_group.lock(),
            service.replica.config().group_id(),
        );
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
    let calls = calls.serve(move |call: Call<Request>, context| {
        let site = weak.upgrade();
        async move {
            let (site, is_write) = (site.ok_or(Fault::Offline)?, call.body.is_write());
            let service = admit(&site, &call, &context, is_write).await?;
            let client = Client {
                peer: context.caller_info().clone(),
                history: call.history,
            };
            let reply = tokio::select! {
                biased;
                reply = service.reply_as_granted(&site, &client, call.stamp, call.body) => reply?,
                () = site.functions.closing(), if !is_write => return Err(Fault::Offline),
            };
            let local = site.discovery.links().local_id();
            Ok(Reply {
                proof: wire::proof(service.replica.config(), &local, context.caller().id()),
                ..reply
            })
        }
    });
    let scans = site
        .functions
        .handler()
        .with_function_id(SCAN)
        .with_max_concurrent(MAX_CALLS);
    let scans = scans.serve_stream(move |call: Call<Scan>, context| {
        let site = other.upgrade();
        futures::TryFutureExt::try_flatten_stream(async move {
            let site = site.ok_or(Fault::Offline)?;
            let service = admit(&site, &call, &context, false).await?;
            Ok(service.scan(
                site,
                call.body,
                Client {
                    peer: context.caller_info().clone(),
                    history: call.history,
                },
            ))
        })
    });
    calls
        .ok()
        .zip(scans.ok())
        .expect("only this module serves these functions")
}

async fn admit<T: Sync>(
    site: &Site,
    call: &Call<T>,
    context: &CallContext,
    is_write: bool,
) -> Result<Arc<Service>, Fault> {
    let (service, client) = (
        site.services.get(&call.group).ok_or(Fault::Offline)?,
        context.caller_info(),
    );
    let expected = wire::proof(
        service.replica.config(),
        client.id(),
        &site.discovery.links().local_id(),
    );
    if !wire::is_proof(&call.proof, &expected) {
        return Err(Fault::NotAllowed);
    }
    service.permit(site, client, Need::Read).await?;
    check(site, &service.readers, client).await?;
    if is_write {
        check(site, &service.writers, client).await?;
    }
    Ok(service)
}

/// Checks the current tickets of a client or server.
pub(super) async fn check(site: &Site, policy: &Policy, peer: &PeerInfo) -> Result<(), Fault> {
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
    client: Client,
}

impl Outlet<'_> {
    async fn send(&self, page: Page) -> Result<(), Fault> {
        if *self.client.peer.id() != self.site.discovery.links().local_id() {
            check(self.site, &self.service.readers, &self.client.peer).await?;
            if self.site.discovery.access().is_some() {
                // A watch outlasts the ticket with which it began.
                let current = match &self.client.peer {
                    guest if guest.is_guest() => guest.clone(),
                    node => Box::pin(self.site.discovery.resolve(*node.id()))
                        .await
                        .ok_or(Fault::Offline)?,
                };
                self.service.permit(self.site, &current, Need::Read).await?;
            }
        }
        self.service.check_page(self.site, &self.client).await?;
        self.pages
            .send_timeout(Ok(page), PAGE_TIMEOUT)
            .await
            .map_err(|_| Fault::Overloaded)
    }
}

impl Service {
    /// Scans in a task of its own, which can time out while nobody polls the stream.
    pub(super) fn scan(self: Arc<Self>, site: Arc<Site>, scan: Scan, client: Client) -> Pages {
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
