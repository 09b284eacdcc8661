//! Streams, groups and collections admit a peer only while it has a valid ticket.

use {
    crate::support::{
        groups::{Counter, late, quick},
        network_id, node, node_knowing, succeeds, within,
    },
    futures::StreamExt,
    mosaik::{
        Group, Network, PeerId,
        collections::{CollectionConfig, Map, SetReader, SetWriter},
        groups::ConsensusConfig,
        streams::{
            Consumer, Producer,
            consumer::{ConsumerEvent, Events},
        },
        tickets::{
            ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, KeySet, Leeway, Revocation,
            Revocations, Revoked, SigningKey, Ticket,
        },
    },
    std::{
        collections::HashMap,
        sync::atomic::{AtomicU32, Ordering},
        time::{Duration, Instant},
    },
    testkit::seconds,
};

/// How long to wait for a read or write that is expected to be denied.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);

struct Issuer {
    key: SigningKey,
    public: String,
}

impl Issuer {
    fn open(id: &str) -> Self {
        let key = EdDsaSigningKey::random();
        Self {
            public: key.verifying_key().to_jwk(id),
            key: SigningKey::from(key).with_id(id),
        }
    }

    fn jwks(&self) -> String {
        format!("{{\"keys\": [{}]}}", self.public)
    }

    fn ticket(&self, node: &Network) -> Ticket {
        self.tickets().build(&node.local().id())
    }

    fn tickets(&self) -> JwtTicketBuilder {
        JwtTicketBuilder::new(self.key.clone())
            .issuer("office")
            .subject("member")
            .expires_in(ChronoDuration::hours(1))
    }
}

struct Policy {
    keys: KeySet,
    revoked: Revocations,
}

impl Policy {
    fn of(issuer: &Issuer) -> Self {
        Self {
            keys: KeySet::new("office", &issuer.jwks()).expect("a key set"),
            revoked: Revocations::new(),
        }
    }

    fn validator(&self) -> Jwt {
        Jwt::with_jwks(self.keys.clone())
            .allow_issuer("office")
            .require_subject("member")
            .with_revocations(self.revoked.clone())
            .with_leeway(Leeway {
                start: ChronoDuration::minutes(1),
                end: ChronoDuration::zero(),
            })
    }
}

fn group(node: &Network, policy: &Policy, consensus: ConsensusConfig) -> Group<Counter> {
    node.groups()
        .with_key("the key")
        .with_state_machine(Counter::default())
        .with_consensus_config(consensus)
        .require_ticket(policy.validator())
        .join()
}

fn members(policy: &Policy, consensus: ConsensusConfig) -> CollectionConfig {
    let config = CollectionConfig::default().with_consensus(consensus);
    config.require_ticket(policy.validator())
}

fn writers(policy: &Policy, consensus: ConsensusConfig) -> CollectionConfig {
    let config = CollectionConfig::default().with_consensus(consensus);
    config.require_writer_ticket(policy.validator())
}

/// A node that requires tickets for a producer, a consumer, a group and two collections.
struct Guard {
    node: Network,
    policy: Policy,
    producer: Producer<u32>,
    consumer: Consumer<u64>,
    group: Group<Counter>,
    set: SetWriter<u32>,
    map: Map<u32, u32>,
}

impl Guard {
    async fn new(node: Network, issuer: &Issuer) -> Self {
        let policy = Policy::of(issuer);
        node.discovery().add_ticket(issuer.ticket(&node));
        let producer = node.streams().producer().require_ticket(policy.validator());
        let consumer = node.streams().consumer().require_ticket(policy.validator());
        let guard = Self {
            producer: producer.build().expect("the first"),
            consumer: consumer.build(),
            group: group(&node, &policy, quick()),
            set: SetWriter::writer_with_config(&node, "set", members(&policy, quick())),
            map: Map::writer_with_config(&node, "map", writers(&policy, quick())),
            node,
            policy,
        };
        within("a group", guard.group.when().online()).await;
        within("a set", guard.set.when().online()).await;
        within("a map", guard.map.when().online()).await;
        succeeds("a write", guard.set.insert(1)).await;
        succeeds("a write", guard.map.insert(1, 1)).await;
        guard
    }

