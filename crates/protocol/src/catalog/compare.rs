//! Range-based set reconciliation between two catalogs.

use {
    super::{
        io::Outputs,
        machine::Catalog,
        message::{AgeWindow, Gossip, Item, Message, Range, RangeContent},
        pulls::Claim,
        scope::Scope,
        sync::{LOWEST, SYNC_TIMEOUT},
        types::{Authority, NodeKey, Topic, Version},
    },
    mosaik_primitives::time::Instant,
    std::collections::BTreeMap,
};

/// A key range with at most this many entries is sent as a list instead of being split further.
const MAX_LEAF_ITEMS: usize = 16;
/// Number of subranges into which a larger range is split.
const SUBRANGES: usize = 16;
/// Maximum number of items and ranges in one message.
pub(super) const MAX_ITEMS: usize = 2_048;

/// The reply to a peer's comparison message, built up range by range.
#[derive(Default)]
struct Answer {
    ranges: Vec<Range>,
    items: usize,
    push: Vec<NodeKey>,
    wanted: Vec<Item>,
    /// Set if the peer claims to hold a newer version of this node's own entry.
    own: Option<Version>,
    statements: Vec<Gossip>,
    /// Whether the reply was truncated to fit the size limits.
    more: bool,
}

impl Answer {
    fn range(&mut self, end: Option<NodeKey>, content: RangeContent) {
        let size = match &content {
            RangeContent::Items(items) => items.len() + 1,
            _ => 1,
        };
        let content = if self.items + size > MAX_ITEMS {
            self.more = true;
            RangeContent::Skip
        } else {
            content
        };
        if let (RangeContent::Skip, Some(last)) = (&content, self.ranges.last_mut())
            && last.content == RangeContent::Skip
        {
            last.end = end;
            return;
        }
        self.items += size;
        self.ranges.push(Range { end, content });
    }

    fn is_final(&self) -> bool {
        self.ranges
            .iter()
            .all(|range| range.content == RangeContent::Skip)
    }
}

/// Builds a comparison message for `topics`, or for the whole catalog if `topics` is `None`.
pub(super) fn comparison(
    topics: Option<Vec<Topic>>,
    session: u32,
    opener: bool,
    ranges: Vec<Range>,
    ages: Option<AgeWindow>,
) -> Message {
    match topics {
        None => Message::Compare {
            session,
            opener,
            ranges,
            ages,
        },
        Some(topics) => Message::CompareShared {
            topics,
            session,
            opener,
            ranges,
            ages,
        },
    }
}

impl<A: Authority> Catalog<A> {
    pub(super) fn scope(&self, topics: Option<&[Topic]>) -> Scope {
        topics.map_or(Scope::All, |topics| self.store.shared(topics))
    }

