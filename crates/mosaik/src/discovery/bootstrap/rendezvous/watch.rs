//! Refreshes this node's note and contacts the peers that wrote other notes.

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
        util::{NetworkId, PeerId},
    },
    bytes::Bytes,
    iroh::{Endpoint, EndpointAddr, SecretKey},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, HashMap, HashSet},
        net::{Ipv4Addr, Ipv6Addr, SocketAddr},
        sync::Arc,
        time::Duration,
    },
    tokio::time::Instant,
};

/// Bounds of the directory poll interval.
const LOOK_MIN: Duration = Duration::from_millis(100);
const LOOK_MAX: Duration = Duration::from_secs(5);
/// Duration of fast polling after startup.
const EAGER: Duration = Duration::from_secs(3);
/// Time between two refreshes of the own note.
const REFRESH: Duration = Duration::from_secs(15);
/// Peers contacted per poll if more than [`FEW`] are unknown. Catalog sync finds the rest.
const MEET: usize = 4;
/// Up to this many unknown peers are all contacted, since they may not know each other yet.
const FEW: usize = 16;

/// This node's part in the rendezvous directory.
pub(in crate::discovery) struct Rendezvous(Arc<Desk>);

/// Leaves a note and starts looking for those of others.
pub(in crate::discovery) fn start(links: &Links, introducer: &Introducer) -> Option<Rendezvous> {
    let mut locations = Location::all(links.network_id());
    locations.retain(|location| match location.open() {
        Ok(_) => true,
        Err(error) => {
            tracing::warn!(%error, "some processes of this machine may not be found");
            false
        }
    });
    if locations.is_empty() {
        return None;
    }
    let endpoint = links.endpoint()?;
    let desk = Arc::new(Desk {
        network: *links.network_id(),
        secret: endpoint.secret_key().clone(),
        life: introducer.state.me().life(),
        state: Arc::clone(&introducer.state),
        own: Mutex::new(Own {
            left: false,
            notes: locations.iter().map(|_| None).collect(),
        }),
        locations,
    });
    let watcher = Watcher {
        desk: Arc::clone(&desk),
        endpoint,
        introducer: introducer.clone(),
    };
    let first_look = introducer.settling.begin();
    links.tasks().spawn(watcher.run(first_look));
    Some(Rendezvous(desk))
}

impl Rendezvous {
    /// Permanently removes this node's note.
    pub(in crate::discovery) async fn leave(&self) {
        let desk = Arc::clone(&self.0);
        blocking(move || desk.leave()).await;
    }
}

struct Watcher {
    desk: Arc<Desk>,
    endpoint: Endpoint,
    introducer: Introducer,
}

/// File system operations, run on blocking threads.
struct Desk {
    locations: Vec<Location>,
    network: NetworkId,
    secret: SecretKey,
    life: Life,
    state: Arc<State>,
    /// Held while the directories are written to.
    own: Mutex<Own>,
}

/// This node's notes.
struct Own {
    /// Set once the notes have been removed.
    left: bool,
    /// What was written last, in each location.
    notes: Vec<Option<Bytes>>,
}

/// Caches verified notes until their bytes change.
type Seen = HashMap<PeerId, (Vec<u8>, Option<Note>)>;

impl Watcher {
    async fn run(self, first_look: Step) {
        let mut first_look = Some(first_look);
        let started = Instant::now();
        let mut delay = LOOK_MIN;
        let mut written: Option<(EndpointAddr, Instant)> = None;
        let mut seen = Seen::new();
        loop {
            let address = with_loopback(&self.endpoint);
            let due = written
                .as_ref()
                .is_none_or(|(before, at)| *before != address || at.elapsed() >= REFRESH);
            let note = due.then(|| Note::new(address.clone(), self.desk.life));
            let desk = Arc::clone(&self.desk);
            let looked = blocking(move || {
                let unknown = desk.look(note.as_ref(), &mut seen);
                (unknown, seen)
            })
            .await;
            let Some((unknown, now_seen)) = looked else {
                return;
            };
            seen = now_seen;
            match unknown {
                Ok(unknown) => {
                    if due {
                        written = Some((address, Instant::now()));
                    }
                    self.meet(unknown);
                }
                Err(error) => {
                    tracing::debug!(%error, "rendezvous directory");
                    written = None;
                }
            }
            drop(first_look.take());
            if started.elapsed() > EAGER {
                delay = (delay * 3 / 2).min(LOOK_MAX);
            }
            tokio::time::sleep(delay).await;
        }
    }

