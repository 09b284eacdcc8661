//! Tests piping data from `mosaik pub` to `mosaik sub`.

use {
    crate::tool::{Place, assert_holds, create, noise, open, wait_id},
    std::{fs, process::Stdio},
    testkit::{Process, seconds},
};

/// Publishes `bytes` and asserts that each of three subscribers outputs `expected`.
fn pipe(bytes: &[u8], options: &[&str], expected: &[u8]) {
    let place = Place::new();
    let input = place.file("input");
    fs::write(&input, bytes).expect("written");
    let outputs: Vec<_> = (0..3)
        .map(|index| place.file(&format!("output{index}")))
        .collect();
    let mut subscribers: Vec<Process> = outputs
        .iter()
        .map(|output| {
            let mut command = place.command(&["sub", "-n", "pipe", "bytes", "--until-end"]);
            Process::start(command.stdout(create(output)))
        })
        .collect();
    for subscriber in &subscribers {
        wait_id(subscriber);
    }
    let mut command = place.command(&["pub", "-n", "pipe", "bytes"]);
    let mut publisher = Process::start(command.args(options).stdin(open(&input)));
    publisher.succeed(seconds(120));
    for (subscriber, output) in subscribers.iter_mut().zip(&outputs) {
        subscriber.succeed(seconds(30));
        assert_holds(output, expected);
    }
}

#[test]
fn a_large_file_reaches_three_subscribers_byte_for_byte() {
    let bytes = noise(100_000_000);
    pipe(&bytes, &["--frames"], &bytes);
}

#[test]
fn binary_lines_arrive_unchanged_and_newline_terminated() {
    // Use random lines of 256 bytes on average, and leave the last one unterminated.
    let mut bytes = noise(2_000_000);
    bytes.extend_from_slice(b"\n\n\r\nno end");
    let expected = [&bytes, &b"\n"[..]].concat();
    pipe(&bytes, &[], &expected);
}

// Guarantees: S1
#[test]
fn early_subscribers_get_every_line_of_every_publisher() {
    const LINES: usize = 5_000;
    let place = Place::new();
    let subscribe = || place.run(&["sub", "-n", "many", "lines", "--until-end"]);
    let mut subscribers = [subscribe(), subscribe(), subscribe()];
    for subscriber in &subscribers {
        wait_id(subscriber);
    }
    let names = ["one", "two"];
    let texts = names.map(|name| {
        let lines: Vec<String> = (0..LINES).map(|n| format!("{name} {n}")).collect();
        lines.join("\n")
    });
    let mut publishers = names.map(|name| {
        let mut command = place.command(&["pub", "-n", "many", "lines"]);
        let input = place.file(name);
        let text = &texts[usize::from(name == "two")];
        fs::write(&input, text).expect("written");
        Process::start(command.stdin(open(&input)))
    });
    for publisher in &mut publishers {
        publisher.succeed(seconds(60));
    }
    for subscriber in &mut subscribers {
        subscriber.succeed(seconds(60));
        let lines = subscriber.wait_lines(2 * LINES);
        for (name, text) in names.iter().zip(&texts) {
            let of_one = lines.iter().filter(|line| line.starts_with(name));
            let of_one: Vec<&str> = of_one.map(String::as_str).collect();
            assert!(
                of_one.join("\n") == *text,
                "lines of {name} are missing or broken"
            );
        }
        assert_eq!(lines.len(), 2 * LINES);
    }
}