    #[expect(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(super) fn compare(
        &mut self,
        now: Instant,
        from: NodeKey,
        topics: Option<Vec<Topic>>,
        session: u32,
        opener: bool,
        ranges: Vec<Range>,
        ages: Option<AgeWindow>,
        out: &mut Outputs,
    ) {
        if !opener
            && self
                .syncs
                .sessions
                .get(&session)
                .is_none_or(|known| known.peer != from)
        {
            return;
        }
        let scope = self.scope(topics.as_deref());
        let mut answer = Answer::default();
        let mut first = LOWEST;
        for range in ranges {
            self.answer_range(now, &scope, first, range.end, range.content, &mut answer);
            let Some(end) = range.end else { break };
            first = first.max(end);
        }
        let equal = answer.is_final() && answer.push.is_empty() && answer.wanted.is_empty();
        self.counters.differences += u64::from(!equal);
        if let Some(version) = answer.own {
            self.pull_own(from, version, out);
        }
        for statement in core::mem::take(&mut answer.statements) {
            self.send(from, &Message::Direct(statement), out);
        }
        if let (true, true, Some(window)) = (equal, opener, ages) {
            self.compare_ages(from, &scope, &window, out);
        }
        if topics.is_some() {
            let wanted = &mut answer.wanted;
            wanted.retain(|item| self.may_keep(topics.as_deref(), item));
        }
        answer.more |= self.push_entries(from, &answer.push, out);
        self.want(now, from, (!opener).then_some(session), &answer.wanted);
        let done = answer.is_final();
        if !done {
            let message = comparison(topics, session, !opener, answer.ranges, None);
            self.send(from, &message, out);
        } else if opener {
            self.send(
                from,
                &Message::End {
                    session,
                    more: answer.more,
                },
                out,
            );
        }
        if let (false, Some(own)) = (opener, self.syncs.sessions.get_mut(&session)) {
            own.deadline = now + SYNC_TIMEOUT;
            own.ended |= done;
            self.close_if_complete(session, out);
        }
    }

    /// Queues requests to `from` for the `wanted` entries. `opened` is the id of the comparison
    /// if this node started it. Such a comparison is not complete until the entries arrive.
    fn want(&mut self, now: Instant, from: NodeKey, opened: Option<u32>, wanted: &[Item]) {
        for item in wanted {
            let noted = self.pull(now, item.peer, item.version, from, Claim::Offered);
            if noted && let Some(own) = opened.and_then(|id| self.syncs.sessions.get_mut(&id)) {
                own.awaiting.insert(item.peer);
            }
        }
    }

    fn answer_range(
        &self,
        now: Instant,
        scope: &Scope,
        first: NodeKey,
        end: Option<NodeKey>,
        content: RangeContent,
        answer: &mut Answer,
    ) {
        match content {
            RangeContent::Skip => answer.range(end, RangeContent::Skip),
            RangeContent::Fingerprint { count, fingerprint } => {
                let sum = if first == LOWEST && end.is_none() && *scope == Scope::All {
                    *self.store.sum()
                } else {
                    self.store.part_sum(scope, first, end)
                };
                if sum.count() == count && sum.finish() == fingerprint {
                    answer.range(end, RangeContent::Skip);
                } else if sum.count() as usize <= MAX_LEAF_ITEMS {
                    let items = self
                        .store
                        .part(scope, first, end)
                        .map(super::store::Slot::item)
                        .collect();
                    answer.range(end, RangeContent::Items(items));
                } else {
                    self.split(scope, first, end, sum.count() as usize, answer);
                }
            }
            RangeContent::Items(items) => {
                self.reconcile(now, scope, first, end, &items, answer);
                answer.range(end, RangeContent::Skip);
            }
        }
    }

    /// Splits a range into subranges of equal size and adds their fingerprints to `answer`.
    fn split(
        &self,
        scope: &Scope,
        first: NodeKey,
        end: Option<NodeKey>,
        count: usize,
        answer: &mut Answer,
    ) {
        let keys: Vec<_> = self
            .store
            .part(scope, first, end)
            .map(|slot| slot.record.peer)
            .collect();
        let mut low = first;
        for part in 1..=SUBRANGES {
            let high = if part == SUBRANGES {
                end
            } else {
                keys.get(count * part / SUBRANGES).copied()
            };
            let sum = self.store.part_sum(scope, low, high);
            let (count, fingerprint) = (sum.count(), sum.finish());
            answer.range(high, RangeContent::Fingerprint { count, fingerprint });
            low = high.unwrap_or(low);
        }
    }

    fn reconcile(
        &self,
        now: Instant,
        scope: &Scope,
        first: NodeKey,
        end: Option<NodeKey>,
        items: &[Item],
        answer: &mut Answer,
    ) {
        let wall = self.wall(now);
        let theirs: BTreeMap<_, _> = items.iter().map(|item| (item.peer, item)).collect();
        for slot in self.store.part(scope, first, end) {
            let mine = slot.item();
            let rank = (mine.version, mine.digest);
            if theirs
                .get(&mine.peer)
                .is_none_or(|item| (item.version, item.digest) < rank)
            {
                answer.push.push(mine.peer);
            }
        }
        for item in theirs.into_values() {
            if item.peer == self.config.me {
                let newer = self.is_newer_than_own((item.version, item.digest));
                answer.own = answer.own.max(newer.then_some(item.version));
            } else if self.store.lacks(wall, item) {
                answer.wanted.push(*item);
            } else if let Some(slot) = self.store.down().get(&item.peer) {
                answer
                    .statements
                    .push(Gossip::Suspicion(self.suspicion_of(slot)));
            } else if let Some(farewell) = self.store.farewell_of(&item.peer)
                && farewell.version >= item.version
            {
                answer.statements.push(Gossip::Farewell(*farewell));
            }
        }
    }
}
