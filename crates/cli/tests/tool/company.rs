//! Tests the tool in a company's network: behind a proxy, with a private certificate authority, and
//! with name servers that fail.
//!
//! Each test runs in a network namespace that has only loopback, so no traffic leaves it.

use {
    crate::{
        proxy::{BASIC, CREDENTIALS, Proxy, SECRET},
        relay::{doctors_relay_line, peer_for_doctor},
        tool::{Place, wait_id},
    },
    std::{
        env, fs,
        net::UdpSocket,
        process::{Command, Stdio},
    },
    testkit::{Namespace, Process, or_skip, piped, seconds, test_command},
};

const INSIDE: &str = "MOSAIK_TEST_INSIDE_NAMESPACE";
/// The relay's certificate is valid for this address, which only the proxy reaches.
const TLS_RELAY: &str = "https://10.90.0.2";
/// Only the proxy resolves this name.
const PLAIN_RELAY: &str = "http://relay.corp.test:3340";

/// Runs `test` in a copy of this process, in a new namespace. `name` is the calling test's.
fn in_namespace(name: &str, test: impl FnOnce()) {
    if env::var_os(INSIDE).is_some() {
        return test();
    }
    let namespace = Namespace::hub().and_then(|namespace| {
        namespace.run(&["ip", "link", "set", "lo", "up"], "")?;
        Ok(namespace)
    });
    let Some(namespace) = or_skip("network namespaces", namespace) else {
        return;
    };
    let mut command = test_command(Some(namespace.enter()), &format!("company::{name}"));
    let mut inner = Process::start(piped(&mut command).env(INSIDE, "1"));
    inner.succeed(seconds(240));
    assert!(inner.lines().concat().contains("1 passed"), "{name}");
}

fn fixture(name: &str) -> String {
    let package = env!("CARGO_MANIFEST_DIR");
    format!("{package}/../mosaik/tests/fixtures/relay/{name}")
}

/// Starts a relay with TLS, a plain one, and a proxy that knows both.
fn servers(place: &Place) -> ([Process; 2], Proxy) {
    // The relay refuses a key that everybody can read.
    let (certificate, key) = (fixture("certificate.pem"), place.file("key.pem"));
    fs::copy(fixture("key.pem"), &key).expect("a copy");
    let tls = ["--cert", &certificate, "--key", key.to_str().unwrap()];
    let relays = [
        place.run(&[&["relay", "--listen", "127.0.0.1:8443"], &tls[..]].concat()),
        place.run(&["relay", "--listen", "127.0.0.1:3340"]),
    ];
    for relay in &relays {
        relay.wait_lines(1);
    }
    let proxy = Proxy::start(&[
        ("10.90.0.2:443", 8443),
        ("misnamed.corp.test:443", 8443),
        ("relay.corp.test:3340", 3340),
    ]);
    (relays, proxy)
}

#[test]
fn nodes_meet_at_a_relay_that_only_the_proxy_reaches() {
    in_namespace("nodes_meet_at_a_relay_that_only_the_proxy_reaches", || {
        let place = Place::keyed();
        let (_relays, proxy) = servers(&place);
        // Save the authority as Windows PowerShell would.
        let authority = place.file("authority.pem");
        let pem = fs::read_to_string(fixture("authority.pem")).expect("a fixture");
        let pem = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
        let utf16: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&authority, utf16).expect("a file");
        for (relay, variable) in [(TLS_RELAY, "HTTPS_PROXY"), (PLAIN_RELAY, "http_proxy")] {
            let start = |args: &[&str]| {
                let common = ["-n", "office", "--preset", "isolated", "--relay", relay];
                let mut command = place.command(&[args, &common].concat());
                command
                    .env(variable, format!("http://{CREDENTIALS}@{}/", proxy.address))
                    .env("NO_PROXY", "other.corp.test, 192.168.0.0/16")
                    .env("MOSAIK_RELAY_CA", &authority);
                Process::start(command.stdin(Stdio::piped()))
            };
            let mut subscriber = start(&["sub", "news", "--count", "1"]);
            let mut publisher = start(&["pub", "news", "--peer", &wait_id(&subscriber)]);
            assert!(publisher.write("hello\n"));
            publisher.close_input();
            for tool in [&mut subscriber, &mut publisher] {
                tool.succeed(seconds(60));
                let said = tool.said().join("\n");
                assert!(!said.contains("ERROR"), "{said}");
            }
            assert_eq!(subscriber.lines(), ["hello"]);
        }
    });
}

