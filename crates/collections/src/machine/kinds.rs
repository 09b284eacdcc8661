//! [`Served`]: the reads that each kind of collection answers.

use {
    super::export::Export,
    crate::{
        OrderedKey, Token,
        state::{
            CellKind, Item, Keyed, Lease, Leases, List, MapKind, OnceKind, Queue, QueueOperation,
            Raw, SetKind, Single, snapshot::Content,
        },
        wire::{STANDING, Take, View},
    },
    mosaik_peers::util::GroupId,
    mosaik_primitives::Digest,
};

type Items<'a> = Box<dyn Iterator<Item = &'a Item> + Send + 'a>;

/// A collection's state, as clients read it. The defaults are for the kinds to which a method does
/// not apply.
pub trait Served: Export {
    const IS_LOCK: bool = false;

    fn get(&self, _key: &[u8]) -> Option<&Item> {
        None
    }

    /// Returns the items in the order in which clients list them.
    fn listed(&self) -> Items<'_> {
        Box::new(self.get(&[]).into_iter())
    }

    /// Returns a lock as an attempt sees it, and the attempt's token if it holds the lock.
    fn lock_status(
        _content: &Content<Self>,
        _group: &GroupId,
        _name: &[u8],
        _attempt: &[u8],
    ) -> (View, Option<Token>) {
        Default::default()
    }

    fn dead_jobs(&self) -> Items<'_> {
        Box::new(core::iter::empty())
    }

    fn standings(&self) -> Box<dyn Iterator<Item = Item> + Send + '_> {
        Box::new(core::iter::empty())
    }

    fn free_jobs(&self, _lease: u64) -> impl Iterator<Item = &Item> {
        core::iter::empty()
    }

    fn claim<'a>(_candidates: &'a [Item], _take: &Take) -> Option<Self::Operation<'a>> {
        None
    }

    fn claimed_job(&self, _claim: u64) -> Option<&Item> {
        None
    }

    fn attempts_at(&self, _key: &[u8]) -> u32 {
        0
    }
}

impl Served for List {}

impl Served for Single<OnceKind> {}

impl Served for Single<CellKind> {
    fn get(&self, _: &[u8]) -> Option<&Item> {
        self.item.as_ref()
    }
}

macro_rules! keyed {
    ($($kind:ty),*) => {$(
        impl Served for Keyed<$kind> {
            fn get(&self, key: &[u8]) -> Option<&Item> {
                self.table.get(key)
            }

            fn listed(&self) -> Items<'_> {
                Box::new(self.table.iter())
            }
        }
    )*};
}

keyed!(MapKind, SetKind);

impl<P: OrderedKey> Served for Queue<P> {
    fn get(&self, key: &[u8]) -> Option<&Item> {
        self.table.get(key)
    }

    fn listed(&self) -> Items<'_> {
        Box::new(self.order.values().chain(self.unranked()))
    }

    fn dead_jobs(&self) -> Items<'_> {
        Box::new(self.dead_letters())
    }

    fn standings(&self) -> Box<dyn Iterator<Item = Item> + Send + '_> {
        Box::new(self.unfinished().map(|(job, standing)| {
            let standing = postcard::to_stdvec(&standing).expect("numbers and text can be encoded");
            Item::new(STANDING, job.key(), &standing)
        }))
    }

    fn free_jobs(&self, lease: u64) -> impl Iterator<Item = &Item> {
        self.claimable(lease)
    }

    fn claim<'a>(candidates: &'a [Item], take: &Take) -> Option<QueueOperation<'a>> {
        Some(QueueOperation::Take {
            candidates: candidates.iter().map(|item| Raw(item.key())).collect(),
            lease: take.lease,
            policy: take.policy,
        })
    }

    fn claimed_job(&self, claim: u64) -> Option<&Item> {
        self.claimed(claim)
    }

    fn attempts_at(&self, key: &[u8]) -> u32 {
        self.attempts(key)
    }
}

impl Served for Lease {
    const IS_LOCK: bool = true;

    fn get(&self, _: &[u8]) -> Option<&Item> {
        self.held.as_ref()
    }

    fn lock_status(
        content: &Content<Self>,
        group: &GroupId,
        _: &[u8],
        attempt: &[u8],
    ) -> (View, Option<Token>) {
        let (state, lock) = (&content.state, content.succession.token_id(group));
        let view = View {
            is_free: state.held.is_none(),
            turn: state.turn(attempt),
            version: content.version,
        };
        (
            view,
            state.token(attempt).map(|number| Token { lock, number }),
        )
    }
}

impl Served for Leases {
    const IS_LOCK: bool = true;

    fn lock_status(
        content: &Content<Self>,
        group: &GroupId,
        name: &[u8],
        attempt: &[u8],
    ) -> (View, Option<Token>) {
        let (state, key): (_, Digest) = (&content.state, group.derive(name));
        let view = View {
            is_free: state.holder(key.as_bytes()).is_none(),
            turn: state.turn(key.as_bytes(), attempt),
            version: content.version,
        };
        let token = |number| Token {
            lock: content.succession.token_id(group).derive(name),
            number,
        };
        (view, state.token(key.as_bytes(), attempt).map(token))
    }
}
