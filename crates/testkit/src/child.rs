//! Starts and stops child processes. The caller reads their output.

use std::{
    env,
    ffi::OsStr,
    io::{BufRead, BufReader, Read},
    ops::{Deref, DerefMut},
    process::{Child, Command, ExitStatus, Stdio},
    sync::mpsc::{Receiver, channel},
    thread::{self, JoinHandle},
    time::Duration,
};

/// The environment variable that names the emulator under which the tests run, if any.
pub const EMULATOR: &str = "MOSAIK_TEST_EMULATOR";

/// Returns a command that runs a program of the tests' own build.
pub fn own_program(path: impl AsRef<OsStr>) -> Command {
    // Wine runs the children of its programs by itself, and QEMU does not.
    let Some(emulator) = env::var_os(EMULATOR).filter(|_| cfg!(unix)) else {
        return Command::new(path);
    };
    let mut command = Command::new(emulator);
    command.arg(path);
    command
}

/// Returns a command that runs one test of the current test binary, without capturing its output.
///
/// A `launcher`, such as [`Namespace::enter`](crate::Namespace::enter), receives that command as
/// its last arguments.
pub fn test_command(launcher: Option<Command>, test: &str) -> Command {
    let binary = env::current_exe().expect("the test binary has a path");
    let mut command = own_program(binary);
    if let Some(mut launcher) = launcher {
        launcher.arg(command.get_program()).args(command.get_args());
        command = launcher;
    }
    command.args(["--exact", test, "--nocapture"]);
    without_proxies(&mut command);
    command
}

/// Keeps a command from inheriting this machine's proxy settings, so that it contacts only proxies
/// that the test has started.
pub fn without_proxies(command: &mut Command) -> &mut Command {
    for name in ["http_proxy", "https_proxy", "no_proxy"] {
        command.env_remove(name).env_remove(name.to_uppercase());
    }
    command
}

/// Pipes a command's standard output and standard error, and gives it empty input.
pub fn piped(command: &mut Command) -> &mut Command {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
}

/// Spawns a thread that passes every line of `pipe` to `handle`.
pub fn for_each_line(
    pipe: impl Read + Send + 'static,
    handle: impl FnMut(String) + Send + 'static,
) -> JoinHandle<()> {
    let lines = BufReader::new(pipe).lines();
    thread::spawn(move || lines.map_while(Result::ok).for_each(handle))
}

/// A child inherits ignored signals: SIGHUP under `nohup`, and SIGINT and SIGQUIT in a script's background.
#[cfg(unix)]
#[allow(unsafe_code)]
fn reset_signals(command: &mut Command) {
    use {
        libc::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2},
        std::os::unix::process::CommandExt,
    };
    for signal in [
        SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGALRM, SIGUSR1, SIGUSR2,
    ] {
        // SAFETY: zeros are a valid `sigaction`, and without a new action, the call only fills it. The child calls
        // only `signal`, which is async-signal-safe.
        unsafe {
            let mut action: libc::sigaction = core::mem::zeroed();
            libc::sigaction(signal, core::ptr::null(), &raw mut action);
            // A hook makes spawning slower, so add one only if necessary.
            if action.sa_sigaction == libc::SIG_IGN {
                command.pre_exec(move || {
                    libc::signal(signal, libc::SIG_DFL);
                    Ok(())
                });
            }
        }
    }
}

/// A child process that is killed on drop, so that a failing test does not leave it running.
#[derive(Debug)]
pub struct ChildGuard(pub(crate) Child);

impl ChildGuard {
    /// Starts the command, with the default handling of signals.
    pub fn spawn(command: &mut Command) -> Self {
        #[cfg(unix)]
        reset_signals(command);
        match command.spawn() {
            Ok(child) => Self(child),
            Err(error) => panic!("failed to start {command:?}: {error}"),
        }
    }

    /// Returns the reports that `parse` finds in the lines of standard output.
    pub fn reports<T: Send + 'static>(
        &mut self,
        mut parse: impl FnMut(String) -> Option<T> + Send + 'static,
    ) -> Receiver<T> {
        let (sender, reports) = channel();
        let output = self.stdout.take().expect("standard output is piped");
        // The receiver is gone once the test has dropped the process.
        for_each_line(output, move |line| {
            drop(parse(line).map(|it| sender.send(it)));
        });
        reports
    }

    /// Kills the process and waits for it to exit.
    pub fn kill_and_wait(&mut self) {
        self.kill().expect("the child can be killed");
        self.wait().expect("the child can be awaited");
    }

    /// Sends the signal of this name. After `STOP`, waits until the process has stopped.
    pub fn signal(&self, name: &str) {
        // The shell has `kill` built in, while the program may be missing.
        let kill = format!("kill -s {name} {}", self.id());
        let status = Command::new("sh").args(["-c", &kill]).status();
        assert!(status.expect("the shell runs").success());
        if name == "STOP" {
            crate::until("all threads have stopped", || {
                !has_running_thread(self.id())
            });
        }
    }

    /// Waits for the process to exit. Returns `None` on timeout.
    pub fn wait_timeout(&mut self, timeout: Duration) -> Option<ExitStatus> {
        crate::poll(timeout, 5, || {
            self.try_wait().expect("the child can be awaited")
        })
    }
}

/// Linux delivers `STOP` to one thread, which stops the others only once it has been scheduled. Until
/// then, they keep working. Without `/proc`, no thread is found.
fn has_running_thread(process: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{process}/task"));
    threads.into_iter().flatten().flatten().any(|thread| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        let state = stat.rsplit_once(") ").map(|(_, rest)| rest);
        state.is_some_and(|state| !state.starts_with(['T', 't', 'Z', 'X']))
    })
}

impl Deref for ChildGuard {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for ChildGuard {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.kill();
        let _ = self.wait();
    }
}

#[cfg(unix)]
#[test]
fn children_do_not_inherit_ignored_signals() {
    const IGNORING: &str = "MOSAIK_TEST_IGNORING";
    if let Ok(signals) = env::var(IGNORING) {
        for signal in signals.split(' ') {
            let mut child = ChildGuard::spawn(Command::new("sleep").arg("600"));
            child.signal(signal);
            assert!(child.wait_timeout(crate::seconds(30)).is_some(), "{signal}");
        }
        return;
    }
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("trap '' ${IGNORING}; exec \"$@\""), "sh"]);
    let mut test = test_command(
        Some(shell),
        "child::children_do_not_inherit_ignored_signals",
    );
    assert!(
        test.env(IGNORING, "HUP INT TERM USR1")
            .status()
            .unwrap()
            .success()
    );
}

#[cfg(target_os = "linux")]
#[test]
fn a_suspended_process_has_stopped_when_the_signal_returns() {
    let child = ChildGuard::spawn(Command::new("sh").args(["-c", "while :; do :; done"]));
    assert!(has_running_thread(child.id()));
    child.signal("STOP");
    assert!(!has_running_thread(child.id()));
}
