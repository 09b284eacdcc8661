//! Tests of replicas that lack a collection's feature level.

use {
    super::{Packed, Served},
    crate::{
        Cell, CollectionConfig, Error, Lock, Locks, Map, Once, PriorityQueue, Set,
        replicated::{Replicated, Role, Typed},
        state::{
            State,
            snapshot::{Command, encode},
        },
    },
    futures::future::join_all,
    mosaik_groups::{Halted, sweep::Scope},
    mosaik_node::{Network, Preset, cluster},
    mosaik_peers::primitives::Digest,
    mosaik_state::cluster::Level,
    testkit::future::{until, within},
};

const HALTED: Halted = Halted::FeatureLevel {
    needed: 4,
    supported: 3,
};

fn open<T: Typed>(node: &Network, role: Role, supported: u8) -> Replicated<T::State> {
    let mut blueprint = T::blueprint(T::State::KIND.into(), CollectionConfig::default());
    blueprint.opening.supported = Level::from(supported);
    blueprint.open(node, role)
}

async fn compact<S: Served>(node: &Network, replica: &Replicated<S>) {
    for group in node
        .groups()
        .overview_of(&Scope::Only([*replica.id()].into()))
    {
        within("a compaction", group.compact()).await;
    }
    assert!(replica.status().base_index > 0);
}

async fn tick<S: Served>(writer: &Replicated<S>) {
    let tick = Packed(encode::<()>(&Command::Tick).unwrap().into());
    writer.group.execute(tick).await.unwrap();
}

/// Opens a replica without the level, and checks that the replica stops at `version`.
async fn stops<T: Typed>(node: &Network, version: u64) {
    let older = open::<T>(node, Role::Reader, 3);
    within("the replica stops", older.ended()).await;
    assert_eq!(older.status().halted, Some(HALTED), "{older:?}");
    assert_eq!(older.store.read().version, version, "{older:?}");
    let refreshed = within("a refresh", older.refreshed()).await;
    assert!(
        matches!(refreshed, Err(Error::Halted((), HALTED))),
        "{refreshed:?}"
    );
    let unusable = within("the verdict", older.when.unusable()).await;
    assert!(matches!(unusable, Error::Halted((), HALTED)), "{unusable}");
    let report = node.inspect();
    assert!(!report.is_healthy());
    assert!(report.problems.iter().any(|problem| {
        problem.subject.id == *older.id() && problem.detail == HALTED.to_string()
    }));
}

/// Opens a replica with the level, and checks that the replica reaches the writer's state.
async fn follows<T: Typed>(node: &Network, writer: &Replicated<T::State>) -> Replicated<T::State> {
    let upgraded = open::<T>(node, Role::Reader, 4);
    within("the upgraded replica is online", upgraded.when.online()).await;
    let digest = |replica: &Replicated<T::State>| replica.store.read().digest().unwrap();
    until("the states agree", || digest(&upgraded) == digest(writer)).await;
    assert_eq!(upgraded.store.read().level, 4);
    upgraded
}

/// Waits until the group has ended, because opening it again would otherwise share this replica.
async fn close<S: Served>(replica: Replicated<S>) {
    let ended = replica.ended();
    drop(replica);
    within("the replica is closed", ended).await;
}

async fn raise<T: Typed>(nodes: &[Network]) {
    let writer = open::<T>(&nodes[0], Role::Writer, 4);
    within("the writer is online", writer.when.online()).await;
    let older = open::<T>(&nodes[1], Role::Reader, 3);
    within("the older replica is online", older.when.online()).await;
    tick(&writer).await;
    writer.raise_level(Level::NEWEST).await.unwrap();
    let refused = writer.raise_level(Level::PRETENDED).await;
    assert!(
        matches!(refused, Err(Error::OutdatedMember((), peer)) if peer == nodes[1].local().id()),
        "{refused:?}"
    );

    close(older).await;
    until("the replica is away", || writer.group.bonds().is_empty()).await;
    let before = writer.store.read().version;
    writer.raise_level(Level::PRETENDED).await.unwrap();
    tick(&writer).await;

    // The level is in the log, in the node's own snapshot, and then in a peer's.
    stops::<T>(&nodes[1], before).await;
    let upgraded = follows::<T>(&nodes[1], &writer).await;
    compact(&nodes[1], &upgraded).await;
    close(upgraded).await;
    stops::<T>(&nodes[1], 0).await;
    follows::<T>(&nodes[1], &writer).await;
    compact(&nodes[0], &writer).await;
    stops::<T>(&nodes[2], 0).await;
    follows::<T>(&nodes[2], &writer).await;
}

async fn raise_every_kind(roles: [Option<cluster::Role>; 3]) {
    let (id, directory) = (Digest::random(), tempfile::tempdir().unwrap());
    let mut nodes = Vec::<Network>::new();
    for role in roles {
        let mut node = Network::builder(id)
            .with_preset(Preset::Isolated)
            .with_data_dir(directory.path().join(nodes.len().to_string()));
        if let Some(role) = role {
            node = node.with_role(role);
        }
        let node = Box::pin(node.build()).await.unwrap();
        for other in &nodes {
            node.discovery().dial(other.local().addr()).await;
        }
        nodes.push(node);
    }
    let kinds: [core::pin::Pin<Box<dyn Future<Output = ()> + '_>>; _] = [
        Box::pin(raise::<Map<u8, u8>>(&nodes)),
        Box::pin(raise::<Set<u8>>(&nodes)),
        Box::pin(raise::<crate::Vec<u8>>(&nodes)),
        Box::pin(raise::<Cell<u8>>(&nodes)),
        Box::pin(raise::<Once<u8>>(&nodes)),
        Box::pin(raise::<Lock>(&nodes)),
        Box::pin(raise::<Locks>(&nodes)),
        Box::pin(raise::<PriorityQueue<u8, u8, u8>>(&nodes)),
    ];
    join_all(kinds).await;
    join_all(nodes.into_iter().map(Network::close)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_stops_at_a_level_that_it_lacks_and_continues_once_upgraded() {
    raise_every_kind([None; 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clients_replica_stops_at_a_level_that_it_lacks_and_continues_once_upgraded() {
    let (server, client) = (cluster::Role::Keeper { of: 1 }, cluster::Role::Client);
    raise_every_kind([server, client, client].map(Some)).await;
}
