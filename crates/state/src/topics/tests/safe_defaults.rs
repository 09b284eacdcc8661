//! The rules for ids and retention that `Found` and `KeepIds` start.

use {super::*, crate::ids};

const WHOLE: Whole = Whole { expected_end: None };

fn found(declared: Settings) -> Operation {
    Operation::Found {
        declared,
        checked: None,
    }
}

pub(super) fn founded(declared: Settings) -> Topic {
    let mut topic = Topic::default();
    assert_eq!(topic.run(found(declared)), Outcome::Done);
    topic
}

const fn draft(id: u128, value: &[u8]) -> Draft<'_> {
    Draft {
        id: Some(id),
        schema: 0,
        key: Raw(b"key"),
        note: Raw(&[]),
        value: Raw(value),
    }
}

fn encoded<'a>(drafts: impl IntoIterator<Item = Draft<'a>>, due: Option<Due>) -> Bytes {
    let mut bytes = Vec::new();
    for draft in drafts {
        draft.encode_due(due, &mut bytes);
    }
    bytes.into()
}

fn append<'a>(drafts: impl IntoIterator<Item = Draft<'a>>) -> Operation {
    Operation::Append(encoded(drafts, None), None)
}

fn stored_at(offset: u64) -> Outcome {
    Outcome::Published(vec![(offset, 1)], None)
}

fn reused(offset: u64) -> Outcome {
    Outcome::PublishedExcept(vec![0], vec![(offset, 1)], None)
}

pub(super) fn small() -> Settings {
    Settings {
        max_bytes: Some(1 << 10),
        ..Settings::default()
    }
}

impl Topic {
    /// Continues with an import of the topic, and with a snapshot of that as its twin.
    pub(super) fn transfer(&mut self) {
        let (head, tail) = self.state.export();
        let file =
            |file: Segment| self.state.export_file(file)(self.files[&file.id()].clone().into());
        let mut state = State::default();
        for step in head
            .into_iter()
            .chain(self.state.files().map(file))
            .chain(tail)
        {
            let outcome = state.apply_entry(Entry::Import(step), self.now, &mut Vec::new());
            assert_eq!(outcome, Outcome::Done);
        }
        self.twin = State::decode(&state.encode()).unwrap();
        self.state = state;
    }

    /// Publishes more than a [`small`] topic holds, and returns the first refusal.
    fn overfill(&mut self) -> Option<Refusal> {
        (0..100).find_map(|_| match self.run(publish(None, b"")) {
            Outcome::Published(_, refusal) => refusal,
            other => panic!("{other:?}"),
        })
    }
}

// Guarantees: L1
#[test]
fn another_key_or_value_under_a_known_id_is_refused_whether_or_not_the_first_is_due() {
    let first = draft(1, b"a");
    let other_key = Draft {
        key: Raw(b"keya"),
        ..draft(1, b"")
    };
    let other_note = Draft {
        note: Raw(b"headers"),
        ..first
    };
    for due in [None, Some(Due::After(1_000))] {
        let mut topic = founded(Settings::default());
        topic.run(Operation::Append(encoded([first], due), None));
        for now in [0, 0, 2_000, 2_000] {
            topic.now = now;
            assert_eq!(topic.run(append([other_note])), stored_at(0));
            for other in [draft(1, b"b"), other_key] {
                assert_eq!(topic.run(append([other])), reused(0));
                let batch = Operation::Append(encoded([draft(2, b"c"), other], None), Some(WHOLE));
                let refusal = Refusal::IdReused { offset: 0 };
                assert_eq!(topic.run(batch), Outcome::Refused(refusal));
            }
            topic.transfer();
        }
        let twice = [draft(2, b"c"), draft(2, b"d"), draft(3, b"e")];
        let batch = topic.run(Operation::Append(encoded(twice, None), Some(WHOLE)));
        assert!(matches!(batch, Outcome::Refused(Refusal::Invalid(_))));
        assert_eq!(
            topic.run(append(twice)),
            Outcome::PublishedExcept(vec![1], vec![(1, 1), (1, 2)], None)
        );
    }
}

#[test]
fn stored_ids_and_those_of_outputs_match_any_item() {
    let mut topic = Topic::new(Settings::default());
    for value in [b"a", b"b"] {
        assert_eq!(topic.run(append([draft(1, value)])), stored_at(0));
    }
    topic.run(Operation::KeepIds);
    topic.transfer();
    assert_eq!(topic.run(append([draft(1, b"c")])), stored_at(0));
    for value in [b"a", b"b"] {
        let outputs = Operation::Outputs(encoded([draft(2, value)], None), WHOLE);
        assert_eq!(topic.run(outputs), stored_at(1));
    }
    assert_eq!(topic.run(append([draft(3, b"a")])), stored_at(2));
    assert_eq!(topic.run(append([draft(3, b"b")])), reused(2));
}

