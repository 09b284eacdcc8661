//! [`Tables`], through which a program lists its tables, and [`Binding`], which connects those to
//! a replica.

use {
    super::{
        Key, Rows, Scope, Shelf, Table,
        format::{Ages, Converters, Erased, Exported, Format},
        table::{Contents, Listing},
    },
    crate::{Error, Machine, Stopped, Types, error::TABLE_LIST, fingerprint::mix, planted},
    bytes::Bytes,
    core::fmt,
    mosaik_primitives::shape::Shape,
    parking_lot::Mutex,
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::{collections::BTreeMap, sync::Arc},
};

const MAX_TABLES: usize = 64;
const MAX_NAME_BYTES: usize = 64;

/// The rows of a program's tables, by their names.
pub(crate) type Named = BTreeMap<String, Rows>;

/// A table in one version.
#[derive(Clone, Debug)]
pub(crate) struct TableType {
    pub(crate) name: String,
    pub(crate) key: Arc<Shape>,
    pub(crate) value: Arc<Shape>,
}

/// The list of a machine's tables, for [`Machine::tables`].
pub struct Tables<'a>(Purpose<'a>);

enum Purpose<'a> {
    /// Collects each table's name and shapes.
    Describe(&'a mut Vec<(&'static str, Option<[Bytes; 2]>)>),
    Bind {
        binding: &'a mut Binding,
        mode: Mode,
        active: usize,
        failure: Option<String>,
    },
}

impl fmt::Debug for Tables<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tables").finish_non_exhaustive()
    }
}

impl Tables<'_> {
    /// Lists a table. Its rows are stored under `name`, which only a [migration](crate::Migration)
    /// may change or drop.
    ///
    /// A machine has at most 64 tables, and a name at most 64 bytes.
    pub fn add<K: Key, V: Serialize + DeserializeOwned + Send + 'static>(
        &mut self,
        name: &'static str,
        table: &mut Table<K, V>,
    ) {
        match &mut self.0 {
            Purpose::Describe(all) => {
                let shapes = Shape::of::<K>().zip(Shape::of::<V>());
                let wires = shapes.map(|(key, value)| [key, value].map(|of| of.to_marked_wire()));
                all.push((name, wires));
                table.contents.lock().listing = Listing::Listed;
            }
            Purpose::Bind {
                binding,
                mode,
                active,
                failure,
            } => match binding.bind_table(name, table, *mode) {
                Ok(is_active) => *active += usize::from(is_active),
                Err(why) => *failure = Some(format!("in the table {name:?}, {why}")),
            },
        }
    }
}

/// Returns the name of each of a machine's tables, with the shapes of its keys and values.
pub(crate) fn describe<M: Machine>(machine: &mut M) -> Result<Vec<(String, [Bytes; 2])>, Error> {
    let mut all = Vec::new();
    machine.tables(&mut Tables(Purpose::Describe(&mut all)));
    let (count, mut described) = (all.len(), BTreeMap::new());
    for (name, wires) in all {
        let why = match wires {
            _ if count > MAX_TABLES => format!("is one of more than {MAX_TABLES}"),
            _ if !(1..=MAX_NAME_BYTES).contains(&name.len()) => {
                format!("needs a name of 1 to {MAX_NAME_BYTES} bytes")
            }
            None => "has a type without a shape; derive `Deserialize`".to_owned(),
            Some(wires) => match described.insert(name.to_owned(), wires) {
                None => continue,
                Some(_) => "is listed twice".to_owned(),
            },
        };
        return Err(Error::Invalid(format!("the table {name:?} {why}")));
    }
    Ok(described.into_iter().collect())
}

/// Whose rows a table has, if the program's table is not the binding's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The binding's, because the program's state has just been decoded or copied.
    Replace,
    /// The program's, which has put a table in the place of another.
    Adopt,
    /// The program's, unless that table is empty.
    Migrate,
}

/// What migrations have done to the tables.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Generations {
    /// The version of the last migration that has converted or removed a table.
    since: BTreeMap<String, u32>,
    /// For the tables that are being converted: the earlier `since`, and the next key.
    converting: BTreeMap<String, (u32, Vec<u8>)>,
}

