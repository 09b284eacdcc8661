//! Tests merging collections that were bootstrapped twice by disconnected writers.

use {
    super::{
        alone, among, config,
        support::{
            data_dirs,
            groups::{event, together},
            isolated, network_id, node, node_knowing, nodes, nodes_on_disk, succeeds, until,
            within,
        },
    },
    futures::{StreamExt, future::join_all},
    mosaik::{
        Network,
        collections::{Cell, Change, Error, Lock, Map, Once, PriorityQueue, Set, Update},
        groups::{ConsensusConfig, Event, Role},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        fmt::Debug,
        time::{Duration, Instant},
    },
    testkit::{TempDir, seconds},
};

// Guarantees: G5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn independently_created_maps_merge_their_entries() {
    let network = network_id();
    let (first, second) = (node(network).await, node(network).await);
    let open = |node| Map::<u8, char>::writer_with_config(node, "map", alone());
    let (one, two) = (open(&first), open(&second));
    for map in [&one, &two] {
        within("online", map.when().online()).await;
    }
    let many = one.extend([(1, 'a'), (2, 'b')]);
    within("here", many).await.expect("it is written");
    succeeds("here", one.insert(3, 'c')).await;
    succeeds("there", two.insert(4, 'd')).await;
    // The merge replaces the contents on the side that loses, and its watchers must be told.
    let mut changes = [one.changes(), two.changes()];
    second.discovery().dial(first.local().addr()).await;
    let all = BTreeMap::from([(1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')]);
    let content = |map: &Map<u8, char>| map.iter().collect::<BTreeMap<_, _>>();
    until("both have all", || {
        [&one, &two].iter().all(|map| content(map) == all)
    })
    .await;
    for changes in &mut changes {
        let mut copy = BTreeMap::new();
        within("a watcher has all", async {
            while copy != all {
                match changes.next().await.expect("the network is open") {
                    Update::Content { entries, .. } => copy = entries.into_iter().collect(),
                    Update::Changed { changes, .. } => {
                        for change in changes {
                            match change {
                                Change::Added((key, value)) => drop(copy.insert(key, value)),
                                other => panic!("{other:?}"),
                            }
                        }
                    }
                    other => panic!("{other:?}"),
                }
            }
        })
        .await;
    }
    within("online", two.when().online()).await;
    let version = succeeds("a write", two.remove(&1)).await;
    within("the version", one.when().reaches(version)).await;
    assert_eq!(one.len(), 3);
}

/// Two nodes of one network that do not know each other.
async fn strangers() -> [Network; 2] {
    let network = network_id();
    [node(network).await, node(network).await]
}

async fn meet([first, second]: &[Network; 2]) {
    second.discovery().dial(first.local().addr()).await;
}

async fn ok<T, E: Debug>(write: impl Future<Output = Result<T, E>>) -> T {
    within("a write", write).await.expect("it is written")
}

async fn is_displaced<T, I>(operation: impl Future<Output = Result<T, Error<I>>>) {
    let error = within("an answer", operation).await.err();
    assert!(matches!(error, Some(Error::Displaced(_))), "{error:?}");
}

/// Opens a collection on two unconnected nodes, and waits until each has formed its own copy.
macro_rules! twice {
    ($kind:ty, $nodes:expr) => {{
        let both = $nodes
            .each_ref()
            .map(|node| <$kind>::new_with_config(node, "twice", alone()));
        for one in &both {
            within("online", one.when().online()).await;
        }
        both
    }};
}

/// The side with more commands wins a merge. Writing this many makes a side the winner.
const WINNING_COMMANDS: u8 = 40;

// Guarantees: H1 to H4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_and_additions_carry_over_and_conflicts_are_reported() {
    let nodes = strangers().await;
    let [winner, loser] = twice!(Map<char, u32>, nodes);
    for _ in 0..WINNING_COMMANDS {
        ok(winner.add('n', 1)).await;
    }
    ok(winner.insert('k', 1)).await;
    ok(loser.add('n', 2)).await;
    ok(loser.insert('a', 10)).await;
    let transfer = loser.transaction().expect('a', Some(10));
    ok(transfer.insert('a', 7).insert('b', 3).commit()).await;
    // A write that failed on the losing fork must not take effect in the merge.
    assert!(
        !ok(loser.compare_exchange('k', Some(1), Some(9)))
            .await
            .applied()
    );
    ok(loser.transaction().insert('j', 2).insert('k', 2).commit()).await;
    meet(&nodes).await;
    for map in [&winner, &loser] {
        until("the conflict is reported", || map.displaced_count() == 1).await;
        assert_eq!(map.displaced()[0].written, [('j', 2), ('k', 2)]);
        let merged = BTreeMap::from([('a', 7), ('b', 3), ('k', 1), ('n', 42)]);
        assert_eq!(map.iter().collect::<BTreeMap<_, _>>(), merged);
    }
}

// Guarantees: H1 to H4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_writer_of_the_losing_side_is_told_once() {
    let nodes = strangers().await;
    let [winner, loser] = twice!(Map<u8, u8>, nodes);
    let outsider = node_knowing(*nodes[1].network_id(), &nodes[1]).await;
    let client = |node| Map::<u8, u8>::client_with_config(node, "twice", alone());
    let (unaffected, writing, reading, listing) = (
        client(&nodes[0]),
        client(&outsider),
        client(&outsider),
        client(&nodes[1]),
    );
    for _ in 0..WINNING_COMMANDS {
        ok(unaffected.insert(0, 0)).await;
    }
    ok(loser.insert(0, 1)).await;
    for client in [&writing, &reading, &listing] {
        ok(client.insert(0, 1)).await;
    }
    meet(&nodes).await;
    until("the conflicts are reported", || {
        loser.displaced_count() == 4
    })
    .await;

    // Nobody would see this write's error, so it runs.
    drop(loser.insert(2, 2));
    until("it has run", || loser.contains_key(&2)).await;
    // Serving clients does not use up the error of the node's own program.
    is_displaced(writing.insert(1, 1)).await;
    is_displaced(reading.get(&0)).await;
    is_displaced(async { listing.entries().next().await.expect("an error") }).await;
    is_displaced(loser.insert(1, 1)).await;
    assert_eq!(ok(winner.get_strong(&1)).await, None);
    for client in [&unaffected, &writing, &reading, &listing] {
        ok(client.insert(3, 3)).await;
        assert_eq!(ok(client.get(&0)).await, Some(0));
    }
    ok(loser.insert(1, 1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_loser_learns_its_conflicts_from_a_compacted_winner() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    let durable = || isolated(network).with_data_dir(directory.path()).build();
    let nodes = [node(network).await, ok(durable()).await];
    let [winner, loser] = twice!(Map<u8, String>, nodes);
    let large = |turn: u8| turn.to_string().repeat(256 << 10);
    within("a compaction", async {
        while winner.status().snapshot.is_zero() {
            ok(winner.insert(0, large(0))).await;
        }
    })
    .await;
    // These writes overwrite each other, and are too large for the merge to replay in one batch.
    for turn in 0..10 {
        ok(loser.insert(1, large(turn))).await;
    }
    ok(loser.insert(0, "lost".to_owned())).await;
    let [first, second] = nodes;
    within("closed", second.close()).await;
    drop(loser);
    let nodes = [first, ok(durable()).await];
    let loser = Map::<u8, String>::writer_with_config(&nodes[1], "twice", alone());
    meet(&nodes).await;
    until("the conflict is reported", || loser.displaced_count() == 1).await;
    assert_eq!(loser.displaced()[0].written, [(0, "lost".to_owned())]);
    assert!(loser.get(&0) == Some(large(0)) && loser.get(&1) == Some(large(9)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_the_loser_never_committed_carries_over() {
    let (network, directories) = (network_id(), data_dirs::<3>());
    // The leader must append a write after it has lost its followers, and it steps down one
    // election timeout later.
    let settings = config(ConsensusConfig {
        election_timeout: seconds(3),
        ..together(3)
    });
    let open = |node: &Network| Map::<u8, u8>::writer_with_config(node, "map", settings.clone());
    let side = nodes_on_disk(network, &directories).await.into_iter();
    let mut side: Vec<_> = side
        .map(|node| {
            let map = open(&node);
            (node, map)
        })
        .collect();
    let others = nodes(network, 3).await;
    let winners: Vec<_> = others.iter().map(open).collect();
    within("online", winners[0].when().online()).await;
    for _ in 0..WINNING_COMMANDS {
        ok(winners[0].insert(0, 0)).await;
    }
    within("online", side[0].1.when().online()).await;
    ok(side[0].1.insert(1, 1)).await;
    side.sort_by_key(|(_, map)| map.status().role == Role::Leader);
    let (survivor, loser) = side.pop().expect("there are three");
    let (followers, copies): (Vec<_>, Vec<_>) = side.into_iter().unzip();
    // Closing a node's connections can take seconds, so write as soon as its group has stopped.
    let closing = tokio::spawn(join_all(followers.into_iter().map(Network::close)));
    until("the followers stop", || {
        copies.iter().all(|map| map.status().role == Role::Stopped)
    })
    .await;
    let _unanswered = loser.insert(1, 2);
    until("the write is appended", || {
        loser.status().last > loser.status().committed
    })
    .await;
    ok(closing).await;
    survivor.discovery().dial(others[0].local().addr()).await;
    until("it is carried over", || winners[0].get(&1) == Some(2)).await;
    assert_eq!(winners[0].displaced_count(), 0);
}

// Guarantees: H1 to H4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finished_jobs_stay_finished_and_claims_end() {
    const LEASE: Duration = Duration::from_hours(1);
    let nodes = strangers().await;
    let [winner, loser] = twice!(PriorityQueue<u8, char, u8>, nodes);
    // Both sides claim a job at the same log position. The merge must not confuse the two claims.
    ok(winner.insert(0, 'w', 0)).await;
    ok(loser.insert(0, 'l', 0)).await;
    let kept = ok(winner.claim_next(LEASE)).await;
    let ended = ok(loser.claim_next(LEASE)).await;
    for _ in 0..WINNING_COMMANDS {
        ok(winner.insert(1, 'b', 0)).await;
    }
    for job in ['b', 'c'] {
        ok(loser.insert(1, job, 0)).await;
        ok(ok(loser.claim_next(LEASE)).await.done()).await;
    }
    ok(loser.insert(5, 'w', 5)).await;
    meet(&nodes).await;
    until("the conflict is reported", || loser.displaced_count() == 1).await;
    assert_eq!(loser.displaced()[0].written, [(5, 'w', 5)]);
    within("online", loser.when().online()).await;
    let token = ended.token();
    assert!(!ok(ended.done()).await.applied());
    assert!(ok(kept.done()).await.applied());
    // Ending a claim has left the error to the worker's next call.
    is_displaced(loser.claim(LEASE)).await;
    let again = ok(winner.claim_next(LEASE)).await;
    assert_eq!((*again.key(), winner.len()), ('l', 1));
    assert!(again.token() > token);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merged_set_and_vector_removals_keep_the_winners_values() {
    let nodes = strangers().await;
    let sets = twice!(Set<u8>, nodes);
    let lists = twice!(mosaik::collections::Vec<u8>, nodes);
    for value in 0..WINNING_COMMANDS {
        ok(sets[0].insert(value)).await;
        ok(lists[0].push_back(value)).await;
    }
    ok(sets[1].insert(99)).await;
    ok(sets[1].clear()).await;
    ok(sets[1].extend([0, WINNING_COMMANDS])).await;
    ok(lists[1].extend([99, WINNING_COMMANDS])).await;
    ok(lists[1].pop_front()).await;
    meet(&nodes).await;
    for (set, list) in sets.iter().zip(&lists) {
        until("the set", || {
            set.iter()
                .collect::<BTreeSet<_>>()
                .into_iter()
                .eq(0..=WINNING_COMMANDS)
        })
        .await;
        until("the vector", || list.iter().eq(0..=WINNING_COMMANDS)).await;
        assert_eq!(set.displaced_count() + list.displaced_count(), 0);
        ok(set.refreshed()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cells_keep_the_value_of_the_winner_and_report_the_other() {
    let nodes = strangers().await;
    let (cells, onces) = (twice!(Cell<u8>, nodes), twice!(Once<u8>, nodes));
    for (side, value) in [(0, 1), (0, 1), (1, 2)] {
        ok(cells[side].write(value)).await;
        ok(onces[side].write(value)).await;
    }
    meet(&nodes).await;
    for (cell, once) in cells.iter().zip(&onces) {
        until("reported", || {
            cell.displaced_count() + once.displaced_count() == 2
        })
        .await;
        assert_eq!((cell.read(), once.read()), (Some(1), Some(1)));
        assert_eq!(cell.displaced()[0].written, [2]);
        assert_eq!(once.displaced()[0].written, [2]);
    }
    is_displaced(cells[1].read_strong()).await;
    is_displaced(onces[1].write(3)).await;
    assert_eq!(ok(cells[1].read_strong()).await, Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_of_the_losing_side_is_lost() {
    let nodes = strangers().await;
    let [winner, loser] = twice!(Lock, nodes);
    for _ in 0..WINNING_COMMANDS {
        ok(ok(winner.acquire()).await.release()).await;
    }
    let guard = ok(loser.acquire()).await;
    meet(&nodes).await;
    until("merged", || {
        loser.status().lineage == winner.status().lineage
    })
    .await;
    within("it is lost", guard.lost()).await;
    assert!(ok(winner.acquire()).await.token() > guard.token());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_queue_waits_for_claims_and_merges_after_compaction() {
    const LEASE: Duration = Duration::from_secs(2);
    type Jobs = PriorityQueue<u8, char, String>;
    let (network, directories) = (network_id(), data_dirs::<3>());
    let start = async |directories: &[TempDir]| {
        let nodes = nodes_on_disk(network, directories).await;
        let open = |node| Jobs::writer_with_config(node, "jobs", among(3));
        let queues: Vec<_> = nodes.iter().map(open).collect();
        (nodes, queues)
    };
    let close =
        |nodes: Vec<Network>| within("closed", join_all(nodes.into_iter().map(Network::close)));
    let (mut all, queues) = start(&directories).await;
    let loser = &queues[0];
    within("online", loser.when().online()).await;
    ok(loser.insert(0, 'a', String::new())).await;
    within("a compaction", async {
        while queues.iter().any(|queue| queue.status().snapshot.is_zero()) {
            ok(loser.insert(1, 'b', "b".repeat(256 << 10))).await;
        }
    })
    .await;
    let before = ok(loser.claim_next(LEASE)).await;
    let token = before.token().number();
    ok(before.release()).await;
    close(all.split_off(1)).await;
    within("a stall", loser.when().stalled()).await;
    let recovered = Instant::now();
    ok(loser.recover()).await;
    let job = ok(loser.claim_next(LEASE)).await;
    assert!(recovered.elapsed() > LEASE / 2 && job.token().number() > token + (1 << 20));
    assert!(ok(job.done()).await.applied());
    let last = ok(loser.insert(1, 'b', "lost".to_owned())).await;
    close(all).await;

    let (majority, winners) = start(&directories[1..]).await;
    within("online", winners[0].when().online()).await;
    while ok(winners[0].insert(1, 'b', "won".to_owned()))
        .await
        .as_u64()
        < last.as_u64() + 9
    {}
    let mut events = winners[0].events();
    let (back, losers) = start(&directories[..1]).await;
    back[0].discovery().dial(majority[0].local().addr()).await;
    for queue in [&winners[0], &losers[0]] {
        until("the conflict is reported", || queue.displaced_count() == 1).await;
        assert_eq!(queue.displaced()[0].written, [(1, 'b', "lost".to_owned())]);
        assert_eq!(queue.len(), 1, "the finished job is gone");
    }
    let displaced = Event::Displaced { writes: 1 };
    event(&mut events, |event| (event == displaced).then_some(())).await;
}
