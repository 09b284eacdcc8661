//! Removes the oldest segments, and refuses items for which that makes no room.

use {
    super::{Refusal, Segment, Settings, State},
    crate::stored::{DELAYED_ITEMS, NO_GROUP},
};

impl State {
    /// Returns the size of the items: the log, and those that are kept outside it.
    pub fn bytes(&self) -> u64 {
        self.end.position - self.first().position + self.shelves.live
    }

    pub(super) fn make_room(&mut self, bytes: u64) -> Result<(), Refusal> {
        let max = self.settings.max_bytes();
        if bytes > max {
            return Err(Refusal::TooLarge { bytes, max });
        }
        if self.bytes() + bytes <= max {
            return Ok(());
        }
        self.trim(bytes);
        if self.bytes() + bytes > max && self.settings.drops_oldest() {
            // The log is empty, and the remaining items that are due follow its end.
            self.drop_before(self.end, u64::MAX);
        }
        self.refused_bytes = bytes;
        self.blocked_by().map_or(Ok(()), |slowest| {
            Err(Refusal::Full {
                slowest: slowest.to_owned(),
            })
        })
    }

    /// Returns the slowest group, if `oldest` is being kept for it.
    fn spared_for(&self, settings: &Settings, oldest: &Segment) -> Option<&str> {
        let (name, group) = self.groups.iter().min_by_key(|(_, group)| group.floor())?;
        (!settings.drops_oldest() && group.floor() < oldest.end.offset).then_some(name)
    }

    /// Returns whether the size removes no item, because no consumer group has had the chance to
    /// read it.
    fn awaits_group(&self, settings: &Settings) -> bool {
        self.spared_from.is_some() && self.groups.is_empty() && !settings.drops_oldest()
    }

    /// Returns the group with the most unfinished items, or an empty name if the shelves have only
    /// items that are not due.
    pub(super) fn keeps_apart(&self) -> &str {
        let busy = self
            .groups
            .iter()
            .filter(|(_, group)| !self.is_drained(group));
        busy.max_by_key(|(_, group)| self.lag(group))
            .filter(|_| self.kept.len > self.kept.waiting)
            .map_or(DELAYED_ITEMS, |(name, _)| name)
    }

    /// Returns the group because of which publishers are refused. The name is empty if delayed
    /// items fill the topic, and a space if the topic has no group.
    pub fn blocked_by(&self) -> Option<&str> {
        if self.bytes() + self.refused_bytes <= self.settings.max_bytes() {
            return None;
        }
        match self.segments.front() {
            Some(_) if self.awaits_group(&self.settings) => Some(NO_GROUP),
            Some(oldest) => self.spared_for(&self.settings, oldest),
            None => (self.shelves.live > 0).then(|| self.keeps_apart()),
        }
    }

    fn may_remove(&self, settings: &Settings, oldest: &Segment, bytes: u64, now: u64) -> bool {
        (bytes > settings.max_bytes() && !self.awaits_group(settings)
            || now.saturating_sub(oldest.last_time) > settings.max_age_ms())
            && self.spared_for(settings, oldest).is_none()
            && self.exists
    }

    pub(super) fn can_trim(&self, room: u64, now: u64) -> bool {
        let oldest = self.segments.front();
        oldest.is_some_and(|segment| {
            self.may_remove(&self.settings, segment, self.bytes() + room, now)
        })
    }

    pub(super) fn trim(&mut self, room: u64) {
        while self.can_trim(room, self.now)
            && let Some(oldest) = self.segments.pop_front()
        {
            self.retire(oldest);
            self.drop_before(oldest.end, oldest.end.offset);
            self.line.cancelled.forget_before(oldest.end.offset);
        }
    }

    /// Returns how many items retention would remove at `now`, if these settings were stated.
    pub fn removed_by(&self, settings: &Settings, now: u64) -> u64 {
        let (settings, mut shelved) = (settings.or(&self.settings), self.shelves.live);
        let removed = self.segments.iter().map_while(|segment| {
            let bytes = self.end.position - segment.start.position + shelved;
            let offsets = segment.start.offset..segment.end.offset;
            shelved += self.kept_bytes(offsets.clone());
            self.may_remove(&settings, segment, bytes, now.max(self.now))
                .then(|| offsets.end - offsets.start - self.kept.count(offsets))
        });
        removed.sum()
    }
}
