//! The entry points for fuzzing administration and exports.

use {
    super::{
        file::{FIRST_LINE, Reader},
        wire::{Reply, Request},
    },
    crate::{
        calls::{Call, Piece},
        object::Object,
    },
    mosaik_node::cluster::positional::Message,
    mosaik_peers::util::GroupId,
    mosaik_primitives::Datum,
    mosaik_state::{
        collections::{Cx, List, Notes, snapshot::Content},
        topics::{Entry, Operation, State},
    },
    std::io::Read,
};

pub fn wire(bytes: &[u8]) -> bool {
    [
        Message::<Call<Request>>::decode(bytes).is_ok(),
        Message::<Reply>::decode(bytes).is_ok(),
        Object::described(GroupId::zero(), bytes).is_ok(),
    ]
    .contains(&true)
}

pub fn export(bytes: &[u8]) -> bool {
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
            .all(|group| group.floor() <= topic.end.offset
                && topic.lag(group) <= 2 * topic.end.offset)
    );
    list.version > 0
}

#[test]
fn random_messages_and_exports_cause_no_panic() {
    use {mosaik_node::cluster, mosaik_primitives::prng::Prng};
    // Small numbers select variants and give lengths that fit.
    fn message(random: &mut Prng) -> Vec<u8> {
        let mut bytes = Vec::new();
        for _ in 0..random.next() % 160 {
            let number = match random.next() % 16 {
                0 => u64::MAX - random.next() % 2,
                1 => random.next() >> (random.next() % 64),
                2..=4 => random.next() % 20,
                5..=8 => 1,
                _ => 0,
            };
            bytes = postcard::to_extend(&number, bytes).unwrap();
        }
        bytes
    }
    let mut accepted = [0; 4];
    for seed in 0..if testkit::all_variations() {
        100_000
    } else {
        25_000
    } {
        let mut random = Prng::new(seed);
        let (bytes, mut file) = (message(&mut random), Vec::new());
        for _ in 0..4 {
            let piece =
                postcard::to_allocvec(&Piece::Command(message(&mut random).into())).unwrap();
            file.extend((piece.len() as u32).to_le_bytes());
            file.extend(piece);
        }
        file.extend(&bytes);
        let outcomes = [
            mosaik_collections::wire::fuzz(&bytes),
            cluster::fuzz(&bytes),
            wire(&bytes),
            export(&file),
        ];
        for (count, is_accepted) in accepted.iter_mut().zip(outcomes) {
            *count += u32::from(is_accepted);
        }
    }
    assert!(!accepted.contains(&0), "{accepted:?}");
}