#[test]
fn doctor_names_the_obstacle_and_never_the_password() {
    in_namespace("doctor_names_the_obstacle_and_never_the_password", || {
        let place = Place::keyed();
        let (_relays, proxy) = servers(&place);
        let (_peer, peer) = peer_for_doctor(&place, "office");
        let at = proxy.address.to_string();
        let good = format!("{CREDENTIALS}@{at}");
        let wrong = format!("ann:{SECRET}@{at}");
        let absent = format!("{CREDENTIALS}@127.0.0.1:1");
        let socks = format!("socks5://{good}");
        let named = format!("the proxy {at} (https_proxy)");
        let authority = fixture("authority.pem");
        let cases: [(&str, &str, bool, &[&str]); 10] = [
            (TLS_RELAY, &good, true, &["ok "]),
            (TLS_RELAY, &good, false, &["FAILS", "--relay-ca FILE"]),
            (TLS_RELAY, &at, true, &[&named, "407 Proxy Auth", "USER:"]),
            (
                PLAIN_RELAY,
                &wrong,
                true,
                &[&named, "407", "check the user"],
            ),
            (
                "https://banned.test",
                &good,
                true,
                &[&named, "403 Forbidden"],
            ),
            (TLS_RELAY, &absent, true, &["127.0.0.1:1", "be reached"]),
            (TLS_RELAY, &socks, true, &["https_proxy", "not supported"]),
            ("https://misnamed.corp.test", &good, true, &["for the host"]),
            ("https://relay.corp.test:3340", &good, true, &["speak TLS"]),
            ("https://a.direct.test", &good, true, &["be resolved"]),
        ];
        // A few at a time, so that they do not starve each other past the proxy's time limit.
        for cases in cases.chunks(4) {
            let start = |(relay, proxy, is_trusted, _): &(&str, &str, bool, &[&str])| {
                let mut command = place.command(&["doctor", "-n", "office", "--peer", &peer]);
                command
                    .args(["--preset", "isolated", "--relay", relay])
                    .env("https_proxy", proxy)
                    .env("no_proxy", ".direct.test")
                    .env("RUST_LOG", "debug");
                if *is_trusted {
                    command.args(["--relay-ca", &authority]);
                }
                Process::start(&mut command)
            };
            let doctors: Vec<_> = cases.iter().map(start).collect();
            for (mut doctor, (relay, .., expected)) in doctors.into_iter().zip(cases) {
                let line = doctors_relay_line(&mut doctor);
                for part in *expected {
                    assert!(line.contains(part), "{relay}: no {part:?} in: {line}");
                }
                for line in [doctor.lines(), doctor.said()].concat() {
                    assert!(!line.contains(SECRET) && !line.contains(BASIC), "{line}");
                    assert!(!line.contains(" ERROR "), "{relay}: {line}");
                }
            }
        }
        let targets = proxy.targets();
        assert!(!targets.concat().contains("direct.test"), "{targets:?}");
    });
}

#[test]
fn a_file_without_an_authority_is_named() {
    let place = Place::keyed();
    let (der, missing) = (place.file("authority.cer"), place.file("missing.pem"));
    fs::write(&der, [0x30, 0x82, 0x01, 0xff]).expect("a file");
    for (file, expected) in [(der, "-inform der"), (missing, "No such file")] {
        let mut command = place.command(&["peers", "-n", "office"]);
        let mut tool = Process::start(command.env("MOSAIK_RELAY_CA", &file));
        assert_eq!(tool.wait(seconds(30)).code(), Some(1));
        let said = tool.said().concat();
        let source = format!("MOSAIK_RELAY_CA: {}", file.display());
        assert!(said.contains(&source) && said.contains(expected), "{said}");
    }
}

#[test]
fn only_the_internet_preset_asks_public_name_servers() {
    in_namespace("only_the_internet_preset_asks_public_name_servers", || {
        // Make every address local, so that one socket stands in for all name servers. A query's
        // source address is then the address to which it was sent.
        let route = ["route", "add", "local", "default", "dev", "lo"];
        let added = Command::new("ip").args(route).status();
        assert!(added.expect("`ip` is installed").success());
        let servers = UdpSocket::bind("0.0.0.0:53").expect("the namespace is ours");
        let pause = core::time::Duration::from_millis(20);
        servers.set_read_timeout(Some(pause)).expect("a timeout");
        let system = fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let place = Place::keyed();
        let (_peer, peer) = peer_for_doctor(&place, "office");
        // The last preset shows that this test can see such queries.
        for preset in ["isolated", "local", "lan", "internet"] {
            let mut command = place.command(&["doctor", "-n", "office", "--peer", &peer]);
            command.args(["--no-dht", "--preset", preset, "--relay", PLAIN_RELAY]);
            let mut doctor = Process::start(&mut command);
            let mut public = Vec::new();
            let deadline = std::time::Instant::now() + seconds(60);
            while doctor.lines().is_empty() && std::time::Instant::now() < deadline {
                let mut query = [0; 512];
                let Ok((len, from)) = servers.recv_from(&mut query) else {
                    continue;
                };
                let server = from.ip().to_string();
                let is_system = system.split_whitespace().any(|word| word == server);
                if !is_system && !from.ip().is_loopback() {
                    public.push(server);
                }
                // Answer SERVFAIL (RFC 1035, section 4.1.1).
                (query[2], query[3]) = (query[2] | 0x80, 0x82);
                servers.send_to(&query[..len], from).expect("a reply");
            }
            let line = doctors_relay_line(&mut doctor);
            assert!(line.contains("cannot be resolved"), "{preset}: {line}");
            assert_eq!(
                !public.is_empty(),
                preset == "internet",
                "{preset}: {public:?}"
            );
        }
    });
}