/// The active tables of one copy of a machine.
pub(crate) struct Binding {
    shelf: Arc<Shelf>,
    /// The versions that have been active. The last one is.
    versions: Vec<Types>,
    tables: BTreeMap<String, Arc<Mutex<Contents>>>,
    formats: BTreeMap<&'static str, Arc<dyn Erased>>,
    pub(crate) generations: Generations,
    pub(crate) converters: Converters,
    /// The tables that stand in for maps, because the active version lacks them.
    maps: BTreeMap<&'static str, (Arc<Mutex<Contents>>, CheckRows)>,
}

type CheckRows = fn(&Arc<Mutex<Contents>>, &str, &Types) -> Result<(), String>;

/// Fails if a map has a row that exceeds the limits of its table in the version `types`.
fn check_rows<K: Key, V: Serialize + DeserializeOwned + Send + 'static>(
    contents: &Arc<Mutex<Contents>>,
    name: &str,
    types: &Types,
) -> Result<(), String> {
    let ages = Ages {
        since: 0,
        converted: None,
    };
    // Types that do not match stop the member when it binds the table.
    let Ok(format @ Some(_)) = Format::new(core::slice::from_ref(types), name, &ages) else {
        return Ok(());
    };
    let (mut map, mut scratch) = (Table::<K, V>::new(), Table::new());
    (map.contents, scratch.format) = (Arc::clone(contents), format);
    (map.iter()).try_for_each(|(key, value)| Format::check_row(&scratch, name, &key, || value))
}

impl Binding {
    pub(crate) fn new(shelf: &Arc<Shelf>, versions: &[Types], rows: Named) -> Self {
        let tables = rows.into_iter();
        let tables = tables.map(|(name, rows)| (name, Contents::of(rows)));
        Self {
            shelf: Arc::clone(shelf),
            versions: versions.to_vec(),
            tables: tables.collect(),
            formats: BTreeMap::new(),
            generations: Generations::default(),
            converters: Converters::default(),
            maps: BTreeMap::new(),
        }
    }

    pub(crate) fn active(&self) -> &Types {
        self.versions.last().expect("a machine has a version")
    }

    /// Fails if a map cannot become a table of the version `types`.
    pub(crate) fn check_activation(&self, types: &Types) -> Result<(), Error> {
        let mut maps = self.maps.iter();
        let checked = maps.try_for_each(|(name, (contents, check))| check(contents, name, types));
        checked.map_err(|why| {
            Error::Invalid(format!(
                "version {} was not activated, because {why}. Remove or shorten that row",
                types.version()
            ))
        })
    }

    pub(crate) fn activate(&mut self, types: &Types) {
        self.versions.push(types.clone());
        self.maps.clear();
    }

    /// Like [`Self::activate`], for the first version after a migration.
    pub(crate) fn migrate(&mut self, types: &Types, converters: &Converters) {
        let Generations { since, converting } = &mut self.generations;
        self.tables.retain(|name, _| {
            let stays = types.table(name).is_some();
            if !stays || converters.contains_key(name.as_str()) {
                let earlier = since.insert(name.clone(), types.version()).unwrap_or(0);
                converting.extend(stays.then(|| (name.clone(), (earlier, Vec::new()))));
            }
            stays
        });
        self.formats.clear();
        self.converters = Arc::clone(converters);
        self.activate(types);
    }

    /// Returns the number of tables that have rows from before a migration.
    pub(crate) fn conversions(&self) -> usize {
        self.generations.converting.len()
    }

    /// Fails if one of those rows cannot be converted.
    pub(crate) fn check_conversions(&self, scope: Scope) -> Result<(), String> {
        self.generations.converting.keys().try_for_each(|name| {
            Arc::clone(&self.formats[name.as_str()]).check(&self.tables[name], name, scope)
        })
    }

    /// Converts the next of those rows.
    pub(crate) fn convert(&mut self, count: usize) {
        let Some(mut first) = self.generations.converting.first_entry() else {
            return;
        };
        let (name, (_, start)) = (first.key().as_str(), first.get());
        match Arc::clone(&self.formats[name]).convert(&self.tables[name], start, count) {
            Some(next) => first.get_mut().1 = next,
            None => drop(first.remove()),
        }
    }

    /// Returns the first rows of an active table from the encoded key `start` on.
    pub(crate) fn export(&self, name: &str, start: &[u8]) -> Result<Exported, String> {
        Arc::clone(&self.formats[name]).export(&self.tables[name], start)
    }

