//! Tests merging forks whose state machines do not implement `start_over`.

use {
    crate::support::{groups::quick, machines::List, network_id, node, succeeds, within},
    mosaik::{
        Group, Strong, UniqueId,
        groups::{ApplyContext, GroupBuilder, InMemoryLogStore, LogReplaySync, StateMachine},
    },
    std::io::{self, Read, Write},
};

/// A [`List`] that also supports snapshots.
#[derive(Default)]
struct Saved(List<u8>);

impl StateMachine for Saved {
    type Command = u8;
    type Query = ();
    type QueryResult = Vec<u8>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("saved")
    }

    fn apply(&mut self, number: u8, ctx: &dyn ApplyContext) {
        self.0.apply(number, ctx);
    }

    fn query(&self, (): ()) -> Vec<u8> {
        self.0.query(())
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        out.write_all(&self.0.0)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        self.0.0.clear();
        from.read_to_end(&mut self.0.0)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Bootstraps two forks, merges them, and checks that the losing member keeps working.
async fn gives_way_and_goes_on<M>(join: impl Fn(GroupBuilder<'_>) -> Group<M>)
where
    M: StateMachine<Command = u8, Query = (), QueryResult = Vec<u8>>,
{
    let network = network_id();
    let (first, second) = (node(network).await, node(network).await);
    let [one, two] = [&first, &second].map(|node| join(node.groups().with_key("the key")));
    for (group, numbers) in [(&one, vec![1, 2, 3]), (&two, vec![10])] {
        within("online", group.when().online()).await;
        succeeds("executed apart", group.execute_many(numbers)).await;
    }
    second.discovery().dial(first.local().addr()).await;
    within("one leader", two.when().leader_is(first.local().id())).await;
    let executed = within("executed together", two.execute(4)).await;
    executed.expect("the side that gave way executes commands");
    for group in [&one, &two] {
        let held = within("an answer", group.query((), Strong)).await;
        assert_eq!(held.expect("answered").result, [1, 2, 3, 10, 4]);
        assert_eq!(group.status().halted, None);
    }
}

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_losing_side_restarts_from_a_factory_or_saved_state() {
    let made_anew = gives_way_and_goes_on(|group| {
        group
            .with_state_machine_fn(List::<u8>::default)
            .with_log_storage(InMemoryLogStore::default())
            .with_consensus_config(quick())
            .join()
    });
    let saved = gives_way_and_goes_on(|group| {
        group
            .with_state_machine(Saved::default())
            .with_consensus_config(quick())
            .join()
    });
    tokio::join!(made_anew, saved);
}
