//! Saves known DHT nodes in the data directory, so that restarts need no public bootstrap node.

use std::{
    fs, io,
    io::Read,
    net::SocketAddrV4,
    path::{Path, PathBuf},
};

/// The file's name. Each line is an address.
const FILE: &str = "dht-nodes";
/// Number of nodes saved, enough that some are still online at the next start.
pub(super) const MAX_NODES: usize = 32;
const MAX_BYTES: u64 = 4 << 10;

/// Loads the saved nodes. The file is only a cache, so invalid lines are skipped.
pub(super) fn load(data_dir: &Path) -> Vec<SocketAddrV4> {
    let mut text = Vec::new();
    let file = fs::File::open(data_dir.join(FILE));
    match file.and_then(|file| file.take(MAX_BYTES).read_to_end(&mut text)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => debug!(%error, "failed to read the saved DHT nodes"),
    }
    let text = mosaik_primitives::text::decode(&text).unwrap_or_default();
    let addresses = text.lines().filter_map(|line| line.trim().parse().ok());
    addresses.take(MAX_NODES).collect()
}

pub(super) fn save(data_dir: &Path, nodes: &[String]) {
    let lines = nodes.iter().take(MAX_NODES).map(|node| format!("{node}\n"));
    let text: String = lines.collect();
    if let Err(error) = crate::util::replace_file(&data_dir.join(FILE), text.as_bytes()) {
        debug!(%error, "failed to save the known DHT nodes");
    }
}

/// Runs `work` with the data directory on a blocking thread. Returns the default value if there is
/// no data directory or the runtime is shutting down.
pub(super) async fn blocking<T: Send + Default + 'static>(
    data_dir: Option<PathBuf>,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> T {
    let Some(data_dir) = data_dir else {
        return T::default();
    };
    let done = crate::util::spawn_blocking(move || work(&data_dir)).await;
    done.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_nodes_round_trip_and_tolerate_manual_edits() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("node");
        assert!(load(&directory).is_empty());
        fs::create_dir(&directory).unwrap();
        let nodes: Vec<String> = (1..100).map(|port| format!("10.0.0.1:{port}")).collect();
        save(&directory, &nodes);
        assert_eq!(load(&directory).len(), MAX_NODES);
        let edited = "\u{feff}10.0.0.1:1\r\n\r\n  10.0.0.2:2 \r\nnonsense\r\n10.0.0.3:3";
        fs::write(directory.join(FILE), edited).unwrap();
        let loaded: Vec<String> = load(&directory).iter().map(ToString::to_string).collect();
        assert_eq!(loaded, ["10.0.0.1:1", "10.0.0.2:2", "10.0.0.3:3"]);
        fs::write(directory.join(FILE), [0xff; 10_000]).unwrap();
        assert!(load(&directory).is_empty());
    }
}
