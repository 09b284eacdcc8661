//! The tool with files and input as people bring them.

use {
    crate::tool::Tool,
    std::{
        io::{Read, Write},
        net::{TcpListener, TcpStream},
    },
    testkit::{Namespace, or_skip, seconds},
};

#[test]
fn a_configuration_error_names_its_line() {
    let tool = Tool::init("");
    let config = tool.read("zipnet.toml");
    let first_server = config
        .lines()
        .find(|line| line.contains("server-1.key"))
        .unwrap();
    for (good, bad, cause) in [
        ("epoch = 0", "epoch = -1", "expected u32"),
        ("epoch = 0", "epoch 0", "expected `=`"),
        ("# min_servers = 2", "min_servers = 1", "between 2 and 3"),
        ("name = \"test\"", "name = \" \"", "printable text"),
        ("client_issuers", "client_issuer", "unknown field"),
        ("message_size = 240", "message_size = 0", "between 1 and"),
        (
            "retention = 3600",
            "retention = 4000000000",
            "between 1 and",
        ),
        (
            "min_participants = 3",
            "min_participants = 1",
            "between 2 and",
        ),
        (
            "fold_deadline_ms = 40",
            "fold_deadline_ms = 150",
            "shorter than",
        ),
        (first_server, "\"12ab\",", "64 hexadecimal digits"),
        ("peers = []", "peers = [\"host\"]", "ID@HOST:PORT"),
        ("# preset = \"lan\"", "preset = \"moon\"", "moon"),
    ] {
        let line = 1 + config.lines().position(|line| line.contains(good)).unwrap();
        tool.write(
            "bad.toml",
            config.replacen(good, bad, 1).replace('\n', "\r\n"),
        );
        let message = tool.fail("read --config bad.toml");
        assert!(
            message.contains(&format!("bad.toml, line {line}: ")),
            "{bad}: {message}"
        );
        assert!(message.contains(cause), "{bad}: {message}");
    }
    tool.write("bad.toml", config.replace("client_issuers = []", ""));
    tool.run("keygen other.key");
    for (command, cause) in [
        ("read --config bad.toml", "missing field `client_issuers`"),
        ("read --config none.toml", "none.toml: "),
        ("server --key zipnet.toml", "not a key file"),
        ("server --key other.key", "other.key: this key is not among"),
        ("aggregator", "pass --key"),
        ("init again --open", "exists; nothing was written"),
        (
            "init large --open --dir large --message-size 100000",
            "message_size",
        ),
        ("keygen other.key", "cannot create"),
        (
            &format!("submit short {}", "x".repeat(240)),
            "message 2: it is longer than",
        ),
    ] {
        let message = tool.fail(command);
        assert!(message.contains(cause), "{command}: {message}");
    }
    assert_eq!(tool.read("zipnet.toml"), config);
    #[cfg(unix)]
    for secret in ["server-1.key", "committee.secret", "other.key"] {
        let metadata = tool.path(secret).metadata().unwrap();
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&metadata) & 0o077, 0);
    }
}

#[cfg(unix)]
#[test]
fn unsafe_settings_are_refused_with_their_remedy() {
    let tool = Tool::init("--servers 1");
    let config = tool.read("zipnet.toml");
    assert!(config.contains("\nsafe_resends = true\n"));
    let unpinned = config
        .lines()
        .filter(|line| !line.contains("# server-1.key"));
    tool.write("unpinned.toml", unpinned.collect::<Vec<_>>().join("\n"));
    let mut cases = vec![
        ("init other --dir other", 2, "--gated|--open"),
        ("cover -c unpinned.toml", 1, "--allow-unpinned-servers"),
        ("read -c unpinned.toml", 1, "--allow-unpinned-servers"),
        ("submit -c unpinned.toml a", 1, "--allow-unpinned-servers"),
        ("cover --metrics 192.0.2.1:0", 1, "--allow-remote-metrics"),
        ("cover --bind 192.0.2.1:0", 2, "mosaik key create"),
    ];
    // Other users must be able to reach the file, so not below `TMPDIR`.
    let public = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o644);
    std::fs::write(&public, tool.read("server-1.key")).unwrap();
    std::fs::set_permissions(&public, mode).unwrap();
    let server = format!("server --key {}", public.path().display());
    cases.push((&server, 1, "chmod"));
    for (command, code, remedy) in cases {
        let mut process = tool.start(command);
        let (found, said) = (process.wait(seconds(60)).code(), process.said().concat());
        assert!(
            found == Some(code) && said.contains(remedy),
            "{command}: {found:?}: {said}"
        );
    }
    let demo = tool.start("read -c unpinned.toml --allow-unpinned-servers");
    demo.wait_said("its search", |line| line.contains("waiting").then_some(()));
}

