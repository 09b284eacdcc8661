//! Tests compatibility with the data directories and running nodes of a released version.
//!
//! `fixtures/maps-bc0eff1.tgz` was written by the tool of commit `bc0eff1`, with
//! `fixtures/write-maps.sh`.

use {
    super::{
        client::Client,
        program::{Kind, Request},
        runner::run_all,
        world::{DESK, Layout, NETWORK, STORE, TOOL, World, has_said, is_ready, until},
    },
    crate::tool::has_version,
    mosaik::{
        Network,
        network::Preset,
        tee::{cca::NetworkCcaExt, testing::cca::Device},
    },
    std::{
        collections::BTreeSet,
        process::{Command, Stdio},
    },
    testkit::{Process, seconds},
};

const ARCHIVE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/maps-bc0eff1.tgz"
);

// Guarantees: G6
#[test]
fn maps_and_backups_of_a_released_version_open_whole() {
    let jobs = [&["single"][..], &["first", "second"], &["restored"]].map(|names| {
        let job = move |world: &World| opens_whole(world, names);
        (names.join(" and "), Layout::OneMachine, job)
    });
    run_all(jobs.into());
}

fn opens_whole(world: &World, directories: &[&str]) {
    let unpacked = Command::new("tar")
        .args(["xzf", ARCHIVE, "-C", &world.path("")])
        .status();
    assert!(unpacked.expect("tar runs").success());
    world.group(
        0,
        &["restore", &world.path("backup"), &world.path("restored")],
    );
    // Run twice, to check that the directories still open after this version has written to them.
    for (price, next) in [("45", "46"), ("46", "47")] {
        let keep = |name: &&str| world.map(0, "keep", &["--data-dir", &world.path(name)]);
        let keepers: Vec<_> = directories.iter().map(keep).collect();
        until("the keepers are online", || keepers.iter().all(is_ready));
        let apple = format!("apple\t{price}");
        assert_eq!(world.shell("ls", &[]), [&apple, "pear\t{\"stock\":[1,2]}"]);
        world.shell("set", &["apple", next]);
        for keeper in keepers {
            world.end(keeper, "TERM");
        }
    }
}

/// Returns the binary in `MOSAIK_OLD_TOOL`, which may be of any release, or else the last release's.
fn old_tool() -> String {
    std::env::var("MOSAIK_OLD_TOOL").unwrap_or_else(|_| testkit::released(TOOL))
}

