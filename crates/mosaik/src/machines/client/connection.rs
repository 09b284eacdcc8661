//! [`Connection`]: chooses a member of a machine, and sends it requests.

use {
    crate::machines::{
        Config, Error, Types,
        member::service::{self, Service},
        wire::{self, Answer, Call, Refusal, Request, Response},
    },
    core::{
        sync::atomic::{AtomicU32, Ordering::Relaxed},
        time::Duration,
    },
    futures::future::BoxFuture,
    mosaik_machines::{MAX_SHARDS, Shard},
    mosaik_node::{
        Network,
        cluster::{
            Located, Locator,
            client::{self, Route, handshakes},
            positional::{self, Caller},
        },
    },
    mosaik_peers::{
        discovery::Discovery,
        tickets::Policy,
        util::{Backoff, PeerId, inspection::node},
    },
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{History, Timing},
        request::{Class, Kind, Repeat, Timeouts},
    },
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
    tokio::time::{Instant, sleep, timeout},
};

const TIMING: Timing = Timing {
    stagger: Duration::from_millis(50),
    head_start: Duration::from_millis(100),
};
/// The timeout of the first attempt. Retrying is safe, because a repeated command takes effect
/// once.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a client that waits for the answer to a query checks its member.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout of the underlying call, which is longer than that of any attempt.
const CALL_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_DELAY: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));
/// How long a client stays with a member that does not lead, before it looks for the leader again.
const LEADER_SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// Encodes a request for a version.
pub(in crate::machines) type Prepare<'a> =
    Box<dyn FnMut(&Types) -> Result<Request, Error> + Send + 'a>;

#[derive(Default)]
struct ConnectionState {
    /// The member that has completed a handshake, and when.
    member: Option<(PeerId, Instant)>,
    /// The member that failed last, which is asked last.
    failed: Option<PeerId>,
    history: History,
    /// The lineage of the group, and how often that has changed.
    lineage: (Option<Digest>, u64),
    /// The number of entries that a member has applied.
    index: u64,
    active: Option<Types>,
}

pub(in crate::machines) struct Connection {
    pub(super) name: String,
    /// The shard to connect to, or `None` for the whole machine.
    pub(super) shard: Option<Shard>,
    /// The machine's number of shards as of the latest reply, or 0 if unknown. The connections to
    /// all its shards share this.
    count: Arc<AtomicU32>,
    pub(super) discovery: Discovery,
    locator: Arc<Locator>,
    caller: Caller<Call, Response, Error>,
    /// The ticket rule for members.
    members: Policy,
    /// The member that owns this handle, if one does.
    own: Weak<Service>,
    /// Whether this node has a role, and so uses only its servers.
    needs_servers: bool,
    is_server: bool,
    known: Mutex<ConnectionState>,
}

/// Returns the timeouts of a request that a member may hold for `waiting`.
pub(in crate::machines) fn timeouts(total: Duration, waiting: Duration) -> Timeouts {
    Timeouts {
        total,
        is_strict: waiting.is_zero(),
        attempt: Backoff::new(FIRST_ATTEMPT_TIMEOUT + waiting, CALL_TIMEOUT / 2),
        retry_delay: RETRY_DELAY,
    }
}

impl Connection {
    pub(in crate::machines) fn new(
        network: &Network,
        name: &str,
        config: &Config,
        own: Weak<Service>,
    ) -> Arc<Self> {
        let caller = network.functions().caller();
        let caller = caller
            .with_function_id(wire::function(name))
            .include_local(true)
            .with_call_timeout(CALL_TIMEOUT);
        Arc::new(Self {
            name: name.to_owned(),
            shard: None,
            count: Arc::default(),
            discovery: network.discovery().clone(),
            locator: Arc::clone(&network.locator),
            caller: caller.online_when(|when| when.minimum_of(0)).build(),
            members: config.member_policy(network),
            own,
            needs_servers: network.groups().has_role(),
            is_server: network.keeper().is_some(),
            known: Mutex::default(),
        })
    }

