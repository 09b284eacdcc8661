//! [`Connection`]: calls the node that serves a collection.

use {
    super::ClientState,
    crate::{
        reading::ContentAccess,
        replicated::service::{self, Pages},
        site::Site,
        state::{Item, Schemas, State},
        wire::{
            self, Call, Fault, Page, Refusal, Reply, Request, Scan, Sequence, Types,
            witness::Witness,
        },
    },
    core::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    futures::{StreamExt, TryStreamExt},
    mosaik_groups::{
        GroupConfig,
        naming::{CALL, SCAN},
    },
    mosaik_messaging::functions::CallError,
    mosaik_node::cluster::{
        client::handshakes::note_stamp,
        positional::{self, Body, Caller, Message, Refused},
    },
    mosaik_peers::{
        tickets::Policy,
        util::{GroupId, PeerId, leases::history_mark},
    },
    mosaik_state::{
        cluster::{History, Stamp},
        request::{Class, Session},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{Notify, watch},
        time::{Instant, sleep, timeout_at},
    },
};

/// How long an operation looks for a server.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of one call. It is longer than a server takes to give up.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// A call that takes this long has its server checked. It may go on for as long again once another
/// server is chosen.
pub(super) const SLOW_CALL_THRESHOLD: Duration = Duration::from_millis(500);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(50);

pub(crate) struct Calls {
    pub(super) requests: Caller<Call<Request>, Reply, Fault>,
    scans: Caller<Call<Scan>, Page, Fault>,
}

