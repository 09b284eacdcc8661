//! Ordered, two-way messages between two nodes that know each other's id.

mod permit;

use {
    bytes::{Buf, BufMut, Bytes, BytesMut},
    iroh::EndpointAddr,
    mosaik_peers::{
        credentials::{Gate, Side, Terms},
        discovery::Discovery,
        primitives::UniqueId,
        transport::{
            close::{NotAllowed, StreamNotFound},
            links::{Incoming, LinkError, LinkUse, Links, Protocol, Reader, SendStream},
        },
        util::{PeerId, impl_debug},
    },
    parking_lot::Mutex,
    permit::{Permit, Rule},
    std::{collections::HashMap, sync::Arc},
    tokio::sync::mpsc,
};

/// Smaller messages are copied, so that one write carries many.
const COPY_BELOW_BYTES: usize = 4 << 10;

type Listeners = Mutex<HashMap<UniqueId, (Rule, mpsc::Sender<Channel>)>>;

/// Opens and accepts the channels of one node. See `Network::channels`.
#[derive(Clone)]
pub struct Channels {
    discovery: Discovery,
    listeners: Arc<Listeners>,
    terms: Terms,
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
    permit: Permit,
}

/// The receiving half of a [`Channel`].
#[derive(Debug)]
pub struct Receiver {
    reader: Reader,
    /// The length of the message that is being read.
    len: Option<usize>,
    _link: LinkUse,
    permit: Permit,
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
    /// This node or the peer lacks a grant. The text names the grant, and the command that gives
    /// it.
    #[error("not allowed: {0}")]
    NotAllowed(String),
    /// The peer could not be reached, or refused this node.
    #[error(transparent)]
    Link(LinkError),
}

/// Why a message could not be sent or received.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChannelError {
    /// The other half was dropped, the connection ended, or the peer has lost its grant.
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
    #[doc(hidden)]
    pub fn start(links: &Links, discovery: &Discovery) -> Self {
        let listeners = Arc::<Listeners>::default();
        let served = Arc::clone(&listeners);
        links.serve(Protocol::Channel, move |incoming| {
            let listener = served.lock().get(&incoming.resource).cloned();
            serve(incoming, listener)
        });
        Self {
            discovery: discovery.clone(),
            listeners,
            terms: Terms::default(),
        }
    }

    /// Returns a handle whose channels lead only to this service, which then needs no grant. Repeat
    /// the call for further services. A node without [credentials](mosaik_peers::credentials) then admits
    /// no peer.
    #[must_use]
    pub fn require_service(&self, name: &str) -> Self {
        let mut channels = self.clone();
        channels.terms.require_service(name);
        channels
    }

    /// Returns a handle whose channels demand no grant of the other side, for a protocol that
    /// checks its peers itself.
    #[must_use]
    pub fn without_grants(&self) -> Self {
        let mut channels = self.clone();
        channels.terms.is_exempt = true;
        channels
    }

    /// Accepts channels to `id` from the peers that the network admits. Under credentials, a peer
    /// needs the right `write`.
    pub fn listen(&self, id: impl Into<UniqueId>) -> Result<Listener, AlreadyListening> {
        let id = id.into();
        let mut listeners = self.listeners.lock();
        if listeners.contains_key(&id) {
            return Err(AlreadyListening(id));
        }
        let (sender, accepted) = mpsc::channel(1);
        listeners.insert(id, (self.rule(Side::Listener, id), sender));
        Ok(Listener {
            id,
            channels: self.clone(),
            accepted,
        })
    }

    /// Opens a channel to the listener `id` on `peer`. The peer need not be in the catalog, whose
    /// addresses are only added to the given ones. Under credentials, the peer needs the right
    /// `work`.
    pub async fn connect(
        &self,
        peer: impl Into<EndpointAddr>,
        id: impl Into<UniqueId>,
    ) -> Result<Channel, ConnectError> {
        self.open(peer.into(), id.into()).await
    }

    #[mosaik_macros::precompiled]
    async fn open(&self, mut peer: EndpointAddr, id: UniqueId) -> Result<Channel, ConnectError> {
        if let Some(known) = self.discovery.entry(&peer.id) {
            peer.addrs.extend(known.address().addrs.iter().cloned());
        }
        let (links, rule) = (self.discovery.links(), self.rule(Side::Opener, id));
        let opened = links.open(peer, Protocol::Channel, id, Bytes::new()).await;
        let opened = opened.map_err(|error| match error.refusal() {
            Some(StreamNotFound::REASON) => ConnectError::NotListening,
            code => code
                .and_then(|code| rule.gate.explain(code))
                .map_or(ConnectError::Link(error), ConnectError::NotAllowed),
        })?;
        // Check the peer only after connecting. If the catalog lacks its address, its entry cannot
        // be fetched earlier.
        let permit = rule.admit(opened.link.peer()).await;
        let permit = permit.map_err(|why| ConnectError::NotAllowed(why.to_string()))?;
        let reader = Reader::new(opened.recv);
        Ok(Channel::new(opened.send, reader, opened.link, permit))
    }

    fn rule(&self, side: Side, id: UniqueId) -> Rule {
        Rule::new(&self.discovery, self.terms.clone(), side, id)
    }
}

/// Admits an incoming channel and passes it to its listener. The link's limit on sub-streams bounds
/// the number of channels that wait here.
async fn serve(incoming: Incoming, listener: Option<(Rule, mpsc::Sender<Channel>)>) {
    let Some((rule, listener)) = listener else {
        return incoming.refuse(StreamNotFound::REASON).await;
    };
    let permit = match rule.admit(incoming.peer).await {
        Ok(permit) => permit,
        Err(why) => {
            let reason = Gate::code(&why).unwrap_or(NotAllowed::REASON);
            return incoming.refuse(reason).await;
        }
    };
    if let Some((send, recv, link)) = incoming.accept(Bytes::new()).await {
        let channel = Channel::new(send, Reader::new(recv), link, permit);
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
    fn new(stream: SendStream, reader: Reader, link: LinkUse, permit: Permit) -> Self {
        let receiver = Receiver {
            reader,
            len: None,
            _link: link.clone(),
            permit: permit.clone(),
        };
        let stream = Some(stream);
        Self {
            sender: Sender {
                stream,
                link,
                permit,
            },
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
        let written = self
            .permit
            .run_while_valid(stream.write_all_chunks(&mut chunks))
            .await;
        written.and_then(Result::ok).ok_or(ChannelError::Closed)?;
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
            let len = self.take(size_of::<u32>()).await?.get_u32();
            *self.len.insert(len as usize)
        };
        if len > max_bytes {
            let max = max_bytes;
            return Err(ChannelError::TooLarge { len, max });
        }
        let message = self.take(len).await?;
        self.len = None;
        Ok(message)
    }

    async fn take(&mut self, len: usize) -> Result<Bytes, ChannelError> {
        let taken = self.permit.run_while_valid(self.reader.take(len)).await;
        taken.and_then(Result::ok).ok_or(ChannelError::Closed)
    }
}

impl_debug! { Channels {} }

impl_debug! { Listener(.id) }
