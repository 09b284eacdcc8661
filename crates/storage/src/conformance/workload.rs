//! [`Workload`]: reproducible writes for crash tests, whose result another process can verify.

use {
    crate::{MemoryStore, faulty::SplitMix},
    bytes::Bytes,
    mosaik_protocol::store::{
        Entry, GroupId, GroupState, Incarnation, LogStore, SnapshotMeta, StoreError, WriteBatch,
    },
};

/// An endless series of batches for one group. Each batch is derived from its number and
/// the group's preceding state, and stores its number in the hard state.
///
/// In a crash test, a process writes the batches, reports the acknowledged ones, and is
/// killed. The test then reopens the store and reads the batch number from the hard state.
/// That number must be at least that of the last acknowledged batch. The test computes the
/// expected contents from the number, and so detects any missing, partial or repeated
/// batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The seed from which the batches are generated.
    pub seed: u64,
    /// The group that the batches write to.
    pub group: GroupId,
}

const BATCHES_PER_INCARNATION: u64 = 997;

impl Workload {
    /// The batch with this number, counted from 1. `before` is the state of the group after the
    /// previous batch.
    pub fn batch(&self, number: u64, before: Option<&GroupState>) -> WriteBatch {
        let batch = WriteBatch::new(self.group).hard_state(number.to_le_bytes().to_vec());
        let mut rng = SplitMix::new(self.seed ^ number.wrapping_mul(0x9e37_79b9));
        let Some(state) = before.filter(|_| !number.is_multiple_of(BATCHES_PER_INCARNATION)) else {
            return batch.remove().create(Incarnation(number));
        };
        let last = state.last;
        match rng.below(100) {
            0..75 => batch.append(entries(last.index + 1, number, &mut rng)),
            75..85 => {
                // Entries covered by a snapshot are committed and must not be truncated.
                let snapshot = state
                    .snapshot
                    .as_ref()
                    .map_or(0, |snapshot| snapshot.last.index);
                let first = state.base.index.max(snapshot) + 1;
                let from = (last.index - rng.below(5).min(last.index)).max(first);
                batch
                    .truncate_from(from)
                    .append(entries(from, number, &mut rng))
            }
            85..92 => {
                let through = last.index - rng.below(10).min(last.index);
                batch.compact_through(through)
            }
            92..97 => {
                let data = Bytes::from(vec![number as u8; 100 + rng.below(9_000) as usize]);
                let meta = Bytes::from(number.to_string());
                let first = batch.stage(0, data.clone()).stage(1, data);
                first.install(SnapshotMeta {
                    last,
                    chunks: 2,
                    meta,
                })
            }
            _ => batch,
        }
    }

    /// The number of the last batch that `state` contains, or 0 if there is none.
    pub fn number(state: Option<&GroupState>) -> u64 {
        let hard_state = state.and_then(|state| state.hard_state.as_deref());
        let number = hard_state.map(|bytes| bytes.try_into().expect("the workload's own bytes"));
        number.map_or(0, u64::from_le_bytes)
    }

    /// Advances `model` to the group's last batch in `store`, checks that both have the same
    /// contents, and returns the number of that batch.
    ///
    /// # Panics
    /// If an acknowledged batch is missing, or anything differs.
    pub fn check(
        &self,
        store: &mut impl LogStore,
        model: &mut MemoryStore,
        acknowledged: u64,
        submitted: u64,
    ) -> Result<u64, StoreError> {
        let state = store.load(self.group)?;
        let reached = Self::number(state.as_ref());
        assert!(
            reached >= acknowledged,
            "batch {acknowledged} was acknowledged, but the store ends at {reached}"
        );
        assert!(
            reached <= submitted,
            "batch {reached} is stored, but only {submitted} were submitted"
        );
        let mut expected = model.load(self.group)?;
        while Self::number(expected.as_ref()) < reached {
            let number = Self::number(expected.as_ref()) + 1;
            model.write(self.batch(number, expected.as_ref()))?;
            expected = model.load(self.group)?;
        }
        assert_eq!(state, expected, "state after batch {reached}");
        if let Some(state) = state {
            let read =
                |store: &mut dyn LogStore| store.entries(self.group, 0..=u64::MAX, usize::MAX);
            assert_eq!(read(store)?, read(model)?, "log after batch {reached}");
            for number in 0..=state.snapshot.map_or(0, |snapshot| snapshot.chunks) {
                let [chunk, expected] = [
                    store.chunk(self.group, number)?,
                    model.chunk(self.group, number)?,
                ];
                assert_eq!(chunk, expected, "chunk {number} after batch {reached}");
            }
        }
        Ok(reached)
    }
}

fn entries(first: u64, term: u64, rng: &mut SplitMix) -> Vec<Entry> {
    let count = 1 + rng.below(6);
    let entry = |index| {
        let mut payload = vec![index as u8; 8 + (index * 37 % 400) as usize];
        payload[..8].copy_from_slice(&term.to_le_bytes());
        Entry {
            index,
            term,
            payload: payload.into(),
        }
    };
    (first..first + count).map(entry).collect()
}
