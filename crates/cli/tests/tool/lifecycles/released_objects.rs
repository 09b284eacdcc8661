//! Upgrades servers that hold objects of several kinds, and a name that 0.6.0 has split. From 0.7.0, the servers also go back once.

use {
    super::world::{DESK, Layout, NETWORK, TOOL, World, has_said, until},
    crate::tool::has_version,
    serde_json::Value,
    std::collections::BTreeSet,
    testkit::{Process, seconds},
};

const TYPED: &str = "--type {left:i64}";

#[derive(Clone, Copy)]
struct Tool<'a>(&'a World, &'a str);

impl Tool<'_> {
    /// Starts a command, in which `*` stands for a client's options.
    fn start(self, line: &str) -> Process {
        let Self(world, program) = self;
        let line = line.replace('*', &format!("-n {NETWORK} --role client"));
        let mut command = world.command(DESK, program);
        command.args(line.split(' ')).current_dir(world.path(""));
        world.spawn(format!("{program} {line}"), &mut command)
    }

    fn run(self, line: &str) -> Vec<String> {
        let mut process = self.start(line);
        process.succeed(seconds(60));
        process.lines()
    }

    fn serve(self, at: usize) -> Process {
        self.start(&format!(
            "server -n {NETWORK} --role keeper:3 --data-dir s{at}"
        ))
    }

    fn token(self, lock: &str) -> u64 {
        let lines = self.run(&format!("lock * {lock} -- printenv MOSAIK_LOCK_TOKEN"));
        lines[0].parse().expect("a token")
    }

    fn objects(self, name: &str) -> Vec<Value> {
        let text = self.run(&format!("ls * {name} --json")).concat();
        let listing: Value = serde_json::from_str(&text).expect("a listing");
        listing["objects"].as_array().expect("objects").clone()
    }
}

/// What the servers have acknowledged.
#[derive(Default)]
struct Written {
    /// Each is a key of the map, a job of the queue and an item of the topic.
    items: Vec<String>,
    /// The keys that were set while a server stopped.
    keys: Vec<String>,
    token: u64,
}

impl Written {
    fn add(&mut self, tool: Tool<'_>) {
        let item = format!("item-{:02}", self.items.len());
        let writes = [
            format!("map set * prices {item} 1"),
            format!("queue push * jobs {item}"),
            format!("topic pub * log {item}"),
        ];
        for mut write in writes.map(|line| tool.start(&line)) {
            write.succeed(seconds(60));
        }
        self.items.push(item);
        let token = tool.token("turn");
        assert!(token > self.token, "{token} follows {}", self.token);
        self.token = token;
    }

    fn check(&self, tool: Tool<'_>) {
        let entries = BTreeSet::from_iter(tool.run("map ls * prices"));
        for key in self.items.iter().chain(&self.keys) {
            assert!(entries.contains(&format!("{key}\t1")), "{key}: {entries:?}");
        }
        let jobs = tool.run("queue ls * jobs");
        for item in &self.items {
            assert_eq!(
                jobs.iter().filter(|job| job.contains(item)).count(),
                1,
                "{item}: {jobs:?}"
            );
        }
        assert_eq!(tool.run("topic sub * log --until-end"), self.items);
    }
}

