//! Tests an old and a new version of a program that share collections.

use {
    super::{
        alone, among,
        support::{
            data_dirs, network_id, node, nodes, nodes_on_disk, on_disk, succeeds, until, within,
        },
    },
    futures::{FutureExt, StreamExt},
    mosaik::{
        Network,
        collections::{
            self, Cell, Change, Error, Lock, Map, Once, PriorityQueue, Set, Unreadable, Update,
            Version,
        },
    },
    serde::{Deserialize, Serialize},
    std::panic::{AssertUnwindSafe, catch_unwind},
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
enum OldPlan {
    #[default]
    Free,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
enum NewPlan {
    Team,
    #[default]
    Free,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct OldCard {
    number: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct NewCard {
    #[serde(default)]
    is_blocked: bool,
    number: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Old {
    balance: u64,
    plan: OldPlan,
    cards: Vec<OldCard>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct New {
    #[serde(default)]
    audits: u64,
    balance: u64,
    plan: NewPlan,
    cards: Vec<NewCard>,
}

/// Returns an account that has fields that the old version does not know.
fn extended(balance: u64) -> New {
    New {
        audits: 7,
        balance,
        plan: NewPlan::Free,
        cards: vec![NewCard {
            is_blocked: true,
            number: 1,
        }],
    }
}

/// Returns an account that the old version cannot read.
fn team() -> New {
    New {
        plan: NewPlan::Team,
        ..extended(1_000)
    }
}

fn plus_one(account: &Old) -> Old {
    Old {
        balance: account.balance + 1,
        ..account.clone()
    }
}

/// Opens a collection with two types, on the first two of `nodes`.
macro_rules! side_by_side {
    ($nodes:expr, $name:literal, $old:ty, $new:ty) => {{
        let old = <$old>::writer_with_config(&$nodes[0], $name, among(2));
        let new = <$new>::writer_with_config(&$nodes[1], $name, among(2));
        within("online", old.when().online()).await;
        within("online", new.when().online()).await;
        (old, new)
    }};
}

/// Checks that `read` panics, and names `instead`.
#[track_caller]
pub(super) fn panics<T>(instead: &str, read: impl FnOnce() -> T) {
    let panic = catch_unwind(AssertUnwindSafe(read))
        .err()
        .expect("the read panics");
    let text = panic.downcast_ref::<String>().expect("a message");
    assert!(text.contains(&format!("`{instead}`")), "{text}");
}

#[track_caller]
fn unreadable<T, I>(result: Result<T, Error<I>>) -> Unreadable {
    match result {
        Err(Error::Unreadable(_, why)) => why,
        Err(other) => panic!("another error: {other:?}"),
        Ok(_) => panic!("an unreadable value was taken for absent"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_on_a_map_takes_an_unreadable_value_for_absent() {
    let nodes = nodes(network_id(), 2).await;
    let (old, new) = side_by_side!(nodes, "map", Map<String, Old>, Map<String, New>);
    let (key, other) = (|| "team".to_owned(), || "free".to_owned());
    succeeds(
        "a write",
        new.extend([(key(), team()), (other(), extended(5))]),
    )
    .await;
    succeeds("up to date", old.refreshed()).await;

    assert!(old.mismatch().is_none());
    assert_eq!(old.get("free").map(|it| it.balance), Some(5));
    let why = old.try_get("team").expect_err("it has a new variant");
    assert_eq!(why.key(), Some(key()));
    let text = why.to_string();
    assert!(
        ["\"team\"", "New", "Team"]
            .iter()
            .all(|it| text.contains(it)),
        "{text}"
    );
    let errors = [
        old.try_iter().filter_map(Result::err).collect::<Vec<_>>(),
        old.try_range(..).filter_map(Result::err).collect(),
        old.try_with_prefix("t").filter_map(Result::err).collect(),
    ];
    assert!(errors.iter().all(|errors| *errors == [why.clone()]));
    assert!(old.contains_key("team") && old.len() == 2);

    let fresh = || Some(Old::default());
    unreadable(within("a read", old.get_strong("team")).await);
    unreadable(old.update(key(), |_| panic!("called")).await);
    unreadable(old.compare_exchange(key(), None, fresh()).await);
    unreadable(old.compare_exchange(key(), fresh(), None).await);
    unreadable(old.transaction().expect(key(), None).commit().await);

    panics("try_get", || old.get("team"));
    panics("try_iter", || old.iter().count());
    panics("try_iter", || old.values().count());
    panics("try_range", || old.range(..).count());
    panics("try_with_prefix", || old.with_prefix("t").count());
    assert_eq!(
        (old.lossy().get("team"), old.lossy().iter().count()),
        (None, 1)
    );
    let minute = core::time::Duration::from_mins(1);
    unreadable(old.insert(key(), Old::default()).await);
    unreadable(old.insert_with_ttl(key(), Old::default(), minute).await);
    unreadable(old.extend([(key(), Old::default())]).await);
    unreadable(
        old.transaction()
            .insert(key(), Old::default())
            .commit()
            .await,
    );
    assert_eq!(
        succeeds("a read", new.get_strong("team")).await,
        Some(team())
    );

    succeeds("on purpose", old.lossy().insert(key(), Old::default())).await;
    succeeds("readable again", old.insert(key(), Old::default())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_can_see_entries_become_unreadable_and_readable() {
    let nodes = nodes(network_id(), 2).await;
    let (old, new) = side_by_side!(nodes, "map", Map<u8, Old>, Map<u8, New>);
    succeeds("a write", new.extend([(1, extended(1)), (2, team())])).await;
    succeeds("up to date", old.refreshed()).await;
    let (mut plain, mut all) = (old.changes(), old.changes_in(1..).with_unreadable());
    let Some(Update::Content { entries, .. }) = within("content", all.next()).await else {
        panic!("the content comes first");
    };
    assert_eq!(entries.iter().filter(|entry| entry.is_err()).count(), 1);
    let key_of = |update| match update {
        Some(Update::Unreadable { entry, .. }) => entry.key::<u8>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(key_of(within("an entry", plain.next()).await), Some(2));
    let content = within("content", plain.next()).await;
    assert!(matches!(content, Some(Update::Content { entries, .. }) if entries.len() == 1));

    succeeds("a write", new.insert(1, team())).await;
    succeeds("a write", new.insert(1, extended(3))).await;
    fn only<T>(update: Option<Update<T>>) -> Change<T> {
        let Some(Update::Changed { mut changes, .. }) = update else {
            panic!("a change is next");
        };
        changes.remove(0)
    }
    let change = only(within("a change", all.next()).await);
    assert!(matches!(
        change,
        Change::Replaced {
            before: Ok(_),
            after: Err(_)
        }
    ));
    let change = only(within("a change", all.next()).await);
    assert!(matches!(
        change,
        Change::Replaced {
            before: Err(_),
            after: Ok(_)
        }
    ));
    for _ in ["its new value", "its old value"] {
        assert_eq!(key_of(within("an entry", plain.next()).await), Some(1));
    }
    let change = only(within("a change", plain.next()).await);
    assert!(matches!(change, Change::Added((1, Old { balance: 3, .. }))));
    unreadable(old.insert(2, Old::default()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cells_and_vectors_do_not_take_an_unreadable_value_for_absent() {
    let nodes = nodes(network_id(), 2).await;
    let (old, new) = side_by_side!(nodes, "cell", Cell<Old>, Cell<New>);
    succeeds("a write", new.write(team())).await;
    unreadable(within("a read", old.read_strong()).await);
    assert!(old.try_read().is_err() && old.is_some());
    unreadable(old.compare_exchange(None, Some(Old::default())).await);
    panics("try_read", || old.read());
    assert_eq!(old.lossy().read(), None);
    unreadable(old.write(Old::default()).await);
    succeeds("on purpose", old.lossy().write(Old::default())).await;

    let (old, new) = side_by_side!(nodes, "once", Once<Old>, Once<New>);
    succeeds("a write", new.write(team())).await;
    assert!(within("the value", old.try_await_value()).await.is_err());
    panics("try_await_value", || old.await_value().now_or_never());
    assert!(
        !succeeds("a write", old.write(Old::default()))
            .await
            .applied()
    );

    let (old, new) = side_by_side!(nodes, "vec", collections::Vec<Old>, collections::Vec<New>);
    succeeds("a write", new.extend([extended(0), team(), extended(2)])).await;
    succeeds("up to date", old.refreshed()).await;
    assert_eq!(old.try_get(1).expect_err("a new variant").index(), Some(1));
    assert_eq!(old.try_iter().filter(Result::is_err).count(), 1);
    panics("try_get", || old.get(1));
    panics("try_iter", || old.iter().count());
    assert_eq!(old.lossy().iter().count(), 2);
    succeeds("a removal", old.pop_front()).await;
    panics("try_front", || old.front());
    assert_eq!(
        old.try_back().map(|it| it.map(|it| it.balance)),
        Ok(Some(2))
    );
}

/// A key type whose versions accept different numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8")]
struct Below<const LIMIT: u8>(u8);

impl<const LIMIT: u8> TryFrom<u8> for Below<LIMIT> {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        (number < LIMIT).then_some(Self(number)).ok_or("too large")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_keys_are_reported() {
    let nodes = nodes(network_id(), 2).await;
    let (old, new) = side_by_side!(nodes, "set", Set<Below<10>>, Set<Below<100>>);
    succeeds("a write", new.extend([Below(1), Below(b'A')])).await;
    succeeds("up to date", old.refreshed()).await;
    let why = old
        .try_iter()
        .find_map(Result::err)
        .expect("65 is too large");
    assert!(why.to_string().contains("key b\"A\""), "{why}");
    panics("try_iter", || old.iter().count());
    assert_eq!((old.len(), old.lossy().iter().count()), (2, 1));

    let (old, new) = side_by_side!(nodes, "map", Map<Below<10>, u8>, Map<Below<100>, u8>);
    succeeds("a write", new.insert(Below(50), 1)).await;
    succeeds("up to date", old.refreshed()).await;
    assert!(old.try_iter().next().is_some_and(|entry| entry.is_err()));
    panics("try_iter", || old.keys().count());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_conditional_write_keeps_unknown_fields_or_is_refused() {
    let nodes = nodes(network_id(), 2).await;
    let (old, new) = side_by_side!(nodes, "map", Map<u8, Old>, Map<u8, New>);
    succeeds("a write", new.insert(1, extended(0))).await;
    succeeds("up to date", old.refreshed()).await;
    let read = |key: u8| old.get(&key).expect("it is readable");

    succeeds("an update", old.update(1, |it| it.as_ref().map(plus_one))).await;
    let exchange = old.compare_exchange(1, Some(read(1)), Some(plus_one(&read(1))));
    assert!(succeeds("an exchange", exchange).await.applied());
    let expecting = || old.transaction().expect(1, Some(read(1)));
    let edit = expecting().insert(1, plus_one(&read(1)));
    assert!(succeeds("an edit", edit.commit()).await.applied());
    let rename = expecting().insert(2, read(1)).remove(1);
    assert!(succeeds("a move", rename.commit()).await.applied());
    assert_eq!(
        succeeds("a read", new.get_strong(&2)).await,
        Some(extended(3))
    );

    let renumber = |account: Option<Old>| {
        let mut account = account?;
        account.cards[0].number = 2;
        Some(account)
    };
    let refused = within("an answer", old.update(2, renumber)).await;
    assert!(matches!(refused, Err(Error::UnknownFields { item: 2, .. })));
    let exchange = new.compare_exchange(2, Some(extended(3)), Some(extended(4)));
    assert!(succeeds("an exchange", exchange).await.applied());
    succeeds("on purpose", old.lossy().update(2, renumber)).await;
    let erased = succeeds("a read", new.get_strong(&2)).await;
    assert_eq!(erased.map(|it| (it.balance, it.audits)), Some((4, 0)));

    let (old, new) = side_by_side!(nodes, "cell", Cell<Old>, Cell<New>);
    succeeds("a write", new.write(extended(0))).await;
    for _ in 0..2 {
        let read = succeeds("a read", old.read_strong()).await;
        let exchange = old.compare_exchange(read.clone(), read.as_ref().map(plus_one));
        assert!(succeeds("an exchange", exchange).await.applied());
    }
    assert_eq!(
        succeeds("a read", new.read_strong()).await,
        Some(extended(2))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_fields_survive_concurrent_updates_a_rollback_and_restarts() {
    const TURNS: u64 = 50;
    let (network, directories) = (network_id(), data_dirs::<2>());
    let nodes = nodes_on_disk(network, &directories).await;
    let (old, new) = side_by_side!(nodes, "map", Map<u8, Old>, Map<u8, New>);
    succeeds("a write", new.insert(1, extended(0))).await;
    succeeds("up to date", old.refreshed()).await;
    let deposits = async {
        for _ in 0..TURNS {
            succeeds("a deposit", old.update(1, |it| it.as_ref().map(plus_one))).await;
        }
    };
    let audits = async {
        for _ in 0..TURNS {
            let audit = |it: New| New {
                audits: it.audits + 1,
                ..it
            };
            succeeds("an audit", new.update(1, |it| it.map(audit))).await;
        }
    };
    tokio::join!(deposits, audits);
    drop((old, new));
    let close =
        |nodes: Vec<Network>| futures::future::join_all(nodes.into_iter().map(Network::close));
    within("closed", close(nodes)).await;

    let nodes = nodes_on_disk(network, &directories).await;
    let (old, other) = side_by_side!(nodes, "map", Map<u8, Old>, Map<u8, Old>);
    succeeds(
        "after the rollback",
        old.update(1, |it| it.as_ref().map(plus_one)),
    )
    .await;
    drop((old, other));
    within("closed", close(nodes)).await;

    let first = on_disk(network, directories[0].path(), None).await;
    let second = on_disk(network, directories[1].path(), Some(&first)).await;
    let nodes = [first, second];
    let (new, _other) = side_by_side!(nodes, "map", Map<u8, New>, Map<u8, New>);
    let wanted = New {
        audits: 7 + TURNS,
        ..extended(TURNS + 1)
    };
    assert_eq!(new.get(&1), Some(wanted));
}

#[track_caller]
fn would_erase<I>(result: Result<Version, Error<I>>) {
    let Err(error @ Error::UnknownFields { .. }) = result else {
        panic!("{result:?}");
    };
    let text = error.to_string();
    assert!(
        text.contains("`update`") && text.contains("`lossy()`"),
        "{text}"
    );
}

/// Runs `$check` for each way to replace the value of key 1 through a map's replica or client.
macro_rules! each_replacement {
    ($map:expr, $value:expr, $check:expr) => {
        $check($map.insert(1, $value).await);
        $check(
            $map.insert_with_ttl(1, $value, core::time::Duration::MAX)
                .await,
        );
        $check($map.extend([(2, $value), (1, $value)]).await);
        $check($map.transaction().insert(1, $value).commit().await);
    };
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_replacing_write_erases_unknown_fields() {
    let nodes = nodes(network_id(), 3).await;
    let (old, new) = side_by_side!(nodes, "map", Map<u8, Old>, Map<u8, New>);
    succeeds("a write", new.insert(1, extended(0))).await;
    succeeds("up to date", old.refreshed()).await;
    // This client has yet to learn the collection's types.
    let client = Map::<u8, Old>::client_with_config(&nodes[2], "map", among(2));
    each_replacement!(client, Old::default(), would_erase);
    each_replacement!(old, Old::default(), would_erase);
    assert_eq!((new.get(&1), new.len()), (Some(extended(0)), 1));
    // The removal needs no check, and must not overtake the insert.
    let (inserted, removed) =
        futures::future::join(client.insert(2, Old::default()), client.remove(&2)).await;
    assert!(inserted.is_ok() && removed.is_ok_and(|version| version.applied()));
    succeeds("on purpose", client.lossy().insert(1, Old::default())).await;
    succeeds("nothing is unknown", client.insert(1, Old::default())).await;
    succeeds("up to date", new.refreshed()).await;
    succeeds("the newer version", new.insert(1, extended(1))).await;

    let (old, new) = side_by_side!(nodes, "cell", Cell<Old>, Cell<New>);
    succeeds("a write", new.write(extended(0))).await;
    succeeds("up to date", old.refreshed()).await;
    let client = Cell::<Old>::client_with_config(&nodes[2], "cell", among(2));
    would_erase(old.write(Old::default()).await);
    would_erase(client.set(Old::default()).await);

    let (old, new) =
        side_by_side!(nodes, "queue", PriorityQueue<u8, u8, Old>, PriorityQueue<u8, u8, New>);
    succeeds("a write", new.insert(0, 1, extended(0))).await;
    succeeds("up to date", old.refreshed()).await;
    let client = PriorityQueue::<u8, u8, Old>::client_with_config(&nodes[2], "queue", among(2));
    would_erase(old.insert(0, 1, Old::default()).await);
    would_erase(old.extend([(0, 1, Old::default())]).await);
    would_erase(old.update_value(&1, Old::default()).await);
    would_erase(
        old.insert_evicting_min(0, 1, Old::default())
            .await
            .map(|admission| admission.version),
    );
    would_erase(client.insert(0, 1, Old::default()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_has_not_heard_of_a_newer_type_erases_nothing() {
    let node = node(network_id()).await;
    let new = Map::<u8, New>::writer_with_config(&node, "map", alone());
    within("online", new.when().online()).await;
    let clients = [(); 3].map(|()| Map::<u8, Old>::client_with_config(&node, "map", alone()));
    for client in &clients {
        succeeds("a write", client.insert(0, Old::default())).await;
    }
    succeeds("a write", new.insert(1, extended(0))).await;

    let [pipelining, extending, transacting] = clients;
    // Only the first write fails, and the others keep their order.
    let (refused, inserted, removed) = futures::future::join3(
        pipelining.insert(1, Old::default()),
        pipelining.insert(2, Old::default()),
        pipelining.remove(&2),
    )
    .await;
    would_erase(refused);
    assert!(inserted.is_ok() && removed.is_ok_and(|version| version.applied()));
    would_erase(extending.extend([(1, Old::default())]).await);
    would_erase(
        transacting
            .transaction()
            .insert(1, Old::default())
            .commit()
            .await,
    );
    assert_eq!((new.get(&1), new.len()), (Some(extended(0)), 2));
}

#[track_caller]
fn is_held_back<I>(result: Result<Version, Error<I>>) {
    let Err(Error::UnreadableByMember(_, why)) = result else {
        panic!("{result:?}");
    };
    assert!(why.contains("Old") && why.contains("Team"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_a_connected_writer_cannot_read_is_refused() {
    let nodes = nodes(network_id(), 2).await;
    let (old, new) = side_by_side!(nodes, "map", Map<u8, Old>, Map<u8, New>);
    succeeds("a write", old.insert(1, Old::default())).await;
    succeeds("up to date", new.refreshed()).await;
    // Each node serves its own client.
    let served_by_old = Map::<u8, New>::client_with_config(&nodes[0], "map", among(2));
    is_held_back(served_by_old.insert(1, team()).await);
    drop(served_by_old);
    let client = Map::<u8, New>::client_with_config(&nodes[1], "map", among(2));
    each_replacement!(new, team(), is_held_back);
    each_replacement!(client, team(), is_held_back);
    succeeds("a readable value", new.insert(1, extended(0))).await;
    is_held_back(
        new.compare_exchange(1, Some(extended(0)), Some(team()))
            .await,
    );
    succeeds("on purpose", client.lossy().insert(2, team())).await;
    within("it has left", old.leave())
        .await
        .expect("another voter stays");
    within("it is accepted", async {
        while new.insert(3, team()).await.is_err() {
            tokio::time::sleep(core::time::Duration::from_millis(10)).await;
        }
    })
    .await;

    let (old, new) = side_by_side!(nodes, "cell", Cell<Old>, Cell<New>);
    succeeds("a write", old.write(Old::default())).await;
    succeeds("up to date", new.refreshed()).await;
    is_held_back(new.write(team()).await);

    let (old, new) = side_by_side!(nodes, "vec", collections::Vec<Old>, collections::Vec<New>);
    succeeds("a write", old.push_back(Old::default())).await;
    succeeds("up to date", new.refreshed()).await;
    is_held_back(new.push_back(team()).await);

    let (old, new) =
        side_by_side!(nodes, "queue", PriorityQueue<u8, u8, Old>, PriorityQueue<u8, u8, New>);
    succeeds("a write", old.insert(0, 1, Old::default())).await;
    succeeds("up to date", new.refreshed()).await;
    is_held_back(new.insert(0, 2, team()).await);
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_with_an_outdated_token_fails_after_one_attempt() {
    let node = node(network_id()).await;
    let lock = Lock::new_with_config(&node, "lock", alone());
    let map = Map::<u8, u8>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let former = map.fenced(succeeds("the lock", lock.acquire()).await.token());
    succeeds("an update", former.update(1, |_| Some(1))).await;
    let next = map.fenced(succeeds("the lock", lock.acquire()).await.token());
    succeeds("an update", next.update(1, |_| Some(2))).await;
    until("it is known", || former.is_fenced_out()).await;

    let mut attempts = 0;
    let update = former.update(1, |_| {
        attempts += 1;
        Some(3)
    });
    assert!(matches!(
        within("an end", update).await,
        Err(Error::Fenced(1))
    ));
    assert_eq!((attempts, map.get(&1)), (1, Some(2)));
    assert!(!next.is_fenced_out() && !map.is_fenced_out());
}

/// A key whose equal values can have different encodings.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct AnyCase(String);

impl PartialEq for AnyCase {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq_ignore_ascii_case(&other.0)
    }
}

impl Eq for AnyCase {}

impl core::hash::Hash for AnyCase {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.0.to_ascii_lowercase().hash(state);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_ends_if_the_stored_key_has_another_encoding() {
    let node = node(network_id()).await;
    let map = Map::<AnyCase, u8>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    succeeds("a write", map.insert(AnyCase("A".to_owned()), 1)).await;
    let update = map.update(AnyCase("a".to_owned()), |it| it.map(|it| it + 1));
    assert_eq!(
        (succeeds("an update", update).await, map.len()),
        (Some(2), 1)
    );
}
