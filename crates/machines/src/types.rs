//! [`Types`]: the shapes of one version of a machine.

use {
    crate::{
        Error, Machine,
        tables::{self, TableType},
    },
    bytes::Bytes,
    core::{any::type_name, fmt},
    mosaik_primitives::{Datum, Digest, shape::Shape},
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
    std::sync::Arc,
};

/// In a version with tables, this precedes the state's shape and those of the tables.
const TABLES_PREFIX: &[u8] = b"tables\0";

/// One version of a machine, with the shapes of its types. Cheap to clone.
#[derive(Clone)]
pub struct Types(Arc<Inner>);

struct Inner {
    version: u32,
    id: u64,
    shapes: [Arc<Shape>; 6],
    tables: Vec<TableType>,
    /// The shapes as they were first encoded, so that all releases compute the same `id`.
    wires: [Bytes; 6],
}

impl Types {
    pub(crate) fn of<M: Machine>() -> Result<Self, Error> {
        fn wire<D: Datum>() -> Result<Bytes, Error> {
            let shape = Shape::of::<D>().ok_or_else(|| {
                Error::Invalid(format!(
                    "the type {} has no shape, so other versions could not read it; derive `Deserialize`",
                    type_name::<D>()
                ))
            })?;
            Ok(shape.to_marked_wire())
        }
        let (mut state, tables) = (wire::<M>()?, tables::describe(&mut M::default())?);
        if !tables.is_empty() {
            let both = postcard::to_extend(&(state, tables), TABLES_PREFIX.to_vec());
            state = both.map_err(|why| Error::Invalid(why.to_string()))?.into();
        }
        let wires = [
            state,
            wire::<M::Command>()?,
            wire::<M::Outcome>()?,
            wire::<M::Query>()?,
            wire::<M::Answer>()?,
            wire::<M::Output>()?,
        ];
        Self::new(M::VERSION, wires).ok_or_else(|| {
            Error::Invalid(format!("the types of {} are too large", type_name::<M>()))
        })
    }

    fn new(version: u32, wires: [Bytes; 6]) -> Option<Self> {
        let (state, tables): (Bytes, Vec<(String, [Bytes; 2])>) =
            match wires[0].strip_prefix(TABLES_PREFIX) {
                Some(both) => postcard::from_bytes(both).ok()?,
                None => (wires[0].clone(), Vec::new()),
            };
        let shape = |wire: &Bytes| Shape::from_wire(wire).ok().map(Arc::new);
        let shapes = [&state].into_iter().chain(&wires[1..]).map(shape);
        let shapes = shapes.collect::<Option<Vec<_>>>()?;
        let tables = tables.into_iter().map(|(name, [key, value])| {
            let (key, value) = shape(&key).zip(shape(&value))?;
            Some(TableType { name, key, value })
        });
        let start = Digest::hash(&version.to_le_bytes());
        let digest = wires.iter().fold(start, |digest, wire| digest.derive(wire));
        Some(Self(Arc::new(Inner {
            version,
            id: u64::from_le_bytes(*digest.as_bytes().first_chunk()?),
            shapes: shapes.try_into().ok()?,
            tables: tables.collect::<Option<_>>()?,
            wires,
        })))
    }

    /// Returns the version's number.
    pub fn version(&self) -> u32 {
        self.0.version
    }

    /// Identifies the version together with its shapes, because two forks may give one number
    /// different types.
    #[doc(hidden)]
    pub fn id(&self) -> u64 {
        self.0.id
    }

    #[doc(hidden)]
    pub fn state(&self) -> &Arc<Shape> {
        &self.0.shapes[0]
    }

    /// Returns the name of the table with this number, and the shapes of its keys and values.
    #[doc(hidden)]
    pub fn nth_table(&self, nth: usize) -> Option<(&str, &Shape, &Shape)> {
        let table = self.tables().get(nth)?;
        Some((&table.name, &table.key, &table.value))
    }

    pub(crate) fn tables(&self) -> &[TableType] {
        &self.0.tables
    }

    pub(crate) fn table(&self, name: &str) -> Option<&TableType> {
        self.tables().iter().find(|table| table.name == name)
    }

    /// Returns the shape of the commands.
    pub fn command(&self) -> &Arc<Shape> {
        &self.0.shapes[1]
    }

    /// Returns the shape of the commands' outcomes.
    pub fn outcome(&self) -> &Arc<Shape> {
        &self.0.shapes[2]
    }

    /// Returns the shape of the queries.
    pub fn query(&self) -> &Arc<Shape> {
        &self.0.shapes[3]
    }

    /// Returns the shape of the queries' answers.
    pub fn answer(&self) -> &Arc<Shape> {
        &self.0.shapes[4]
    }

    /// Returns the shape of the outputs.
    pub fn output(&self) -> &Arc<Shape> {
        &self.0.shapes[5]
    }
}

impl PartialEq for Types {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

impl Eq for Types {}

impl fmt::Debug for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Types")
            .field("version", &self.version())
            .finish_non_exhaustive()
    }
}

#[doc(hidden)]
impl Serialize for Types {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.0.version, &self.0.wires).serialize(serializer)
    }
}

#[doc(hidden)]
impl<'de> Deserialize<'de> for Types {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (version, wires) = Deserialize::deserialize(deserializer)?;
        Self::new(version, wires).ok_or_else(|| de::Error::custom("a shape is invalid"))
    }
}
