//! Applies a batch to the tables: the part of a transaction that concerns one group.

use {
    super::{
        database::{Database, META, MetaTable, RECORDS, RecordTable, group_record},
        read,
        record::{
            self, GARBAGE_KEYS, Garbage, GroupRecord, NODE_KEY, NodeRecord, RecordKey, Space,
        },
        shared::Shared,
    },
    mosaik_protocol::store::{Chunk, Entry, GroupId, GroupState, StoreError, WriteBatch},
    redb::{ReadableTable, WriteTransaction},
    std::{collections::BTreeMap, ops::RangeInclusive},
};

pub(super) struct Tables<'t> {
    database: &'t Database,
    meta: MetaTable<'t>,
    records: RecordTable<'t>,
    buffer: Vec<u8>,
    /// The terms of the entries that were left out, because this transaction also compacts them.
    skipped: BTreeMap<RecordKey, u64>,
}

/// Returns for each batch the index through which it, or a later batch, compacts its group's log.
pub(super) fn compacted_through(batches: &[&WriteBatch]) -> Vec<u64> {
    let (mut later, mut indices) = (BTreeMap::new(), vec![0; batches.len()]);
    for (batch, index) in batches.iter().zip(&mut indices).rev() {
        // A group that is removed or created in between loses the earlier entries anyway.
        let through = later.entry(batch.group).or_insert(0);
        *through = batch.compact_through.unwrap_or(0).max(*through);
        *index = *through;
    }
    indices
}

impl<'t> Tables<'t> {
    pub(super) fn open(
        database: &'t Database,
        txn: &'t WriteTransaction,
    ) -> Result<Self, StoreError> {
        let meta = txn.open_table(META).map_err(database.error())?;
        let records = txn.open_table(RECORDS).map_err(database.error())?;
        Ok(Self {
            database,
            meta,
            records,
            buffer: Vec::new(),
            skipped: BTreeMap::new(),
        })
    }

    fn term_at(&self, group: GroupId, log: Space, index: u64) -> Result<u64, StoreError> {
        let key = (log.0, index);
        if let Some(term) = self.skipped.get(&key) {
            return Ok(*term);
        }
        read::term_in(self.database, &self.records, group, key)
    }

    fn put_entry(&mut self, log: Space, entry: &Entry) -> Result<(), StoreError> {
        let error = self.database.error();
        let value = record::encode_entry(log, entry, &mut self.buffer);
        self.records
            .insert((log.0, entry.index), value)
            .map_err(error)?;
        Ok(())
    }

    fn put_chunk(&mut self, space: Space, chunk: &Chunk) -> Result<(), StoreError> {
        let error = self.database.error();
        let key = (space.0, u64::from(chunk.number));
        let value = record::encode_chunk(key, &chunk.data, &mut self.buffer);
        self.records.insert(key, value).map_err(error)?;
        Ok(())
    }

    fn delete_entries(&mut self, log: Space, range: RangeInclusive<u64>) -> Result<(), StoreError> {
        let keys = (log.0, *range.start())..=(log.0, *range.end());
        self.records
            .retain_in(keys, |_, _| false)
            .map_err(self.database.error())
    }

    fn put_garbage(&mut self, garbage: Garbage) -> Result<(), StoreError> {
        let error = self.database.error();
        let value = record::encode_garbage(garbage, &mut self.buffer);
        let key = record::garbage_key(garbage.space);
        self.meta.insert(key.as_slice(), value).map_err(error)?;
        Ok(())
    }

    /// Deletes up to `budget` obsolete records. Returns `false` if there are no more to delete.
    fn collect_garbage(&mut self, budget: usize) -> Result<bool, StoreError> {
        let error = self.database.error();
        let mut deleted = 0;
        while deleted < budget {
            let Some(Garbage { space, through }) = self.first_garbage()? else {
                return Ok(false);
            };
            let keys = (space.0, 0)..=(space.0, through);
            let extracted = self.records.extract_if(keys, |_, _| true).map_err(&error)?;
            for record in extracted.take(budget - deleted) {
                record.map_err(&error)?;
                deleted += 1;
            }
            if deleted < budget {
                let key = record::garbage_key(space);
                self.meta.remove(key.as_slice()).map_err(&error)?;
                // Charge the removal of the `Garbage` entry itself to the budget. Otherwise, many
                // entries with empty ranges could keep the loop running past its budget.
                deleted += 1;
            }
        }
        Ok(true)
    }

