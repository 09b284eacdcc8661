//! [`Watcher`]: asks every node for its report once a second.

use {super::Overview, crate::failure::Failure, clap::Args};

/// The arguments that choose which nodes to inspect.
#[derive(Debug, Args)]
pub(crate) struct SourceArgs {
    /// Only nodes of this network.
    #[arg(short, long, value_name = "NAME")]
    network: Option<String>,
}

impl SourceArgs {
    pub(crate) async fn watch(&self) -> Result<Watcher, Failure> {
        Ok(Watcher::local(self.network.as_deref()))
    }
}

pub(crate) struct Watcher(bool);

impl Watcher {
    /// Watches this user's nodes on this machine, in one network or in all.
    pub(crate) fn local(_network: Option<&str>) -> Self {
        Self(false)
    }

    /// Returns the next overview: the first within a second, then one every second. Cancel safe.
    pub(crate) async fn next(&mut self) -> Overview {
        if std::mem::replace(&mut self.0, true) {
            tokio::time::sleep(core::time::Duration::from_secs(1)).await;
        }
        Overview::default()
    }

    /// Leaves the network, if the watcher has joined it.
    pub(crate) async fn close(self) {}
}
