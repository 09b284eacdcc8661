//! Servers that start, die and return at awkward moments. The simulator has the variations.

use {
    super::CLIENT,
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    serde_json::Value,
    std::fs,
    testkit::{Process, seconds, until},
};

pub(crate) fn start(shell: &Shell, name: &str, options: &str) -> Process {
    shell.start(&format!(
        "server -n shop --data-dir {name} --node-name {name} {options}"
    ))
}

fn start_ready<const N: usize>(shell: &Shell, names: [&str; N], options: &str) -> [Process; N] {
    let servers = names.map(|name| start(shell, name, options));
    for server in &servers {
        says(server, "the server is ready");
    }
    servers
}

fn json(shell: &Shell, command: &str) -> Value {
    serde_json::from_str(&shell.output(command)[0]).unwrap()
}

// Guarantees: R7
#[test]
fn objects_from_an_outage_of_one_server_survive_the_loss_of_another() {
    const ROLE: &str = "--role server:3 --replace-after 3s";
    let shell = Shell(Place::new());
    let [_a, mut b, mut c] = start_ready(&shell, ["a", "b", "c"], ROLE);
    c.kill();
    let write = |value: &str| {
        let client = format!("{CLIENT} --timeout 60");
        shell.output(&format!("map set {client} prices {value} 1"));
        shell.output(&format!("queue push {client} jobs {value}"));
        shell.output(&format!("topic pub {client} events {value}"));
        shell.output(&format!("lock {client} report -- true"));
    };
    write("x");
    b.kill();
    fs::remove_dir_all(shell.0.file("b")).unwrap();
    let _others = start_ready(&shell, ["c", "d"], ROLE);
    write("y");
    assert_eq!(shell.output("map ls MAP"), ["x\t1", "y\t1"]);
    for read in [
        "queue work OPTIONS jobs --until-empty -- cat",
        "topic sub OPTIONS events --from first --until-end",
    ] {
        let values = shell.output(&read.replace("OPTIONS", CLIENT));
        assert_eq!(values.concat(), "xy", "{read}");
    }
}

#[test]
fn fewer_than_twice_n_servers_that_start_together_form_one_cluster() {
    let shell = Shell(Place::new());
    let _servers = start_ready(&shell, ["a", "b", "c", "d", "e"], "--role server:3");
    let clusters = ["a", "b", "c", "d", "e"].map(|name| {
        json(&shell, &format!("keeper list --json --data-dir {name}"))["cluster"].take()
    });
    assert!(clusters[0].is_string() && clusters.iter().all(|id| *id == clusters[0]));
    shell.output(&format!("map set {CLIENT} prices tea 1"));
}

#[test]
fn a_recovery_names_the_objects_that_only_another_server_can_continue() {
    let shell = Shell(Place::new());
    let _keepers = start_ready(&shell, ["a", "b"], "--role server:2");
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    shell.output("cluster place -n shop prices --tag ssd");
    let [_c, mut d] = start_ready(&shell, ["c", "d"], "--role server:2 --tag ssd");
    until("the map has moved", || {
        json(&shell, "ls -n shop --json")["objects"][0]["servers"] == serde_json::json!(["c", "d"])
            && json(&shell, "keeper list --json")["plan"]["state"] == "steady"
    });
    d.kill();
    let recover = |server: &str| {
        let mut command = shell.start(&format!("keeper recover --yes --data-dir {server}"));
        (
            command.wait(seconds(60)).success(),
            command.said().join("\n"),
        )
    };
    until("the command names the map and its survivor", || {
        let (has_succeeded, said) = recover("a");
        assert!(!has_succeeded, "{said}");
        said.contains("run `mosaik keeper recover` on c for: prices")
    });
    until("the survivor continues the map", || recover("c").0);
    assert_eq!(shell.output(&format!("map get {CLIENT} prices tea")), ["1"]);
}
