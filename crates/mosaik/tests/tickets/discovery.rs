//! A network whose discovery requires a ticket.

use {
    crate::support::{isolated, network_id, start_node, until, within},
    futures::SinkExt,
    mosaik::{
        Digest, Network, PeerId,
        discovery::Config,
        tickets::{
            ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, Revocation, Revocations,
            Revoked, Ticket,
        },
    },
    std::collections::BTreeSet,
};

struct Issuer {
    key: EdDsaSigningKey,
    revoked: Revocations,
    network: Digest,
}

impl Issuer {
    fn ticket(&self, node: &Network) -> Ticket {
        let tickets = JwtTicketBuilder::new(self.key.clone()).expires_in(ChronoDuration::hours(1));
        tickets.build(&node.local().id())
    }

    /// Starts a node that requires tickets from its peers but has none itself.
    async fn stranger(&self, others: &[&Network]) -> Network {
        let validator = Jwt::with_key(self.key.verifying_key());
        let config = others.iter().fold(Config::builder(), |config, node| {
            config.with_bootstrap(node.local().addr())
        });
        let config = config.require_ticket(validator.with_revocations(self.revoked.clone()));
        start_node(isolated(self.network).with_discovery(config)).await
    }

    async fn member(&self, others: &[&Network]) -> Network {
        let node = self.stranger(others).await;
        node.discovery().add_ticket(self.ticket(&node));
        node
    }
}

fn known(node: &Network) -> BTreeSet<PeerId> {
    let catalog = node.discovery().catalog();
    catalog.signed_peers().map(|entry| *entry.id()).collect()
}

fn ids(nodes: &[&Network]) -> BTreeSet<PeerId> {
    nodes.iter().map(|node| node.local().id()).collect()
}

/// Waits until the nodes know each other and no other peer.
async fn until_among_themselves(what: &str, nodes: &[&Network]) {
    let all = ids(nodes);
    until(what, || {
        nodes.iter().all(|node| {
            let mut known = known(node);
            known.insert(node.local().id());
            known == all
        })
    })
    .await;
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_without_a_ticket_neither_get_nor_enter_the_catalog() {
    let issuer = Issuer {
        key: EdDsaSigningKey::random(),
        revoked: Revocations::new(),
        network: network_id(),
    };
    let a = issuer.member(&[]).await;
    let b = issuer.member(&[&a]).await;
    let c = issuer.member(&[&a]).await;
    until_among_themselves("members", &[&a, &b, &c]).await;

    // Without a ticket, Eve learns at most the entry of the node that she contacts.
    let eve = issuer.stranger(&[&a]).await;
    // A stolen ticket does not help.
    eve.discovery().add_ticket(issuer.ticket(&a));
    let refused = within("an answer", eve.discovery().sync_with(a.local().addr())).await;
    assert!(refused.is_err(), "there is nothing to compare with");
    assert!(known(&eve).is_subset(&ids(&[&a])));
    until_among_themselves("still members only", &[&a, &b, &c]).await;

    // With her own ticket, Eve is admitted and can use streams.
    eve.discovery().replace_ticket(issuer.ticket(&eve));
    until_among_themselves("four members", &[&a, &b, &c, &eve]).await;
    let mut producer = b.streams().produce::<u32>();
    let mut consumer = eve.streams().consume::<u32>();
    within("sent", producer.send(1))
        .await
        .expect("it is served");
    assert_eq!(within("received", consumer.recv()).await, Some(1));

    // After the revocation, Eve learns of no new peers.
    let revocation = Revocation::of(Revoked::Peer(*eve.local().id().as_bytes()));
    assert!(issuer.revoked.add(revocation));
    until_among_themselves("members without it", &[&a, &b, &c]).await;
    let d = issuer.member(&[&b]).await;
    until_among_themselves("others", &[&a, &b, &c, &d]).await;
    let refused = within("an answer", eve.discovery().sync_with(a.local().addr())).await;
    assert!(refused.is_err(), "it is a stranger again");
    assert!(!known(&eve).contains(&d.local().id()));

    // Discovery's requirement does not end a running subscription.
    within("sent", producer.send(2))
        .await
        .expect("it is served");
    assert_eq!(within("received", consumer.recv()).await, Some(2));
}
