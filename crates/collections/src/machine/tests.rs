//! Tests of running collections that need to damage a replica, or to commit raw commands.

use {
    super::{Served, *},
    crate::{
        CollectionConfig,
        replicated::{Blueprint, Opening, Replicated, Role},
        state::{
            CellKind, Item, KeyHasher, Keyed, LeaseOperation, Leases, List, MapKind, OnceKind,
            Queue, QueueOperation, Raw, Schema, SetKind, Single, State,
            snapshot::{Command, Content, encode},
            succession::Transition,
        },
    },
    core::time::Duration,
    mosaik_groups::ConsensusConfig,
    mosaik_node::{Network, Preset},
    mosaik_peers::primitives::Digest,
};

pub(crate) async fn nodes(count: usize) -> Vec<Network> {
    let (id, mut nodes) = (Digest::random(), Vec::<Network>::new());
    for _ in 0..count {
        let node = Network::builder(id).with_preset(Preset::Isolated).build();
        let node = Box::pin(node).await.expect("it starts");
        for other in &nodes {
            node.discovery().dial(other.local().addr()).await;
        }
        nodes.push(node);
    }
    nodes
}

async fn open<S: Served>(node: &Network, role: Role, is_first: bool, empty: &S) -> Replicated<S> {
    let config = CollectionConfig::default().with_consensus(ConsensusConfig {
        bootstrap_delay: Duration::from_millis(if is_first { 10 } else { 60_000 }),
        ..ConsensusConfig::default()
    });
    let (opening, of) = (
        Opening::new(S::KIND.into(), config),
        (String::new(), Schema::none()),
    );
    let member = Blueprint::new(opening, of, empty.clone()).open(node, role);
    member.when.online().await;
    member
}

