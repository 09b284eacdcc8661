//! Compares logs with topics that apply their commands alone. The servers' tests run real groups.

use {
    super::{
        super::store::{Saved, Store},
        Change, Command, Key, Label, SHARED, Site, Table,
        site::parse_directory,
        snapshot::Snapshot,
        topic_id,
    },
    bytes::Bytes,
    core::sync::atomic::Ordering,
    mosaik_collections::state::Raw,
    mosaik_primitives::{Datum, prng::Prng},
    mosaik_state::cluster::Generation,
    mosaik_storage::segments::Record,
    mosaik_topics::state::{Draft, Entry, Operation, Outcome, Settings, State, Turn},
    std::{collections::BTreeMap, fs, path::Path, sync::Arc},
};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

fn site(directory: &Path) -> Arc<Site> {
    // Only a server's site writes files. Its agenda may be gone.
    Site::new(directory.to_owned(), Some(&super::super::Agenda::new()))
}

const fn generation(index: u64) -> Generation {
    Generation { epoch: 1, index }
}

fn label(name: &str, index: u64) -> Label {
    Label {
        name: name.to_owned(),
        key: Key::Shared(generation(index)),
        generation: generation(index),
    }
}

fn add(label: &Label, seen: u64, saved: &[u8], part: core::ops::Range<usize>) -> Command {
    let add = Change::Add {
        label: label.clone(),
        seen: generation(seen),
        len: saved.len() as u64,
        at: part.start as u64,
        part: Bytes::copy_from_slice(&saved[part]),
    };
    add.into()
}

fn create() -> Entry {
    Entry::Own(Operation::Create {
        declared: Settings::default(),
        checked: None,
    })
}

fn publish(number: u64) -> Entry {
    let (value, mut drafts) = (number.to_le_bytes(), Vec::new());
    let draft = Draft {
        id: None,
        schema: 0,
        key: Raw(b""),
        note: Raw(b""),
        value: Raw(&value),
    };
    draft.encode(&mut drafts);
    let turn = Turn {
        session: 1,
        number,
        after: 0,
    };
    Entry::Request(turn, Operation::Publish(drafts.into()))
}

fn items(store: &Store) -> Vec<u64> {
    let state = store.state.read();
    let files = state.files().map(|file| store.files.read_whole(&file));
    let bytes: Vec<u8> = files.flat_map(|bytes| bytes.expect("intact")).collect();
    let values = Record::all(&bytes).map(|record| record.value.try_into().unwrap());
    values.map(u64::from_le_bytes).collect()
}

fn written(snapshot: &Snapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    snapshot.write(&mut bytes).unwrap();
    bytes
}

/// Each topic as it would be in a group of its own, with its items.
type Model = BTreeMap<&'static str, (Label, State, Vec<u64>)>;

fn assert_matches(table: &Table, model: &Model) {
    assert_eq!(table.len(), model.len());
    for (name, (label, state, expected)) in model {
        let store = table.by_key(&label.key).expect(name);
        assert!(store.state.read().encode() == state.encode(), "{name}");
        assert_eq!(items(&store), *expected, "{name}");
    }
}

#[test]
fn ids_and_released_commands_keep_their_bytes() {
    mosaik_peers::util::pinned::bytes("a topic's id", [topic_id("orders").as_bytes()]);
    mosaik_peers::util::pinned::bytes("the shared log's id", [SHARED.as_bytes()]);
    mosaik_peers::util::pinned::bytes("a further shared log's id", [super::log_id(1).as_bytes()]);
    let import = Entry::Import(mosaik_topics::state::Import::Open);
    for entry in [create(), publish(1), import] {
        let bytes = entry.encode().unwrap();
        assert_eq!(Command::from(entry).encode().unwrap(), bytes);
    }
}

