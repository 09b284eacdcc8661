//! Tests peer discovery against a simulated DHT, with attackers and a virtual clock.

use {
    super::{
        keys::{Epoch, InfoHash, Keys, Slot, SlotId},
        machine::{Identity, Input, Machine},
        record::Record,
        run::Driver,
        status::DhtStatus,
        table::{Dht, Table, Unreachable},
    },
    crate::util::{NetworkId, PeerId},
    futures::{StreamExt, future, stream},
    iroh::{EndpointAddr, SecretKey},
    mosaik_primitives::{
        Digest,
        prng::Prng,
        time::{Instant, UnixMillis},
    },
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        net::{Ipv4Addr, SocketAddrV4},
        sync::Arc,
        time::Duration,
    },
    tokio::{sync::watch, task::JoinHandle, time},
};

const NETWORK: &str = "weather";
const LATENCY: Duration = Duration::from_millis(700);
/// Time within which nodes that start together must converge.
const LIMIT: Duration = Duration::from_secs(10);
/// How many addresses the simulated DHT stores per info hash, and how many it returns.
const MAX_STORED: usize = 500;
const MAX_RETURNED: usize = 100;
const START: UnixMillis = UnixMillis(1_800_003_600_000);

struct World {
    state: Mutex<State>,
    origin: time::Instant,
}

struct State {
    prng: Prng,
    is_down: bool,
    /// The DHT's records. None can be replaced, as all writers use the maximum sequence number.
    slots: BTreeMap<Digest, Vec<u8>>,
    announcements: BTreeMap<InfoHash, VecDeque<SocketAddrV4>>,
    requests: usize,
    /// The running nodes, grouped by partition.
    parts: Vec<BTreeSet<PeerId>>,
    known: BTreeMap<PeerId, watch::Sender<usize>>,
}

/// One user's connection to the DHT.
#[derive(Clone)]
struct User(Arc<World>, Ipv4Addr);

impl Dht for User {
    type Table = Self;

    async fn connect(&self) -> Result<Self, Unreachable> {
        time::sleep(LATENCY).await;
        if self.0.state.lock().is_down {
            return Err(Unreachable::Silent);
        }
        Ok(self.clone())
    }
}

impl Table for User {
    async fn put(&self, slot: &Slot, value: &[u8]) -> bool {
        time::sleep(LATENCY).await;
        assert!(value.len() <= 1_000);
        let mut state = self.0.state.lock();
        state.requests += 1;
        let slot = state.slots.entry(slot.signing);
        slot.or_insert_with(|| value.to_vec());
        true
    }

    async fn get(&self, slot: &Slot) -> Vec<Vec<u8>> {
        time::sleep(LATENCY).await;
        let mut state = self.0.state.lock();
        state.requests += 1;
        state
            .slots
            .get(&slot.signing)
            .cloned()
            .into_iter()
            .collect()
    }

    async fn announce(&self, info_hash: InfoHash, port: u16) -> bool {
        time::sleep(LATENCY).await;
        let mut state = self.0.state.lock();
        state.requests += 1;
        let announced = state.announcements.entry(info_hash).or_default();
        announced.push_back(SocketAddrV4::new(self.1, port));
        if announced.len() > MAX_STORED {
            announced.pop_front();
        }
        true
    }

    async fn peers(&self, info_hash: InfoHash) -> Vec<SocketAddrV4> {
        time::sleep(LATENCY).await;
        let mut state = self.0.state.lock();
        state.requests += 1;
        let all = state
            .announcements
            .get(&info_hash)
            .cloned()
            .unwrap_or_default();
        let mut all: Vec<_> = all.into();
        let mut returned = Vec::new();
        while returned.len() < MAX_RETURNED && !all.is_empty() {
            returned.push(all.swap_remove(state.prng.below(all.len())));
        }
        returned
    }

    async fn close(&self) {}
}

/// A simulated node, which stops when dropped.
struct Node {
    world: Arc<World>,
    id: PeerId,
    task: JoinHandle<()>,
}

impl World {
    fn new() -> Arc<Self> {
        let state = State {
            prng: Prng::new(1),
            is_down: false,
            slots: BTreeMap::new(),
            announcements: BTreeMap::new(),
            requests: 0,
            parts: Vec::new(),
            known: BTreeMap::new(),
        };
        Arc::new(Self {
            state: Mutex::new(state),
            origin: time::Instant::now(),
        })
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(START.0 + self.origin.elapsed().as_millis() as u64)
    }

