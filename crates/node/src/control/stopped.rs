//! Inspects the data directory of a stopped node.

use {
    super::{
        Refused,
        overview::{GroupOverview, NodeOverview, disk_bytes},
    },
    mosaik_primitives::Digest,
    mosaik_storage::{DiskStore, LogStore, OpenError},
    std::{fs, io, path::Path},
};

/// Fails with an explanation if `path` is not a directory.
pub(super) fn expect_directory(path: &Path) -> Result<(), Refused> {
    let what = match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => return Ok(()),
        Ok(_) => "it is a file, not a directory".to_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            "the directory does not exist".to_owned()
        }
        Err(error) => error.to_string(),
    };
    Err(Refused::at(path, what))
}

/// Opens a stopped node's store without modifying it.
pub(super) fn open_store(directory: &Path) -> Result<DiskStore, Refused> {
    expect_directory(directory)?;
    DiskStore::open_read_only(directory).map_err(|error| match error {
        OpenError::Locked { .. } if cfg!(unix) => Refused::new(format_args!(
            "a program uses {}, but does not answer there: it is starting, or its log says \
             why it has no control socket",
            directory.display()
        )),
        OpenError::Locked { .. } => Refused::new(format_args!(
            "a program uses {}: on this system, it has to be stopped for this",
            directory.display()
        )),
        other => Refused::new(other),
    })
}

pub(super) fn overview(directory: &Path) -> Result<NodeOverview, Refused> {
    let mut store = open_store(directory)?;
    let (mut groups, mut node) = (Vec::new(), None);
    for id in store.groups().map_err(Refused::new)? {
        let stored = mosaik_groups::stored(&mut store, id).map_err(Refused::new)?;
        node = node.or(stored.node);
        groups.push(GroupOverview::stored(id, &stored));
    }
    Ok(NodeOverview {
        node: node.map(|node| Digest::from_bytes(*node.as_bytes())),
        disk_bytes: disk_bytes(directory),
        groups,
        ..NodeOverview::default()
    })
}
