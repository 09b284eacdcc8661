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
        for (input, warning) in [
            ("[1.5, NaN]\n", "taken as text"),
            ("[[1], [2.\n", "taken as text"),
            ("one\rtwo\r", "(CR)"),
            ("one\rtwo\r\n", "(CR)"),
        ] {
            // The tool's queues hold text, so they never read JSON.
            if warning == "(CR)" || !command.starts_with("queue") {
                says(&shell.feed(&command, [key, input].concat(), 0), warning);
            }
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
    runs(start(server, "--data-dir", "'data'"), "");
    runs(start(server, "MOSAIK_DATA_DIR", "'data'"), "has quotes");
}
