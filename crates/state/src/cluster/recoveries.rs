//! Lets clients see that one group of a spread cluster has been recovered, although the registry and
//! its epoch have gone on (ADR 72). The stamps of the group's objects then have a new generation, while
//! the stored copies keep theirs.

use {
    super::{Generation, registry::State},
    mosaik_primitives::Digest,
};

impl State {
    fn recorded_recoveries(&self, group: &Digest) -> u64 {
        let recorded = self.directory.recoveries.get(group);
        recorded.map_or(0, |(_, count)| *count)
    }

    /// Returns whether a copy with this many recoveries may have gone back without a change of its
    /// objects' stamps.
    pub fn misses_recovery(&self, group: &Digest, count: u64) -> bool {
        self.is_spread()
            && self.origins.contains_key(group)
            && count > self.recorded_recoveries(group)
    }

    pub(super) fn record_recovery(
        &mut self,
        group: Digest,
        keeper: Digest,
        count: u64,
    ) -> Option<()> {
        self.origins.get(&group)?;
        if self.is_spread() && count != self.recorded_recoveries(&group) {
            let (homes, now) = (self.logs.homes.iter(), self.directory.position());
            let topics = homes.filter_map(|(topic, home)| (home.log == group).then_some(*topic));
            let listed = |id: &Digest| self.directory.objects.contains_key(id);
            let objects = topics.chain([group]).filter(listed);
            self.placement.recovered.extend(objects.map(|id| (id, now)));
        }
        self.directory.recoveries.insert(group, (keeper, count));
        Some(())
    }

    /// Returns a listed object's own generation and the one in its stamps, if it has two.
    fn generations(&self, object: &Digest) -> Option<(Generation, Generation)> {
        let stamped = self.placement.recovered.get(object)?;
        Some((self.directory.objects.get(object)?.generation, *stamped))
    }

    /// Returns the generation that clients see for a copy of the generation `stored`.
    pub fn stamped_generation(&self, object: &Digest, stored: Generation) -> Generation {
        let both = self.generations(object).filter(|(own, _)| *own == stored);
        both.map_or(stored, |(_, stamped)| stamped)
    }

    /// Reverses [`Self::stamped_generation`].
    pub fn stored_generation(&self, object: &Digest, seen: Generation) -> Generation {
        let both = self.generations(object);
        both.filter(|(_, stamped)| *stamped == seen)
            .map_or(seen, |(own, _)| own)
    }
}
