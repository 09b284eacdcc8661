//! [`Member`]: a guest that has joined a zone.

use {
    super::{
        JoinError, Manifest, Zone,
        keyring::StoreCipher,
        orders::can_lose,
        trust::{Trust, measurements_of},
    },
    crate::tdx::NetworkTdxError,
    core::{ops::Deref, time::Duration},
    mosaik_messaging::{functions::Functions, streams::Streams},
    mosaik_node::Network,
    mosaik_peers::{
        discovery::Discovery,
        util::{blocking, impl_debug},
    },
    mosaik_primitives::UniqueId,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::time::timeout,
};

const MEMBER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const EVICTION_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The subsystems of the parent network, on which corridors run.
pub(super) struct Parent {
    pub(super) discovery: Discovery,
    pub(super) streams: Streams,
    pub(super) functions: Functions,
    relayed: Mutex<HashMap<UniqueId, Trust>>,
}

impl Parent {
    pub(super) fn of(network: &Network) -> Self {
        Self {
            discovery: network.discovery().clone(),
            streams: network.streams().clone(),
            functions: network.functions().clone(),
            relayed: Mutex::default(),
        }
    }

    /// Follows and publishes another zone's manifest. A member does so until it closes, because it
    /// may receive data long before it opens the next hop.
    pub(super) fn relay(&self, zone: &Zone) -> Trust {
        let start = || Trust::relay(zone, &self.discovery);
        self.relayed
            .lock()
            .entry(zone.id())
            .or_insert_with(start)
            .clone()
    }
}

/// A guest's membership in a zone. It dereferences to the zone's [`Network`].
///
/// Everything that is opened on that network is shared only with the images in the manifest. A
/// member has a new identity at each start, so a group survives restarts only while a majority of
/// its voters keeps running. Otherwise it waits for the owner to [recover](super::Owner::recover)
/// it.
///
/// # Cancel safety
/// `evicted` is cancel safe. A cancelled `close` goes on in the background.
pub struct Member {
    pub(super) network: Network,
    pub(super) trust: Trust,
    pub(super) cipher: Arc<StoreCipher>,
    pub(super) parent: Parent,
}

impl Member {
    /// Returns the zone.
    pub fn zone(&self) -> &Zone {
        self.trust.zone()
    }

    /// Returns the newest manifest that this member knows.
    pub fn manifest(&self) -> Manifest {
        let current = self.trust.current();
        current
            .expect("the zone's keys come with a manifest")
            .manifest
            .clone()
    }

    /// Returns the number of the secret that encrypts new records. It starts at 1, and grows with
    /// each new manifest and each recovery from a total outage.
    pub fn secret_number(&self) -> u64 {
        self.cipher.secrets() as u64
    }

    /// Returns how many members can be killed at once without stalling the zone or a group that
    /// this member has open. It is 1 with three members, once all of them vote.
    ///
    /// After restarting a member, wait for that member to return at least 1 before you restart the
    /// next. The others take a few seconds to notice a death.
    pub fn can_lose(&self) -> u32 {
        can_lose(self.groups(), &self.local().id())
    }

    /// Resolves when a manifest no longer admits this guest. The other members then refuse it, and
    /// the program should exit.
    pub fn evicted(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let (trust, discovery) = (self.trust.clone(), self.parent.discovery.clone());
        async move {
            let mut manifests = trust.watch();
            loop {
                let (checking, me) = (trust.clone(), discovery.me());
                if blocking(move || checking.excludes(&me)).await {
                    return;
                }
                // A revoked processor is detected only once collateral has arrived, so check again
                // later.
                drop(timeout(EVICTION_CHECK_INTERVAL, manifests.changed()).await);
            }
        }
    }

    /// Leaves the zone. Close the parent network afterwards. See [`Network::close`].
    #[mosaik_macros::precompiled]
    pub async fn close(self) {
        self.network.close().await;
    }

    /// Resolves when the manifest excludes this guest, and an attested member vouches that it is
    /// in use. Anyone can publish an old manifest, so the signature alone is no reason to give up.
    pub(super) async fn excluded(&self) {
        loop {
            self.evicted().await;
            let (trust, catalog) = (self.trust.clone(), self.parent.discovery.catalog());
            let is_in_use = blocking(move || {
                let (current, tag) = (trust.current(), trust.member_tag());
                let mut members = catalog
                    .signed_peers()
                    .filter(|peer| peer.tags().contains(&tag));
                let current = current.as_ref().map(|current| &current.encoded[..]);
                members.any(|member| {
                    trust.published_by(member) == current && trust.admits(member).is_ok()
                }) && trust.excludes(catalog.local())
            });
            if is_in_use.await {
                return;
            }
            tokio::time::sleep(MEMBER_CHECK_INTERVAL).await;
        }
    }

    pub(super) fn not_admitted(&self) -> JoinError {
        match measurements_of(&self.parent.discovery.me()) {
            Some(measurements) => JoinError::NotAdmitted {
                version: self.manifest().version(),
                measurements: Box::new(measurements),
            },
            None => NetworkTdxError::TdxUnsupported.into(),
        }
    }

    pub(super) async fn why_waiting(&self) -> String {
        const ASK_OWNER: &str = "If the zone is new, its owner must run `mosaik zone found`. If all \
                                 members or a majority have stopped, `mosaik zone recover`";
        let (trust, me) = (&self.trust, self.discovery().me());
        if trust.current().is_none() {
            return format!(
                "no node has a manifest of the zone {}. {ASK_OWNER}",
                trust.id()
            );
        }
        match trust.verdict(me).await {
            Ok(_) => format!("no member has handed over the zone's secrets. {ASK_OWNER}"),
            Err(why) => format!("this guest fails the zone's own checks: {why}"),
        }
    }
}

impl Deref for Member {
    type Target = Network;

    fn deref(&self) -> &Network {
        &self.network
    }
}

impl_debug! { Member { zone: .zone().name(), .. } }