    /// Returns a new connection to one of this machine's shards.
    pub(in crate::machines) fn to_shard(&self, shard: Shard) -> Arc<Self> {
        Arc::new(Self {
            name: self.name.clone(),
            shard: Some(shard),
            count: Arc::clone(&self.count),
            discovery: self.discovery.clone(),
            locator: Arc::clone(&self.locator),
            caller: self.caller.clone(),
            members: self.members.clone(),
            own: Weak::clone(&self.own),
            known: Mutex::default(),
            ..*self
        })
    }

    pub(in crate::machines) const fn is_on_server(&self) -> bool {
        self.is_server
    }

    /// Returns the number of shards, and asks a member if that is not known yet.
    #[mosaik_macros::precompiled]
    pub(super) async fn count(&self, timeout: Duration) -> Result<u32, Error> {
        if self.count.load(Relaxed) == 0 {
            let hello = Box::new(|_: &Types| Ok(Request::Hello));
            self.request(timeouts(timeout, Duration::ZERO), Repeat::Freely, hello)
                .await?;
        }
        Ok(self.count.load(Relaxed))
    }

    /// Makes one handshake, which shows that a member serves.
    pub(in crate::machines) async fn check_reachable(&self) -> Result<(), Refusal> {
        self.member(FIRST_ATTEMPT_TIMEOUT).await.map(drop)
    }

    pub(super) fn other_shards(&self, count: u32) -> Error {
        let name = &self.name;
        Error::Invalid(match self.shard {
            None => format!(
                "the machine {name:?} has {count} shards; name a key to choose one (--key, or ?key= over HTTP)"
            ),
            Some(shard) => {
                format!("the request is for {shard}, but the machine {name:?} has {count}")
            }
        })
    }

    /// Returns the active version as of the latest reply.
    pub(in crate::machines) fn active(&self) -> Result<Types, Refusal> {
        let active = self.known.lock().active.clone();
        active.ok_or_else(|| Refusal::offline("the machine is starting"))
    }

    /// Returns an index that the machine has reached, and how often its data has been replaced.
    pub(super) fn progress(&self) -> (u64, u64) {
        let known = self.known.lock();
        (known.index, known.history.resets + known.lineage.1)
    }

    /// Fails unless this node trusts `member` as a member of the machine.
    async fn check(&self, member: PeerId) -> Result<(), Refusal> {
        let untrusted = |why: String| {
            Refusal::unreachable(format!("node {} is not trusted: {why}", member.fmt_short()))
        };
        let checked = self.locator.check(member).await;
        checked.map_err(|why| untrusted(why.to_string()))?;
        if self.members.needs_tickets() {
            let entry = self.discovery.any_entry(&member);
            let entry = entry.ok_or_else(|| untrusted("its entry is unknown".to_owned()))?;
            let checked = service::check_tickets(&self.discovery, &self.members, &entry).await;
            checked.map_err(|why| untrusted(Error::from(why).to_string()))?;
        }
        Ok(())
    }

    /// Sends a request once. Its values are encoded in `types`.
    #[mosaik_macros::precompiled]
    pub(in crate::machines) async fn ask(
        &self,
        member: PeerId,
        types: Option<&Types>,
        request: Request,
    ) -> Result<Response, Refusal> {
        let is_handshake = request.class() == Class::Handshake;
        let (history, (lineage, _)) = {
            let known = self.known.lock();
            (known.history, known.lineage)
        };
        let call = Call {
            history: self.locator.expectation(&history, is_handshake)?,
            lineage,
            types: types.map(Types::id),
            request,
            shard: self.shard,
        };
        let is_local = member == self.discovery.links().local_id();
        let response = if let Some(own) = self.own.upgrade().filter(|_| is_local) {
            own.reply(call, None).await?
        } else {
            self.check(member).await?;
            positional::ask(&self.caller, &member, call).await?
        };
        self.accept(member, &response, is_handshake)?;
        if !(1..=MAX_SHARDS).contains(&response.shards) {
            return Err(wire::unexpected());
        }
        self.count.store(response.shards, Relaxed);
        if matches!(response.answer, Answer::OtherShards) {
            return Err(self.other_shards(response.shards).into());
        }
        Ok(response)
    }

