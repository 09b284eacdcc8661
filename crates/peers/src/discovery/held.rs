//! [`Held`]: a tag or ticket that stays in the local entry until its last holder is dropped.

use {
    super::Discovery,
    crate::peer::{PeerEntry, Ticket},
    mosaik_primitives::{Tag, UniqueId},
    parking_lot::Mutex,
    std::collections::HashMap,
};

/// The number of holders of each tag and ticket.
#[derive(Default)]
pub(super) struct HeldCounts(Mutex<HashMap<Key, usize>>);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key {
    Tag(Tag),
    Ticket(UniqueId),
}

pub struct Held {
    discovery: Discovery,
    key: Key,
}

impl Held {
    pub fn tag(discovery: &Discovery, tag: Tag) -> Self {
        Self::new(discovery, Key::Tag(tag), |entry| entry.add_tags(tag))
    }

    pub fn ticket(discovery: &Discovery, ticket: Ticket) -> Self {
        let key = Key::Ticket(ticket.id());
        Self::new(discovery, key, |entry| entry.add_ticket(ticket))
    }

    fn new(discovery: &Discovery, key: Key, add: impl FnOnce(PeerEntry) -> PeerEntry) -> Self {
        // Hold the lock during the update, so that the entry changes in the same order as the
        // counts.
        let mut counts = discovery.held().0.lock();
        *counts.entry(key).or_default() += 1;
        discovery.update_local(add);
        let discovery = discovery.clone();
        Self { discovery, key }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut counts = self.discovery.held().0.lock();
        let count = counts.get_mut(&self.key).expect("this holder is counted");
        *count -= 1;
        if *count == 0 {
            counts.remove(&self.key);
            self.discovery.update_local(|entry| match self.key {
                Key::Tag(tag) => entry.remove_tags(tag),
                Key::Ticket(id) => entry.remove_ticket(id),
            });
        }
    }
}
