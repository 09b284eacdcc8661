//! [`Host`]: what a running node offers to validators that need background work.
//!
//! A validator is built without a node, often in a declaration, and sees only peers' entries. It
//! finds the nodes that it works for by the id of their network.

use {
    super::builder::NetworkConfig,
    crate::{
        transport::{Preset, tasks::Tasks},
        util::NetworkId,
    },
    parking_lot::Mutex,
    std::{
        path::{self, PathBuf},
        sync::{Arc, Weak},
    },
};

static RUNNING: Mutex<Vec<(NetworkId, Weak<Host>)>> = Mutex::new(Vec::new());

/// A running node of this process.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) preset: Preset,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) tasks: Tasks,
}

impl Host {
    /// Lists a node until its tasks are cancelled.
    pub(super) fn register(config: &NetworkConfig, tasks: &Tasks) {
        let absolute = |path: PathBuf| path::absolute(&path).unwrap_or(path);
        let store = config.guard.as_ref().and_then(|guard| guard.store.as_ref());
        let of_zone = store.map(|store| store.inner().directory().to_owned());
        let host = Arc::new(Self {
            preset: config.preset,
            data_dir: config.data_dir.clone().map(absolute).or(of_zone),
            tasks: tasks.clone(),
        });
        let mut running = RUNNING.lock();
        running.retain(|(_, host)| host.strong_count() > 0);
        running.push((config.network_id, Arc::downgrade(&host)));
        tasks.spawn(async move {
            let _kept = host;
            core::future::pending::<()>().await;
        });
    }

    /// Returns this process's nodes in `network`.
    pub(crate) fn of(network: &NetworkId) -> Vec<Arc<Self>> {
        let running = RUNNING.lock();
        let hosts = running.iter().filter(|(id, _)| id == network);
        hosts.filter_map(|(_, host)| host.upgrade()).collect()
    }
}
