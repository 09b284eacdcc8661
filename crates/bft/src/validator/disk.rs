//! [`Disk`]: the ordered map under a validator's store. The simulation has its own.

use {
    bytes::Bytes,
    redb::{Database, ReadableDatabase, TableDefinition},
    std::{
        collections::BTreeMap,
        path::{Path, PathBuf},
    },
};

/// Values to write, or `None` to delete a key.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Bytes>>;

/// The errors are for people to read.
pub(crate) trait Disk: Send {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, String>;

    /// Returns the keys from `start` up to, but not including, `end`.
    fn keys(&self, start: &[u8], end: &[u8]) -> Result<Vec<Vec<u8>>, String>;

    /// Makes all changes durable, or none.
    fn commit(&mut self, changes: Changes) -> Result<(), String>;
}

const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("store");
const CACHE_BYTES: usize = 16 << 20;

pub(crate) struct File {
    database: Database,
    path: PathBuf,
}

impl File {
    pub(crate) fn open(path: &Path) -> Result<Self, String> {
        let opened = Database::builder().set_cache_size(CACHE_BYTES).create(path);
        let mut file = Self {
            database: opened.map_err(|error| format!("{}: {error}", path.display()))?,
            path: path.to_owned(),
        };
        // Creates the table.
        file.commit(Changes::new())?;
        Ok(file)
    }

    fn with<T>(&self, run: impl FnOnce(&Database) -> Result<T, redb::Error>) -> Result<T, String> {
        run(&self.database).map_err(|error| format!("{}: {error}", self.path.display()))
    }
}

impl Disk for File {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, String> {
        self.with(|database| {
            let value = database.begin_read()?.open_table(TABLE)?.get(key)?;
            Ok(value.map(|value| Bytes::copy_from_slice(value.value())))
        })
    }

    fn keys(&self, start: &[u8], end: &[u8]) -> Result<Vec<Vec<u8>>, String> {
        self.with(|database| {
            let entries = database
                .begin_read()?
                .open_table(TABLE)?
                .range(start..end)?;
            entries.map(|entry| Ok(entry?.0.value().to_vec())).collect()
        })
    }

    fn commit(&mut self, changes: Changes) -> Result<(), String> {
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