    fn meet(&self, mut unknown: Vec<EndpointAddr>) {
        let meet = if unknown.len() <= FEW { FEW } else { MEET };
        for _ in 0..meet {
            if unknown.is_empty() {
                return;
            }
            let address = unknown.swap_remove(random_below(unknown.len()));
            self.introducer.found(address, FoundBy::Machine);
        }
    }
}

/// Returns the endpoint's address including loopback, which survives network changes.
fn with_loopback(endpoint: &Endpoint) -> EndpointAddr {
    let sockets = endpoint.bound_sockets().into_iter();
    let everywhere = sockets.filter(|socket| socket.ip().is_unspecified());
    let loopback = everywhere.map(|socket| match socket {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::LOCALHOST, socket.port())),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::LOCALHOST, socket.port())),
    });
    loopback.fold(endpoint.addr(), EndpointAddr::with_ip_addr)
}

impl Desk {
    /// Writes `note`, removes stale notes, and returns the addresses of unknown peers.
    fn look(&self, note: Option<&Note>, seen: &mut Seen) -> Result<Vec<EndpointAddr>, String> {
        let mut own = self.own.lock();
        if own.left {
            return Ok(Vec::new());
        }
        let note = note.map(|note| {
            let bytes = note.encode(&self.secret, &self.network);
            bytes.ok_or("this node has more addresses than a note holds")
        });
        let note = note.transpose()?;
        let me = self.secret.public();
        let mut unknown = BTreeMap::new();
        let mut there = HashSet::new();
        let mut failed = Ok(());
        for (location, ours) in self.locations.iter().zip(&mut own.notes) {
            let mut look = || -> Result<(), String> {
                let directory = location.open().map_err(|error| error.to_string())?;
                self.keep_note(&directory, ours, note.as_ref())?;
                for peer in directory.peers().map_err(|error| error.to_string())? {
                    if peer == me {
                        continue;
                    }
                    there.insert(peer);
                    if let Some(address) = self.examine(&directory, &peer, seen)
                        && !self.state.knows(&peer)
                    {
                        unknown.insert(peer, address);
                    }
                }
                Ok(())
            };
            failed = look().and(failed);
        }
        seen.retain(|peer, _| there.contains(peer));
        if unknown.is_empty() {
            failed?;
        }
        Ok(unknown.into_values().collect())
    }

    /// Ensures that this node's note (`new`, or the last one) is in the directory, unless an
    /// earlier process with the same key has its note there.
    fn keep_note(
        &self,
        directory: &Directory,
        ours: &mut Option<Bytes>,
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
            // Ignore a note left over from a previous incarnation.
            && (ours.is_some() || other.is_of_a_living_process())
        {
            let was_first = other.life < self.life;
            let address = other.address;
            self.state.key_is_shared(SharedKey { address, was_first });
            // Overwrite the note only once, so that the duplicate detects this node too.
            if was_first && ours.is_some() {
                return Ok(());
            }
        }
        let note = new.or(ours.as_ref()).ok_or("the own note is gone")?.clone();
        let written = directory.write(&me, &note);
        written.map_err(|error| error.to_string())?;
        *ours = Some(note);
        Ok(())
    }

    fn leave(&self) {
        let mut own = self.own.lock();
        own.left = true;
        for (location, ours) in self.locations.iter().zip(&own.notes) {
            let me = self.secret.public();
            if let Ok(directory) = location.open()
                && directory.read(&me).as_deref() == ours.as_deref()
            {
                directory.remove(&me);
            }
            location.remove_if_empty();
        }
    }

    /// Returns a peer's address if its note is valid.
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
                tracing::debug!(peer = %peer.fmt_short(), %error, "note refused");
            }
            seen.insert(*peer, (bytes, note.ok()));
        }
        let note = seen.get(peer)?.1.as_ref();
        // A note that cannot be read was not left by a node of this version; its age is unknown.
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
    tokio::task::spawn_blocking(work).await.ok()
}
