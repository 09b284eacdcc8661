//! [`Host`]: what a running node offers to validators that need background work.
//!
//! A validator is built without a node, often in a declaration, and sees only peers' entries. It
//! finds the nodes that it works for by the id of their network.

use {
    crate::{
        transport::{Preset, tasks::Tasks},
        util::{NetworkId, paths::anchored},
    },
    parking_lot::Mutex,
    std::{
        path::{Path, PathBuf},
        sync::{Arc, Weak},
    },
};

static RUNNING: Mutex<Vec<(NetworkId, Weak<Host>)>> = Mutex::new(Vec::new());

/// A running node of this process.
#[derive(Debug)]
pub struct Host {
    pub(crate) preset: Preset,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) tasks: Tasks,
}

impl Host {
    /// Lists a node until its tasks are cancelled.
    pub fn register(network: NetworkId, preset: Preset, data_dir: Option<&Path>, tasks: &Tasks) {
        let host = Arc::new(Self {
            preset,
            data_dir: data_dir.map(anchored),
            tasks: tasks.clone(),
        });
        let mut running = RUNNING.lock();
        running.retain(|(_, host)| host.strong_count() > 0);
        running.push((network, Arc::downgrade(&host)));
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
