//! Opens and accepts lanes: one-way streams that carry all group traffic between two nodes.

use {
    super::{
        reader::Reader,
        writer::{Flushes, LaneSender, Writer},
    },
    crate::{
        groups::link::Link,
        transport::links::{Incoming, LinkError, Links, Protocol, SendStream},
    },
    bytes::Bytes,
    iroh::EndpointAddr,
    mosaik_primitives::{Digest, codec::Versioned},
    serde::{Deserialize, Serialize},
};

/// The revision of the group protocol that this node reads. Revision 1 added recovery, merging by
/// effect and upgraded queues. Revision 2 added salted fencing tokens and background digests.
/// Revision 3 added migrations, and requests for the leadership. Revision 4 added clusters. Revision 5 added
/// the shapes of commands, and revision 6 the second feature level.
pub(crate) const REVISION: u8 = 6;
/// Sent as the resource id in a stream's header to ask which protocol revision the peer supports.
/// Nodes of `bc0eff1` ignore the request and send an empty reply.
const ASK_REVISION: Digest = Digest::from_bytes([1; Digest::LEN]);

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

/// The first message on a lane.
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
        .open(peer, Protocol::Groups, ASK_REVISION, greeting)
        .await?;
    // The driver writes regular traffic to the stream itself. Bulk data is left to the lane's
    // writer task, because writing it would hold up the driver.
    let flushes = (kind == LaneKind::Main).then(|| flushes.clone());
    let (mut sender, writer) = LaneSender::new(kind.queue_bytes(), flushes);
    sender.set_revision(opened.reply.first().copied().unwrap_or(0));
    Ok(OpenedLane {
        sender,
        writer,
        send: opened.send,
        link: Link::new(opened.link),
    })
}

/// Accepts a lane that a peer opened; `None` when the peer has gone.
pub(crate) async fn serve(incoming: Incoming) -> Option<(Reader, Link)> {
    let reply: &[u8] = if incoming.resource == ASK_REVISION {
        &[REVISION]
    } else {
        &[]
    };
    let (mut send, recv, link) = incoming.accept(Bytes::from_static(reply)).await?;
    // Lanes are one-way, so close our half. This fails only if the peer is gone.
    let _ = send.finish();
    Some((Reader::new(recv), Link::new(link)))
}

crate::util::pinned::shapes!("lane handshakes": Greeting);