// Guarantees: L1
#[test]
fn topics_stay_apart_and_whole_through_late_commands_snapshots_and_restarts() {
    let (mut restarts, mut tails) = (0, 0);
    for seed in 0..12 {
        let (mut random, directory) = (Prng::new(seed), tempfile::tempdir().unwrap());
        let mut table = Table::shared(&site(directory.path()), *SHARED);
        let (mut model, mut dropped) = (Model::new(), Vec::<Label>::new());
        let (mut log, mut saved) = (Vec::new(), (written(&table.freeze()), 0));
        let mut frozen = None;
        for now in 1..300 {
            let name = NAMES[random.next() as usize % NAMES.len()];
            let mut commands = Vec::new();
            match (random.next() % 20, model.get_mut(name)) {
                (0, _) => frozen = Some((table.freeze(), log.len())),
                // The snapshot must show the table as it was when it was frozen.
                (1, _) => {
                    saved = frozen
                        .take()
                        .map_or(saved, |(snapshot, len)| (written(&snapshot), len));
                }
                (2, _) => {
                    (table, frozen) = (Table::shared(&site(directory.path()), *SHARED), None);
                    table.restore(&mut &saved.0[..]).unwrap();
                    tails += table
                        .stores()
                        .iter()
                        .filter(|store| store.files.backlog_bytes() > 0)
                        .count();
                    for (command, at) in log[saved.1..].iter().cloned() {
                        table.apply(command, at);
                    }
                    restarts += 1;
                }
                // A server with an old registry still uses a dropped topic.
                (3, _) => {
                    for old in &dropped {
                        commands.push(add(old, old.generation.index, &[], 0..0));
                        commands.extend(
                            [create(), publish(now)].map(|entry| Command::For(old.key, entry)),
                        );
                    }
                }
                (4, Some(_)) => {
                    let (label, ..) = model.remove(name).unwrap();
                    let (labels, seen) = (vec![label.clone()], generation(now));
                    commands.push(Change::Remove { labels, seen }.into());
                    dropped.push(label);
                }
                (5, _) => table.stores().iter().for_each(|store| store.files.flush()),
                (_, Some((label, state, items))) => {
                    state.apply_entry(publish(now), now, &mut Vec::new());
                    items.push(now);
                    commands.push(Command::For(label.key, publish(now)));
                }
                (_, None) => {
                    let (label, mut state) = (label(name, now), State::default());
                    state.apply_entry(create(), now, &mut Vec::new());
                    // Each server adds the topic.
                    commands.extend([0; 2].map(|_| add(&label, now, &[], 0..0)));
                    commands.push(Command::For(label.key, create()));
                    // No file of this topic can be written, so its items must survive in snapshots.
                    if name == "d" {
                        let files = table.site.files(&topic_id(name), &label.key);
                        fs::write(files.directory(), "").unwrap();
                    }
                    model.insert(name, (label, state, Vec::new()));
                }
            }
            for command in commands {
                table.apply(command.clone(), now);
                log.push((command, now));
            }
            assert_matches(&table, &model);
        }
    }
    assert!(restarts > 50 && tails > 10, "{restarts} {tails}");
}

// Guarantees: L1
#[test]
fn a_move_keeps_items_and_sessions_whichever_parts_are_repeated() {
    for seed in 0..20 {
        let (mut random, directory) = (Prng::new(seed), tempfile::tempdir().unwrap());
        let local = site(directory.path());
        let own = Table::own(&local, "a", generation(1));
        for entry in [create(), publish(1), publish(2)] {
            own.apply(entry.into(), 1);
        }
        own.apply(Command::Close, 2);
        assert_eq!(own.apply(publish(3).into(), 3), None);
        let closed = written(&own.freeze());
        let store = own.get("a").unwrap();
        let (label, saved) = (
            store.label.lock().clone(),
            Saved::canonical(&store.state.read()),
        );

        let mut shared = Table::shared(&local, *SHARED);
        while shared.len() == 0 {
            // A new leader starts again, and any server may restart between two parts.
            let at = 16 * (random.next() as usize % saved.len().div_ceil(16));
            shared.apply(add(&label, 1, &saved, at..saved.len().min(at + 16)), 4);
            let snapshot = written(&shared.freeze());
            shared = Table::shared(&local, *SHARED);
            shared.restore(&mut &snapshot[..]).unwrap();
        }
        assert!(store.is_retired());
        for (number, offset) in [(2, 1), (3, 2)] {
            let outcome = shared.apply(Command::For(label.key, publish(number)), 5);
            assert_eq!(outcome, Some(Outcome::Published(vec![(offset, 1)], None)));
        }
        let moved = shared.get("a").unwrap();
        moved.files.flush();

        // An own group that has not been erased must leave the files alone, whatever it replays.
        let reopened = Table::own(&local, "a", generation(1));
        for entry in [create(), publish(1)] {
            reopened.apply(entry.into(), 1);
        }
        reopened.restore(&mut &closed[..]).unwrap();
        let old = reopened.get("a").unwrap();
        assert!(old.is_closed.load(Ordering::Acquire));
        old.files.flush();
        old.sweep().unwrap();
        assert_eq!(items(&moved), [1, 2, 3]);
    }
}