    pub(crate) fn shelf(&self) -> &Shelf {
        &self.shelf
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Returns a binding for a copy of the machine.
    pub(crate) fn copy(&self) -> Self {
        let mut rows = Named::new();
        self.each(|name, table| drop(rows.insert(name.to_owned(), table.clone())));
        Self {
            formats: self.formats.clone(),
            generations: self.generations.clone(),
            converters: Arc::clone(&self.converters),
            ..Self::new(&self.shelf, &self.versions, rows)
        }
    }

    pub(crate) fn each(&self, mut visit: impl FnMut(&str, &mut Rows)) {
        for (name, contents) in &self.tables {
            visit(name, &mut contents.lock().rows);
        }
    }

    /// Adds the tables' lengths and sums to the hash of the other state.
    pub(crate) fn hash(&self, mut hash: u64) -> u64 {
        if !planted("hashes-no-tables") {
            self.each(|_, rows| hash = mix(mix(hash, rows.len()), rows.totals.sum));
        }
        hash
    }

    /// Runs `serialize`, to which the active tables look empty.
    pub(crate) fn hiding<T>(&self, serialize: impl FnOnce() -> T) -> T {
        let set = |listing| {
            for contents in self.tables.values() {
                contents.lock().listing = listing;
            }
        };
        set(Listing::Hidden);
        let result = serialize();
        set(Listing::Listed);
        result
    }

    /// Connects the machine's tables.
    pub(crate) fn bind<M: Machine>(&mut self, machine: &mut M, mode: Mode) -> Result<(), Stopped> {
        let mut tables = Tables(Purpose::Bind {
            binding: self,
            mode,
            active: 0,
            failure: None,
        });
        machine.tables(&mut tables);
        let Purpose::Bind {
            active, failure, ..
        } = tables.0
        else {
            unreachable!("the purpose stays");
        };
        let types = self.active();
        let (what, reason) = match failure {
            Some(reason) => ("the tables", reason),
            None if active == types.tables().len() => return Ok(()),
            None => {
                let names: Vec<_> = types.tables().iter().map(|table| &table.name).collect();
                (TABLE_LIST, format!("`Machine::tables` must list {names:?}"))
            }
        };
        Err(Stopped::Unreadable {
            version: types.version(),
            what,
            reason,
        })
    }

    /// Returns whether the table is active.
    fn bind_table<K: Key, V: Serialize + DeserializeOwned + Send + 'static>(
        &mut self,
        name: &'static str,
        table: &mut Table<K, V>,
        mode: Mode,
    ) -> Result<bool, String> {
        let known = self.tables.get(name);
        let is_known = known.is_some_and(|known| Arc::ptr_eq(known, &table.contents));
        if mode == Mode::Adopt && is_known {
            return Ok(true);
        }
        let Generations { since, converting } = &self.generations;
        let reader = self.converters.get(name).map(|reader| &**reader);
        let ages = Ages {
            since: since.get(name).copied().unwrap_or(0),
            converted: converting.get(name).map(|(oldest, _)| (*oldest, reader)),
        };
        let format = Format::new(&self.versions, name, &ages)?;
        let is_replacing =
            mode == Mode::Replace || mode == Mode::Migrate && (is_known || table.is_empty());
        if let Some(known) = known.filter(|_| is_replacing) {
            (table.contents, table.format) = (Arc::clone(known), format);
        } else if format.is_some() || table.format.is_some() {
            let shelf = format.as_ref().map(|_| Arc::clone(&self.shelf));
            let contents = Contents::of(shelf.map_or_default(Rows::new));
            let old = core::mem::replace(table, Table { contents, format });
            for (key, value) in &old {
                if let Err(why) = table.insert_new(&key, &value) {
                    panic!("a row does not fit the table {name:?}: {why}");
                }
            }
        }
        let contents = Arc::clone(&table.contents);
        if let Some(format) = &table.format {
            self.formats
                .insert(name, Arc::<Format<K, V>>::clone(format));
            self.tables.insert(name.to_owned(), contents);
        } else {
            self.maps.insert(name, (contents, check_rows::<K, V>));
        }
        Ok(table.format.is_some())
    }
}
