//! Checks that a corrupt data directory is never used, silently reset or deleted.

use {
    crate::support::{
        data_dirs, durable_builder,
        groups::{join_machine, quick, together},
        machines::List,
        network_id, succeeds, until, within,
    },
    mosaik::{
        Digest, Network,
        groups::{ConsensusConfig, Consistency, Group},
        network::{DamagedData, Error},
    },
    std::{
        fs,
        path::{Path, PathBuf},
    },
    testkit::TempDir,
};

const TABLES: &str = "groups.redb";
const FILES: [&str; 4] = [TABLES, "journal-0", "journal-1", "identity"];
/// A unique command prefix, used to locate commands in the store's files.
const WORD: &str = "a word that stands in no other place ";

type Words = List<String>;

async fn start(
    network: Digest,
    directory: &Path,
    damaged: DamagedData,
    peer: Option<&Network>,
) -> Result<Network, Error> {
    let builder = durable_builder(network, directory, peer);
    let building = builder.with_damaged_data(damaged).build();
    Box::pin(within("a start", building)).await
}

fn join(node: &Network) -> Group<Words> {
    join_with(node, quick())
}

fn join_with(node: &Network, consensus: ConsensusConfig) -> Group<Words> {
    join_machine(node, "words", Words::default(), consensus)
}

async fn write(group: &Group<Words>, numbers: std::ops::Range<u32>) {
    within("online", group.when().online()).await;
    let words = numbers.map(|number| format!("{WORD}{number}"));
    succeeds("commands", group.execute_many(words)).await;
}

async fn count(group: &Group<Words>) -> usize {
    let answer = within("an answer", group.query((), Consistency::Strong)).await;
    let words: Vec<String> = answer.expect("an answer").into();
    words.len()
}

/// Returns the data directory of a node that committed ten commands and shut down.
async fn used(network: Digest) -> TempDir {
    let directory = TempDir::new("data");
    let node = start(network, directory.path(), DamagedData::Refuse, None).await;
    let node = node.expect("a node starts");
    let group = join(&node);
    write(&group, 0..10).await;
    drop(group);
    within("closed", node.close()).await;
    directory
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for name in FILES {
        fs::copy(from.join(name), to.join(name)).expect("copied");
    }
}

/// Flips a bit in every stored copy of command 3 in `files`.
fn spoil(directory: &Path, files: &[&str]) {
    let word = format!("{WORD}3");
    let mut places = 0;
    for name in files {
        let mut bytes = fs::read(directory.join(name)).expect("read");
        for at in 0..bytes.len() - word.len() {
            if bytes[at..].starts_with(word.as_bytes()) {
                bytes[at] ^= 1;
                places += 1;
            }
        }
        fs::write(directory.join(name), bytes).expect("written");
    }
    assert_ne!(places, 0, "it is stored somewhere");
}