    /// Checks that a response comes from this node's cluster and from the data that this handle has
    /// used, and then updates the connection's state from it.
    fn accept(
        &self,
        member: PeerId,
        response: &Response,
        is_handshake: bool,
    ) -> Result<(), Refusal> {
        let (stamp, mut known) = (response.history, self.known.lock());
        if stamp.is_some()
            || self.needs_servers
            || known.history.stamp.is_some()
            || self.locator.is_pinned()
        {
            let accepted = self.locator.accept(stamp);
            accepted.map_err(|why| Refusal::unconfirmed(why.to_string()))?;
        }
        let replaced = "the machine has been restored";
        handshakes::note_stamp(&mut known.history, stamp, is_handshake, replaced)?;
        known.index = response.index;
        if known.lineage.0 != response.lineage {
            known.lineage = (response.lineage, known.lineage.1 + 1);
        }
        if let Some(active) = response.versions.last() {
            known.active = Some(active.clone());
        }
        let has_other_leader = response
            .leader
            .is_some_and(|leader| leader != node(&member));
        known.member.take_if(|(chosen, since)| {
            *chosen == member && has_other_leader && since.elapsed() >= LEADER_SEARCH_INTERVAL
        });
        Ok(())
    }

    /// Returns the chosen member. If there is none, chooses one by making handshakes.
    #[mosaik_macros::precompiled]
    pub(super) async fn member(&self, attempt_timeout: Duration) -> Result<PeerId, Refusal> {
        wire::check(&self.name, 1)?;
        if self.discovery.tasks().is_cancelled() {
            return Err(Refusal::object(Error::Closed));
        }
        let failed = match &*self.known.lock() {
            ConnectionState {
                member: Some((member, _)),
                ..
            } => return Ok(*member),
            known => known.failed,
        };
        let mut members: Vec<_> = self.caller.candidates().borrow().keys().copied().collect();
        // Use only servers if there are any, or if this node needs them. A node without a role
        // could have founded its own copy beside the servers' machine.
        let local = self.discovery.links().local_id();
        let is_server = |peer: &PeerId| {
            self.locator.advert(peer).is_some() || self.needs_servers && *peer == local
        };
        if self.needs_servers || members.iter().any(is_server) {
            members.retain(is_server);
        }
        members.sort_by_key(|peer| (Some(*peer) == failed, *peer != local));
        let located = self
            .locator
            .find(TIMING, members, false, |member, all| async move {
                let hello = timeout(attempt_timeout, self.ask(member, None, Request::Hello)).await;
                match hello.unwrap_or_else(|_| Err(Refusal::unreachable("no member answers"))) {
                    Ok(hello) => (handshakes::rank_answer(member, hello.leader, &all), None),
                    Err(refusal) => (handshakes::rank_refusal(&refusal), Some(refusal)),
                }
            });
        let Located { answers, foreign } = located.await;
        let mut refusals = Vec::new();
        for (member, refusal) in answers {
            let Some(refusal) = refusal else {
                self.known.lock().member = Some((member, Instant::now()));
                return Ok(member);
            };
            refusals.push(refusal);
        }
        // Report an unreachable member only as a last resort, because that explains the least.
        refusals.sort_by_key(|refusal| refusal.kind == Kind::Unreachable);
        let refusal = foreign.map(Refusal::from).or(refusals.into_iter().next());
        Err(refusal.unwrap_or_else(|| {
            let name = &self.name;
            let text = if self.is_server || self.locator.sees_servers() {
                format!("no server has a member of {name:?}; `mosaik ls` lists the machines")
            } else if self.needs_servers {
                "no server was found; start the servers, or see `mosaik doctor`".to_owned()
            } else {
                format!("no server was found, and no node has a member of {name:?}")
            };
            Refusal::unreachable(self.locator.with_reach(&text))
        }))
    }

    pub(super) fn disconnect(&self, member: PeerId) {
        let mut known = self.known.lock();
        known.member.take_if(|(chosen, _)| *chosen == member);
        known.failed = Some(member);
    }

