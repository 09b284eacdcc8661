//! Topics move from their own groups to the shared log when an upgrade is finished.
//!
//! `fixtures/topics-a4585e67.tgz` was written by 0.7.0, with `fixtures/write-topics.sh`.

use {
    super::{program, server, succeeds, wait_kept},
    crate::{
        backups::sh,
        map::{Shell, says},
        tool::Place,
    },
    mosaik::{
        Network,
        futures::{StreamExt, future::join_all, stream},
        network::control,
        topics::{Start, Topic},
    },
    std::{
        collections::BTreeMap,
        fs,
        os::unix::fs::MetadataExt,
        path::PathBuf,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
        time::Duration,
    },
    testkit::{Process, seconds, until},
    tokio::runtime::Runtime,
};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The topics that get items during the move.
const BUSY: usize = 6;

/// Returns the inodes of a server's segments.
fn segments(shell: &Shell, name: &str) -> BTreeMap<PathBuf, u64> {
    let list = |path| fs::read_dir(path).unwrap().map(|it| it.unwrap().path());
    let files = list(shell.0.file(name).join("topics")).flat_map(list);
    files
        .map(|file| (file.clone(), file.metadata().unwrap().ino()))
        .collect()
}

fn start(shell: &Shell, at: usize) -> Process {
    match at {
        0 => shell.start(
            "server -n shop --role keeper:3 --data-dir a --node-name a --health 127.0.0.1:0",
        ),
        _ => server(shell, NAMES[at], 3),
    }
}

/// Waits until no other test runs a copy of the fixture. A server refuses to start beside one.
fn take_fixture() -> fs::File {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");
    let archive = fs::File::open(format!("{directory}/topics-a4585e67.tgz")).unwrap();
    archive.lock().unwrap();
    archive
}

