//! Tests `mosaik serve` and `mosaik call`.

use {
    crate::tool::Place,
    mosaik::{
        Network,
        network::Preset,
        tickets::{Hs256, Jwt},
    },
    rustix::process::{Pid, Signal, kill_process_group},
    std::{
        fs,
        os::unix::{fs::PermissionsExt, process::CommandExt},
        process::{Command, ExitStatus},
        time::Duration,
    },
    testkit::{Process, seconds, until},
};

fn ended(mut tool: Process) -> (ExitStatus, Vec<String>, Process) {
    let status = tool.wait(seconds(60));
    let lines = tool.lines();
    (status, lines, tool)
}

#[test]
fn a_command_answers_calls_from_other_shells() {
    let place = Place::new();
    let serve = |function: &str, command: &[&str]| {
        let args = ["serve", "-n", "office", function, "--"];
        place.run(&[&args, command].concat())
    };
    let call = |args: &[&str]| ended(place.run(&[&["call", "-n", "office"], args].concat()));
    // This call starts before any handler exists.
    let early = place.run(&["call", "-n", "office", "upper", "-hello"]);
    let mut upper = serve("upper", &["tr", "a-z", "A-Z"]);
    let (status, lines, _) = ended(early);
    assert!(status.success() && lines == ["-HELLO"], "{lines:?}");
    let (status, lines, _) = call(&["upper", "two\nlines"]);
    assert!(status.success() && lines == ["TWO", "LINES"], "{lines:?}");

    let _broken = serve("broken", &["sh", "-c", "echo no paper >&2; exit 3"]);
    let (status, lines, tool) = call(&["broken", "page"]);
    assert!(status.code() == Some(1) && lines.is_empty());
    assert!(tool.said().iter().any(|line| line.contains("no paper")));
    let (status, ..) = call(&["nobody", "x", "--timeout", "500ms"]);
    assert_eq!(status.code(), Some(124));
    upper.terminate();
    upper.succeed(seconds(30));
}

/// Serves `script` as the function `job`, in the test's directory and, as a shell would, in a
/// process group of its own.
fn serve_script(place: &Place, script: &str) -> Process {
    let mut command = place.command(&["serve", "-n", "office", "job", "--", "sh", "-c", script]);
    Process::start(command.current_dir(place.file("")).process_group(0))
}

/// Waits until the script has written `count` process ids to the file `ids`.
fn wait_ids(place: &Place, count: usize) -> Vec<i32> {
    let mut ids = Vec::new();
    until("the command has started", || {
        let text = fs::read_to_string(place.file("ids")).unwrap_or_default();
        ids = text.lines().map(|id| id.parse().expect("an id")).collect();
        ids.len() == count
    });
    ids
}

// Guarantees: F1
#[test]
fn a_call_is_answered_although_serve_is_asked_to_stop() {
    const LINES: usize = 2_000;
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let place = Place::new();
        let text = format!("{}\n", "x".repeat(999)).repeat(LINES);
        fs::write(place.file("text"), text).expect("writable");
        let mut serve = serve_script(&place, "echo $PPID >ids; sleep 1; cat text");
        let call = place.run(&["call", "-n", "office", "job", "x"]);
        // A terminal signals the whole process group.
        let group = Pid::from_raw(wait_ids(&place, 1)[0]).expect("not zero");
        kill_process_group(group, signal).expect("it is running");
        let (status, lines, call) = ended(call);
        assert!(status.success(), "{signal:?}: {:?}", call.said());
        assert_eq!(lines.len(), LINES, "{signal:?}");
        serve.succeed(seconds(30));
    }
}

