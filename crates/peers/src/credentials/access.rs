//! [`Access`]: a running node's credentials, and what it knows of those of its peers.

use {
    super::{
        Credentials, Error, Holder, Refused,
        certificate::{Certificate, OTHER_ROOT, Presented},
        decisions::Ledger,
        gate::UNCONFIRMED,
        is_credential,
        permits::Permits,
    },
    crate::{
        peer::PeerEntry,
        tickets::{Changes, Denial, Jwt, Ticket},
        util::{
            PeerId, impl_debug,
            inspection::{millis, node, report::TicketReport},
        },
    },
    bytes::Bytes,
    chrono::{DateTime, Utc},
    core::{
        sync::atomic::{
            AtomicBool,
            Ordering::{AcqRel, Acquire, Relaxed},
        },
        time::Duration,
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::grants::{MAX_REVOKED, Serial},
    parking_lot::{Mutex, RwLock},
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet, HashMap},
        sync::Arc,
    },
    tokio::{sync::watch, time::Instant},
};

const TICKET_LIFETIME: Duration = Duration::from_hours(1);
/// How long a running node keeps the peers whose credentials have just been revoked. Their new
/// tickets may still be on the way. If not, they learn in this time why they are refused. Servers
/// refuse their requests at once.
const GRACE_PERIOD: Duration = Duration::from_millis(1_500);
/// How long a peer waits for a decision that needs a server's answer, before it is refused.
pub(super) const SERVER_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CACHED: usize = 16_384;
const MAX_SERVERS: usize = 128;
/// The most credential tickets that are checked per peer. A node briefly has two while it renews
/// one.
const MAX_TICKETS: usize = 4;

/// Changes whenever a decision may have changed.
pub type Version = (u64, u64, bool);

/// The revocations that a server publishes in its discovery entry. Even a node that the server
/// refuses can read them.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct Notice {
    /// The revision of the grants.
    pub revision: u64,
    pub revoked: BTreeSet<Serial>,
    /// Whether `revoked` is known to be complete. A server that is starting or has been restored
    /// may lack revocations.
    pub is_complete: bool,
}

impl Notice {
    fn class() -> Digest {
        Digest::hash(b"mosaik notice")
    }

    pub fn ticket(&self) -> Ticket {
        Ticket::new(
            Self::class(),
            postcard::to_allocvec(self)
                .expect("numbers can be encoded")
                .into(),
        )
    }
}

pub struct Access {
    /// The network's name, for the commands that refusals suggest.
    pub(super) network: String,
    own: RwLock<Credentials>,
    verified: Mutex<HashMap<Bytes, Arc<Presented>>>,
    /// The union of all notices, because a server that lags must not undo a revocation.
    known: RwLock<Notice>,
    /// The revocations whose [`GRACE_PERIOD`] is running, and when each period ends.
    recent: Mutex<BTreeMap<Serial, Instant>>,
    /// The latest verdict on each node that offers to serve.
    servers: Mutex<BTreeMap<PeerId, Result<(), Denial>>>,
    has_admitted_server: AtomicBool,
    /// Whether the node has read a complete notice.
    is_informed: AtomicBool,
    started: Instant,
    /// Whether only the credentials keep strangers out.
    must_enforce: AtomicBool,
    /// Fires when peers must be validated again.
    pub(super) changes: Changes,
    /// Fires together with `changes`, and also when the grants have changed.
    pub changed: watch::Sender<bool>,
    pub(super) ledger: Ledger,
    pub(super) permits: Permits,
}

impl_debug! { Access { .. } }

impl Access {
    pub fn new(own: Credentials, network: String) -> Self {
        Self {
            network,
            own: own.into(),
            verified: Mutex::default(),
            known: RwLock::default(),
            recent: Mutex::default(),
            servers: Mutex::default(),
            has_admitted_server: AtomicBool::new(false),
            is_informed: AtomicBool::new(false),
            started: Instant::now(),
            must_enforce: AtomicBool::new(false),
            changes: Changes::new(),
            changed: watch::Sender::default(),
            ledger: Ledger::default(),
            permits: Permits::default(),
        }
    }

