//! [`Migration`]: how a machine's earlier type becomes its current one (ADR 83).

use {
    crate::{
        Build, Error, Machine,
        codec::Codec,
        tables::{Converters, RowReader},
    },
    bytes::Bytes,
    core::{any::Any, fmt, marker::PhantomData},
    mosaik_primitives::shape::Shape,
    serde::{Serialize, de::DeserializeOwned},
    std::sync::Arc,
};

/// Converts a value from the first shape to the second.
pub(crate) type Convert =
    Arc<dyn Fn(&Arc<Shape>, &Arc<Shape>, &[u8]) -> Result<Bytes, String> + Send + Sync>;
type ConvertState = Box<dyn Fn(Box<dyn Any>) -> Box<dyn Any> + Send + Sync>;

/// The parts of a [`Migration`], without their types.
pub(crate) struct Steps {
    pub(crate) previous: Build,
    pub(crate) state: ConvertState,
    pub(crate) command: Option<Convert>,
    pub(crate) outcome: Option<Convert>,
    pub(crate) tables: Converters,
}

impl fmt::Debug for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Steps").field(&self.previous).finish()
    }
}

/// Turns an earlier machine type into `M`, for [`Machine::migration`].
///
/// The build runs the earlier type until a version of `M` is activated, so the two types need have
/// nothing in common but their outputs. All functions must be deterministic.
///
/// ```ignore
/// fn migration() -> Option<Migration<Self>> {
///     let migration = Migration::new(|old: v1::Books| Self { count: old.count.into(), ..Self::default() });
///     Some(migration.table("accounts", |cents: u64| Account { cents, is_frozen: false }))
/// }
/// ```
#[must_use]
pub struct Migration<M> {
    pub(crate) steps: Result<Steps, Error>,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Migration<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Migration").finish_non_exhaustive()
    }
}

pub(crate) fn converter<Old, New>(convert: fn(Old) -> New) -> Convert
where
    Old: Serialize + DeserializeOwned + Send + 'static,
    New: Serialize + DeserializeOwned + Send + 'static,
{
    Arc::new(move |from, to, bytes| {
        Codec::new(to).encode(&convert(Codec::new(from).decode(bytes)?))
    })
}

impl<M: Machine> Migration<M> {
    /// Creates the migration from the machine `P`, whose `VERSION` must be below that of `M`.
    ///
    /// A [`Table`](crate::Table) that `convert` leaves empty gets the rows of `P`'s table with the
    /// same name. A table of `P` that `M` does not list is removed.
    pub fn new<P: Machine>(convert: fn(P) -> M) -> Self {
        let state = move |old: Box<dyn Any>| -> Box<dyn Any> {
            Box::new(convert(
                *old.downcast().expect("the earlier type is active"),
            ))
        };
        let previous = if P::VERSION < M::VERSION {
            Build::of::<P>()
        } else {
            Err(Error::Invalid(format!(
                "a migration needs a `VERSION` above {}, which the earlier type has",
                P::VERSION
            )))
        };
        Self {
            steps: previous.map(|previous| Steps {
                previous,
                state: Box::new(state),
                command: None,
                outcome: None,
                tables: Converters::default(),
            }),
            machine: PhantomData,
        }
    }

    fn with(mut self, change: impl FnOnce(&mut Steps)) -> Self {
        self.steps.iter_mut().next().map(change);
        self
    }

    /// Converts the values of the table `name`, whose keys stay. The members do that in the
    /// background after the activation, and for any row that is read before its turn.
    pub fn table<Old, New>(self, name: &'static str, convert: fn(Old) -> New) -> Self
    where
        Old: Serialize + DeserializeOwned + Send + 'static,
        New: Serialize + DeserializeOwned + Send + 'static,
    {
        let reader = RowReader::of(convert);
        self.with(|steps| drop(Arc::make_mut(&mut steps.tables).insert(name, Arc::new(reader))))
    }

    /// Converts the commands of timers, and those between shards, that the earlier type has made.
    /// By default, they are converted by the names of their fields and variants.
    pub fn commands<Old>(self, convert: fn(Old) -> M::Command) -> Self
    where
        Old: Serialize + DeserializeOwned + Send + 'static,
    {
        self.with(|steps| steps.command = Some(converter(convert)))
    }

    /// Like [`commands`](Self::commands), for the outcomes in replies.
    pub fn outcomes<Old>(self, convert: fn(Old) -> M::Outcome) -> Self
    where
        Old: Serialize + DeserializeOwned + Send + 'static,
    {
        self.with(|steps| steps.outcome = Some(converter(convert)))
    }
}
