//! [`Consumers`]: a consumer group's position, and a window of the items that it has not acknowledged.

use {
    super::{Claim, Grant, Listing, MAX_REASON_BYTES, Place, Settlement, Verdict},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

pub const MAX_CLAIMED: u32 = 1_024;
const MAX_CLAIMED_BYTES: u32 = 1 << 20;
const MAX_WINDOW: usize = 16_384;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Phase {
    /// Ready, unless an earlier item has the same key.
    Waiting,
    Leased {
        until: u64,
        is_last: bool,
    },
    Delayed {
        until: u64,
    },
    /// On its way to the topic of dead letters, for this reason.
    Dead(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Pending {
    position: u64,
    size: u32,
    key: Option<u64>,
    deliveries: u32,
    /// The version of the latest claim.
    token: u64,
    phase: Phase,
}

impl Pending {
    const fn grant(&self, offset: u64) -> Grant {
        Grant {
            at: Place {
                offset,
                position: self.position,
            },
            size: self.size,
            deliveries: self.deliveries,
        }
    }
}

/// The offsets in the window, by phase.
#[derive(Debug, Default)]
struct Index {
    ready: BTreeSet<u64>,
    timers: BTreeSet<(u64, u64)>,
    dead: BTreeSet<u64>,
    /// The items that have a key, except for dead ones.
    keys: BTreeSet<(u64, u64)>,
}

impl Index {
    fn first_with(&self, key: u64) -> Option<u64> {
        self.keys
            .range((key, 0)..=(key, u64::MAX))
            .next()
            .map(|(_, offset)| *offset)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Consumers {
    /// The first item after the window. Its position is only a hint.
    pub next: Place,
    window: BTreeMap<u64, Pending>,
    /// When the group last finished an item, or had none to finish.
    pub progressed_at: u64,
    dead_letters: u64,
    pub missed: u64,
    /// The missed items of which no worker has been told.
    pub(super) unreported: u64,
    #[serde(skip)]
    index: Index,
}

impl Consumers {
    pub(super) fn new(offset: u64, now: u64) -> Self {
        Self {
            next: Place {
                offset,
                position: 0,
            },
            progressed_at: now,
            ..Self::default()
        }
    }

    pub(super) fn reindex(&mut self) {
        for (offset, pending) in core::mem::take(&mut self.window) {
            self.insert(offset, pending);
        }
    }

    /// Checks a group from an export, of a topic that ends at `end`, and hands its leased items back.
    pub(super) fn imported(mut self, end: u64) -> Option<Self> {
        let fits = |(offset, it): (&u64, &Pending)| {
            *offset < self.next.offset
                && it.size <= 2 * MAX_CLAIMED_BYTES
                && !matches!(&it.phase, Phase::Dead(why) if why.len() > MAX_REASON_BYTES)
        };
        if self.next.offset > end
            || self.window.len() > MAX_WINDOW
            || !self.window.iter().all(fits)
            || self.dead_letters.max(self.missed).max(self.unreported) > end
        {
            return None;
        }
        for pending in self.window.values_mut() {
            if matches!(pending.phase, Phase::Leased { .. }) {
                (pending.phase, pending.deliveries) =
                    (Phase::Waiting, pending.deliveries.saturating_sub(1));
            }
        }
        self.reindex();
        Some(self)
    }

    pub fn window_len(&self) -> usize {
        self.window.len()
    }

    /// Returns the oldest offset that the group still needs.
    pub fn floor(&self) -> u64 {
        self.window
            .keys()
            .next()
            .copied()
            .unwrap_or(self.next.offset)
    }

    /// Returns when the next lease or delay ends.
    pub fn due(&self) -> u64 {
        self.index
            .timers
            .first()
            .map_or(u64::MAX, |(until, _)| *until)
    }

    pub fn has_news(&self, now: u64) -> bool {
        !self.index.ready.is_empty() || self.due() <= now || self.unreported > 0
    }

    /// Returns whether a claim of `count` items should bring a [`Listing`]. Looking ahead leaves items for
    /// concurrent claims.
    pub fn wants_listing(&self, count: u32, end: u64) -> bool {
        self.next.offset < end
            && self.window.len() < MAX_WINDOW
            && self.index.ready.len() < 32 + 4 * count.min(MAX_CLAIMED) as usize
    }

    /// Returns the dead letters that have not been moved yet, each with its token and reason.
    pub fn dead(&self) -> impl Iterator<Item = (Grant, u64, String)> {
        self.index
            .dead
            .iter()
            .filter_map(|offset| match self.window.get(offset)? {
                it @ Pending {
                    phase: Phase::Dead(why),
                    ..
                } => Some((it.grant(*offset), it.token, why.clone())),
                _ => None,
            })
    }

    fn insert(&mut self, offset: u64, pending: Pending) {
        let index = &mut self.index;
        index.keys.extend(pending.key.map(|key| (key, offset)));
        match pending.phase {
            Phase::Waiting
                if pending
                    .key
                    .is_some_and(|key| index.first_with(key) != Some(offset)) => {}
            Phase::Waiting => {
                index.ready.insert(offset);
            }
            Phase::Leased { until, .. } | Phase::Delayed { until } => {
                index.timers.insert((until, offset));
            }
            Phase::Dead(_) => {
                index.dead.insert(offset);
                self.free_key(offset, &pending);
            }
        }
        self.window.insert(offset, pending);
    }

    /// Takes an item out of the window. The item keeps blocking its key.
    fn take(&mut self, offset: u64) -> Pending {
        let pending = self
            .window
            .remove(&offset)
            .expect("the offset is in the window");
        match pending.phase {
            Phase::Waiting => self.index.ready.remove(&offset),
            Phase::Leased { until, .. } | Phase::Delayed { until } => {
                self.index.timers.remove(&(until, offset))
            }
            Phase::Dead(_) => self.index.dead.remove(&offset),
        };
        pending
    }

    fn free_key(&mut self, offset: u64, pending: &Pending) {
        if let Some(key) = pending.key
            && self.index.keys.remove(&(key, offset))
        {
            // A lost item may have waited behind one that is still leased.
            self.index
                .ready
                .extend(self.index.first_with(key).filter(|next| *next > offset));
        }
    }

    pub(super) fn expire(&mut self, now: u64) {
        while let Some(&(until, offset)) = self.index.timers.first()
            && until <= now
        {
            let pending = self.take(offset);
            let phase = match pending.phase {
                Phase::Leased { is_last: true, .. } => {
                    Phase::Dead("the lease of the last delivery ended".to_owned())
                }
                _ => Phase::Waiting,
            };
            self.insert(offset, Pending { phase, ..pending });
        }
    }

    pub(super) fn extend(&mut self, Listing { mut at, items }: Listing) {
        for (size, key) in items {
            let Place { offset, position } = at;
            at = at.after(size as usize);
            if offset == self.next.offset && self.window.len() < MAX_WINDOW {
                self.insert(
                    offset,
                    Pending {
                        position,
                        size,
                        key,
                        deliveries: 0,
                        token: 0,
                        phase: Phase::Waiting,
                    },
                );
                self.next = at;
            }
        }
    }

    pub(super) fn claim(&mut self, claim: &Claim, token: u64, now: u64) -> Vec<Grant> {
        let (mut grants, mut bytes) = (Vec::new(), 0);
        while grants.len() < claim.count.min(MAX_CLAIMED) as usize
            && bytes < MAX_CLAIMED_BYTES
            && let Some(&offset) = self.index.ready.first()
        {
            // A repeated item goes alone, or one that crashes its worker would use up its neighbours' deliveries.
            let deliveries = self.window[&offset].deliveries.saturating_add(1);
            if deliveries > 1 && !grants.is_empty() {
                break;
            }
            let phase = Phase::Leased {
                until: now.saturating_add(claim.lease_ms),
                is_last: deliveries >= claim.max_deliveries,
            };
            let pending = Pending {
                deliveries,
                token,
                phase,
                ..self.take(offset)
            };
            bytes += pending.size;
            grants.push(pending.grant(offset));
            self.insert(offset, pending);
            if deliveries > 1 {
                break;
            }
        }
        grants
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
        let held = self.window.get(&offset).filter(|it| it.token == token);
        let Some(&Phase::Leased { is_last, .. }) = held.map(|it| &it.phase) else {
            return false;
        };
        let mut pending = self.take(offset);
        pending.phase = match verdict {
            Verdict::Ack => {
                self.free_key(offset, &pending);
                self.progressed_at = now;
                return true;
            }
            Verdict::Extend { lease_ms } => Phase::Leased {
                until: now.saturating_add(lease_ms),
                is_last,
            },
            Verdict::Retry { .. } if is_last => Phase::Dead("the last delivery failed".to_owned()),
            Verdict::Retry { delay_ms } => Phase::Delayed {
                until: now.saturating_add(delay_ms),
            },
            Verdict::Release => {
                pending.deliveries -= 1;
                Phase::Waiting
            }
            Verdict::Reject(why) => {
                Phase::Dead(why[..why.floor_char_boundary(MAX_REASON_BYTES)].to_owned())
            }
        };
        self.insert(offset, pending);
        true
    }

    pub(super) fn buried(&mut self, offset: u64, token: u64, now: u64) {
        if self.index.dead.contains(&offset) && self.window[&offset].token == token {
            self.take(offset);
            (self.dead_letters, self.progressed_at) = (self.dead_letters + 1, now);
        }
    }

    /// Gives up the items from the offset `from` to before `end`, as far as the group has reached them.
    pub(super) fn skip(&mut self, from: u64, end: Place) {
        let mut missed = 0;
        if (from..end.offset).contains(&self.next.offset) {
            (missed, self.next) = (end.offset - self.next.offset, end);
        }

        while let Some((&offset, _)) = self.window.range(from..end.offset).next() {
            let pending = self.take(offset);
            self.free_key(offset, &pending);
            missed += 1;
        }
        self.missed += missed;
        self.unreported += missed;
    }

    /// Returns the number of unacknowledged items before offset `end`.
    pub fn lag(&self, end: u64) -> u64 {
        end - self.next.offset + self.window.len() as u64
    }

    pub fn leased_count(&self) -> u64 {
        let is_leased = |offset| matches!(self.window[offset].phase, Phase::Leased { .. });
        self.index
            .timers
            .iter()
            .filter(|(_, offset)| is_leased(offset))
            .count() as u64
    }

    /// Includes the dead letters that have not reached their topic yet.
    pub fn dead_letter_count(&self) -> u64 {
        self.dead_letters + self.index.dead.len() as u64
    }
}
