//! [`Leases`]: the state of named locks that share a group.

use {
    super::{
        Census, Cx, Item, ItemChange, Lease, LeaseOperation, Notes, State, Timer, Timers, Turn,
        Waiters,
        lease::{ATTEMPT_ID_BYTES, HOLDER_ID_BYTES},
    },
    crate::cluster::grants::Need,
    imbl::OrdMap,
};

/// The hash of a lock's name.
pub(crate) type Name = [u8; 32];

/// The locks that are currently held, by name. Each value is the id of the acquisition attempt
/// followed by the holder's node id. A free lock needs no entry to keep its fencing tokens
/// increasing, because tokens are derived from log indices.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    held: OrdMap<Name, Item>,
    timers: Timers,
    waiters: Waiters,
}

impl Leases {
    pub fn holder(&self, name: &Name) -> Option<&[u8]> {
        self.held.get(name)?.value().get(ATTEMPT_ID_BYTES..)
    }

    /// Returns the lock's fencing token, if the lock is held by the given acquisition attempt.
    pub fn token(&self, name: &Name, attempt: &[u8]) -> Option<u64> {
        Some(self.timers.token(self.given(name, attempt)?))
    }

    pub fn turn(&self, name: &Name, attempt: &[u8]) -> Turn {
        self.waiters.turn(name, attempt)
    }

    /// Returns the index of the command that granted the lock, if `attempt` holds it.
    fn given(&self, name: &Name, attempt: &[u8]) -> Option<u64> {
        let holds = self.held.get(name)?.value().get(..ATTEMPT_ID_BYTES) == Some(attempt);
        holds.then_some(self.timers.get(name)?.given)
    }

    fn renew(&mut self, name: &Name, attempt: &[u8], lease: u64) -> bool {
        let given = self.given(name, attempt);
        if let Some(given) = given {
            self.timers.set(name, lease, given);
        }
        given.is_some()
    }
}

impl State for Leases {
    const KIND: &'static str = "locks";
    const SIZE: &'static str = Lease::SIZE;
    const IS_ORDERED: bool = true;
    const HAS_LEASES: bool = true;
    type Operation<'a> = (Name, LeaseOperation<'a>);
    type Merge = Self;

    fn apply(&mut self, (name, operation): Self::Operation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        let has_effect = match operation {
            LeaseOperation::Acquire { attempt, lease, .. } if self.held.contains_key(&name) => {
                self.renew(&name, attempt.0, lease)
            }
            LeaseOperation::Acquire {
                attempt,
                holder,
                lease,
            } => {
                let is_valid =
                    attempt.0.len() == ATTEMPT_ID_BYTES && holder.0.len() == HOLDER_ID_BYTES;
                let is_granted = is_valid && self.timers.waiting_since(lease).is_none();
                if is_granted {
                    let item = Item::of_parts(cx.schema, &name, &[attempt.0, holder.0]);
                    notes.put(0, None, notes.keep(&item));
                    self.held.insert(name, item);
                    self.timers.set(&name, lease, cx.index);
                }
                is_granted
            }
            LeaseOperation::Renew(attempt, lease) => self.renew(&name, attempt.0, lease),
            LeaseOperation::Release(attempt) => {
                let holds = self.given(&name, attempt.0).is_some();
                if holds && let Some(item) = self.held.remove(&name) {
                    self.timers.remove(&name);
                    notes.add(|| ItemChange::Removed(0, item));
                }
                holds
            }
            LeaseOperation::Wait { .. } => false,
        };
        self.waiters.note(&name, &operation, has_effect, cx);
        has_effect
    }

    fn need((_, operation): &Self::Operation<'_>) -> Need {
        if matches!(operation, LeaseOperation::Acquire { .. }) {
            Need::Grow
        } else {
            Need::Write
        }
    }

    fn without_expectation((name, operation): Self::Operation<'_>) -> Self::Operation<'_> {
        (name, operation.without_terms())
    }

    fn len(&self) -> usize {
        self.held.len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.held.values()
    }

    fn add(&mut self, item: Item) -> bool {
        let name = Name::try_from(item.key());
        name.is_ok_and(|name| self.held.insert(name, item).is_none())
    }

    fn census(&self) -> Option<Census<'_>> {
        let holders = self.held.keys().filter_map(|name| self.holder(name));
        Some(Census::Locks(Box::new(holders)))
    }

    fn timers(&self) -> Option<&Timers> {
        Some(&self.timers)
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        Some(&mut self.timers)
    }

    fn end(&mut self, name: &[u8], _: Timer, notes: &mut Notes) {
        if let Some(item) = self.held.remove(name) {
            notes.add(|| ItemChange::Expired(0, item));
        }
    }

    fn resume(&mut self, name: &[u8], _: Timer) -> bool {
        self.held.contains_key(name)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::collections::{
            Raw,
            snapshot::{Command, Content, encode},
        },
    };

    /// Applies an operation 100 ms after the previous one, then saves and restores the state.
    fn apply(content: &mut Content<Leases>, name: u8, operation: LeaseOperation<'_>) -> bool {
        let index = content.version + 1;
        let cx = Cx {
            index,
            term: 1,
            at: index * 100,
            ..Cx::default()
        };
        let command = encode(&Command::Operate(0, ([name; 32], operation))).unwrap();
        content.apply(&command, cx, &mut Notes::default());
        let mut saved = Vec::new();
        content.save(&mut saved).unwrap();
        *content = Content::restore(Leases::default(), &mut &saved[..]).unwrap();
        content.had_effect(index).unwrap()
    }

    #[test]
    fn a_lease_belongs_to_one_name_and_attempt_until_it_expires() {
        let (first, second) = (Raw(&[1; ATTEMPT_ID_BYTES]), Raw(&[2; ATTEMPT_ID_BYTES]));
        let acquire = |attempt| LeaseOperation::Acquire {
            attempt,
            holder: Raw(&[7; HOLDER_ID_BYTES]),
            lease: 450,
        };
        let content = &mut Content::new(Leases::default());
        assert!(apply(content, 1, acquire(first)));
        let token = content.state.token(&[1; 32], first.0);
        assert!(!apply(content, 1, acquire(second)));
        assert!(!apply(content, 1, LeaseOperation::Release(second)));
        assert!(!apply(content, 1, LeaseOperation::Renew(second, 900)));
        assert!(apply(content, 2, acquire(second)));
        assert!(apply(content, 1, acquire(second)), "the lease has expired");
        assert!(content.state.token(&[1; 32], second.0) > token);
        assert!(apply(content, 1, LeaseOperation::Release(second)));
        assert_eq!((content.state.len(), content.state.timers.len()), (1, 1));
    }
}
