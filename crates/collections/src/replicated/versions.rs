//! Refuses a value that another version of the program, which is connected as a writer, cannot
//! read.
//!
//! Members announce the fingerprint of their value type when they connect. Its shape is known once
//! any program has written with that type. The types of readers and clients cause no refusal.

use {
    super::Replicated,
    crate::{error::WriteRejection, state::State},
    mosaik_peers::dynamic::Value,
    mosaik_primitives::ShortFmtExt,
};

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
}
