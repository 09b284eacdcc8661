//! [`Database`]: the redb file with its two tables, and the conversion of redb's errors.

use {
    super::{
        OpenError,
        medium::{Medium, Watched, io_error},
        read,
        record::{self, FORMAT, NODE_KEY, NodeRecord, ORIGIN_KEY, Origin, RecordKey},
    },
    mosaik_protocol::store::{GroupId, StoreError},
    redb::{Durability, ReadableDatabase, ReadableTable, TableDefinition},
    std::{
        any::Any,
        panic::{AssertUnwindSafe, catch_unwind},
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
    },
};

/// The metadata of the store and of each group, and the lists of records awaiting deletion. Each
/// kind has its own key prefix. They share one table so that a commit touches few pages.
pub(super) const META: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("meta");
/// Log entries and snapshot chunks.
pub(super) const RECORDS: TableDefinition<'_, RecordKey, &[u8]> = TableDefinition::new("records");

pub(super) type MetaTable<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;
pub(super) type RecordTable<'t> = redb::Table<'t, RecordKey, &'static [u8]>;

#[derive(Debug)]
pub(super) struct Database {
    /// `None` only while the database is being dropped.
    db: Option<redb::Database>,
    watched: Watched,
    file: String,
}

/// Converts panics to errors, because redb panics on some kinds of damage.
pub(super) fn guard<T, E: From<StoreError>>(
    file: &str,
    run: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let what = format!("redb panicked: {}", panic_text(&*panic));
        Err(corrupt(file, "b-tree", what).into())
    })
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message")
}

pub(super) fn corrupt(
    file: &str,
    position: impl Into<String>,
    what: impl Into<String>,
) -> StoreError {
    StoreError::Corrupt {
        file: file.to_owned(),
        position: position.into(),
        what: what.into(),
    }
}

impl Database {
    /// Opens the store in `medium`, reverting any commit that a crash interrupted. Returns the
    /// store's metadata and the ids of the groups that were checked for corruption while opening.
    pub(super) fn open(
        medium: &Arc<dyn Medium>,
        file: &str,
        cache_bytes: usize,
    ) -> Result<(Self, NodeRecord, Vec<GroupId>), OpenError> {
        let len = medium
            .len()
            .map_err(|error| io_error(file, "read", &error))?;
        if len == 0 {
            return Err(corrupt(file, "byte 0", "the file is empty").into());
        }
        guard(file, || {
            let (mut database, was_closed) = Self::attach(medium, file, cache_bytes)?;
            let mut verified = Vec::new();
            if was_closed {
                verified = database.verify().inspect_err(|_| database.seal())?;
            }
            let node = database.node().inspect_err(|_| database.seal())?;
            Ok((database, node, verified))
        })
    }

    /// Creates a store in the empty file `medium`.
    pub(super) fn initialize(
        medium: &Arc<dyn Medium>,
        file: &str,
        cache_bytes: usize,
        node: NodeRecord,
    ) -> Result<(), StoreError> {
        guard(file, || {
            let (database, _) = Self::attach(medium, file, cache_bytes)?;
            database.complete(node, None)
        })
    }

    /// Creates a database in the empty file `medium`. It is not a valid store until
    /// [`complete`](Self::complete) is called.
    pub(super) fn create(
        medium: &Arc<dyn Medium>,
        file: &str,
        cache_bytes: usize,
    ) -> Result<Self, StoreError> {
        guard(file, || Ok(Self::attach(medium, file, cache_bytes)?.0))
    }

    /// Inserts already encoded records and group records in one transaction.
    pub(super) fn insert(
        &self,
        records: &[(RecordKey, Vec<u8>)],
        groups: &[([u8; 33], Vec<u8>)],
        durable: bool,
    ) -> Result<(), StoreError> {
        guard(&self.file, || {
            let txn = self.begin_write(durable)?;
            {
                let mut table = txn.open_table(RECORDS).map_err(self.error())?;
                for (key, value) in records {
                    table.insert(key, value.as_slice()).map_err(self.error())?;
                }
                let mut table = txn.open_table(META).map_err(self.error())?;
                for (key, value) in groups {
                    let inserted = table.insert(key.as_slice(), value.as_slice());
                    inserted.map_err(self.error())?;
                }
            }
            txn.commit().map_err(self.error())
        })
    }

    /// Finishes a new store: writes its metadata and makes all earlier commits durable.
    pub(super) fn complete(
        &self,
        node: NodeRecord,
        origin: Option<Origin>,
    ) -> Result<(), StoreError> {
        let txn = self.begin_write(true)?;
        {
            let mut meta = txn.open_table(META).map_err(self.error())?;
            txn.open_table(RECORDS).map_err(self.error())?;
            let mut buffer = Vec::new();
            let value = record::encode_node(node, &mut buffer);
            meta.insert(NODE_KEY, value).map_err(self.error())?;
            if let Some(origin) = origin {
                let value = record::encode_origin(origin, &mut buffer);
                meta.insert(ORIGIN_KEY, value).map_err(self.error())?;
            }
        }
        txn.commit().map_err(self.error())
    }

    /// Closes the file. Unlike dropping the database, this reports errors.
    pub(super) fn close(mut self) -> Result<(), StoreError> {
        let db = self.db.take().expect("the database is open until dropped");
        guard(&self.file, || db.close().map_err(self.error()))
    }

