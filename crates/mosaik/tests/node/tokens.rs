//! Checks that JSON Web Tokens admit peers to streams and groups only while they are valid.

use {
    super::{
        admission::ended,
        support::{
            groups::{Counter, together},
            network_id, node, node_knowing, within,
        },
    },
    futures::SinkExt,
    mosaik::{
        Group, Network,
        tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, Leeway, Ticket},
    },
};

struct Issuer(EdDsaSigningKey);

impl Issuer {
    fn ticket(&self, network: &Network, seconds: i64) -> Ticket {
        let tickets = JwtTicketBuilder::new(self.0.clone()).issuer("operations");
        let tickets = tickets.expires_in(ChronoDuration::seconds(seconds));
        tickets.build(&network.local().id())
    }

    fn validator(&self) -> Jwt {
        let zero = ChronoDuration::zero();
        let exact = Leeway {
            start: ChronoDuration::minutes(1),
            end: zero,
        };
        Jwt::with_key(self.0.verifying_key())
            .allow_issuer("operations")
            .with_leeway(exact)
    }
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_serves_a_tokens_owner_but_not_a_copier() {
    let id = network_id();
    let (issuer, stranger) = (
        Issuer(EdDsaSigningKey::random()),
        Issuer(EdDsaSigningKey::random()),
    );
    let here = node(id).await;
    let producer = here.streams().producer::<u32>();
    let mut producer = producer
        .require_ticket(issuer.validator())
        .build()
        .expect("the first");
    let (alice, eve) = (node_knowing(id, &here).await, node_knowing(id, &here).await);
    let token = issuer.ticket(&alice, 3600);
    eve.discovery().add_ticket(token.clone());
    eve.discovery().add_ticket(stranger.ticket(&eve, 3600));
    eve.discovery().add_ticket(issuer.ticket(&eve, -3600));
    let outside = eve.streams().consume::<u32>();
    let mut events = outside.events();
    assert_eq!(ended(&mut events).await, "NotAllowed");

    alice.discovery().add_ticket(token.clone());
    let mut inside = alice.streams().consume::<u32>();
    within("sent", producer.send(1))
        .await
        .expect("somebody is served");
    assert_eq!(within("received", inside.recv()).await, Some(1));
    assert_eq!(producer.consumers().count(), 1);

    // Replace the token with a short-lived one, and renew that before it expires.
    let mut events = inside.events();
    let (soon, next) = (issuer.ticket(&alice, 4), issuer.ticket(&alice, 3600));
    alice.discovery().add_ticket(soon.clone());
    alice.discovery().remove_ticket(token.id());
    alice.discovery().add_ticket(next.clone());
    within("sent", producer.send(2))
        .await
        .expect("still served");
    assert_eq!(within("received", inside.recv()).await, Some(2));
    alice.discovery().remove_ticket(next.id());
    assert_eq!(
        ended(&mut events).await,
        "NotAllowed",
        "the last one has ended"
    );
}

fn join(network: &Network, issuer: &Issuer) -> Group<Counter> {
    network
        .groups()
        .with_key("tokens")
        .with_state_machine(Counter::default())
        .with_consensus_config(together(2))
        .require_ticket(issuer.validator())
        .join()
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_holders_of_tokens_form_a_group() {
    let id = network_id();
    let issuer = Issuer(EdDsaSigningKey::random());
    let a = node(id).await;
    let (b, eve) = (node_knowing(id, &a).await, node_knowing(id, &a).await);
    a.discovery().add_ticket(issuer.ticket(&a, 3600));
    let groups = [join(&a, &issuer), join(&b, &issuer), join(&eve, &issuer)];
    eve.discovery().add_ticket(issuer.ticket(&a, 3600));
    b.discovery().add_ticket(issuer.ticket(&b, 3600));
    for group in &groups[..2] {
        within("online", group.when().online()).await;
    }
    assert!(groups[0].bonds().get(&eve.local().id()).is_none());
    assert!(groups[2].leader().is_none());
}