// Guarantees: L1
#[test]
fn an_id_stays_for_two_minutes_however_many_follow_and_a_tick_frees_the_surplus() {
    let mut topic = founded(Settings::default());
    let count = 13 * MAX_BATCH as u128;
    for first in (0..count).step_by(MAX_BATCH) {
        let ids = first..first + MAX_BATCH as u128;
        topic.run(append(ids.map(|id| draft(id, b""))));
    }
    topic.transfer();
    topic.now = ids::WINDOW_MS;
    assert_eq!(topic.run(append([draft(0, b"")])), stored_at(0));
    topic.now = topic.state.next_tick().unwrap();
    topic.run(Operation::Tick);
    assert_eq!(topic.state.next_tick(), None);
    let oldest = count - ids::MIN_COUNT as u128;
    assert_eq!(topic.state.offset_of(Some(oldest)), Some(oldest as u64));
    assert_eq!(topic.state.offset_of(Some(oldest - 1)), None);
    assert_eq!(topic.state.encode(), topic.twin.encode());
}

#[test]
fn only_new_ids_are_refused_while_the_ids_fill_their_memory() {
    let mut state = founded(Settings::default()).state;
    let run = |state: &mut State, operation, now| {
        state.apply(Command(None, operation), now, &mut Vec::new())
    };
    run(&mut state, append([draft(0, b"")]), 0);
    let (original, mut id) = (state.original(Some(0)).unwrap(), 1 << 64);
    while state.check_item_ids().is_ok() {
        id += 1;
        state.remember_item(id, original, 0);
    }
    let outcome = run(&mut state, append([draft(0, b""), draft(1, b"")]), 0);
    assert!(
        matches!(outcome, Outcome::Published(runs, Some(Refusal::DiskFull(_))) if runs == [(0, 1)])
    );
    let batch = Operation::Append(encoded([draft(1, b"")], None), Some(WHOLE));
    let outcome = run(&mut state, batch.clone(), 0);
    assert!(matches!(outcome, Outcome::Refused(Refusal::DiskFull(_))));
    assert_eq!(run(&mut state, publish(None, b""), 0), stored_at(1));
    assert_eq!(run(&mut state, batch, ids::expiry(0)), stored_at(2));
}

// Guarantees: L3
#[test]
fn only_a_new_topic_keeps_its_items_for_a_first_group() {
    let create = Operation::Create {
        declared: small(),
        checked: None,
    };
    let again = Operation::Found {
        declared: small(),
        checked: Some(Rules::default()),
    };
    let dropping = Settings {
        when_full: Some(WhenFull::DropOldest),
        ..small()
    };
    let outputs = Operation::Outputs(encoded([draft(1, b"")], None), WHOLE);
    for (history, refuses) in [
        (vec![found(small())], true),
        (vec![found(dropping)], false),
        (vec![create.clone(), Operation::KeepIds], false),
        (vec![create.clone(), again.clone()], false),
        (vec![create, Operation::Delete, again], true),
        (vec![found(small()), outputs.clone()], false),
        (vec![found(small()), publish(None, b""), outputs], true),
    ] {
        let mut topic = Topic::default();
        for operation in history.clone() {
            topic.run(operation);
        }
        topic.transfer();
        let full = Refusal::Full {
            slowest: " ".to_owned(),
        };
        assert_eq!(topic.overfill(), refuses.then_some(full), "{history:?}");
        assert_eq!(topic.state.first().offset == 0, refuses, "{history:?}");
    }
}

// Guarantees: L3
#[test]
fn a_full_topic_without_a_group_continues_after_a_group_or_its_age_has_made_room() {
    let mut topic = founded(Settings {
        max_age_ms: Some(1_000),
        ..small()
    });
    assert!(topic.overfill().is_some());
    topic.now = topic.state.next_tick().unwrap();
    let end = topic.state.end.offset;
    assert_eq!(topic.run(publish(None, b"")), stored_at(end));
    assert!(topic.overfill().is_some());
    let end = topic.state.end.offset;
    topic.run(Operation::Join(GROUP.into(), end));
    assert_eq!(topic.run(publish(None, b"")), stored_at(end));
}