// Guarantees: L1, R10
#[test]
fn a_sealed_topic_continues_only_in_its_new_log_whenever_the_old_one_restarts() {
    for restarts in 0..8 {
        let directory = tempfile::tempdir().unwrap();
        let (local, label) = (site(directory.path()), label("a", 1));
        let mut old = Table::shared(&local, *SHARED);
        let mut steps = (0..3).map(|step| restarts >> step & 1 == 1);
        let mut may_restart = |old: &mut Arc<Table>| {
            if steps.next().unwrap() {
                let snapshot = written(&old.freeze());
                *old = Table::shared(&local, *SHARED);
                old.restore(&mut &snapshot[..]).unwrap();
            }
            assert_eq!(old.apply(Command::For(label.key, publish(9)), 9), None);
            assert!(old.has_sealed("a", label.generation));
        };
        old.apply(add(&label, 1, &[], 0..0), 1);
        for entry in [create(), publish(1), publish(2)] {
            old.apply(Command::For(label.key, entry), 1);
        }
        old.get("a").unwrap().files.flush();
        old.apply(Change::Seal(vec![label.key], 1).into(), 2);
        may_restart(&mut old);

        let saved = Saved::canonical(&old.get("a").unwrap().state.read());
        let new = Table::numbered(&local, super::log_id(1), 1);
        new.apply(add(&label, 1, &saved, 0..saved.len()), 3);
        may_restart(&mut old);
        for (number, offset) in [(2, 1), (3, 2)] {
            let outcome = new.apply(Command::For(label.key, publish(number)), 4);
            assert_eq!(outcome, Some(Outcome::Published(vec![(offset, 1)], None)));
        }

        // A server with an old registry must not add the topic again, empty.
        old.apply(Change::Depart(vec![label.key]).into(), 5);
        may_restart(&mut old);
        old.apply(add(&label, 1, &[], 0..0), 6);
        assert_eq!(old.len(), 0);
        mosaik_peers::util::pinned::bytes("a split log's snapshot", [written(&old.freeze())]);
        let moved = new.get("a").unwrap();
        moved.files.flush();
        assert_eq!(items(&moved), [1, 2, 3]);
    }
}

#[test]
fn only_directories_that_a_shared_log_has_named_are_recognised() {
    let (id, site) = (topic_id("a"), site(Path::new("")));
    let name = |key| site.files(&id, &key).directory().display().to_string();
    let shared = name(Key::Shared(generation(7)));
    assert_eq!(parse_directory(&shared), Some((id, generation(7))));
    for other in [
        name(Key::Own(id)),
        format!("{shared}.bak"),
        format!("é{shared}"),
        String::new(),
    ] {
        assert_eq!(parse_directory(&other), None, "{other}");
    }
}

#[test]
fn a_truncated_or_later_snapshot_is_refused_and_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (table, label) = (
        Table::shared(&site(directory.path()), *SHARED),
        label("a", 1),
    );
    table.apply(add(&label, 1, &[], 0..0), 1);
    for entry in [create(), publish(1)] {
        table.apply(Command::For(label.key, entry), 1);
    }
    let bytes = written(&table.freeze());
    mosaik_peers::util::pinned::bytes("a shared log's snapshot", [&bytes]);
    for len in 0..bytes.len() {
        assert!(table.restore(&mut &bytes[..len]).is_err(), "{len}");
    }
    let later = table.restore(&mut &[0xFF][..]).unwrap_err();
    assert!(later.to_string().contains("later version"));
    assert_eq!(items(&table.get("a").unwrap()), [1]);
}
