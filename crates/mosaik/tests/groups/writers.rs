//! Members that may only read.

use {
    crate::support::{
        groups::{late, quick},
        machines::Tally,
        network_id, nodes,
        tickets::Clerks,
        until, within,
    },
    core::time::Duration,
    mosaik::{
        groups::{ConsensusConfig, Event, Group, LeadershipPreference},
        tickets::Expiration,
    },
};

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_writer_ticket_cannot_write_or_vote() {
    let nodes = nodes(network_id(), 3).await;
    for (node, text) in nodes.iter().zip([&b"clerk"[..], b"forged", b"forged"]) {
        node.discovery().add_ticket(Clerks::ticket(text));
    }
    let join = |node: usize, consensus: ConsensusConfig, preference| -> Group<Tally> {
        let builder = nodes[node].groups().with_key("the key");
        let builder = builder.with_consensus_config(consensus);
        let machine = Tally::new(preference);
        // Nodes 1 and 2 accept any writer ticket locally. This must not give them write access,
        // because node 0 does not accept them as writers.
        let writers = match node {
            0 => Clerks::only(),
            _ => Clerks::and_others(Expiration::Never),
        };
        let builder = builder.with_state_machine(machine);
        builder.require_writer_ticket(writers).join()
    };
    let first = join(0, quick(), LeadershipPreference::Normal);
    within("online", first.when().online()).await;
    let mut events = first.events();
    let short = ConsensusConfig {
        forward_timeout: Duration::from_secs(1),
        ..late()
    };
    let reader = join(1, short.clone(), LeadershipPreference::Observer);
    let candidate = join(2, short, LeadershipPreference::Normal);
    within("it reads", reader.when().online()).await;
    let ids = [nodes[1].local().id(), nodes[2].local().id()];
    until("bonded", || {
        ids.iter().all(|id| first.bonds().contains_peer(id))
    })
    .await;
    for group in [&reader, &candidate] {
        assert!(within("an answer", group.execute(1)).await.is_err());
    }
    let told = within("it is told", async {
        loop {
            if let Event::NotAllowed(peer) = events.recv().await.expect("few events") {
                return peer;
            }
        }
    });
    assert_eq!(told.await, ids[0]);
    assert_eq!(first.status().voters().count(), 1);
    within("executed", first.execute(5)).await.expect("it may");
    assert_eq!(first.committed(), 1, "nothing else was executed");
    nodes[2].discovery().add_ticket(Clerks::ticket(b"clerk"));
    within("online", candidate.when().online()).await;
    within("executed", candidate.execute(7))
        .await
        .expect("it may now");
    until("it votes", || first.status().voters().count() == 2).await;
}