async fn write_until<S: Served>(writer: &Replicated<S>, condition: impl Fn() -> bool) {
    let tick = Packed(encode::<()>(&Command::Tick).expect("encoded").into());
    while !condition() {
        writer.group.execute(tick.clone()).await.expect("committed");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn accused<S: Served>(member: &Replicated<S>) -> Vec<Digest> {
    let problems = member.status().problems.into_iter();
    let errors = problems.filter(|problem| problem.is_error && problem.kind == "diverged replica");
    errors.flat_map(|problem| problem.peers).collect()
}

/// Damages one of three voters and a reader, and then follows the remedy.
async fn diverge<S: Served + crate::replicated::lifecycle::Delete>(
    nodes: &[Network],
    odd: usize,
    empty: S,
) {
    let roles = [Role::Writer, Role::Writer, Role::Writer, Role::Reader];
    let mut members = Vec::new();
    for (node, role) in nodes.iter().zip(roles) {
        members.push(open(node, role, members.is_empty(), &empty).await);
    }
    let writer = &members[1].clone();
    write_until(writer, || writer.status().voters().count() == 3).await;
    assert!(members.iter().all(|member| accused(member).is_empty()));

    let item = Item::new(0, &[1; 32], &[0; 48]);
    assert!(members[odd].store.content.write().state.add(item));
    let id = Digest::from_bytes(*nodes[odd].local().id().as_bytes());
    write_until(writer, || {
        members.iter().all(|member| accused(member) == [id])
    })
    .await;
    assert!(nodes.iter().all(|node| !node.inspect().is_healthy()));

    let wrong = members.remove(odd);
    let is_refused = |error| {
        matches!(
            error,
            Some(crate::Error::Halted((), mosaik_groups::Halted::Diverged))
        )
    };
    write_until(writer, || {
        !wrong.group.is_leader() && wrong.group.leader().is_some()
    })
    .await;
    assert!(is_refused(wrong.refreshed().await.err()));
    let tick = Packed(encode::<()>(&Command::Tick).expect("encoded").into());
    assert!(
        wrong
            .group
            .execute(tick)
            .await
            .is_err_and(|error| error.is_surely_not_done())
    );
    wrong.leave().await.expect("the remedy works");
    drop(wrong);
    testkit::future::until("the problem ends without a write", || {
        members.iter().all(|member| accused(member).is_empty())
    })
    .await;
    members.push(open(&nodes[odd], roles[odd], false, &empty).await);
    write_until(writer, || {
        members.iter().all(|member| accused(member).is_empty())
    })
    .await;
}

fn hasher() -> KeyHasher {
    KeyHasher::of::<u8>(&Digest::zero())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_of_every_kind_name_a_diverged_replica_until_it_is_replaced() {
    let nodes = &nodes(4).await;
    let all = Box::pin(async {
        tokio::join!(
            diverge(nodes, 0, Keyed::<MapKind>::new(hasher())),
            diverge(nodes, 2, Keyed::<SetKind>::new(hasher())),
            diverge(nodes, 3, List::default()),
            diverge(nodes, 0, Single::<CellKind>::default()),
            diverge(nodes, 2, Single::<OnceKind>::default()),
            diverge(nodes, 3, Lease::default()),
            diverge(nodes, 0, Leases::default()),
            diverge(nodes, 2, Queue::<u8>::new(hasher(), 9)),
        )
    });
    tokio::time::timeout(testkit::seconds(40), all)
        .await
        .expect("it ends");
}

async fn salt<S: Served>(nodes: &[Network], empty: S, grant: impl Fn() -> S::Operation<'static>) {
    let writer = open(&nodes[0], Role::Writer, true, &empty).await;
    let reader = open(&nodes[1], Role::Reader, false, &empty).await;
    assert_eq!(writer.store.read().salt(), None);
    let version = writer.submit((), Ok(grant())).await.expect("committed");
    reader.when.reaches(version).await;
    assert!(reader.store.read().salt().is_some());

    let (content, mut saved) = (reader.store.read().clone(), Vec::new());
    content.save(&mut saved).expect("saved");
    let restored = Content::restore(empty, &mut &saved[..]).expect("restored");
    assert_eq!(restored.salt(), content.salt());
    assert_eq!(restored.digest().ok(), content.digest().ok());

    // After a recovery, the state has the salt of the lineage that it was inherited from.
    let inherited = Packed(encode::<()>(&Command::Salt(7)).expect("encoded").into());
    writer.group.execute(inherited).await.expect("committed");
    writer.submit((), Ok(grant())).await.expect("committed");
    assert_eq!(writer.store.read().salt(), content.salt());
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_are_salted_before_the_first_grant_and_again_after_a_recovery() {
    let nodes = &nodes(2).await;
    let acquire = || LeaseOperation::Acquire {
        attempt: Raw(&[1; 16]),
        holder: Raw(&[2; 32]),
        lease: 60_000,
    };
    let all = Box::pin(async {
        tokio::join!(
            salt(nodes, Lease::default(), acquire),
            salt(nodes, Leases::default(), || ([3; 32], acquire())),
            salt(nodes, Queue::<u8>::new(hasher(), 9), || {
                QueueOperation::Claim(1)
            }),
        )
    });
    tokio::time::timeout(testkit::seconds(40), all)
        .await
        .expect("it ends");
}

// Guarantees: I2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stray_predecessor_is_reported_until_it_is_discarded() {
    use {
        crate::state::succession::{Phase, Seal},
        testkit::future::until,
    };
    let nodes = nodes(1).await;
    let list = open(&nodes[0], Role::Writer, true, &List::default()).await;
    assert!(
        list.store
            .content
            .write()
            .state
            .add(Item::new(0, &[1; 32], &[0; 48]))
    );
    let seal = Seal {
        id: Digest::random(),
        successor: Digest::random(),
        phase: Phase::Stray,
    };
    let is_reported = || {
        list.status()
            .problems
            .iter()
            .any(|problem| problem.kind == "stray predecessor")
    };
    list.transition(Transition::Seal { after: 0, seal })
        .await
        .unwrap();
    until("the problem begins", is_reported).await;
    list.transition(Transition::Discard).await.unwrap();
    until("the problem ends", || !is_reported()).await;
}
