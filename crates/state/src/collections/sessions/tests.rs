//! The limits and formats of sessions. The simulator's `requests` has the histories.

use {
    super::*,
    crate::{
        cluster::grants::Need,
        collections::{
            Edit, Entry, Integer, KeyHasher, Keyed, KeyedOperation, MapKind, Raw,
            snapshot::encode,
            succession::{Attempt, Legacy, Transition},
        },
    },
};

type Map = Keyed<MapKind>;

fn empty() -> Content<Map> {
    Content::new(Keyed::new(KeyHasher::of::<u8>(&Digest::zero())))
}

const fn add(delta: i64) -> Command<'static, KeyedOperation<'static>> {
    Command::Operate(
        0,
        KeyedOperation::Add {
            key: Raw(&[1]),
            delta,
            of: Integer {
                is_signed: false,
                bits: 64,
            },
        },
    )
}

fn apply(content: &mut Content<Map>, command: &[u8]) {
    content.apply(
        command,
        Cx {
            index: content.version + 1,
            ..Cx::default()
        },
        &mut Notes::default(),
    );
}

/// Returns a tag of a new session.
const fn tag(content: &Content<Map>, id: usize) -> Tag {
    Tag {
        session: content.version.to_le_bytes(),
        number: 1,
        after: content.version,
        position: 0,
        id: Some((id as u128).to_le_bytes()),
        wants_sum: false,
        is_repeat: false,
    }
}

fn write(content: &mut Content<Map>, id: usize, delta: i64) -> Recall {
    let tag = tag(content, id);
    apply(content, &tag.encode(&add(delta)).unwrap());
    content.recall(&tag)
}

fn saved(content: &Content<Map>) -> Vec<u8> {
    let mut bytes = Vec::new();
    content.save(&mut bytes).unwrap();
    bytes
}

#[test]
fn the_repeat_of_an_exchange_may_expect_another_value_but_not_write_one() {
    for ttl in [None, Some(1_000)] {
        let map = &mut empty();
        let mut exchange = |expected: Option<&[u8]>, new: &[u8]| {
            let (key, expected, value) = (Raw(&[1]), expected.map(Raw), Raw(new));
            let operation = match ttl {
                None => KeyedOperation::Exchange {
                    key,
                    expected,
                    new: Some(value),
                },
                Some(_) => KeyedOperation::Transact {
                    expected: vec![(key, expected)],
                    changes: vec![Edit::Insert(Entry { key, value, ttl })],
                },
            };
            let tag = tag(map, 0);
            apply(map, &tag.encode(&Command::Operate(0, operation)).unwrap());
            map.recall(&tag)
        };
        for (expected, new, outcome) in [
            (Some(&[9][..]), 1, Recall::Known(1, Effect::Unchanged)),
            (None, 1, Recall::Known(2, Effect::Applied)),
            (Some(&[9]), 1, Recall::Known(2, Effect::Applied)),
            (Some(&[1]), 2, Recall::Known(2, Effect::IdReused)),
        ] {
            assert_eq!(exchange(expected, &[new]), outcome);
        }
        assert_eq!(map.state.table.get(&[1]).unwrap().value(), [1]);
    }
}

#[test]
fn only_a_write_with_an_effect_uses_up_its_id() {
    let map = &mut empty();
    let full = |is_full| encode::<()>(&Command::Transition(Transition::Full(is_full))).unwrap();
    assert_eq!(write(map, 0, -1), Recall::Known(1, Effect::Unchanged));
    apply(map, &full(true));
    assert_eq!(write(map, 0, 1), Recall::New);
    apply(map, &full(false));
    for _ in 0..2 {
        assert_eq!(write(map, 0, 1), Recall::Known(5, Effect::Applied));
        apply(map, END);
    }
    assert_eq!(write(map, 0, 2), Recall::Known(5, Effect::IdReused));
    assert_eq!(map.state.table.get(&[1]).unwrap().value(), [1]);
}

#[test]
fn a_repeat_completes_a_batch_only_in_its_order() {
    for (written, sum) in [(0, 3), (1, 2), (2, 1)] {
        let map = &mut empty();
        for (position, is_repeat) in [(written, false), (0, true), (1, true), (2, true)] {
            let tag = Tag {
                position,
                is_repeat,
                id: None,
                ..tag(&empty(), 0)
            };
            apply(map, &tag.encode(&add(1)).unwrap());
        }
        assert_eq!(map.state.table.get(&[1]).unwrap().value(), [sum]);
    }
}

#[test]
fn the_oldest_ids_and_sessions_are_evicted_at_the_stated_limits() {
    let mut map = empty();
    // This is how stored logs have writes with an id.
    let write = |map: &mut Content<Map>, id, delta| {
        let tag = tag(map, id);
        let mut command = tag.encode(&add(delta)).unwrap();
        command[0] = TAGGED;
        apply(map, &command);
        map.recall(&tag)
    };
    for id in 0..=MAX_COUNTED_IDS {
        write(&mut map, id, 1);
    }
    let mut map = Content::restore(empty().state, &mut &saved(&map)[..]).unwrap();
    assert_eq!(map.sessions.as_ref().unwrap().batches.len(), 4_096);
    assert_eq!(map.recall(&tag(&empty(), 0)), Recall::Forgotten);
    assert_eq!(write(&mut map, 1, 1), Recall::Known(2, Effect::Applied));
    assert_eq!(
        write(&mut map, 0, 1),
        Recall::Known(map.version, Effect::Applied)
    );
}

