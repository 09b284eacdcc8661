//! [`Owner`]: founds a zone, publishes its manifests and recovers it.

mod error;
mod recovery;
mod status;

pub use {
    error::OwnerError,
    status::{GuestState, GuestStatus},
};

use {
    super::{
        Manifest, ManifestError, OrderError, OwnerSecret, Zone,
        keyring::Backup,
        orders::{self, Order, Report, Request},
        trust::Trust,
    },
    core::time::Duration,
    futures::future::join_all,
    mosaik_messaging::functions::{CallError, Caller},
    mosaik_node::Network,
    mosaik_peers::{
        discovery::Discovery,
        peer::SignedPeerEntry,
        util::{PeerId, blocking, impl_debug},
    },
    mosaik_primitives::Digest,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::time::{Instant, sleep, timeout},
};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);
/// How many refused guests an error names.
const MAX_REASONS: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the set of guests must stay the same before the owner acts on it.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// How long a guest has to answer a request for its report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

type Reports = BTreeMap<PeerId, Report>;

/// A zone's owner on the parent network. It needs no trusted hardware, and only runs to give
/// orders.
///
/// # Cancel safety
/// `status` is cancel safe. Guests may still act on a cancelled `found`, `publish` or `recover`, as
/// after a timeout.
pub struct Owner {
    trust: Trust,
    secret: OwnerSecret,
    manifest: Manifest,
    discovery: Discovery,
    caller: Caller<Request, Report, OrderError>,
    guests: usize,
    force: bool,
    timeout: Duration,
}

impl Owner {
    /// Prepares to act for `zone`. `manifest` must be its newest one.
    pub fn new(
        parent: &Network,
        zone: &Zone,
        secret: OwnerSecret,
        manifest: Manifest,
    ) -> Result<Self, OwnerError> {
        if secret.public() != *zone.owner() {
            return Err(OwnerError::WrongKey);
        }
        zone.check(&manifest)?;
        let trust = Trust::follow(zone, parent.discovery());
        trust.offer(&manifest)?;
        Ok(Self {
            caller: orders::caller(parent.functions(), &trust),
            trust,
            secret,
            manifest,
            discovery: parent.discovery().clone(),
            guests: 1,
            force: false,
            timeout: DEFAULT_TIMEOUT,
        })
    }

    /// Waits for this many guests before founding or recovering. Default: 1, and all others that
    /// appear until none has for 2 s.
    #[must_use]
    pub fn with_guests(mut self, guests: usize) -> Self {
        self.guests = guests.max(1);
        self
    }

    /// Lets [`publish`](Self::publish) evict a majority, and lets [`recover`](Self::recover)
    /// continue groups from too few disks, **which can lose acknowledged writes**.
    #[must_use]
    pub const fn force(mut self, force: bool) -> Self {
        self.force = force;
        self
    }

    /// Sets the time limit of each operation. Default: 90 s.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Starts a new zone on the guests that wait to join it.
    pub async fn found(&self) -> Result<(), OwnerError> {
        let deadline = Instant::now() + self.timeout;
        self.publishing(async {
            let reports = self.gather(deadline).await?;
            if reports.values().any(|report| {
                report.secrets > 0 || report.backup.is_some() || !report.stored.is_empty()
            }) {
                return Err(OwnerError::AlreadyFounded);
            }
            let backup = Backup::empty(self.secret.token(self.trust.id()));
            let first = reports
                .first_key_value()
                .expect("at least one guest answered");
            self.order(first, &Order::Start(backup)).await?;
            while !are_members(&self.reports().await) {
                wait_for_next_poll(deadline, "the guests to join").await?;
            }
            Ok(())
        })
        .await
    }

    /// Gives the manifest to the running guests, and waits until all that it admits use it.
    pub async fn publish(&self) -> Result<(), OwnerError> {
        let deadline = Instant::now() + self.timeout;
        let mut guests = self.attested_guests(deadline).await?;
        let attested: BTreeSet<_> = guests.iter().map(|guest| *guest.id()).collect();
        let (trust, tag) = (self.trust.clone(), self.trust.member_tag());
        guests.retain(|guest| guest.tags().contains(&tag));
        let members = guests.len();
        let count_evicted = move || guests.iter().filter(|guest| trust.excludes(guest)).count();
        let evicted = blocking(count_evicted).await;
        if evicted > 0 && evicted * 2 >= members && !self.force {
            return Err(OwnerError::EvictsMajority { evicted, members });
        }
        self.publishing(async {
            loop {
                self.check_is_newest()?;
                let (guests, encoded) = (self.guest_entries(), self.manifest.encode());
                let admitted = Arc::clone(&self.caller.candidates().borrow());
                let has_manifest =
                    |guest: &SignedPeerEntry| self.trust.published_by(guest) == Some(&encoded);
                if guests
                    .iter()
                    .any(|guest| has_manifest(guest) && attested.contains(guest.id()))
                    && guests
                        .iter()
                        .all(|guest| has_manifest(guest) || !admitted.contains_key(guest.id()))
                {
                    return Ok(());
                }
                wait_for_next_poll(deadline, "the guests to take the manifest").await?;
            }
        })
        .await
    }

