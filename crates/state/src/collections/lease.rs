//! [`Lease`]: the state of locks.

use {
    super::{
        Census, Cx, ItemChange, Notes, State, Turn, Waiters,
        item::{Item, Raw},
        leases::Name,
        timers::{Timer, Timers},
    },
    serde::{Deserialize, Serialize},
};

pub(super) const ATTEMPT_ID_BYTES: usize = 16;
pub(super) const HOLDER_ID_BYTES: usize = 32;
/// The name under which a standalone lock lists its waiters.
const UNNAMED: Name = [0; 32];

/// An operation on a lock. Add new variants at the end, to keep the encoding stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseOperation<'a> {
    /// Takes the lock if it is free, or renews the lease if `attempt` already holds the lock.
    /// `attempt` is a unique id for one attempt to acquire the lock.
    Acquire {
        #[serde(borrow)]
        attempt: Raw<'a>,
        #[serde(borrow)]
        holder: Raw<'a>,
        /// The lease duration in milliseconds.
        lease: u64,
    },
    /// Renews the lease for the given milliseconds, if the lock is held under the given attempt id.
    Renew(#[serde(borrow)] Raw<'a>, u64),
    /// Releases the lock, if it is held under the given attempt id. Also ends the attempt's wait.
    Release(#[serde(borrow)] Raw<'a>),
    /// Lists `attempt` among the [`Waiters`]. This always counts as having no effect, because
    /// the waiters are not part of the replicated state.
    Wait {
        #[serde(borrow)]
        attempt: Raw<'a>,
        /// The log index of the attempt's first `Wait`, by which waiters are ordered. `None` in
        /// that first one.
        place: Option<u64>,
        /// First removes the lock's waiters whose latest `Wait` is at or before this log index.
        evict_upto: Option<u64>,
    },
}

impl LeaseOperation<'_> {
    /// Removes the holder and the lease, in which a repeat through another gateway may differ.
    pub(super) const fn without_terms(mut self) -> Self {
        if let Self::Acquire { holder, lease, .. } = &mut self {
            (*holder, *lease) = (Raw(&[]), 0);
        }
        self
    }
}

/// The state of a lock. While the lock is held, `held` is an item whose key is the id of
/// the acquisition attempt and whose value is the holder's node id.
#[derive(Clone, Debug, Default)]
pub struct Lease {
    pub held: Option<Item>,
    timers: Timers,
    waiters: Waiters,
}

impl Lease {
    /// Returns the attempt's fencing token, if it holds the lock.
    pub fn token(&self, attempt: &[u8]) -> Option<u64> {
        self.given(attempt).map(|given| self.timers.token(given))
    }

    pub fn turn(&self, attempt: &[u8]) -> Turn {
        self.waiters.turn(&UNNAMED, attempt)
    }

    /// Returns the index of the command that granted the lock, if `attempt` holds it.
    fn given(&self, attempt: &[u8]) -> Option<u64> {
        self.timers.get(attempt).map(|timer| timer.given)
    }

    fn renew(&mut self, attempt: &[u8], lease: u64) -> bool {
        let given = self.given(attempt);
        if let Some(given) = given {
            self.timers.set(attempt, lease, given);
        }
        given.is_some()
    }

    fn acquire(&mut self, attempt: &[u8], holder: &[u8], lease: u64, cx: Cx, notes: &mut Notes) {
        let item = Item::new(cx.schema, attempt, holder);
        notes.put(0, None, notes.keep(&item));
        self.held = Some(item);
        self.timers.set(attempt, lease, cx.index);
    }
}

impl State for Lease {
    const KIND: &'static str = "lock";
    const SIZE: &'static str = "mosaik.collections.lock.size";
    const IS_ORDERED: bool = true;
    const HAS_LEASES: bool = true;
    type Operation<'a> = LeaseOperation<'a>;
    type Merge = Self;

    fn apply(&mut self, operation: LeaseOperation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        let has_effect = match operation {
            LeaseOperation::Acquire { attempt, lease, .. } if self.held.is_some() => {
                self.renew(attempt.0, lease)
            }
            LeaseOperation::Acquire {
                attempt,
                holder,
                lease,
            } => {
                let is_free = self.timers.waiting_since(lease).is_none()
                    && attempt.0.len() == ATTEMPT_ID_BYTES
                    && holder.0.len() == HOLDER_ID_BYTES;
                if is_free {
                    self.acquire(attempt.0, holder.0, lease, cx, notes);
                }
                is_free
            }
            LeaseOperation::Renew(attempt, lease) => self.renew(attempt.0, lease),
            LeaseOperation::Release(attempt) => {
                let had_it = self.timers.remove(attempt.0).is_some();
                if had_it && let Some(item) = self.held.take() {
                    notes.add(|| ItemChange::Removed(0, item));
                }
                had_it
            }
            LeaseOperation::Wait { .. } => false,
        };
        self.waiters.note(&UNNAMED, &operation, has_effect, cx);
        has_effect
    }

    fn without_expectation(operation: Self::Operation<'_>) -> Self::Operation<'_> {
        operation.without_terms()
    }

    fn len(&self) -> usize {
        usize::from(self.held.is_some())
    }

    fn clear(&mut self) {
        *self = Self::default();
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.held.iter()
    }

    fn add(&mut self, item: Item) -> bool {
        self.held.replace(item).is_none()
    }

    fn census(&self) -> Option<Census<'_>> {
        let holders = self.held.iter().map(Item::value);
        Some(Census::Locks(Box::new(holders)))
    }

    fn timers(&self) -> Option<&Timers> {
        Some(&self.timers)
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        Some(&mut self.timers)
    }

    fn end(&mut self, _: &[u8], _: Timer, notes: &mut Notes) {
        if let Some(item) = self.held.take() {
            notes.add(|| ItemChange::Expired(0, item));
        }
    }

    fn resume(&mut self, attempt: &[u8], _: Timer) -> bool {
        let held = self.held.as_ref();
        held.is_some_and(|item| item.key() == attempt)
    }
}