#[test]
fn an_operator_runs_a_gated_deployment_and_replaces_it() {
    let tool = Tool::init("--servers 1 --gated --message-size 16");
    let config = tool
        .read("zipnet.toml")
        .replace("min_participants = 3", "min_participants = 2");
    // The server's files were saved by an editor on Windows.
    let utf16 = |text: &str| -> Vec<u8> {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    tool.write("zipnet.toml", &config);
    tool.write("saved.toml", utf16(&config));
    tool.write(
        "server-1.key",
        utf16(&tool.read("server-1.key").to_uppercase()),
    );
    for user in ["a", "b"] {
        let id = tool.run(&format!("keygen {user}.key")).concat();
        tool.write(
            &format!("{user}.jwt"),
            tool.run(&format!("ticket client {id}")).concat() + "\r\n",
        );
    }
    assert!(tool.fail("submit hello").contains("needs a ticket"));
    assert!(
        tool.fail("cover --key a.key --ticket b.jwt")
            .contains("does not admit this key")
    );

    let metrics = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let mut server = tool.start(&format!(
        "server -c saved.toml --key server-1.key --metrics {metrics}"
    ));
    let _aggregator = tool.start("aggregator --key aggregator.key");
    let reader = tool.start("read --from 0");
    let mut submit = tool.start("submit --key a.key --ticket a.jwt");
    let long = "x".repeat(100_000);
    let input = format!("\u{feff}grüße\r\n\r\n{long}\n\u{1b}[2J\nsixteen bytes...\n");
    let mut pipe = submit.take_input();
    pipe.write_all(&[input.as_bytes(), b"caf\xe9\nfifteen bytes.."].concat())
        .unwrap();
    drop(pipe);
    submit.wait_said("why nothing happens", |line| {
        line.contains("need 2 clients").then_some(())
    });
    let _cover = tool.start("cover --key b.key --ticket b.jwt");
    assert_eq!(submit.wait(seconds(120)).code(), Some(1));
    let landed: Vec<_> = submit
        .lines()
        .iter()
        .map(|line| line[..16].to_owned())
        .collect();
    assert_eq!(
        landed,
        [1, 4, 7].map(|number| format!("message {number} landed"))
    );
    for cause in [
        "3 was not sent: it is far too long",
        "5 was not sent: it is longer",
        "6 was not sent: it is not UTF-8",
    ] {
        assert!(
            submit.said().concat().contains(cause),
            "{:#?}",
            submit.said()
        );
    }
    assert_eq!(
        reader.wait_lines(3),
        ["grüße", "\\u{1b}[2J", "fifteen bytes.."]
    );

    let mut page = String::new();
    let mut scrape = TcpStream::connect(metrics).unwrap();
    scrape.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    scrape.read_to_string(&mut page).unwrap();
    for name in [
        "zipnet_records{",
        "zipnet_servers{",
        "zipnet_unblind_seconds",
    ] {
        assert!(page.contains(name), "{page}");
    }

    let next = config.replace("retention = 3600", "retention = 100");
    tool.write("next.toml", &next);
    let mismatch = tool.fail("read --config next.toml");
    assert!(mismatch.contains("retention"), "{mismatch}");
    tool.write("next.toml", next.replace("epoch = 0", "epoch = 1"));
    assert!(tool.fail("succeed next.toml").contains("start them first"));
    let next = tool.start("server -c next.toml --key server-1.key");
    let _next = tool.start("aggregator -c next.toml --key aggregator.key");
    next.wait_said("the next server", |line| (line == "ready").then_some(()));
    let warned = [&server, &next].map(|one| one.said().concat().contains("starting an empty log"));
    assert_eq!(warned, [false, true]);
    tool.run("succeed next.toml");
    // Programs that have the old file keep working, even once the old server is gone.
    tool.run("submit --key a.key --ticket a.jwt after");
    assert_eq!(reader.wait_lines(4)[3], "after");
    server.terminate();
    server.succeed(seconds(30));
    let mut late = tool.start("read --from 0 --count 1");
    late.succeed(seconds(60));
    assert_eq!(late.lines(), ["after"]);
    assert!(
        late.said()
            .concat()
            .contains("of epoch 0 are no longer available")
    );
}

/// Returns two machines at 10.7.0.1 and 10.7.0.2, joined by a cable.
fn two_machines() -> Result<[Namespace; 2], String> {
    let first = Namespace::hub()?;
    let second = first.neighbour("eth0", "10.7.0")?;
    Ok([first, second])
}

#[test]
fn roles_on_two_machines_need_only_the_address_of_one_server() {
    let Some([here, there]) = or_skip("network namespaces", two_machines()) else {
        return;
    };
    let tool = Tool::init("--servers 2");
    let config = tool
        .read("zipnet.toml")
        .replace("# preset = \"lan\"", "preset = \"isolated\"");
    tool.write("zipnet.toml", &config);
    let first = tool.start_in(&here, "server --key server-1.key --bind 10.7.0.1:7001");
    let peer = first.wait_said("the address", |line| {
        line.strip_prefix("listening as ").map(str::to_owned)
    });
    tool.write(
        "zipnet.toml",
        config.replace("peers = []", &format!("peers = [\"{peer}\"]")),
    );

    let _others = [
        tool.start_in(&there, "server --key server-2.key"),
        tool.start_in(&there, "aggregator --key aggregator.key"),
        tool.start_in(&there, "cover"),
        tool.start_in(&here, "cover"),
    ];
    let reader = tool.start_in(&here, "read --from 0");
    tool.start_in(&there, "submit hello").succeed(seconds(120));
    assert_eq!(reader.wait_lines(1), ["hello"]);
}
