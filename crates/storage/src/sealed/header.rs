//! [`Header`]: the record that says which entries and snapshots belong to a group's state.
//!
//! A group's history is divided into *runs*, each with a random id. Within a run the log only
//! grows, and has one writer and one lineage, so each index has one content. A new run starts when
//! the group is opened, its log is cut or its lineage changes. Every entry and snapshot is
//! authenticated with the id of its run, and the header, which is stored in place of the hard
//! state, lists the runs.

use bytes::{Buf, BufMut, Bytes};

pub(super) type Id = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) id: Id,
    /// The run holds the entries from this index on, except those that a later run holds.
    pub(super) first_entry: u64,
    /// The same for snapshots, which are numbered in the order in which they are written.
    pub(super) first_snapshot: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Header {
    /// Identifies the process that wrote the header.
    pub(super) writer: Id,
    /// Grows with each header that the process writes.
    pub(super) version: u64,
    /// Oldest first.
    pub(super) runs: Vec<Run>,
    pub(super) hard_state: Option<Bytes>,
}

impl Header {
    /// Returns the runs that may have written the entry at `index`, starting with the one that
    /// holds it now.
    pub(super) fn writers_of(&self, index: u64) -> impl Iterator<Item = &Id> {
        let runs = self.runs.iter().rev();
        runs.filter(move |run| run.first_entry <= index)
            .map(|run| &run.id)
    }

    pub(super) fn run_of_snapshot(&self, number: u64) -> Option<&Id> {
        let mut runs = self.runs.iter().rev();
        runs.find(|run| run.first_snapshot <= number)
            .map(|run| &run.id)
    }

    /// Drops the runs that hold neither an entry in `base + 1..=last` nor the snapshot.
    pub(super) fn prune(&mut self, (base, last): (u64, u64), snapshot: Option<u64>) {
        let of_snapshot = snapshot.and_then(|number| self.run_of_snapshot(number).copied());
        let mut end = last + 1;
        self.runs.reverse();
        self.runs.retain(|run| {
            let holds_entries = run.first_entry.max(base + 1) < end;
            end = end.min(run.first_entry);
            holds_entries || Some(run.id) == of_snapshot
        });
        self.runs.reverse();
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = self.writer.to_vec();
        out.put_u64_le(self.version);
        out.put_u64_le(self.runs.len() as u64);
        for run in &self.runs {
            out.put_slice(&run.id);
            out.put_u64_le(run.first_entry);
            out.put_u64_le(run.first_snapshot);
        }
        out.put_u8(self.hard_state.is_some().into());
        out.put_slice(self.hard_state.as_deref().unwrap_or_default());
        out
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let (writer, version) = (take_id(&mut bytes)?, bytes.try_get_u64_le().ok()?);
        let runs = (0..bytes.try_get_u64_le().ok()?).map(|_| {
            Some(Run {
                id: take_id(&mut bytes)?,
                first_entry: bytes.try_get_u64_le().ok()?,
                first_snapshot: bytes.try_get_u64_le().ok()?,
            })
        });
        let runs = runs.collect::<Option<_>>()?;
        let has_hard_state = bytes.try_get_u8().ok()? == 1;
        Some(Self {
            writer,
            version,
            runs,
            hard_state: has_hard_state.then_some(bytes),
        })
    }
}

pub(super) fn take_id(bytes: &mut Bytes) -> Option<Id> {
    let mut id = Id::default();
    bytes.try_copy_to_slice(&mut id).ok().map(|()| id)
}
