//! [`JoinBuilder`]: starts a guest's part of a zone, and waits for the zone's secrets.

use {
    super::{
        Manifest, ManifestError, Member, Zone,
        custody::{Custody, Guest},
        eviction::{self, UpToDate},
        keyring::StoreCipher,
        member::Parent,
        orders,
        register::{Register, RegisterWarden},
        trust::Trust,
    },
    crate::{
        KeyOrigin,
        own_ticket::keep_alive,
        tdx::{Measurements, NetworkTdxError, NetworkTdxExt, Tdx},
        tsm::Source,
    },
    core::{pin::pin, time::Duration},
    futures::{FutureExt, future::BoxFuture},
    mosaik_groups::NodeStore,
    mosaik_node::{DeriveError, Guard, Network},
    mosaik_peers::{
        discovery::Held,
        util::{blocking, impl_debug},
    },
    mosaik_storage::{LogStore, Sealed},
    std::{
        collections::BTreeSet,
        io,
        net::SocketAddr,
        path::PathBuf,
        sync::{Arc, OnceLock},
    },
    tokio::{
        runtime::{Handle, RuntimeFlavor},
        sync::oneshot,
        time::timeout,
    },
};

/// How long joining may take before the reason is logged, and the time between repetitions.
const FIRST_WARNING: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// Why a guest could not join a zone. The parent network keeps running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The parent network's key may be known to the host.
    #[error(
        "the parent network must generate its key at each start: build it without a data directory \
         or a secret key"
    )]
    ParentKey,
    /// The given manifest was refused.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// This machine cannot prove what it runs.
    #[error("this machine cannot attest: {0}")]
    Attestation(#[from] NetworkTdxError),
    /// The manifest that a running member uses does not list this guest's image, or revokes its
    /// processor.
    #[error(
        "version {version} of the zone's manifest revokes this guest's processor, or does not list its \
         image (MRTD {}, RTMR0 {}, RTMR1 {}, RTMR2 {})",
        measurements.mrtd(), measurements.rtmr0(), measurements.rtmr1(), measurements.rtmr2()
    )]
    NotAdmitted {
        /// The manifest's version.
        version: u64,
        /// This guest's measurements.
        measurements: Box<Measurements>,
    },
    /// A record in the data directory was altered, is not encrypted, or belongs to another history.
    /// The directory was left unchanged.
    #[error(
        "the data directory was altered or damaged: {0}. While the other members are running, move \
         it aside and start this one with an empty directory"
    )]
    Tampered(String),
    /// The data directory is encrypted with a secret that the running zone does not have. The
    /// directory was left unchanged.
    #[error(
        "the data directory belongs to another zone, or the zone was founded or recovered without \
         it. To get its data back, stop all members and recover the zone with all disks"
    )]
    UnknownSecret,
    /// The keyring cannot be written to the data directory.
    #[error("the zone's keyring cannot be saved: {0}")]
    Keyring(#[source] io::Error),
    /// The zone's network or its data directory could not be opened.
    #[error(transparent)]
    Network(#[from] mosaik_node::Error),
}

/// Configures how a guest joins a zone. See [`Zone::join`].
///
/// Awaiting it resolves when the guest holds the zone's secrets. That takes a running member, or
/// the owner's order to found or recover the zone; the guest waits for either without a timeout,
/// and logs what it is waiting for.
///
/// # Cancel safety
/// Cancelling the join drops the node that it has started in the zone, which closes in the
/// background. Joining again may fail until it has closed.
#[must_use = "a zone is joined by awaiting the builder"]
pub struct JoinBuilder<'n> {
    zone: Zone,
    parent: &'n Network,
    manifest: Option<Manifest>,
    directory: Option<PathBuf>,
    addresses: Option<BTreeSet<SocketAddr>>,
    source: Option<Arc<dyn Source>>,
}

impl<'n> JoinBuilder<'n> {
    pub(super) const fn new(zone: Zone, parent: &'n Network, manifest: Option<Manifest>) -> Self {
        Self {
            zone,
            parent,
            manifest,
            directory: None,
            addresses: None,
            source: None,
        }
    }

