//! Ordered, two-way messages between two nodes that know each other's id.
//!
//! Channels are for protocols that choose their own peers, such as a consensus engine. A channel
//! is authenticated and encrypted, and has flow control of its own. Nothing is advertised, retried
//! or acknowledged: a channel ends with its connection, and messages under way are then lost. Most
//! programs need [`streams`](crate::streams) or [`functions`](crate::functions) instead.
//!
//! ```no_run
//! # async fn example(server: mosaik::Network, client: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
//! let mut listener = server.channels().listen("echo")?;
//! let channel = client.channels().connect(server.local().id(), "echo").await?;
//! let (mut sender, _) = channel.split();
//! sender.send(["hello".into()]).await?;
//!
//! if let Some(channel) = listener.accept().await {
//!     let (_, mut receiver) = channel.split();
//!     assert_eq!(receiver.recv(1024).await?, "hello");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! On the wire, each message follows its length, a big-endian `u32`.

use {
    crate::{
        discovery::Discovery,
        primitives::UniqueId,
        transport::{
            close::StreamNotFound,
            links::{Incoming, LinkError, LinkUse, Links, Protocol, Reader, SendStream},
        },
        util::{PeerId, impl_debug},
    },
    bytes::{Buf, BufMut, Bytes, BytesMut},
    iroh::EndpointAddr,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::sync::mpsc,
};

/// Smaller messages are copied, so that one write carries many.
const COPY_BELOW_BYTES: usize = 4 << 10;

type Listeners = Mutex<HashMap<UniqueId, mpsc::Sender<Channel>>>;

/// Opens and accepts the channels of one node. See [`Network::channels`](crate::Network::channels).
#[derive(Clone)]
pub struct Channels {
    discovery: Discovery,
    listeners: Arc<Listeners>,
}

/// Accepts the channels that peers open to one id. Dropping the listener frees the id.
pub struct Listener {
    id: UniqueId,
    channels: Channels,
    accepted: mpsc::Receiver<Channel>,
}

/// An open channel.
#[derive(Debug)]
pub struct Channel {
    sender: Sender,
    receiver: Receiver,
}

/// The sending half of a [`Channel`].
#[derive(Debug)]
pub struct Sender {
    /// `None` during a write, and after one that failed or was cancelled.
    stream: Option<SendStream>,
    link: LinkUse,
}

/// The receiving half of a [`Channel`].
#[derive(Debug)]
pub struct Receiver {
    reader: Reader,
    /// The length of the message that is being read.
    len: Option<usize>,
    _link: LinkUse,
}

/// The node already has a [`Listener`] with this id.
#[derive(Clone, Debug, thiserror::Error)]
#[error("this node already listens on channel {0}")]
#[non_exhaustive]
pub struct AlreadyListening(pub UniqueId);

/// Why a channel could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The peer runs, but has no listener with this id.
    #[error("the peer does not listen on this channel")]
    NotListening,
    /// The peer could not be reached, or refused this node.
    #[error(transparent)]
    Link(LinkError),
}

/// Why a message could not be sent or received.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChannelError {
    /// The other half was dropped, or the connection ended.
    #[error("the channel is closed")]
    Closed,
    /// The message was not sent or read, because it exceeds the limit.
    #[error("a message of {len} bytes exceeds the limit of {max}")]
    TooLarge {
        /// The message's length in bytes.
        len: usize,
        /// The limit in bytes.
        max: usize,
    },
}

impl ChannelError {
    /// Returns whether the messages were sent, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Closed => None,
            Self::TooLarge { .. } => Some(false),
        }
    }
}

impl Channels {
    pub(crate) fn start(links: &Links, discovery: &Discovery) -> Self {
        let listeners = Arc::<Listeners>::default();
        let served = Arc::clone(&listeners);
        links.serve(Protocol::Channel, move |incoming| {
            let listener = served.lock().get(&incoming.resource).cloned();
            serve(incoming, listener)
        });
        Self {
            discovery: discovery.clone(),
            listeners,
        }
    }

    /// Accepts channels to `id` from every peer that the network admits.
    pub fn listen(&self, id: impl Into<UniqueId>) -> Result<Listener, AlreadyListening> {
        let id = id.into();
        let mut listeners = self.listeners.lock();
        if listeners.contains_key(&id) {
            return Err(AlreadyListening(id));
        }
        let (sender, accepted) = mpsc::channel(1);
        listeners.insert(id, sender);
        Ok(Listener {
            id,
            channels: self.clone(),
            accepted,
        })
    }

