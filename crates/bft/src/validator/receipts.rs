//! [`Receipts`]: the results of recent blocks, from which a validator answers clients.

use {
    crate::{
        certificate::{Certificate, Tree},
        envelope::Key,
        receipt,
        replica::executed::Executed,
    },
    bytes::Bytes,
    std::collections::{BTreeMap, HashMap},
};

const MAX_BYTES: usize = 64 << 20;
/// What an envelope takes beside its outcomes: its entry, and its part of the tree.
const ENTRY_BYTES: usize = 192;

#[derive(Debug, Default)]
pub(super) struct Receipts {
    blocks: BTreeMap<u64, Results>,
    bytes: usize,
}

#[derive(Debug)]
struct Results {
    certificate: Certificate,
    tree: Tree,
    /// Each envelope's position in the tree, and its outcomes.
    outcomes: HashMap<Key, (usize, Bytes)>,
    bytes: usize,
}

impl Receipts {
    /// Adds a block, and forgets the oldest ones if there is no room.
    pub(super) fn add(&mut self, executed: Executed, certificate: Certificate) {
        let outcomes = executed.results.outcomes;
        if outcomes.is_empty() {
            return;
        }
        let sizes = outcomes.iter().map(|(_, it)| ENTRY_BYTES + it.len());
        let bytes = size_of::<Results>() + sizes.sum::<usize>();
        while self.bytes + bytes > MAX_BYTES
            && let Some((_, oldest)) = self.blocks.pop_first()
        {
            self.bytes -= oldest.bytes;
        }
        let numbered = outcomes.into_iter().enumerate();
        let results = Results {
            certificate,
            tree: executed.results.tree,
            outcomes: numbered.map(|(at, (key, it))| (key, (at, it))).collect(),
            bytes,
        };
        self.bytes += bytes;
        self.blocks.insert(executed.header.height, results);
    }

    pub(super) fn proof(&self, height: u64, envelope: &Key) -> Option<Bytes> {
        let block = self.blocks.get(&height)?;
        let (index, outcomes) = block.outcomes.get(envelope)?;
        Some(receipt::proof(
            &block.certificate,
            &block.tree,
            *index,
            outcomes,
        ))
    }
}
