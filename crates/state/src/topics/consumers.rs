//! [`Consumers`]: a consumer group's position, and a window of the items that it has not
//! acknowledged.

mod window;

pub use window::Rank;
use {
    super::{
        Claim, Filter, Grant, Kept, Listing, MAX_REASON_BYTES, Place, Reach, Settlement, Verdict,
        key_hash,
    },
    crate::work::{LEASE_ENDED, MAX_WORKER_BYTES, Standing, clip},
    serde::{Deserialize, Serialize},
    std::sync::Arc,
    window::{Details, Pending, Phase, Returned, Window},
};

pub const MAX_CLAIMED: u32 = 1_024;
const MAX_CLAIMED_BYTES: u32 = 1 << 20;
pub(super) const MAX_WINDOW: usize = 16_384;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Selection {
    filter: Filter,
    /// The topic's end when the filter was set.
    since: u64,
    tag: u32,
}

/// The parts of a group that only an extended state has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Later {
    /// The version that created or reset the group.
    born: u64,
    selection: Option<Selection>,
    /// The number of the next item in the line of those that have become due.
    due: u64,
    /// How many items have entered the window apart from the log's order.
    returns: u64,
}

/// Those parts as they are saved, with the details of the items that have any.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Supplement(Later, Vec<(u64, SavedDetails)>);

type SavedDetails = (Option<Returned>, Option<String>, Option<String>);

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Consumers {
    /// The first item after the window. Its position is only a hint.
    pub next: Place,
    window: Window,
    /// When the group last finished an item, or had none to finish.
    pub progressed_at: u64,
    dead_letters: u64,
    pub missed: u64,
    /// The missed items of which no worker has been told.
    pub(super) unreported: u64,
    #[serde(skip)]
    later: Later,
    /// The handles of the kept items that the current command has finished.
    #[serde(skip)]
    pub(super) finished: Vec<u64>,
}

/// A dead letter that has not been moved to its topic yet.
pub struct Burial {
    pub grant: Grant,
    pub token: u64,
    pub reason: String,
    pub worker: Option<Arc<str>>,
}

impl Consumers {
    pub(super) fn new(reach: Reach, born: u64, now: u64) -> Self {
        Self {
            next: reach.next,
            progressed_at: now,
            later: Later {
                born,
                due: reach.due,
                ..Later::default()
            },
            ..Self::default()
        }
    }

    pub(super) fn select(&mut self, filter: Filter, since: u64) {
        let tag = filter.tag().clamp(1, u32::MAX - 1);
        self.later.selection = Some(Selection { filter, since, tag });
    }

    pub(super) fn keep_filter_of(&mut self, before: &Self) {
        self.later.selection.clone_from(&before.later.selection);
    }

    pub(super) fn supplement(&self) -> Supplement {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(str::to_owned);
        let details = self.window.iter().map(|(offset, Pending { details, .. })| {
            let saved = (
                details.returned,
                text(&details.worker),
                text(&details.error),
            );
            (offset, saved)
        });
        let details = details.filter(|(_, saved)| !matches!(saved, (None, None, None)));
        Supplement(self.later.clone(), details.collect())
    }

    /// Completes a group that has been decoded.
    pub(super) fn complete(&mut self, Supplement(later, details): Supplement) {
        self.later = later;
        self.window.reindex(
            details
                .into_iter()
                .map(|(offset, (returned, worker, error))| {
                    let details = Details {
                        returned,
                        worker: worker.map(|worker| clip(&worker, MAX_WORKER_BYTES).into()),
                        error: error.map(|error| clip(&error, MAX_REASON_BYTES).into()),
                    };
                    (offset, details)
                }),
        );
    }

