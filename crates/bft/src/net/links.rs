//! [`Links`]: a node's connections, as mosaik channels.
//!
//! A replica opens a channel for data to each validator, and a client one for guests. Between
//! validators, each also opens a channel for each of the engine's lanes. Nodes learn of a change at
//! different times, so the receiver decides whether a replica is a validator or a guest.

use {
    super::{
        Absence, Inbox, Lane, Peer, Wire,
        queue::{self, Queue},
        reserve::Reserve,
    },
    crate::{
        charter::Charter,
        limits::{MESSAGE_BYTES, SMALL_MESSAGE_BYTES},
        status::Rejected,
    },
    bytes::Bytes,
    core::time::Duration,
    futures::{FutureExt, future::BoxFuture},
    mosaik::{
        GroupId, Network, PeerId, UniqueId,
        channels::{AlreadyListening, Channel, ChannelError, Channels, ConnectError, Listener},
        network::LinkError,
    },
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::{runtime::Handle, task::JoinSet},
    tokio_util::sync::{CancellationToken, DropGuard},
};

const LANES: [Lane; 4] = [Lane::Votes, Lane::Certificates, Lane::Resolver, Lane::Data];
const MAX_GUESTS: usize = 1_024;
/// The clients and observers of one node.
const MAX_GUESTS_PER_NODE: usize = 16;
/// The guests' queues are added up whenever this much more has been put in them.
const RECOUNT_BYTES: usize = 4 << 20;
/// The dial goes on after this, but the next attempt can also use a link that the peer has opened
/// meanwhile, for example from a new address.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const NOT_YET: &str = "not connected yet";
const MIN_REDIAL: Duration = Duration::from_millis(50);
const MAX_REDIAL: Duration = Duration::from_secs(1);

/// Takes the messages that come back on the channels that this node has opened.
pub(crate) type Deliver = Arc<dyn Fn(PeerId, Bytes) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    /// A replica that cannot become a validator.
    Observer,
    /// A replica that accepts channels.
    Server,
}

/// Dropping this closes the channels that it has opened.
pub(crate) struct Links {
    channels: Channels,
    group: GroupId,
    own: PeerId,
    role: Role,
    deliver: Deliver,
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    validators: BTreeSet<PeerId>,
    opened: BTreeMap<(PeerId, Lane), Link>,
    /// A validator's new channel replaces its old one.
    accepted: BTreeMap<(PeerId, Lane), Link>,
    guests: BTreeMap<u64, Guest>,
    last_guest: u64,
    /// What was sent to guests since their queues were last added up.
    uncounted_bytes: usize,
}

/// Dropping this ends the channel's task.
struct Link {
    queue: Arc<Queue>,
    _stop: DropGuard,
}

struct Guest {
    peer: PeerId,
    is_replica: bool,
    link: Link,
}

impl Link {
    /// Returns the link, and a task that runs for as long as the link lives.
    fn new<F: Future>(task: impl FnOnce(Arc<Queue>) -> F) -> (Self, impl Future<Output = ()>) {
        let (queue, stop) = (Arc::<Queue>::default(), CancellationToken::new());
        let task = stop
            .clone()
            .run_until_cancelled_owned(task(Arc::clone(&queue)));
        let link = Self {
            queue,
            _stop: stop.drop_guard(),
        };
        (link, task.map(drop))
    }
}

/// The charter names the validators and their rules for clients, so no other authority's grants apply.
fn channels(network: &Network) -> Channels {
    network.channels().without_grants()
}

/// `None` names the channel for clients.
fn channel_id(group: GroupId, lane: Option<Lane>) -> UniqueId {
    group.derive([lane.map_or(u8::MAX, |lane| lane as u8)])
}

const fn max_bytes(lane: Lane) -> usize {
    match lane {
        Lane::Data => MESSAGE_BYTES,
        _ => SMALL_MESSAGE_BYTES,
    }
}

impl Links {
    /// Connects to the charter's validators. On a validator's own node, the others serve a client.
    pub(crate) fn new(
        network: &Network,
        charter: &Charter,
        role: Role,
        deliver: Deliver,
    ) -> Arc<Self> {
        let links = Self {
            channels: channels(network),
            group: charter.id(),
            own: network.local().id(),
            role,
            deliver,
            runtime: Handle::current(),
            state: Mutex::default(),
        };
        links.set_peers(&charter.validators().iter().copied().collect());
        Arc::new(links)
    }

