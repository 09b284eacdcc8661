//! Finds peers on this machine through notes: files with a node's address in a shared directory.
//! Keeps this node's note fresh and contacts the authors of the other notes.

use {
    super::{
        directory::{Directory, Location},
        note::Note,
    },
    crate::{
        discovery::{
            FoundBy, SharedKey,
            bootstrap::{introduce::Introducer, settling::Step},
            driver::random_below,
            state::State,
        },
        peer::Life,
        transport::links::Links,
        util::{Backoff, NetworkId, PeerId},
    },
    bytes::Bytes,
    iroh::{Endpoint, EndpointAddr, SecretKey},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, HashMap, HashSet},
        fs::File,
        net::{Ipv4Addr, Ipv6Addr, SocketAddr},
        sync::Arc,
        time::Duration,
    },
    tokio::time::Instant,
};

const POLL_MIN: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(5);
const FAST_POLL_PERIOD: Duration = Duration::from_secs(3);
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
/// How many peers to contact at a time in a network of more than [`FEW_PEERS`]. The others are
/// learned from the contacted peers' catalogs.
const MAX_CONTACTS: usize = 2;
/// A contact stops counting towards [`MAX_CONTACTS`] after this long, so that unresponsive peers do
/// not hold up the search for the first peer.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
/// If there are at most this many peers in the catalog, and at most this many others in the
/// directory, all of those are contacted, because they may not know each other yet.
const FEW_PEERS: usize = 16;

/// A handle for removing this node's note on shutdown.
pub(in crate::discovery) struct Rendezvous(Arc<NoteFiles>);

/// Spawns the task that writes this node's note and polls for other notes.
pub(in crate::discovery) fn start(links: &Links, introducer: &Introducer) -> Option<Rendezvous> {
    let mut locations = Location::all(links.network_id());
    locations.retain(|location| match location.open() {
        Ok(_) => true,
        Err(error) => {
            warn!(%error, "some processes of this machine may not be found");
            false
        }
    });
    if locations.is_empty() {
        return None;
    }
    let endpoint = links.endpoint()?;
    let files = Arc::new(NoteFiles {
        network: *links.network_id(),
        secret: endpoint.secret_key().clone(),
        life: introducer.state.me().life(),
        state: Arc::clone(&introducer.state),
        own: Mutex::new(OwnNotes {
            left: false,
            notes: locations.iter().map(|_| OwnNote::default()).collect(),
        }),
        locations,
    });
    let watcher = Watcher {
        files: Arc::clone(&files),
        endpoint,
        introducer: introducer.clone(),
        contacts: Vec::new(),
    };
    let first_scan = introducer.settling.begin();
    links.tasks().spawn(watcher.run(first_scan));
    Some(Rendezvous(files))
}

impl Rendezvous {
    /// Permanently removes this node's note.
    pub(in crate::discovery) async fn leave(&self) {
        let files = Arc::clone(&self.0);
        blocking(move || files.leave()).await;
    }

    /// Returns the process id in a peer's note.
    pub(in crate::discovery) async fn pid_of(&self, peer: PeerId) -> Option<i32> {
        let files = Arc::clone(&self.0);
        let read = move || {
            files.locations.iter().find_map(|location| {
                let bytes = location.open().ok()?.read(&peer)?;
                Note::decode(&bytes, &files.network, &peer).ok()?.pid()
            })
        };
        blocking(read).await.flatten()
    }
}

struct Watcher {
    files: Arc<NoteFiles>,
    endpoint: Endpoint,
    introducer: Introducer,
    /// The peers that are being contacted, and since when.
    contacts: Vec<(PeerId, Instant)>,
}

/// File system operations, run on blocking threads.
struct NoteFiles {
    locations: Vec<Location>,
    network: NetworkId,
    secret: SecretKey,
    life: Life,
    state: Arc<State>,
    /// The notes that this node has written. Keep this locked while writing to the directories.
    own: Mutex<OwnNotes>,
}

struct OwnNotes {
    /// Set when this node leaves and removes its notes, so that they are not written again.
    left: bool,
    /// The last note written to each location.
    notes: Vec<OwnNote>,
}

#[derive(Default)]
struct OwnNote {
    bytes: Option<Bytes>,
    lock: Option<File>,
}