    fn show(&self, issuer: &Issuer) {
        let ticket = issuer.ticket(&self.node);
        self.node.discovery().replace_ticket(ticket);
    }
}

/// A peer that tries to use everything that a [`Guard`] protects.
struct Visitor {
    node: Network,
    _consumer: Consumer<u32>,
    events: Events,
    _producer: Producer<u64>,
    _group: Group<Counter>,
    set: SetReader<u32>,
    map: Map<u32, u32>,
    written: AtomicU32,
}

impl Visitor {
    async fn new(guard: &Guard, ticket: impl FnOnce(PeerId) -> Option<Ticket>) -> Self {
        let (node, policy) = (
            node_knowing(*guard.node.network_id(), &guard.node).await,
            &guard.policy,
        );
        if let Some(ticket) = ticket(node.local().id()) {
            node.discovery().add_ticket(ticket);
        }
        let consumer = node.streams().consume();
        Self {
            events: consumer.events(),
            _consumer: consumer,
            _producer: node.streams().produce(),
            _group: group(&node, policy, late()),
            set: SetReader::reader_with_config(&node, "set", members(policy, late())),
            map: Map::writer_with_config(&node, "map", writers(policy, late()).without_vote()),
            written: AtomicU32::new(2),
            node,
        }
    }

    /// Returns whether the visitor is admitted as consumer, producer, member, reader and writer.
    async fn admitted(&self, guard: &Guard, timeout: Duration) -> [bool; 5] {
        let id = self.node.local().id();
        let (reads, writes) = tokio::join!(self.reads(guard, timeout), self.writes(timeout));
        let consumes = guard
            .producer
            .consumers()
            .any(|one| *one.consumer_id() == id);
        let produces = guard
            .consumer
            .producers()
            .any(|one| *one.producer_id() == id);
        let is_member = guard.group.bonds().contains_peer(&id);
        [consumes, produces, is_member, reads, writes]
    }

    /// Returns whether the visitor receives a new write.
    async fn reads(&self, guard: &Guard, timeout: Duration) -> bool {
        let number = self.written.fetch_add(1, Ordering::Relaxed);
        let written = within("a write", guard.set.insert(number)).await;
        let reached = self.set.when().reaches(written.expect("it is written"));
        tokio::time::timeout(timeout, reached).await.is_ok()
    }

    /// Returns whether the visitor's write is accepted.
    async fn writes(&self, timeout: Duration) -> bool {
        let written = tokio::time::timeout(timeout, self.map.insert(2, 2));
        written.await.is_ok_and(|written| written.is_ok())
    }

