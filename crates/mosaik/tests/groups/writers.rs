//! Members that may only read.

use {
    crate::support::{
        groups::{late, quick},
        network_id, nodes, until, within,
    },
    core::time::Duration,
    mosaik::{
        Network, UniqueId,
        discovery::PeerEntry,
        groups::{
            ApplyContext, ConsensusConfig, Event, Group, LeadershipPreference, LogReplaySync,
            StateMachine,
        },
        tickets::{Expiration, InvalidTicket, Ticket, TicketClass, TicketValidator},
    },
};

/// A state machine that sums its commands.
struct Tally {
    sum: i64,
    preference: LeadershipPreference,
}

impl StateMachine for Tally {
    type Command = i64;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("tally")
    }

    fn apply(&mut self, command: i64, _: &dyn ApplyContext) {
        self.sum += command;
    }

    fn query(&self, (): ()) -> i64 {
        self.sum
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.preference
    }
}

const CLASS: &str = "writer";

/// A validator that accepts `writer` tickets, or any ticket if `are_all` is set.
struct Writers {
    are_all: bool,
}

impl TicketValidator for Writers {
    fn class(&self) -> TicketClass {
        TicketClass::from(CLASS)
    }

    fn signature(&self) -> UniqueId {
        UniqueId::from(CLASS)
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        match ticket {
            b"writer" => Ok(Expiration::Never),
            _ if self.are_all => Ok(Expiration::Never),
            _ => Err(InvalidTicket),
        }
    }
}

fn add_ticket(node: &Network, text: &[u8]) {
    let ticket = Ticket::new(TicketClass::from(CLASS), text.to_vec().into());
    node.discovery().add_ticket(ticket);
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_ticket_to_write_gets_neither_a_command_nor_a_vote_in() {
    let nodes = nodes(network_id(), 3).await;
    for (node, text) in nodes.iter().zip([&b"writer"[..], b"forged", b"forged"]) {
        add_ticket(node, text);
    }
    let join = |node: usize, consensus: ConsensusConfig, preference| -> Group<Tally> {
        let builder = nodes[node].groups().with_key("the key");
        let builder = builder.with_consensus_config(consensus);
        let machine = Tally { sum: 0, preference };
        // Two nodes use a permissive validator, which must not give them write access.
        let writers = Writers { are_all: node > 0 };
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
    add_ticket(&nodes[2], b"writer");
    within("online", candidate.when().online()).await;
    within("executed", candidate.execute(7))
        .await
        .expect("it may now");
    until("it votes", || first.status().voters().count() == 2).await;
}
