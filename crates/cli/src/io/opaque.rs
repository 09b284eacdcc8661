//! Warns subscribers about "opaque" lines, which are not JSON and so have no fields for `--where`.
//!
//! Only the publisher evaluates selections, so it announces the number of such lines in a
//! [`Ticket`] in its peer entry. The subscriber reads the ticket and prints the warning.

use {
    crate::session::say,
    bytes::Bytes,
    core::time::Duration,
    mosaik::{
        Criteria, Network, PeerId, StreamId, UniqueId,
        discovery::{Event, PeerEntry},
        futures,
        streams::status::ChannelInfo,
        tickets::Ticket,
    },
    std::collections::HashMap,
    tokio::{
        sync::broadcast::{Receiver, error::RecvError},
        time::timeout,
    },
};

/// The class of the ticket in which a publisher advertises how many of its lines were not JSON.
const CLASS: &str = "mosaik.cli.opaque";
/// How long an exiting publisher tries to tell subscribers its final count of non-JSON lines.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// The count is announced again only after growing by this factor, because each announcement is
/// broadcast to the whole network.
const GROWTH: u64 = 10;

/// Announces a publisher's count of non-JSON lines.
pub(crate) struct Announcer<'n> {
    network: &'n Network,
    stream: StreamId,
    announced: u64,
}

impl<'n> Announcer<'n> {
    pub(crate) const fn new(network: &'n Network, stream: StreamId) -> Self {
        Self {
            network,
            stream,
            announced: 0,
        }
    }

    /// Announces the number of non-JSON lines if it has grown `GROWTH`-fold since it was last sent.
    pub(crate) fn update(&mut self, lines: u64) {
        if lines > 0 && lines >= self.announced.saturating_mul(GROWTH) {
            self.say(lines);
        }
    }

    /// Announces the final count and tries to deliver it to subscribers before the stream ends.
    pub(crate) async fn finish(
        &mut self,
        lines: u64,
        subscribers: impl Iterator<Item = ChannelInfo>,
    ) {
        if lines == 0 {
            return;
        }
        let ticket = self.say(lines);
        let selecting = subscribers.filter(|one| *one.criteria() != Criteria::default());
        let selecting: Vec<ChannelInfo> = selecting.collect();
        let discovery = self.network.discovery();
        let delivery = async {
            // The local entry is updated asynchronously, so wait until it contains the ticket.
            let mut catalog = discovery.catalog_watch();
            let published =
                catalog.wait_for(|catalog| catalog.local().tickets().contains_key(&ticket));
            if published.await.is_err() {
                return;
            }
            // Sync catalogs twice. In the first sync, the subscriber only learns that this node's
            // entry has changed and requests it, so the entry may not have arrived yet.
            for _ in 0..2 {
                let addresses = selecting.iter().map(|one| one.peer().address().clone());
                let syncs = addresses.map(|address| discovery.sync_with(address));
                futures::future::join_all(syncs).await;
            }
        };
        // Best effort: an unreachable subscriber misses only the warning.
        let _ = timeout(SYNC_TIMEOUT, delivery).await;
    }

    /// Publishes the number of non-JSON lines as a ticket in this node's entry, and returns its id.
    fn say(&mut self, lines: u64) -> UniqueId {
        self.announced = lines;
        let data = [self.stream.as_bytes(), &lines.to_le_bytes()[..]].concat();
        let ticket = Ticket::new(UniqueId::from(CLASS), Bytes::from(data));
        let id = ticket.id();
        self.network.discovery().replace_ticket(ticket);
        id
    }
}

fn announced_by(peer: &PeerEntry, stream: &StreamId) -> Option<u64> {
    let of_stream = |ticket: &Ticket| {
        let lines = ticket.data().strip_prefix(&stream.as_bytes()[..])?;
        Some(u64::from_le_bytes(lines.try_into().ok()?))
    };
    peer.tickets_of(UniqueId::from(CLASS)).find_map(of_stream)
}

/// Collects the publishers' counts of non-JSON lines for a subscriber.
pub(crate) struct Listener {
    events: Receiver<Event>,
    stream: StreamId,
    lines: HashMap<PeerId, u64>,
}

impl Listener {
    pub(crate) fn new(network: &Network, stream: StreamId) -> Self {
        let mut listener = Self {
            events: network.discovery().events(),
            stream,
            lines: HashMap::new(),
        };
        let known = network.discovery().catalog();
        known.peers().for_each(|peer| listener.note(peer));
        listener
    }

    /// Tracks each publisher's count of non-JSON lines, and prints a warning when the first
    /// count arrives. Never resolves.
    pub(crate) async fn listen(&mut self) {
        loop {
            match self.events.recv().await {
                Ok(Event::PeerDiscovered(peer) | Event::PeerUpdated(peer)) => self.note(&peer),
                // Missed events are harmless, because the publisher's next announcement has a newer
                // count.
                Ok(Event::PeerDeparted(_)) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return std::future::pending().await,
            }
        }
    }

    /// Prints the total number of lines that were not JSON.
    pub(crate) fn conclude(mut self) {
        while let Ok(event) = self.events.try_recv() {
            if let Event::PeerDiscovered(peer) | Event::PeerUpdated(peer) = event {
                self.note(&peer);
            }
        }
        match self
            .lines
            .values()
            .fold(0, |sum: u64, lines| sum.saturating_add(*lines))
        {
            0 => {}
            1 => say!("1 line was not JSON; --where finds no fields in it"),
            lines => say!("{lines} lines were not JSON; --where finds no fields in them"),
        }
    }

    fn note(&mut self, peer: &PeerEntry) {
        let Some(lines) = announced_by(peer, &self.stream) else {
            return;
        };
        if self.lines.is_empty() {
            say!("there are lines that are not JSON; --where finds no fields in them");
        }
        self.lines.insert(*peer.id(), lines);
    }
}
