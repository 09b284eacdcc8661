//! [`Custody`]: receives a member's keyring, hands it to new members, rotates it and backs it up.
//!
//! Each new manifest leads to a new secret, which is encrypted only to the peers that satisfy that
//! manifest. It therefore does not matter whether an evicted peer is still connected somewhere.

use {
    super::{
        JoinError,
        envelope::{self, Recipient},
        keyring::{BACKUP_FILE, Backup, Keyring, StoreCipher},
        register::{Keys, Register},
        trust::{Current, Trust},
    },
    bytes::Bytes,
    chrono::{TimeDelta, Utc},
    core::time::Duration,
    mosaik_groups::{Groups, NodeStore},
    mosaik_peers::{
        discovery::Discovery,
        peer::{PeerEntry, Ticket, TicketClass},
        util::{GroupId, PeerId, blocking, replace_file},
    },
    mosaik_primitives::Digest,
    mosaik_storage::CipherError,
    std::{collections::BTreeMap, io, path::PathBuf, sync::Arc},
    tokio::{
        sync::oneshot,
        time::{Instant, sleep, timeout},
    },
};

/// The longest time between two checks, and how long other members leave a task to the leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest time between two checks.
const CHECK_PAUSE: Duration = Duration::from_millis(20);
const WARNING_INTERVAL: Duration = Duration::from_hours(1);
/// How long before a manifest expires the members start to warn.
const EXPIRY_NOTICE: TimeDelta = TimeDelta::days(7);

/// The parts of a guest that both its custody and its order handler use.
pub(super) struct Guest {
    pub(super) trust: Trust,
    pub(super) register: Arc<Register>,
    pub(super) cipher: Arc<StoreCipher>,
    /// `discovery` and `groups` belong to the zone's network, not to the parent.
    pub(super) discovery: Discovery,
    pub(super) groups: Groups,
    pub(super) directory: Option<PathBuf>,
    /// The groups that the directory held at the start.
    pub(super) stored: Vec<GroupId>,
}

impl Guest {
    /// Returns whether a peer, or this node, has joined the zone.
    pub(super) fn has_joined(&self, peer: &PeerEntry) -> bool {
        peer.tags().contains(&self.trust.member_tag())
    }

    fn recipient_class(&self) -> TicketClass {
        self.trust.id().derive("recipient")
    }

    /// Seals `keyring` for the peers that satisfy the manifest. Envelopes in `kept` are reused.
    /// Returns `None` if this node does not satisfy it, or if the manifest changed meanwhile.
    pub(super) async fn seal_keys(
        self: &Arc<Self>,
        keyring: &Keyring,
        current: Arc<Current>,
        mut kept: BTreeMap<PeerId, Bytes>,
    ) -> Option<Keys> {
        let (guest, (secret, keyring)) = (Arc::clone(self), keyring.seal()?);
        blocking(move || {
            let seal_for = |peer: &PeerEntry| {
                let key = peer.tickets_of(guest.recipient_class()).next()?;
                let key = Digest::from_bytes(key.data().try_into().ok()?);
                guest.trust.admits(peer).ok()?;
                envelope::seal(&key, guest.trust.id(), &secret)
            };
            let catalog = guest.discovery.catalog();
            let envelopes = catalog.iter_signed().filter_map(|peer| {
                let envelope = kept.remove(peer.id()).or_else(|| seal_for(peer))?;
                Some((*peer.id(), envelope))
            });
            let envelopes: BTreeMap<_, _> = envelopes.collect();
            let is_current = Arc::ptr_eq(&guest.trust.current()?, &current);
            (is_current && envelopes.contains_key(catalog.local().id())).then(|| Keys {
                manifest: current.encoded.clone(),
                manifest_version: current.manifest.version(),
                keyring,
                envelopes,
            })
        })
        .await
    }
}

pub(super) struct Custody {
    guest: Arc<Guest>,
    recipient: Recipient,
    keyring: Option<Keyring>,
    /// The sealed keyring that was last opened, and whether it lacked secrets that this member has.
    opened: Option<(Bytes, bool)>,
    /// The backup on the disk. Its `position` is updated at each comparison, even if nothing is
    /// written.
    saved: Option<Backup>,
    /// Since when the keys in the register have needed to be changed.
    due_since: Option<Instant>,
    warned_of_backup: Option<Instant>,
    warned_of_expiry: Option<Instant>,
    reported_expiry: Option<Instant>,
}

