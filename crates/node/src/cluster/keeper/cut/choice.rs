//! Chooses which source supplies each group, and which source supplies the files of its topics.

use {
    super::wire::{Offer, Offered, Selection},
    mosaik_peers::util::{GroupId, PeerId},
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::{Fate, Generation, registry::State},
    std::collections::BTreeMap,
};

pub(super) struct Chosen {
    pub(super) server: PeerId,
    pub(super) copy: Offered,
    /// The server that supplies the files of the copy's topics.
    files_from: PeerId,
}

impl Chosen {
    pub(super) const fn is_cut(&self) -> bool {
        self.copy.is_led && !self.copy.is_disputed
    }
}

pub(super) struct Choice {
    pub(super) groups: BTreeMap<GroupId, Chosen>,
    pub(super) offers: BTreeMap<PeerId, Offer>,
}

impl Choice {
    pub(super) fn new(offers: BTreeMap<PeerId, Offer>, state: &State) -> Self {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (server, offer) in &offers {
            for copy in &offer.copies {
                all.entry(copy.id).or_default().push((*server, copy));
            }
        }
        let groups = all.into_iter().filter_map(|(id, copies)| {
            // Prefer the live generation. If a name was dropped and created again, its earlier
            // holders may still lead the dropped copy.
            let (server, copy) = *copies.iter().max_by_key(|(_, copy)| {
                let generation = copy.note.map_or(Generation::ADOPTED, |note| note.1);
                let is_live = state.fate(&id, generation) != Fate::Dropped;
                (is_live, copy.is_led, copy.last)
            })?;
            // A new leader may still be fetching items.
            let complete = copies
                .iter()
                .filter(|(_, other)| other.is_complete && other.note == copy.note)
                .max_by_key(|(peer, other)| (*peer == server, other.last));
            let (files_from, files) = complete.copied().unwrap_or((server, copy));
            let copy = Offered {
                item_bytes: files.item_bytes,
                ..copy.clone()
            };
            let chosen = Chosen {
                server,
                copy,
                files_from,
            };
            Some((id, chosen))
        });
        Self {
            groups: groups.collect(),
            offers,
        }
    }

    pub(super) fn selections(&self) -> BTreeMap<PeerId, Selection> {
        let mut all = BTreeMap::<_, Selection>::new();
        for (id, chosen) in &self.groups {
            all.entry(chosen.server).or_default().groups.insert(*id);
            let files = all.entry(chosen.files_from).or_default();
            files.topics.extend(&chosen.copy.topics);
        }
        all
    }

    /// Estimates the size of the backup's content.
    pub(super) fn bytes(&self) -> u64 {
        let copies = self.groups.values().map(|chosen| &chosen.copy);
        let sizes = copies.flat_map(|copy| [copy.bytes, copy.item_bytes]);
        sizes.fold(0, u64::saturating_add)
    }

    /// Returns a line for each group that is not part of the cut.
    pub(super) fn outside(&self) -> String {
        let outside = self.groups.values().filter(|chosen| !chosen.is_cut());
        let lines = outside.map(|Chosen { copy, .. }| {
            let why = if copy.is_disputed {
                "has another state on other nodes"
            } else {
                "had no leader that took part in the cut"
            };
            format!("{} {:?} {why}", copy.id.short(), copy.name)
        });
        lines.map(|line| line + "\n").collect()
    }
}
