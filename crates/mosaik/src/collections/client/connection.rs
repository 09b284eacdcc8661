//! [`Connection`]: calls the node that serves a collection, and repeats what is safe to repeat.

use {
    super::Excerpt,
    crate::{
        collections::{
            reading::Access,
            service::{
                self, Pages,
                wire::{self, Answer, Call, Fault, Page, Reply, Request, Scan, Types},
            },
            site::Site,
            state::{Item, Schemas, State},
        },
        functions::{CallError, Caller},
        groups::{
            GroupConfig,
            naming::{CALL, SCAN},
        },
        tickets::Policy,
        util::{GroupId, PeerId},
    },
    core::{pin::pin, time::Duration},
    futures::{StreamExt, TryStreamExt},
    mosaik_primitives::Datum,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{Notify, watch},
        time::{Instant, sleep, timeout_at},
    },
};

/// How long an operation looks for a server.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than a server takes to give up.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a call takes before its server is checked, and how long it may go on once another is chosen.
const SLOW_CALL_THRESHOLD: Duration = Duration::from_millis(500);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(50);

pub(in crate::collections) struct Calls {
    pub(super) requests: Caller<Call<Request>, Reply, Fault>,
    scans: Caller<Call<Scan>, Page, Fault>,
}

impl Calls {
    pub(super) fn of(site: &Site) -> Arc<Self> {
        fn caller<A: Datum, B: Datum>(site: &Site, function: &str) -> Caller<A, B, Fault> {
            let caller = site
                .functions
                .caller()
                .with_function_id(function)
                .with_call_timeout(CALL_TIMEOUT);
            caller.online_when(|when| when.minimum_of(0)).build()
        }
        let mut shared = site.calls.lock();
        let calls = shared.upgrade().unwrap_or_else(|| {
            Arc::new(Self {
                requests: caller(site, CALL),
                scans: caller(site, SCAN),
            })
        });
        *shared = Arc::downgrade(&calls);
        calls
    }
}

pub(super) struct Connection {
    pub(super) site: Arc<Site>,
    pub(super) calls: Arc<Calls>,
    pub(super) config: GroupConfig,
    /// A server acknowledges writes, so it needs a writer's tickets.
    pub(super) servers: Policy,
    pub(super) access: Access<Excerpt>,
    /// The node that has proven that it can serve, which may be this one. `Offline` while there is none.
    pub(super) server: watch::Sender<Result<PeerId, Fault>>,
    /// Asks `finding` to check the server.
    pub(super) doubt: Notify,
    /// Why no server that takes writes has been found for a while.
    pub(super) absence: Mutex<Option<String>>,
    /// Why the keepers have come to object to a collection that works.
    pub(super) objection: Mutex<Option<String>>,
    /// The kind of the problem that was logged last.
    pub(super) logged: Mutex<Option<&'static str>>,
    pub(super) successor: Mutex<Option<GroupId>>,
}

fn fault(error: CallError<Fault>) -> Fault {
    match error {
        CallError::Application(fault) => fault,
        error => {
            tracing::debug!(%error, "a call to a collection's server failed");
            if error.has_run() == Some(false) {
                Fault::Offline
            } else {
                Fault::Unknown
            }
        }
    }
}

impl Connection {
    pub(super) fn local(&self) -> PeerId {
        self.site.discovery.links().local_id()
    }

    pub(super) fn learn(&self, types: Option<Types>) {
        let Some(types) = types else { return };
        self.access.store.edit(|content| {
            // Replies overtake each other, so an older list must not replace a newer one.
            if core::mem::replace(&mut content.succession.retyped, types.retyped) != types.retyped {
                content.schemas = Schemas::default();
            }
            for one in &types.declared {
                content.schemas.declare(&one.declared());
            }
            content.state.clear();
            if let Some(key) = &types.key {
                content.state.add(Item::new(0, key, &[]));
            }
        });
    }

    async fn call<T>(
        &self,
        server: &PeerId,
        stamp: Option<u64>,
        body: T,
    ) -> Result<Call<T>, Fault> {
        if self.servers.needs_tickets() {
            let peer = self.site.discovery.entry(server).ok_or(Fault::Offline)?;
            service::check(&self.site, &self.servers, &peer)
                .await
                .map_err(|_| Fault::Offline)?;
        }
        Ok(Call {
            group: *self.config.group_id(),
            proof: wire::proof(&self.config, &self.local(), server),
            stamp,
            body,
        })
    }

