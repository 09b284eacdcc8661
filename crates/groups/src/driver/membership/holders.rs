//! Keeps a new member from bootstrapping a group whose state another process on this machine holds,
//! even if that process does not answer.

use {
    crate::{
        driver::{
            io::{Io, peer_key},
            member::Member,
        },
        founding::{
            directories::{self, Note},
            servers::KnownServers,
        },
    },
    core::time::Duration,
    mosaik_peers::{
        discovery::Holdings,
        util::{GroupId, PeerId},
    },
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Input, LogIndex, Status},
    std::collections::HashMap,
};

/// How long a scan of the other nodes' lists is reused, so that many new groups share one scan.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);

/// The groups whose state the nodes on this machine hold.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// Created on first use, so that a node without groups creates no file.
    holdings: Option<Holdings>,
    others: HashMap<GroupId, Vec<(PeerId, u32)>>,
    scan_at: Instant,
    /// Whether scans include the slow search for removed lists. Set once a member that may
    /// bootstrap asks, because only those need it.
    is_thorough: bool,
    /// The known servers, and when they must be read again.
    servers: Option<(KnownServers, Instant)>,
    directories: (Vec<Note>, Instant),
}

impl Io {
    /// Returns the notes on the network's data directories on this machine.
    pub(in crate::driver) fn directories(&mut self) -> &[Note] {
        if self.now >= self.holders.directories.1 && self.discovery.uses_runtime_directory() {
            self.holders.directories = (
                directories::of(self.links.network_id()),
                self.now + SCAN_INTERVAL,
            );
        }
        &self.holders.directories.0
    }

    pub(super) fn known_servers(&mut self) -> &KnownServers {
        self.holders
            .servers
            .take_if(|(_, until)| self.now >= *until);
        let read = || {
            (
                KnownServers::read(&self.discovery),
                self.now + SCAN_INTERVAL,
            )
        };
        &self.holders.servers.get_or_insert_with(read).0
    }

    /// Returns `None` if this node does not look for peers in the runtime directory.
    fn holdings(&mut self) -> Option<&mut Holdings> {
        let create = || Holdings::new(*self.links.network_id(), self.links.local_id());
        let is_used = self.discovery.uses_runtime_directory();
        is_used.then(|| self.holders.holdings.get_or_insert_with(create))
    }

    /// Returns the other nodes on this machine that hold the state of `group`, with their process
    /// ids.
    fn holders_of(&mut self, group: &GroupId) -> Vec<(PeerId, u32)> {
        if self.now >= self.holders.scan_at {
            self.holders.scan_at = self.now + SCAN_INTERVAL;
            if self.holders.is_thorough
                && let Some(own) = self.holdings()
            {
                own.find_removed();
            }
            self.holders.others = self.holdings().map_or_default(|own| own.of_others());
        }
        self.holders.others.get(group).cloned().unwrap_or_default()
    }
}

/// Returns whether the member's log has more than an uncommitted first entry.
pub(crate) fn holds_state(status: &Status) -> bool {
    !status.commit.is_zero() || status.last.index > LogIndex(1)
}

impl Member {
    /// Tells the other nodes on this machine whether this member holds the group's state.
    pub(crate) fn set_holding(&mut self, holds: bool, io: &mut Io) {
        if holds != self.membership.holding.is_some()
            && !self.config.naming.is_unlisted
            && let Some(holdings) = io.holdings()
        {
            match self.membership.holding.take() {
                Some(key) => holdings.remove(key),
                None => self.membership.holding = Some(holdings.insert(self.config.group_id())),
            }
        }
    }

    /// While this member has no state, tells the core which nodes on this machine have it.
    pub(crate) fn review_holders(&mut self, io: &mut Io) {
        // Only the registry founds an unlisted group, and it knows whether the group exists.
        if self.membership.holding.is_some() || self.config.naming.is_unlisted {
            return;
        }
        if !self.membership.observes && !io.holders.is_thorough {
            (io.holders.is_thorough, io.holders.scan_at) = (true, io.now);
        }
        let mut holders = io.holders_of(self.config.group_id());
        // Servers with credentials accept no other node's copy. If they waited for one, any node
        // could block the name.
        if self.shared.enforces_grants() {
            holders.retain(|(peer, _)| self.shared.lists_keeper(peer));
        }
        // A peer that refuses this node, or is refused by it, will never send a hello. The
        // `refusals` module decides whether such a peer counts.
        holders.retain(|(peer, _)| {
            let evidence = self
                .membership
                .bonds
                .get(&peer_key(peer))
                .map(|bond| &bond.evidence);
            let rights = io
                .discovery
                .entry(peer)
                .and_then(|info| self.membership.admission.of(&info));
            !evidence.is_some_and(|evidence| evidence.is_rejected || evidence.refuses_us.is_some())
                && !matches!(rights, Some(Err(_)))
        });
        if holders != self.membership.local_holders {
            let keys = holders.iter().map(|(peer, _)| peer_key(peer)).collect();
            self.membership.local_holders = holders;
            self.handle(Input::LocalHolders(keys), io);
        }
    }
}
