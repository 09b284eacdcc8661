//! Tests `mosaik serve` and `mosaik call`.

use {
    crate::tool::Place,
    std::process::ExitStatus,
    testkit::{Process, seconds},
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
