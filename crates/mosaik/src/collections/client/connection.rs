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
        util::{GroupId, PeerId, leases::history_mark},
    },
    core::{
        pin::pin,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    futures::{StreamExt, TryStreamExt},
    mosaik_primitives::Datum,
    mosaik_state::cluster::{History, Stamp},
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
                .include_local(site.functions.guest().is_some())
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
    pub(super) history: Mutex<History>,
    pub(super) is_without_keepers: bool,
    pub(super) has_new_meaning: AtomicBool,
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
    /// A guest has an id of its own, so this node's replicas check it like any other client.
    pub(super) fn local(&self) -> PeerId {
        self.site.functions.caller_id()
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

    fn expectation(&self, is_greeting: bool) -> Result<Option<Stamp>, Fault> {
        self.site
            .locator
            .expectation(&self.history.lock(), is_greeting)
            .map_err(|_| Fault::Offline)
    }

    fn as_client(&self, history: Option<Stamp>) -> service::Client {
        service::Client {
            peer: self.site.discovery.my_info(),
            history,
        }
    }

    /// Checks that a reply is from this node's cluster, and about this handle's data.
    fn accept(&self, server: PeerId, stamp: Option<Stamp>, is_greeting: bool) -> Result<(), Fault> {
        let (locator, mut history) = (&self.site.locator, self.history.lock());
        let needs_server = !self.is_without_keepers
            && server != self.local()
            && (self.site.keepers.is_some() || history.stamp.is_some() || locator.is_pinned());
        if stamp.is_some() || needs_server {
            locator.accept(stamp).map_err(|why| {
                if is_greeting {
                    Fault::Invalid(why.to_string())
                } else {
                    Fault::Unknown
                }
            })?;
        } else if server == self.local() {
            // This node's replica follows the cluster by itself.
            history.stamp = None;
        }
        if is_greeting && history.greeted(stamp) {
            self.access
                .store
                .edit(|content| content.schemas = Schemas::default());
        }
        history.answered(stamp).then_some(()).ok_or(Fault::Unknown)
    }

    async fn call<T>(
        &self,
        server: &PeerId,
        stamp: Option<u64>,
        history: Option<Stamp>,
        body: T,
    ) -> Result<Call<T>, Fault> {
        if let Some(access) = self
            .site
            .discovery
            .access()
            .filter(|_| !self.is_without_keepers)
        {
            access
                .check_own()
                .map_err(|why| Fault::NotKept(why.to_string()))?;
            self.site
                .discovery
                .any_entry(server)
                .filter(|it| access.trusts(it))
                .ok_or(Fault::Offline)?;
        }
        if self.servers.needs_tickets() {
            let peer = self
                .site
                .discovery
                .any_entry(server)
                .ok_or(Fault::Offline)?;
            service::check(&self.site, &self.servers, &peer)
                .await
                .map_err(|_| Fault::Offline)?;
        }
        Ok(Call {
            group: *self.config.group_id(),
            proof: wire::proof(&self.config, &self.local(), server),
            stamp,
            body,
            history,
        })
    }

    /// Sends a request once.
    #[mosaik_macros::precompiled]
    pub(super) async fn ask(&self, server: PeerId, request: Request) -> Result<Reply, Fault> {
        let is_greeting = matches!(request, Request::Hello);
        let history = self.expectation(is_greeting)?;
        let stamp = (!is_greeting).then(|| self.access.store.read().schemas.stamp());
        let mut reply = if server == self.local() {
            let service = self
                .site
                .services
                .get(self.config.group_id())
                .ok_or(Fault::Offline)?;
            service
                .reply(&self.site, &self.as_client(history), stamp, request)
                .await?
        } else {
            let call = self.call(&server, stamp, history, request).await?;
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
        self.accept(server, reply.history, is_greeting)?;
        self.has_new_meaning
            .store(reply.has_new_meaning, Ordering::Relaxed);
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
    /// If the deadline `is_strict`, it also ends a call that a server is working on.
    #[mosaik_macros::precompiled]
    pub(super) async fn exchange(
        &self,
        request: &Request,
        deadline: Instant,
        is_strict: bool,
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
                () = tokio::time::sleep_until(deadline), if is_strict => {
                    self.doubt.notify_one();
                    return Err(if request.is_write() { Fault::Unknown } else { Fault::Offline });
                }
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

    /// Also returns the data that the pages are from.
    #[mosaik_macros::precompiled]
    pub(super) async fn scan(
        &self,
        server: PeerId,
        mut scan: Scan,
    ) -> Result<(Pages, Option<Stamp>), Fault> {
        let history = self.expectation(false)?;
        scan.since = scan.since.filter(|it| it.history == history_mark(history));
        if server == self.local() {
            let service = self
                .site
                .services
                .get(self.config.group_id())
                .ok_or(Fault::Offline)?;
            let pages = service.scan(Arc::clone(&self.site), scan, self.as_client(history));
            return Ok((pages, history));
        }
        let call = self.call(&server, None, history, scan).await?;
        let pages = Box::pin(self.calls.scans.stream_peer(&server, call))
            .await
            .map_err(fault)?;
        Ok((pages.map_err(fault).boxed(), history))
    }
}
