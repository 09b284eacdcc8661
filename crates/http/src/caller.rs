//! [`Caller`]: the holder of one token. It has handles of its own, with which the servers check its rights.

use {
    crate::{
        Config,
        cache::{Cache, IDLE_TIME},
        events::Feeds,
        limits::{Share, Totals},
        origins,
        problem::{Kind, Problem},
    },
    core::{any::Any, time::Duration},
    hyper::http::request::Parts,
    mosaik::{
        Digest, Network,
        gateway::{self, Rivals},
        keepers::{self, Cluster, Selection},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{OnceCell, Semaphore},
        task::spawn_blocking,
        time::Instant,
    },
    tokio_util::sync::CancellationToken,
};

/// How soon a value that does not fit has its object's types looked up again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const NEEDS_TOKEN: &str =
    "send `Authorization: Bearer TOKEN`, with a token from `mosaik credentials token`";

fn missing_token(detail: impl core::fmt::Display) -> Problem {
    let mut problem = Kind::Unauthenticated.because(detail);
    problem.lacks_token = true;
    problem
}

/// A caller's id, a kind of handle, and the names that it was opened with.
type Key = (Digest, &'static str, Vec<String>);
type Slot = OnceCell<Opened>;

struct Opened {
    handle: Arc<dyn Any + Send + Sync>,
    at: Instant,
    is_provisional: bool,
}

/// What the requests of a gateway share.
pub(crate) struct Shared {
    /// Has no rights, and so lends none by mistake.
    root: Network,
    pub(crate) config: Config,
    pub(crate) has_credentials: bool,
    pub(crate) is_on_loopback: bool,
    pub(crate) rivals: Arc<Rivals>,
    pub(crate) stopping: CancellationToken,
    pub(crate) feeds: Feeds,
    callers: Cache<Digest, Caller>,
    handles: Cache<Key, Slot>,
    /// By the holder of the tokens, because a service can issue itself any number of them.
    shares: Cache<Option<String>, Share>,
    totals: Arc<Totals>,
    /// New tokens are checked one at a time, in order. A limit on their rate would let invalid ones shut out the valid.
    checks: Arc<Semaphore>,
    /// Keeps the ids of callers from being a way to test tokens.
    salt: Digest,
}

pub(crate) struct Caller {
    pub(crate) id: Digest,
    pub(crate) network: Network,
    has_token: bool,
    /// The token's holder. Empty without a token.
    pub(crate) service: String,
    pub(crate) share: Arc<Share>,
}

impl Caller {
    /// Fails once the token has expired or been revoked, or a token has become necessary.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        if !self.has_token {
            return gateway::admit_guest(&self.network).ok_or_else(|| missing_token(NEEDS_TOKEN));
        }
        let holder = self.network.guest_holder().transpose();
        holder.map(drop).map_err(|why| {
            Kind::Unauthenticated.because(format_args!("the bearer token is invalid: {why}"))
        })
    }

    pub(crate) fn count_lookup(&self) -> Result<(), Problem> {
        self.share.lookups.take("to look an object up")
    }
}

impl Shared {
    pub(crate) fn new(
        network: &Network,
        config: Config,
        is_on_loopback: bool,
        max_connections: usize,
    ) -> Self {
        let root = network
            .acting_for(None, &[])
            .expect("there is no token to be malformed");
        let has_credentials = root.guest_holder().is_some();
        Self {
            has_credentials,
            is_on_loopback,
            rivals: Rivals::new(network),
            root,
            config,
            stopping: CancellationToken::new(),
            feeds: Feeds::default(),
            callers: Cache::new(),
            handles: Cache::new(),
            shares: Cache::new(),
            // Without credentials, there is no other service to leave connections to.
            totals: Totals::new(if has_credentials {
                max_connections * 3 / 4
            } else {
                max_connections
            }),
            checks: Arc::new(Semaphore::new(1)),
            salt: Digest::random(),
        }
    }

    pub(crate) const fn is_local_only(&self) -> bool {
        !self.has_credentials && !self.config.is_open
    }

    /// A gateway that only reports serves exactly those requests without a token that it would serve without credentials.
    pub(crate) fn admit_without_token(
        &self,
        head: &Parts,
        is_own_user: bool,
    ) -> Result<(), Problem> {
        if gateway::enforces_credentials(&self.root) {
            Err(missing_token(NEEDS_TOKEN))
        } else if self.config.is_open || is_own_user && origins::has_local_host(head) {
            Ok(())
        } else {
            Err(missing_token(format_args!(
                "{NEEDS_TOKEN}. Under `report-only`, a request needs none only if the gateway's user sends it, and the gateway's address and the Host header are on loopback, or with --http-open"
            )))
        }
    }

    /// Records a refusal for a missing or invalid token, which no server gets to see.
    pub(crate) fn record(&self, problem: &Problem) {
        if problem.kind == Kind::Unauthenticated {
            gateway::record_refusal(
                &self.root,
                if problem.lacks_token {
                    "it has no token"
                } else {
                    &problem.detail
                },
            );
        }
    }

