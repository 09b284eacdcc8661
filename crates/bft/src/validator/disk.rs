//! [`Disk`]: the ordered maps under a validator's store and secrets. The simulation has its own.

use {
    crate::{message, status::Halt},
    bytes::Bytes,
    mosaik::network::environment::replace_file,
    redb::{Database, ReadableDatabase, ReadableTable, TableDefinition},
    std::{
        collections::BTreeMap,
        fs, io,
        path::{Path, PathBuf},
    },
};

/// Values to write, or `None` to delete a key.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Bytes>>;

pub(crate) trait Disk: Send {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Halt>;

    /// Returns the keys from `start` up to, but not including, `end`.
    fn keys(&self, start: &[u8], end: &[u8]) -> Result<Vec<Vec<u8>>, Halt>;

    /// Makes all changes durable, or none.
    fn commit(&mut self, changes: Changes) -> Result<(), Halt>;
}

const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("store");
const CACHE_BYTES: usize = 16 << 20;

pub(crate) struct File {
    database: Database,
    path: PathBuf,
}

impl File {
    pub(crate) fn open(path: &Path) -> Result<Self, Halt> {
        let opened = Database::builder().set_cache_size(CACHE_BYTES).create(path);
        let mut file = Self {
            database: opened.map_err(|error| Halt::storage(path, error))?,
            path: path.to_owned(),
        };
        // Creates the table.
        file.commit(Changes::new())?;
        Ok(file)
    }

    fn with<T>(&self, run: impl FnOnce(&Database) -> Result<T, redb::Error>) -> Result<T, Halt> {
        run(&self.database).map_err(|error| Halt::storage(&self.path, error))
    }
}

impl Disk for File {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Halt> {
        self.with(|database| {
            let table = database.begin_read()?.open_table(TABLE)?;
            let value = table.get(key)?;
            Ok(value.map(|value| Bytes::copy_from_slice(value.value())))
        })
    }

    fn keys(&self, start: &[u8], end: &[u8]) -> Result<Vec<Vec<u8>>, Halt> {
        self.with(|database| {
            let table = database.begin_read()?.open_table(TABLE)?;
            let entries = table.range(start..end)?;
            entries.map(|entry| Ok(entry?.0.value().to_vec())).collect()
        })
    }

    fn commit(&mut self, changes: Changes) -> Result<(), Halt> {
        self.with(|database| {
            let transaction = database.begin_write()?;
            let mut table = transaction.open_table(TABLE)?;
            for (key, value) in &changes {
                match value {
                    Some(value) => table.insert(key.as_slice(), value.as_ref())?,
                    None => table.remove(key.as_slice())?,
                };
            }
            drop(table);
            Ok(transaction.commit()?)
        })
    }
}

/// A small map that is rewritten as a whole. A database would keep deleted values in its free pages.
pub(crate) struct SmallFile {
    entries: BTreeMap<Vec<u8>, Bytes>,
    path: PathBuf,
}

impl SmallFile {
    pub(crate) fn open(path: &Path) -> Result<Self, Halt> {
        let entries = match fs::read(path) {
            Ok(bytes) => message::decode(&bytes).ok_or_else(|| "the file is damaged".to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
            Err(error) => Err(error.to_string()),
        };
        Ok(Self {
            entries: entries.map_err(|why| Halt::storage(path, why))?,
            path: path.to_owned(),
        })
    }
}

impl Disk for SmallFile {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Halt> {
        Ok(self.entries.get(key).cloned())
    }

    fn keys(&self, start: &[u8], end: &[u8]) -> Result<Vec<Vec<u8>>, Halt> {
        let entries = self.entries.range(start.to_vec()..end.to_vec());
        Ok(entries.map(|(key, _)| key.clone()).collect())
    }

    fn commit(&mut self, changes: Changes) -> Result<(), Halt> {
        for (key, value) in changes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        replace_file(&self.path, &message::encode(&self.entries))
            .map_err(|error| Halt::storage(&self.path, error))
    }
}