/// Reads the store's files, skipping the database's first page, which changes when it is opened.
fn contents(directory: &Path) -> Vec<Option<Vec<u8>>> {
    let read = |name: &&str| {
        let mut bytes = fs::read(directory.join(name)).ok()?;
        bytes.drain(..if *name == TABLES { 4_096 } else { 0 });
        Some(bytes)
    };
    FILES.iter().map(read).collect()
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_data_is_reported_and_left_unchanged() {
    let network = network_id();
    let good = used(network).await;
    let cut = |path: PathBuf| {
        let bytes = fs::read(&path).expect("read");
        fs::write(&path, &bytes[..bytes.len() / 2]).expect("written");
    };
    for damage in 0..4 {
        let bad = TempDir::new("data");
        copy(good.path(), bad.path());
        let file = match damage {
            0 => {
                spoil(bad.path(), &[TABLES]);
                TABLES
            }
            1 => {
                cut(bad.file(TABLES));
                TABLES
            }
            2 => {
                fs::remove_file(bad.file(TABLES)).expect("removed");
                TABLES
            }
            _ => {
                cut(bad.file("journal-1"));
                "journal-1"
            }
        };
        let before = contents(bad.path());
        for _ in 0..2 {
            let refused = start(network, bad.path(), DamagedData::Refuse, None).await;
            let Err(Error::DamagedData { directory, damage }) = refused else {
                panic!("damage of {file} is refused, not {refused:?}");
            };
            assert_eq!(directory, bad.path());
            let path = bad.file(file).display().to_string();
            assert!(damage.starts_with(&path), "{damage}");
            assert!(damage.contains("damaged at"), "{damage}");
            assert!(before == contents(bad.path()), "nothing is changed");
        }
    }
    // An intact directory is not set aside.
    let node = start(network, good.path(), DamagedData::SetAside, None).await;
    let node = node.expect("a node starts");
    assert_eq!(node.set_aside(), None);
    let group = join(&node);
    within("online", group.when().online()).await;
    assert_eq!(count(&group).await, 10);
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_sets_damaged_data_aside_and_rejoins_as_a_new_incarnation() {
    let network = network_id();
    let directories = data_dirs::<3>();
    let mut nodes: Vec<Network> = Vec::new();
    for directory in &directories {
        let path = directory.path();
        let node = start(network, path, DamagedData::Refuse, nodes.first()).await;
        nodes.push(node.expect("a node starts"));
    }
    let join = |node: &Network| join_with(node, together(3));
    let mut groups: Vec<_> = nodes.iter().map(join).collect();
    write(&groups[2], 0..10).await;
    let id = nodes[2].local().id();
    let life = groups[2].status().incarnation;
    drop(groups.pop());
    within("closed", nodes.pop().expect("three").close()).await;
    write(&groups[0], 10..20).await;

    let place = directories[2].path();
    spoil(place, &[TABLES]);
    let bad = contents(place);
    let node = start(network, place, DamagedData::SetAside, nodes.first()).await;
    let node = node.expect("a node starts without its data");
    let kept = node.set_aside().expect("its data was set aside");
    assert!(kept.starts_with(place));
    // The first three files belong to the store and were moved unchanged. The identity file
    // stays in place, so the node keeps its id.
    assert!(contents(kept)[..3] == bad[..3], "as it was");
    assert_eq!(node.local().id(), id, "it is the same node");
    let group = join(&node);
    within("online", group.when().online()).await;
    assert_eq!(count(&group).await, 20);
    let next = group.status().incarnation;
    assert_ne!(next, life, "another life");
    until("it votes again", || {
        let status = group.status();
        let mut voters = status.voters();
        voters.any(|voter| (voter.peer, voter.incarnation) == (id, next))
    })
    .await;
    drop(group);
    within("closed", node.close()).await;

    let node = start(network, place, DamagedData::SetAside, nodes.first()).await;
    let node = node.expect("a node starts");
    assert_eq!(node.set_aside(), None, "there is nothing damaged any more");
    let group = join(&node);
    within("online", group.when().online()).await;
    assert_eq!(
        (count(&group).await, group.status().incarnation),
        (20, next)
    );
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_before_a_torn_tail_is_refused_and_can_be_set_aside() {
    let network = network_id();
    let (alive, crashed) = (TempDir::new("data"), TempDir::new("data"));
    let node = start(network, alive.path(), DamagedData::Refuse, None).await;
    let node = node.expect("a node starts");
    let group = join(&node);
    // Use ten commits, since damage to the last one could be mistaken for an interrupted write.
    for number in 0..10 {
        write(&group, number..number + 1).await;
    }
    // Simulate a crash by copying the directory of the running node.
    copy(alive.path(), crashed.path());
    drop(group);
    within("closed", node.close()).await;
    spoil(crashed.path(), &FILES[..3]);
    for _ in 0..2 {
        let refused = start(network, crashed.path(), DamagedData::Refuse, None).await;
        assert!(
            matches!(refused, Err(Error::DamagedData { .. })),
            "{refused:?}"
        );
    }
    let node = start(network, crashed.path(), DamagedData::SetAside, None).await;
    let node = node.expect("a node starts without its data");
    assert!(node.set_aside().is_some());
    let group = join(&node);
    write(&group, 0..1).await;
    assert_eq!(count(&group).await, 1, "it was the only member");
}
