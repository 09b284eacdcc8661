//! An operator watches and steers servers that repair themselves.

use {
    super::CLIENT,
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    serde_json::Value,
    std::{
        io::{Read, Write},
        net::{TcpListener, TcpStream},
    },
    testkit::{seconds, until},
};

pub(super) fn exports(address: &str, name: &str, end: &str) -> bool {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
        .lines()
        .any(|line| line.starts_with(name) && line.ends_with(end))
}

#[test]
fn every_view_says_why_a_retirement_waits_and_none_misses_the_replaced_server() {
    let shell = Shell(Place::new());
    let start = |name: &str, metrics: &str| {
        let server = shell.start(&format!("server -n shop --role server:1 --data-dir {name} --node-name {name} --metrics {metrics}"));
        says(&server, "the server is ready");
        server
    };
    let shows = |command, text| until(text, || shell.output(command).concat().contains(text));
    let json = |command| serde_json::from_str::<Value>(&shell.output(command)[0]).unwrap();
    let metrics = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .to_string();
    let mut old = start("old", &metrics);
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    let mut retire = shell.start("keeper retire old");
    says(&retire, "there is no spare");
    for command in ["keeper list", "inspect", "inspect servers"] {
        shows(command, "there is no spare");
    }
    assert!(!shell.output("inspect").concat().contains("old (old)"));
    for plan in [
        &json("keeper list --json")["plan"],
        &json("inspect --json")["plans"][0],
    ] {
        assert_eq!(plan["state"], "waiting");
        assert_eq!(plan["servers"][0]["standing"], "retiring");
    }
    until("the state is a metric", || {
        exports(&metrics, "mosaik_servers_plan", "state=\"waiting\"} 1")
    });

    shell.fails("keeper pause soon", 2, "the units are");
    shell.output("keeper pause 2h");
    says(&old, "an operator on this machine retired server");
    says(
        &old,
        "an operator on this machine paused repairs for 7200 s",
    );
    let _new = start("new", "127.0.0.1:0");
    says(&retire, "repairs are paused");
    until("the spare is counted", || {
        exports(&metrics, "mosaik_servers_spares", " 1")
    });
    assert!(
        !shell
            .output("keeper list")
            .concat()
            .contains("may be stopped"),
        "the spare is needed"
    );
    shell.output("keeper resume");
    retire.succeed(seconds(60));
    says(&retire, "may be stopped now");
    shell.fails("keeper retire old", 0, "may be stopped now");

    let mut spare = start("spare", "127.0.0.1:0");
    shell.fails("keeper retire nobody", 1, "no keeper has the name");
    shell.fails("keeper retire spare", 0, "may be stopped now");
    spare.kill();

    old.kill();
    assert_eq!(shell.output("map ls MAP"), ["tea\t1"]);
    for command in ["keeper list", "inspect servers"] {
        shows(command, "replaces it");
    }
    until("nothing misses the old server", || {
        shell
            .start("inspect --check --strict")
            .wait(seconds(60))
            .success()
    });
}
