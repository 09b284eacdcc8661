//! Decodes the snapshots of 0.8.0.

use {
    super::{Audit, Ledger, Versions, repeats::Untimed},
    crate::{
        Pair, Shard,
        messages::{Exchange, Kind, Message},
        outputs::Outbox,
    },
    std::collections::BTreeMap,
};

const PREFIX: &[u8] = b"mosaik machine 2\0";
/// Like [`PREFIX`], but the shard and its messages come first.
const SHARD_PREFIX: &[u8] = b"mosaik machine 3\0";

type Sharded = (Shard, BTreeMap<u32, Pair>, BTreeMap<u32, Outbox>);
type Head = (u64, u64, u64, Versions, Audit, Untimed, Outbox);

/// Returns the ledger, and the rest of the snapshot.
pub(super) fn decode(snapshot: &[u8]) -> Option<(Ledger, &[u8])> {
    let ((shard, pairs, queues), head) = match snapshot.strip_prefix(SHARD_PREFIX) {
        Some(rest) => postcard::take_from_bytes(rest).ok()?,
        None => (Sharded::default(), snapshot.strip_prefix(PREFIX)?),
    };
    let (head, rest) = postcard::take_from_bytes::<Head>(head).ok()?;
    let (index, term, era, versions, audit, repeats, outbox) = head;
    let sent = |command| Message {
        command,
        kind: Kind::Send,
    };
    let queues = queues.into_iter().map(|(to, queue)| (to, queue.map(sent)));
    let exchange = Exchange {
        pairs: pairs.into(),
        queues: queues.collect(),
    };
    let ledger = Ledger {
        index,
        term,
        era,
        versions,
        audit,
        repeats: repeats.into(),
        outbox,
        shard,
        exchange,
        ..Ledger::default()
    };
    Some((ledger, rest))
}
