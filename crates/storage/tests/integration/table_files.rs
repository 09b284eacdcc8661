//! The files of tables: their format, damage to them, and their folder.

use {
    core::{ops::ControlFlow, time::Duration},
    mosaik_storage::tables::{Folder, TableFile},
    std::{fs, io, path::PathBuf},
};

type Records = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Has several blocks, and removed keys.
fn records() -> Records {
    let row = |number: u8| (!number.is_multiple_of(5)).then(|| vec![number; 70]);
    (0..150).map(|n| (vec![1, n, 7], row(n))).collect()
}

fn write(folder: &Folder, id: u128) -> io::Result<std::sync::Arc<TableFile>> {
    let all = records();
    folder.write(id, all.iter().map(|(key, row)| (&**key, row.as_deref())))
}

fn scan(file: &TableFile, is_backward: bool, is_long: bool) -> io::Result<Records> {
    let mut found = Records::new();
    file.scan((&[], &[2]), is_backward, is_long, |key, row| {
        found.push((key.to_vec(), row.map(<[u8]>::to_vec)));
        ControlFlow::Continue(())
    })?;
    found.sort_by_key(|(key, _)| key.clone());
    Ok(found)
}

/// Reads in every way. Panics at a wrong result, and returns whether all reads have succeeded.
fn is_readable(file: &TableFile) -> bool {
    let lookups = records().into_iter().step_by(13).map(|(key, row)| {
        let mut found = Vec::new();
        let has_row = file.get(&key, &mut found)?;
        assert_eq!(
            (has_row, found),
            (Some(row.is_some()), row.unwrap_or_default())
        );
        assert_eq!(file.get(&key[..2], &mut Vec::new())?, None);
        Ok(())
    });
    let scans = [false, true]
        .into_iter()
        .map(|flag| scan(file, flag, !flag).map(|found| assert!(found == records())));
    let results: Vec<io::Result<()>> = lookups.chain(scans).collect();
    results.iter().all(Result::is_ok)
}

fn paths(folder: &Folder) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder.path()).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn reopened(folder: &Folder) -> Folder {
    Folder::new(folder.path().to_owned())
}

/// If this fails after an update of `lsm-tree`, that release cannot open stored tables.
#[test]
fn a_file_of_0_9_0_opens() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/tables-0.9.0");
    let file = Folder::new(path.into()).open(1).unwrap().unwrap();
    file.check().unwrap();
    assert!(is_readable(&file));
}

#[test]
fn damage_gives_no_wrong_result_and_is_found_by_the_check() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path().join("tables/group"));
    write(&folder, 1).unwrap();
    let path = paths(&folder).remove(0);
    let intact = fs::read(&path).unwrap();
    // The index, the filter and the trailer are at the end.
    let places =
        (0..intact.len()).filter(|at| at % 97 == 0 || at + 1_500 > intact.len() && at % 3 == 0);
    let flipped = places.map(|at| {
        let mut bytes = intact.clone();
        bytes[at] ^= 1 << (at % 8);
        Some(bytes)
    });
    let cut = [0, 1, 4_000, intact.len() - 1].map(|len| Some(intact[..len].to_vec()));
    let mut refused = 0;
    for damaged in flipped.chain(cut).chain([None]) {
        fs::write(&path, &intact).unwrap();
        let file = reopened(&folder).open(1).unwrap().unwrap();
        damaged
            .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
            .unwrap();
        refused += usize::from(!is_readable(&file));
        let error = file.check().unwrap_err().to_string();
        assert!(error.contains(&*path.to_string_lossy()), "{error}");
    }
    assert!(refused > 400, "{refused}");
}

#[test]
fn a_write_replaces_only_a_damaged_file_and_its_handles_then_read_the_new_one() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path().join("tables/group"));
    let handle = write(&folder, 1).unwrap();
    let first = paths(&folder);
    write(&folder, 1).unwrap();
    assert_eq!(paths(&folder), first);

    fs::write(&first[0], "damaged").unwrap();
    assert!(!is_readable(&handle) && folder.open(1).unwrap().is_none());
    assert!(
        first[0].exists(),
        "the file stays until it has a replacement"
    );
    write(&folder, 1).unwrap();
    assert!(is_readable(&handle) && paths(&folder).len() == 1);

    // A crash leaves both files, and an unfinished one.
    let replacement = paths(&folder);
    fs::write(&first[0], "damaged").unwrap();
    fs::write(folder.path().join("1-1.new"), "half").unwrap();
    assert!(is_readable(&reopened(&folder).open(1).unwrap().unwrap()));
    assert_eq!(paths(&folder), replacement);
}

#[test]
fn a_file_that_is_changed_after_its_check_is_due_at_once() {
    let changes: [fn(&std::path::Path); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::write(path, "short").unwrap(),
        |path| {
            let modified = path.metadata().unwrap().modified().unwrap();
            fs::write(path, vec![1; fs::read(path).unwrap().len()]).unwrap();
            // The system's clock may not have moved yet.
            let file = fs::File::options().write(true).open(path).unwrap();
            file.set_modified(modified + Duration::from_secs(1))
                .unwrap();
        },
    ];
    for change in changes {
        let temp = tempfile::tempdir().unwrap();
        let folder = Folder::new(temp.path().join("tables/group"));
        let _held = [1, 2].map(|id| write(&folder, id).unwrap());
        let due = || {
            folder.notice_changes().unwrap();
            let due = folder.next_to_check(Duration::MAX).unwrap();
            due.map(|(id, file, _)| (id, file.check().is_ok()))
        };
        assert_eq!(due(), None);
        change(paths(&folder).iter().max().unwrap());
        assert_eq!([due(), due()], [Some((2, false)), None]);
        // A read may be the first to meet the damage.
        let first = folder.open(1).unwrap().unwrap();
        change(paths(&folder).iter().min().unwrap());
        assert!(!is_readable(&first));
        assert_eq!([due(), due()], [Some((1, false)), None]);
    }
}

#[test]
fn only_unused_files_are_removed_and_a_closed_folder_takes_none() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path().join("tables/group"));
    assert!(folder.unused().unwrap().is_empty() && !folder.path().exists());
    let [_held, ..] = [1, 2, 3].map(|id| write(&folder, id).unwrap());
    assert_eq!(folder.unused().unwrap(), [2, 3]);
    for id in 1..=3 {
        folder.remove_unless(id, || id == 2).unwrap();
    }
    let later = reopened(&folder);
    assert_eq!(later.unused().unwrap(), [1, 2]);
    for id in [1, 2] {
        let (due, file, is_first) = later.next_to_check(Duration::MAX).unwrap().unwrap();
        assert_eq!((due, is_first, file.check().is_ok()), (id, true, true));
    }
    assert!(later.next_to_check(Duration::MAX).unwrap().is_none());
    folder.close();
    assert!(write(&folder, 4).is_err() && paths(&folder).len() == 2);
}
