//! Input and variables that the tool would read differently from what was meant.

use {
    crate::{
        map::{Shell, says, stop},
        servers::server,
        tool::{Place, open},
    },
    std::fs,
    testkit::{Process, seconds},
};

#[test]
fn every_command_warns_of_lines_that_it_reads_literally() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    for (command, key) in [
        ("topic pub t", ""),
        ("queue push q", ""),
        ("map load m", "k\t"),
    ] {
        let command = format!("{command} -n shop --role client");
        for input in ["one\rtwo\r", "one\rtwo\r\n"] {
            says(&shell.feed(&command, [key, input].concat(), 0), "(CR)");
        }
        let said = shell.feed(&command, [key, "[1.5]\r\n"].concat(), 0).said();
        assert!(!said.concat().contains("warning"), "{said:?}");
    }
    says(
        &shell.feed("map load m -n shop", "Prices\t\ntea\t3\n", 0),
        "line 1 ends with a tab",
    );
    for repeats in [1, 3] {
        let tool = shell.feed(
            "topic pub t -n shop --id-field .",
            "[12:00] a\n[INFO] b\n[12:00] a\n",
            0,
        );
        says(&tool, &format!("not stored again: {repeats}"));
        assert!(!tool.said().concat().contains("warning"));
    }
}

#[test]
fn only_waits_take_a_time_without_a_unit() {
    let shell = Shell(Place::new());
    // The values are read before the help is printed.
    for option in [
        "server --backup-every",
        "server --replace-after",
        "gateway --http-idle",
        "gateway --drain",
        "keeper pause",
        "map set --ttl",
        "map add --ttl",
        "map load --ttl",
        "queue push --after",
        "queue work --backoff",
        "queue work --lease",
        "topic configure --max-age",
        "topic pub --after",
        "topic work --backoff",
        "topic work --lease",
        "lock --lease",
        "pub --resume-window",
        "credentials issue --expires-in",
        "credentials token --expires-in",
        "ticket issue --expires-in",
    ] {
        shell.fails(&format!("{option} 7 --help"), 2, "needs a unit");
        shell.output(&format!("{option} 7s --help"));
    }
    for option in [
        "map get --timeout",
        "ls --timeout",
        "dht --timeout",
        "doctor --wait",
        "peers --wait",
        "deployments --wait",
    ] {
        shell.output(&format!("{option} 7 --help"));
    }
}

