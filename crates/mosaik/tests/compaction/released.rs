//! Checks that data directories written by released versions still open without data loss.
//!
//! `fixtures/format-1.tgz` is one node's directory, written by commit `07a21ce`. It has three
//! groups: a ledger with a compacted log, a counter that was not shut down cleanly, and a group
//! with a command that the old version could encode but not decode.

use {
    super::{
        ledger::{Ledger, MANY, join},
        support::{
            groups::{self, Counter, join_machine, quick},
            lock_fixture, on_disk, succeeds, unpacked, within,
        },
    },
    mosaik::{
        Digest, Strong, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    mosaik_storage::DiskStore,
    serde::{Deserialize, Serialize},
    testkit::TempDir,
};

/// A command type that the mosaik version which wrote the fixture could encode but not decode.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Change {
    Add { n: i64 },
    Reset { to: i64 },
}

#[derive(Default)]
struct Tagged(i64);

impl StateMachine for Tagged {
    type Command = Change;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("tagged")
    }

    fn apply(&mut self, change: Change, _: &dyn ApplyContext) {
        match change {
            Change::Add { n } => self.0 += n,
            Change::Reset { to } => self.0 = to,
        }
    }

    fn query(&self, (): ()) -> i64 {
        self.0
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_released_versions_open_without_loss() {
    let _lock = lock_fixture();
    let directory = unpacked("format-1.tgz");
    // The second start checks that the directory still opens after this version has written to it.
    for start in 0..2 {
        let node = on_disk(Digest::from("format-1"), directory.path(), None).await;
        let ledger = join(&node, true);
        within("online", ledger.group.when().online()).await;
        assert_eq!(ledger.ledger().await, Ledger::of(0..MANY + start));
        ledger.enter([MANY + start]).await;

        let counter = join_machine(&node, "counter", Counter::default(), quick());
        within("online", counter.when().online()).await;
        let (sum, commands) = groups::sum(&counter).await;
        assert_eq!((sum, commands), (210, 20 + start));
        succeeds("a command", counter.execute(0)).await;

        let tagged = join_machine(&node, "tagged", Tagged::default(), quick());
        within("online", tagged.when().online()).await;
        let reset = Change::Reset { to: 5 };
        for change in [reset, Change::Add { n: 2 }] {
            let executed = within("a command", tagged.execute(change)).await;
            executed.expect("it opened again");
        }
        let sum = within("an answer", tagged.query((), Strong)).await;
        assert_eq!(*sum.expect("an answer").result(), 7);
        node.close().await;
    }
}

/// A backup must be recognized as a copy. This must also work for a store that was written
/// by an old version, which did not record the store's location.
// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_from_a_backup_of_a_released_directory_is_a_new_incarnation() {
    let _lock = lock_fixture();
    let (directory, backup) = (unpacked("format-1.tgz"), TempDir::new("data"));
    let backup = backup.file("backup");
    let store = DiskStore::open(directory.path()).expect("it opens");
    let made = store.back_up_with(&backup, &["identity"]);
    assert_eq!(made.expect("there is room").groups, 3);
    drop(store);
    let mut incarnations = Vec::new();
    for directory in [directory.path(), backup.as_path()] {
        let node = on_disk(Digest::from("format-1"), directory, None).await;
        let ledger = join(&node, true);
        within("online", ledger.group.when().online()).await;
        assert_eq!(ledger.ledger().await, Ledger::of(0..MANY));
        incarnations.push(ledger.group.status().incarnation);
        node.close().await;
    }
    assert_ne!(incarnations[0], incarnations[1]);
}
