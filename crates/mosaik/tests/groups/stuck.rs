//! A state machine whose call does not return.

use {
    crate::support::{
        begins, ends,
        groups::{all_online, join_machine, together},
        knowing, network_id, node, start_node, succeeds, until, within,
    },
    core::time::Duration,
    mosaik::{
        Group, UniqueId,
        groups::{self, ApplyContext, LogReplaySync, StateMachine},
    },
    std::sync::{Arc, Weak},
};

/// Applies no command while its gate exists.
struct Gated(Weak<()>);

impl StateMachine for Gated {
    type Command = u8;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        "gated".into()
    }

    fn apply(&mut self, _: u8, _: &dyn ApplyContext) {
        while self.0.strong_count() > 0 {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_stuck_member_reports_an_error_and_keeps_no_leadership_until_its_call_returns() {
    let beacon = node(network_id()).await;
    let (mut nodes, mut groups, mut gates) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..3 {
        let config = groups::Config::builder().with_stuck_timeout(Duration::from_millis(300));
        let builder = knowing(*beacon.network_id(), beacon.local().addr());
        let (node, gate) = (start_node(builder.with_groups(config)).await, Arc::new(()));
        groups.push(join_machine(
            &node,
            "gated",
            Gated(Arc::downgrade(&gate)),
            together(3),
        ));
        nodes.push(node);
        gates.push(gate);
    }
    all_online(&groups).await;
    within("three voters", groups[0].when().resilient(1)).await;
    let stuck = groups.iter().position(Group::is_leader).unwrap_or(0);
    let (gate, other) = (gates.swap_remove(stuck), &groups[(stuck + 1) % 3]);
    drop(gates);

    succeeds("a command", other.execute(1)).await;
    begins(&nodes[stuck], "stuck state machine").await;
    assert!(!nodes[stuck].inspect().is_healthy());
    let stuck_id = nodes[stuck].local().id();
    until("another leader", || {
        other.leader().is_some_and(|leader| leader != stuck_id)
    })
    .await;

    drop(gate);
    ends(&nodes[stuck], "stuck state machine").await;
    succeeds("a command", groups[stuck].execute(2)).await;
}
