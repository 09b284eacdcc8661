//! The messages of a challenge.
//!
//! The challenger opens a sub-stream with an empty handshake, which the guest accepts at once. The
//! guest then sends its evidence, after a `u32` length. Other connections may share that evidence.

use {
    super::{QUOTE_TIMEOUT, Tdx, quotes::Quotes},
    bytes::Bytes,
    mosaik_attest::{Channel, tsm::Source},
    mosaik_peers::transport::{
        close::TooManyConnections,
        links::{Incoming, LinkUse, Links, Protocol, header::read_body},
    },
    std::{sync::Arc, time::Duration},
    tokio::time::timeout,
};

/// How long a challenger waits for a guest that is working. The guest may have to finish another
/// quote first.
const ANSWER_TIMEOUT: Duration = QUOTE_TIMEOUT.saturating_mul(2);

/// Challenges the remote end of `link`, and returns its unverified evidence.
pub(super) async fn ask(links: &Links, link: LinkUse) -> Option<Bytes> {
    let peer = link.peer();
    let exchange = async {
        let opened = links
            .open_over(link, Protocol::Attestation, Tdx::CLASS)
            .await;
        let mut opened = opened.map_err(|why| why.to_string())?;
        let evidence = read_body(&mut opened.recv, Channel::MAX_EVIDENCE);
        match timeout(ANSWER_TIMEOUT, evidence).await {
            Ok(evidence) => evidence.map_err(|why| why.to_string()),
            Err(_) => Err(format!("no quote within {ANSWER_TIMEOUT:?}")),
        }
    };
    let failed = |why: &String| {
        debug!(peer = %peer.fmt_short(), %why, "attestation challenge failed");
    };
    exchange.await.inspect_err(failed).ok()
}

/// Answers all challenges with quotes from `source`.
pub(in crate::tdx) fn answer(links: &Links, source: Arc<dyn Source>) {
    let quotes = Quotes::new(links, source);
    let max_wait = links.limits().handshake_timeout;
    links.serve(Protocol::Attestation, move |incoming| {
        respond(Arc::clone(&quotes), incoming, max_wait)
    });
}

async fn respond(quotes: Arc<Quotes>, incoming: Incoming, max_wait: Duration) {
    let Some(pending) = quotes.request_evidence(incoming.link()) else {
        return incoming.refuse(TooManyConnections).await;
    };
    let Some((mut send, _recv, _link)) = incoming.accept(Bytes::new()).await else {
        return;
    };
    // A sub-stream that ends without evidence tells the challenger to stop waiting.
    let Some(evidence) = pending.evidence().await else {
        return;
    };
    let message = [&(evidence.len() as u32).to_be_bytes()[..], &evidence].concat();
    // Ignore the error: a challenger that misses the answer asks again.
    drop(timeout(max_wait, send.write_chunk(message.into())).await);
}
