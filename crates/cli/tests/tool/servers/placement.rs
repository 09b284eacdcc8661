//! An operator grows a cluster, sees where its objects are, and shrinks it with the script in `deploy/`.

use {
    super::CLIENT,
    crate::{
        map::{Shell, says},
        tool::{Place, with_program},
    },
    serde_json::Value,
    std::{fs, os::unix::fs::PermissionsExt},
    testkit::{Process, seconds, until},
};

/// Stands in for `kubectl`: runs commands beside the servers, and notes the other requests.
const KUBECTL: &str = r#"#!/bin/sh
case $1 in
get) echo 3 ;;
exec) shift 4 && exec "$TOOL" "$@" ;;
*) echo "$*: $("$TOOL" ls -n shop | grep -c "server-[12]")" ;;
esac
"#;

// Guarantees: R9, R10
#[test]
fn every_view_shows_where_objects_are_and_scaling_down_moves_them_first() {
    let shell = Shell(Place::new());
    let start = |name: &str, tag: &str| {
        shell.start(&format!(
            "server -n shop --role server:1 --data-dir {name} --node-name {name} --tag {tag}"
        ))
    };
    let json = |command| serde_json::from_str::<Value>(&shell.output(command)[0]).unwrap();
    let first = start("server-0", "disk");
    says(&first, "the server is ready");
    for name in ["a", "b", "c"] {
        shell.output(&format!("map set {CLIENT} {name} tea 1"));
    }
    assert!(!shell.output("ls -n shop").concat().contains("SERVERS"));
    shell.fails("cluster place -n shop a", 2, "--tag");
    shell.fails("cluster place -n shop a*b --tag ssd", 2, "only at its end");
    shell.output("cluster place -n shop a --tag ssd");
    until("the missing tag is a problem", || {
        shell.output("inspect").concat().contains("must hold \"a\"")
    });

    let _others = [start("server-1", "disk"), start("server-2", "ssd")];
    says(&first, "data spreads to");
    until("each server has one map", || {
        let listing = json("ls -n shop --json");
        let objects = listing["objects"].as_array().unwrap().iter();
        let mut servers: Vec<_> = objects
            .map(|object| object["servers"][0].to_string())
            .collect();
        let is_tagged = servers[0].contains("server-2");
        servers.sort();
        servers.dedup();
        is_tagged && servers.len() == 3 && json("keeper list --json")["plan"]["state"] == "steady"
    });
    says(&first, "because they require a tag");
    for (command, text) in [
        ("ls -n shop", "SERVERS"),
        ("keeper list", "\"a\" requires the tag \"ssd\""),
        ("keeper list", "server-1: holds"),
        ("inspect servers", "holder"),
    ] {
        let output = shell.output(command).join("\n");
        assert!(output.contains(text), "{command}: {output}");
    }
    until("nothing is amiss", || {
        shell
            .start("inspect --check --strict")
            .wait(seconds(60))
            .success()
    });

    shell.output("cluster place -n shop a --anywhere");
    let (kubectl, tool) = (shell.0.file("kubectl"), shell.command("1"));
    fs::write(&kubectl, KUBECTL).unwrap();
    fs::set_permissions(&kubectl, fs::Permissions::from_mode(0o700)).unwrap();
    // The script edits the manifest beside it, which must not be the repository's.
    let deploy = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy");
    let [script, manifest] = ["scale", "kubernetes.yaml"].map(|name| shell.0.file(name));
    std::os::unix::fs::symlink(format!("{deploy}/scale"), &script).unwrap();
    fs::copy(format!("{deploy}/kubernetes.yaml"), manifest).unwrap();
    let mut scale = with_program(script.to_str().unwrap(), &tool);
    let path = format!(
        "{}:{}",
        shell.0.file("").display(),
        std::env::var("PATH").unwrap()
    );
    let mut scale = Process::start(scale.env("PATH", path).env("TOOL", tool.get_program()));
    scale.succeed(seconds(60));
    // Each line ends with the number of objects that are still on the surplus servers.
    assert_eq!(
        scale.lines()[2..],
        [
            "scale statefulset/server --replicas 1: 0",
            "delete persistentvolumeclaim/data-server-1: 0",
            "scale statefulset/server --replicas 1: 0",
        ]
    );
    for name in ["a", "b", "c"] {
        assert_eq!(shell.output(&format!("map get {CLIENT} {name} tea")), ["1"]);
    }
}

#[test]
fn clients_find_every_kind_of_object_after_each_move() {
    let shell = Shell(Place::new());
    let start = |name: &str| {
        shell.start(&format!(
            "server -n shop --role server:1 --data-dir {name} --node-name {name}"
        ))
    };
    let run = |line: String| shell.output(&line);
    // Each round finds what the one before has written, and creates a further map.
    let round = |number: usize| {
        let all: Vec<_> = (0..=number).map(|round| round.to_string()).collect();
        run(format!("map set {CLIENT} map-{number} tea {number}"));
        run(format!("queue push {CLIENT} jobs {number}"));
        run(format!("topic pub -n shop news {number}"));
        run(format!("lock {CLIENT} report -- true"));
        for value in &all {
            let read = run(format!("map get {CLIENT} map-{value} tea"));
            assert_eq!(read, [value.as_str()]);
        }
        assert_eq!(run("topic sub -n shop news --until-end".into()), all);
    };
    let first = start("server-0");
    says(&first, "the server is ready");
    round(0);

    let _others = [start("server-1"), start("server-2")];
    until("each server holds an object", || {
        let listing = shell.output("ls -n shop").concat();
        let names = ["server-0", "server-1", "server-2"];
        names.iter().all(|name| listing.contains(name)) && !listing.contains("moving")
    });
    round(1);

    shell.output("keeper retire -n shop server-0");
    drop(first);
    round(2);
    let jobs = run(format!("queue work {CLIENT} jobs --until-empty -- cat"));
    assert_eq!(jobs.concat(), "012");
}
