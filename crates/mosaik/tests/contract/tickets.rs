//! Pins the public API of `mosaik::tickets`, and tests validators and predicates that panic.

use {
    crate::support::{
        groups::{Counter, quick, sum, together},
        network_id, node, node_knowing, within,
    },
    chrono::{DateTime, Utc},
    futures::{SinkExt, StreamExt},
    mosaik::{
        Bytes, Group, GroupKey, Network, Tag, UniqueId,
        discovery::PeerEntry,
        streams::consumer::ConsumerEvent,
        tickets::{
            ChronoDuration, Duration, Expiration, InvalidTicket, Ticket, TicketClass,
            TicketValidator,
        },
    },
    serde::{Serialize, de::DeserializeOwned},
    std::{
        error::Error,
        fmt::{Debug, Display},
        hash::Hash,
        sync::Arc,
    },
};

const CLASS: TicketClass = UniqueId::from_u8(9);

/// A validator that accepts one ticket and panics on any other.
#[derive(Clone)]
struct Touchy(&'static str);

impl TicketValidator for Touchy {
    fn class(&self) -> TicketClass {
        CLASS
    }

    fn signature(&self) -> UniqueId {
        UniqueId::from(self.0)
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        assert_eq!(ticket, self.0.as_bytes(), "a ticket that nobody expected");
        Ok(Expiration::Never)
    }
}

fn ticket(data: &'static str) -> Ticket {
    Ticket::new(CLASS, data.into())
}

#[test]
fn tickets_and_expirations_are_plain_values() {
    implements!(Ticket: Clone + Debug + Display + Eq + Hash + Ord + Serialize + DeserializeOwned);
    implements!(Expiration: Clone + Copy + Debug + Eq + Ord + Serialize + DeserializeOwned);
    implements!(InvalidTicket: Clone + Copy + Debug + Display + Error);
    const NEVER: Expiration = Expiration::never();
    const EMPTY: Ticket = Ticket::new(CLASS, Bytes::new());
    let empty = EMPTY;
    let (class, data, id): (TicketClass, &[u8], UniqueId) = (empty.class, empty.data(), empty.id());
    assert_eq!((class, data), (CLASS, &[][..]));
    assert_ne!(id, ticket("data").id());
    let hour: Duration = ChronoDuration::hours(1);
    let left: Option<Duration> = Expiration::after(hour).remaining();
    assert!(left.is_some_and(|left| left <= hour) && NEVER.remaining().is_none());
    let ends = [
        Expiration::already_expired(),
        Expiration::in_1h(),
        Expiration::in_n_hours(2),
        Expiration::in_3h(),
        Expiration::in_6h(),
        Expiration::in_24h(),
        NEVER,
    ];
    assert!(ends.is_sorted() && ends[0].is_expired() && !ends[1].is_expired());
    let Expiration::At(moment) = ends[0] else {
        panic!("it has an end");
    };
    let _: DateTime<Utc> = moment;
}

#[test]
fn validators_work_behind_pointers_and_derive_group_keys() {
    implements!(Arc<dyn TicketValidator>: TicketValidator);
    implements!(Box<Touchy>: TicketValidator);
    let validator = Touchy("good");
    let shared: Arc<dyn TicketValidator> = Arc::new(validator.clone());
    let key = GroupKey::from(&validator);
    assert_eq!(key, GroupKey::from(&shared));
    assert_eq!(key, GroupKey::from(&*shared));
    assert_ne!(key, GroupKey::from(&Touchy("other")));
    assert_ne!(
        key,
        GroupKey::from(validator.signature()),
        "it is told to all"
    );
}

fn join(network: &Network, voters: usize) -> Group<Counter> {
    network
        .groups()
        .with_key(&Touchy("good"))
        .with_state_machine(Counter::default())
        .with_consensus_config(together(voters))
        .require_ticket(Touchy("good"))
        .join()
}

/// A panic in a validator or predicate must only reject the peer being checked. Peers
/// choose their own tickets and tags, so they can trigger such panics.
// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_an_admission_check_refuses_only_that_peer() {
    let id = network_id();
    let here = node(id).await;
    let (bad, good) = (node_knowing(id, &here).await, node_knowing(id, &here).await);
    here.discovery().add_ticket(ticket("good"));
    good.discovery().add_ticket(ticket("good"));
    bad.discovery().add_ticket(ticket("bad"));
    subscribers(&here, &bad, &good).await;
    producers(&here, &bad, &good).await;
    members(&here, &bad, &good).await;
}

/// Tests producers whose validator or predicate panics on a consumer.
async fn subscribers(here: &Network, bad: &Network, good: &Network) {
    let mut guarded = here
        .streams()
        .producer::<u64>()
        .require_ticket(Touchy("good"))
        .build()
        .expect("the first");
    let mut touchy = here
        .streams()
        .producer::<u64>()
        .with_stream_id("touchy")
        .require(|peer| {
            let is_good = peer.tickets().contains_key(&ticket("good").id());
            assert!(is_good, "a peer that nobody expected");
            true
        })
        .build()
        .expect("the first");
    for stream in [*guarded.stream_id(), *touchy.stream_id()] {
        let refused = bad
            .streams()
            .consumer::<u64>()
            .with_stream_id(stream)
            .build();
        let mut events = refused.events();
        within("refused", async {
            while !matches!(events.next().await, Some(ConsumerEvent::Refused { .. })) {}
        })
        .await;
    }
    for producer in [&mut guarded, &mut touchy] {
        let stream = *producer.stream_id();
        let mut served = good
            .streams()
            .consumer::<u64>()
            .with_stream_id(stream)
            .build();
        within("sent", producer.send(1))
            .await
            .expect("somebody is served");
        assert_eq!(within("received", served.recv()).await, Some(1));
    }
    let met = guarded.when().subscribed().with_predicate(|entry| {
        assert!(entry.tags().contains(&Tag::from("none")), "unexpected");
        true
    });
    let _served = good.streams().consume::<u64>();
    within("subscribed", guarded.when().subscribed()).await;
    assert!(!met.is_condition_met());
}

async fn producers(here: &Network, bad: &Network, good: &Network) {
    let _refused = bad.streams().produce::<u8>();
    let mut producer = good.streams().produce::<u8>();
    let mut consumer = here
        .streams()
        .consumer::<u8>()
        .require_ticket(Touchy("good"))
        .build();
    within("sent", producer.send(2))
        .await
        .expect("somebody listens");
    assert_eq!(within("received", consumer.recv()).await, Some(2));
}

/// Tests a group whose validator panics. The driver that all groups share must survive.
async fn members(here: &Network, bad: &Network, good: &Network) {
    let outside = join(bad, 2);
    let members = [join(here, 2), join(good, 2)];
    for member in &members {
        within("online", member.when().online()).await;
        within("executed", member.execute(3))
            .await
            .expect("executed");
    }
    assert_eq!(sum(&members[0]).await, (6, 2));
    assert!(members[0].bonds().get(&bad.local().id()).is_none());
    assert!(outside.leader().is_none());
    let alone = here
        .groups()
        .with_key("alone")
        .with_consensus_config(quick())
        .join();
    within("online", alone.when().online()).await;
}
