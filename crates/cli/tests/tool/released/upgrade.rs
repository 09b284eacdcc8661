//! The upgrade from the last release, which stops all nodes and starts them again.
//!
//! `cargo xtask release mixed` runs these tests with that release's tool. Otherwise both tools are
//! today's, and the upgrade is a restart.

use {
    crate::{
        backups::sh,
        map::{Shell, says, stop},
        tool::{Place, with_program},
    },
    serde_json::Value,
    std::fs,
    testkit::{Process, seconds, until},
};

const TOOL: &str = env!("CARGO_BIN_EXE_mosaik");
const NAMES: [&str; 3] = ["a", "b", "c"];
const TYPED: &str = "--type {left:i64}";
/// What today's programs say about a node of the release.
const REFUSAL: [&str; 2] = [
    "runs mosaik 0.8.0 or earlier",
    "start them all with one release",
];

#[derive(Clone, Copy)]
struct Tool<'a>(&'a Shell, &'a str);

impl Tool<'_> {
    /// Starts a command, in which `*` stands for a client's options.
    fn start(self, line: &str) -> Process {
        let command = self.0.command(&line.replace('*', "-n shop --role client"));
        Process::start(&mut with_program(self.1, &command))
    }

    fn run(self, line: &str) -> Vec<String> {
        let mut process = self.start(line);
        process.succeed(seconds(60));
        process.lines()
    }

    fn succeeds(self, line: &str) -> bool {
        self.start(line).wait(seconds(60)).success()
    }

    fn serve(self, name: &str) -> Process {
        self.start(&format!("server -n shop --role keeper:3 --data-dir {name}"))
    }

    fn serve_all(self) -> [Process; 3] {
        let servers = NAMES.map(|name| self.serve(name));
        for server in &servers {
            says(server, "the server is ready");
        }
        servers
    }

    fn token(self, options: &str) -> u64 {
        let lines = self.run(&format!("lock {options} -- printenv MOSAIK_LOCK_TOKEN"));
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
    token: u64,
}

impl Written {
    /// Checks the earlier writes, and adds one to each object.
    fn add(&mut self, tool: Tool<'_>) {
        let item = format!("item-{}", self.items.len());
        tool.run(&format!("map set * prices {item} 1"));
        tool.run(&format!("queue push * jobs {item}"));
        tool.run(&format!("topic pub * log {item}"));
        self.items.push(item);
        let token = tool.token("* turn");
        assert!(token > self.token, "{token} follows {}", self.token);
        self.token = token;

        let entries: Vec<_> = self.items.iter().map(|key| format!("{key}\t1")).collect();
        assert_eq!(tool.run("map ls * prices"), entries);
        let jobs = tool.run("queue ls * jobs");
        for item in &self.items {
            let copies = jobs.iter().filter(|job| job.contains(item));
            assert_eq!(copies.count(), 1, "{item}: {jobs:?}");
        }
        assert_eq!(tool.run("topic sub * log --until-end"), self.items);
    }
}

// Guarantees: G6
#[test]
fn servers_keep_their_data_when_all_stop_and_start_with_this_release() {
    let (shell, released) = (Shell(Place::keyed()), testkit::released(TOOL));
    let (old, new) = (Tool(&shell, &released), Tool(&shell, TOOL));
    let is_mixed = released != TOOL;
    let mut written = Written::default();
    let servers = old.serve_all();
    written.add(old);
    // Only 0.6.0 splits a name, and its tool lacks this command.
    let can_split = !old.succeeds("drop --help");
    if can_split {
        split(old);
    }
    if is_mixed {
        no_cluster_is_founded_beside_old_servers(new);
    }
    old.run("group backup a backup");
    servers.into_iter().for_each(stop);

    // Offline commands leave the way back open.
    for line in [
        "status a",
        "verify a",
        "backup a copy",
        "restore backup restored",
    ] {
        new.run(&format!("group {line}"));
    }
    if !can_split {
        new.run("export -n shop --from-backup a export");
    }
    for directory in ["copy", "backup", "restored"] {
        old.run(&format!("group verify {directory}"));
    }
    let servers = old.serve_all();
    written.add(old);
    servers.into_iter().for_each(stop);

    let servers = new.serve_all();
    assert_eq!(new.run("cluster status *")[0], "feature level 3 of 3");
    written.add(new);
    if can_split {
        end_split(new);
    }
    if is_mixed {
        old_clients_are_named(old, new, &servers);
        let clients = ["lock * turn --timeout 15 -- echo held"];
        the_release_founds_nothing(old, "server -n shop --role server:1", &clients);
    }
    servers.into_iter().for_each(stop);
    if is_mixed {
        the_release_refuses_an_opened_directory(old);
    }
    let _servers = new.serve_all();
    written.add(new);

    for name in ["prices", "turn", "log"] {
        new.run(&format!("drop * {name} --yes"));
    }
    new.run("map set * prices fresh 2");
    new.run("topic pub * log fresh");
    assert!(new.token("* turn") > written.token);
    assert_eq!(new.run("map ls * prices"), ["fresh\t2"]);
    assert_eq!(new.run("topic sub * log --until-end"), ["fresh"]);
}

