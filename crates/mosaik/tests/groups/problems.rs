//! Lost writes and forks are reported, and never leave two truths behind.

use {
    crate::support::{
        data_dirs,
        groups::{join_with, late, quick, together},
        network_id, node, node_knowing, nodes_on_disk, on_disk, succeeds, until, within,
    },
    mosaik::{
        Digest, Network,
        collections::{CollectionConfig, Map},
        groups::{ConsensusConfig, MergePolicy},
        inspect::Problem,
    },
    std::fs,
    testkit::TempDir,
};

type Words = Map<u8, String>;

const WORD: &str = "ACKNOWLEDGED";

fn open(node: &Network) -> Words {
    let config = CollectionConfig::default().with_consensus(together(3));
    Words::writer_with_config(node, "words", config)
}

fn problem(node: &Network, kind: &str) -> Option<Problem> {
    node.inspect()
        .problems
        .into_iter()
        .find(|it| it.kind == kind)
}

async fn error(node: &Network, kind: &str) -> Problem {
    until(kind, || problem(node, kind).is_some()).await;
    let problem = problem(node, kind).expect("it lasts");
    assert!(problem.is_error);
    problem
}

/// Commits [`WORD`] on the first two of three voters and stops all. The second one's journal is then
/// zeroed from `kept` bytes into that commit.
async fn lose_a_write(id: Digest, kept: usize) -> [TempDir; 3] {
    let directories = data_dirs();
    let mut nodes = nodes_on_disk(id, &directories).await;
    let maps: Vec<_> = nodes.iter().map(open).collect();
    for map in &maps {
        within("online", map.when().online()).await;
        succeeds("a write", map.insert(0, "old".into())).await;
    }
    within("closed", nodes.remove(2).close()).await;
    let tables = fs::read(directories[1].file("groups.redb")).expect("read");
    succeeds("a write", maps[0].insert(0, WORD.into())).await;
    let mut journal = fs::read(directories[1].file("journal-0")).expect("read");
    for node in nodes {
        within("closed", node.close()).await;
    }
    let word = journal
        .windows(WORD.len())
        .position(|it| it == WORD.as_bytes());
    let before = &journal[..word.expect("the write")];
    let frame = before
        .windows(8)
        .rposition(|it| it == b"mosaikJ1")
        .expect("its frame")
        - 8;
    journal[frame + kept..].fill(0);
    fs::write(directories[1].file("journal-0"), journal).expect("written");
    fs::write(directories[1].file("groups.redb"), tables).expect("written");
    directories
}

async fn all_hold(maps: &[Words], value: &str) {
    let holds =
        |map: &Words| map.get(&0).as_deref() == Some(value) && map.status().can_lose == Some(1);
    until("one value", || maps.iter().all(holds)).await;
    for map in maps {
        succeeds("a write", map.insert(1, String::new())).await;
        assert_eq!(
            succeeds("a read", map.get_strong(&0)).await.as_deref(),
            Some(value)
        );
    }
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_a_damaged_tail_waits_for_the_intact_copy() {
    let id = network_id();
    let directories = lose_a_write(id, 40).await;
    let mut nodes = nodes_on_disk(id, &directories[1..]).await;
    let mut maps: Vec<_> = nodes.iter().map(open).collect();
    error(&nodes[0], "damaged log").await;
    let waits = |map: &Words| map.status().stall.is_some_and(|it| it.missing.len() == 1);
    until("a stall", || maps.iter().all(waits)).await;
    assert!(
        maps[0]
            .status()
            .stall
            .is_some_and(|it| it.to_string().contains("damaged"))
    );

    nodes.push(on_disk(id, directories[0].path(), Some(&nodes[0])).await);
    maps.push(open(&nodes[2]));
    all_hold(&maps, WORD).await;
    until("health", || {
        nodes.iter().all(|node| node.inspect().is_healthy())
    })
    .await;
    let mark = directories[1].file(format!("suspect-{}", maps[0].group_id()));
    until("the mark is gone", || !mark.exists()).await;
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tail_that_vanished_ends_as_a_reported_conflict() {
    let id = network_id();
    let directories = lose_a_write(id, 0).await;
    let mut nodes = nodes_on_disk(id, &directories[1..]).await;
    let mut maps: Vec<_> = nodes.iter().map(open).collect();
    within("online", maps[0].when().online()).await;
    succeeds("a write", maps[0].insert(2, String::new())).await;

    nodes.push(on_disk(id, directories[0].path(), Some(&nodes[0])).await);
    maps.push(open(&nodes[2]));
    let conflict = error(&nodes[2], "conflicting log").await;
    all_hold(&maps, "old").await;
    let mut kept = fs::read_dir(directories[0].file("set-aside")).expect("listed");
    let kept = kept.next().expect("a copy").expect("listed").path();
    assert!(
        conflict.remedy.contains(&*kept.to_string_lossy()),
        "{conflict:?}"
    );
    let tables = fs::read(kept.join("groups.redb")).expect("read");
    assert!(tables.windows(WORD.len()).any(|it| it == WORD.as_bytes()));
    assert!(!nodes[2].inspect().is_healthy());
}

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fork_is_an_error_whether_or_not_it_merges() {
    for merge_policy in [MergePolicy::Refuse, MergePolicy::Resubmit] {
        let id = network_id();
        let (first, second) = (node(id).await, node(id).await);
        let config = ConsensusConfig {
            merge_policy,
            ..quick()
        };
        let groups = [&first, &second].map(|node| join_with(node, config.clone()));
        for (group, commands) in groups.iter().zip([3, 1]) {
            within("online", group.when().online()).await;
            succeeds("commands", group.execute_many(0..commands)).await;
        }
        second.discovery().dial(first.local().addr()).await;
        if merge_policy == MergePolicy::Resubmit {
            error(&second, "merged fork").await;
            continue;
        }
        assert_eq!(
            error(&first, "forked group").await,
            error(&second, "forked group").await
        );
        within("closed", second.close()).await;
        until("health", || first.inspect().is_healthy()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_outlives_its_only_disk_says_so() {
    let (id, [directory]) = (network_id(), data_dirs());
    let keeper = on_disk(id, directory.path(), None).await;
    let others = [
        node_knowing(id, &keeper).await,
        node_knowing(id, &keeper).await,
    ];
    let kept = join_with(&keeper, quick());
    let _groups = others.each_ref().map(|node| join_with(node, late()));
    within("three voters", kept.when().resilient(1)).await;
    let is_reported = || {
        others
            .iter()
            .any(|node| problem(node, "no durable voter").is_some())
    };
    assert!(!is_reported());
    within("closed", keeper.close()).await;
    until("the report", is_reported).await;
    let keeper = on_disk(id, directory.path(), Some(&others[0])).await;
    let _kept = join_with(&keeper, quick());
    until("its end", || !is_reported()).await;
}