    pub fn own(&self) -> Credentials {
        self.own.read().clone()
    }

    pub fn enforces(&self) -> bool {
        !self.own.read().is_report_only()
    }

    /// Makes later reloads refuse `report-only` files, with which the node would admit everybody.
    pub fn keep_enforcing(&self) {
        self.must_enforce.store(true, Relaxed);
    }

    /// Returns whether the peers of streams and functions need grants.
    pub(super) fn enforces_exchanges(&self) -> bool {
        let own = self.own.read();
        !own.is_report_only() && !own.reports_streams_and_functions()
    }

    pub fn expects_servers(&self) -> bool {
        !self.own.read().has_no_servers()
    }

    /// Fails while this node cannot tell whether a peer's credentials have been revoked.
    pub(super) fn check_informed(&self) -> Result<(), Denial> {
        if self.is_informed.load(Acquire) || !self.enforces() || !self.expects_servers() {
            return Ok(());
        }
        if self.started.elapsed() < SERVER_ANSWER_TIMEOUT {
            return Err(Denial::UNDECIDED);
        }
        Err(Denial::fixed(
            UNCONFIRMED,
            "no server has told this node yet which credentials are revoked. Start the servers, or if the network has none, add the line `no-servers` to this node's credentials file.",
        ))
    }

    /// Returns a new ticket for this node, and when to renew it.
    pub fn ticket(&self, node: &PeerId) -> (Ticket, DateTime<Utc>) {
        let (own, now) = (self.own(), Utc::now());
        (
            own.sign(node, now + TICKET_LIFETIME, !own.is_report_only()),
            now + TICKET_LIFETIME / 3,
        )
    }

    /// Replaces the credentials with a reloaded file, unless that would cut the node off. Returns
    /// whether the file differs.
    pub fn replace(&self, new: Credentials) -> Result<bool, Error> {
        let old = self.own();
        if new.to_text() == old.to_text() {
            return Ok(false);
        }
        self.check_file(&new)?;
        if new.is_report_only() && self.must_enforce.load(Relaxed) {
            return Err(Error(
                "with `report-only`, this node would admit everybody; restart it with a network key or --open".into(),
            ));
        }
        if new.holder() != old.holder() {
            return Err(Error(format!(
                "the new credentials are for {}, not for {}",
                new.holder(),
                old.holder()
            )));
        }
        if !new.roots().iter().any(|root| old.roots().contains(root)) {
            return Err(Error(
                "the new credentials are from another root, or skip a step of its rotation, so the node takes them only when it restarts".into(),
            ));
        }
        *self.own.write() = new;
        self.changes.tell();
        self.changed.send_replace(true);
        Ok(true)
    }

    fn check_revoked(&self, certificate: &Certificate) -> Result<(), Denial> {
        let id = certificate.id();
        if self.known.read().revoked.contains(&id) {
            return Err(Denial::new(
                "revoked",
                format!(
                    "the credentials {id} of {} have been revoked",
                    certificate.holder
                ),
            ));
        }
        Ok(())
    }

    /// Fails if the ticket's file, or the token that it belongs to, has been revoked.
    pub(super) fn check_ticket(&self, ticket: &Presented) -> Result<(), Denial> {
        self.check_revoked(&ticket.certificate)?;
        let known = self.known.read();
        if ticket.ids().any(|id| known.revoked.contains(&id)) {
            return Err(Denial::new(
                "revoked",
                format!(
                    "the token {} of {} has been revoked",
                    ticket.node.short(),
                    ticket.certificate.holder
                ),
            ));
        }
        Ok(())
    }

    /// Returns whether the [`GRACE_PERIOD`] of any of the ticket's revocations has ended.
    fn is_past_grace(&self, ticket: &Presented) -> bool {
        let (known, recent) = (self.known.read(), self.recent.lock());
        ticket.ids().any(|id| {
            known.revoked.contains(&id) && recent.get(&id).is_none_or(|end| *end <= Instant::now())
        })
    }

