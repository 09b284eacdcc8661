//! Adds to the messages of waits and timeouts how far the command's node looks for peers.

use {
    crate::session::{PROGRESS_DELAY, say},
    core::sync::atomic::{AtomicBool, Ordering},
    mosaik::{Network, StreamId},
    std::sync::OnceLock,
};

static REACH: OnceLock<String> = OnceLock::new();
static HAS_FOUND_PEER: AtomicBool = AtomicBool::new(false);

/// Notes the node's reach, which is still needed after the node has closed.
pub(crate) fn follow(network: &Network) {
    REACH.get_or_init(|| network.discovery().reach());
    let mut catalog = network.discovery().catalog_watch();
    tokio::spawn(async move {
        let found = catalog
            .wait_for(|known| known.peers().next().is_some())
            .await;
        HAS_FOUND_PEER.fetch_or(found.is_ok(), Ordering::Relaxed);
    });
}

/// Returns `message` and the reach, unless the library has already put that in.
pub(crate) fn explain(message: &str) -> String {
    match REACH.get() {
        Some(reach) if !message.contains(reach) => format!("{message}; {reach}"),
        _ => message.to_owned(),
    }
}

/// Says how far the node looks if it has found no peer after a moment, for a command that can wait indefinitely. Never resolves.
pub(crate) async fn explain_solitude() {
    tokio::time::sleep(PROGRESS_DELAY).await;
    if is_alone() {
        say!("{}", explain("no other node was found yet"));
    }
    core::future::pending::<()>().await;
}

/// Like [`explain_solitude`], and also if no peer has been seen to produce `stream`.
pub(crate) async fn explain_missing_publisher(network: &Network, stream: StreamId) {
    let mut catalog = network.discovery().catalog_watch();
    let found =
        catalog.wait_for(|known| known.peers().any(|peer| peer.streams().contains(&stream)));
    if tokio::time::timeout(PROGRESS_DELAY, found).await.is_err() {
        let missing = if is_alone() {
            "other node"
        } else {
            "publisher"
        };
        say!("{}", explain(&format!("no {missing} was found yet")));
    }
    core::future::pending::<()>().await;
}

/// Returns whether the node has never found a peer.
pub(crate) fn is_alone() -> bool {
    !HAS_FOUND_PEER.load(Ordering::Relaxed)
}
