//! A network whose discovery takes a ticket.

use {
    crate::support::{isolated, network_id, until, within},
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

struct Office {
    key: EdDsaSigningKey,
    revoked: Revocations,
    network: Digest,
}

impl Office {
    fn ticket(&self, node: &Network) -> Ticket {
        let tickets = JwtTicketBuilder::new(self.key.clone()).expires_in(ChronoDuration::hours(1));
        tickets.build(&node.local().id())
    }

    /// A node that lets in only those with a ticket, and has none itself.
    async fn stranger(&self, others: &[&Network]) -> Network {
        let validator = Jwt::with_key(self.key.verifying_key());
        let config = others.iter().fold(Config::builder(), |config, node| {
            config.with_bootstrap(node.local().addr())
        });
        let config = config.require_ticket(validator.with_revocations(self.revoked.clone()));
        let node = isolated(self.network).with_discovery(config).build().await;
        node.expect("a node starts on loopback")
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

/// Waits until these know each other and nobody else.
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
async fn strangers_get_no_catalog_and_are_not_taken_into_it() {
    let office = Office {
        key: EdDsaSigningKey::random(),
        revoked: Revocations::new(),
        network: network_id(),
    };
    let a = office.member(&[]).await;
    let b = office.member(&[&a]).await;
    let c = office.member(&[&a]).await;
    until_among_themselves("members", &[&a, &b, &c]).await;

    // It knows the network's name and a node's address. What it learns of that node, the node itself says.
    let eve = office.stranger(&[&a]).await;
    // A thief of a ticket is a stranger as well.
    eve.discovery().add_ticket(office.ticket(&a));
    let refused = within("an answer", eve.discovery().sync_with(a.local().addr())).await;
    assert!(refused.is_err(), "there is nothing to compare with");
    assert!(known(&eve).is_subset(&ids(&[&a])));
    until_among_themselves("still members only", &[&a, &b, &c]).await;

    // With a ticket, it is one of them, and what they do together works.
    eve.discovery().replace_ticket(office.ticket(&eve));
    until_among_themselves("four members", &[&a, &b, &c, &eve]).await;
    let mut producer = b.streams().produce::<u32>();
    let mut consumer = eve.streams().consume::<u32>();
    within("sent", producer.send(1))
        .await
        .expect("it is served");
    assert_eq!(within("received", consumer.recv()).await, Some(1));

    // And until its ticket is revoked. It is told nothing of who comes next.
    let revocation = Revocation::of(Revoked::Peer(*eve.local().id().as_bytes()));
    assert!(office.revoked.add(revocation));
    until_among_themselves("members without it", &[&a, &b, &c]).await;
    let d = office.member(&[&b]).await;
    until_among_themselves("others", &[&a, &b, &c, &d]).await;
    let refused = within("an answer", eve.discovery().sync_with(a.local().addr())).await;
    assert!(refused.is_err(), "it is a stranger again");
    assert!(!known(&eve).contains(&d.local().id()));
}