fn is_due(warned: &mut Option<Instant>) -> bool {
    let is_due = warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if is_due {
        *warned = Some(Instant::now());
    }
    is_due
}

impl Custody {
    /// Publishes the key to which members encrypt this guest's envelope.
    pub(super) fn new(guest: Arc<Guest>) -> Self {
        let recipient = Recipient::from_seed(envelope::random());
        let key = Bytes::copy_from_slice(recipient.public.as_bytes());
        guest
            .discovery
            .add_ticket(Ticket::new(guest.recipient_class(), key));
        Self {
            guest,
            recipient,
            keyring: None,
            opened: None,
            saved: None,
            due_since: None,
            warned_of_backup: None,
            warned_of_expiry: None,
            reported_expiry: None,
        }
    }

    /// Runs until the zone's network closes. Reports to `unlocked` when the store can be used.
    pub(super) async fn run(
        mut self,
        store: Option<NodeStore>,
        unlocked: oneshot::Sender<Result<(), JoinError>>,
    ) {
        while self.keyring.is_none() {
            self.next_change().await;
            self.receive();
        }
        let result = self.unlock(store).await;
        let has_failed = result.is_err();
        if unlocked.send(result).is_err() || has_failed {
            return;
        }
        loop {
            let is_new = self.receive();
            // The backup comes first, so that the owner can decrypt all that the store holds. If it
            // fails, the new secret is used anyway: an evicted guest knows the old one.
            if let Err(error) = self.back_up().await
                && is_due(&mut self.warned_of_backup)
            {
                let zone = self.guest.trust.zone().name();
                error!(zone, %error, "the zone's keyring was not saved; recovery needs another member's copy");
            }
            if let Some(keyring) = self.keyring.as_ref().filter(|_| is_new) {
                self.guest.cipher.install(keyring);
            }
            self.distribute_keys().await;
            self.withdraw_allowances().await;
            self.warn_of_expiry();
            self.next_change().await;
        }
    }

    async fn next_change(&self) {
        let (mut catalog, mut manifest) = (
            self.guest.discovery.catalog_watch(),
            self.guest.trust.watch(),
        );
        let updated = self.guest.register.when().updated();
        catalog.mark_unchanged();
        sleep(CHECK_PAUSE).await;
        let changed = async {
            tokio::select! {
                () = updated => {}
                _ = catalog.changed() => {}
                _ = manifest.changed() => {}
            }
        };
        // The next check is due whether something has changed or the wait has timed out.
        drop(timeout(CHECK_INTERVAL, changed).await);
    }

    async fn unlock(&mut self, store: Option<NodeStore>) -> Result<(), JoinError> {
        self.guest
            .cipher
            .install(self.keyring.as_ref().expect("received"));
        if let Some(mut store) = store {
            // Verify first: the backup on the disk may hold the only key to a store that fails.
            let verified = blocking(move || store.verify()).await;
            verified.map_err(|error| {
                if CipherError::NoKey.has_caused(&error) {
                    JoinError::UnknownSecret
                } else {
                    JoinError::Tampered(error.to_string())
                }
            })?;
        }
        self.back_up().await.map_err(JoinError::Keyring)
    }

    /// Opens the register's keyring if that has changed. Returns whether it did.
    fn receive(&mut self) -> bool {
        let Some(keys) = self.guest.register.keys() else {
            return false;
        };
        self.guest.trust.learn(&keys.manifest);
        if self
            .opened
            .as_ref()
            .is_some_and(|(opened, _)| *opened == keys.keyring)
        {
            return false;
        }
        let open = || {
            let envelope = keys.envelopes.get(self.guest.discovery.me().id())?;
            let secret = self.recipient.open(self.guest.trust.id(), envelope)?;
            Keyring::open(secret.as_slice().try_into().ok()?, &keys.keyring)
        };
        let Some(received) = open() else {
            return false;
        };
        let own = self.keyring.get_or_insert_with(|| received.clone());
        own.merge(&received);
        self.opened = Some((keys.keyring, own.secrets.len() > received.secrets.len()));
        true
    }