#[test]
fn values_come_back_as_they_were_typed_or_are_refused() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    let set = |value: &str| format!("map set MAP --role client k | {value}");
    let publish = |item: &str| format!("topic pub -n shop t | {item}");
    shell.output("map set MAP --role client 0 first");
    let numbers = ["1.10", "01234", "+49", "1e3", "12 "];
    for number in numbers {
        shell.fails(&set(number), 2, "--text");
        shell.fails(
            &format!("ticket issue --claim | n={number}"),
            2,
            "double quotes",
        );
    }
    let price = r#"{"price": 1.10}"#;
    for line in [
        set(price),
        publish(price),
        format!("map rm MAP k --if-value | {price}"),
    ] {
        shell.fails(&line, 2, "--json");
    }
    says(&shell.feed("map load MAP", "a\t1\nb\t1.10\n", 2), "line 2");
    let kept = [
        ("1.1", "1.1"),
        (
            r#"{"b": [1, 2.5], "a": "1.10"}"#,
            r#"{"a":"1.10","b":[1,2.5]}"#,
        ),
        (r#""01234""#, r#""01234""#),
        ("1.2.3", r#""1.2.3""#),
        ("true ", r#""true ""#),
        ("[INFO", r#""[INFO""#),
        (r#"{"a":1,"a":2}"#, r#""{\"a\":1,\"a\":2}""#),
    ];
    let lines = kept
        .iter()
        .enumerate()
        .map(|(key, (typed, _))| format!("{key}\t{typed}"));
    shell.feed("map load MAP", lines.collect::<Vec<_>>().join("\n"), 0);
    shell.output("map set MAP 7 1.10 --text");
    shell.output("map set MAP 8 1.10 --json");
    let printed = kept
        .iter()
        .map(|(_, printed)| *printed)
        .chain([r#""1.10""#, "1.1"]);
    let expected: Vec<_> = printed
        .enumerate()
        .map(|(key, value)| format!("{key}\t{value}"))
        .collect();
    assert_eq!(shell.output("map ls MAP"), expected);

    // A topic's text is printed without quotes, and a type decides by itself.
    shell.feed("topic pub -n shop t", numbers.join("\n"), 0);
    assert_eq!(shell.output("topic sub -n shop t --until-end"), numbers);
    for (value_type, printed) in [("f64", "1.1"), ("text", r#""1.10""#)] {
        let map = format!("-n shop --role client {value_type} --type {value_type}");
        shell.output(&format!("map set {map} k 1.10"));
        assert_eq!(
            shell.output(&format!("map ls {map}")),
            [format!("k\t{printed}")]
        );
    }
}

#[test]
fn stray_line_ends_in_keys_get_a_warning_and_in_tags_a_refusal() {
    let shell = Shell(Place::new());
    for line in [
        "machine execute -n shop m 1 --key",
        "machine query -n shop m --key",
        "machine execute -n shop m 1 --id",
        "map get MAP",
        "map ls MAP --prefix",
        "map ls -n shop",
        "queue push -n shop q job --key",
        "queue rm -n shop q",
        "topic pub -n shop t item --key",
        "topic sub -n shop t --key-prefix",
        "lock break -n shop l --key",
    ] {
        says(
            &shell.start(&format!("{line} | ada\r")),
            "ends with a space",
        );
    }
    for line in ["server --tag", "beacon --tags", "cluster place logs --tag"] {
        shell.fails(&format!("{line} | ssd\r"), 2, "without control characters");
    }
}

#[test]
fn variables_lose_their_line_ends_and_a_quoted_runtime_directory_is_refused() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    let run = shell.0.file("run").display().to_string();
    for (name, value, line, code, text) in [
        (
            "MOSAIK_RUNTIME_DIR",
            format!("{run}\r"),
            "ls -n shop",
            0,
            "",
        ),
        (
            "MOSAIK_RUNTIME_DIR",
            format!("{run:?}"),
            "ls -n shop",
            2,
            "has quotes",
        ),
        (
            "MOSAIK_RUNTIME_DIR",
            format!("{run} # a"),
            "inspect",
            2,
            "has quotes",
        ),
        (
            "MOSAIK_RUNTIME_DIR",
            format!("\u{feff}{run}"),
            "ls -n shop",
            2,
            "byte order mark",
        ),
        ("MOSAIK_PRESET", "local\r".to_owned(), "ls -n shop", 0, ""),
        ("MOSAIK_RELAY_CA", "\r".to_owned(), "ls -n shop", 0, ""),
        (
            "MOSAIK_COLLECTION_SECRET_FILE",
            "\r".to_owned(),
            "map ls MAP",
            2,
            "set, but empty",
        ),
    ] {
        let mut tool = Process::start(shell.command(line).env(name, &value));
        let status = tool.wait(seconds(60));
        let said = tool.said().concat();
        assert!(
            status.code() == Some(code) && said.contains(text),
            "{name}={value:?}: {said}"
        );
    }
}

#[test]
fn input_with_too_many_elements_is_refused_before_it_is_parsed() {
    let shell = Shell(Place::new());
    let _server = server(&shell, "a", 1);
    for (command, limit) in [
        ("machine execute m", mosaik::machines::MAX_COMMAND_BYTES),
        ("machine query m -", mosaik::machines::MAX_COMMAND_BYTES),
        ("topic pub t", mosaik::topics::MAX_ITEM_BYTES),
        ("map set m k", mosaik::collections::MAX_VALUE_BYTES),
    ] {
        let input = format!("[{}0]", "0,".repeat(limit + 1));
        says(
            &shell.feed(&format!("{command} -n shop"), input, 2),
            "too many elements",
        );
    }
}

#[test]
fn json_output_has_no_raw_control_characters() {
    let shell = Shell(Place::new());
    let server = shell.start("server -n shop --data-dir a --node-name | a\u{9b}");
    says(&server, "the server is ready");
    shell.output("map set -n shop --role client m\u{9b} k 1");
    for line in [
        "ls",
        "inspect",
        "cluster status",
        "keeper list",
        "group status",
    ] {
        let output = shell.output(&format!("{line} -n shop --json")).concat();
        assert!(
            output.contains("9b") && !output.contains(char::is_control),
            "{line}: {output:?}"
        );
    }
}

#[test]
fn endless_input_is_refused() {
    let shell = Shell(Place::new());
    for command in [
        "map set m k",
        "map load m",
        "queue push q --key k",
        "call f",
    ] {
        let mut command = shell.command(&format!("{command} -n shop"));
        let mut tool = Process::start(command.stdin(open("/dev/zero".as_ref())));
        assert_eq!(tool.wait(seconds(60)).code(), Some(2));
        says(&tool, "exceeds the limit");
    }
}

#[test]
fn unresolved_settings_are_refused_unless_data_or_tickets_may_depend_on_them() {
    let shell = Shell(Place::new());
    let secret_of = |text: &str| mosaik::Digest::from(text.as_bytes()).to_string();
    let start = |command: &str, source: &str, text: &str| {
        fs::write(shell.0.file("id"), text).unwrap();
        let (mut command, value) = (
            shell.command(command),
            if source.to_lowercase().ends_with("file") {
                "id"
            } else {
                text
            },
        );
        Process::start(if source.starts_with("--") {
            command.args([source, value])
        } else {
            command.env(source, value)
        })
    };
    let refused = |mut tool: Process, why| {
        assert!(!tool.wait(seconds(60)).success());
        says(&tool, why);
    };
    let runs = |tool: Process, warning| {
        says(&tool, warning);
        says(&tool, "the server is ready");
        stop(tool);
    };
    let (server, variable) = (
        "server -n shop --role keeper:1",
        format!("${{ID_{}}}", mosaik::Digest::random()),
    );
    let [old, new] = ["old", "new"].map(|it| format!("{server} --data-dir {it}"));
    runs(start(&old, "--identity-file", &secret_of(&variable)), "");
    let quoted = format!("{:?}", "ab".repeat(32));
    let file = shell.0.identity(&secret_of(&quoted));
    let id = shell.output(&format!("id --identity-file {file}"));
    for source in ["--identity-file", "MOSAIK_IDENTITY", "MOSAIK_IDENTITY_FILE"] {
        refused(start(&new, source, &variable), "anybody can derive");
        runs(start(&old, source, &variable), "anybody can derive");
        let tool = start("id", source, &quoted);
        assert!(!says(&tool, "has quotes").contains("abab"));
        assert_eq!(tool.wait_lines(1), id);
    }
    for command in [server, "map keep MAP", "queue keep -n shop jobs"] {
        refused(start(command, "MOSAIK_DATA_DIR", "'data'"), "has quotes");
    }
    assert!(!shell.0.file("new").exists() && !shell.0.file("'data'").exists());
    // The directory `old` bars a second cluster.
    let beside_old = format!("{server} --new-cluster");
    runs(start(&beside_old, "--data-dir", "'data'"), "");
    runs(start(server, "MOSAIK_DATA_DIR", "'data'"), "has quotes");
}