fn write_at(map: &mut Content<Map>, id: usize, at: u64) -> Recall {
    let (tag, index) = (tag(map, id), map.version + 1);
    let cx = Cx {
        index,
        at,
        ..Cx::default()
    };
    map.apply(&tag.encode(&add(1)).unwrap(), cx, &mut Notes::default());
    map.recall(&tag)
}

#[test]
fn an_id_stays_for_two_minutes_however_many_follow_even_if_a_stored_log_has_it() {
    let mut map = empty();
    let mut stored = tag(&map, 0).encode(&add(1)).unwrap();
    stored[0] = TAGGED;
    apply(&mut map, &stored);
    for id in 1..=ids::MIN_COUNT {
        write_at(&mut map, id, 0);
    }
    let digest = map.digest().unwrap();
    let map = &mut Content::restore(empty().state, &mut &saved(&map)[..]).unwrap();
    assert_eq!(map.digest().unwrap(), digest);
    let applied = |version| Recall::Known(version, Effect::Applied);
    assert_eq!(write_at(map, 0, ids::WINDOW_MS), applied(1));
    assert_eq!(write_at(map, 1, ids::expiry(0)), applied(2));
    assert_eq!(write_at(map, 0, ids::expiry(0)), applied(map.version));
}

#[test]
fn a_new_id_is_refused_while_the_ids_fill_their_memory() {
    let map = &mut empty();
    write_at(map, 0, 0);
    let sessions = Arc::make_mut(map.sessions.as_mut().unwrap());
    let timed = sessions.timed.as_mut().unwrap();
    let mut id = 1_u128 << 64;
    while !timed.is_full() {
        id += 1;
        timed.insert(id, ([0; 8], 0, Effect::Sum(0, [].into())), 0);
    }
    assert_eq!(write_at(map, 1, 0), Recall::Known(2, Effect::TooManyIds));
    assert_eq!(write_at(map, 0, 0), Recall::Known(1, Effect::Applied));
    assert_eq!(map.state.table.get(&[1]).unwrap().value(), [1]);
    let later = ids::expiry(0);
    assert_eq!(write_at(map, 1, later), Recall::Known(4, Effect::Applied));
}

#[test]
fn the_formats_are_pinned_and_the_end_restores_the_released_one() {
    let [mut tagged, mut plain] = [empty(), empty()];
    let command = Tag {
        id: None,
        wants_sum: true,
        ..tag(&tagged, 0)
    }
    .encode(&add(7))
    .unwrap();
    assert_eq!(command[..15], *b"\x7e\0\0\0\0\0\0\0\0\x01\0\0\0\x01\0");
    apply(&mut tagged, &command);
    apply(&mut plain, untagged(&command));
    let table = [
        5, 20, 0, 0, 0, 1, 0, 1, 1, 1, 1, 0, 1, 1, 2, 0, 1, 7, 1, 1, 0, 4, 0, 0, 0,
    ];
    assert_eq!(saved(&tagged), [&table[..], &saved(&plain)].concat());

    apply(&mut tagged, END);
    apply(&mut plain, &[]);
    assert_eq!(saved(&tagged), saved(&plain));
    for command in [&command, END] {
        assert_eq!(Need::of_command::<Map>(command), Need::Administer);
    }
}

#[test]
fn a_successor_runs_no_id_of_its_predecessor_unless_that_copy_was_aborted() {
    let (old, id) = (&mut empty(), Digest::hash(b"old"));
    write(old, 1, 5);
    for is_aborted in [false, true] {
        let new = &mut empty();
        let mut attempt = Attempt { round: 0, seal: id };
        let ids = Transition::Ids(attempt, old.write_ids());
        let mut steps = vec![Transition::Prepare(id), ids.clone(), ids.clone()];
        if is_aborted {
            // The second list of ids is a late one.
            steps.extend([Transition::Abort(attempt), ids]);
            attempt.round = 3;
        }
        let legacy = Legacy {
            ancestors: vec![id],
            ..Legacy::default()
        };
        steps.push(Transition::Open(attempt, legacy));
        for step in steps {
            apply(new, &encode::<()>(&Command::Transition(step)).unwrap());
        }
        let new = &mut Content::restore(empty().state, &mut &saved(new)[..]).unwrap();
        let repeat = write(new, 1, 5);
        let is_refused = matches!(repeat, Recall::Known(_, Effect::BeforeMigration));
        assert_eq!(
            (is_refused, new.state.len()),
            (!is_aborted, usize::from(is_aborted))
        );
        assert!(matches!(
            write(new, 2, 5),
            Recall::Known(_, Effect::Applied)
        ));
    }
    let ids = Transition::Ids(Attempt { round: 2, seal: id }, vec![Key::from(7_u128)]);
    let pinned = [
        &[8, 10, 2][..],
        &postcard::to_stdvec(&id).unwrap(),
        &[1, 7],
        &[0; 11],
    ];
    assert_eq!(
        encode::<()>(&Command::Transition(ids)).unwrap(),
        pinned.concat()
    );
}