/// Returns `text` in the encodings that Windows editors and spreadsheets produce.
fn saved(text: &str) -> [(&'static str, Vec<u8>); 4] {
    let windows = text.replace('\n', "\r\n");
    let units = |order: fn(u16) -> [u8; 2]| {
        let marked = format!("\u{feff}{windows}");
        marked.encode_utf16().flat_map(order).collect()
    };
    [
        ("marked UTF-8", format!("\u{feff}{windows}").into()),
        ("UTF-16, little end first", units(u16::to_le_bytes)),
        ("UTF-16, big end first", units(u16::to_be_bytes)),
        ("Windows line ends", windows.into()),
    ]
}

#[test]
fn selections_are_independent_of_the_input_encoding() {
    let place = Place::new();
    let lines = [
        r#"{"site": "Zürich", "celsius": 31}"#,
        r#"{"site": "oslo", "celsius": 3}"#,
        "site;celsius",
        "",
        r#"{"site": "rome", "celsius": 40}"#,
    ];
    for (form, bytes) in saved(&lines.join("\n")) {
        let select = [
            "sub",
            "-n",
            "saved",
            "s",
            "--until-end",
            "--where",
            "celsius > 30",
        ];
        let mut subscriber = place.run(&select);
        wait_id(&subscriber);
        let input = place.file("input");
        fs::write(&input, bytes).expect("written");
        let mut command = place.command(&["pub", "-n", "saved", "s"]);
        Process::start(command.stdin(open(&input))).succeed(seconds(30));
        subscriber.succeed(seconds(30));
        assert_eq!(subscriber.wait_lines(2), [lines[0], lines[4]], "{form}");
        let said = subscriber.said();
        let counted = said
            .iter()
            .any(|line| line.contains(": 2 lines were not JSON"));
        assert!(counted, "{form}: {said:#?}");
    }
}

#[test]
fn subscribers_get_only_selected_lines_and_stop_at_count() {
    let place = Place::new();
    let mut warm = place.run(&[
        "sub",
        "-n",
        "select",
        "readings",
        "--where",
        "celsius > 30 and site in ['oslo', 'rome']",
        "--count",
        "2",
    ]);
    let mut sampled = place.run(&[
        "sub",
        "-n",
        "select",
        "readings",
        "--until-end",
        "--where",
        "celsius >= 0 sample 1/2",
    ]);
    let mut command = place.command(&["pub", "-n", "select", "readings", "--wait", "2"]);
    let mut publisher = Process::start(command.stdin(Stdio::piped()));
    let lines = [
        r#"{"site": "oslo", "celsius": 31}"#,
        r#"{"site": "oslo", "celsius": 3}"#,
        "not JSON",
        r#"{"site": "bern", "celsius": 35}"#,
        r#"{"site": "rome", "celsius": 30.5}"#,
        r#"{"site": "rome"}"#,
        r#"{"site": "rome", "celsius": 40}"#,
    ];
    assert!(publisher.write(&(lines.join("\n") + "\n")));
    warm.succeed(seconds(30));
    assert_eq!(warm.wait_lines(2), [lines[0], lines[4]]);
    publisher.close_input();
    publisher.succeed(seconds(30));
    sampled.succeed(seconds(30));
    assert_eq!(sampled.wait_lines(3), [lines[0], lines[3], lines[6]]);
}

#[test]
fn late_subscribers_get_the_last_items() {
    let place = Place::new();
    let mut command = place.command(&[
        "pub",
        "-n",
        "late",
        "news",
        "--wait",
        "0",
        "--history",
        "10",
    ]);
    let mut publisher = Process::start(command.stdin(Stdio::piped()));
    assert!(publisher.write("one\ntwo\nthree\nfour\n"));
    let early = place.run(&["sub", "-n", "late", "news", "--where", "last 4"]);
    early.wait_lines(4);
    let mut late = place.run(&[
        "sub",
        "-n",
        "late",
        "news",
        "--until-end",
        "--where",
        ". != 'three' last 2",
    ]);
    late.wait_lines(2);
    assert!(publisher.write("five\n"));
    publisher.close_input();
    publisher.succeed(seconds(30));
    late.succeed(seconds(30));
    assert_eq!(late.wait_lines(3), ["two", "four", "five"]);
}

#[test]
fn commands_exit_quietly_when_stdout_is_closed() {
    let place = Place::new();
    for args in [
        &["sub", "-n", "head", "lines"][..],
        &["peers", "-n", "head", "--watch"],
        &["demo", "--nodes", "2", "--seconds", "600"],
        &["--help"],
        &["completions", "zsh"],
    ] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        let mut command = place.command(args);
        let mut tool = Process::start(command.stdout(writer));
        // Drop `command` to close its copy of the pipe's write end.
        drop(command);
        drop(reader);
        tool.succeed(seconds(10));
        let said = tool.said();
        let is_note = |line: &String| line.starts_with("mosaik: ") && !line.contains("pipe");
        assert!(said.iter().all(is_note), "{args:?}: {said:#?}");
    }
}