    fn check_file(&self, file: &Credentials) -> Result<(), Error> {
        self.check_revoked(&file.certificate)
            .map_err(|why| Error(why.to_string()))?;
        file.check_expiry()
    }

    /// Fails if this node's credentials have expired, or it has heard that they are revoked.
    pub fn check_own(&self) -> Result<(), Refused> {
        let checked = self.check_file(&self.own.read());
        checked.map_err(|why| {
            Refused::denied(
                why,
                "Replace the file with a new one from `mosaik credentials issue`.",
            )
        })
    }

    pub fn has_admitted_server(&self) -> bool {
        self.has_admitted_server.load(Relaxed)
    }

    /// Says why this node refused a server when it last saw it.
    pub(crate) fn refusal_of(&self, server: &PeerId) -> Option<Refused> {
        let why = self.servers.lock().get(server)?.clone().err()?;
        let remedy = if why.label() == OTHER_ROOT {
            "Give this node and its servers files from one root. A node takes a file of another root only when it restarts."
        } else {
            "Give the servers a valid file from `mosaik credentials issue --server`."
        };
        Some(Refused::denied(
            format_args!(
                "this node's credentials are from the root {}, and it refuses server {}: {why}",
                self.own.read().roots()[0].short(),
                server.fmt_short()
            ),
            remedy,
        ))
    }

    /// Says why this node admits none of the servers that it has met.
    pub fn foreign_servers(&self) -> Option<Refused> {
        let servers = self.servers.lock();
        let first = *servers
            .keys()
            .next()
            .filter(|_| servers.values().all(Result::is_err))?;
        drop(servers);
        self.refusal_of(&first)
    }

    /// Says why credentials keep this node from connecting to `servers`, if they do. The servers
    /// may then be running although they seem absent.
    pub fn separation(&self, servers: impl IntoIterator<Item = PeerId>) -> Option<Refused> {
        if !self.enforces() {
            return None;
        }
        let own = self.check_own().err();
        own.or_else(|| {
            servers
                .into_iter()
                .find_map(|server| self.refusal_of(&server))
        })
    }

    pub fn learn(&self, notice: &Notice) {
        let is_running = if self.is_keeper() {
            self.is_confirmed()
        } else {
            self.is_informed.load(Acquire)
        };
        let mut known = self.known.write();
        let (count, revision) = (known.revoked.len(), known.revision);
        let has_more = !notice.revoked.is_subset(&known.revoked);
        let mut recent = self.recent.lock();
        let capacity = if is_running {
            MAX_REVOKED - recent.len()
        } else {
            0
        };
        recent.extend(
            notice
                .revoked
                .difference(&known.revoked)
                .take(capacity)
                .map(|id| (*id, Instant::now() + GRACE_PERIOD)),
        );
        if has_more && count > 2 * MAX_REVOKED {
            known.revoked.clear();
        }
        known
            .revoked
            .extend(notice.revoked.iter().take(MAX_REVOKED));
        known.revision = revision.max(notice.revision);
        drop((known, recent));
        let is_first = notice.is_complete && !self.is_informed.swap(true, AcqRel);
        if has_more || is_first {
            self.changes.tell();
        }
        self.permits.requeue_outdated(notice.revision);
        if has_more || notice.revision > revision {
            self.ledger.findings.lock().clear();
            self.changed.send_replace(true);
        }
    }

    /// Triggers a new validation of the peers whenever a revocation's grace period ends.
    pub async fn end_graces(self: Arc<Self>) {
        let mut changed = self.changed.subscribe();
        loop {
            let next = self.recent.lock().values().min().copied();
            let Some(next) = next else {
                // `self` keeps the channel open.
                let _ = changed.changed().await;
                continue;
            };
            tokio::time::sleep_until(next).await;
            self.recent.lock().retain(|_, end| *end > Instant::now());
            self.changes.tell();
            self.changed.send_replace(true);
        }
    }

