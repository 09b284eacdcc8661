//! Reads from the tables. Every record is verified against its checksum before it is used.

use {
    super::{
        database::{Database, Reader, group_record},
        record::{self, GroupRecord, RecordKey, Space, installed_chunks},
    },
    crate::tables,
    bytes::Bytes,
    mosaik_protocol::store::{Entry, GroupId, Invalid, Position, StoreError},
    redb::ReadableTable,
    std::ops::RangeInclusive,
};

pub(super) fn groups(database: &Database) -> Result<Vec<GroupId>, StoreError> {
    groups_in(database, &database.read()?)
}

pub(super) fn groups_in(database: &Database, reader: &Reader) -> Result<Vec<GroupId>, StoreError> {
    let rows = reader
        .meta
        .range(record::GROUP_KEYS)
        .map_err(database.error())?;
    let mut groups = Vec::new();
    for row in rows {
        let (key, _) = row.map_err(database.error())?;
        let group = record::group_of_key(key.value());
        groups.push(
            group.ok_or_else(|| {
                database.corrupt("table meta", "a group key has the wrong length")
            })?,
        );
    }
    Ok(groups)
}

/// Reads a group's record. With `verify`, also checks the group's log entries and snapshot chunks.
pub(super) fn load(
    database: &Database,
    group: GroupId,
    verify: bool,
) -> Result<Option<GroupRecord>, StoreError> {
    if verify {
        visit(database, &database.read()?, group, |_, _| Ok(()))
    } else {
        record(database, group)
    }
}

/// Verifies all records of a group in one snapshot of the tables, and calls `each` with the key and
/// encoded value of every intact record.
pub(super) fn visit(
    database: &Database,
    reader: &Reader,
    group: GroupId,
    mut each: impl FnMut(RecordKey, &[u8]) -> Result<(), StoreError>,
) -> Result<Option<GroupRecord>, StoreError> {
    let Some(record) = group_record(database, &reader.meta, group)? else {
        return Ok(None);
    };
    let scan = Scan {
        database,
        reader,
        group,
    };
    scan.log(&record, &mut each)?;
    let installed = installed_chunks(&record.state);
    scan.chunks(record.chunks, installed, &mut each)?;
    scan.chunks(record.staging, record.state.staged, &mut each)?;
    Ok(Some(record))
}

struct Scan<'r> {
    database: &'r Database,
    reader: &'r Reader,
    group: GroupId,
}