impl Calls {
    pub(super) fn of(site: &Site) -> Arc<Self> {
        fn caller<A: Body, B: Body>(site: &Site, function: &str) -> Caller<A, B, Fault> {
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
    /// The ticket rule for servers. It includes the writers' rule, because a server acknowledges
    /// writes.
    pub(super) servers: Policy,
    pub(super) access: ContentAccess<ClientState>,
    /// The node that has proven that it can serve, which may be this one. Otherwise, why there is
    /// none.
    pub(super) server: watch::Sender<Result<PeerId, Refusal>>,
    /// Asks `handshakes` to check the server.
    pub(super) recheck: Notify,
    /// Why no server that takes writes has been found for a while.
    pub(super) no_server_reason: Mutex<Option<String>>,
    /// Why the servers now refuse a collection that this handle is already using.
    pub(super) refusal_reason: Mutex<Option<String>>,
    /// The kind of the problem that was logged last.
    pub(super) logged: Mutex<Option<&'static str>>,
    pub(super) successor: Mutex<Option<GroupId>>,
    pub(super) history: Mutex<History>,
    pub(super) is_without_keepers: bool,
    pub(super) has_new_meaning: AtomicBool,
    /// The collection's latest known version, if the chosen server takes writes in sessions.
    pub(super) session_version: Mutex<Option<u64>>,
    /// The record of this client's writes. Kept from the first write until the program is told of
    /// displaced writes.
    pub(super) witness: Mutex<Option<Witness>>,
    /// The sessions that no batch is using. Reusing them keeps the servers' table small.
    pub(super) idle_sessions: Mutex<Vec<Session>>,
}

fn fault(error: CallError<Refused<Fault>>) -> Fault {
    positional::refusal(error).into()
}

impl Connection {
    /// Returns the caller's id. A guest has its own, so this node's replicas check it like any
    /// other client.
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

    fn expectation(&self, is_handshake: bool) -> Result<Option<Stamp>, Fault> {
        self.site
            .locator
            .expectation(&self.history.lock(), is_handshake)
            .map_err(|_| Fault::Offline)
    }

    fn own_service(&self) -> Result<Arc<service::Service>, Fault> {
        let service = self.site.services.get(self.config.group_id());
        service.ok_or(Fault::Offline)
    }

    fn as_client(&self, history: Option<Stamp>) -> service::Sender {
        service::Sender {
            peer: self.site.discovery.my_info(),
            history,
        }
    }

    /// Checks that a reply is from this node's cluster, and about this handle's data.
    fn accept(
        &self,
        server: PeerId,
        stamp: Option<Stamp>,
        is_handshake: bool,
    ) -> Result<(), Refusal> {
        let (locator, mut history) = (&self.site.locator, self.history.lock());
        let needs_server = !self.is_without_keepers
            && server != self.local()
            && (self.site.keepers.is_some() || history.stamp.is_some() || locator.is_pinned());
        if stamp.is_some() || needs_server {
            locator
                .accept(stamp)
                .map_err(|why| Refusal::unconfirmed(why.to_string()))?;
        } else if server == self.local() {
            // This node's replica follows the cluster by itself.
            history.stamp = None;
        }
        let replaced = "the collection has been restored or replaced";
        if note_stamp(&mut history, stamp, is_handshake, replaced)? {
            self.access
                .store
                .edit(|content| content.schemas = Schemas::default());
        }
        Ok(())
    }

    async fn call<T>(
        &self,
        server: &PeerId,
        stamp: Option<u64>,
        history: Option<Stamp>,
        body: T,
    ) -> Result<Call<T>, Refusal> {
        if let Some(access) = self
            .site
            .discovery
            .access()
            .filter(|_| !self.is_without_keepers)
        {
            access.check_own()?;
            self.site
                .discovery
                .any_entry(server)
                .filter(|entry| access.trusts(entry))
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
            sequence: None,
            witness: None,
        })
    }

    /// Sends a request once.
    #[mosaik_macros::precompiled]
    pub(super) async fn ask(
        &self,
        server: PeerId,
        sequence: Option<Sequence>,
        request: Request,
    ) -> Result<Reply, Refusal> {
        let is_handshake = matches!(request, Request::Hello);
        let history = self.expectation(is_handshake)?;
        let stamp = (!is_handshake).then(|| self.access.store.read().schemas.stamp());
        // A repeat carries no witness, because refusing it would imply that its first attempt has
        // not run.
        let takes_notice =
            request.takes_notice() && !sequence.is_some_and(|sequence| sequence.is_repeat);
        let witness = self.witness.lock().filter(|_| takes_notice);
        let class = request.class();
        let mut reply = if server == self.local() {
            let service = self.own_service()?;
            service
                .reply(
                    &self.site,
                    &self.as_client(history),
                    stamp,
                    sequence,
                    witness,
                    request,
                )
                .await?
        } else {
            let call = self.call(&server, stamp, history, request).await?;
            let call = Call {
                sequence,
                witness,
                ..call
            };
            let reply = Box::pin(positional::ask(&self.calls.requests, &server, call)).await?;
            if !wire::is_proof(
                &reply.proof,
                &wire::proof(&self.config, &server, &self.local()),
            ) {
                return Err(
                    Refusal::unreachable("the node lacks the collection's key").uncertain(true)
                );
            }
            reply
        };
        self.accept(server, reply.history, is_handshake)?;
        self.has_new_meaning
            .store(reply.has_new_meaning, Ordering::Relaxed);
        self.learn(reply.types.take());
        *self.successor.lock() = reply.successor;
        if !is_handshake {
            *self.session_version.lock() = reply.session_version;
        }
        if matches!(class, Class::Read | Class::Write) {
            self.note_position(&reply, class == Class::Write);
        }
        if reply.answers.is_empty() {
            Err(Fault::Unknown.into())
        } else if wire::is_declined(&reply.answers) {
            Err(Fault::Offline.into())
        } else {
            Ok(reply)
        }
    }

    fn note_position(&self, reply: &Reply, is_write: bool) {
        // A replica that has answered nothing may not be up to date.
        let has_answered = reply.answers.iter().any(Result::is_ok);
        let Some(mut position) = reply.position.filter(|_| has_answered) else {
            return;
        };
        if reply.history.is_some() {
            // A cluster's history gets shorter only if an operator drops or restores it.
            position.version = 0;
        }
        let has_written = is_write && reply.answers.iter().flatten().any(|answer| answer.applied);
        Witness::advance(&mut self.witness.lock(), position, has_written);
    }

    pub(super) async fn chosen(&self, deadline: Instant) -> Result<PeerId, Refusal> {
        let mut server = self.server.subscribe();
        let found = timeout_at(
            deadline,
            server.wait_for(|server| server.as_ref().err().is_none_or(Refusal::is_final)),
        )
        .await;
        found
            .ok()
            .and_then(Result::ok)
            .map_or_else(|| Err(Fault::Offline.into()), |server| server.clone())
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

    /// Holds operations back until a server has answered again.
    pub(super) fn suspect(&self, server: PeerId) {
        self.server.send_if_modified(|chosen| {
            *chosen == Ok(server) && core::mem::replace(chosen, Err(Fault::Offline.into())).is_ok()
        });
        self.recheck.notify_one();
    }

    /// Starts a scan, and returns its pages with the stamp of their data.
    #[mosaik_macros::precompiled]
    pub(super) async fn scan(
        &self,
        server: PeerId,
        mut scan: Scan,
    ) -> Result<(Pages, Option<Stamp>), Fault> {
        let history = self.expectation(false)?;
        scan.since = scan
            .since
            .filter(|since| since.history == history_mark(history));
        if server == self.local() {
            let service = self.own_service()?;
            let pages = service.scan(Arc::clone(&self.site), scan, self.as_client(history));
            return Ok((pages, history));
        }
        let call = self.call(&server, None, history, scan).await?;
        let pages = Box::pin(self.calls.scans.stream_peer(&server, Message(call)))
            .await
            .map_err(fault)?;
        Ok((
            pages.map_ok(|Message(page)| page).map_err(fault).boxed(),
            history,
        ))
    }
}