    /// Checks a group from an export, of a topic that has come as far as `end`, and hands its
    /// leased items back.
    pub(super) fn imported(mut self, supplement: Supplement, end: Reach) -> Option<Self> {
        self.complete(supplement);
        let fits = |(offset, pending): (u64, &Pending)| {
            let is_placed = pending
                .details
                .returned
                .map_or(offset < self.next.offset, |returned| {
                    returned.before <= end.next.offset && returned.nth < self.later.returns
                });
            is_placed
                && pending.size <= 2 * MAX_CLAIMED_BYTES
                && !matches!(&pending.phase, Phase::Dead(why) if why.len() > MAX_REASON_BYTES)
        };
        if !end.covers(&self.reach())
            || self.window.len() > MAX_WINDOW
            || !self.window.iter().all(fits)
            || self.filter().is_some_and(|filter| filter.check().is_err())
            || self
                .later
                .returns
                .max(self.dead_letters)
                .max(self.missed)
                .max(self.unreported)
                > super::import::MAX_NUMBER
        {
            return None;
        }
        let leased = self.window.iter();
        let leased = leased.filter(|(_, pending)| matches!(pending.phase, Phase::Leased { .. }));
        for offset in leased.map(|entry| entry.0).collect::<Vec<_>>() {
            self.window.change(offset, |pending| {
                (pending.phase, pending.deliveries) =
                    (Phase::Waiting, pending.deliveries.saturating_sub(1));
            });
        }
        Some(self)
    }

    pub const fn born(&self) -> u64 {
        self.later.born
    }

    pub fn filter(&self) -> Option<&Filter> {
        self.later
            .selection
            .as_ref()
            .map(|selection| &selection.filter)
    }

    pub const fn reach(&self) -> Reach {
        Reach {
            next: self.next,
            due: self.later.due,
        }
    }

    pub fn window_len(&self) -> usize {
        self.window.len()
    }

    pub fn is_full(&self) -> bool {
        self.window.len() >= MAX_WINDOW
    }

    /// Returns the oldest offset of the log that the group holds back.
    pub fn floor(&self) -> u64 {
        let first = self.window.ranks(None).next();
        first.map_or(self.next.offset, |rank| rank.before.min(self.next.offset))
    }

    /// Returns the lowest offset that the group has reached and not finished, or else its next one.
    pub fn oldest(&self) -> u64 {
        let first = self.window.iter().next();
        first.map_or(self.next.offset, |entry| entry.0.min(self.next.offset))
    }

    /// Returns when the next lease or delay ends.
    pub fn due(&self) -> u64 {
        self.window.next_timer().map_or(u64::MAX, |timer| timer.0)
    }

    pub fn has_news(&self, now: u64) -> bool {
        self.window.ready_len() > 0 || self.due() <= now || self.unreported > 0
    }

    /// Returns whether a claim of `count` items should bring a scan. Looking ahead leaves items for
    /// concurrent claims.
    pub fn wants_scan(&self, count: u32, end: Reach) -> bool {
        !self.reach().covers(&end)
            && !self.is_full()
            && self.window.ready_len() < 32 + 4 * count.min(MAX_CLAIMED) as usize
    }

    pub fn dead(&self) -> impl Iterator<Item = Burial> {
        self.window.dead().map(|(offset, pending, reason)| Burial {
            grant: pending.grant(offset),
            token: pending.token,
            reason: reason.to_owned(),
            worker: pending.details.worker.clone(),
        })
    }

    /// Returns the handle of an item in the window, if it is kept apart from the log.
    pub fn handle(&self, offset: u64) -> Option<u64> {
        Some(self.window.get(offset)?.details.returned?.handle)
    }

    pub(super) fn handles(&self) -> impl Iterator<Item = (u64, u64)> {
        let items = self.window.iter();
        items.filter_map(|(offset, pending)| Some((offset, pending.details.returned?.handle)))
    }

    pub fn standing(&self, offset: u64) -> Option<Standing> {
        self.window.standing(offset)
    }