/// Starts three servers at the first level. `count` topics get the item 0, each in its own group.
fn old_cluster(
    shell: &Shell,
    runtime: &Runtime,
    count: usize,
) -> ([Process; 3], Network, Vec<Topic<u64>>) {
    sh(shell, r#"tar xzf "$FIXTURES/topics-a4585e67.tgz""#);
    // The fixture is a copy, which continues only while it is alone.
    let mut alone = shell.start("server -n shop --role keeper:1 --data-dir a");
    says(&alone, "the server is ready");
    alone.terminate();
    alone.succeed(seconds(60));
    let servers = [0, 1, 2].map(|at| start(shell, at));
    for (name, spare) in NAMES.iter().zip(&servers).skip(1) {
        says(spare, "not one of the");
        shell.output(&format!("keeper add {name}"));
    }
    let (_entered, node) = (runtime.enter(), program(runtime, &servers[2]));
    let topics: Vec<_> = (0..count)
        .map(|it| Topic::<u64>::new(&node, &format!("topic-{it}")).with_timeout(seconds(120)))
        .collect();
    let mut created = stream::iter(&topics)
        .map(|it| it.publisher().publish(0).send())
        .buffer_unordered(8);
    while succeeds(runtime, async { created.next().await.transpose() }).is_some() {}
    drop(created);
    // The fixture has the registry and three topics.
    wait_kept(shell, &servers, count + 4);
    (servers, node, topics)
}

fn await_first_move(shell: &Shell, runtime: &Runtime) {
    until("topics are moving", || {
        let status = runtime.block_on(control::status(&shell.0.file("a")));
        status.is_ok_and(|it| it.groups.iter().any(|log| !log.topics.is_empty()))
    });
}

fn items(runtime: &Runtime, topic: &Topic<u64>) -> Vec<u64> {
    let (mut reader, mut items) = (topic.reader(Start::First).until_end(), Vec::new());
    while let Some(item) = succeeds(runtime, reader.next()) {
        items.push(*item);
    }
    items
}

#[test]
fn one_recovery_continues_all_topics_after_two_servers_are_lost_during_the_move() {
    let _fixture = take_fixture();
    let (shell, runtime) = (Shell(Place::new()), Runtime::new().unwrap());
    let (mut servers, _node, topics) = old_cluster(&shell, &runtime, 8);
    let _entered = runtime.enter();
    shell.output("cluster upgrade -n shop");
    await_first_move(&shell, &runtime);
    servers[1..].iter_mut().for_each(Process::kill);
    until("the list of topics is known to be doubtful", || {
        let mut list = shell.start("inspect topics");
        list.succeed(seconds(60));
        list.said().concat().contains("topics may be missing")
    });
    until("the recovery is accepted", || {
        let mut recovery = shell.start("keeper recover --yes --data-dir a");
        let is_done = recovery.wait(seconds(120)).success();
        let said = recovery.said().concat();
        assert!(is_done || said.contains("Nothing was changed"), "{said}");
        is_done
    });
    for topic in &topics {
        assert_eq!(items(&runtime, topic), [0]);
    }
}

// Guarantees: L1, L2
#[test]
fn topics_move_under_load_while_servers_are_killed_and_lose_nothing() {
    // More than one batch of moves.
    let count = if testkit::all_variations() { 1_000 } else { 40 };
    let _fixture = take_fixture();
    let (shell, runtime) = (Shell(Place::new()), Runtime::new().unwrap());
    let (mut servers, _node, topics) = old_cluster(&shell, &runtime, count);
    let (_entered, start) = (runtime.enter(), |at| start(&shell, at));
    // A lease outlasts the move.
    let mut worker = topics[BUSY].worker("workers").with_lease(seconds(3_600));
    let job = succeeds(&runtime, worker.next()).unwrap();
    let own_groups = |name: &str| {
        let status = runtime
            .block_on(control::status(&shell.0.file(name)))
            .ok()?;
        let is_topic = |name: &str| {
            ["topic-", "big", "orders"]
                .iter()
                .any(|it| name.starts_with(it))
        };
        Some(
            status
                .groups
                .iter()
                .filter(|it| !it.joined || is_topic(&it.name))
                .count(),
        )
    };
    assert_eq!(own_groups("a"), Some(count + 3));
    let before = segments(&shell, "a");

    let is_over = Arc::new(AtomicBool::new(false));
    let load = topics[..BUSY].iter().map(|topic| {
        let (publisher, mut reader) = (topic.publisher(), topic.reader(Start::Offset(1)));
        let is_over = Arc::clone(&is_over);
        runtime.spawn(async move {
            let mut item = 0;
            while !is_over.load(Ordering::Relaxed) {
                item += 1;
                assert_eq!(publisher.publish(item).send().await.unwrap(), item);
                assert_eq!(*reader.next().await.unwrap().unwrap(), item);
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            item
        })
    });
    let load: Vec<_> = load.collect();
    shell.output("cluster upgrade -n shop");
    // Kill all servers as soon as the first topic is in the shared log, and then one of them.
    for victims in [0..3, 1..2] {
        await_first_move(&shell, &runtime);
        victims.clone().for_each(|at| servers[at].kill());
        victims.for_each(|at| servers[at] = start(at));
    }
    for name in NAMES {
        let mut left = count + 3;
        while left > 0 {
            until("further topics have moved", || {
                own_groups(name).is_some_and(|now| now < core::mem::replace(&mut left, now))
            });
        }
    }
    wait_kept(&shell, &servers, count + 5);
    is_over.store(true, Ordering::Relaxed);
    let last = runtime.block_on(join_all(load));
    succeeds(&runtime, job.done());

    let after = segments(&shell, "a");
    assert!(
        before
            .iter()
            .all(|(file, inode)| after.get(file) == Some(inode)),
        "no segment is copied"
    );
    servers.iter_mut().for_each(Process::kill);
    let _servers = [1, 2].map(start);
    let last = last
        .into_iter()
        .map(Result::unwrap)
        .chain(core::iter::repeat(0));
    for (topic, last) in topics.iter().zip(last) {
        assert_eq!(items(&runtime, topic), (0..=last).collect::<Vec<_>>());
    }
    let released = shell.output("topic sub -n shop --role client big --until-end");
    assert!(released.len() == 120 && released[119].ends_with("0119"));
    shell.output("topic retry -n shop --role client orders --group billing --all");
    let work = "topic work -n shop --role client orders --group billing --until-empty -- cat";
    let mut jobs = shell.output(work);
    jobs.sort();
    assert_eq!(jobs, ["bad", "open"]);
    // The files of a moved topic go with it.
    shell.output("drop -n shop big --yes");
    assert!(
        segments(&shell, "b")
            .keys()
            .all(|file| file.metadata().unwrap().len() < 1 << 20)
    );
}
