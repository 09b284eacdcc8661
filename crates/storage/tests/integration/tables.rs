//! Tests that every kind of copy has exactly the files that its snapshots list.

use {
    crate::common::{GROUP, batch, entry, small_journal},
    bytes::Bytes,
    mosaik_storage::{
        DiskStore, GroupId, Incarnation, LogStore, Parts, Position, SnapshotMeta, tables,
    },
    std::{
        cell::Cell,
        collections::BTreeSet,
        error::Error,
        fs,
        path::{Path, PathBuf},
    },
    testkit::TempDir,
    xxhash_rust::xxh3::xxh3_128,
};

const LISTED: [u128; 2] = [7, 8];
const CONTENT: &[u8] = b"the rows of a table";

type Outcome = Result<(), Box<dyn Error>>;
type Kind = fn(DiskStore, &Path) -> Outcome;

const KINDS: [Kind; 3] = [
    |store, to| Ok(store.back_up(to).map(drop)?),
    |store, to| {
        let from = store.directory().to_owned();
        drop(store);
        Ok(DiskStore::restore(from, to).map(drop)?)
    },
    |store, to| assemble(&store, to, &export(&store)?),
];

fn export(store: &DiskStore) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut export = store.freeze()?.export([GROUP].into(), &BTreeSet::new())?;
    Ok(export.next_page(usize::MAX)?)
}

fn assemble(store: &DiskStore, to: &Path, mut exports: &[u8]) -> Outcome {
    let parts = Parts {
        exports: &mut exports,
        groups: [GROUP].into(),
        adopt: &|hard_state| Ok(hard_state),
        copied: &[],
        written: &[],
    };
    Ok(store.assemble(to, parts).map(drop)?)
}

fn name(id: u128) -> String {
    tables::file_name(id, xxh3_128(CONTENT))
}

fn file(data_dir: &Path, id: u128) -> PathBuf {
    tables::directory(data_dir, GROUP).join(name(id))
}

fn names(data_dir: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(tables::directory(data_dir, GROUP)).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.collect()
}

/// Returns a store whose list spans two chunks, and whose folder also has files that nothing needs.
fn store(data_dir: &Path) -> DiskStore {
    let mut store = DiskStore::open_with(data_dir, small_journal()).unwrap();
    let mut list = Bytes::from(tables::encode_list(&LISTED).unwrap());
    let snapshot = SnapshotMeta {
        last: Position { index: 1, term: 1 },
        chunks: 2,
        meta: Bytes::new(),
    };
    for batch in [
        batch().create(Incarnation(1)).append([entry(1)]),
        batch().stage(0, list.split_to(list.len() - 5)),
        batch().stage(1, list),
        batch().install(snapshot),
        batch().stage(0, Bytes::from(tables::encode_list(&[9]).unwrap())),
    ] {
        store.write(batch).unwrap();
    }
    let folder = tables::directory(data_dir, GROUP);
    fs::create_dir_all(&folder).unwrap();
    for name in [name(7), name(8), name(9), "unfinished".to_owned()] {
        fs::write(folder.join(name), CONTENT).unwrap();
    }
    store
}

#[test]
fn each_kind_of_copy_has_only_the_listed_files() {
    for kind in KINDS {
        let directory = TempDir::new("tables");
        let [from, to] = ["from", "to"].map(|name| directory.file(name));
        let store = store(&from);
        // A repair has not removed this damaged file yet.
        let replaced = tables::directory(&from, GROUP).join(tables::file_name(7, 0));
        fs::write(replaced, "damaged").unwrap();
        kind(store, &to).unwrap();
        assert_eq!(names(&to), LISTED.map(name).into());
        let copy = DiskStore::open_read_only(&to).unwrap();
        assert_eq!(copy.attachments(GROUP).unwrap(), LISTED);
        copy.verify_attachments(GROUP).unwrap();
        #[cfg(unix)]
        for path in file(&to, 7).ancestors().take(3) {
            use std::os::unix::fs::PermissionsExt;
            let mode = path.metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o77, 0, "{}", path.display());
        }
    }
}