    fn first_garbage(&self) -> Result<Option<Garbage>, StoreError> {
        let error = self.database.error();
        let mut range = self.meta.range(GARBAGE_KEYS).map_err(&error)?;
        let Some(row) = range.next() else {
            return Ok(None);
        };
        let (key, value) = row.map_err(error)?;
        let garbage = record::decode_garbage(key.value(), value.value());
        garbage
            .map(Some)
            .map_err(|what| self.database.corrupt("table meta, garbage record", what))
    }
}

/// The changes of a transaction that is not committed yet.
pub(super) struct Attempt {
    pub(super) node: NodeRecord,
    /// The changed groups; `None` for a removed one.
    pub(super) groups: BTreeMap<GroupId, Option<GroupRecord>>,
    /// Groups that this transaction creates. They have no older records to verify.
    pub(super) created: Vec<GroupId>,
    pub(super) has_garbage: bool,
}

impl Attempt {
    pub(super) fn new(node: NodeRecord, has_garbage: bool) -> Self {
        Self {
            node,
            groups: BTreeMap::new(),
            created: Vec::new(),
            has_garbage,
        }
    }

    fn new_space(&mut self) -> Space {
        let space = Space(self.node.next_space);
        self.node.next_space += 1;
        space
    }

    fn retire(&mut self, tables: &mut Tables<'_>, space: Space) -> Result<(), StoreError> {
        self.discard(tables, space, u64::MAX)
    }

    fn discard(
        &mut self,
        tables: &mut Tables<'_>,
        space: Space,
        through: u64,
    ) -> Result<(), StoreError> {
        self.has_garbage = true;
        tables.put_garbage(Garbage { space, through })
    }

    /// Applies a batch from the journal. If its group's data is corrupt, stops just that group.
    ///
    /// The entries up to `compacted` are left out. The same transaction must compact them.
    pub(super) fn apply_checked(
        &mut self,
        tables: &mut Tables<'_>,
        cache: &BTreeMap<GroupId, GroupRecord>,
        (batch, compacted): (&WriteBatch, u64),
        shared: &Shared,
    ) -> Result<(), StoreError> {
        match self.apply(tables, cache, batch, compacted)? {
            Ok(()) => Ok(()),
            Err(error @ StoreError::Corrupt { .. }) => {
                shared.stop_group(batch.group, &error);
                Ok(())
            }
            // The batch was valid when written to the journal, so a failure means corrupt tables.
            Err(error) => Err(tables.database.corrupt("table meta", error.to_string())),
        }
    }

    /// Applies one batch. An error in the inner `Result` affects only the batch's group, whereas
    /// one in the outer `Result` affects the whole database file.
    fn apply(
        &mut self,
        tables: &mut Tables<'_>,
        cache: &BTreeMap<GroupId, GroupRecord>,
        batch: &WriteBatch,
        compacted: u64,
    ) -> Result<Result<(), StoreError>, StoreError> {
        let group = batch.group;
        let before = match (self.groups.get(&group), cache.get(&group)) {
            (Some(changed), _) => Ok(changed.clone()),
            (None, Some(cached)) => Ok(Some(cached.clone())),
            (None, None) => group_record(tables.database, &tables.meta, group),
        };
        let change = before.and_then(|before| {
            let state = before.as_ref().map(|record| &record.state);
            let log = before
                .as_ref()
                .map_or(Space::default(), |record| record.log);
            let change =
                GroupState::after(state, batch, |index| tables.term_at(group, log, index))?;
            let change = change.map_err(|reason| StoreError::Invalid { group, reason })?;
            Ok((before, change))
        });
        let (before, change) = match change {
            Ok(change) => change,
            Err(error @ StoreError::Io { .. }) => return Err(error),
            Err(error) => return Ok(Err(error)),
        };
        let record = match change.state {
            None => {
                self.forget(tables, before.as_ref())?;
                None
            }
            Some(state) => {
                let mut record = self.surviving(tables, before, batch)?;
                self.apply_chunks(tables, &mut record, batch)?;
                self.apply_log(tables, &mut record, &state, &change.kept, batch, compacted)?;
                record.state = state;
                Some(record)
            }
        };
        self.groups.insert(group, record);
        Ok(Ok(()))
    }

