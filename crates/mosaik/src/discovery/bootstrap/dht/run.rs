//! [`Driver`]: performs the I/O that the [`Machine`] requests.

use {
    super::{
        machine::{Input, Machine, Output, Question},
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

/// A client is stopped if it would idle longer than this, to avoid its background traffic.
const IDLE: Duration = Duration::from_secs(40);
/// Maximum client age. An older client may switch to server mode.
const AGE: Duration = Duration::from_mins(10);
/// Peers contacted at once. Catalog sync finds the rest.
const MEETS: usize = 3;
/// Interval for comparing the clocks to detect a suspend.
const CLOCKS: Duration = Duration::from_secs(20);

/// What connects the machine with this node.
pub(super) struct Driver<D> {
    pub(super) machine: Machine,
    pub(super) dht: D,
    /// Where the node can be reached, now and whenever that changes.
    pub(super) addresses: BoxStream<'static, EndpointAddr>,
    /// How many others it knows, now and whenever that changes.
    pub(super) known: BoxStream<'static, usize>,
    /// Contacts a peer in the background. Returns whether an attempt was needed.
    pub(super) meet: Box<dyn Fn(EndpointAddr) -> bool + Send>,
    /// The wall clock.
    pub(super) wall: Box<dyn Fn() -> UnixMillis + Send>,
    /// The zero point of the machine's clock.
    pub(super) origin: time::Instant,
    pub(super) status: Arc<watch::Sender<DhtStatus>>,
}

/// A client and when it started.
struct Client<T>(Arc<T>, time::Instant);

/// Pending DHT requests.
type Work = FuturesUnordered<BoxFuture<'static, Input>>;

impl<D: Dht> Driver<D> {
    /// Runs until the `addresses` or `known` stream ends, as on shutdown.
    pub(super) async fn run(mut self) {
        let mut client: Option<Client<D::Table>> = None;
        let mut work = Work::new();
        let mut wanted = VecDeque::new();
        let mut next = Input::Tick;
        loop {
            self.tell(next, &mut wanted);
            while let Some(output) = wanted.pop_front() {
                let question = match output {
                    Output::Meet(records) => {
                        let met = self.meet_some(records);
                        self.tell(Input::Met(met), &mut wanted);
                        continue;
                    }
                    Output::Ask(question) => question,
                };
                let table = connected(&self.dht, &self.status, &mut client).await;
                if let Some(table) = table {
                    work.push(ask(table, question).boxed());
                } else {
                    wanted.clear();
                    work.clear();
                    self.tell(Input::Unreachable, &mut wanted);
                }
            }
            let due = self.origin + Duration::from_nanos(self.machine.next_deadline().as_nanos());
            if work.is_empty() && due > time::Instant::now() + IDLE {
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
                () = time::sleep_until(due.min(time::Instant::now() + CLOCKS)) => Input::Tick,
            };
        }
    }

    /// Contacts the first few unknown peers, and returns the ids that were handled.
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
            if begun == MEETS {
                break;
            }
        }
        met
    }

    fn tell(&mut self, input: Input, wanted: &mut VecDeque<Output>) {
        let now = Instant::ZERO + self.origin.elapsed();
        let wall = (self.wall)();
        let has_looked = matches!(input, Input::Announced(..));
        let has_published = matches!(input, Input::Published(true));
        self.machine.handle(now, wall, input, wanted);
        let machine = &self.machine;
        self.status.send_if_modified(|status| {
            let is_news =
                has_looked || has_published || status.has_address != machine.has_address();
            status.has_address = machine.has_address();
            if has_looked {
                status.looked_at = Some(date(wall.0));
                status.announced = machine.announced_count();
            }
            if has_published {
                status.published_at = Some(date(wall.0));
            }
            is_news
        });
    }
}

/// Returns the current client, starting one if necessary.
async fn connected<D: Dht>(
    dht: &D,
    status: &watch::Sender<DhtStatus>,
    client: &mut Option<Client<D::Table>>,
) -> Option<Arc<D::Table>> {
    if client
        .as_ref()
        .is_some_and(|client| client.1.elapsed() > AGE)
    {
        disconnect(client).await;
    }
    if let Some(Client(table, _)) = client {
        return Some(Arc::clone(table));
    }
    let opened = dht.connect().await;
    let problem = opened.as_ref().err().map(ToString::to_string);
    if let Some(problem) = &problem {
        tracing::debug!(%problem, "the DHT cannot be used");
    }
    status.send_if_modified(|status| {
        let is_news = status.problem != problem;
        status.problem = problem;
        is_news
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

async fn ask(table: Arc<impl Table>, question: Question) -> Input {
    match question {
        Question::Look(epoch, place) => Input::Announced(epoch, table.peers(place).await),
        Question::Read(id, slot) => Input::Read(id, table.get(&slot).await),
        Question::Publish {
            slot,
            value,
            place,
            number,
        } => {
            // Write before announcing, so that an attacker cannot claim the slot first.
            let published = table.put(&slot, &value).await && table.announce(place, number).await;
            Input::Published(published)
        }
    }
}
