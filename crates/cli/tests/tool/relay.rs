//! Tests `mosaik relay` and commands that connect through it. The library has further relay tests.

use {
    crate::tool::Place,
    mosaik::{Digest, SecretKey},
    std::{
        fs,
        io::{Read, Write},
        net::TcpStream,
        process::Stdio,
    },
    testkit::{Process, piped, seconds},
};

/// Sends a GET request to the relay and returns the raw response.
fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    write!(stream, "GET {path} HTTP/1.1\r\nhost: relay\r\n\r\n").expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

#[test]
fn relay_runs_until_terminated_and_reports_invalid_options() {
    let place = Place::new();
    let keys = place.file("office.jwks");
    let mut made = place.run(&[
        "ticket",
        "key",
        "--id",
        "1",
        path(&place.file("office.key")),
    ]);
    made.succeed(seconds(10));
    // Add a byte order mark and CRLF line endings, as a Windows editor would.
    let text = format!("\u{feff}{}\r\n", made.lines().join("\r\n"));
    fs::write(&keys, text).expect("a file");
    let listen = [
        "relay",
        "--listen",
        "127.0.0.1:0",
        "-n",
        "office",
        "--tickets",
    ];
    let mut relay = place.run(&[&listen, &[path(&keys)][..]].concat());
    let said = relay.wait_lines(1).remove(0);
    let address = said.strip_prefix("listening at http://");
    let address = address.expect("an address");
    assert!(get(address, "/healthz").starts_with("HTTP/1.1 200"));
    relay.terminate();
    relay.succeed(seconds(10));

    let missing = place.file("missing.pem");
    for (args, expected) in [
        (
            vec!["--cert", path(&missing), "--key", path(&missing)],
            "missing.pem",
        ),
        (
            vec!["--cert", path(&keys), "--key", path(&keys)],
            "BEGIN CERTIFICATE",
        ),
        (vec!["--tickets", path(&missing)], "missing.pem"),
        (vec!["--url", "relay"], "https://relay.example.com"),
    ] {
        let args = [&["relay", "--listen", "127.0.0.1:0"], &args[..]].concat();
        let mut failed = place.run(&args);
        assert_eq!(failed.wait(seconds(10)).code(), Some(1), "{args:?}");
        let said = failed.said().join("\n");
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn relay_reports_an_invalid_revocation_even_while_its_keys_are_unreadable() {
    let place = Place::new();
    let (keys, list) = (place.file("keys"), place.file("revoked"));
    let key = mosaik::tickets::EdDsaSigningKey::random().verifying_key();
    fs::write(&keys, key.to_jwk("1")).expect("a file");
    fs::write(&list, "token 1\rtoken 2, 3\r").expect("a file");
    let args = [
        "relay",
        "--listen",
        "127.0.0.1:0",
        "--tickets",
        path(&keys),
        "--revocations",
        path(&list),
    ];
    let mut failed = place.run(&args);
    assert_eq!(failed.wait(seconds(10)).code(), Some(1));
    assert!(failed.said().join("\n").contains("revoked: line 2"));

    fs::write(&list, "token 1").expect("a file");
    let relay = place.run(&args);
    relay.wait_lines(1);
    fs::remove_file(&keys).expect("removed");
    fs::write(&list, "token 1\n\ntoken '2'").expect("a file");
    for part in ["keys: ", "revoked: line 3"] {
        relay.wait_said(part, |line| line.contains(part).then_some(()));
    }
}

#[test]
fn nodes_that_know_only_an_id_and_a_relay_reach_each_other() {
    let place = Place::keyed();
    let key = place.file("office.key");
    let mut made = place.run(&["ticket", "key", "--id", "1", path(&key)]);
    made.succeed(seconds(10));
    let keys = place.file("office.jwks");
    fs::write(&keys, made.lines().join("\n")).expect("a file");
    let args = ["relay", "--listen", "127.0.0.1:0", "--tickets", path(&keys)];
    let relay = place.run(&args);
    let url = relay.wait_lines(1).remove(0).replace("listening at ", "");

    // Fixed keys let the tickets be issued before the nodes start.
    let [reader, writer] = ["reader", "writer"].map(|name| {
        let secret = SecretKey::from_bytes(Digest::from(name).as_bytes());
        let id = secret.public().to_string();
        let mut issued = place.run(&["ticket", "issue", "--key", path(&key), "--peer", &id]);
        issued.succeed(seconds(10));
        let ticket = place.file(&format!("{name}.ticket"));
        fs::write(&ticket, format!("{}\r\n", issued.lines()[0])).expect("a file");
        (name, id, path(&ticket).to_owned())
    });
    let isolated = |command: &str, (name, _, ticket): &(&str, String, String), more: &[&str]| {
        let args = [
            command, "-n", "office", "--preset", "isolated", "--relay", &url,
        ];
        let identity = place.identity(name);
        let args = [
            &args[..],
            &["--relay-token", ticket, "--identity-file", &identity],
            more,
        ]
        .concat();
        Process::start(piped(&mut place.command(&args)).stdin(Stdio::piped()))
    };
    let mut subscriber = isolated("sub", &reader, &["news", "--count", "1"]);
    let mut publisher = isolated("pub", &writer, &["news", "--peer", &reader.1]);
    assert!(publisher.write("hello\n"));
    publisher.close_input();
    subscriber.succeed(seconds(60));
    assert_eq!(subscriber.lines(), ["hello"]);
    publisher.succeed(seconds(60));
}

#[test]
fn doctor_calls_a_relay_ok_only_if_it_admits_the_node() {
    let place = Place::keyed();
    let (_peer, peer) = peer_for_doctor(&place, "office");
    for (options, state, reason) in [
        (["-n", "office"], "ok ", ""),
        (["-n", "shop"], "FAILS", "serves other networks"),
        (["--url", "http://127.0.0.1:1"], "FAILS", "with --url URL"),
    ] {
        let relay = place.run(&[&["relay", "--listen", "127.0.0.1:0"], &options[..]].concat());
        let url = relay.wait_lines(1).remove(0).replace("listening at ", "");
        let doctor = ["doctor", "-n", "office", "--preset", "isolated"];
        let mut doctor = place.run(&[&doctor[..], &["--peer", &peer, "--relay", &url]].concat());
        let line = doctors_relay_line(&mut doctor).replace(&url, "URL");
        assert!(line.starts_with(state) && line.contains(reason), "{line}");
    }
}

/// Starts a node that `doctor` can reach directly, so that it ends as soon as it has examined the
/// relay. Returns the node with its `id@address`.
pub(crate) fn peer_for_doctor(place: &Place, network: &str) -> (Process, String) {
    let beacon = place.run(&["beacon", "-n", network, "--preset", "isolated"]);
    let peer = beacon.wait_written(|lines| {
        let mut words = lines.iter().flat_map(|line| line.split(' '));
        words
            .find(|word| word.contains("@127.0.0.1:"))
            .map(str::to_owned)
    });
    (beacon, peer.expect("the beacon prints how to join it"))
}

/// Waits for `doctor` to succeed, and returns its line about the relay.
pub(crate) fn doctors_relay_line(doctor: &mut Process) -> String {
    doctor.succeed(seconds(60));
    let is_relay = |line: &String| line.split_whitespace().nth(1) == Some("relay");
    let line = doctor.lines().into_iter().find(is_relay);
    line.expect("a line about the relay")
}

fn path(file: &std::path::Path) -> &str {
    file.to_str().expect("plain text")
}
