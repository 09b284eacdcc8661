//! Topics move from their own groups to the shared log when the servers raise a cluster from level 1.
//!
//! `fixtures/topics-10f796e5.tgz` was written by 0.8.0, with `fixtures/write-shop.sh`.

use {
    super::{program, succeeds, wait_kept},
    crate::{
        map::Shell,
        released::{pass_as_original, reserve, unpack},
    },
    mosaik::{
        Network,
        futures::future::join_all,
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

const ARCHIVE: &str = "topics-10f796e5";
const NAMES: [&str; 3] = ["a", "b", "c"];
/// The topics that have the item 0, which are more than one batch of moves.
const COUNT: usize = 40;
/// The fixture also has two topics of orders, each with its dead letters.
const ALL_TOPICS: usize = COUNT + 4;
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
    shell.start(&format!(
        "server -n shop --role keeper:3 --data-dir {0} --node-name {0} --health 127.0.0.1:0",
        NAMES[at]
    ))
}

fn old_cluster() -> Shell {
    let shell = unpack(ARCHIVE);
    for name in NAMES {
        pass_as_original(&shell.0.file(name));
    }
    shell
}

/// Starts two of the servers, and returns them with a client's topics. No move begins without the third.
fn start_two(shell: &Shell, runtime: &Runtime) -> (Vec<Process>, Network, Vec<Topic<u64>>) {
    let servers = vec![start(shell, 0), start(shell, 1)];
    let node = program(runtime, &servers[0]);
    let topic = |number| Topic::new(&node, &format!("topic-{number}")).with_timeout(seconds(120));
    let topics = (0..COUNT).map(topic).collect();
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
    let _reserved = reserve(ARCHIVE);
    let (shell, runtime) = (old_cluster(), Runtime::new().unwrap());
    let _entered = runtime.enter();
    let (mut servers, _node, topics) = start_two(&shell, &runtime);
    servers.push(start(&shell, 2));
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
    let _reserved = reserve(ARCHIVE);
    let (shell, runtime) = (old_cluster(), Runtime::new().unwrap());
    let (_entered, start) = (runtime.enter(), |at| start(&shell, at));
    let (mut servers, _node, topics) = start_two(&shell, &runtime);
    // A lease outlasts the move.
    let mut worker = topics[BUSY].worker("workers").with_lease(seconds(3_600));
    let job = succeeds(&runtime, worker.next()).unwrap();
    let own_groups = |name: &str| {
        let status = runtime
            .block_on(control::status(&shell.0.file(name)))
            .ok()?;
        let is_topic = |name: &str| name.starts_with("topic-") || name.contains("orders");
        Some(
            status
                .groups
                .iter()
                .filter(|it| !it.joined || is_topic(&it.name))
                .count(),
        )
    };
    assert_eq!(own_groups("a"), Some(ALL_TOPICS));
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
    servers.push(start(2));
    // Kill all servers as soon as the first topic is in the shared log, and then one of them.
    for victims in [0..3, 1..2] {
        await_first_move(&shell, &runtime);
        victims.clone().for_each(|at| servers[at].kill());
        victims.for_each(|at| servers[at] = start(at));
    }
    for name in NAMES {
        let mut left = ALL_TOPICS;
        while left > 0 {
            until("further topics have moved", || {
                own_groups(name).is_some_and(|now| now < core::mem::replace(&mut left, now))
            });
        }
    }
    // The registry, the shared log and eight collections.
    wait_kept(&shell, &servers, ALL_TOPICS + 10);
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
    let orders = "-n shop --role client saved/orders --group billing";
    shell.output(&format!("topic retry {orders} --all"));
    let mut jobs = shell.output(&format!("topic work {orders} --until-empty -- cat"));
    jobs.sort();
    assert_eq!(jobs, ["bad", "open"]);
    // The files of a moved topic go with it.
    let count = segments(&shell, "b").len();
    shell.output("drop -n shop topic-0 --yes");
    assert!(segments(&shell, "b").len() < count);
}