    pub(crate) async fn caller(
        self: &Arc<Self>,
        token: Option<&str>,
        tickets: &[&str],
    ) -> Result<Arc<Caller>, Problem> {
        if token.is_some() && !self.has_credentials {
            return Err(Kind::Unauthenticated.because(
                "the gateway has no credentials, and so cannot check a token; start it with --credentials"
            ));
        }
        // A token that is sent as a ticket must not stand for that token's caller.
        let start = self.salt.derive([u8::from(token.is_some())]);
        let id = token
            .iter()
            .chain(tickets)
            .fold(start, |id, text| id.derive(text));
        if let Some(known) = self.callers.get(&id) {
            return known.check().map(|()| known);
        }
        let turn = Arc::clone(&self.checks).acquire_owned().await;
        let (shared, token) = (Arc::clone(self), token.map(str::to_owned));
        let tickets: Vec<_> = tickets.iter().map(|it| (*it).to_owned()).collect();
        let checking = spawn_blocking(move || {
            let _turn = turn;
            let tickets: Vec<_> = tickets.iter().map(String::as_str).collect();
            shared.admit(id, token.as_deref(), &tickets)
        });
        checking
            .await
            .map_err(|why| Kind::Unavailable.because(why))?
    }

    /// Checks a new token's signatures, unless a request that was ahead in the queue has had the same token.
    fn admit(
        &self,
        id: Digest,
        token: Option<&str>,
        tickets: &[&str],
    ) -> Result<Arc<Caller>, Problem> {
        if let Some(known) = self.callers.get(&id) {
            return known.check().map(|()| known);
        }
        let network = self.root.acting_for(token, tickets);
        let network = network.map_err(|why| Kind::Unauthenticated.because(why))?;
        let holder = network
            .guest_holder()
            .and_then(Result::ok)
            .map(|it| it.to_string());
        let share = self.shares.get(&holder);
        let caller = Caller {
            id,
            network,
            has_token: token.is_some(),
            service: holder.clone().unwrap_or_default(),
            share: share.unwrap_or_else(|| self.shares.insert(holder, Share::new(&self.totals))),
        };
        caller.check()?;
        caller.share.lookups.take("a new token")?;
        Ok(self.callers.insert(id, caller))
    }

    /// A node stays with the first cluster that answers it, so an idle gateway would adopt any later one. Credentials
    /// rule other clusters out.
    pub(crate) async fn choose_cluster(&self) {
        if self.has_credentials {
            return;
        }
        let cluster = Cluster::new(&self.root);
        while let Err(keepers::Error::Unavailable(_)) =
            Box::pin(cluster.list(Selection::named([""]))).await
        {
            tokio::time::sleep(SEARCH_INTERVAL).await;
        }
        tracing::info!("the gateway has chosen its cluster");
    }

    pub(crate) async fn sweep(&self) {
        loop {
            tokio::time::sleep(IDLE_TIME / 4).await;
            self.handles.sweep();
            self.callers.sweep();
            self.shares.sweep();
        }
    }

    pub(crate) fn clear(&self) {
        self.handles.clear();
        self.callers.clear();
    }
}

/// One request's, or one stream's, way to its caller's handles.
pub(crate) struct Context {
    pub(crate) shared: Arc<Shared>,
    pub(crate) caller: Arc<Caller>,
    /// The latest handle, and whether it was opened for an earlier request.
    used: Mutex<Option<(Key, Arc<Slot>, bool)>>,
}

impl Context {
    pub(crate) fn new(shared: &Arc<Shared>, caller: &Arc<Caller>) -> Self {
        Self {
            shared: Arc::clone(shared),
            caller: Arc::clone(caller),
            used: Mutex::default(),
        }
    }

    /// Returns a cached handle, or the one that `open` gives. `open` also says whether a program may still choose other types. Such a handle is not
    /// used again, because a write through it could take the name from that program.
    pub(crate) async fn handle<T: Any + Send + Sync>(
        &self,
        kind: &'static str,
        names: &[&str],
        open: impl Future<Output = Result<(T, bool), Problem>>,
    ) -> Result<Arc<T>, Problem> {
        let names = names.iter().map(|it| (*it).to_owned()).collect();
        let (handles, key) = (&self.shared.handles, (self.caller.id, kind, names));
        let slot = match handles.get(&key) {
            Some(slot) if !slot.get().is_some_and(|it| it.is_provisional) => slot,
            due => {
                self.caller.count_lookup()?;
                due.inspect(|slot| handles.remove(&key, slot));
                handles.insert(key.clone(), Slot::new())
            }
        };
        let was_open = slot.initialized();
        let opening = slot.get_or_try_init(|| async {
            let (handle, is_provisional) = open.await?;
            Ok::<_, Problem>(Opened {
                handle: Arc::new(handle),
                at: Instant::now(),
                is_provisional,
            })
        });
        // Concurrent requests would otherwise each wait for all earlier failures.
        let opened = tokio::time::timeout(crate::limits::SERVER_TIMEOUT * 2, opening).await;
        let opened = opened.unwrap_or_else(|_| Err(Kind::Unavailable.because("no server answers")));
        let handle = Arc::clone(&opened.inspect_err(|_| handles.remove(&key, &slot))?.handle);
        *self.used.lock() = Some((key, slot, was_open));
        Ok(handle.downcast().expect("a kind has one type of handle"))
    }

    /// Forgets the latest handle if its age may have caused `problem`. Returns whether a new one could do better at once.
    pub(crate) fn forget_if_outdated(&self, problem: &Problem) -> bool {
        let Some((key, slot, was_open)) = self.used.lock().take() else {
            return false;
        };
        let is_old = slot
            .get()
            .is_some_and(|it| it.at.elapsed() >= RECHECK_INTERVAL);
        let is_outdated = match problem.kind {
            Kind::Closed | Kind::NotFound | Kind::Denied => true,
            // A program may have extended the type.
            Kind::Misfit => is_old,
            _ => false,
        };
        if is_outdated {
            self.shared.handles.remove(&key, &slot);
        }
        is_outdated && was_open && problem.has_run == Some(false)
    }

    /// Marks the latest handle as sound, before an error that is about something else than its object.
    pub(crate) fn confirm(&self) {
        *self.used.lock() = None;
    }
}