    /// Sends a request once.
    #[mosaik_macros::precompiled]
    pub(super) async fn ask(&self, server: PeerId, request: Request) -> Result<Reply, Fault> {
        let stamp =
            (!matches!(request, Request::Hello)).then(|| self.access.store.read().schemas.stamp());
        let mut reply = if server == self.local() {
            let service = self
                .site
                .services
                .get(self.config.group_id())
                .ok_or(Fault::Offline)?;
            service.reply(stamp, request).await?
        } else {
            let call = self.call(&server, stamp, request).await?;
            let reply = Box::pin(self.calls.requests.call_peer(&server, call))
                .await
                .map_err(fault)?;
            if !wire::is_proof(
                &reply.proof,
                &wire::proof(&self.config, &server, &self.local()),
            ) {
                return Err(Fault::Unknown);
            }
            reply
        };
        self.learn(reply.types.take());
        *self.successor.lock() = reply.successor;
        if reply.answers.is_empty() {
            Err(Fault::Unknown)
        } else if wire::is_declined(&reply.answers) {
            Err(Fault::Offline)
        } else {
            Ok(reply)
        }
    }

    pub(super) async fn chosen(&self, deadline: Instant) -> Result<PeerId, Fault> {
        let mut server = self.server.subscribe();
        let found = timeout_at(deadline, server.wait_for(|it| *it != Err(Fault::Offline))).await;
        found
            .ok()
            .and_then(Result::ok)
            .map_or(Err(Fault::Offline), |it| it.clone())
    }

    /// Resolves a moment after another server than `server` has been chosen.
    pub(super) async fn replaced(&self, server: PeerId) {
        // `self` keeps the channel open.
        drop(
            self.server
                .subscribe()
                .wait_for(|chosen| chosen.as_ref().is_ok_and(|peer| *peer != server))
                .await,
        );
        sleep(SLOW_CALL_THRESHOLD).await;
    }

    /// Returns at least one answer. A write is sent again only if it certainly did not run.
    #[mosaik_macros::precompiled]
    pub(super) async fn exchange(
        &self,
        request: &Request,
        deadline: Instant,
    ) -> Result<Vec<Result<Answer, Fault>>, Fault> {
        loop {
            let server = self.chosen(deadline).await?;
            let abandoned = pin!(async {
                sleep(if matches!(request, Request::Wait(_)) {
                    wire::HEARTBEAT
                } else {
                    SLOW_CALL_THRESHOLD
                })
                .await;
                self.doubt.notify_one();
                self.replaced(server).await;
            });
            let outcome = tokio::select! {
                biased;
                outcome = self.ask(server, request.clone()) => outcome,
                () = abandoned => Err(Fault::Unknown),
            };
            match outcome {
                Ok(reply) => return Ok(reply.answers),
                Err(fault @ (Fault::Offline | Fault::Unknown)) => {
                    self.distrust(server);
                    if fault == Fault::Unknown && request.is_write() {
                        return Err(fault);
                    }
                }
                Err(fault) => return Err(fault),
            }
            if Instant::now() >= deadline {
                return Err(Fault::Offline);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Holds operations back until a server has answered again.
    pub(super) fn distrust(&self, server: PeerId) {
        self.server.send_if_modified(|it| {
            *it == Ok(server) && core::mem::replace(it, Err(Fault::Offline)).is_ok()
        });
        self.doubt.notify_one();
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn scan(&self, server: PeerId, scan: Scan) -> Result<Pages, Fault> {
        if server == self.local() {
            let service = self
                .site
                .services
                .get(self.config.group_id())
                .ok_or(Fault::Offline)?;
            return Ok(service.scan(Arc::clone(&self.site), scan, None));
        }
        let call = self.call(&server, None, scan).await?;
        let pages = Box::pin(self.calls.scans.stream_peer(&server, call))
            .await
            .map_err(fault)?;
        Ok(pages.map_err(fault).boxed())
    }
}