    /// Rotates the secret after a new manifest, and gives it to the members that lack it.
    async fn distribute_keys(&mut self) {
        let guest = &self.guest;
        let (Some(keys), Some(current), Some(keyring), Some((opened, is_behind))) = (
            guest.register.keys(),
            guest.trust.current(),
            &self.keyring,
            &self.opened,
        ) else {
            return;
        };
        let must_rotate = *is_behind || keys.manifest_version < current.manifest.version();
        let waits = |peer: &PeerEntry| !keys.envelopes.contains_key(peer.id());
        let is_needed = must_rotate
            || guest
                .discovery
                .catalog()
                .iter_signed()
                .any(|peer| waits(peer));
        if !is_needed || *opened != keys.keyring {
            self.due_since = None;
            return;
        }
        let (since, leader) = (
            *self.due_since.get_or_insert_with(Instant::now),
            guest.register.status().leader,
        );
        let is_leader = leader == Some(*guest.discovery.me().id());
        if leader.is_none() || !is_leader && since.elapsed() < CHECK_INTERVAL {
            return;
        }
        let (mut keyring, mut kept) = (keyring.clone(), keys.envelopes.clone());
        if must_rotate {
            keyring.rotate();
            kept.clear();
        }
        let Some(new) = guest.seal_keys(&keyring, current, kept).await else {
            return;
        };
        if (must_rotate || new.envelopes != keys.envelopes)
            && let Err(error) = guest.register.replace_keys(Some(keys), new).await
        {
            debug!(%error, "the zone's keys were not updated; trying again");
        }
    }

    async fn back_up(&mut self) -> io::Result<()> {
        let guest = &self.guest;
        let (Some(directory), Some(keyring), Some(current)) =
            (&guest.directory, &self.keyring, guest.trust.current())
        else {
            return Ok(());
        };
        let position = guest.register.position();
        let saved = self.saved.as_ref();
        if saved.is_some_and(|saved| saved.position == position && saved.keyring == *keyring) {
            return Ok(());
        }
        let backup = Backup {
            keyring: keyring.clone(),
            groups: guest.register.groups(),
            manifest_version: current.manifest.version(),
            voters: guest
                .register
                .status()
                .voters()
                .map(|voter| voter.peer)
                .collect(),
            writer: Some(*guest.discovery.me().id()),
            position,
        };
        if saved.is_none_or(|saved| {
            Backup {
                position,
                ..saved.clone()
            } != backup
        }) {
            let sealed = backup.seal(current.manifest.recovery_key(), guest.trust.id());
            let sealed = sealed.ok_or_else(|| io::Error::other("invalid recovery key"))?;
            let path = directory.join(BACKUP_FILE);
            blocking(move || replace_file(&path, &sealed)).await?;
        }
        self.saved = Some(backup);
        Ok(())
    }

    async fn withdraw_allowances(&self) {
        let me = *self.guest.discovery.me().id();
        let groups = self.guest.groups.overview().into_iter();
        let led = groups.filter(|group| group.shared.status.lock().leader == Some(me));
        for group in led.map(|group| *group.id()).collect::<Vec<_>>() {
            if let Err(error) = self.guest.register.note_running(group).await {
                debug!(%error, "a recovered group was not recorded; trying again");
                return;
            }
        }
    }

    fn warn_of_expiry(&mut self) {
        const REMEDY: &str = "the owner must run `mosaik zone sign` and `mosaik zone publish`";
        let Some(expires) = self
            .guest
            .trust
            .current()
            .map(|current| current.manifest.expires())
        else {
            return;
        };
        let (zone, left) = (self.guest.trust.zone().name(), expires - Utc::now());
        if left > TimeDelta::zero() {
            self.reported_expiry = None;
            if left < EXPIRY_NOTICE && is_due(&mut self.warned_of_expiry) {
                warn!(zone, %expires, "the zone stops when its manifest expires; {REMEDY}");
            }
        } else if is_due(&mut self.reported_expiry) {
            error!(zone, %expires, "the zone has stopped because its manifest has expired; {REMEDY}");
        }
    }
}
