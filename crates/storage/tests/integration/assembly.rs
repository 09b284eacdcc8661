//! Tests assembling one backup from the exports of several stores.

use {
    crate::common::{entry, small_journal},
    bytes::Bytes,
    mosaik_storage::{
        BackUp, BackUpError, DiskStore, Frozen, GroupId, Incarnation, LogStore, Parts, Position,
        SnapshotMeta, WriteBatch, segments,
    },
    std::{fs, path::Path},
    testkit::TempDir,
};

const GROUPS: [GroupId; 2] = [GroupId::from_u8(1), GroupId::from_u8(2)];
const TOPIC: GroupId = GroupId::from_u8(9);
const SEGMENT: &str = "00000000000000000000";

/// Returns a store with both groups, whose chunks are `text`, as is the file of a topic.
fn store(directory: &Path, text: &'static str) -> DiskStore {
    let mut store = DiskStore::open_with(directory, small_journal()).unwrap();
    for group in GROUPS {
        let batch = || WriteBatch::new(group);
        let snapshot = SnapshotMeta {
            last: Position {
                index: 2,
                term: entry(2).term,
            },
            chunks: 1,
            meta: Bytes::from("meta"),
        };
        for batch in [
            batch().create(Incarnation(1)).append((1..=4).map(entry)),
            batch().hard_state(text.as_bytes().to_vec()),
            batch().stage(0, Bytes::from(text)),
            batch().install(snapshot),
            batch().compact_through(2),
            batch().stage(0, Bytes::from("unfinished")),
        ] {
            store.write(batch).unwrap();
        }
    }
    let topic = directory.join(segments::DIRECTORY).join(TOPIC.to_string());
    fs::create_dir_all(&topic).unwrap();
    fs::write(topic.join(SEGMENT), text).unwrap();
    store
}

fn export(frozen: Frozen, group: GroupId) -> Vec<u8> {
    let mut export = frozen.export([group].into(), &[TOPIC].into()).unwrap();
    let pages = core::iter::repeat_with(|| export.next_page(7).unwrap());
    let pages = pages.take_while(|page| !page.is_empty());
    let pages = pages.inspect(|page| assert!(page.len() <= 7));
    pages.flatten().collect()
}

fn assemble(
    store: &DiskStore,
    to: &Path,
    groups: &[GroupId],
    mut exports: &[u8],
) -> Result<BackUp, BackUpError> {
    let parts = Parts {
        exports: &mut exports,
        groups: groups.iter().copied().collect(),
        adopt: &|hard_state| Ok([b"adopted ", &hard_state[..]].concat().into()),
        copied: &[],
        written: &[("notes", b"text".to_vec())],
    };
    store.assemble(to, parts)
}

// Guarantees: G6
#[test]
fn a_backup_has_each_group_as_its_store_froze_it_despite_later_writes_and_a_scrub() {
    let directory = TempDir::new("assembly");
    let texts = ["first, and longer", "second"];
    let mut stores = texts.map(|text| store(&directory.file(text), text));
    let mut exports = Vec::new();
    for (store, group) in stores.iter_mut().zip(GROUPS) {
        let frozen = store.freeze().unwrap();
        store.write(WriteBatch::new(group).remove()).unwrap();
        store.scrub(&|| true).unwrap();
        exports.extend(export(frozen, group));
    }
    let to = directory.file("backup");
    assert_eq!(
        assemble(&stores[0], &to, &GROUPS, &exports).unwrap().groups,
        2
    );

    let mut backup = DiskStore::open(&to).unwrap();
    assert!(backup.is_copy());
    for (group, text) in GROUPS.into_iter().zip(texts) {
        let next = WriteBatch::new(group).stage(0, Bytes::from("later"));
        backup.write(next.append([entry(5)])).unwrap();
        let state = backup.load(group).unwrap().unwrap();
        assert_eq!(state.hard_state.unwrap(), format!("adopted {text}"));
        assert_eq!(backup.chunk(group, 0).unwrap().unwrap(), text);
        let entries = backup.entries(group, 1..=9, usize::MAX).unwrap();
        assert_eq!(entries, [3, 4, 5].map(entry));
    }
    let topic = to.join(segments::DIRECTORY).join(TOPIC.to_string());
    assert_eq!(fs::read_to_string(topic.join(SEGMENT)).unwrap(), texts[0]);
    assert_eq!(fs::read_to_string(to.join("notes")).unwrap(), "text");
}

#[test]
fn a_bad_export_is_refused_and_leaves_no_files() {
    let directory = TempDir::new("assembly");
    let store = store(&directory.file("store"), "text");
    let good = export(store.freeze().unwrap(), GROUPS[0]);
    let to = directory.file("backup");
    let refuses = |groups: &[GroupId], exports: &[u8], why: &str| {
        let error = assemble(&store, &to, groups, exports).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    };
    refuses(&GROUPS, &good, "a group is missing");
    refuses(&GROUPS[1..], &good, "was not asked for");
    refuses(&GROUPS[..1], &good.repeat(2), "repeated");
    refuses(&GROUPS[..1], &good[..good.len() - 1], "cut short");
    let mut damaged = good.clone();
    damaged[50] ^= 1;
    refuses(&GROUPS[..1], &damaged, "checksum");
    refuses(&[], &[&b"f"[..], &[0xff; 8]].concat(), "too long");
    let topic = TOPIC.to_string();
    for names in [
        ["..", SEGMENT],
        [&format!("{topic}-/../../.."), SEGMENT],
        [&topic, "../../../escaped.txt"],
    ] {
        let mut file = b"f".to_vec();
        for field in [names[0], names[1], "content"] {
            file.extend((field.len() as u64).to_le_bytes());
            file.extend(field.as_bytes());
        }
        refuses(&[], &file, "not that of a topic's file");
    }
    assemble(&store, &to, &GROUPS[..1], &good).unwrap();
}
