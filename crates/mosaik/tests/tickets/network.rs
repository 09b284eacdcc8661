//! A node that requires a ticket for everything, and peers that require none.

use {
    crate::support::{
        groups::{Counter, join_with, late, quick, together},
        isolated, knowing, lossless_producer, network_id, node_knowing, producer_with, start_node,
        succeeds, until, within,
    },
    futures::{FutureExt, SinkExt, StreamExt},
    mosaik::{
        Group, Network, UniqueId,
        collections::{CollectionConfig, Error, SetReader, SetWriter},
        discovery::PeerEntry,
        functions::{CallError, Caller, FunctionDef, Handler},
        streams::{Consumer, Producer, consumer::ConsumerEvent},
        tickets::{
            ChronoDuration, EdDsaSigningKey, Expiration, InvalidTicket, Jwt, JwtTicketBuilder,
            Leeway, Revocation, Revocations, Revoked, TicketClass, TicketValidator,
        },
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicU32, Ordering},
        },
        time::{Duration, Instant},
    },
    testkit::seconds,
    tokio::task::JoinHandle,
};

/// A function that never returns.
const HOLD: FunctionDef<u8, u8> = FunctionDef::with_function_id(mosaik::id!("hold"));

/// Validates JSON Web Tokens, or panics while it is broken.
#[derive(Clone)]
struct Office {
    key: EdDsaSigningKey,
    revoked: Revocations,
    is_broken: Arc<AtomicBool>,
}

impl Office {
    fn new() -> Self {
        Self {
            key: EdDsaSigningKey::random(),
            revoked: Revocations::new(),
            is_broken: Arc::default(),
        }
    }

    fn jwt(&self) -> Jwt {
        let end = ChronoDuration::zero();
        let start = ChronoDuration::minutes(1);
        Jwt::with_key(self.key.verifying_key())
            .with_revocations(self.revoked.clone())
            .with_leeway(Leeway { start, end })
    }

    fn issue(&self, node: &Network, token: &str, lifetime: Duration) {
        let tickets = JwtTicketBuilder::new(self.key.clone()).token_id(token);
        let tickets = tickets.expires_in(ChronoDuration::from_std(lifetime).unwrap());
        let ticket = tickets.build(&node.local().id());
        node.discovery().replace_ticket(ticket);
    }

    fn revoke(&self, token: &str) {
        let revocation = Revocation::of(Revoked::Token(token.into()));
        assert!(self.revoked.add(revocation));
    }
}

impl TicketValidator for Office {
    fn class(&self) -> TicketClass {
        Jwt::CLASS
    }

    fn signature(&self) -> UniqueId {
        "office".into()
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        assert!(!self.is_broken.load(Ordering::Acquire), "out of order");
        TicketValidator::validate(&self.jwt(), ticket, peer)
    }
}

/// A node that offers and uses a stream, a function and a group, none of which requires a ticket.
struct Party {
    producer: Producer<u32>,
    consumer: Consumer<u32>,
    caller: Caller<u8, u8>,
    _handler: Handler<u8, u8>,
    /// The number of calls that this node is running.
    running: Arc<()>,
    group: Group<Counter>,
    node: Network,
}

impl Party {
    fn new(node: Network, is_first: bool) -> Self {
        let running = Arc::new(());
        let counted = Arc::downgrade(&running);
        let hold = move |_, _| {
            let counted = counted.upgrade();
            async move {
                std::future::pending::<()>().await;
                drop(counted);
                Ok(0)
            }
        };
        Self {
            producer: lossless_producer(&node),
            consumer: node.streams().consume(),
            caller: node.functions().caller_of(HOLD).build(),
            _handler: node.functions().handler_of(HOLD).serve(hold).unwrap(),
            running,
            group: join_with(&node, if is_first { quick() } else { late() }),
            node,
        }
    }

    fn call(&self) -> JoinHandle<Result<u8, CallError<()>>> {
        let caller = self.caller.clone();
        tokio::spawn(async move { caller.call_with_timeout(0, seconds(600)).await })
    }

    /// Returns whether `other` consumes, produces, calls and replicates here.
    fn shares(&self, other: &Self) -> [bool; 4] {
        [
            self.producer.consumers().count() > 0,
            self.consumer.producers().any(|one| one.is_connected()),
            Arc::strong_count(&self.running) > 1,
            self.group.bonds().contains_peer(&other.node.local().id()),
        ]
    }
}

struct Pair {
    guard: Party,
    visitor: Party,
    set: SetWriter<u32>,
    replica: SetReader<u32>,
    written: AtomicU32,
}

impl Pair {
    async fn new(validator: impl TicketValidator) -> Self {
        let guard = start_node(isolated(network_id()).require_ticket(validator)).await;
        let visitor = node_knowing(*guard.network_id(), &guard).await;
        Self::of(guard, visitor)
    }

