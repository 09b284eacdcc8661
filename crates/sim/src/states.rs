//! Runs the library's states of a map and a topic beside the model in [`machine`](crate::machine).
//!
//! They get every committed command, and pass through their stored formats at each snapshot. A
//! difference from the model panics, which fails the run.

use {
    crate::{history::Call, machine::Command},
    mosaik_primitives::Digest,
    mosaik_state::{
        collections::{
            Cx, Entry, Item, KeyHasher, Keyed, KeyedOperation, MapKind, Notes, Raw,
            snapshot::{self, Content},
        },
        topics::{self, Draft, Operation, Outcome, Settings, Turn},
    },
};

#[derive(Debug)]
pub(crate) struct States {
    /// In [`Self::apply`], the registers. One with the value 0 is absent.
    pub(crate) map: Content<Keyed<MapKind>>,
    /// In [`Self::apply`], one item for each command.
    pub(crate) topic: topics::State,
    empty_map: fn() -> Keyed<MapKind>,
}

fn empty_map() -> Keyed<MapKind> {
    Keyed::new(KeyHasher::of::<u8>(&Digest::zero()))
}

fn stored(value: &[u8; 8]) -> Option<Raw<'_>> {
    (*value != [0; 8]).then_some(Raw(value))
}

impl States {
    pub(crate) fn new() -> Self {
        // So small that retention removes items in most runs.
        let declared = Settings {
            max_bytes: Some(1 << 10),
            ..Settings::default()
        };
        Self::with(empty_map, declared)
    }

    /// Creates an empty map, and a topic with the settings `declared`.
    pub(crate) fn with(empty_map: fn() -> Keyed<MapKind>, declared: Settings) -> Self {
        let create = topics::Command(
            None,
            Operation::Create {
                declared,
                checked: None,
            },
        );
        let mut topic = topics::State::default();
        assert_eq!(topic.apply(create, 0, &mut Vec::new()), Outcome::Done);
        Self {
            map: Content::new(empty_map()),
            topic,
            empty_map,
        }
    }

    /// Applies the command with this `index`, after which the model's register holds `value`.
    pub(crate) fn apply(&mut self, command: &Command, index: u64, value: u64) {
        self.write(command, index);
        let found = self.map.state.table.get(&[command.key]).map(Item::value);
        assert_eq!(
            found.map(Raw),
            stored(&value.to_le_bytes()),
            "the map differs from the model"
        );

        // A client repeats its request when a reply is lost.
        for _ in 0..2 {
            let turn = Turn {
                session: command.key.into(),
                number: index,
                after: self.topic.version,
            };
            let expected = Outcome::Published(vec![(index - 1, 1)], None);
            assert_eq!(
                self.publish(turn, &command.encode(), index),
                expected,
                "the topic differs from the model"
            );
        }
    }

    fn write(&mut self, command: &Command, index: u64) {
        let (expected, new) = match command.call {
            Call::Read => return,
            Call::Swap(new) => (None, new.to_le_bytes()),
            Call::CompareAndSet { expected, new } => {
                (Some(expected.to_le_bytes()), new.to_le_bytes())
            }
        };
        let key = Raw(core::slice::from_ref(&command.key));
        let operation = match (&expected, stored(&new)) {
            (Some(expected), new) => KeyedOperation::Exchange {
                key,
                expected: stored(expected),
                new,
            },
            (None, Some(value)) => KeyedOperation::Insert(Entry {
                key,
                value,
                ttl: None,
            }),
            (None, None) => KeyedOperation::Remove(key),
        };
        let bytes = snapshot::encode(&snapshot::Command::Operate(0, operation));
        self.apply_to_map(&bytes.expect("bytes can be encoded"), index);
    }

    pub(crate) fn apply_to_map(&mut self, command: &[u8], index: u64) {
        let cx = Cx {
            index,
            ..Cx::default()
        };
        self.map.apply(command, cx, &mut Notes::default());
    }

    pub(crate) fn publish(&mut self, turn: Turn, value: &[u8], index: u64) -> Outcome {
        let draft = Draft {
            id: None,
            schema: 0,
            key: Raw(&[]),
            note: Raw(&[]),
            value: Raw(value),
        };
        let mut drafts = Vec::new();
        draft.encode(&mut drafts);
        let publish = topics::Command(Some(turn), Operation::Publish(drafts.into()));
        self.topic.apply(publish, index, &mut Vec::new())
    }

    /// Passes both states through their stored formats.
    pub(crate) fn restored(&self) -> Self {
        let mut saved = Vec::new();
        self.map
            .save(&mut saved)
            .expect("a vector accepts all bytes");
        Self {
            map: Content::restore((self.empty_map)(), &mut &saved[..])
                .expect("the map's snapshot is valid"),
            topic: topics::State::decode(&self.topic.encode())
                .expect("the topic's snapshot is valid"),
            empty_map: self.empty_map,
        }
    }
}

/// Saves and restores the states, as a snapshot does.
impl Clone for States {
    fn clone(&self) -> Self {
        let restored = self.restored();
        assert_eq!(&restored, self, "a snapshot has changed a state");
        restored
    }
}

impl PartialEq for States {
    fn eq(&self, other: &Self) -> bool {
        self.map.digest().ok() == other.map.digest().ok()
            && self.topic.encode() == other.topic.encode()
    }
}

impl Eq for States {}
