//! [`Export`]: turns a collection's content into the commands of a migration, which fill an empty
//! collection in one step.

use {
    crate::{
        OrderedKey,
        state::{
            CellKind, Declared, Entry, Failures, Item, Keyed, KeyedOperation, Lease, Leases, List,
            ListOperation, MapKind, OnceKind, Pushed, Queue, QueueOperation, Queued, Raw, Schema,
            SetKind, Single, SingleOperation, State,
            snapshot::{Command, Content, encode},
            succession::{Attempt, Transition},
        },
    },
    mosaik_peers::util::GroupId,
    mosaik_primitives::Digest,
    std::io,
};

const BATCH_BYTES: usize = 1 << 20;

pub type Sink<'a> = &'a mut dyn FnMut(Vec<u8>) -> io::Result<()>;

/// A converted entry.
pub struct Moved {
    pub(crate) item: Item,
    pub(crate) priority: Box<[u8]>,
    pub(crate) ttl: Option<u64>,
    pub(crate) failures: Option<Failures>,
}

impl Moved {
    pub(crate) fn new(priority: &[u8], key: &[u8], value: &[u8]) -> Self {
        Self {
            item: Item::new(0, key, value),
            priority: priority.into(),
            ttl: None,
            failures: None,
        }
    }

    /// Returns an upper bound on the bytes that the entry takes in a command.
    pub(crate) fn bytes(&self) -> usize {
        self.item.bytes().len()
            + self.priority.len()
            + 16
            + self.failures.map_or(0, |_| self.item.key().len() + 64)
    }
}

/// Returns the first bytes of a key, as a number that sorts like them.
fn key_prefix(key: &[u8]) -> u128 {
    let (mut bytes, len) = ([0; 16], key.len().min(16));
    bytes[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(bytes)
}

/// How the entries of a kind of collection are taken out of one state, and put into another.
pub trait Export: State {
    /// Returns the items in an order that is the same on every node.
    fn in_order(&self) -> Vec<&Item> {
        let mut items: Vec<_> = self.items().collect();
        if !Self::IS_ORDERED {
            // Comparing the keys themselves would miss the CPU's cache at every step.
            items.sort_by_cached_key(|item| (key_prefix(item.key()), item.key()));
        }
        items
    }

    /// Returns the failed attempts with which a job enters the other state.
    fn carried_failures(&self, _key: &[u8]) -> Option<Failures> {
        None
    }

    /// Returns an item's priority and value, or `None` if it is malformed.
    fn priority_and_value(item: &Item) -> Option<(&[u8], &[u8])> {
        Some((&[], item.value()))
    }

    /// Returns the operations that insert `batch`.
    fn operations(batch: &[Moved]) -> Vec<Self::Operation<'_>>;

    /// Passes the commands that recreate `content` to `sink`. Blocks.
    fn export(content: &Content<Self>, id: GroupId, sink: Sink<'_>) -> io::Result<()> {
        let (state, attempt) = (&content.state, Attempt { round: 0, seal: id });
        let mut send = |transition: Transition<'_, Self::Operation<'_>>| {
            sink(encode(&Command::Transition(transition)).map_err(io::Error::other)?)
        };
        send(Transition::Prepare(id))?;
        // The order of the types says which is the latest.
        for schema in content.schemas.iter() {
            send(Transition::Copy {
                attempt,
                offset: 0,
                count: 0,
                schema: schema.declared(),
                operations: Vec::new(),
            })?;
        }
        let (untyped, mut offset) = (Schema::none(), 0);
        let mut items = state.in_order().into_iter().peekable();
        while let Some(schema) = items.peek().map(|item| item.schema()) {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while let Some(item) =
                items.next_if(|item| item.schema() == schema && bytes < BATCH_BYTES)
            {
                let (priority, value) = Self::priority_and_value(item)
                    .ok_or_else(|| io::Error::other("an entry is malformed"))?;
                let mut moved = Moved::new(priority, item.key(), value);
                (moved.ttl, moved.failures) = (
                    state.timers().and_then(|timers| timers.left(item.key())),
                    state.carried_failures(item.key()),
                );
                bytes += moved.bytes();
                batch.push(moved);
            }
            // The type has been declared above, so its fingerprint is enough.
            let (schema, count) = (
                Declared {
                    fingerprint: schema,
                    ..untyped.declared()
                },
                batch.len() as u64,
            );
            send(Transition::Copy {
                attempt,
                offset,
                count,
                schema,
                operations: Self::operations(&batch),
            })?;
            offset += count;
        }
        send(Transition::Open(attempt, content.legacy(id, offset)))?;
        send(Transition::Confirm)
    }
}

fn keyed(batch: &[Moved]) -> Vec<KeyedOperation<'_>> {
    let entries = batch.iter().map(|moved| Entry {
        key: Raw(moved.item.key()),
        value: Raw(moved.item.value()),
        ttl: moved.ttl,
    });
    vec![KeyedOperation::Extend(entries.collect())]
}

impl Export for Keyed<MapKind> {
    fn operations(batch: &[Moved]) -> Vec<Self::Operation<'_>> {
        keyed(batch)
    }
}

impl Export for Keyed<SetKind> {
    fn operations(batch: &[Moved]) -> Vec<Self::Operation<'_>> {
        keyed(batch)
    }
}

impl<P: OrderedKey> Export for Queue<P> {
    /// Jobs of equal priority must stay in the order of their arrival.
    fn in_order(&self) -> Vec<&Item> {
        let mut items: Vec<_> = self.items().collect();
        items.sort_by_cached_key(|item| (Queued::of(item).map(|job| job.since), item.key()));
        items
    }

    /// A claimed job waits for the rest of its lease. Its worker cannot report, so the attempt does
    /// not count.
    fn carried_failures(&self, key: &[u8]) -> Option<Failures> {
        if !self.is_claimed(key) {
            return self.failures(key);
        }
        Some(Failures {
            attempts: self.attempts(key).saturating_sub(1),
            delay: self.timers()?.left(key),
        })
    }

    fn priority_and_value(item: &Item) -> Option<(&[u8], &[u8])> {
        Queued::of(item).map(|job| (job.priority, job.value))
    }

    fn operations(batch: &[Moved]) -> Vec<Self::Operation<'_>> {
        let jobs = batch.iter().map(|moved| Pushed {
            priority: Raw(&moved.priority),
            key: Raw(moved.item.key()),
            value: Raw(moved.item.value()),
        });
        let tried = batch.iter().filter_map(|moved| {
            Some(QueueOperation::Adopt {
                failures: moved.failures?,
                key: Raw(moved.item.key()),
                value: Digest::hash(moved.item.value()),
                token: 0,
            })
        });
        [QueueOperation::Extend(jobs.collect())]
            .into_iter()
            .chain(tried)
            .collect()
    }
}

macro_rules! values {
    ($($state:ty => $operation:path),*) => {$(
        impl Export for $state {
            fn operations(batch: &[Moved]) -> Vec<Self::Operation<'_>> {
                batch.iter().map(|moved| $operation(Raw(moved.item.value()))).collect()
            }
        }
    )*};
}

values! {
    List => ListOperation::PushBack,
    Single<CellKind> => SingleOperation::Write,
    Single<OnceKind> => SingleOperation::Write
}

/// A lock exports nothing, because its holders are not copied.
macro_rules! locks {
    ($($state:ty),*) => {$(
        impl Export for $state {
            fn in_order(&self) -> Vec<&Item> {
                Vec::new()
            }

            fn operations(_: &[Moved]) -> Vec<Self::Operation<'_>> {
                Vec::new()
            }
        }
    )*};
}

locks!(Lease, Leases);