    fn of(guard: Network, visitor: Network) -> Self {
        let config = |consensus| CollectionConfig::default().with_consensus(consensus);
        Self {
            set: SetWriter::writer_with_config(&guard, "set", config(quick())),
            replica: SetReader::reader_with_config(&visitor, "set", config(late())),
            guard: Party::new(guard, true),
            visitor: Party::new(visitor, false),
            written: AtomicU32::new(0),
        }
    }

    fn shared(&self) -> [[bool; 4]; 2] {
        let (guard, visitor) = (&self.guard, &self.visitor);
        [guard.shares(visitor), visitor.shares(guard)]
    }

    fn is_listed(&self) -> bool {
        let catalog = self.guard.node.discovery().catalog();
        catalog.get(&self.visitor.node.local().id()).is_some()
    }

    /// Writes to the set, and returns whether the visitor gets the write within `timeout`.
    async fn replicates(&self, timeout: Duration) -> bool {
        within("a set", self.set.when().online()).await;
        let number = self.written.fetch_add(1, Ordering::Relaxed);
        let version = succeeds("a write", self.set.insert(number)).await;
        let reached = self.replica.when().reaches(version);
        tokio::time::timeout(timeout, reached).await.is_ok()
    }

    /// Waits until the two nodes share everything, including a running call in each direction.
    async fn admitted(&self, why: &str) {
        until(why, || self.is_listed()).await;
        let mut calls = [self.guard.call(), self.visitor.call()];
        until(why, || {
            for (call, party) in calls.iter_mut().zip([&self.guard, &self.visitor]) {
                if call.is_finished() {
                    *call = party.call();
                }
            }
            self.shared() == [[true; 4]; 2]
        })
        .await;
        assert!(self.replicates(seconds(60)).await, "{why}");
    }

