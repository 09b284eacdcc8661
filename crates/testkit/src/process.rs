//! A child process whose output is collected in the background.

use {
    crate::{ChildGuard, seconds},
    std::{
        io::{BufRead, BufReader, Read, Write},
        process::{ChildStdin, Command, ExitStatus},
        sync::{
            Arc, Condvar, Mutex,
            atomic::{AtomicBool, Ordering},
        },
        thread,
        time::{Duration, Instant},
    },
};

#[derive(Default)]
struct Text {
    lines: Mutex<Vec<String>>,
    is_closed: AtomicBool,
    changed: Condvar,
}

impl Text {
    fn collect(from: impl Read + Send + 'static) -> Arc<Self> {
        let text = Arc::new(Self::default());
        let collected = text.clone();
        thread::spawn(move || {
            for line in BufReader::new(from).lines().map_while(Result::ok) {
                collected.lines.lock().expect("lines").push(line);
                collected.changed.notify_all();
            }
            // Set the flag under the lock, so that no waiter misses the notification.
            let lines = collected.lines.lock().expect("lines");
            collected.is_closed.store(true, Ordering::Relaxed);
            drop(lines);
            collected.changed.notify_all();
        });
        text
    }

    fn complete(&self) {
        let is_closed = |_: &[String]| self.is_closed.load(Ordering::Relaxed).then_some(());
        let closed = self.wait(seconds(10), is_closed);
        assert!(
            closed.is_some(),
            "the process has exited, but its pipe is still open"
        );
    }

    fn wait<T>(&self, timeout: Duration, find: impl Fn(&[String]) -> Option<T>) -> Option<T> {
        let deadline = Instant::now() + timeout;
        let mut lines = self.lines.lock().expect("lines");
        loop {
            if let Some(found) = find(&lines) {
                return Some(found);
            }
            let left = deadline.checked_duration_since(Instant::now())?;
            lines = self.changed.wait_timeout(lines, left).expect("lines").0;
        }
    }
}

/// A child process and the lines that it has written. The process is killed on drop.
pub struct Process {
    child: ChildGuard,
    stdin: Option<ChildStdin>,
    out: Option<Arc<Text>>,
    err: Arc<Text>,
}

impl Process {
    /// Starts a command whose standard error is [piped](crate::piped).
    pub fn start(command: &mut Command) -> Self {
        let mut child = ChildGuard::spawn(command);
        let stdin = child.stdin.take();
        let out = child.stdout.take().map(Text::collect);
        let err = Text::collect(child.stderr.take().expect("standard error is piped"));
        Self {
            child,
            stdin,
            out,
            err,
        }
    }

    /// Waits up to 30 seconds for a line on standard error that `find` accepts.
    pub fn wait_said<T>(&self, what: &str, find: impl Fn(&str) -> Option<T>) -> T {
        self.said_within(seconds(30), find)
            .unwrap_or_else(|| panic!("waited for {what}; stderr: {:#?}", self.said()))
    }

    /// Waits for a line on standard error that `find` accepts. Returns `None` on timeout.
    pub fn said_within<T>(&self, timeout: Duration, find: impl Fn(&str) -> Option<T>) -> Option<T> {
        self.err
            .wait(timeout, |lines| lines.iter().find_map(|line| find(line)))
    }

    /// Returns the lines written to standard error so far.
    pub fn said(&self) -> Vec<String> {
        self.err.lines.lock().expect("lines").clone()
    }

    /// Returns a closure that yields the lines of standard error, even after `self` is dropped.
    pub fn log(&self) -> impl Fn() -> Vec<String> + use<> {
        let text = self.err.clone();
        move || text.lines.lock().expect("lines").clone()
    }

    /// Returns the lines written to standard output so far.
    pub fn lines(&self) -> Vec<String> {
        self.output().lines.lock().expect("lines").clone()
    }

    /// Waits up to 30 seconds until standard output has at least `count` lines.
    pub fn wait_lines(&self, count: usize) -> Vec<String> {
        self.output()
            .wait(seconds(30), |lines| {
                (lines.len() >= count).then(|| lines.to_vec())
            })
            .unwrap_or_else(|| panic!("waited for {count} lines of {:#?}", self.lines()))
    }

    /// Calls [`written_within`](Self::written_within) with a timeout of 60 seconds.
    pub fn wait_written<T>(&self, find: impl Fn(&[String]) -> Option<T>) -> Option<T> {
        self.written_within(seconds(60), find)
    }

    /// Waits until `find` accepts the lines on standard output. Returns `None` on timeout.
    pub fn written_within<T>(
        &self,
        timeout: Duration,
        find: impl Fn(&[String]) -> Option<T>,
    ) -> Option<T> {
        self.output().wait(timeout, find)
    }

    fn output(&self) -> &Text {
        self.out.as_ref().expect("standard output is piped")
    }

    /// Writes to standard input. Returns `false` if the process has closed it.
    pub fn write(&mut self, text: &str) -> bool {
        let stdin = self.stdin.as_mut().expect("standard input is piped");
        stdin
            .write_all(text.as_bytes())
            .and_then(|()| stdin.flush())
            .is_ok()
    }

    /// Closes standard input.
    pub fn close_input(&mut self) {
        self.stdin = None;
    }

    /// Takes the pipe to standard input.
    pub fn take_input(&mut self) -> ChildStdin {
        self.stdin.take().expect("standard input is piped")
    }

    /// Kills the process and waits for it to exit.
    pub fn kill(&mut self) {
        self.child.kill_and_wait();
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends `SIGTERM`.
    pub fn terminate(&self) {
        self.signal("TERM");
    }

    /// Sends the signal of this name. After `STOP`, waits until the process has stopped.
    pub fn signal(&self, name: &str) {
        self.child.signal(name);
    }

    /// Waits until the process has exited and all its output is collected.
    pub fn wait(&mut self, timeout: Duration) -> ExitStatus {
        let Some(status) = self.child.wait_timeout(timeout) else {
            panic!("the process did not exit; stderr: {:#?}", self.said());
        };
        self.err.complete();
        if let Some(out) = &self.out {
            out.complete();
        }
        status
    }

    /// Waits for the process to exit, and asserts that it succeeded.
    pub fn succeed(&mut self, timeout: Duration) {
        let status = self.wait(timeout);
        assert!(status.success(), "{status}; stderr: {:#?}", self.said());
    }
}