/// Each peer's note file, raw and decoded, so that an unchanged file is not verified again.
type Seen = HashMap<PeerId, (Vec<u8>, Option<Note>)>;

impl Watcher {
    async fn run(mut self, first_scan: Step) {
        let mut first_scan = Some(first_scan);
        let started = Instant::now();
        let mut poll = Backoff::new(POLL_MIN, POLL_MAX);
        let mut written: Option<(EndpointAddr, Instant)> = None;
        let mut seen = Seen::new();
        loop {
            let address = with_loopback(&self.endpoint);
            let due = written
                .as_ref()
                .is_none_or(|(before, at)| *before != address || at.elapsed() >= REFRESH_INTERVAL);
            let note = due.then(|| Note::new(address.clone(), self.files.life));
            let files = Arc::clone(&self.files);
            let scanned = blocking(move || {
                let unknown = files.scan(note.as_ref(), &mut seen);
                (unknown, seen)
            })
            .await;
            let Some((unknown, now_seen)) = scanned else {
                return;
            };
            seen = now_seen;
            let mut is_idle = false;
            match unknown {
                Ok(unknown) => {
                    if due {
                        written = Some((address, Instant::now()));
                    }
                    is_idle = unknown.is_empty() && self.introducer.state.is_idle();
                    self.meet(unknown);
                }
                Err(error) => {
                    debug!(%error, "rendezvous directory");
                    written = None;
                }
            }
            drop(first_scan.take());
            // A node that knows many peers hears of newcomers from them. If all nodes kept polling
            // quickly, each would connect to every newcomer.
            if started.elapsed() > FAST_POLL_PERIOD || self.knows_many() {
                poll.double();
            }
            tokio::time::sleep(if is_idle {
                REFRESH_INTERVAL
            } else {
                poll.delay()
            })
            .await;
        }
    }

    fn knows_many(&self) -> bool {
        self.introducer.state.snapshot().signed_peers_count() > FEW_PEERS
    }

    fn meet(&mut self, mut unknown: Vec<EndpointAddr>) {
        // Wait for running contacts. On a busy machine, more handshakes would only slow them down.
        let has_peers = self.introducer.state.snapshot().signed_peers_count() > 0;
        self.contacts.retain(|(peer, since)| {
            (has_peers || since.elapsed() < CONTACT_TIMEOUT) && self.introducer.is_contacting(peer)
        });
        let meet = if unknown.len() > FEW_PEERS || self.knows_many() {
            MAX_CONTACTS.saturating_sub(self.contacts.len())
        } else {
            FEW_PEERS
        };
        for _ in 0..meet {
            if unknown.is_empty() {
                return;
            }
            let address = unknown.swap_remove(random_below(unknown.len()));
            let peer = address.id;
            if self.introducer.found(address, FoundBy::Machine) {
                self.contacts.push((peer, Instant::now()));
            }
        }
    }
}

/// Returns the endpoint's addresses plus loopback ones, which still work after a network change.
fn with_loopback(endpoint: &Endpoint) -> EndpointAddr {
    let sockets = endpoint.bound_sockets().into_iter();
    let everywhere = sockets.filter(|socket| socket.ip().is_unspecified());
    let loopback = everywhere.map(|socket| match socket {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::LOCALHOST, socket.port())),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::LOCALHOST, socket.port())),
    });
    loopback.fold(endpoint.addr(), EndpointAddr::with_ip_addr)
}

