//! [`Links`]: a node's connections, as mosaik channels.
//!
//! A validator opens one channel for each lane to every other validator, and only sends on those.
//! A guest opens one channel to each validator, which carries both directions.

use {
    super::{Absence, Inbox, Lane, Peer, Wire, queue::Queue, reserve::Reserve},
    crate::{
        charter::Charter,
        limits::{MESSAGE_BYTES, SMALL_MESSAGE_BYTES},
        status::Rejected,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik::{
        Network, PeerId, UniqueId,
        channels::{AlreadyListening, Channel, ChannelError, Channels, ConnectError, Listener},
        network::LinkError,
    },
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
    tokio::task::JoinSet,
    tokio_util::sync::{CancellationToken, DropGuard},
};

const LANES: [Lane; 4] = [Lane::Votes, Lane::Certificates, Lane::Resolver, Lane::Data];
const MAX_GUESTS: usize = 1_024;
/// The clients and observers of one node.
const MAX_GUESTS_PER_NODE: usize = 16;
/// The dial goes on after this, but the next attempt can also use a link that the peer has opened
/// meanwhile, for example from a new address.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const MIN_REDIAL: Duration = Duration::from_millis(50);
const MAX_REDIAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Links {
    validators: BTreeMap<(usize, Lane), Arc<Queue>>,
    guests: Mutex<BTreeMap<u64, (PeerId, Arc<Queue>)>>,
}

/// `None` names the channel for guests.
fn channel_id(charter: &Charter, lane: Option<Lane>) -> UniqueId {
    charter
        .id()
        .derive([lane.map_or(u8::MAX, |lane| lane as u8)])
}

const fn max_bytes(lane: Lane) -> usize {
    match lane {
        Lane::Data => MESSAGE_BYTES,
        _ => SMALL_MESSAGE_BYTES,
    }
}

impl Links {
    /// Connects a client or an observer to every validator, for as long as `tasks` run. On a
    /// validator's own node, the other validators serve the guest.
    pub(crate) fn of_guest<F: Future<Output = ()> + Send + 'static>(
        network: &Network,
        charter: &Charter,
        tasks: &mut JoinSet<()>,
        deliver: impl Fn(usize, Bytes) -> F + Clone + Send + Sync + 'static,
    ) -> Arc<Self> {
        let mut validators = BTreeMap::new();
        for (index, peer) in charter.validators().iter().enumerate() {
            let (queue, deliver) = (Arc::<Queue>::default(), deliver.clone());
            validators.insert((index, Lane::Data), Arc::clone(&queue));
            let target = (*peer, channel_id(charter, None));
            let deliver = move |bytes| deliver(index, bytes);
            tasks.spawn(dial(network.channels().clone(), target, queue, deliver));
        }
        let guests = Mutex::default();
        Arc::new(Self { validators, guests })
    }

    /// Connects validator `own` to the others, and accepts guests, for as long as `tasks` run.
    pub(crate) fn of_validator(
        network: &Network,
        (charter, own): (&Charter, usize),
        tasks: &mut JoinSet<()>,
        (inbox, reserve): (&Inbox, &Reserve),
    ) -> Result<Arc<Self>, AlreadyListening> {
        let (channels, mut validators) = (network.channels(), BTreeMap::new());
        let guests = channels.listen(channel_id(charter, None))?;
        for lane in LANES {
            let id = channel_id(charter, Some(lane));
            let accepting =
                accept_validators(channels.listen(id)?, charter.clone(), lane, inbox.clone());
            tasks.spawn(accepting);
            for index in (0..charter.size()).filter(|index| *index != own) {
                let (queue, target) = (Arc::<Queue>::default(), (charter.validators()[index], id));
                validators.insert((index, lane), Arc::clone(&queue));
                tasks.spawn(dial(channels.clone(), target, queue, |_| async {}));
            }
        }
        let links = Arc::new(Self {
            validators,
            guests: Mutex::default(),
        });
        tasks.spawn(Arc::clone(&links).accept_guests(guests, inbox.clone(), reserve.clone()));
        Ok(links)
    }

    async fn accept_guests(
        self: Arc<Self>,
        mut listener: Listener,
        inbox: Inbox,
        reserve: Reserve,
    ) {
        let (mut tasks, mut count) = (JoinSet::new(), 0);
        while let Some(channel) = listener.accept().await {
            while tasks.try_join_next().is_some() {}
            let standing = reserve.standing(channel.peer());
            let (class, mut guests) = (standing.class(), self.guests.lock());
            let of_node = guests.values().filter(|(peer, _)| *peer == channel.peer());
            if guests.len() >= class.part_of(MAX_GUESTS) || of_node.count() >= MAX_GUESTS_PER_NODE {
                inbox.count(class.busy());
                continue;
            }
            count += 1;
            let (links, inbox, queue) = (Arc::clone(&self), inbox.clone(), Arc::<Queue>::default());
            guests.insert(count, (channel.peer(), Arc::clone(&queue)));
            tasks.spawn(async move {
                let deliver = |bytes| inbox.of_guest(count, standing.class(), bytes);
                let end = exchange(channel, &queue, SMALL_MESSAGE_BYTES, deliver).await;
                if matches!(end, ChannelError::TooLarge { .. }) {
                    inbox.count(Rejected::OversizedEnvelope);
                }
                links.guests.lock().remove(&count);
            });
        }
    }

    fn queue(&self, peer: Peer, lane: Lane) -> Option<Arc<Queue>> {
        match peer {
            Peer::Validator(index) => self.validators.get(&(index, lane)).cloned(),
            Peer::Guest(number) => Some(Arc::clone(&self.guests.lock().get(&number)?.1)),
        }
    }
}

impl Wire for Links {
    fn send(&self, to: Peer, lane: Lane, bytes: Bytes) {
        if let Some(queue) = self.queue(to, lane) {
            queue.push(bytes);
        }
    }

    fn has_room(&self, to: Peer) -> bool {
        self.queue(to, Lane::Data)
            .is_some_and(|queue| queue.has_room())
    }

    fn absence(&self, validator: usize) -> Option<Absence> {
        self.queue(Peer::Validator(validator), Lane::Data)?
            .absence()
    }
}

/// Reads one lane of every validator. A validator's new channel replaces its old one.
async fn accept_validators(mut listener: Listener, charter: Charter, lane: Lane, inbox: Inbox) {
    let (mut tasks, mut current) = (JoinSet::new(), BTreeMap::<usize, DropGuard>::new());
    while let Some(channel) = listener.accept().await {
        while tasks.try_join_next().is_some() {}
        let Some(from) = charter.index_of(&channel.peer()) else {
            continue;
        };
        let (inbox, replaced) = (inbox.clone(), CancellationToken::new());
        current.insert(from, replaced.clone().drop_guard());
        tasks.spawn(replaced.run_until_cancelled_owned(async move {
            let deliver = |bytes| inbox.of_validator(from, lane, bytes);
            let end = exchange(channel, &Queue::default(), max_bytes(lane), deliver).await;
            if matches!(end, ChannelError::TooLarge { .. }) {
                inbox.count(Rejected::MalformedMessage);
            }
        }));
    }
}

/// Keeps a channel open. Never returns.
async fn dial<F: Future<Output = ()>>(
    channels: Channels,
    (peer, id): (PeerId, UniqueId),
    queue: Arc<Queue>,
    deliver: impl Fn(Bytes) -> F,
) {
    queue.set_absent("not connected yet".to_owned());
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
                "it runs, but has not joined a group with this name, validators and signature"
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
