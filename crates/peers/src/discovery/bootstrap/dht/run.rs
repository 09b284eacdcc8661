//! [`Driver`]: performs the I/O that the [`Machine`] requests.

use {
    super::{
        machine::{Input, Machine, Output, Request},
        record::Record,
        status::DhtStatus,
        table::{Dht, Table},
    },
    crate::{peer::version::date, util::PeerId},
    futures::{
        FutureExt, StreamExt,
        future::BoxFuture,
        stream::{BoxStream, FuturesUnordered},
    },
    iroh::EndpointAddr,
    mosaik_primitives::time::{Instant, UnixMillis},
    std::{collections::VecDeque, sync::Arc, time::Duration},
    tokio::{sync::watch, time},
};

/// The DHT client is stopped if it will not be needed within this time, because even an
/// idle client generates network traffic.
const MAX_IDLE: Duration = Duration::from_secs(40);
/// The DHT client is replaced when it reaches this age, because a long-running client may
/// start acting as a DHT server for others.
const MAX_CLIENT_AGE: Duration = Duration::from_mins(10);
/// Maximum number of peers from the DHT to contact at once. Their catalogs list the other peers.
const MAX_CONTACTS: usize = 3;
/// How often the wall clock is compared with the monotonic clock, to detect a system suspend.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(20);

/// Executes the DHT requests of the bootstrap state machine, [`Machine`], and feeds it the results.
pub(super) struct Driver<D> {
    pub(super) machine: Machine,
    pub(super) dht: D,
    /// Yields this node's address, initially and on every change.
    pub(super) addresses: BoxStream<'static, EndpointAddr>,
    /// Yields the number of known peers, initially and on every change.
    pub(super) known: BoxStream<'static, usize>,
    /// Starts contacting a peer in the background. Returns `false` if there is no need to.
    pub(super) meet: Box<dyn Fn(EndpointAddr) -> bool + Send>,
    pub(super) wall: Box<dyn Fn() -> UnixMillis + Send>,
    /// The instant that the state machine in `machine` sees as time zero.
    pub(super) origin: time::Instant,
    pub(super) status: Arc<watch::Sender<DhtStatus>>,
}

struct Client<T>(Arc<T>, time::Instant);

type Work = FuturesUnordered<BoxFuture<'static, Input>>;

impl<D: Dht> Driver<D> {
    /// Runs until the `addresses` or `known` stream ends, as on shutdown.
    pub(super) async fn run(mut self) {
        let mut client: Option<Client<D::Table>> = None;
        let mut work = Work::new();
        let mut outputs = VecDeque::new();
        let mut next = Input::Tick;
        loop {
            self.feed(next, &mut outputs);
            while let Some(output) = outputs.pop_front() {
                let request = match output {
                    Output::Meet(records) => {
                        let met = self.meet_some(records);
                        self.feed(Input::Met(met), &mut outputs);
                        continue;
                    }
                    Output::Ask(request) => request,
                };
                let table = connected(&self.dht, &self.status, &mut client).await;
                if let Some(table) = table {
                    work.push(execute(table, request).boxed());
                } else {
                    outputs.clear();
                    work.clear();
                    self.feed(Input::Unreachable, &mut outputs);
                }
            }
            let due = self.origin + Duration::from_nanos(self.machine.next_deadline().as_nanos());
            if work.is_empty() && due > time::Instant::now() + MAX_IDLE {
                disconnect(&mut client).await;
            }
            next = tokio::select! {
                Some(done) = work.next() => done,
                address = self.addresses.next() => match address {
                    Some(address) => Input::Address(address),
                    None => break,
                },
                known = self.known.next() => match known {
                    Some(known) => Input::Known(known),
                    None => break,
                },
                () = time::sleep_until(due.min(time::Instant::now() + CLOCK_CHECK_INTERVAL)) => Input::Tick,
            };
        }
    }

    /// Contacts up to `MAX_CONTACTS` new peers. Returns the peers contacted or skipped as known.
    fn meet_some(&self, records: Vec<Record>) -> Vec<PeerId> {
        self.status.send_modify(|status| {
            for record in &records {
                status.found(record);
            }
        });
        let (mut met, mut begun) = (Vec::new(), 0);
        for Record { address, .. } in records {
            met.push(address.id);
            begun += usize::from((self.meet)(address));
            if begun == MAX_CONTACTS {
                break;
            }
        }
        met
    }

    fn feed(&mut self, input: Input, outputs: &mut VecDeque<Output>) {
        let now = Instant::ZERO + self.origin.elapsed();
        let wall = (self.wall)();
        let has_looked = matches!(input, Input::Announced(..));
        let has_published = matches!(input, Input::Published(true));
        self.machine.handle(now, wall, input, outputs);
        let machine = &self.machine;
        self.status.send_if_modified(|status| {
            let changed =
                has_looked || has_published || status.has_address != machine.has_address();
            status.has_address = machine.has_address();
            if has_looked {
                status.looked_at = Some(date(wall.0));
                status.announced = machine.announced_count();
            }
            if has_published {
                status.published_at = Some(date(wall.0));
            }
            changed
        });
    }
}

async fn connected<D: Dht>(
    dht: &D,
    status: &watch::Sender<DhtStatus>,
    client: &mut Option<Client<D::Table>>,
) -> Option<Arc<D::Table>> {
    if client
        .as_ref()
        .is_some_and(|client| client.1.elapsed() > MAX_CLIENT_AGE)
    {
        disconnect(client).await;
    }
    if let Some(Client(table, _)) = client {
        return Some(Arc::clone(table));
    }
    let opened = dht.connect().await;
    let problem = opened.as_ref().err().map(ToString::to_string);
    if let Some(problem) = &problem {
        debug!(%problem, "the DHT cannot be used");
    }
    status.send_if_modified(|status| {
        let changed = status.problem != problem;
        status.problem = problem;
        changed
    });
    let table = Arc::new(opened.ok()?);
    *client = Some(Client(Arc::clone(&table), time::Instant::now()));
    Some(table)
}

async fn disconnect<T: Table>(client: &mut Option<Client<T>>) {
    if let Some(Client(table, _)) = client.take() {
        table.close().await;
    }
}

async fn execute(table: Arc<impl Table>, request: Request) -> Input {
    match request {
        Request::Lookup(epoch, info_hash) => Input::Announced(epoch, table.peers(info_hash).await),
        Request::Read(id, slot) => Input::Read(id, table.get(&slot).await),
        Request::Publish {
            slot,
            value,
            info_hash,
            number,
        } => {
            // Write the record before announcing it. The announcement reveals the slot's number, so
            // an attacker could otherwise fill the slot first.
            let published =
                table.put(&slot, &value).await && table.announce(info_hash, number).await;
            Input::Published(published)
        }
    }
}
