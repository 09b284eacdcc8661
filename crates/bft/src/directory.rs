//! A replica's folder in the node's data directory.
//!
//! The folder is named after the group's name, not its id, so that a changed charter is noticed.

use {
    crate::{
        charter::Charter, group::JoinError, machine::Machine, replica::variants, status::Halt,
    },
    mosaik::{Digest, dynamic::Shape, network::environment::replace_file},
    mosaik_toolkit::files::if_found,
    std::{
        fs::{self, DirBuilder, File},
        io,
        os::unix::fs::DirBuilderExt,
        path::{Path, PathBuf},
    },
};

const MARKER: &str = "group";
/// The exact shape of the commands with which the replica last ran.
const COMMANDS: &str = "commands";
const FORMAT: &str = "mosaik-bft 3";

pub(crate) fn of(data_dir: &Path, charter: &Charter) -> PathBuf {
    let name = hex::encode(&Digest::hash(charter.name().as_bytes()).as_bytes()[..16]);
    data_dir.join("bft").join(name)
}

/// Returns the replica's folder, which it creates if necessary.
pub(crate) fn prepare(data_dir: &Path, charter: &Charter) -> Result<PathBuf, JoinError> {
    let directory = of(data_dir, charter);
    let failed = |error: &dyn core::fmt::Display| Halt::storage(&directory, error);
    let marker = if_found(fs::read_to_string(directory.join(MARKER)));
    let Some(marker) = marker.map_err(|error| failed(&error))? else {
        create(&directory, charter).map_err(|error| failed(&error))?;
        return Ok(directory);
    };
    let stored = marker
        .strip_prefix(FORMAT)
        .and_then(|id| Digest::from_hex(id.trim()));
    let stored = stored.ok_or_else(|| failed(&"the data is damaged, or of another version"))?;
    let given = charter.id();
    if stored == given {
        return Ok(directory);
    }
    Err(JoinError::OtherCharter {
        directory,
        stored,
        given,
    })
}

/// Like [`prepare`], but also refuses a change of the commands that only their exact shape shows. Checkpoints have the
/// released shape, which is part of their stored format.
pub(crate) fn prepare_for<M: Machine>(
    data_dir: &Path,
    charter: &Charter,
) -> Result<PathBuf, JoinError> {
    let directory = prepare(data_dir, charter)?;
    if let Some(shape) = Shape::of::<M::Command>() {
        check_commands(&directory.join(COMMANDS), &shape)?;
    }
    Ok(directory)
}

fn check_commands(path: &Path, shape: &Shape) -> Result<(), Halt> {
    let failed = |error: &dyn core::fmt::Display| Halt::storage(path, error);
    let wire = shape.to_marked_wire();
    if let Some(stored) = if_found(fs::read(path)).map_err(|error| failed(&error))? {
        if stored == wire {
            return Ok(());
        }
        let stored = Shape::from_wire(&stored).map_err(|error| failed(&error))?;
        // The checkpoint refuses a change that the released shapes show.
        if shape
            .released()
            .positional_conflict(stored.released())
            .is_some()
        {
            return Ok(());
        }
        if let Some(why) = shape.positional_conflict(&stored) {
            return Err(Halt::OtherTypes(format!("`Command`: {why}")));
        }
        if let Some(name) = variants::unnoticed(shape, &stored) {
            return Err(Halt::OtherTypes(format!(
                "`Command`: the group would not notice the new variant `{name}`. Add it to the \
                 top-level enum, with a name that no other enum has at that position"
            )));
        }
    }
    replace_file(path, &wire).map_err(|error| failed(&error))
}

fn create(directory: &Path, charter: &Charter) -> io::Result<()> {
    // The folder holds this validator's share of the group's key.
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let marker = format!("{FORMAT}\n{}\n", hex::encode(charter.id().as_bytes()));
    replace_file(&directory.join(MARKER), marker.as_bytes())?;
    sync(directory)
}

/// Makes the entries of the folder durable, and the folder's own.
pub(crate) fn sync(directory: &Path) -> io::Result<()> {
    let mut folders = directory.ancestors().take(3);
    folders.try_for_each(|folder| File::open(folder)?.sync_all())
}

#[test]
fn a_change_that_the_released_shape_hides_is_refused() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Command<N> {
        Deposit(u8, u32),
        Adjust(u8, N),
    }

    let directory = testkit::TempDir::new("commands");
    let shapes = [
        Shape::of::<Command<i64>>(),
        Shape::of::<Command<u64>>(),
        Shape::of::<Command<i64>>(),
    ];
    let outcomes = shapes.map(|shape| check_commands(&directory.file(COMMANDS), &shape.unwrap()));
    assert!(matches!(
        outcomes,
        [Ok(()), Err(Halt::OtherTypes(_)), Ok(())]
    ));
}

#[test]
fn an_appended_field_is_refused_unless_the_folder_has_recorded_it() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Command<N> {
        Deposit(u8, u32),
        Adjust(u8, N),
    }
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Old {
        cents: u64,
    }
    #[derive(serde::Serialize, serde::Deserialize)]
    struct New {
        cents: u64,
        fee: u64,
    }

    let directory = testkit::TempDir::new("commands");
    let path = directory.file(COMMANDS);
    let [old, new] = [Shape::of::<Command<Old>>(), Shape::of::<Command<New>>()].map(Option::unwrap);
    check_commands(&path, &old).unwrap();
    assert!(matches!(
        check_commands(&path, &new),
        Err(Halt::OtherTypes(_))
    ));
    // Release 0.8 records the new type.
    replace_file(&path, &new.to_marked_wire()).unwrap();
    check_commands(&path, &new).unwrap();
}

#[test]
fn a_variant_that_the_group_would_miss_is_refused() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Command<First, Similar> {
        Deposit(u8, First),
        Adjust(u8, Similar),
    }
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Old {
        Buy,
    }
    #[derive(serde::Serialize, serde::Deserialize)]
    enum New {
        Buy,
        Sell,
    }

    let is_refused = |old: &Shape, new: &Shape| {
        let directory = testkit::TempDir::new("commands");
        let path = directory.file(COMMANDS);
        check_commands(&path, old).unwrap();
        let refusal = check_commands(&path, new).err();
        // The previous program still starts.
        check_commands(&path, old).unwrap();
        refusal
            .inspect(|halt| assert!(halt.to_string().contains("`Sell`"), "{halt}"))
            .is_some()
    };
    let cases = [
        (Shape::of::<Old>(), Shape::of::<New>(), false),
        (
            Shape::of::<Command<Old, u32>>(),
            Shape::of::<Command<New, u32>>(),
            false,
        ),
        // The released shape knows only the length of a similar variant.
        (
            Shape::of::<Command<u32, Old>>(),
            Shape::of::<Command<u32, New>>(),
            true,
        ),
        // Another enum has a variant of that name and position.
        (
            Shape::of::<(New, Old, u8)>(),
            Shape::of::<(New, New, u8)>(),
            true,
        ),
    ];
    for (at, (old, new, expected)) in cases.into_iter().enumerate() {
        assert_eq!(
            is_refused(&old.unwrap(), &new.unwrap()),
            expected,
            "case {at}"
        );
    }
}