// Guarantees: R6
#[test]
fn objects_and_a_split_name_are_upgraded_with_their_servers() {
    let world = World::new(Layout::OneMachine).expect("no namespace is needed");
    let released = testkit::released(TOOL);
    let (old, new) = (Tool(&world, &released), Tool(&world, TOOL));
    // Servers that can drop objects never split a name.
    let can_split = !old.start("drop --help").wait(seconds(60)).success();
    let tools = [old, new];
    let is_ready = |server: &Process| has_said(server, "the server is ready");
    let mut servers = [0, 1, 2].map(|at| old.serve(at));
    until("the servers are ready", || servers.iter().all(is_ready));

    let mut written = Written::default();
    written.add(old);
    written.add(new);
    old.run("map set * spare kept 1");
    if can_split {
        split(old);
    }
    let readers = tools.map(|tool| tool.start("topic sub * log"));
    let can_go_back = has_version(&released, "0.7.0");
    let rounds: &[_] = if can_go_back {
        &[new, old, new]
    } else {
        &[new]
    };
    // Without a release, each step is the same restart.
    let steps = if released == TOOL {
        1
    } else {
        3 * rounds.len()
    };
    for step in 0..steps {
        let (next, at) = (rounds[step / 3], step % 3);
        let server = &mut servers[at];
        if step == 3 {
            // The older release must read snapshots as well as commands.
            new.run("purge * --yes");
            written.add(new);
        } else if can_go_back {
            let mut refused = new.start("cluster upgrade *");
            assert_eq!(refused.wait(seconds(60)).code(), Some(1));
        }
        if can_split {
            let (timeout, cause) = if at == 0 {
                (5, "0.6.0")
            } else {
                (30, "upgrade")
            };
            let mut refused = new.start(&format!("drop * spare --yes --timeout {timeout}"));
            assert!(!refused.wait(seconds(60)).success());
            assert!(has_said(&refused, cause), "{:?}", refused.said());
        }
        let writes = [(old, format!("old-{step}")), (new, format!("new-{step}"))]
            .map(|(tool, key)| (tool.start(&format!("map set * prices {key} 1")), key));
        server.terminate();
        server.succeed(seconds(60));
        for (mut write, key) in writes {
            if write.wait(seconds(60)).success() {
                written.keys.push(key);
            }
        }
        *server = next.serve(at);
        until("the upgraded server is ready", || is_ready(server));
        written.add(old);
        written.add(new);
        for reader in &readers {
            assert_eq!(reader.wait_lines(written.items.len()), written.items);
        }
    }
    drop(readers);
    assert_eq!(new.run("map ls * spare"), ["kept\t1"]);
    until("the servers drop a map", || {
        new.start("drop * spare --yes").wait(seconds(60)).success()
    });
    if can_split {
        end_split(new);
    }
    until("the upgrade is finished", || {
        new.start("cluster upgrade *").wait(seconds(60)).success()
    });
    if can_go_back {
        written.add(old);
        servers[0].terminate();
        servers[0].succeed(seconds(60));
        let mut outdated = old.serve(0);
        assert!(!outdated.wait(seconds(60)).success() && !is_ready(&outdated));
        servers[0] = new.serve(0);
        until("the server is back", || is_ready(&servers[0]));
    }
    written.check(old);
    written.check(new);

    for name in ["prices", "turn", "log"] {
        new.run(&format!("drop * {name} --yes"));
    }
    for (map, lock, topic, floor) in [
        ("costs", "door", "news", 0),
        ("prices", "turn", "log", written.token),
    ] {
        old.run(&format!("map set * {map} fresh 2"));
        old.run(&format!("topic pub * {topic} fresh"));
        let tokens = tools.map(|tool| tool.token(lock));
        assert!(
            floor < tokens[0] && tokens[0] < tokens[1],
            "{tokens:?} follow {floor}"
        );
        for tool in tools {
            assert_eq!(tool.run(&format!("map ls * {map}")), ["fresh\t2"]);
            assert_eq!(
                tool.run(&format!("topic sub * {topic} --until-end")),
                ["fresh"]
            );
        }
    }
    assert!(!world.logged().concat().contains("violated the protocol"));
}

/// 0.6.0 accepts writes under two types, if both were opened while the name had no content.
fn split(old: Tool<'_>) {
    old.run("map set * stock tea 5");
    old.run("map delete * stock --yes");
    old.run(&format!("map ls * stock {TYPED}"));
    old.run(r#"map set * stock tea {"left":7}"#);
    old.run(&format!(r#"map set * stock tea {{"left":8}} {TYPED}"#));
}

fn end_split(new: Tool<'_>) {
    let sides = new.objects("stock");
    assert!(
        sides.len() == 2 && sides.iter().all(|it| it["state"] == "split"),
        "{sides:?}"
    );
    // Any option that states a part of the id, without a type, chooses the untyped side.
    assert_eq!(
        new.run("map ls * stock --min-keepers 1"),
        ["tea\t{\"left\":7}"]
    );
    let typed = new.run(&format!("map ls * stock {TYPED}"));
    assert_eq!(typed, ["tea\t{\"left\":8}"]);

    let untyped = sides
        .iter()
        .find(|it| it["type"] == "text to anything")
        .expect("an untyped side");
    new.run(&format!(
        "drop * stock --yes --id {}",
        untyped["id"].as_str().expect("an id")
    ));
    let rest = new.objects("stock");
    assert!(rest.len() == 1 && rest[0]["state"] == "in use", "{rest:?}");
    assert_eq!(new.run("map ls * stock"), typed);
    // Only programs declare a struct's fields, so the tool still needs them for a write.
    new.run(&format!(r#"map set * stock tea {{"left":9}} {TYPED}"#));
}
