//! A state machine whose command type changes between versions of its program.

use {
    crate::support::{
        begins, data_dirs, ends,
        groups::{join_machine, late, quick},
        network_id, node_knowing, on_disk, succeeds, within,
    },
    core::{fmt::Debug, marker::PhantomData},
    mosaik::{
        Datum, Group, Network, Strong, UniqueId,
        groups::{ApplyContext, Halted, LogReplaySync, StateMachine},
    },
    serde::{Deserialize, Serialize},
};

/// Remembers its commands.
pub struct Journal<C>(&'static str, String, PhantomData<C>);

impl<C> Journal<C> {
    pub const fn new(signature: &'static str) -> Self {
        Self(signature, String::new(), PhantomData)
    }
}

impl<C: Datum + Clone + Debug + Sync> StateMachine for Journal<C> {
    type Command = C;
    type Query = ();
    type QueryResult = String;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.0.into()
    }

    fn apply(&mut self, command: C, _: &dyn ApplyContext) {
        self.1 = format!("{}{command:?}", self.1);
    }

    fn query(&self, (): ()) -> String {
        self.1.clone()
    }

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }
}

/// The released shape hides the second variant behind the first.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Ledger<N> {
    Deposit(u8, u32),
    Adjust(u8, N),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Renamed {
    Deposit(u8, u32),
    Correct(u8, i64),
    Close,
}

async fn applied<M: StateMachine<Query = (), QueryResult = String>>(group: &Group<M>) -> String {
    within("online", group.when().online()).await;
    succeeds("a query", group.query((), Strong)).await.result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_commands_are_refused_by_peers_and_by_the_data_directory() {
    let (network, [directory]) = (network_id(), data_dirs());
    let first = on_disk(network, directory.path(), None).await;
    let alone = || mosaik::groups::ConsensusConfig {
        max_voters: 1,
        ..quick()
    };
    let group = join_machine(
        &first,
        "key",
        Journal::<Ledger<i64>>::new("ledger"),
        alone(),
    );
    applied(&group).await;
    succeeds("a command", group.execute(Ledger::Adjust(1, -5))).await;

    let later = || mosaik::groups::ConsensusConfig {
        max_voters: 1,
        ..late()
    };
    let peer = node_knowing(network, &first).await;
    let changed = join_machine(&peer, "key", Journal::<Ledger<u64>>::new("ledger"), later());
    for node in [&first, &peer] {
        begins(node, "incompatible commands").await;
    }
    assert_eq!(changed.status().lineage, None);
    peer.close().await;
    ends(&first, "incompatible commands").await;
    let peer = node_knowing(network, &first).await;
    assert_eq!(
        applied(&join_machine(
            &peer,
            "key",
            Journal::<Renamed>::new("ledger"),
            later()
        ))
        .await,
        "Correct(1, -5)"
    );
    peer.close().await;
    first.close().await;

    let node = on_disk(network, directory.path(), None).await;
    let changed = join_machine(&node, "key", Journal::<Ledger<u64>>::new("ledger"), alone());
    within("the refusal", changed.ended()).await;
    assert_eq!(
        changed.status().halted,
        Some(Halted::OtherCommands(
            "\"Adjust\" is u64 instead of i64".into()
        ))
    );
    assert_eq!(
        applied(&join_machine(
            &node,
            "key",
            Journal::<Renamed>::new("ledger"),
            alone()
        ))
        .await,
        "Correct(1, -5)"
    );
    node.close().await;

    let node = on_disk(network, directory.path(), None).await;
    assert_eq!(
        applied(&join_machine(
            &node,
            "key",
            Journal::<Ledger<i64>>::new("ledger"),
            alone()
        ))
        .await,
        "Adjust(1, -5)"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_appended_field_is_refused_by_peers_and_by_the_data_directory() {
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct Old {
        cents: u64,
    }
    #[derive(Clone, Debug, Serialize, Deserialize)]
    struct New {
        cents: u64,
        #[serde(default)]
        fee: u64,
    }

    let one_voter = |timings| mosaik::groups::ConsensusConfig {
        max_voters: 1,
        ..timings
    };
    let old =
        |node: &Network| join_machine(node, "key", Journal::<Old>::new("fees"), one_voter(quick()));
    let new =
        |node: &Network| join_machine(node, "key", Journal::<New>::new("fees"), one_voter(late()));
    let (network, [directory]) = (network_id(), data_dirs());
    let first = on_disk(network, directory.path(), None).await;
    let group = old(&first);
    applied(&group).await;
    succeeds("a command", group.execute(Old { cents: 500 })).await;

    let peer = node_knowing(network, &first).await;
    let changed = new(&peer);
    for node in [&first, &peer] {
        begins(node, "incompatible commands").await;
    }
    assert_eq!(changed.status().lineage, None);
    peer.close().await;
    first.close().await;

    let node = on_disk(network, directory.path(), None).await;
    let changed = new(&node);
    within("the refusal", changed.ended()).await;
    assert_eq!(
        changed.status().halted,
        Some(Halted::OtherCommands(
            "only one version has the field \"fee\"".into()
        ))
    );
    assert_eq!(applied(&old(&node)).await, "Old { cents: 500 }");
}