    /// Opens a channel to the listener `id` on `peer`. The peer need not be in the catalog, whose
    /// addresses are only added to the given ones.
    pub async fn connect(
        &self,
        peer: impl Into<EndpointAddr>,
        id: impl Into<UniqueId>,
    ) -> Result<Channel, ConnectError> {
        let mut peer = peer.into();
        if let Some(known) = self.discovery.entry(&peer.id) {
            peer.addrs.extend(known.address().addrs.iter().cloned());
        }
        let links = self.discovery.links();
        let opening = links.open(peer, Protocol::Channel, id.into(), Bytes::new());
        match opening.await {
            Ok(opened) => {
                let reader = Reader::new(opened.recv);
                Ok(Channel::new(opened.send, reader, opened.link))
            }
            Err(error) if error.refusal() == Some(StreamNotFound::REASON) => {
                Err(ConnectError::NotListening)
            }
            Err(error) => Err(ConnectError::Link(error)),
        }
    }
}

/// The link's limit on sub-streams bounds the channels that wait for their listener.
async fn serve(incoming: Incoming, listener: Option<mpsc::Sender<Channel>>) {
    let Some(listener) = listener else {
        return incoming.refuse(StreamNotFound::REASON).await;
    };
    if let Some((send, recv, link)) = incoming.accept(Bytes::new()).await {
        let channel = Channel::new(send, Reader::new(recv), link);
        // If the listener is gone, dropping the channel tells the peer.
        let _ = listener.send(channel).await;
    }
}

impl Listener {
    /// Returns the next channel, or `None` once the network has closed. Cancel safe.
    #[mosaik_macros::precompiled]
    pub async fn accept(&mut self) -> Option<Channel> {
        tokio::select! {
            biased;
            () = self.channels.discovery.tasks().cancelled() => None,
            channel = self.accepted.recv() => channel,
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.channels.listeners.lock().remove(&self.id);
    }
}

impl Channel {
    fn new(stream: SendStream, reader: Reader, link: LinkUse) -> Self {
        let receiver = Receiver {
            reader,
            len: None,
            _link: link.clone(),
        };
        let stream = Some(stream);
        Self {
            sender: Sender { stream, link },
            receiver,
        }
    }

    /// Returns the authenticated id of the other node.
    pub fn peer(&self) -> PeerId {
        self.sender.link.peer()
    }

    /// Returns the two halves, which can be used from different tasks.
    pub fn split(self) -> (Sender, Receiver) {
        (self.sender, self.receiver)
    }
}

impl Sender {
    /// Sends `messages` in order. Waits while the peer does not read.
    ///
    /// # Cancel safety
    /// Cancelling closes this half. The peer receives some of the messages, and no part of one.
    pub async fn send(
        &mut self,
        messages: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), ChannelError> {
        let (mut chunks, mut small) = (Vec::new(), BytesMut::new());
        for message in messages {
            let (len, max) = (message.len(), u32::MAX as usize);
            small.put_u32(u32::try_from(len).or(Err(ChannelError::TooLarge { len, max }))?);
            if len < COPY_BELOW_BYTES {
                small.put_slice(&message);
            } else {
                chunks.extend([small.split().freeze(), message]);
            }
        }
        chunks.extend((!small.is_empty()).then(|| small.freeze()));
        let mut stream = self.stream.take().ok_or(ChannelError::Closed)?;
        let written = stream.write_all_chunks(&mut chunks).await;
        written.or(Err(ChannelError::Closed))?;
        self.stream = Some(stream);
        Ok(())
    }
}

impl Receiver {
    /// Returns the next message. One of more than `max_bytes` stays unread. Cancel safe.
    pub async fn recv(&mut self, max_bytes: usize) -> Result<Bytes, ChannelError> {
        let len = if let Some(len) = self.len {
            len
        } else {
            let prefix = self.reader.take(size_of::<u32>()).await;
            let len = prefix.or(Err(ChannelError::Closed))?.get_u32();
            *self.len.insert(len as usize)
        };
        if len > max_bytes {
            let max = max_bytes;
            return Err(ChannelError::TooLarge { len, max });
        }
        let message = self.reader.take(len).await.or(Err(ChannelError::Closed))?;
        self.len = None;
        Ok(message)
    }
}

impl_debug! { Channels {} }

impl core::fmt::Debug for Listener {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("Listener").field(&self.id).finish()
    }
}
