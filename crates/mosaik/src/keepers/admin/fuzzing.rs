//! The entry points for fuzzing administration and exports.

use {
    super::{
        Object,
        file::{FIRST_LINE, Reader},
        wire::{Call, Piece, Reply, Request},
    },
    crate::util::GroupId,
    mosaik_primitives::Datum,
    mosaik_state::{
        collections::{Cx, List, Notes, snapshot::Content},
        topics::{Entry, Operation, State},
    },
    std::io::Read,
};

pub(crate) fn wire(bytes: &[u8]) -> bool {
    [
        Call::<Request>::decode(bytes).is_ok(),
        Reply::decode(bytes).is_ok(),
        Object::described(GroupId::zero(), bytes).is_ok(),
    ]
    .contains(&true)
}

pub(crate) fn export(bytes: &[u8]) -> bool {
    let mut reader = Reader::new(FIRST_LINE.chain(bytes)).expect("the first line is valid");
    let (mut topic, mut list) = (State::default(), Content::new(List::default()));
    while let Ok(piece) = reader.next() {
        let Piece::Command(command) = piece else {
            continue;
        };
        list.apply(
            &command,
            Cx {
                index: list.version + 1,
                ..Cx::default()
            },
            &mut Notes::default(),
        );
        if let Ok(step) = postcard::from_bytes(&command) {
            for entry in [Entry::Import(step), Entry::Own(Operation::Tick)] {
                topic.apply_entry(entry, 0, &mut Vec::new());
            }
        }
    }
    assert!(
        topic
            .groups
            .values()
            .all(|group| group.lag(topic.end.offset) <= topic.end.offset)
    );
    list.version > 0
}