    /// Claims the group's channels on this node. [`Links::serve`] takes the result.
    pub(crate) fn listen(
        network: &Network,
        charter: &Charter,
    ) -> Result<Vec<(Option<Lane>, Listener)>, AlreadyListening> {
        let listen = |lane| {
            Ok((
                lane,
                channels(network).listen(channel_id(charter.id(), lane))?,
            ))
        };
        LANES
            .map(Some)
            .into_iter()
            .chain([None])
            .map(listen)
            .collect()
    }

    /// Accepts the channels of one listener, until the network closes.
    pub(crate) async fn serve(
        self: Arc<Self>,
        (lane, mut listener): (Option<Lane>, Listener),
        inbox: Inbox,
        reserve: Reserve,
    ) {
        let mut tasks = JoinSet::new();
        while let Some(channel) = listener.accept().await {
            while tasks.try_join_next().is_some() {}
            let (peer, inbox, mut state) = (channel.peer(), inbox.clone(), self.state.lock());
            if let Some(lane) = lane.filter(|_| state.validators.contains(&peer)) {
                let (link, task) = Link::new(move |queue| async move {
                    let deliver = |bytes| inbox.of_validator(peer, lane, bytes);
                    let end = exchange(channel, &queue, max_bytes(lane), deliver).await;
                    queue.set_absent(end.to_string());
                    if matches!(end, ChannelError::TooLarge { .. }) {
                        inbox.count(Rejected::MalformedMessage);
                    }
                });
                state.accepted.insert((peer, lane), link);
                tasks.spawn(task);
                continue;
            }
            drop(state);
            if lane.is_none_or(|lane| lane == Lane::Data) {
                let task = self.admit(channel, lane.is_some(), inbox, &reserve);
                tasks.extend(task);
            }
        }
    }

    /// Returns the task that serves a guest, if there is room.
    fn admit(
        self: &Arc<Self>,
        channel: Channel,
        is_replica: bool,
        inbox: Inbox,
        reserve: &Reserve,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let (peer, standing) = (channel.peer(), reserve.standing(channel.peer()));
        let (class, links, mut state) = (standing.class(), Arc::clone(self), self.state.lock());
        // A validator's program sends its reports as a client, and needs no ticket for that.
        let is_validator = state.validators.contains(&peer);
        let of_node = state.guests.values().filter(|guest| guest.peer == peer);
        if state.guests.len() >= class.part_of(MAX_GUESTS) && !is_validator
            || of_node.count() >= MAX_GUESTS_PER_NODE
        {
            inbox.count(class.busy());
            return None;
        }
        state.last_guest += 1;
        let number = state.last_guest;
        let (link, task) = Link::new(move |queue| async move {
            let deliver = |bytes| inbox.of_guest(number, standing.class(), bytes);
            let end = exchange(channel, &queue, SMALL_MESSAGE_BYTES, deliver).await;
            if matches!(end, ChannelError::TooLarge { .. }) {
                inbox.count(Rejected::OversizedEnvelope);
            }
            links.state.lock().guests.remove(&number);
        });
        state.guests.insert(
            number,
            Guest {
                peer,
                is_replica,
                link,
            },
        );
        Some(task)
    }

    /// Keeps the guests' queues within their common limit.
    fn count_for_guests(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.uncounted_bytes += queue::ENTRY_BYTES + bytes;
        if state.uncounted_bytes >= RECOUNT_BYTES {
            state.uncounted_bytes = 0;
            let guests = state.guests.iter();
            for number in queue::surplus(guests.map(|(number, it)| (*number, &*it.link.queue))) {
                state.guests.remove(&number);
            }
        }
    }

    fn queue(&self, peer: Peer, lane: Lane) -> Option<Arc<Queue>> {
        let state = self.state.lock();
        let link = match peer {
            Peer::Guest(number) => &state.guests.get(&number)?.link,
            Peer::Validator(peer) => {
                let opened = state.opened.get(&(peer, lane))?;
                // A node without a data directory accepts no channel, and must still hear that it
                // has been voted in.
                let is_needed = |_: &&Link| lane == Lane::Data && opened.queue.absence().is_some();
                state
                    .accepted
                    .get(&(peer, lane))
                    .filter(is_needed)
                    .unwrap_or(opened)
            }
        };
        Some(Arc::clone(&link.queue))
    }
}