    /// Keeps the member's groups and collections in a directory, encrypted and authenticated.
    /// Default: everything is kept in memory, and is lost when all members have stopped.
    pub fn with_data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.directory = Some(mosaik_peers::util::paths::anchored(directory));
        self
    }

    /// Binds only these addresses. Default: the parent's IP addresses, with a free port.
    pub fn with_addresses(mut self, addresses: impl Into<BTreeSet<SocketAddr>>) -> Self {
        self.addresses = Some(addresses.into());
        self
    }

    /// Sets where quotes come from. Default: the kernel.
    pub fn with_source(mut self, source: impl Source) -> Self {
        self.source = Some(Arc::new(source));
        self
    }

    /// Publishes and renews a ticket on `network`, unless it has one.
    fn attest(&self, network: &Network) -> Result<(), JoinError> {
        if let Some(ticket) = network.discovery().me().tickets_of(Tdx::CLASS).next() {
            let origin = mosaik_attest::Ticket::decode(ticket.data())
                .map(|ticket| ticket.statement().key_origin());
            return (origin == Ok(KeyOrigin::Generated)).ok_or(JoinError::ParentKey);
        }
        let mut tdx = network.tdx();
        if let Some(source) = self.source.clone() {
            tdx.issuer.source = source;
        }
        // A quote takes about a second.
        Ok(match Handle::current().runtime_flavor() {
            RuntimeFlavor::MultiThread => tokio::task::block_in_place(|| tdx.install_own_ticket()),
            _ => tdx.install_own_ticket(),
        }?)
    }

    async fn join(self) -> Result<Member, JoinError> {
        let parent = self.parent;
        if !parent.has_ephemeral_key() {
            return Err(JoinError::ParentKey);
        }
        let trust = Trust::follow(&self.zone, parent.discovery());
        if let Some(manifest) = &self.manifest {
            self.zone.check(manifest)?;
            // The only error left is that peers have already supplied a newer manifest.
            let _ = trust.offer(manifest);
        }
        self.attest(parent)?;

        let mut builder = parent.derive(*trust.id());
        if let Some(addresses) = self.addresses.clone() {
            builder = builder.with_addresses(addresses);
        }
        let cipher = Arc::new(StoreCipher::new());
        let (mut store, mut stored) = (None, Vec::new());
        if let Some(directory) = self.directory.clone() {
            let disk = mosaik_node::open_strictly(directory, builder.id())
                .await
                .map_err(|error| match error {
                    mosaik_node::Error::DamagedData { damage, .. } => JoinError::Tampered(damage),
                    other => other.into(),
                })?;
            let mut reader = disk.clone();
            let groups = blocking(move || reader.groups()).await;
            stored = groups.map_err(|error| JoinError::Tampered(error.to_string()))?;
            store = Some(Sealed::new(disk, Some(Arc::clone(&cipher) as _)));
        }
        let warden = Arc::new(RegisterWarden {
            register: OnceLock::new(),
            cipher: Arc::clone(&cipher),
        });
        let guard = Guard {
            warden: Arc::clone(&warden) as _,
            store: store.clone(),
        };
        // This rule lets an outdated guest learn the members' addresses, and get the manifest from
        // their entries.
        let builder = builder.require_ticket(trust.clone());
        let network = builder
            .guarded(UpToDate(trust.clone()), guard)
            .build()
            .await?;
        let register = Arc::new(Register::open(&network));
        warden.register.get_or_init(|| Arc::downgrade(&register));
        let guest = Arc::new(Guest {
            trust: trust.clone(),
            register,
            cipher: Arc::clone(&cipher),
            discovery: network.discovery().clone(),
            groups: network.groups().clone(),
            stored,
            directory: store
                .as_ref()
                .map(|store| store.inner().directory().to_owned()),
        });
        let member = Member {
            network,
            trust,
            cipher,
            parent: Parent::of(parent),
        };
        match self.enter(&member, guest, store).await {
            Ok(()) => Ok(member),
            Err(error) => {
                member.close().await;
                Err(error)
            }
        }
    }

    /// Starts the guest's tasks, and waits until it holds the zone's secrets.
    async fn enter(
        &self,
        member: &Member,
        guest: Arc<Guest>,
        store: Option<NodeStore>,
    ) -> Result<(), JoinError> {
        let Member { trust, parent, .. } = member;
        let (discovery, tasks) = (member.discovery(), member.discovery().tasks());
        let (enforcing, zone) = (trust.clone(), discovery.clone());
        let enforced = move || eviction::enforced(enforcing.clone(), zone.clone());
        tasks.spawn(trust.publish_after(&parent.discovery, enforced));
        tasks.spawn(trust.publish(discovery));
        let (unlock, unlocked) = oneshot::channel();
        tasks.spawn(Custody::new(Arc::clone(&guest)).run(store, unlock));
        self.attest(&member.network)?;
        let handler = orders::serve(&parent.functions, self.parent.local().id(), guest);
        let handler = handler.map_err(|_| mosaik_node::Error::from(DeriveError::AlreadyDerived))?;
        tasks.spawn(keep_alive((
            handler,
            Held::tag(&parent.discovery, trust.guest_tag()),
        )));

        let mut outcome = pin!(async {
            let closed = || Err(mosaik_node::Error::from(DeriveError::ParentClosed).into());
            tokio::select! {
                result = unlocked => result.unwrap_or_else(|_| closed()),
                () = member.excluded() => Err(member.not_admitted()),
            }
        });
        let mut wait = FIRST_WARNING;
        loop {
            if let Ok(outcome) = timeout(wait, &mut outcome).await {
                outcome?;
                break;
            }
            let (zone, why) = (trust.zone().name(), member.why_waiting().await);
            warn!("waiting to join the zone {zone:?}: {why}");
            wait = WARNING_INTERVAL;
        }
        let tags = [discovery, &parent.discovery]
            .map(|discovery| Held::tag(discovery, trust.member_tag()));
        tasks.spawn(keep_alive(tags));
        Ok(())
    }
}

impl<'n> IntoFuture for JoinBuilder<'n> {
    type IntoFuture = BoxFuture<'n, Self::Output>;
    type Output = Result<Member, JoinError>;

    fn into_future(self) -> Self::IntoFuture {
        self.join().boxed()
    }
}

impl_debug! { JoinBuilder<'_> { zone: .zone.name(), .. } }
