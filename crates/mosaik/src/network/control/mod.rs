//! Looking after a node from outside its program: what `mosaik group` does.
//!
//! The operator names the node's data directory. A program that uses it serves a Unix domain socket in
//! it, which only the directory's owner (and root) can connect to. So whoever may read the data may ask,
//! and there are no ports and no keys. Where no program uses the directory, its store is opened directly.
//! A node that has joined a group also serves a socket in the user's runtime directory, so that it can be
//! found with or without a data directory.
//!
//! The functions of this module are for the command-line tool, and no part of the public API.

mod backup;
mod client;
#[cfg(unix)]
mod local;
mod message;
mod overview;
#[cfg(unix)]
mod server;
mod settings;
#[cfg(unix)]
mod socket;
mod stopped;

use {
    super::store::Opened,
    crate::{
        groups::Groups,
        transport::{links::Links, tasks::Tasks},
    },
};

pub use {
    backup::BackUp,
    client::{Target, back_up, recover, restore, running, status},
    overview::{GroupOverview, MemberOverview, NodeOverview, StallOverview},
    settings::OtherSettings,
};

/// Why something was not done, in words for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl Refused {
    fn new(why: impl core::fmt::Display) -> Self {
        Self(why.to_string())
    }
}

/// Starts the node's side, which runs until the network closes.
pub(super) fn start(links: &Links, groups: &Groups, disk: Option<Opened>) {
    let tasks = links.tasks();
    if let Some(disk) = &disk {
        tasks.spawn(settings::warn_of_other_settings(
            groups.clone(),
            disk.store.clone(),
            tasks.clone(),
        ));
    }
    #[cfg(unix)]
    server::serve(
        server::Control {
            network: *links.network_id(),
            local: links.local_id(),
            groups: groups.clone(),
            disk,
        },
        tasks,
    );
}

/// Runs what waits for the disk. The network's close waits for its end, so that nothing holds the
/// store when it is over.
async fn blocking<T: Send + 'static>(
    tasks: &Tasks,
    work: impl FnOnce() -> Result<T, Refused> + Send + 'static,
) -> Result<T, Refused> {
    let (done, result) = tokio::sync::oneshot::channel();
    let running = tokio::task::spawn_blocking(work);
    tasks.spawn_to_end(async move {
        // Whoever asked may have left.
        let _ = done.send(running.await);
    });
    match result.await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => Err(Refused::new(error)),
        Err(_) => Err(Refused::new("the program is ending")),
    }
}