    /// Sends a request that is harmless to repeat, until it has an answer.
    ///
    /// If the request cannot be encoded, the version may be outdated, so
    /// the error is returned only once a member has confirmed the version.
    pub(in crate::machines) fn request<'a>(
        &'a self,
        timeouts: Timeouts,
        repeat: Repeat,
        request: Prepare<'a>,
    ) -> BoxFuture<'a, Result<(Types, Answer), Error>> {
        let route = PlainRoute {
            connection: self,
            repeat,
            request,
            patience: None,
        };
        route.run(timeouts)
    }

    /// Like [`Self::request`], but waits for a member as long as that answers handshakes. A slow
    /// query would otherwise keep every member busy, and never be answered.
    pub(super) fn request_patiently<'a>(
        &'a self,
        total: Duration,
        request: Prepare<'a>,
    ) -> BoxFuture<'a, Result<(Types, Answer), Error>> {
        let timeouts = timeouts(total, Duration::ZERO);
        let route = PlainRoute {
            connection: self,
            repeat: Repeat::Freely,
            request,
            patience: Some(timeouts.attempt),
        };
        let attempt = Backoff::new(CALL_TIMEOUT, CALL_TIMEOUT);
        route.run(Timeouts {
            attempt,
            ..timeouts
        })
    }

    /// Resolves once `member` refuses a handshake, or leaves one unanswered for `patience`.
    async fn watch(&self, member: PeerId, patience: &mut Backoff) -> Refusal {
        loop {
            sleep(PROBE_INTERVAL).await;
            match timeout(patience.delay(), self.ask(member, None, Request::Hello)).await {
                Ok(Ok(_)) => {}
                Ok(Err(refusal)) => return refusal,
                Err(_) => {
                    patience.double();
                    return Refusal::unreachable("no server answers");
                }
            }
        }
    }

    /// Fails unless `types` is the active version. The check reflects every earlier activation.
    pub(super) async fn confirm(&self, member: PeerId, types: &Types) -> Result<(), Refusal> {
        let response = self.ask(member, Some(types), Request::Version).await;
        let response = response.map_err(|refusal| refusal.uncertain(false))?;
        response.versions.is_empty().ok_or_else(other_version)
    }
}

pub(super) fn other_version() -> Refusal {
    Refusal::offline("the machine has changed its version or its lineage")
}

struct PlainRoute<'a> {
    connection: &'a Connection,
    repeat: Repeat,
    request: Prepare<'a>,
    /// If set, this limits the handshakes, and the request itself may take longer.
    patience: Option<Backoff>,
}

impl<'a> PlainRoute<'a> {
    fn run(mut self, timeouts: Timeouts) -> BoxFuture<'a, Result<(Types, Answer), Error>> {
        Box::pin(async move { Ok(client::request(&mut self, timeouts).await?) })
    }
}

impl Route for PlainRoute<'_> {
    type Answer = (Types, Answer);
    type Error = Error;

    async fn connect(&mut self, attempt_timeout: Duration) -> Result<(PeerId, Repeat), Refusal> {
        let timeout = self
            .patience
            .map_or(attempt_timeout, |patience| patience.delay());
        let began = Instant::now();
        let member = self.connection.member(timeout).await;
        if let Some(patience) = self
            .patience
            .as_mut()
            .filter(|_| began.elapsed() >= timeout)
        {
            patience.double();
        }
        Ok((member?, self.repeat))
    }

    async fn send(&mut self, member: PeerId, _: bool) -> Result<(Types, Answer), Refusal> {
        let (connection, types) = (self.connection, self.connection.active()?);
        let request = match (self.request)(&types) {
            // `connect` has made the handshake.
            Ok(Request::Hello) => return Ok((types, Answer::Done)),
            Ok(request) => request,
            Err(why) => {
                return connection
                    .confirm(member, &types)
                    .await
                    .and(Err(why.into()));
            }
        };
        let asked = connection.ask(member, Some(&types), request);
        let response = match &mut self.patience {
            None => asked.await,
            Some(patience) => tokio::select! {
                biased;
                response = asked => response,
                refusal = connection.watch(member, patience) => Err(refusal),
            },
        };
        match response?.answer {
            Answer::OtherVersion => Err(other_version()),
            answer => Ok((types, answer)),
        }
    }

    fn disconnect(&mut self, member: PeerId) {
        self.connection.disconnect(member);
    }
}