#[test]
fn a_map_and_a_lock_without_servers_keep_their_data_when_all_stop_and_start_with_this_release() {
    let (shell, released) = (Shell(Place::keyed()), testkit::released(TOOL));
    let (old, new) = (Tool(&shell, &released), Tool(&shell, TOOL));
    let keep = |tool: Tool<'_>| {
        [
            "map keep MAP --data-dir map",
            "lock keep -n shop door --data-dir lock",
        ]
        .map(|line| {
            let keeper = tool.start(line);
            says(&keeper, "can be used");
            keeper
        })
    };
    let keepers = keep(old);
    old.run("map set MAP tea 1");
    let token = old.token("-n shop door");
    if released != TOOL {
        no_collection_is_founded_beside_old_keepers(new);
    }
    keepers.into_iter().for_each(stop);
    let _keepers = keep(new);
    if released != TOOL {
        let clients = [
            "map set MAP tea 2 --timeout 15",
            "lock -n shop door --timeout 15 -- echo held",
        ];
        the_release_founds_nothing(old, "map keep MAP", &clients);
    }
    assert_eq!(new.run("map ls MAP"), ["tea\t1"]);
    assert!(new.token("-n shop door") > token);
}

/// Waits until `process` has named a node of the release, and the remedy.
fn names_the_release(process: &Process) {
    for text in REFUSAL {
        says(process, text);
    }
}

/// Waits until `mosaik inspect` names the release and the remedy, and also has `text`.
fn inspect_names_the_release(new: Tool<'_>, text: &str) {
    until("inspect names the release", || {
        let mut inspect = new.start("inspect -n shop");
        inspect.wait(seconds(60));
        let lines = inspect.lines().join(" ");
        let shown = Vec::from_iter(lines.split_whitespace()).join(" ");
        shown.contains(text) && REFUSAL.iter().all(|text| shown.contains(text))
    });
}

/// Checks that commands fail, and say why.
fn all_fail(new: Tool<'_>, lines: &[&str]) {
    let tools: Vec<_> = lines.iter().map(|line| new.start(line)).collect();
    for (mut tool, line) in tools.into_iter().zip(lines) {
        assert!(!tool.wait(seconds(60)).success(), "{line}");
        assert!(tool.lines().is_empty(), "{line}: {:?}", tool.lines());
        names_the_release(&tool);
    }
}

fn no_cluster_is_founded_beside_old_servers(new: Tool<'_>) {
    inspect_names_the_release(new, "other release");
    // Anywhere else, this server would found a cluster long before the commands below have failed.
    let server = new.start("server -n shop --role server:1 --data-dir second");
    names_the_release(&server);
    all_fail(
        new,
        &[
            "map get * prices item-0 --timeout 15",
            "map set * prices item-0 2 --timeout 15",
            "topic pub * log stray --timeout 15",
            "lock * turn --timeout 15 -- echo held",
            "ls * --timeout 15",
            "keeper pause 1m -n shop --data-dir a",
        ],
    );
    let said = server.said();
    assert!(!said.concat().contains("the server is ready"), "{said:#?}");
    assert_is_unfounded(new, "second");
    stop(server);
}

fn no_collection_is_founded_beside_old_keepers(new: Tool<'_>) {
    all_fail(
        new,
        &[
            "map keep MAP --data-dir second",
            "map set MAP tea 2 --timeout 15",
            "lock -n shop door --timeout 15 -- echo held",
        ],
    );
    assert_is_unfounded(new, "second");
}

/// Checks that an old `node` founds nothing in the directory `stray`, for as long as old `clients` try in vain.
fn the_release_founds_nothing(old: Tool<'_>, node: &str, clients: &[&str]) {
    let node = old.start(&format!("{node} --data-dir stray"));
    let tools: Vec<_> = clients.iter().map(|line| old.start(line)).collect();
    for (mut tool, line) in tools.into_iter().zip(clients) {
        assert!(!tool.wait(seconds(60)).success(), "{line}");
        assert!(tool.lines().is_empty(), "{line}: {:?}", tool.lines());
    }
    assert_is_unfounded(old, "stray");
    stop(node);
}

fn assert_is_unfounded(tool: Tool<'_>, directory: &str) {
    let status = tool.run(&format!("group status --json {directory}"));
    let status: Value = status.concat().parse().unwrap();
    let groups = status["groups"].as_array().unwrap();
    let is_unfounded = |group: &Value| group["lineage"].is_null();
    assert!(
        !groups.is_empty() && groups.iter().all(is_unfounded),
        "{status}"
    );
}

fn old_clients_are_named(old: Tool<'_>, new: Tool<'_>, servers: &[Process]) {
    // One keeps running like a program, and one ends by itself.
    let ids = ["client", "tool"].map(|name| {
        old.run(&format!("id --create --identity-file {name}.id"))
            .remove(0)
    });
    let client = old.start("topic sub * log --identity-file client.id");
    let mut tool = old.start("map set * prices stray 1 --timeout 10 --identity-file tool.id");
    for id in ids {
        let node = format!("the node {}", &id[..10]);
        until("a server's log names the node", || {
            let mut lines = servers.iter().flat_map(Process::said);
            lines.any(|line| line.contains(&node) && REFUSAL.iter().all(|text| line.contains(text)))
        });
    }
    inspect_names_the_release(new, &format!("process {}", client.id()));
    assert!(!tool.wait(seconds(60)).success() && client.lines().is_empty());
    // The servers keep serving.
    assert_eq!(new.run("map get * prices item-0"), ["1"]);
}

fn the_release_refuses_an_opened_directory(old: Tool<'_>) {
    let shell = old.0;
    sh(shell, "cp -a a before");
    let commands = [
        "server -n shop --role keeper:3 --data-dir a",
        "group backup a refused",
    ];
    for line in commands {
        let mut process = old.start(line);
        assert!(!process.wait(seconds(60)).success(), "{line}");
        says(&process, "has format 2");
    }
    // Opening the tables rewrites their header, so the caller checks them by reading the data.
    sh(shell, "diff -r -x groups.redb -x LOCK a before");
    fs::remove_dir_all(shell.0.file("before")).unwrap();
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
        sides.len() == 2 && sides.iter().all(|side| side["state"] == "split"),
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
        .find(|side| side["type"] == "text to anything")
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
