//! Node administration from another process, as used by `mosaik group` and `mosaik inspect`.
//!
//! A running node serves a Unix socket in its data directory. Only the owner and root can connect,
//! so no ports or keys are needed. A stopped node's store is opened directly. Every node also
//! listens in the user's runtime directory, to be found without a data directory.
//!
//! The functions of this module are for the command-line tool, and no part of the public API.

mod backup;
mod client;
mod cut;
mod kept;
mod listed;
#[cfg(unix)]
mod local;
mod message;
mod offsite;
mod overview;
mod revival;
#[cfg(unix)]
mod server;
mod settings;
#[cfg(unix)]
mod socket;
mod stopped;
mod verify;

use {
    super::{cluster::Keeper, store::Opened, subsystems::Subsystems},
    mosaik_peers::{transport::tasks::Tasks, util::inspection::report::Report},
    std::sync::Arc,
};

pub use verify::verify;
pub use {
    super::{
        cluster::{
            KeeperNode, KeepersOverview, KeptGroup, StalledObject,
            offsite::{Membership, Offsite, Owner},
            revocations::Rights,
        },
        identity::stored_id,
        refused::Refused,
    },
    backup::BackUp,
    client::{Target, back_up, recover, restore, running, status},
    cut::outside_the_cut,
    kept::Kept,
    mosaik_state::cluster::Revocations,
    offsite::discard_unused,
    overview::{GroupOverview, MemberOverview, NodeOverview, StallOverview},
    revival::order_recovery,
    settings::OtherSettings,
    verify::Verified,
};
pub(super) use {
    client::{inspect, listed, other_release_of},
    listed::Listed,
};

/// Starts the control server, which runs until the network closes.
pub(super) fn start(
    subsystems: &Arc<Subsystems>,
    #[cfg_attr(not(unix), expect(unused_variables))] report: fn(&Subsystems) -> Report,
    disk: Option<Opened>,
    #[cfg_attr(not(unix), expect(unused_variables))] keeper: Option<Arc<Keeper>>,
) {
    let (tasks, groups) = (subsystems.discovery.tasks(), &subsystems.groups);
    if let Some(disk) = &disk {
        tasks.spawn(revival::run(
            disk.directory.clone(),
            groups.clone(),
            subsystems.discovery.clone(),
        ));
        tasks.spawn(settings::report_other_settings(
            groups.clone(),
            disk.store.clone(),
            tasks.clone(),
        ));
    }
    #[cfg(unix)]
    server::serve(server::Control {
        local: subsystems.discovery.links().local_id(),
        groups: groups.clone(),
        subsystems: Arc::clone(subsystems),
        report,
        disk,
        keeper,
    });
}

/// Runs blocking disk I/O. Shutdown waits for it, so that the store is released afterwards.
async fn blocking<T: Send + 'static>(
    tasks: &Tasks,
    work: impl FnOnce() -> Result<T, Refused> + Send + 'static,
) -> Result<T, Refused> {
    let (done, result) = tokio::sync::oneshot::channel();
    let running = mosaik_peers::util::spawn_blocking(work);
    tasks.spawn_to_end(async move {
        // The caller may have been cancelled.
        let _ = done.send(running.await);
    });
    match result.await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => Err(Refused::new(error)),
        Err(_) => Err(Refused::new("the node is shutting down")),
    }
}