    /// Records the `verdict` on a peer. Reads an admitted server's notice, or records why a node
    /// that offers to serve is not admitted.
    pub(super) fn record_verdict(&self, peer: &PeerEntry, verdict: Result<&Presented, &Denial>) {
        if let Ok(presented) = verdict {
            self.withdraw_findings(peer, presented.enforces);
        }
        if !peer.functions().contains(&Digest::hash(b"mosaik.keepers")) {
            return;
        }
        let verdict = match verdict {
            Ok(presented) if presented.certificate.holder == Holder::Server => {
                let notice = peer
                    .tickets_of(Notice::class())
                    .next()
                    .and_then(|ticket| postcard::from_bytes::<Notice>(ticket.data()).ok());
                if let Some(notice) = notice.filter(|notice| notice.revoked.len() <= MAX_REVOKED) {
                    self.learn(&notice);
                }
                self.has_admitted_server.store(true, Relaxed);
                Ok(())
            }
            Err(why) if self.enforces() => Err(why.clone()),
            _ => return,
        };
        let mut servers = self.servers.lock();
        if servers.len() >= MAX_SERVERS && !servers.contains_key(peer.id()) {
            servers.pop_first();
        }
        servers.insert(*peer.id(), verdict);
    }

    fn verify(&self, token: &Bytes) -> Result<Arc<Presented>, Denial> {
        let own = self.own.read();
        if let Some(known) = self
            .verified
            .lock()
            .get(token)
            .filter(|cached| own.roots().contains(&cached.certificate.root))
        {
            return Ok(Arc::clone(known));
        }
        let (presented, mut cache) = (
            Arc::new(Presented::verify(token, own.roots())?),
            self.verified.lock(),
        );
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        // Copy the token, because a slice would keep the peer's whole entry in memory.
        cache.insert(Bytes::copy_from_slice(token), Arc::clone(&presented));
        Ok(presented)
    }

    /// Returns the peer's valid credentials.
    pub(super) fn presented(&self, peer: &PeerEntry) -> Result<Arc<Presented>, Denial> {
        let mut denial = Denial::fixed("no_credentials", "it has no credentials");
        for ticket in peer
            .tickets_of(Jwt::CLASS)
            .filter(|ticket| is_credential(ticket.data()))
            .take(MAX_TICKETS)
        {
            denial = match self.verify(&ticket.data) {
                Ok(presented) if presented.node != node(peer.id()) => {
                    Denial::fixed("other_peer", "its ticket is another node's")
                }
                Ok(presented) if presented.expires <= Utc::now() => Denial::new(
                    "expired",
                    format!(
                        "the ticket of {} expired at {}",
                        presented.certificate.holder, presented.expires
                    ),
                ),
                Ok(ticket) => match self.check_ticket(&ticket) {
                    Err(why) if self.is_past_grace(&ticket) => why,
                    _ => return Ok(ticket),
                },
                Err(why) => why,
            };
        }
        Err(denial)
    }

    pub fn holder(&self, peer: &PeerEntry) -> Option<(Holder, Serial)> {
        self.presented(peer)
            .ok()
            .map(|ticket| (ticket.certificate.holder.clone(), ticket.certificate.id()))
    }

    pub fn is_server(&self, peer: &PeerEntry) -> bool {
        self.presented(peer)
            .is_ok_and(|ticket| ticket.certificate.holder == Holder::Server)
    }

    /// Returns whether the peer is admitted only for the `GRACE_PERIOD` of its revocation.
    pub fn is_in_grace(&self, peer: &PeerEntry) -> bool {
        self.presented(peer)
            .is_ok_and(|ticket| self.check_ticket(&ticket).is_err())
    }

    /// Returns whether the peer may act as a server. Any peer may until this node enforces credentials.
    pub fn trusts(&self, peer: &PeerEntry) -> bool {
        !self.enforces() || self.is_server(peer)
    }

    pub fn ticket_report(&self) -> TicketReport {
        let own = self.own();
        let Certificate {
            issued, expires, ..
        } = own.certificate;
        TicketReport {
            name: format!("credentials {} of {}", own.id(), own.holder()),
            expires_in_ms: Some((expires - Utc::now()).num_milliseconds()),
            lifetime_ms: (expires - issued).to_std().ok().map(millis),
        }
    }
}

crate::util::pinned::shapes!("notices of servers": Notice);