    /// Returns the window's items in their order, from the one after `after`.
    pub fn unfinished(&self, after: Option<Rank>) -> impl Iterator<Item = (Rank, Grant)> {
        let ranks = self.window.ranks(after);
        ranks.filter_map(|rank| Some((rank, self.window.get(rank.offset)?.grant(rank.offset))))
    }

    fn finish(&mut self, offset: u64) {
        let returned = self.window.remove(offset).details.returned;
        self.finished
            .extend(returned.map(|returned| returned.handle));
    }

    pub(super) fn expire(&mut self, now: u64) {
        while let Some((until, offset)) = self.window.next_timer()
            && until <= now
        {
            self.window.change(offset, |pending| {
                // Set the error only if a worker is recorded, because an unextended state
                // has neither.
                if matches!(pending.phase, Phase::Leased { .. }) && pending.details.worker.is_some()
                {
                    pending.details.error = Some(LEASE_ENDED.into());
                }
                pending.phase = match pending.phase {
                    Phase::Leased { is_last: true, .. } => {
                        Phase::Dead("the lease of the last delivery ended".to_owned())
                    }
                    _ => Phase::Waiting,
                };
            });
        }
    }

    pub(super) fn extend(&mut self, Listing { mut at, items }: Listing) {
        for (size, key) in items {
            if at.offset == self.next.offset && !self.is_full() {
                self.admit(at, size, key);
            }
            at = at.after(size as usize);
        }
    }

    /// Adds an item of the log to the window, unless the group has passed it.
    pub(super) fn admit(&mut self, at: Place, size: u32, key: Option<u64>) {
        if at.offset >= self.next.offset {
            self.window
                .add(at.offset, Pending::new(at.position, size, key));
            self.next = at.after(size as usize);
        }
    }

    /// Adds the item with this number in the line, unless the group has passed it. Returns whether
    /// it was added.
    pub(super) fn admit_due(&mut self, number: u64, before: u64, item: &Kept) -> bool {
        let is_new = number >= self.later.due;
        self.pass(Reach {
            next: Place::at(before),
            due: number + 1,
        });
        is_new && self.add_kept(item.handle, before, item)
    }

    fn add_kept(&mut self, offset: u64, before: u64, item: &Kept) -> bool {
        let key = Some(item.key).filter(|key| *key != 0);
        let mut pending = Pending::new(item.position, item.size, key);
        pending.details.returned = Some(Returned {
            before: before.max(self.next.offset),
            nth: self.later.returns,
            handle: item.handle,
        });
        self.later.returns += 1;
        self.window.add(offset, pending)
    }

    /// Adds the item of a dead letter behind all others, unless the group is working on it again.
    pub(super) fn revive(&mut self, offset: u64, item: &Kept, now: u64) -> bool {
        let known = self.window.get(offset);
        if known.is_some_and(|pending| matches!(pending.phase, Phase::Dead(_))) {
            self.finish(offset);
        }
        if self.window.len() == 0 {
            self.progressed_at = now;
        }
        let last = self.window.ranks(None).next_back();
        self.add_kept(offset, last.map_or(0, |rank| rank.before), item)
    }

    pub(super) fn note_closed(&mut self, letters: u32) {
        self.dead_letters = self.dead_letters.saturating_sub(letters.into());
    }

    pub(super) fn pass(&mut self, to: Reach) {
        if to.next.offset > self.next.offset {
            self.next = to.next;
        }
        self.later.due = self.later.due.max(to.due);
    }

    /// Restarts the stall timer of a drained group, before items are added after `end`.
    pub(super) fn note_news(&mut self, end: Reach, now: u64) {
        if self.window.len() == 0 && self.reach().covers(&end) {
            self.progressed_at = now;
        }
    }

    const fn is_at(&self, at: Place, end: Reach) -> bool {
        self.next.offset == at.offset && self.later.due == end.due
    }

    /// Passes over the topic's last item, if the group has come that far.
    pub(super) const fn pass_over(&mut self, at: Place, end: Reach) {
        if self.is_at(at, end) {
            self.next = end.next;
        }
    }