impl NoteFiles {
    /// Writes `note`, removes stale notes, and returns the addresses of unknown peers.
    fn scan(&self, note: Option<&Note>, seen: &mut Seen) -> Result<Vec<EndpointAddr>, String> {
        let mut own = self.own.lock();
        if own.left {
            return Ok(Vec::new());
        }
        let note = note.map(|note| {
            let bytes = note.encode(&self.secret, &self.network);
            bytes.ok_or("too many addresses for the rendezvous file")
        });
        let note = note.transpose()?;
        let catalog = self.state.snapshot();
        let known = catalog
            .signed_peers()
            .map(|peer| *peer.id())
            .chain([self.secret.public()]);
        let known = known
            .map(|peer| Digest::from_bytes(*peer.as_bytes()))
            .collect();
        let mut unknown = BTreeMap::new();
        let mut present = HashSet::new();
        let mut failed = Ok(());
        for (location, ours) in self.locations.iter().zip(&mut own.notes) {
            let mut scan = || -> Result<(), String> {
                let directory = location.open().map_err(|error| error.to_string())?;
                self.keep_note(&directory, ours, note.as_ref())?;
                let mut peers = directory.peers(&known).map_err(|error| error.to_string())?;
                present.extend(peers.iter().copied());
                // Read only a few notes, because each has a signature to check, and only a few
                // peers will be contacted.
                while !peers.is_empty() && unknown.len() <= FEW_PEERS {
                    let peer = peers.swap_remove(random_below(peers.len()));
                    if let Some(address) = self.examine(&directory, &peer, seen) {
                        unknown.insert(peer, address);
                    }
                }
                Ok(())
            };
            failed = scan().and(failed);
        }
        seen.retain(|peer, _| present.contains(peer));
        let notes = seen.values().filter_map(|(_, note)| note.as_ref());
        let process = |note: &Note| (note.address.id, note.pid().map(i32::cast_unsigned));
        let live = notes.filter(|note| !note.is_stale()).map(process);
        self.state.attempts.vouched.set_neighbours(live.collect());
        if unknown.is_empty() {
            failed?;
        }
        Ok(unknown.into_values().collect())
    }

    /// Writes `new` as this node's note, or restores its previous note, `ours`, if the file was
    /// removed or replaced. If an older process with the same key wrote the file, overwrites it
    /// only on this node's first write.
    fn keep_note(
        &self,
        directory: &Directory,
        OwnNote { bytes: ours, lock }: &mut OwnNote,
        new: Option<&Bytes>,
    ) -> Result<(), String> {
        let me = self.secret.public();
        let found = directory.read(&me);
        let is_ours = ours.is_some() && ours.as_deref() == found.as_deref();
        if is_ours && new.is_none() {
            return Ok(());
        }
        let note = found.filter(|_| !is_ours);
        let note = note.and_then(|bytes| Note::decode(&bytes, &self.network, &me).ok());
        if let Some(other) = note.filter(|note| note.life != self.life && !note.is_stale())
            // On the first write, ignore a note left over from an earlier run of this node.
            && (ours.is_some() || other.is_of_a_living_process())
        {
            let was_first = other.life < self.life;
            let address = other.address;
            self.state.key_is_shared(SharedKey { address, was_first });
            // Another process uses this node's key. If that process is older, overwrite its note
            // only once, on our first write, so that it notices the conflict too.
            if was_first && ours.is_some() {
                return Ok(());
            }
        }
        let note = new
            .or(ours.as_ref())
            .ok_or("this node's rendezvous file is missing")?
            .clone();
        let written = directory.write(&me, &note);
        written.map_err(|error| error.to_string())?;
        *ours = Some(note);
        // Without file locks, the note still expires.
        *lock = directory.hold(&me).ok();
        Ok(())
    }

    fn leave(&self) {
        let mut own = self.own.lock();
        own.left = true;
        for (location, ours) in self.locations.iter().zip(&own.notes) {
            let me = self.secret.public();
            if let Ok(directory) = location.open()
                && directory.read(&me).as_deref() == ours.bytes.as_deref()
            {
                directory.remove(&me);
            }
            location.remove_if_empty();
        }
    }

    fn examine(
        &self,
        directory: &Directory,
        peer: &PeerId,
        seen: &mut Seen,
    ) -> Option<EndpointAddr> {
        let bytes = directory.read(peer)?;
        if seen.get(peer).is_none_or(|(before, _)| *before != bytes) {
            let note = Note::decode(&bytes, &self.network, peer);
            if let Err(error) = &note {
                debug!(peer = %peer.fmt_short(), %error, "note refused");
            }
            seen.insert(*peer, (bytes, note.ok()));
        }
        let note = seen.get(peer)?.1.as_ref();
        // Leave an unreadable note in place: another mosaik version may have written it.
        let note = note?;
        if note.is_stale() {
            directory.remove(peer);
            return None;
        }
        Some(note.address.clone())
    }
}

/// Runs `work` on a blocking thread. Returns `None` if the runtime shuts down.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    crate::util::spawn_blocking(work).await.ok()
}