    /// Publishes the manifest while `work` runs, for guests that have none or an older one.
    async fn publishing<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            result = work => result,
            () = self.trust.publish(&self.discovery) => unreachable!("`self` keeps the manifest"),
        }
    }

    /// Fails if a guest uses a newer manifest, or another one with the same version.
    fn check_is_newest(&self) -> Result<(), ManifestError> {
        let own = self.manifest.encode();
        for guest in self.guest_entries() {
            let other = self
                .trust
                .published_by(&guest)
                .filter(|encoded| **encoded != *own);
            let other = other.and_then(|encoded| Manifest::parse(encoded).ok());
            let other = other.filter(|other| self.trust.zone().check_origin(other).is_ok());
            let version = self.manifest.version();
            if let Some(other) =
                other.filter(|other| other.version() >= version && *other != self.manifest)
            {
                let newest = other.version();
                return Err(ManifestError::Outdated { version, newest });
            }
        }
        Ok(())
    }

    /// Returns the peers that claim to be guests of the zone.
    fn guest_entries(&self) -> Vec<SignedPeerEntry> {
        let (catalog, tag) = (self.discovery.catalog(), self.trust.guest_tag());
        catalog
            .signed_peers()
            .filter(|peer| peer.tags().contains(&tag))
            .cloned()
            .collect()
    }

    /// Returns the guests that satisfy either the owner's manifest or the manifest that they use,
    /// after waiting for more to appear. Other peers may be strangers, which must not influence the
    /// result.
    async fn attested_guests(&self, deadline: Instant) -> Result<Vec<SignedPeerEntry>, OwnerError> {
        let mut found = None;
        loop {
            self.check_is_newest()?;
            let (trust, mut guests) = (self.trust.clone(), self.guest_entries());
            let guests = blocking(move || {
                guests.retain(|guest| {
                    trust.admits(guest).is_ok() || trust.satisfies_own_manifest(guest)
                });
                guests
            });
            let guests = guests.await;
            if !guests.is_empty() && found.get_or_insert_with(Instant::now).elapsed() >= SETTLE_TIME
            {
                return Ok(guests);
            }
            if wait_for_next_poll(deadline, "guests").await.is_err() {
                return Err(self.too_few_guests(&Reports::new()).await);
            }
        }
    }

    async fn too_few_guests(&self, reports: &Reports) -> OwnerError {
        let (mut guests, mut refused) = (self.guest_entries(), Vec::new());
        guests.retain(|guest| !reports.contains_key(guest.id()));
        for guest in guests.into_iter().take(MAX_REASONS) {
            refused.push((*guest.id(), self.why_refused(guest).await));
        }
        OwnerError::TooFewGuests {
            found: reports.len(),
            wanted: self.guests,
            refused,
        }
    }

    /// Waits until enough attested guests answer and no more appear.
    async fn gather(&self, deadline: Instant) -> Result<Reports, OwnerError> {
        let (mut count, mut since) = (0, Instant::now());
        loop {
            self.check_is_newest()?;
            let reports = self.reports().await;
            if reports.len() > core::mem::replace(&mut count, reports.len()) {
                since = Instant::now();
            }
            if count >= self.guests && since.elapsed() >= SETTLE_TIME {
                return Ok(reports);
            }
            if wait_for_next_poll(deadline, "guests").await.is_err() {
                return Err(self.too_few_guests(&reports).await);
            }
        }
    }

    async fn why_refused(&self, guest: SignedPeerEntry) -> String {
        let peer = *guest.id();
        match self.trust.verdict(guest).await {
            Err(denial) => denial.to_string(),
            Ok(_) => match self.send(&peer, Digest::zero(), &Order::Report).await {
                Err(CallError::Application(refusal)) => refusal.to_string(),
                _ => "it does not answer".to_owned(),
            },
        }
    }

    /// Returns the reports of the attested guests that answer.
    async fn reports(&self) -> Reports {
        let guests: Vec<_> = self.caller.candidates().borrow().keys().copied().collect();
        let reports = guests.into_iter().map(async |peer| {
            let report = self.send(&peer, Digest::zero(), &Order::Report).await;
            let log = |error: &CallError<_>| debug!(peer = %peer.fmt_short(), %error, "no report");
            Some((peer, report.inspect_err(log).ok()?))
        });
        join_all(reports).await.into_iter().flatten().collect()
    }

    async fn order(
        &self,
        (peer, last): (&PeerId, &Report),
        order: &Order,
    ) -> Result<Report, OwnerError> {
        self.send(peer, last.nonce, order)
            .await
            .map_err(|error| match error {
                CallError::Application(refusal) => OwnerError::Refused(*peer, refusal),
                _ => OwnerError::Timeout("a guest to confirm an order"),
            })
    }

    async fn send(
        &self,
        peer: &PeerId,
        nonce: Digest,
        order: &Order,
    ) -> Result<Report, CallError<OrderError>> {
        let me = *self.discovery.me().id();
        let mut request = Request::sign(&self.secret, (self.trust.id(), peer, &me), nonce, order);
        let mut limit = REPORT_TIMEOUT;
        if !matches!(order, Order::Report) {
            (request.manifest, limit) = (Some(self.manifest.encode()), orders::CALL_TIMEOUT);
        }
        timeout(limit, self.caller.call_peer(peer, request))
            .await
            .unwrap_or(Err(CallError::Timeout))
    }
}

/// Returns whether all guests have joined and know a leader.
fn are_members(reports: &Reports) -> bool {
    !reports.is_empty()
        && reports
            .values()
            .all(|report| report.has_joined && report.register.has_leader)
}

async fn wait_for_next_poll(deadline: Instant, what: &'static str) -> Result<(), OwnerError> {
    sleep(POLL_INTERVAL).await;
    (Instant::now() < deadline).ok_or(OwnerError::Timeout(what))
}

impl_debug! { Owner { zone: .trust.zone().name(), .. } }