    /// Lets a group that has a filter, and has come that far, decide on the topic's last item.
    pub(super) fn offer(&mut self, at: Place, key: &[u8], end: Reach) {
        match self.filter().filter(|_| self.is_at(at, end)) {
            Some(filter) if !filter.selects(key) => self.next = end.next,
            Some(_) if self.window.len() < MAX_CLAIMED as usize => {
                self.admit(at, (end.next.position - at.position) as u32, key_hash(key));
            }
            _ => {}
        }
    }

    pub(super) fn tag_if_selecting(&self, key: &[u8]) -> Option<u32> {
        let selection = self.later.selection.as_ref()?;
        selection.filter.selects(key).then_some(selection.tag)
    }

    /// Passes over an item that becomes due at `end`, if the group has come that far and is known
    /// not to select it.
    pub(super) fn note_arrival(&mut self, item: &Kept, end: Reach, now: u64) {
        self.note_news(end, now);
        let is_for_others = self.later.selection.as_ref().is_some_and(|selection| {
            selection.since <= item.handle && ![selection.tag, u32::MAX].contains(&item.audience)
        });
        self.later.due += u64::from(is_for_others && self.later.due == end.due);
    }

    pub(super) fn claim(
        &mut self,
        claim: &Claim,
        worker: Option<&Arc<str>>,
        token: u64,
        now: u64,
    ) -> Vec<Grant> {
        let (mut grants, mut bytes) = (Vec::new(), 0);
        while grants.len() < claim.count.min(MAX_CLAIMED) as usize
            && bytes < MAX_CLAIMED_BYTES
            && let Some((offset, first)) = self.window.first_ready()
        {
            // Deliver a repeated item alone, so that one that crashes its worker does not use up
            // other items' attempts.
            let deliveries = first.deliveries.saturating_add(1);
            if deliveries > 1 && !grants.is_empty() {
                break;
            }
            self.window.change(offset, |pending| {
                (pending.deliveries, pending.token, pending.details.worker) =
                    (deliveries, token, worker.cloned());
                pending.phase = Phase::Leased {
                    until: now.saturating_add(claim.lease_ms),
                    is_last: deliveries >= claim.max_deliveries,
                };
                bytes += pending.size;
                grants.push(pending.grant(offset));
            });
            if deliveries > 1 {
                break;
            }
        }
        grants
    }

    /// Starts a lease anew, and returns its grant, unless the lease has ended.
    pub(super) fn regrant(
        &mut self,
        offset: u64,
        token: u64,
        lease_ms: u64,
        now: u64,
    ) -> Option<Grant> {
        let renewal = Settlement {
            offset,
            token,
            verdict: Verdict::Extend { lease_ms },
        };
        let holds = self.settle(renewal, now);
        Some(self.window.get(offset).filter(|_| holds)?.grant(offset))
    }

    /// Returns `false` if the settlement is stale.
    pub(super) fn settle(
        &mut self,
        Settlement {
            offset,
            token,
            verdict,
        }: Settlement,
        now: u64,
    ) -> bool {
        let held = self
            .window
            .get(offset)
            .filter(|pending| pending.token == token);
        let Some(&Phase::Leased { is_last, .. }) = held.map(|pending| &pending.phase) else {
            return false;
        };
        let after = |delay_ms| now.saturating_add(delay_ms);
        let dead = |why: &str| Phase::Dead(clip(why, MAX_REASON_BYTES).to_owned());
        let phase = match &verdict {
            Verdict::Ack => return self.complete_item(offset, now),
            Verdict::Extend { lease_ms } => Phase::Leased {
                until: after(*lease_ms),
                is_last,
            },
            Verdict::Retry { .. } if is_last => dead("the last delivery failed"),
            Verdict::Fail { error, .. } if is_last => dead(error),
            Verdict::Retry { delay_ms } | Verdict::Fail { delay_ms, .. } => Phase::Delayed {
                until: after(*delay_ms),
            },
            Verdict::Release => Phase::Waiting,
            Verdict::Reject(why) => dead(why),
        };
        self.window.change(offset, |pending| {
            pending.phase = phase;
            match verdict {
                Verdict::Release => pending.deliveries -= 1,
                Verdict::Retry { .. } => pending.details.error = None,
                Verdict::Fail { error, .. } => {
                    pending.details.error = Some(clip(&error, MAX_REASON_BYTES).into());
                }
                _ => {}
            }
        });
        true
    }

