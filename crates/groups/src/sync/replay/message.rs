//! The messages of the log replay protocol.

use {
    crate::{
        cursor::Cursor,
        index::{Index, IndexRange, Term},
        machine::Command,
    },
    bytes::Bytes,
    mosaik_primitives::{Encoded, UniqueId, time::UnixMillis},
    serde::{Deserialize, Serialize},
};

/// Maximum command bytes per response. A single larger command is sent alone.
pub(super) const RESPONSE_BYTES: usize = 2 << 20;
/// Maximum commands per response.
pub(super) const RESPONSE_COMMANDS: u64 = 65_536;
/// The size of a snapshot part. The last part may be smaller.
pub(super) const PART_BYTES: usize = 256 << 10;
/// Maximum parts per snapshot. This allows 16 GiB, with a 2 MiB list of hashes.
pub(super) const MAX_PARTS: usize = 65_536;

/// A message of the log replay protocol.
#[derive(Clone, Serialize, Deserialize)]
#[serde(bound = "")]
pub enum LogReplaySyncMessage<C: Command> {
    /// Asks which commands the receiver holds.
    AvailabilityRequest,
    /// The committed commands that the sender holds. The range may be empty.
    AvailabilityResponse(IndexRange),
    /// Requests a range of commands. The response may cover only a prefix.
    FetchEntriesRequest(IndexRange),
    /// The requested commands, or none if the sender does not hold them.
    FetchEntriesResponse {
        /// The range of `entries`, or the requested range if `entries` is empty.
        range: IndexRange,
        /// The commands and their terms, in order.
        entries: Vec<(Encoded<C>, Term)>,
        /// The commands' timestamps, as `(time, number of consecutive commands)`. Empty if unknown.
        times: Vec<(UnixMillis, u32)>,
    },
    /// Requests a snapshot that includes all commands up to at least this index.
    StateRequest(Index),
    /// Describes a snapshot that can be fetched from the sender.
    StateResponse {
        /// The last command that the snapshot covers.
        position: Cursor,
        /// The snapshot's lineage, if known. Each fork of a group has its own.
        lineage: Option<UniqueId>,
        /// The hashes of the snapshot's parts, in order.
        parts: Vec<UniqueId>,
    },
    /// The sender has no snapshot available that is as recent as the `StateRequest` asked for.
    StateUnavailable,
    /// Requests the snapshot part with this hash.
    PartRequest(UniqueId),
    /// The part with this hash, or `None` if the sender no longer holds it.
    PartResponse(UniqueId, Option<Bytes>),
}

mosaik_peers::util::pinned::shapes!("log replay": LogReplaySyncMessage<u8>);

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik_primitives::codec::{deserialize, try_serialize},
        proptest::prelude::*,
    };

    type Message = LogReplaySyncMessage<(u32, String)>;

    const MESSAGES: usize = 9;

    fn serialize(message: &Message) -> Vec<u8> {
        try_serialize(message).expect("it encodes").to_vec()
    }

    fn all() -> Vec<Vec<u8>> {
        let range = Index::from(3u8)..=Index::from(4u8);
        let entries =
            ["three", "four"].map(|text| (Encoded((7, text.to_owned())), Term::from(2u8)));
        let messages: [Message; MESSAGES] = [
            LogReplaySyncMessage::AvailabilityRequest,
            LogReplaySyncMessage::AvailabilityResponse(range.clone()),
            LogReplaySyncMessage::FetchEntriesRequest(range.clone()),
            LogReplaySyncMessage::FetchEntriesResponse {
                range,
                entries: entries.to_vec(),
                times: vec![(UnixMillis(1), 2)],
            },
            LogReplaySyncMessage::StateRequest(Index::from(300u16)),
            LogReplaySyncMessage::StateResponse {
                position: Cursor::new(Term::one(), Index::from(300u16)),
                lineage: Some(UniqueId::from("lineage")),
                parts: vec![UniqueId::from("one"), UniqueId::from("two")],
            },
            LogReplaySyncMessage::StateUnavailable,
            LogReplaySyncMessage::PartRequest(UniqueId::from("one")),
            LogReplaySyncMessage::PartResponse(
                UniqueId::from("one"),
                Some(Bytes::from_static(b"state")),
            ),
        ];
        messages.map(|message| serialize(&message)).into()
    }

    proptest! {
        #[test]
        fn mutated_messages_never_panic_and_valid_ones_round_trip(
            message in 0..MESSAGES,
            changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            cut in any::<prop::sample::Index>(),
            is_cut in any::<bool>(),
        ) {
            let mut bytes = all().swap_remove(message);
            let whole = bytes.clone();
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            if is_cut {
                bytes.truncate(cut.index(bytes.len()));
            }
            match deserialize::<Message>(&bytes) {
                Ok(message) => {
                    let again = serialize(&message);
                    let back = deserialize::<Message>(&again);
                    prop_assert!(back.is_ok_and(|back| serialize(&back) == again));
                }
                Err(_) => prop_assert!(bytes != whole, "an encoded message decodes"),
            }
        }
    }
}
