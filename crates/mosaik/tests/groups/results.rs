//! Tests that a command's result reaches the call that submitted it.

use {
    crate::support::{
        groups::{all_online, formed, join_machine, quick, together},
        network_id, node, nodes, succeeds, within,
    },
    futures::future::join_all,
    mosaik::{
        Group, Strong, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
};

/// Numbers its commands, and answers each with the command and its number.
#[derive(Default)]
struct Numbering(u64);

impl StateMachine for Numbering {
    type Command = u32;
    type Query = ();
    type QueryResult = (u32, u64);
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("numbering")
    }

    fn apply(&mut self, _: u32, _: &dyn ApplyContext) {
        panic!("a member took another path than the one that waits for the result");
    }

    fn apply_with_result(&mut self, command: u32, _: &dyn ApplyContext) -> Option<(u32, u64)> {
        self.0 += 1;
        Some((command, self.0))
    }

    fn query(&self, (): ()) -> (u32, u64) {
        (0, self.0)
    }

    fn start_over(&mut self) -> bool {
        self.0 = 0;
        true
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Executes the command, and returns its number unless the outcome is unknown.
async fn number(group: &Group<Numbering>, command: u32) -> Option<u64> {
    match within("an outcome", group.execute_with_result(command)).await {
        Ok(result) => {
            let (answered, number) = result.expect("a result");
            assert_eq!(answered, command, "another command's result");
            Some(number)
        }
        Err(mosaik::groups::CommandError::Unknown { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_gets_its_own_results_across_batches_and_leaders() {
    let nodes = nodes(network_id(), 3).await;
    let join = |node| join_machine(node, "k", Numbering::default(), together(3));
    let groups: Vec<_> = nodes.iter().map(join).collect();
    all_online(&groups).await;
    let mut numbers = Vec::new();
    for round in 0..3 {
        let calls = (0..90).map(async |call: u32| {
            let group = &groups[call as usize % 3];
            drop(group.execute_many([0, 0]));
            if call == 45 + round {
                for member in &groups {
                    member.transfer_leadership(None);
                }
            }
            number(group, round * 100 + call + 1).await
        });
        numbers.extend(join_all(calls).await.into_iter().flatten());
    }
    let count = numbers.len();
    numbers.sort_unstable();
    numbers.dedup();
    assert!(count > 0 && numbers.len() == count);
    let last = number(&groups[0], 1).await.expect("a number");
    for group in &groups {
        assert!(
            succeeds("the state", group.query((), Strong))
                .await
                .result
                .1
                >= last
        );
    }
}

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_stay_with_their_commands_during_a_merge() {
    let network = network_id();
    let nodes = [node(network).await, node(network).await];
    let join = |node| join_machine(node, "k", Numbering::default(), quick());
    let groups = nodes.each_ref().map(join);
    all_online(&groups).await;
    let is_merged = || groups[0].leader().is_some() && groups[0].leader() == groups[1].leader();
    let write = async |side: usize| {
        for command in (side as u32..).step_by(2) {
            let was_merged = is_merged();
            if number(&groups[side], command).await.is_some() && was_merged {
                return;
            }
            if command == 20 {
                nodes[1].discovery().dial(nodes[0].local().addr()).await;
            }
        }
    };
    within("the merge", join_all([write(0), write(1)])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_without_results_applies_the_command_and_returns_none() {
    let nodes = nodes(network_id(), 1).await;
    let group = formed(&nodes).await.remove(0);
    assert_eq!(succeeds("done", group.execute_with_result(5)).await, None);
    assert_eq!(crate::support::groups::sum(&group).await, (5, 1));
}