    /// Asserts that everything between the two nodes ends within 5 s, and stays ended.
    async fn expelled(&self, why: &str) {
        let since = Instant::now();
        while self.shared() != [[false; 4]; 2] || self.is_listed() {
            assert!(since.elapsed() < seconds(5), "{why}: {:?}", self.shared());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(!self.replicates(Duration::from_millis(300)).await, "{why}");
        assert_eq!(self.shared(), [[false; 4]; 2], "{why}");
    }
}

const HOUR: Duration = Duration::from_hours(1);

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_everything_ends_within_5_s_of_losing_the_ticket_and_resumes_with_a_new_one() {
    let case = async |why: &str| {
        let office = Office::new();
        let pair = match why {
            "broken validator" => Pair::new(office.clone()).await,
            _ => Pair::new(office.jwt()).await,
        };
        let (guard, visitor) = (&pair.guard.node, &pair.visitor.node);
        office.issue(visitor, "first", HOUR);
        pair.admitted(why).await;
        match why {
            "revoked" => office.revoke("first"),
            "removed" => visitor.discovery().remove_tickets_of(Jwt::CLASS),
            "expired" => {
                office.issue(visitor, "short", seconds(2));
                tokio::time::sleep(seconds(2)).await;
            }
            "revoked outside the catalog" => {
                assert!(guard.discovery().remove(visitor.local().id()));
                office.revoke("first");
            }
            _ => office.is_broken.store(true, Ordering::Release),
        }
        pair.expelled(why).await;
        office.is_broken.store(false, Ordering::Release);
        office.issue(visitor, "second", HOUR);
        let since = Instant::now();
        pair.admitted(why).await;
        println!("{why}: admitted again after {:?}", since.elapsed());
    };
    let ways = [
        "revoked",
        "removed",
        "expired",
        "revoked outside the catalog",
        "broken validator",
    ];
    futures::future::join_all(ways.map(|why| case(why).boxed_local())).await;
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_without_a_ticket_gets_nothing_even_if_the_program_lists_it() {
    let id = network_id();
    let guard = start_node(isolated(id).require_ticket(Office::new().jwt())).await;
    let pair = Pair::of(guard, start_node(isolated(id)).await);
    let (guard, visitor) = (&pair.guard, &pair.visitor);
    let mut events = [guard.consumer.events(), visitor.consumer.events()];
    // Meet only now: a refused visitor gets no later entries, and earlier events are not replayed.
    visitor
        .node
        .discovery()
        .dial(guard.node.local().addr())
        .await;
    // An inserted entry bypasses discovery's check, so the guard contacts the visitor too.
    assert!(guard.node.discovery().insert(visitor.node.discovery().me()));
    for events in &mut events {
        let event = within("a refusal", events.next()).await;
        let Some(ConsumerEvent::Refused { reason, .. }) = event else {
            panic!("{event:?}");
        };
        assert_eq!(&reason.reason[..], b"NotAllowed");
    }
    for party in [guard, visitor] {
        let error = party.caller.call_with_timeout(0, seconds(2)).await;
        let error = error.unwrap_err();
        assert_eq!(error.has_run(), Some(false), "{error}");
    }
    assert!(!pair.replicates(Duration::from_millis(300)).await);
    assert_eq!(pair.shared(), [[false; 4]; 2]);
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_interrupts_nothing_and_an_expelled_consumer_holds_up_nobody() {
    let (office, id) = (Office::new(), network_id());
    let a = start_node(isolated(id).require_ticket(office.jwt())).await;
    let mut producer = producer_with::<u32>(&a, |builder| {
        let builder = builder.disconnect_lagging(false).with_buffer_size(4);
        builder.with_resume_window(HOUR)
    });
    let [stays, goes] = [node_knowing(id, &a).await, node_knowing(id, &a).await];
    office.issue(&stays, "old", HOUR);
    office.issue(&goes, "old", HOUR);
    let mut consumer = stays.streams().consume::<u32>();
    let _expelled = goes.streams().consume::<u32>();
    within("both", producer.when().subscribed().minimum_of(2)).await;
    let id = stays.local().id();
    let channel = producer.consumers().find(|one| *one.consumer_id() == id);
    office.issue(&stays, "new", HOUR);
    let renewed = stays.discovery().me().update_version();
    until("the renewal is known", || {
        let catalog = a.discovery().catalog();
        let entry = catalog.get(&id);
        entry.is_some_and(|entry| entry.update_version() >= renewed)
    })
    .await;
    office.revoke("old");
    until("one is left", || producer.consumers().count() == 1).await;
    for item in 0..100 {
        succeeds("send", producer.send(item)).await;
        assert_eq!(within("item", consumer.recv()).await, Some(item));
    }
    assert!(channel.unwrap().disconnected().now_or_never().is_none());
}

/// The founder of two voters may continue alone, so without this check it would keep writing.
// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_own_ticket_has_lapsed_writes_nothing_until_it_has_a_new_one() {
    let office = Office::new();
    let node = start_node(isolated(network_id()).require_ticket(office.jwt())).await;
    let config = CollectionConfig::default().with_consensus(quick());
    let set = SetWriter::<u32>::writer_with_config(&node, "set", config);
    within("online", set.when().online()).await;
    for is_revoked in [true, false] {
        let lifetime = if is_revoked { HOUR } else { seconds(1) };
        office.issue(&node, &format!("lapses {is_revoked}"), lifetime);
        if is_revoked {
            office.revoke("lapses true");
        }
        let refused = async {
            loop {
                match set.insert(1).await {
                    Ok(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                    Err(error) => return error,
                }
            }
        };
        let error = within("a refusal", refused).await;
        assert!(matches!(error, Error::NotAllowed(_)), "{error}");
        office.issue(&node, "valid", HOUR);
        succeeds("a write", set.insert(2)).await;
    }
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stall_names_a_missing_ticket_before_any_other_remedy() {
    let (office, id) = (Office::new(), network_id());
    let a = start_node(isolated(id).require_ticket(office.jwt())).await;
    let builder = || knowing(id, a.local().addr()).require_ticket(office.jwt());
    let nodes = [start_node(builder()).await, start_node(builder()).await];
    let nodes = [&a, &nodes[0], &nodes[1]];
    let groups = nodes.map(|node| {
        office.issue(node, "valid", HOUR);
        join_with(node, together(3))
    });
    for group in &groups {
        within("three voters", group.when().resilient(1)).await;
    }
    a.discovery().remove_tickets_of(Jwt::CLASS);
    let stall = within("a stall", groups[0].when().stalled()).await;
    let start = "the group cannot continue: this node has no valid ticket";
    assert!(
        stall.lacks_ticket && stall.to_string().starts_with(start),
        "{stall}"
    );
}

// Guarantees: T1
#[tokio::test]
async fn a_revocation_ends_the_subscriptions_of_a_peer_that_has_left_the_catalog() {
    let office = Office::new();
    let guard = start_node(isolated(network_id())).await;
    let visitor = node_knowing(*guard.network_id(), &guard).await;
    office.issue(&visitor, "first", Duration::from_hours(1));
    let streams = guard.streams();
    let consumer = streams
        .consumer::<u8>()
        .require_ticket(office.jwt())
        .build();
    let producer = streams
        .producer::<u16>()
        .require_ticket(office.jwt())
        .build()
        .unwrap();
    let _others = (
        visitor.streams().produce::<u8>(),
        visitor.streams().consume::<u16>(),
    );
    within("the consumer subscribes", consumer.when().subscribed()).await;
    within("the visitor subscribes", producer.when().subscribed()).await;
    guard.discovery().remove(visitor.local().id());
    office.revoke("first");
    until("both subscriptions end", || {
        guard.discovery().remove(visitor.local().id());
        consumer.producers().count() + producer.consumers().count() == 0
    })
    .await;
}