    fn meet(&self, one: PeerId, other: PeerId) -> bool {
        let mut state = self.state.lock();
        let part_of = |state: &State, id| state.parts.iter().position(|part| part.contains(&id));
        let (Some(first), Some(second)) = (part_of(&state, one), part_of(&state, other)) else {
            // One of the nodes has stopped. Still report that a connection was attempted.
            return true;
        };
        if first != second {
            let joined = state.parts[first.max(second)].clone();
            state.parts.remove(first.max(second));
            state.parts[first.min(second)].extend(joined);
            state.notify();
        }
        first != second
    }

    fn start(self: &Arc<Self>, n: u16) -> Node {
        let mut seed = [7; 32];
        seed[..2].copy_from_slice(&n.to_le_bytes());
        let secret = SecretKey::from_bytes(&seed);
        let id = secret.public();
        let [high, low] = n.to_be_bytes();
        let ip = Ipv4Addr::new(20, 0, high, low);
        let network = NetworkId::from(NETWORK);
        let identity = Identity {
            network,
            secret,
            keys: Keys::new(&network, None),
            publishes: true,
            private: false,
        };
        let (known, mut changes) = watch::channel(0);
        changes.mark_changed();
        {
            let mut state = self.state.lock();
            state.parts.push(BTreeSet::from([id]));
            state.known.insert(id, known);
        }
        let address = EndpointAddr::new(id).with_ip_addr((ip, 1).into());
        let known = stream::unfold(changes, |mut changes| async move {
            changes.changed().await.ok()?;
            let known = *changes.borrow_and_update();
            Some((known, changes))
        });
        let (world, clock) = (Arc::clone(self), Arc::clone(self));
        let driver = Driver {
            machine: Machine::new(Instant::ZERO, identity, u64::from(n)),
            dht: User(Arc::clone(self), ip),
            addresses: stream::once(future::ready(address))
                .chain(stream::pending())
                .boxed(),
            known: known.boxed(),
            meet: Box::new(move |address| world.meet(id, address.id)),
            wall: Box::new(move || clock.wall()),
            origin: time::Instant::now(),
            status: Arc::new(watch::Sender::new(DhtStatus::default())),
        };
        Node {
            world: Arc::clone(self),
            id,
            task: tokio::spawn(driver.run()),
        }
    }

    /// Waits until all nodes know each other, and returns the elapsed time.
    async fn converged(&self, limit: Duration) -> Duration {
        let started = time::Instant::now();
        while self.state.lock().parts.len() > 1 {
            let parts = self.state.lock().parts.len();
            assert!(started.elapsed() < limit, "{parts} parts after {limit:?}");
            time::sleep(Duration::from_millis(100)).await;
        }
        started.elapsed()
    }
}