    /// Opens the file. Also returns whether it had been closed cleanly.
    fn attach(
        medium: &Arc<dyn Medium>,
        file: &str,
        cache_bytes: usize,
    ) -> Result<(Self, bool), StoreError> {
        let watched = Watched::new(Arc::clone(medium));
        let repaired = Arc::new(AtomicBool::new(false));
        let mut builder = redb::Database::builder();
        builder.set_cache_size(cache_bytes);
        let is_repaired = Arc::clone(&repaired);
        builder.set_repair_callback(move |_| is_repaired.store(true, Ordering::Relaxed));
        let db = builder.create_with_backend(watched.clone());
        let db = db.map_err(|error| watched.error(file, error.into()))?;
        let was_closed = !repaired.load(Ordering::Relaxed);
        Ok((
            Self {
                db: Some(db),
                watched,
                file: file.to_owned(),
            },
            was_closed,
        ))
    }

    /// Verifies a cleanly closed file, which redb itself opens without checking.
    ///
    /// Records are checked first, because a record's error says where the damage is. Then every
    /// page is checked, because a damaged free list would let later commits overwrite pages in
    /// use. That check may roll the file back by one commit. Journal replay then either
    /// restores the commit or reports it as missing.
    fn verify(&mut self) -> Result<Vec<GroupId>, StoreError> {
        let groups = read::groups(self)?;
        for &group in &groups {
            read::load(self, group, true)?;
        }
        let db = self
            .db
            .as_mut()
            .expect("the database is open until dropped");
        db.check_integrity().map_err(self.error())?;
        Ok(groups)
    }

    fn db(&self) -> &redb::Database {
        self.db
            .as_ref()
            .expect("the database is open until dropped")
    }

    /// Reads the record that marks this store as a backup or a restored copy, if it is one.
    pub(super) fn origin(&self) -> Result<Option<Origin>, StoreError> {
        let reader = self.read()?;
        let value = reader.meta.get(ORIGIN_KEY).map_err(self.error())?;
        let origin = value.map(|value| record::decode_origin(value.value()));
        origin
            .transpose()
            .map_err(|what| self.corrupt("table meta, origin record", what))
    }

    pub(super) fn node(&self) -> Result<NodeRecord, OpenError> {
        let reader = self.read()?;
        let value = reader.meta.get(NODE_KEY).map_err(self.error())?;
        let position = "table meta, node record";
        let value = value.ok_or_else(|| self.corrupt(position, "the record is missing"))?;
        match record::decode_node(value.value()) {
            Ok((_, Some(node))) => Ok(node),
            Ok((found, None)) => Err(OpenError::UnknownFormat {
                file: self.file.clone(),
                found,
                newest: FORMAT,
            }),
            Err(what) => Err(self.corrupt(position, what).into()),
        }
    }

    /// Refuses all further writes, even those that redb makes when it closes a file.
    pub(super) fn seal(&self) {
        self.watched.seal();
    }

    pub(super) fn file(&self) -> &str {
        &self.file
    }

    /// Returns a function that converts redb's errors.
    pub(super) fn error<E: Into<redb::Error>>(&self) -> impl Fn(E) -> StoreError {
        |error| self.watched.error(&self.file, error.into())
    }

    pub(super) fn corrupt(
        &self,
        position: impl Into<String>,
        what: impl Into<String>,
    ) -> StoreError {
        corrupt(&self.file, position, what)
    }

    pub(super) fn corrupt_record(&self, group: GroupId, key: RecordKey, what: &str) -> StoreError {
        let (space, number) = key;
        self.corrupt(
            format!("table records, key ({space}, {number}), group {group}"),
            what,
        )
    }

    /// Begins a write transaction. If `durable` is `false`, its changes become durable only when a
    /// later durable transaction commits.
    pub(super) fn begin_write(&self, durable: bool) -> Result<redb::WriteTransaction, StoreError> {
        let mut txn = self.db().begin_write().map_err(self.error())?;
        let durability = if durable {
            Durability::Immediate
        } else {
            Durability::None
        };
        txn.set_durability(durability).map_err(self.error())?;
        Ok(txn)
    }

    /// Returns a snapshot of the tables as of the last commit.
    pub(super) fn read(&self) -> Result<Reader, StoreError> {
        let txn = self.db().begin_read().map_err(self.error())?;
        let meta = txn
            .open_table(META)
            .map_err(|error| self.table_error(error))?;
        let records = txn
            .open_table(RECORDS)
            .map_err(|error| self.table_error(error))?;
        Ok(Reader { meta, records })
    }

    fn table_error(&self, error: redb::TableError) -> StoreError {
        match error {
            redb::TableError::Storage(error) => self.watched.error(&self.file, error.into()),
            other => self.corrupt("table directory", other.to_string()),
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let db = self.db.take();
        // redb panics when it closes a file with a damaged free list. Ignore the panic: the file
        // stays marked as not cleanly closed, so the next open checks all of it.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(db)));
    }
}

/// A read-only snapshot of the database tables.
pub(super) struct Reader {
    pub(super) meta: redb::ReadOnlyTable<&'static [u8], &'static [u8]>,
    pub(super) records: redb::ReadOnlyTable<RecordKey, &'static [u8]>,
}

/// Reads a group's record from `meta`, in either a read or a write transaction.
pub(super) fn group_record(
    database: &Database,
    meta: &impl ReadableTable<&'static [u8], &'static [u8]>,
    group: GroupId,
) -> Result<Option<record::GroupRecord>, StoreError> {
    let key = record::group_key(&group);
    let value = meta.get(key.as_slice()).map_err(database.error())?;
    let Some(value) = value else { return Ok(None) };
    let record = record::decode_group(&group, value.value());
    record
        .map(Some)
        .map_err(|what| database.corrupt(format!("table meta, group {group}"), what))
}