#[test]
fn a_cancelled_command_ends_with_its_children() {
    let is_running = |id: &i32| {
        if let Ok(stat) = fs::read_to_string(format!("/proc/{id}/stat")) {
            return !stat.contains(") Z ");
        }
        let probe = Command::new("sh")
            .args(["-c", &format!("kill -0 {id}")])
            .output();
        probe.expect("`kill` is installed").status.success()
    };
    // A child, an orphan, and on Linux a grandchild in another process group.
    let wrapper = if cfg!(target_os = "linux") {
        "timeout 100"
    } else {
        ""
    };
    let script = format!(
        "step='echo $$ >>ids; exec sleep 100'; sh -c \"$step\" & (sh -c \"$step\" &); \
         {wrapper} sh -c \"$step\"; echo finished"
    );
    for caller_gives_up in [true, false] {
        let place = Place::new();
        let mut serve = serve_script(&place, &script);
        let call = place.run(&["call", "-n", "office", "job", "x"]);
        let ids = wait_ids(&place, 3);
        assert!(ids.iter().all(is_running));
        if caller_gives_up {
            call.terminate();
        } else {
            // The second signal, or else the drain's timeout, ends the command.
            serve.terminate();
            std::thread::sleep(Duration::from_secs(2));
            serve.terminate();
            assert!(!serve.wait(seconds(60)).success());
        }
        until("all have ended", || !ids.iter().any(is_running));
    }
}

#[test]
fn serve_refuses_a_program_that_cannot_run() {
    let place = Place::new();
    for (name, mode, text) in [
        ("plain", 0o644, "#!/bin/sh\n"),
        ("good", 0o755, "#!/bin/sh\n"),
        ("crlf", 0o755, "#!/bin/sh\r\n"),
        ("env-crlf", 0o755, "#!/usr/bin/env sh\r\n"),
        ("bom", 0o755, "\u{feff}#!/bin/sh\n"),
        ("orphan", 0o755, "#! /no/such/shell -e\n"),
    ] {
        fs::write(place.file(name), text).expect("writable");
        fs::set_permissions(place.file(name), fs::Permissions::from_mode(mode)).expect("ours");
    }
    let serve = |program| {
        let mut command = place.command(&["serve", "-n", "office", "job", "--", program]);
        Process::start(command.current_dir(place.file("")))
    };
    for (program, why) in [
        ("no-such-program", "not found in PATH"),
        ("", "not found in PATH"),
        ("./missing", "no such file"),
        ("tr a-z A-Z", "without a shell"),
        ("good", "write ./good"),
        ("./run", "not a file"),
        ("./plain", "not executable"),
        ("./crlf", "CRLF"),
        ("./env-crlf", "CRLF"),
        ("./bom", "byte order mark"),
        ("./orphan", "interpreter /no/such/shell"),
    ] {
        let (status, _, tool) = ended(serve(program));
        let said = tool.said().join("\n");
        assert!(
            status.code() == Some(2) && said.contains(why),
            "{program}: {said}"
        );
    }
    serve("./good").wait_said("its id", |line| {
        line.contains("answering job").then_some(())
    });
}

#[test]
fn call_says_that_a_handler_requires_tickets() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let network = Network::builder("office")
        .with_preset(Preset::Isolated)
        .with_network_key(testkit::NETWORK_KEY);
    let network = runtime.block_on(network.build()).expect("a network");
    let handler = network.functions().handler::<String, String, String>();
    let handler = handler.require_caller_ticket(Jwt::with_key(Hs256::new([7; 32])));
    let handler = handler.with_function_id("vault");
    let _handler = handler.serve(|request, _| async { Ok(request) });
    let addr = network.local().addr();
    let address = addr.ip_addrs().next().expect("an address");
    let peer = format!("--peer={}@{address}", addr.id);
    let place = Place::keyed();
    let args = [
        "call",
        "-n",
        "office",
        "--preset=isolated",
        &peer,
        "vault",
        "x",
    ];
    let difference = "of callers, the handler requires a ticket";
    let waiting = place.run(&args);
    waiting.wait_said("the difference", |line| {
        line.contains(difference).then_some(())
    });
    waiting.wait_said("the flag", |line| {
        line.contains("--require-caller-ticket").then_some(())
    });
    let timeout = format!("--timeout={}ms", seconds(3).as_millis());
    let (status, _, tool) = ended(place.run(&[&args[..], &["-q", &timeout]].concat()));
    let said = tool.said().join("\n");
    assert!(
        status.code() == Some(124) && said.contains(difference),
        "{said}"
    );
}
