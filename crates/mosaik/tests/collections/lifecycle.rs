//! Tests how collections stall, and how they are left, deleted and recovered.

use {
    super::{
        alone, config, later,
        support::{
            data_dirs, groups::late, network_id, node_knowing, nodes, on_disk, succeeds, until,
            within,
        },
    },
    futures::StreamExt,
    mosaik::{
        Network,
        collections::{Error, Lock, Map, Once, Update},
        groups::{ConsensusConfig, ManageError},
        network::control,
    },
    std::time::Duration,
    testkit::TempDir,
};

type Letters = Map<u8, char>;

/// Closes a node and counts the groups that stay in its directory.
pub async fn stored_groups(node: Network, directory: &TempDir) -> usize {
    within("closed", node.close()).await;
    let status = control::status(directory.path()).await;
    status.expect("the directory opens").groups.len()
}

/// Starts a node in each directory. All are voters of one map, which holds a single entry.
async fn keepers(directories: &[TempDir]) -> (Vec<Network>, Vec<Letters>) {
    let network = network_id();
    let (mut nodes, mut maps) = (Vec::new(), Vec::new());
    for directory in directories {
        let node = on_disk(network, directory.path(), nodes.first()).await;
        let config = if nodes.is_empty() { alone() } else { later() };
        let map = Letters::writer_with_config(&node, "map", config);
        within("online", map.when().online()).await;
        nodes.push(node);
        maps.push(map);
    }
    maps[0].insert(1, 'a').await.expect("it is written");
    for map in &maps {
        let is_ready = || map.status().voters().count() == maps.len() && !map.is_empty();
        until("all vote", is_ready).await;
    }
    (nodes, maps)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_leave_one_by_one_and_the_last_one_has_to_delete() {
    let directories = data_dirs::<3>();
    let (nodes, maps) = keepers(&directories).await;
    for (map, left) in maps.iter().zip([2, 1]) {
        within("left", map.leave()).await.expect("others remain");
        until("fewer vote", || maps[2].status().voters().count() == left).await;
    }
    assert_eq!(maps[2].leave().await, Err(ManageError::LastVoter));
    assert_eq!(maps[2].get(&1), Some('a'));

    let watcher = node_knowing(*nodes[2].network_id(), &nodes[2]).await;
    let reader = Letters::reader_with_config(&watcher, "map", later());
    within("online", reader.when().online()).await;
    let last = maps[2].clone();
    let deleted = tokio::spawn(async move { last.delete().await });
    assert_eq!(within("deleted", deleted).await.expect("it ends"), Ok(()));
    until("the reader's copy is empty", || reader.is_empty()).await;
    reader.leave().await.expect("a reader needs no majority");
    for (node, directory) in nodes.into_iter().zip(&directories) {
        assert_eq!(stored_groups(node, directory).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_lock_and_a_shared_once_cannot_be_deleted() {
    let nodes = nodes(network_id(), 2).await;
    let lock = Lock::new_with_config(&nodes[0], "lock", alone());
    let once = Once::<u8>::writer_with_config(&nodes[0], "once", alone());
    let guard = succeeds("the lock", lock.acquire()).await;
    assert_eq!(lock.delete().await, Err(ManageError::InUse));
    guard.release().await.expect("released");
    assert_eq!(lock.delete().await, Ok(()));

    let reader = Once::<u8>::reader_with_config(&nodes[1], "once", later());
    within("online", reader.when().online()).await;
    once.write(1).await.expect("it is written");
    assert_eq!(once.delete().await, Err(ManageError::InUse));
    reader.leave().await.expect("it leaves");
    until("alone", || once.status().members.len() == 1).await;
    assert_eq!(once.delete().await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_removes_a_voter_that_is_gone() {
    let directories = data_dirs::<3>();
    let (mut nodes, maps) = keepers(&directories).await;
    let gone = nodes[2].local().id();
    within("closed", nodes.remove(2).close()).await;
    let follower = usize::from(maps[0].status().leader == Some(nodes[0].local().id()));
    let (map, itself) = (&maps[follower], nodes[follower].local().id());
    assert_eq!(
        map.remove_member(itself).await,
        Err(ManageError::StillRunning)
    );
    assert_eq!(within("removed", map.remove_member(gone)).await, Ok(()));
    assert_eq!(map.status().voters().count(), 2);
    assert_eq!(map.remove_member(gone).await, Err(ManageError::NotAMember));
}

// Guarantees: H1 to H4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stall_is_reported_to_all_handles_until_recovery() {
    let directories = data_dirs::<3>();
    let (mut nodes, maps) = keepers(&directories).await;
    assert_eq!(maps[0].recover().await, Err(ManageError::NotStalled));
    let guest = node_knowing(*nodes[0].network_id(), &nodes[0]).await;
    let short_timeout = config(ConsensusConfig {
        forward_timeout: Duration::from_millis(500),
        query_timeout: Duration::from_millis(500),
        ..late()
    });
    let map = Letters::writer_with_config(&guest, "map", short_timeout.without_vote());
    within("online", map.when().online()).await;
    let (mut plain, mut updates) = (map.changes(), map.changes().with_stalls());
    assert!(matches!(plain.next().await, Some(Update::Content { .. })));
    assert!(matches!(updates.next().await, Some(Update::Content { .. })));

    let gone = nodes[2].local().id();
    futures::future::join_all(nodes.drain(1..).map(Network::close)).await;
    let stall = within("the voter knows", maps[0].when().stalled()).await;
    assert!(stall.missing.contains(&gone), "{stall}");
    let update = within("the watcher knows", updates.next()).await;
    assert!(matches!(update, Some(Update::Stalled { .. })), "{update:?}");
    assert!(futures::poll!(plain.next()).is_pending());
    let explains = |text: String| {
        assert!(text.contains(&gone.fmt_short().to_string()), "{text}");
        assert!(text.contains("mosaik group recover"), "{text}");
    };
    let error = map.insert(2, 'b').await.expect_err("no majority");
    assert!(matches!(error, Error::Offline((2, 'b'))), "{error:?}");
    assert_eq!(
        error.to_string(),
        "Offline",
        "the text depends only on the value"
    );
    assert!(matches!(map.refreshed().await, Err(Error::Offline(()))));
    explains(map.status().stall.expect("the writer knows").to_string());
    assert_eq!(guest.inspect().groups[0].failed_writes, 1);
    explains(maps[0].leave().await.expect_err("no majority").to_string());

    assert_eq!(map.recover().await, Err(ManageError::CannotVote));
    assert_eq!(within("recovered", maps[0].recover()).await, Ok(()));
    assert_eq!(maps[0].get(&1), Some('a'));
    maps[0].insert(2, 'c').await.expect("it is written");
    within("the watcher knows", async {
        while !matches!(updates.next().await.expect("open"), Update::Resumed { .. }) {}
    })
    .await;
}