#[test]
fn a_damaged_or_missing_file_fails_each_kind_of_copy_with_its_cause() {
    let mut flipped = CONTENT.to_vec();
    flipped[3] ^= 1;
    let verify: Kind = |store, _| Ok(store.verify_attachments(GROUP)?);
    for (content, cause) in [
        (Some(&flipped[..]), "checksum"),
        (Some(&CONTENT[..5]), "checksum"),
        (None, "missing"),
    ] {
        for kind in KINDS.into_iter().chain([verify]) {
            let directory = TempDir::new("tables");
            let [from, to] = ["from", "to"].map(|name| directory.file(name));
            let store = store(&from);
            match content {
                Some(content) => fs::write(file(&from, 8), content).unwrap(),
                None => fs::remove_file(file(&from, 8)).unwrap(),
            }
            let error = kind(store, &to).unwrap_err().to_string();
            let is_named = error.contains(&format!("{:032x}-", 8));
            assert!(is_named && error.contains(cause), "{error}");
            assert!(!to.exists());
        }
    }
}

#[test]
fn an_export_with_other_files_than_the_listed_ones_is_refused() {
    let directory = TempDir::new("tables");
    let (store, to) = (store(&directory.file("from")), directory.file("to"));
    let part = |name: &str, content: &[u8]| {
        let mut part = [&b"t"[..], GROUP.as_bytes()].concat();
        for field in [name.as_bytes(), content] {
            part.extend((field.len() as u64).to_le_bytes());
            part.extend(field);
        }
        part
    };
    let whole = export(&store).unwrap();
    let without_last = whole.strip_suffix(&part(&name(8), CONTENT)[..]).unwrap();
    for (last, why) in [
        (Vec::new(), "missing"),
        (part(&name(7), CONTENT), "repeated"),
        (part(&name(9), CONTENT), "no snapshot lists"),
        (part(&name(8), b"other rows"), "checksum"),
        (part("../escaped", CONTENT), "not that of a table's file"),
    ] {
        let error = assemble(&store, &to, &[without_last, &last].concat()).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
        assert!(!to.exists());
    }
}

#[test]
fn a_store_counts_as_being_copied_until_each_copy_has_ended() {
    let directory = TempDir::new("tables");
    let store = store(&directory.file("from"));
    assert!(!store.is_being_copied());
    let frozen = store.freeze().unwrap();
    assert!(store.is_being_copied());
    let records = tables::encode_list(&LISTED).unwrap().len();
    assert!(frozen.groups().unwrap()[0].2 >= (records + 2 * CONTENT.len()) as u64);
    let export = frozen.export([GROUP].into(), &BTreeSet::new()).unwrap();
    assert!(store.is_being_copied());
    drop(export);
    assert!(!store.is_being_copied());
    let was_asked = Cell::new(false);
    let wanted = || {
        was_asked.set(true);
        store.is_being_copied()
    };
    let to = directory.file("to");
    store.back_up_while(to, &[], &wanted).unwrap();
    assert!(was_asked.get() && !store.is_being_copied());
}

#[test]
fn a_store_that_is_set_aside_keeps_its_files() {
    let directory = TempDir::new("tables");
    let [from, linked] = ["from", "linked"].map(|name| directory.file(name));
    store(&from).back_up_linked(&linked, &[]).unwrap();
    assert_eq!(names(&linked), LISTED.map(name).into());
    let moved = DiskStore::set_aside(&from).unwrap();
    assert!(!from.join(tables::DIRECTORY).exists());
    for kept in [moved, linked] {
        let store = DiskStore::open_read_only(&kept).unwrap();
        assert_eq!(store.attachments(GROUP).unwrap(), LISTED);
        store.verify_attachments(GROUP).unwrap();
        drop(store);
        fs::remove_dir_all(kept).unwrap();
    }
}

#[test]
fn only_the_tables_of_removed_groups_count_as_abandoned() {
    let directory = TempDir::new("tables");
    let from = directory.file("from");
    let mut store = store(&from);
    assert!(store.attachments(GroupId::from_u8(2)).unwrap().is_empty());
    store.remove_abandoned_tables().unwrap();
    assert_eq!(names(&from).len(), 4);
    store.write(batch().remove()).unwrap();
    assert!(store.attachments(GROUP).unwrap().is_empty());
    store.remove_abandoned_tables().unwrap();
    assert!(!tables::directory(&from, GROUP).exists());
}