    async fn until(&self, guard: &Guard, what: &str, admitted: bool, time: Duration) {
        // On a busy machine, an admitted read or write can take longer than `PROBE_TIMEOUT`.
        let timeout = if admitted { seconds(20) } else { PROBE_TIMEOUT };
        let since = Instant::now();
        loop {
            let now = self.admitted(guard, timeout).await;
            if now == [admitted; 5] {
                return;
            }
            assert!(
                since.elapsed() < time,
                "{what}: as a consumer, a producer, a member, a reader, a writer: {now:?}"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_ticket_check_admits_only_the_tickets_owner() {
    let (issuer, forger) = (Issuer::open("1"), Issuer::open("1"));
    let guard = Guard::new(node(network_id()).await, &issuer).await;
    let mut events = guard.consumer.events();
    let alice = Visitor::new(&guard, |id| Some(issuer.tickets().build(&id))).await;
    alice.until(&guard, "the owner", true, seconds(60)).await;
    let stolen = alice
        .node
        .discovery()
        .me()
        .tickets()
        .values()
        .next()
        .cloned();

    assert!(
        guard
            .policy
            .revoked
            .add(Revocation::of(Revoked::Token("7".into())))
    );
    type Bad<'a> = Box<dyn Fn(&PeerId) -> Option<Ticket> + 'a>;
    let hour = ChronoDuration::hours(1);
    let cases: [(&str, Bad<'_>); 7] = [
        ("no ticket", Box::new(|_| None)),
        (
            "signature is wrong",
            Box::new(|id| Some(forger.tickets().build(id))),
        ),
        (
            "the issuer is",
            Box::new(|id| Some(issuer.tickets().issuer("self").build(id))),
        ),
        (
            "the subject is",
            Box::new(|id| Some(issuer.tickets().subject("guest").build(id))),
        ),
        ("does not belong to this peer", Box::new(|_| stolen.clone())),
        (
            "has expired",
            Box::new(|id| {
                Some(
                    issuer
                        .tickets()
                        .issued_at(chrono::Utc::now() - hour * 2)
                        .build(id),
                )
            }),
        ),
        (
            "was revoked",
            Box::new(|id| Some(issuer.tickets().token_id("7").build(id))),
        ),
    ];
    let mut visitors = Vec::new();
    for (why, ticket) in &cases {
        visitors.push((why, Visitor::new(&guard, |id| ticket(&id)).await));
    }
    let mut reasons = HashMap::new();
    for (why, visitor) in &mut visitors {
        let id = visitor.node.local().id();
        // Read the reason from the refusing node's events, because the visitor is not told.
        within(why, async {
            while !reasons.contains_key(&id) {
                let event = events.next().await.expect("the consumer is there");
                if let ConsumerEvent::Refused { producer, reason } = event {
                    reasons.insert(
                        producer,
                        String::from_utf8_lossy(&reason.reason).into_owned(),
                    );
                }
            }
        })
        .await;
        assert!(reasons[&id].contains(**why), "{why}: {}", reasons[&id]);
        within(why, async {
            while !matches!(
                visitor.events.next().await,
                Some(ConsumerEvent::Refused { .. })
            ) {}
        })
        .await;
        visitor.until(&guard, why, false, Duration::ZERO).await;
    }
    alice
        .until(&guard, "the owner still", true, Duration::ZERO)
        .await;
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_access_ends_everywhere_within_5_s_of_ticket_invalidation() {
    let (old, new) = (Issuer::open("old"), Issuer::open("new"));
    let guard = Guard::new(node(network_id()).await, &old).await;
    let alice = Visitor::new(&guard, |id| Some(old.tickets().build(&id))).await;
    let id = alice.node.local().id();
    let show =
        |tickets: JwtTicketBuilder| alice.node.discovery().replace_ticket(tickets.build(&id));
    let within_5_s = seconds(5);
    alice.until(&guard, "at first", true, seconds(60)).await;

    alice.node.discovery().remove_tickets_of(Jwt::CLASS);
    alice.until(&guard, "withdrawn", false, within_5_s).await;

    let first = old.tickets().token_id("first");
    show(first.clone());
    alice
        .until(&guard, "with another one", true, seconds(60))
        .await;
    assert!(
        guard
            .policy
            .revoked
            .add(Revocation::of(Revoked::Token("first".into())))
    );
    alice.until(&guard, "revoked", false, within_5_s).await;

    // Regain access with a long-lived ticket, then swap in a short-lived one and let it expire.
    show(old.tickets());
    alice
        .until(&guard, "with another one", true, seconds(60))
        .await;
    let lifetime = seconds(3);
    let expires = Instant::now() + lifetime;
    show(
        old.tickets()
            .expires_in(ChronoDuration::from_std(lifetime).expect("seconds")),
    );
    tokio::time::sleep_until(expires.into()).await;
    alice.until(&guard, "expired", false, within_5_s).await;

    // Rotate the key: add the new one to the key set, then retire the old one.
    show(old.tickets());
    alice
        .until(&guard, "with another one", true, seconds(60))
        .await;
    let both = format!("{{\"keys\": [{}, {}]}}", old.public, new.public);
    guard.policy.keys.replace(&both).expect("two keys");
    guard.show(&new);
    alice
        .until(&guard, "with both keys", true, Duration::ZERO)
        .await;
    guard.policy.keys.replace(&new.jwks()).expect("a key");
    alice
        .until(&guard, "by a key that was retired", false, within_5_s)
        .await;
    show(new.tickets());
    alice
        .until(&guard, "by the new key", true, seconds(60))
        .await;
}
