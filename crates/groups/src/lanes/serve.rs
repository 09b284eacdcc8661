//! Opens and accepts lanes: one-way streams that carry all group traffic between two nodes.

use {
    super::{
        reader::Reader,
        writer::{Flushes, LaneSender, Writer},
    },
    crate::Link,
    bytes::Bytes,
    iroh::EndpointAddr,
    mosaik_peers::{
        transport::links::{Incoming, LinkError, Links, Protocol, SendStream},
        util::level,
    },
    mosaik_primitives::{Digest, codec::Versioned},
    mosaik_state::cluster::Level,
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum LaneKind {
    /// Regular traffic of all groups.
    Main,
    /// Large transfers to members that are catching up, kept apart so as not to delay commits.
    Bulk,
}

impl LaneKind {
    /// Returns the send queue's capacity in bytes. It is twice what consensus may have in flight to
    /// one member, so that consensus stops sending before the queue has to drop frames.
    const fn queue_bytes(self) -> usize {
        match self {
            Self::Main => 24 << 20,
            Self::Bulk => 32 << 20,
        }
    }
}

/// The first message on a lane. The reply starts with a byte for the newest feature level that the
/// receiver supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) kind: LaneKind,
}

impl Versioned for Greeting {
    const VERSION: u16 = 1;
}

#[derive(Debug)]
pub(crate) struct OpenedLane {
    pub(crate) sender: LaneSender,
    pub(crate) writer: Writer,
    pub(crate) send: SendStream,
    pub(crate) link: Link,
}

pub(crate) async fn open(
    links: &Links,
    peer: EndpointAddr,
    kind: LaneKind,
    flushes: &Flushes,
) -> Result<OpenedLane, LinkError> {
    let greeting = Greeting { kind }
        .to_versioned()
        .map_err(|_| LinkError::Malformed)?;
    let opened = links
        .open(peer, Protocol::Groups, Digest::zero(), greeting)
        .await?;
    let level = Level::from(*opened.reply.first().ok_or(LinkError::Malformed)?);
    // The driver writes regular traffic to the stream itself. Bulk data is left to the lane's
    // writer task, because writing it would hold up the driver.
    let flushes = (kind == LaneKind::Main).then(|| flushes.clone());
    let (sender, writer) = LaneSender::new(kind.queue_bytes(), flushes);
    Ok(OpenedLane {
        sender: sender.with_level(level),
        writer,
        send: opened.send,
        link: Link::new(opened.link),
    })
}

/// Accepts a lane that a peer opened; `None` when the peer has gone.
pub(crate) async fn serve(incoming: Incoming) -> Option<(Reader, Link)> {
    let reply = Bytes::copy_from_slice(&[level::newest().into()]);
    let (mut send, recv, link) = incoming.accept(reply).await?;
    // Lanes are one-way, so close our half. This fails only if the peer is gone.
    let _ = send.finish();
    Some((Reader::new(recv), Link::new(link)))
}

mosaik_peers::util::pinned::shapes!("lane handshakes": Greeting);
