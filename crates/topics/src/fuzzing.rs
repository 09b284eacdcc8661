//! The entry point for fuzzing the requests and records of topics.

use {
    super::{
        state::{Command, Operation, Settings, State},
        wire::{Call, Reply},
    },
    bytes::Bytes,
    mosaik_node::cluster::positional::Message,
    mosaik_primitives::Datum,
    mosaik_storage::segments::verify,
};

pub fn topic(bytes: &[u8]) -> bool {
    let (mut state, mut appended) = (State::default(), Vec::new());
    for operation in [
        Operation::Create {
            declared: Settings::default(),
            checked: None,
        },
        Operation::Publish(Bytes::copy_from_slice(bytes)),
    ] {
        state.apply(Command(None, operation), 0, &mut appended);
    }
    assert!(
        appended
            .iter()
            .all(|part| verify(&part.records).0 == part.records.len())
    );
    [
        !appended.is_empty(),
        verify(bytes).0 > 0,
        Message::<Call>::decode(bytes).is_ok(),
        Message::<Reply>::decode(bytes).is_ok(),
    ]
    .contains(&true)
}
