//! Finds the declared types that can read only some of a handle's values.

use {
    super::ContentAccess,
    crate::state::{Fingerprint, Schema, State},
    mosaik_peers::primitives::shape::Reading,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// A declared type that can read only some of a handle's values.
#[derive(Clone)]
pub(crate) struct OlderType {
    pub(crate) schema: Arc<Schema>,
    pub(crate) reading: Reading,
}

/// Caches the comparison with each declared type, together with the stamp of the types at that
/// time.
#[derive(Default)]
pub(crate) struct OlderTypes(Mutex<BTreeMap<Fingerprint, (u64, Option<OlderType>)>>);

impl<S: State> ContentAccess<S> {
    pub(crate) fn older_type(&self, fingerprint: Fingerprint) -> Option<OlderType> {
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