    fn forget(
        &mut self,
        tables: &mut Tables<'_>,
        record: Option<&GroupRecord>,
    ) -> Result<(), StoreError> {
        let spaces = record.map(|record| [record.log, record.chunks, record.staging]);
        spaces
            .into_iter()
            .flatten()
            .try_for_each(|space| self.retire(tables, space))
    }

    /// Returns the group record to update: `before`, or a new one if the batch creates the group.
    fn surviving(
        &mut self,
        tables: &mut Tables<'_>,
        before: Option<GroupRecord>,
        batch: &WriteBatch,
    ) -> Result<GroupRecord, StoreError> {
        let Some(incarnation) = batch.create else {
            return Ok(before.expect("a valid batch without `create` has an existing group"));
        };
        self.forget(tables, before.as_ref())?;
        self.created.push(batch.group);
        let [log, chunks, staging] = [self.new_space(), self.new_space(), self.new_space()];
        Ok(GroupRecord {
            state: GroupState::new(incarnation),
            log,
            chunks,
            staging,
        })
    }

    fn apply_chunks(
        &mut self,
        tables: &mut Tables<'_>,
        record: &mut GroupRecord,
        batch: &WriteBatch,
    ) -> Result<(), StoreError> {
        for chunk in &batch.stage {
            if chunk.number == 0 {
                self.retire(tables, record.staging)?;
                record.staging = self.new_space();
            }
            tables.put_chunk(record.staging, chunk)?;
        }
        if batch.install.is_some() {
            self.retire(tables, record.chunks)?;
            record.chunks = record.staging;
            record.staging = self.new_space();
        }
        Ok(())
    }

    fn apply_log(
        &mut self,
        tables: &mut Tables<'_>,
        record: &mut GroupRecord,
        state: &GroupState,
        kept: &RangeInclusive<u64>,
        batch: &WriteBatch,
        compacted: u64,
    ) -> Result<(), StoreError> {
        let stored = record.state.base.index + 1..=record.state.last.index;
        if !stored.is_empty() && kept.is_empty() {
            self.retire(tables, record.log)?;
            record.log = self.new_space();
        } else if !stored.is_empty() {
            if kept.start() > stored.start() {
                self.discard(tables, record.log, kept.start() - 1)?;
            }
            if kept.end() < stored.end() {
                tables.delete_entries(record.log, kept.end() + 1..=*stored.end())?;
            }
        }
        for entry in batch
            .append
            .iter()
            .filter(|entry| entry.index > state.base.index)
        {
            if entry.index <= compacted {
                tables
                    .skipped
                    .insert((record.log.0, entry.index), entry.term);
            } else {
                tables.put_entry(record.log, entry)?;
            }
        }
        Ok(())
    }

    /// Writes the metadata of changed groups, and deletes at most `garbage` obsolete records.
    pub(super) fn finish(
        &mut self,
        tables: &mut Tables<'_>,
        garbage: usize,
    ) -> Result<(), StoreError> {
        let error = tables.database.error();
        for (group, record) in &self.groups {
            let key = record::group_key(group);
            match record {
                Some(record) => {
                    let value = record::encode_group(group, record, &mut tables.buffer);
                    tables.meta.insert(key.as_slice(), value).map_err(&error)?;
                }
                None => drop(tables.meta.remove(key.as_slice()).map_err(&error)?),
            }
        }
        if self.has_garbage && garbage > 0 {
            self.has_garbage = tables.collect_garbage(garbage)?;
        }
        let value = record::encode_node(self.node, &mut tables.buffer);
        tables.meta.insert(NODE_KEY, value).map_err(&error)?;
        Ok(())
    }
}