impl Wire for Links {
    fn send(&self, to: Peer, lane: Lane, bytes: Bytes) {
        if matches!(to, Peer::Guest(_)) {
            self.count_for_guests(bytes.len());
        }
        if let Some(queue) = self.queue(to, lane) {
            queue.push(bytes);
        }
    }

    fn has_room(&self, to: Peer) -> bool {
        self.queue(to, Lane::Data)
            .is_some_and(|queue| queue.has_room())
    }

    fn absence(&self, validator: &PeerId) -> Option<Absence> {
        match self.state.lock().opened.get(&(*validator, Lane::Data)) {
            Some(link) => link.queue.absence(),
            None => Some(Absence(NOT_YET.to_owned())),
        }
    }

    fn set_peers(&self, validators: &BTreeSet<PeerId>) {
        let is_validator = self.role == Role::Server && validators.contains(&self.own);
        let lanes = if is_validator {
            &LANES[..]
        } else {
            &[Lane::Data]
        };
        let mut state = self.state.lock();
        state.validators.clone_from(validators);
        state
            .accepted
            .retain(|(peer, _), _| validators.contains(peer));
        (state.opened).retain(|(peer, lane), _| validators.contains(peer) && lanes.contains(lane));
        // Such a guest connects again, and is then taken for a validator.
        (state.guests).retain(|_, it| !it.is_replica || !validators.contains(&it.peer));
        for &peer in validators.iter().filter(|peer| **peer != self.own) {
            for &lane in lanes {
                state.opened.entry((peer, lane)).or_insert_with(|| {
                    let id = channel_id(self.group, (self.role != Role::Client).then_some(lane));
                    let (channels, deliver) = (self.channels.clone(), Arc::clone(&self.deliver));
                    let deliver = move |bytes| deliver(peer, bytes);
                    let (link, task) =
                        Link::new(move |queue| dial(channels, (peer, id), queue, deliver));
                    link.queue.set_absent(NOT_YET.to_owned());
                    self.runtime.spawn(task);
                    link
                });
            }
        }
    }
}

/// Keeps a channel open. Never returns.
async fn dial<F: Future<Output = ()>>(
    channels: Channels,
    (peer, id): (PeerId, UniqueId),
    queue: Arc<Queue>,
    deliver: impl Fn(Bytes) -> F,
) {
    let mut pause = MIN_REDIAL;
    loop {
        let started = tokio::time::Instant::now();
        let opening = tokio::time::timeout(OPEN_TIMEOUT, channels.connect(peer, id));
        let reason = match opening
            .await
            .unwrap_or(Err(ConnectError::Link(LinkError::Timeout)))
        {
            Ok(channel) => {
                queue.set_connected();
                exchange(channel, &queue, MESSAGE_BYTES, &deliver)
                    .await
                    .to_string()
            }
            Err(ConnectError::NotListening) => {
                "it runs, but has no data directory, or has not joined a group with this charter"
                    .to_owned()
            }
            Err(error) => error.to_string(),
        };
        queue.set_absent(reason);
        if started.elapsed() > MAX_REDIAL {
            pause = MIN_REDIAL;
        }
        tokio::time::sleep(pause).await;
        pause = MAX_REDIAL.min(pause * 2);
    }
}

/// Sends the queue's messages and delivers the peer's, until either direction ends.
async fn exchange<F: Future<Output = ()>>(
    channel: Channel,
    queue: &Queue,
    max_bytes: usize,
    deliver: impl Fn(Bytes) -> F,
) -> ChannelError {
    let (mut sender, mut receiver) = channel.split();
    let sending = async {
        loop {
            if let Err(end) = sender.send(queue.take().await).await {
                return end;
            }
        }
    };
    let receiving = async {
        loop {
            match receiver.recv(max_bytes).await {
                Ok(message) if message.len() <= SMALL_MESSAGE_BYTES => deliver(message).await,
                Ok(message) => {
                    deliver(message).await;
                    // Parsing a block takes milliseconds, and tokio's budget counts only messages.
                    tokio::task::yield_now().await;
                }
                Err(end) => return end,
            }
        }
    };
    tokio::select! {
        end = sending => end,
        end = receiving => end,
    }
}
