//! Uses the discovery catalog to choose the peers that each group connects to.

use {
    crate::driver::{
        backlog::PeerEvent,
        inbox::Slot,
        io::{Io, peer_key},
        member::Member,
        run::Driver,
    },
    mosaik_peers::{
        peer::{PeerEntryVersion, PeerInfo},
        util::PeerId,
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Input, PeerKey},
    std::collections::{BTreeSet, HashMap},
};

/// How many other observers an observer bonds with, to take catch-up load off the voters.
const OBSERVER_BONDS: usize = 2;

/// The peers that discovery shows in a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) peers: BTreeSet<PeerKey>,
    /// Those of `peers` that are observers.
    observers: BTreeSet<PeerKey>,
}

impl Listed {
    fn add(&mut self, info: &PeerInfo, group: &Digest) {
        let key = peer_key(info.id());
        self.peers.insert(key);
        if info.observes(group) {
            self.observers.insert(key);
        }
    }

    /// Returns the group members to connect to. That is all of them, except that an observer
    /// connects to only `OBSERVER_BONDS` other observers: those that follow it in a ring sorted by
    /// key.
    fn wanted(&self, me: PeerKey, observes: bool) -> BTreeSet<PeerKey> {
        if !observes {
            return self.peers.clone();
        }
        let others = self.peers.difference(&self.observers);
        let after = self.observers.range(me..).chain(&self.observers);
        others.chain(after.take(OBSERVER_BONDS)).copied().collect()
    }
}

/// What the last catalog scan has found.
#[derive(Debug, Default)]
pub(crate) struct SeenVersions {
    all: HashMap<PeerId, PeerEntryVersion>,
    /// The eligible peers that list any group, and the version of the grants.
    listing: (
        HashMap<PeerId, PeerEntryVersion>,
        Option<mosaik_peers::credentials::Version>,
    ),
}

impl Driver {
    pub(crate) fn read_catalog(&mut self) {
        let (mut changed, mut seen, mut listing) = (Vec::new(), HashMap::new(), Vec::new());
        for info in self.io.discovery.infos() {
            let peer = *info.id();
            let version = info.update_version();
            if self.seen.all.get(&peer) != Some(&version) {
                changed.push(peer);
                if let Some(entry) = info.as_signed() {
                    self.io.peers.set_entry(&peer, entry);
                }
            }
            seen.insert(peer, version);
            if !info.groups().is_empty() && self.io.discovery.is_eligible(&info) {
                listing.push(info);
            }
        }
        self.seen.all = seen;
        let versions = listing
            .iter()
            .map(|info| (*info.id(), info.update_version()));
        let grants = self.io.discovery.access().map(|access| access.version());
        // Skip the pass over all groups if no listing has changed, because a server's clients come
        // and go often.
        if std::mem::replace(&mut self.seen.listing, (versions.collect(), grants))
            != self.seen.listing
        {
            self.read_listings(listing);
        }
        for peer in changed {
            for slot in self.io.peers.slots_among(&peer, &self.gated) {
                if let Some(member) = self.members.get_mut(&slot) {
                    member.check_ticket(peer_key(&peer), &mut self.io);
                }
            }
        }
    }

    fn read_listings(&mut self, peers: Vec<PeerInfo>) {
        let mut listed: HashMap<Slot, Listed> = HashMap::new();
        for info in peers {
            for group in info.groups() {
                if let Some(slot) = self.by_id.get(group)
                    && self
                        .members
                        .get(slot)
                        .is_none_or(|member| member.heeds(&info))
                {
                    listed.entry(*slot).or_default().add(&info, group);
                }
            }
        }
        let registry = self.registry.and_then(|id| self.by_id.get(&id).copied());
        let (nobody, mut changed) = (Listed::default(), Vec::new());
        for (&slot, member) in &self.members {
            let listed_as = registry.filter(|_| member.config.naming.is_unlisted);
            let listed = listed.get(&listed_as.unwrap_or(slot)).unwrap_or(&nobody);
            if member.membership.listed != *listed || self.backlog.contains(slot) {
                changed.push((slot, listed.clone()));
            }
        }
        for (slot, listed) in changed {
            self.deliver_or_defer(slot, PeerEvent::Listed(listed));
        }
    }
}

impl Driver {
    /// Looks up the peers of a newly joined group.
    pub(crate) fn read_catalog_for(&mut self, slot: Slot, group: &Digest) {
        let mut listed = Listed::default();
        for info in self.io.discovery.infos() {
            if info.groups().contains(group)
                && self.io.discovery.is_eligible(&info)
                && self
                    .members
                    .get(&slot)
                    .is_none_or(|member| member.heeds(&info))
            {
                listed.add(&info, group);
            }
        }
        self.with(slot, |member, io| member.set_listed(listed, io));
    }
}

impl Member {
    pub(crate) fn set_listed(&mut self, listed: Listed, io: &mut Io) {
        self.membership.listed = listed;
        self.schedule_probe(io);
        let listed = self.membership.listed.peers.iter().copied().collect();
        self.handle(Input::Discovered(listed), io);
        self.want_bonds(io);
    }

    /// Stops advertising this member as an observer, and connects to all other members.
    pub(crate) fn bond_as_voter(&mut self, io: &mut Io) {
        if std::mem::replace(&mut self.membership.observes, false) && self.leaving.is_none() {
            io.list(*self.config.group_id(), false);
            self.want_bonds(io);
        }
    }

    /// Stops advertising a member that has become dormant, or starts again.
    pub(super) fn review_dormancy(&mut self, io: &mut Io) {
        let (group, is_dormant) = (*self.config.group_id(), self.shared.is_dormant());
        if std::mem::replace(&mut self.membership.is_dormant, is_dormant) == is_dormant {
            return;
        }
        if is_dormant {
            io.unlist(group);
        } else if self.leaving.is_none() {
            io.list(group, self.membership.observes);
        }
        self.want_bonds(io);
    }

    fn want_bonds(&mut self, io: &mut Io) {
        let membership = &mut self.membership;
        let mut wanted = membership
            .listed
            .wanted(peer_key(&io.local()), membership.observes);
        wanted.retain(|_| !membership.is_dormant);
        let new: Vec<_> = wanted.difference(&membership.wanted).copied().collect();
        let gone: Vec<_> = membership.wanted.difference(&wanted).copied().collect();
        membership.wanted = wanted;
        for key in new {
            if let Ok(peer) = PeerId::from_bytes(&key.0) {
                self.want(peer, io);
            }
        }
        for key in gone {
            self.unwant(key, io);
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, std::collections::BTreeMap};

    #[test]
    fn observers_bond_with_all_voters_and_a_few_observers() {
        let key = |n: u8| PeerKey([n; 32]);
        let listed = Listed {
            peers: (0..60).map(key).collect(),
            observers: (10..60).map(key).collect(),
        };
        let mut asked = BTreeMap::<_, usize>::new();
        for me in 10..60 {
            let mut listed = Listed {
                peers: listed.peers.clone(),
                observers: listed.observers.clone(),
            };
            listed.peers.remove(&key(me));
            listed.observers.remove(&key(me));
            assert_eq!(listed.wanted(key(me), false), listed.peers);
            let wanted = listed.wanted(key(me), true);
            assert!((0..10).all(|voter| wanted.contains(&key(voter))));
            assert_eq!(wanted.len(), 10 + OBSERVER_BONDS);
            for observer in wanted.intersection(&listed.observers) {
                *asked.entry(*observer).or_default() += 1;
            }
        }
        assert!(asked.len() == 50 && asked.values().all(|times| *times == OBSERVER_BONDS));
    }
}
