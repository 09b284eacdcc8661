//! The tool's backups and recoveries of servers that each hold only some objects.

use {
    super::CLIENT,
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::network::control::{self, GroupOverview},
    std::{collections::BTreeSet, fs},
    testkit::{Process, seconds, until},
    tokio::runtime::Runtime,
};

const MAPS: [&str; 6] = ["m0", "m1", "m2", "m3", "m4", "m5"];

fn server(shell: &Shell, name: &str, options: &str) -> Process {
    shell.start(&format!(
        "server -n shop --data-dir {name} --node-name {name} {options}"
    ))
}

/// Returns the maps of which a running server has a copy.
fn maps_of(shell: &Shell, name: &str) -> Vec<GroupOverview> {
    let status = Runtime::new()
        .unwrap()
        .block_on(control::status(&shell.0.file(name)));
    let mut groups = status.map_or_default(|node| node.groups);
    groups.retain(|group| MAPS.contains(&&*group.name));
    groups
}

/// Starts the first `copies` servers, writes the maps, and waits until they have spread to the others.
fn spread(shell: &Shell, names: &[&str], copies: usize, options: &str) -> Vec<Process> {
    let start = |name: &&str| server(shell, name, options);
    let mut servers: Vec<_> = names[..copies].iter().map(start).collect();
    for map in MAPS {
        shell.output(&format!("map set {CLIENT} {map} key 1"));
    }
    servers.extend(names[copies..].iter().map(start));
    until("the maps have spread", || {
        let counts: Vec<_> = names
            .iter()
            .map(|name| maps_of(shell, name).len())
            .collect();
        !counts.contains(&0)
            && counts.iter().sum::<usize>() == copies * MAPS.len()
            && shell.output("keeper list --json")[0].contains(r#""state":"steady""#)
    });
    servers
}

fn has_all_maps(shell: &Shell) {
    for map in MAPS {
        let value = shell.output(&format!("map get {CLIENT} {map} key --timeout 60"));
        assert_eq!(value, ["1"]);
    }
}

// Guarantees: G6
#[test]
fn backups_of_running_servers_have_every_object_and_a_stopped_one_names_the_others() {
    let shell = Shell(Place::new());
    fs::create_dir(shell.0.file("bucket")).unwrap();
    let options = "--role server:1 --backup-to bucket --backup-every 5s";
    let servers = spread(&shell, &["a", "b", "c"], 1, options);
    let backups = || {
        let lines = servers[0].said().into_iter();
        lines.filter(|line| line.contains("backed up ")).count()
    };
    let before = backups();
    shell.fails("group backup b whole", 0, "one cut through all groups");
    until("a scheduled backup is made", || backups() > before);
    let held: BTreeSet<_> = maps_of(&shell, "a")
        .into_iter()
        .map(|map| map.name)
        .collect();
    drop(servers);

    for command in ["backup a part", "verify part", "restore part partial"] {
        let said = shell
            .feed(&format!("group {command}"), "", 0)
            .said()
            .concat();
        for map in MAPS {
            let is_named = said.contains(&format!("collection {map:?}"));
            assert_eq!(is_named, !held.contains(map), "{command}: {said}");
        }
    }
    let said = shell
        .feed("backup restore bucket new", "", 0)
        .said()
        .concat();
    assert!(!said.contains("warning"), "{said}");
    let _server = server(&shell, "new", options);
    has_all_maps(&shell);
}

#[test]
fn keeper_recover_finds_the_holder_and_continues_only_the_stalled_groups() {
    let shell = Shell(Place::new());
    let names = ["a", "b", "c", "d", "e"];
    let mut servers = spread(&shell, &names, 3, "--role server:3");
    // The registry keeps its majority, because `e` has no vote there.
    let map = maps_of(&shell, "e").remove(0).name;
    let holds = |name: &&str| maps_of(&shell, name).iter().any(|held| held.name == map);
    servers[names.iter().position(holds).unwrap()].kill();
    servers[4].kill();
    until("the plan names the map", || {
        let mut inspect = shell.start("inspect");
        inspect.wait(seconds(60));
        let mut lines = inspect.lines().into_iter();
        lines.any(|line| line.contains("misplaced") && line.contains(&map))
    });
    until("no group is left to recover", || {
        let mut recover = shell.start("keeper recover --yes");
        if recover.wait(seconds(60)).success() {
            says(&recover, "the registry has a majority, and stays as it is");
        }
        let running = names.iter().flat_map(|name| maps_of(&shell, name));
        let led = running.filter(|held| held.role == "leader" && held.stall.is_none());
        led.count() == MAPS.len()
    });
    has_all_maps(&shell);
}
