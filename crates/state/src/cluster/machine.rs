//! [`MachineDescription`]: how the registry lists a program's machine.

use {
    super::Shard,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// No collection's description starts like this, because the bytes after its 32-byte store id would
/// be an invalid length.
const PREFIX: &[u8] = b"mosaik machine\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff";

/// What a server needs to list and drop a machine. Only the program can open one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineDescription {
    pub name: String,
    /// The signatures of the validators that clients must satisfy.
    pub tickets: Vec<Digest>,
    /// Follows the other fields, unless the machine has neither shards nor named outputs.
    #[serde(skip)]
    pub shard: Shard,
    /// The names of the named outputs. They come last, if there are any.
    #[serde(skip)]
    pub outputs: Vec<String>,
}

impl MachineDescription {
    pub const KIND: &str = "machine";

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::to_extend(self, PREFIX.to_vec());
        if self.shard != Shard::default() || !self.outputs.is_empty() {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&self.shard, bytes));
        }
        if !self.outputs.is_empty() {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&self.outputs, bytes));
        }
        bytes.expect("text and bytes can be encoded")
    }

    /// Returns `None` for the description of a topic or a collection.
    pub fn decode(description: &[u8]) -> Option<Self> {
        let (mut machine, mut rest): (Self, _) =
            postcard::take_from_bytes(description.strip_prefix(PREFIX)?).ok()?;
        if !rest.is_empty() {
            (machine.shard, rest) = postcard::take_from_bytes(rest).ok()?;
        }
        if !rest.is_empty() {
            machine.outputs = postcard::from_bytes(rest).ok()?;
        }
        Some(machine)
    }

    /// Returns the topic of a machine's outputs. Its name differs from the machine's, so that the
    /// right to execute commands is not the right to publish outputs.
    pub fn topic_of(machine: &str, shard: Shard) -> String {
        match shard {
            Shard { count: 1, .. } => format!("{machine}.outputs"),
            Shard { index, .. } => format!("{machine}.outputs.{index}"),
        }
    }

    /// Returns the topic of a named output, which all shards share.
    pub fn named_topic(machine: &str, output: &str) -> String {
        format!("{machine}.{output}")
    }

    /// Returns the topics of all shards' outputs, and then those of the named outputs.
    pub fn topics(&self) -> impl Iterator<Item = String> {
        let named = self.outputs.iter();
        Shard::all(self.shard.count)
            .map(|shard| Self::topic_of(&self.name, shard))
            .chain(named.map(|output| Self::named_topic(&self.name, output)))
    }
}

#[test]
fn the_format_is_pinned_and_the_name_is_independent_of_the_rules() {
    use super::{grants::Target, registry::name_of};
    let [open, guarded] = [0, 1].map(|rules| {
        let machine = MachineDescription {
            name: "l2".to_owned(),
            tickets: vec![Digest::from_bytes([7; 32]); rules],
            shard: Shard::default(),
            outputs: Vec::new(),
        };
        machine.encode()
    });
    let pinned: [&[u8]; 5] = [
        b"mosaik machine",
        &[0; 18],
        &[255; 11],
        b"\x02l2\x01",
        &[7; 32],
    ];
    assert_eq!(guarded, pinned.concat());
    assert!(postcard::from_bytes::<(Digest, &str)>(&guarded).is_err());
    assert_eq!(name_of(&open), name_of(&guarded));
    let sharded = [&guarded[..], &[3, 16]].concat();
    let decoded = MachineDescription::decode(&sharded).unwrap();
    assert_eq!(
        decoded.shard,
        Shard {
            index: 3,
            count: 16
        }
    );
    assert_eq!(
        (decoded.encode(), name_of(&sharded)),
        (sharded, name_of(&open))
    );
    let named = [&guarded[..], &[0, 1], b"\x01\x07payouts"].concat();
    let decoded = MachineDescription::decode(&named).unwrap();
    assert!(decoded.topics().eq(["l2.outputs", "l2.payouts"]));
    assert_eq!(name_of(&named), name_of(&open));
    assert_eq!(decoded.encode(), named);
    assert_eq!(
        Target::described(&Digest::zero(), &guarded),
        Target::machine("l2")
    );
}