    /// Ends an item as an acknowledgement does, unless it is a dead letter. Returns whether it was
    /// unfinished.
    pub(super) fn complete_item(&mut self, offset: u64, now: u64) -> bool {
        let item = self.window.get(offset);
        let is_unfinished = item.is_some_and(|pending| !matches!(pending.phase, Phase::Dead(_)));
        if is_unfinished {
            self.finish(offset);
            self.progressed_at = now;
        }
        is_unfinished
    }

    /// Ends the delay after an item's failure. Returns whether there was one.
    pub(super) fn hasten(&mut self, offset: u64) -> bool {
        let item = self.window.get(offset);
        let is_delayed = item.is_some_and(|pending| matches!(pending.phase, Phase::Delayed { .. }));
        if is_delayed {
            self.window
                .change(offset, |pending| pending.phase = Phase::Waiting);
        }
        is_delayed
    }

    pub(super) fn finish_dead_letter(&mut self, offset: u64, token: u64, now: u64) {
        let item = self.window.get(offset);
        if item.is_some_and(|pending| {
            matches!(pending.phase, Phase::Dead(_)) && pending.token == token
        }) {
            self.finish(offset);
            (self.dead_letters, self.progressed_at) = (self.dead_letters + 1, now);
        }
    }

    pub(super) const fn miss(&mut self, count: u64) {
        self.missed += count;
        self.unreported += count;
    }

    pub(super) fn give_up(&mut self, offsets: impl IntoIterator<Item = u64>) {
        for offset in offsets {
            self.finish(offset);
            self.miss(1);
        }
    }

    /// Gives up the log's items from the offset `from` to before `end`, as far as the group has
    /// reached them. Of those that follow the window, `apart` are not missed.
    pub(super) fn skip(&mut self, from: u64, end: Place, apart: u64) {
        if (from..end.offset).contains(&self.next.offset) {
            self.miss((end.offset - self.next.offset).saturating_sub(apart));
            self.next = end;
        }
        let ranks = self
            .window
            .ranks(None)
            .take_while(|rank| rank.before < end.offset);
        let plain = ranks.filter(|rank| rank.before >= from && self.handle(rank.offset).is_none());
        self.give_up(plain.map(|rank| rank.offset).collect::<Vec<_>>());
    }

    /// Gives up the kept items that precede this offset. `due` is the number of the first later one
    /// in the line.
    pub(super) fn skip_arrivals(&mut self, before: u64, due: u64) {
        self.miss(due.saturating_sub(self.later.due));
        self.later.due = self.later.due.max(due);
        let ranks = self
            .window
            .ranks(None)
            .take_while(|rank| rank.before < before);
        self.give_up(ranks.map(|rank| rank.offset).collect::<Vec<_>>());
    }

    /// Returns how many items workers hold, and how many wait after a failure.
    pub fn leased_and_failing(&self) -> (u64, u64) {
        let (mut leased, mut failing) = (0, 0);
        for item in self.window.timed() {
            leased += u64::from(matches!(item.phase, Phase::Leased { .. }));
            failing += u64::from(matches!(item.phase, Phase::Delayed { .. }));
        }
        (leased, failing)
    }

    /// Includes the dead letters that have not reached their topic yet.
    pub fn dead_letter_count(&self) -> u64 {
        self.dead_letters + self.window.dead().count() as u64
    }
}