impl State {
    fn notify(&self) {
        for part in &self.parts {
            for id in part {
                self.known[id].send_replace(part.len() - 1);
            }
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
        let mut state = self.world.state.lock();
        for part in &mut state.parts {
            part.remove(&self.id);
        }
        state.parts.retain(|part| !part.is_empty());
        state.known.remove(&self.id);
        state.notify();
    }
}

// Guarantees: D1
#[tokio::test(start_paused = true)]
async fn nodes_converge_by_name_and_again_after_churn() {
    for count in [2, 10, 35, 200] {
        let world = World::new();
        let mut nodes: Vec<Node> = (0..count).map(|n| world.start(n)).collect();
        let first = world.converged(LIMIT).await;
        nodes.truncate(1);
        nodes.extend((1..count).map(|n| world.start(1_000 + n)));
        let again = world.converged(LIMIT).await;
        println!("{count} nodes: {first:?}, and after all but one were replaced {again:?}");
    }
}

/// An attacker with the network's name and many addresses. Announces slots that hold garbage,
/// replayed records or fake peers, and tries to overwrite honest slots.
async fn attacker(world: Arc<World>) {
    let network = NetworkId::from(NETWORK);
    let keys = Keys::new(&network, None);
    let mut prng = Prng::new(99);
    loop {
        let epoch = Epoch::at(world.wall());
        let info_hash = keys.info_hash(epoch);
        let [a, b, ..] = prng.next().to_le_bytes();
        let me = User(Arc::clone(&world), Ipv4Addr::new(30, 0, a % 8, b));
        let slot = |number| SlotId { epoch, number };
        let honest = me.peers(info_hash).await;
        for _ in 0..20 {
            let number = 1_025 + prng.below(60_000) as u16;
            let copied = honest.get(prng.below(honest.len().max(1)));
            let value = match (prng.below(3), copied) {
                (0, Some(copied)) => me.get(&keys.slot(slot(copied.port()))).await.concat(),
                (1, _) => {
                    let nobody = SecretKey::from_bytes(Digest::from_u64(prng.next()).as_bytes());
                    let address = EndpointAddr::new(nobody.public());
                    let record = Record {
                        address: address.with_ip_addr(([30, 0, 0, 1], 1).into()),
                        issued: world.wall(),
                    };
                    record.seal(&keys, slot(number), &network, &nobody)
                }
                _ => vec![0xff; 900],
            };
            let mut state = world.state.lock();
            state
                .slots
                .entry(keys.slot(slot(number)).signing)
                .or_insert(value);
            let announced = state.announcements.entry(info_hash).or_default();
            announced.push_back(SocketAddrV4::new(me.1, number));
            if announced.len() > MAX_STORED {
                announced.pop_front();
            }
        }
        for address in honest {
            me.put(&keys.slot(slot(address.port())), b"mine").await;
        }
    }
}

// Guarantees: D1
#[tokio::test(start_paused = true)]
async fn slot_flooding_does_not_prevent_convergence() {
    let world = World::new();
    let attacker = tokio::spawn(attacker(Arc::clone(&world)));
    time::sleep(Duration::from_mins(20)).await;
    let mut nodes: Vec<Node> = (0..10).map(|n| world.start(n)).collect();
    let first = world.converged(Duration::from_mins(30)).await;
    nodes.truncate(1);
    nodes.extend((1..10).map(|n| world.start(1_000 + n)));
    let again = world.converged(Duration::from_mins(30)).await;
    println!("after {first:?}, and after all but one were replaced {again:?}");
    attacker.abort();
}

#[tokio::test(start_paused = true)]
async fn partitions_merge_through_the_dht_with_few_requests() {
    let world = World::new();
    world.state.lock().is_down = true;
    let nodes: Vec<Node> = (0..100).map(|n| world.start(n)).collect();
    // Form two separate partitions.
    for half in nodes.chunks(50) {
        for node in half {
            world.meet(half[0].id, node.id);
        }
    }
    time::sleep(Duration::from_hours(1)).await;
    assert_eq!(world.state.lock().parts.len(), 2);
    world.state.lock().is_down = false;
    let joined = world.converged(Duration::from_mins(30)).await;
    time::sleep(Duration::from_hours(1)).await;
    world.state.lock().requests = 0;
    time::sleep(Duration::from_hours(10)).await;
    let requests = world.state.lock().requests / 10;
    println!("joined after {joined:?}; {requests} questions an hour");
    // Allow twice the expected requests per hour. About 8 nodes each read up to 12 records
    // 12 times an hour, and about 32 nodes each publish up to 3 times an hour.
    assert!(requests < 12 * 8 * 14 * 2 + 3 * 32 * 2 * 2, "{requests}");
}

#[test]
fn waking_from_sleep_triggers_lookup_and_publish() {
    let network = NetworkId::from(NETWORK);
    let secret = SecretKey::from_bytes(&[1; 32]);
    let address = EndpointAddr::new(secret.public()).with_ip_addr(([20, 0, 0, 1], 1).into());
    let identity = Identity {
        network,
        secret,
        keys: Keys::new(&network, None),
        publishes: true,
        private: false,
    };
    let mut machine = Machine::new(Instant::ZERO, identity, 1);
    let mut out = VecDeque::new();
    let mut now = Instant::ZERO;
    let wall = |now: Instant, slept_ms| UnixMillis(START.0 + now.as_millis() + slept_ms);
    machine.handle(now, wall(now, 0), Input::Known(20), &mut out);
    machine.handle(now, wall(now, 0), Input::Address(address), &mut out);
    assert_eq!(out.len(), 2, "expected a lookup and a publish: {out:?}");
    for _ in 0..10 {
        let unreachable = Input::Unreachable;
        machine.handle(now, wall(now, 0), unreachable, &mut out);
        now = machine.next_deadline();
        machine.handle(now, wall(now, 0), Input::Tick, &mut out);
    }
    machine.handle(now, wall(now, 0), Input::Unreachable, &mut out);
    let usual = machine.next_deadline() - now;
    assert!(usual > Duration::from_secs(30), "{usual:?}");
    now += Duration::from_secs(1);
    machine.handle(now, wall(now, 3_600_000), Input::Tick, &mut out);
    assert!(machine.next_deadline() - now <= Duration::from_secs(1));
}
