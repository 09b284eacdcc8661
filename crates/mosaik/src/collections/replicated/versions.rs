//! Refuses a value that another version of the program, which is connected as a writer, cannot read.
//!
//! Members announce the fingerprint of their value type when they connect. Its shape is known once
//! any program has written with that type. Readers and clients hold nobody back.

use {
    super::Replicated,
    crate::{
        collections::{
            error::WriteRejection,
            state::{Fingerprint, Schema, State},
        },
        dynamic::Value,
        primitives::shape::Reading,
    },
    mosaik_primitives::ShortFmtExt,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// A declared type that can read only some of a handle's values.
#[derive(Clone)]
struct OlderType {
    schema: Arc<Schema>,
    reading: Reading,
}

/// Caches the comparison with each declared type, together with the stamp of the types at that time.
#[derive(Default)]
pub(in crate::collections) struct OlderTypes(
    Mutex<BTreeMap<Fingerprint, (u64, Option<OlderType>)>>,
);

impl<S: State> Replicated<S> {
    pub(super) fn check_readable(
        &self,
        operation: &S::Operation<'_>,
    ) -> Result<(), WriteRejection> {
        let ours = self.value_type().fingerprint;
        if self.is_lossy || !self.has_other_types() {
            return Ok(());
        }
        let mut writers = self.group.shared().bonds.other_value_types(ours);
        let local = self.group.config().naming.value_type;
        if self.is_for_client && local != 0 && local != ours {
            writers.insert(local, self.group.local_id());
        }
        for (fingerprint, peer) in writers {
            let Some(older) = self.older_type(fingerprint) else {
                continue;
            };
            for value in S::values(operation) {
                older.reading.decode::<Value>(value.0).map_err(|why| {
                    WriteRejection::UnreadableByMember(format!(
                        "node {} writes the collection as {:?}, and could not read this value: {why}. \
                         Upgrade that program first, or write through `lossy()`",
                        peer.short(),
                        older.schema.name,
                    ))
                })?;
            }
        }
        Ok(())
    }

    fn older_type(&self, fingerprint: Fingerprint) -> Option<OlderType> {
        let ours = self.value_type();
        let schemas = &self.store.read().schemas;
        let theirs = schemas.get(fingerprint)?;
        let mut cache = self.reader.older_types.0.lock();
        if let Some((stamp, older)) = cache.get(&fingerprint)
            && *stamp == schemas.stamp()
        {
            return older.clone();
        }
        // A program whose type is refused must not keep the others from writing.
        let is_older = theirs.reads(ours).is_err() && schemas.mismatch(theirs).is_none();
        let reading = theirs.dynamic_reading(ours).filter(|_| is_older);
        let older = reading.map(|reading| OlderType {
            schema: Arc::clone(theirs),
            reading,
        });
        cache.insert(fingerprint, (schemas.stamp(), older.clone()));
        older
    }
}