#[test]
fn publishers_and_handlers_are_upgraded_beside_clients_of_both_versions() {
    const LINES: usize = 2_000;
    let world = World::new(Layout::OneMachine).expect("no namespace is needed");
    let tools = [&*old_tool(), TOOL];
    let run = |tool: &str, line: &str| {
        let mut command = world.command(DESK, tool);
        command.args(line.split(' ')).stdin(Stdio::piped());
        world.spawn(format!("{tool} {line}"), &mut command)
    };
    let call = |client| run(client, "call -n mixed upper abc");
    let subscribers = tools.map(|tool| run(tool, "sub -n mixed lines"));
    let mut sent = Vec::new();
    for (version, tool) in tools.into_iter().enumerate() {
        // These calls begin while there is no handler.
        let calls = tools.map(call);
        let handler = run(tool, "serve -n mixed upper -- tr a-z A-Z");
        let mut publisher = run(tool, "pub -n mixed lines --wait 2");
        for line in (0..LINES).map(|number| format!("{version} {number:01000}")) {
            assert!(publisher.write(&format!("{line}\n")));
            sent.push(line);
        }
        publisher.close_input();
        publisher.succeed(seconds(60));
        for (mut call, subscriber) in calls.into_iter().zip(&subscribers) {
            call.succeed(seconds(60));
            assert_eq!(call.lines(), ["ABC"]);
            assert!(subscriber.wait_lines(sent.len()) == sent, "lines differ");
        }
        world.end(handler, "TERM");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_are_upgraded_to_locations_and_cca_tickets_beside_an_old_one() {
    let world = World::new(Layout::OneMachine).expect("no namespace is needed");
    let builder = Network::builder("realms")
        .with_preset(Preset::Isolated)
        .with_location("eu/paris".parse().unwrap());
    let realm = builder.build().await.unwrap();
    realm
        .cca()
        .with_source(Device::new())
        .install_own_ticket()
        .unwrap();
    let (id, address) = (
        realm.local().id(),
        *realm.local().addr().ip_addrs().next().unwrap(),
    );
    let (old, seed) = (&old_tool(), format!("{id}@{address}"));
    let run = |tool: &str, line: &str| {
        let line = line.replace('*', &format!("-n realms --preset isolated --peer {seed}"));
        world.spawn(
            format!("{tool} {line}"),
            world.command(DESK, tool).args(line.split(' ')),
        )
    };
    // The realm is the only seed, so the old nodes must accept its entry to find any other.
    let _handlers = [
        run(old, "serve * old -- cat"),
        run(TOOL, "serve * new --location eu/rome -- cat"),
    ];
    for (tool, line, expected) in [
        (&**old, "call * new abc", "abc"),
        (TOOL, "call * old abc --location eu/rome", "abc"),
        (old, "peers *", &id.to_string()[..8]),
        (TOOL, "inspect nodes", "eu/rome"),
    ] {
        let mut process = run(tool, line);
        process.succeed(seconds(60));
        assert!(
            process.lines().concat().contains(expected),
            "{line}: {:?}",
            process.lines()
        );
    }
}

#[test]
fn three_keepers_are_upgraded_one_at_a_time_under_writes() {
    let old = &old_tool();
    // Keeper 0 is the initial leader, so these orders upgrade the leader either first or last.
    let variants = [
        (true, [0, 1, 2]),
        (true, [2, 1, 0]),
        (false, [0, 1, 2]),
        (false, [2, 1, 0]),
    ];
    let count = if old == TOOL { 1 } else { variants.len() };
    let jobs = variants.into_iter().take(count).map(|(is_durable, order)| {
        let job = move |world: &World| upgrade(world, old, is_durable, order);
        (
            format!("upgrade {order:?}, durable: {is_durable}"),
            Layout::OneMachine,
            job,
        )
    });
    run_all(jobs.collect());
    if old != TOOL {
        let job = |world: &World| old_keeper_joins_after_a_merge(world, old);
        run_all(vec![("old keeper".to_owned(), Layout::OneMachine, job)]);
    }
}

/// `bc0eff1` would misread the times to live that a merge carries over. Such a keeper must fall
/// behind instead of diverging, and catch up once it is upgraded. A later release must keep up.
fn old_keeper_joins_after_a_merge(world: &World, old: &str) {
    let keep = |name| world.keeper(0, &["--data-dir", &world.path(name)]);
    let first = keep("first");
    world.shell("set", &["a", "1", "--ttl", "600"]);
    world.end(first, "TERM");
    let second = keep("second");
    world.shell("set", &["b", "2", "--ttl", "600"]);
    let first = keep("first");
    until("the sides merge", || world.shell("ls", &[]).len() == 2);
    let outdated = map(world, old, "keep", &["--data-dir", &world.path("third")]);
    // The releases share a version number. `inspect` came in the same one as merges.
    let help = world
        .command(DESK, old)
        .args(["inspect", "--help"])
        .output();
    let can_follow = help.expect("the old tool runs").status.success();
    if can_follow {
        until("the old keeper is online", || is_ready(&outdated));
    } else {
        until("the status names the old keeper", || {
            let status = world.group(0, &["status"]).concat();
            status.contains("until it is upgraded")
        });
    }
    let mut check = world.tool(0, &["inspect", "problems"]);
    check.succeed(seconds(60));
    let is_reported = check.lines().concat().contains("outdated member");
    assert_eq!(is_reported, !can_follow);
    world.shell("set", &["c", "3"]);
    assert_eq!(is_ready(&outdated), can_follow);
    world.end(outdated, "TERM");
    let _upgraded = keep("third");
    until("no member is outdated", || {
        let mut check = world.tool(0, &["inspect", "problems"]);
        check.wait(seconds(60)).success() && !check.lines().concat().contains("outdated member")
    });
    assert_eq!(world.shell("ls", &[]), ["a\t1", "b\t2", "c\t3"]);
    drop((first, second));
}

fn map(world: &World, tool: &str, verb: &str, rest: &[&str]) -> Process {
    let mut command = world.command(DESK, tool);
    command.args(["map", verb, "-n", NETWORK, STORE]).args(rest);
    world.spawn(format!("{tool} map {verb} {rest:?}"), &mut command)
}

/// Generates writes by running `mosaik map set` with both the old and the new binary.
struct Load<'w> {
    world: &'w World,
    tools: [&'w str; 2],
    started: usize,
    /// The acknowledged entries, as `mosaik map ls` prints them.
    acknowledged: BTreeSet<String>,
}

impl Load<'_> {
    /// Runs `work` while the old and the new binary each run one `mosaik map set`. Returns the
    /// result of `work`, and whether both writes succeeded.
    fn during<T>(&mut self, work: impl FnOnce() -> T) -> (T, bool) {
        let writes = self.tools.map(|tool| {
            self.started += 1;
            let key = self.started.to_string();
            (map(self.world, tool, "set", &[&key, &key]), key)
        });
        let outcome = work();
        let written = writes.map(|(mut write, key)| {
            write.wait(seconds(60)).success() && self.acknowledged.insert(format!("{key}\t{key}"))
        });
        (outcome, written == [true; 2])
    }

    fn until(&mut self, what: &str, condition: impl Fn() -> bool) {
        until(what, || self.during(&condition) == (true, true));
    }

    fn assert_nothing_is_lost(&self) {
        for tool in self.tools {
            let mut list = map(self.world, tool, "ls", &[]);
            list.succeed(seconds(60));
            let listed = BTreeSet::from_iter(list.lines());
            let lost: Vec<_> = self.acknowledged.difference(&listed).collect();
            assert!(lost.is_empty(), "{tool} lacks {lost:?}");
        }
    }
}

fn upgrade(world: &World, old: &str, is_durable: bool, order: [usize; 3]) {
    let keep = |tool: &str, member: usize| {
        let options = ["--data-dir", &world.path(&member.to_string())];
        map(world, tool, "keep", if is_durable { &options } else { &[] })
    };
    let mut keepers = [0, 1, 2].map(|member| {
        let keeper = keep(old, member);
        until("the old keeper is online", || is_ready(&keeper));
        keeper
    });
    let mut steady = Client::online(world, DESK, &Kind::WriterWithoutVote, None);
    steady.wait_voters(3);
    let lineage = steady.status().lineage;
    steady.get::<()>(&Request::StartCounting);
    let mut load = Load {
        world,
        tools: [old, TOOL],
        started: 0,
        acknowledged: BTreeSet::new(),
    };
    for member in order {
        load.during(|| keepers[member].terminate());
        keepers[member].succeed(seconds(60));
        load.until("two keepers accept writes", || true);
        keepers[member] = keep(TOOL, member);
        load.until("the new keeper is online", || is_ready(&keepers[member]));
        steady.wait_voters(3);
        load.assert_nothing_is_lost();
    }
    let counted: Vec<u64> = steady.get(&Request::StopCounting);
    assert!(!counted.is_empty(), "no background write succeeded");
    load.acknowledged
        .extend(counted.iter().map(|n| format!("n{n}\t{n}")));
    load.assert_nothing_is_lost();
    assert_eq!(
        steady.status().lineage,
        lineage,
        "the group was founded again"
    );
    assert!(!world.logged().concat().contains("violated the protocol"));
    world.remark(format_args!(
        "{} acknowledged writes",
        load.acknowledged.len()
    ));
}

// Guarantees: K1
#[test]
fn voters_are_upgraded_to_clients_of_servers_under_writes() {
    let (world, old) = (
        &World::new(Layout::OneMachine).expect("no namespace is needed"),
        &old_tool(),
    );
    let directories = ["0", "1", "2"].map(|name| world.path(name));
    let mut voters = directories.each_ref().map(|directory| {
        let voter = map(world, old, "keep", &["--data-dir", directory]);
        until("the old voter is online", || is_ready(&voter));
        voter
    });
    let mut load = Load {
        world,
        tools: [old, TOOL],
        started: 0,
        acknowledged: BTreeSet::new(),
    };
    let _servers = ["a", "b", "c"].map(|name| {
        world.tool(
            DESK,
            &[
                "server",
                "-n",
                NETWORK,
                "--role",
                "adopting:3",
                "--data-dir",
                &world.path(name),
            ],
        )
    });
    for (voter, directory) in voters.iter_mut().zip(&directories) {
        load.during(|| voter.terminate());
        voter.succeed(seconds(60));
        *voter = map(
            world,
            TOOL,
            "keep",
            &["--data-dir", directory, "--role", "client"],
        );
        load.until("the client is online", || is_ready(voter));
    }
    load.until("only the servers vote", || {
        let mut list = world.tool(DESK, &["keeper", "list"]);
        list.wait(seconds(60));
        list.lines()
            .iter()
            .any(|line| line.contains(" kept ") && line.contains(STORE))
    });
    load.during(|| voters.iter_mut().for_each(Process::kill));
    load.until("the servers accept writes", || true);
    load.assert_nothing_is_lost();
    assert!(!world.logged().concat().contains("violated the protocol"));
}

// Guarantees: L1
#[test]
fn servers_are_upgraded_one_at_a_time_beside_clients_of_both_versions() {
    let world = &World::new(Layout::OneMachine).expect("no namespace is needed");
    let old = &*testkit::released(TOOL);
    let old_accepts_losses = !has_version(old, "0.6.0");
    let start = |tool: &str, line: &str| {
        let (line, mut command) = (
            line.replace('*', &format!("-n {NETWORK}")),
            world.command(DESK, tool),
        );
        command.args(line.split(' ')).current_dir(world.path(""));
        world.spawn(format!("{tool} {line}"), &mut command)
    };
    let serve = |tool, at| start(tool, &format!("server * --role keeper:3 --data-dir s{at}"));
    let mut servers = [0, 1, 2].map(|at| serve(old, at));
    let followers = [("old", old), ("new", TOOL)].map(|(group, tool)| {
        [
            start(tool, "topic sub * log"),
            start(tool, &format!("topic work * log --group {group} -- cat")),
        ]
    });
    let mut published = Vec::new();
    for at in 0..=servers.len() {
        until("the servers are ready", || {
            servers.iter().all(|it| has_said(it, "the server is ready"))
        });
        for tool in [old, TOOL] {
            let item = published.len().to_string();
            start(tool, &format!("topic pub * log {item} --key k")).succeed(seconds(60));
            published.push(item);
        }
        for follower in followers.as_flattened() {
            assert_eq!(follower.wait_lines(published.len()), published);
        }
        // A server of 0.6.0 would ignore this command.
        let mut loss = start(TOOL, "topic accept-loss * log --yes --timeout 20");
        assert_eq!(
            loss.wait(seconds(60)).success(),
            old_accepts_losses || at == servers.len()
        );
        // Servers of both versions must understand each other's calls.
        let mut refusals = start(TOOL, "inspect refusals *");
        refusals.succeed(seconds(60));
        assert_eq!(refusals.lines(), ["no refusals"]);
        if let Some(server) = servers.get_mut(at) {
            server.terminate();
            server.succeed(seconds(60));
            *server = serve(TOOL, at);
        }
    }
}
