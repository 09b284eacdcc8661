//! Tests that no signal leaves the work of `lock`, `queue work` or `serve` running unguarded.

use {
    crate::{
        map::{Shell, says},
        tool::{Place, launch},
    },
    std::{fs, process::Command},
    testkit::{Process, seconds},
};

/// A script whose step runs in another process group, and writes its id to the file `step`.
const SCRIPT: &str = "echo $$ > script; timeout 300 sh -c 'echo $$ > step; exec sleep 300'; :";

fn wait_for<T>(what: &str, find: impl Fn() -> Option<T>) -> T {
    testkit::poll(seconds(30), 10, find).expect(what)
}

fn start(shell: &Shell, line: &str) -> Process {
    let tool = shell.command(&format!("{line} -- sh -c | {SCRIPT}"));
    launch(Command::new("env").arg("--default-signal"), &tool)
}

/// Waits for the process id in a file, and removes the file.
fn take_id(shell: &Shell, name: &str) -> u32 {
    let path = shell.0.file(name);
    let id = wait_for(name, || fs::read_to_string(&path).ok()?.trim().parse().ok());
    fs::remove_file(path).expect("a file");
    id
}

/// Returns a process's state, which is `Z` once it has exited.
fn state(process: u32) -> char {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ").and_then(|it| it.1.chars().next());
    state.filter(|state| *state != 'X').unwrap_or('Z')
}

fn wait_state(process: u32, wanted: char) {
    wait_for(&format!("state {wanted}"), || {
        (state(process) == wanted).then_some(())
    });
}

// Guarantees: G8
#[test]
fn the_next_holder_never_runs_beside_a_step_of_a_signalled_one() {
    let shell = Shell(Place::new());
    let mut holder = start(&shell, "lock -n shop backup");
    let mut step = take_id(&shell, "step");
    for signal in ["HUP", "USR1", "USR2", "INT", "TERM", "ALRM", "KILL"] {
        // In a terminal, the tool takes SIGINT for Ctrl-C, which it does not pass on.
        let has_terminal = fs::File::open("/dev/tty").is_ok();
        holder.signal(if signal == "INT" && has_terminal {
            "TERM"
        } else {
            signal
        });
        let next = start(&shell, "lock -n shop backup");
        let next_step = take_id(&shell, "step");
        assert_eq!(state(step), 'Z', "{signal}");
        (holder, step) = (next, next_step);
    }
}

// Guarantees: G8
#[test]
fn a_job_pauses_with_its_worker_and_ends_with_its_script() {
    let shell = Shell(Place::new());
    let _keeper = shell.start("queue keep -n shop jobs");
    shell.output("queue push -n shop jobs a");
    let lease = seconds(2).as_secs_f64();
    let work = format!("queue work -n shop jobs --lease {lease}s --backoff 0");
    let worker = start(&shell, &work);
    let first = take_id(&shell, "step");
    worker.signal("STOP");
    wait_state(first, 'T');
    worker.signal("CONT");
    wait_state(first, 'S');

    let kill = format!("kill -KILL {}", take_id(&shell, "script"));
    assert!(
        Command::new("sh")
            .args(["-c", &kill])
            .status()
            .expect("a shell")
            .success()
    );
    let second = take_id(&shell, "step");
    assert_eq!(state(first), 'Z');

    worker.signal("STOP");
    let other = start(&shell, &work);
    let third = take_id(&shell, "step");
    assert_eq!(state(second), 'T');
    worker.signal("CONT");
    says(&worker, "stopped job");
    wait_state(second, 'Z');
    other.signal("USR1");
    wait_state(third, 'Z');
}

#[test]
fn the_commands_of_a_killed_server_are_killed() {
    let shell = Shell(Place::new());
    let mut server = start(&shell, "serve -n shop slow");
    let _caller = shell.start("call -n shop slow request");
    let step = take_id(&shell, "step");
    server.kill();
    wait_state(step, 'Z');
}