impl Scan<'_> {
    fn damaged(&self, space: Space, number: u64, what: &str) -> StoreError {
        self.database
            .corrupt_record(self.group, (space.0, number), what)
    }

    /// Passes the payload and encoded record of every entry in `range` to `each`, until `each`
    /// returns `false`. Fails if an entry is missing. Returns the index after the last entry read.
    fn entries(
        &self,
        log: Space,
        range: RangeInclusive<u64>,
        mut each: impl FnMut(Position, &[u8], &[u8]) -> bool,
    ) -> Result<u64, StoreError> {
        let mut next = *range.start();
        let keys = (log.0, next)..=(log.0, *range.end());
        let rows = self.reader.records.range(keys);
        for row in rows.map_err(self.database.error())? {
            let (key, value) = row.map_err(self.database.error())?;
            let key = key.value();
            if key != (log.0, next) {
                return Err(self.damaged(log, next, "the entry is missing"));
            }
            let (term, payload) = record::decode_entry(key, value.value())
                .map_err(|what| self.damaged(log, next, what))?;
            if !each(Position { index: next, term }, payload, value.value()) {
                break;
            }
            next += 1;
        }
        Ok(next)
    }

    fn log(
        &self,
        record: &GroupRecord,
        each: &mut impl FnMut(RecordKey, &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let state = &record.state;
        let mut last = state.base;
        let mut terms_decrease = false;
        let mut taken = Ok(());
        let range = state.base.index + 1..=u64::MAX;
        self.entries(record.log, range, |position, _, stored| {
            terms_decrease |= position.term < last.term;
            last = position;
            taken = each((record.log.0, position.index), stored);
            !terms_decrease && taken.is_ok()
        })?;
        taken?;
        if terms_decrease {
            return Err(self.damaged(record.log, last.index, "the term decreases"));
        }
        if last.index < state.last.index {
            return Err(self.damaged(record.log, last.index + 1, "the entry is missing"));
        }
        if last != state.last {
            return Err(self.damaged(record.log, last.index, "unexpected last log entry"));
        }
        Ok(())
    }

    fn chunks(
        &self,
        space: Space,
        count: u32,
        each: &mut impl FnMut(RecordKey, &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        (0..count).try_for_each(|number| {
            let key = (space.0, u64::from(number));
            self.chunk(space, number, |_, stored| each(key, stored))?
        })
    }

    /// Looks up a chunk and calls `read` with its decoded data and the raw record that contains it.
    fn chunk<T>(
        &self,
        space: Space,
        number: u32,
        read: impl FnOnce(&[u8], &[u8]) -> T,
    ) -> Result<T, StoreError> {
        let key = (space.0, u64::from(number));
        let value = self.reader.records.get(key);
        let value = value.map_err(self.database.error())?;
        let value = value.ok_or_else(|| self.damaged(space, key.1, "the chunk is missing"))?;
        let data = record::decode_chunk(key, value.value());
        let data = data.map_err(|what| self.damaged(space, key.1, what))?;
        Ok(read(data, value.value()))
    }
}

pub(super) fn record(
    database: &Database,
    group: GroupId,
) -> Result<Option<GroupRecord>, StoreError> {
    group_record(database, &database.read()?.meta, group)
}

/// Returns the ids of the files that a group's installed snapshot lists.
pub(super) fn attachments(
    database: &Database,
    reader: &Reader,
    group: GroupId,
) -> Result<Vec<u128>, StoreError> {
    let Some(record) = group_record(database, &reader.meta, group)? else {
        return Ok(Vec::new());
    };
    let scan = Scan {
        database,
        reader,
        group,
    };
    let mut chunks = (0..installed_chunks(&record.state)).map(|number| {
        scan.chunk(record.chunks, number, |data, _| {
            Bytes::copy_from_slice(data)
        })
    });
    let invalid = |what| scan.damaged(record.chunks, 0, what);
    tables::read_list(|| chunks.next().transpose(), invalid).map(|(ids, _)| ids)
}

pub(super) fn term_at(database: &Database, group: GroupId, index: u64) -> Result<u64, StoreError> {
    let reader = database.read()?;
    let record = known(database, &reader, group)?;
    term_in(database, &reader.records, group, (record.log.0, index))
}

/// Reads the term of the entry at `key`.
pub(super) fn term_in(
    database: &Database,
    records: &impl ReadableTable<RecordKey, &'static [u8]>,
    group: GroupId,
    key: RecordKey,
) -> Result<u64, StoreError> {
    let damaged = |what| database.corrupt_record(group, key, what);
    let value = records.get(key).map_err(database.error())?;
    let value = value.ok_or_else(|| damaged("the entry is missing"))?;
    record::decode_entry(key, value.value())
        .map(|(term, _)| term)
        .map_err(damaged)
}

pub(super) fn known(
    database: &Database,
    reader: &Reader,
    group: GroupId,
) -> Result<GroupRecord, StoreError> {
    let record = group_record(database, &reader.meta, group)?;
    record.ok_or(StoreError::Invalid {
        group,
        reason: Invalid::UnknownGroup,
    })
}

pub(super) fn entries(
    database: &Database,
    group: GroupId,
    range: &RangeInclusive<u64>,
    max_bytes: usize,
) -> Result<Vec<Entry>, StoreError> {
    let reader = database.read()?;
    let record = known(database, &reader, group)?;
    let first = (*range.start()).max(record.state.base.index + 1);
    let last = (*range.end()).min(record.state.last.index);
    let mut entries = Vec::new();
    if first > last {
        return Ok(entries);
    }
    let scan = Scan {
        database,
        reader: &reader,
        group,
    };
    let (mut bytes, mut cut) = (0, false);
    let next = scan.entries(
        record.log,
        first..=last,
        |Position { index, term }, payload, _| {
            bytes += payload.len();
            cut = bytes > max_bytes && !entries.is_empty();
            if !cut {
                entries.push(Entry {
                    index,
                    term,
                    payload: Bytes::copy_from_slice(payload),
                });
            }
            !cut
        },
    )?;
    if !cut && next <= last {
        return Err(scan.damaged(record.log, next, "the entry is missing"));
    }
    Ok(entries)
}

pub(super) fn chunk(
    database: &Database,
    group: GroupId,
    number: u32,
) -> Result<Option<Bytes>, StoreError> {
    let reader = database.read()?;
    let record = known(database, &reader, group)?;
    let chunks = installed_chunks(&record.state);
    if number >= chunks {
        return Ok(None);
    }
    let scan = Scan {
        database,
        reader: &reader,
        group,
    };
    let data = scan.chunk(record.chunks, number, |data, _| {
        Bytes::copy_from_slice(data)
    })?;
    Ok(Some(data))
}
