//! [`Driver`]: carries out what the [`Machine`] wants.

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

/// A client that has nothing to do for longer than this ends: it would go on answering and asking.
const IDLE: Duration = Duration::from_secs(40);
/// Clients that are older may start to serve others.
const AGE: Duration = Duration::from_mins(10);
/// Peers that are met at one time. They know the others.
const MEETS: usize = 3;
/// Between two looks at the clocks, by which sleep is noticed.
const CLOCKS: Duration = Duration::from_secs(20);

/// What connects the machine with this node.
pub(super) struct Driver<D> {
    pub(super) machine: Machine,
    pub(super) dht: D,
    /// Where the node can be reached, now and whenever that changes.
    pub(super) addresses: BoxStream<'static, EndpointAddr>,
    /// How many others it knows, now and whenever that changes.
    pub(super) known: BoxStream<'static, usize>,
    /// Introduces it to a peer, in the background. Says whether there was a reason to.
    pub(super) meet: Box<dyn Fn(EndpointAddr) -> bool + Send>,
    /// The wall clock.
    pub(super) wall: Box<dyn Fn() -> UnixMillis + Send>,
    /// The machine's clock began then.
    pub(super) origin: time::Instant,
    pub(super) status: Arc<watch::Sender<DhtStatus>>,
}

/// A client and when it started.
struct Client<T>(Arc<T>, time::Instant);

/// Work that ends with something to tell the machine.
type Work = FuturesUnordered<BoxFuture<'static, Input>>;

impl<D: Dht> Driver<D> {
    /// Runs until the node's addresses or peers are told no more, as when its network closes.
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

    /// Introduces this node to the first peers that it does not know. Answers whose turn it was.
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

/// The client that there is, or else a new one.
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
            // In this order: whoever learns of the slot finds it taken.
            let published = table.put(&slot, &value).await && table.announce(place, number).await;
            Input::Published(published)
        }
    }
}
