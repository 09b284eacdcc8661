//! [`Job`]: a running command, together with the processes that it starts.

#[cfg(unix)]
use {
    super::tree::Tree, crate::session::meanwhile, rustix::process::Signal,
    std::os::unix::process::ExitStatusExt,
};
use {
    super::watchdog::{self, Watchdog},
    crate::{environment, failure::Failure, session::complain},
    core::time::Duration,
    std::{
        collections::BTreeSet,
        ffi::OsString,
        fs::File,
        io,
        process::{ExitStatus, Output, Stdio},
        sync::{Mutex, MutexGuard, Once, PoisonError},
    },
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
        process::{Child, ChildStdin, Command},
    },
};

/// The process ids of the running jobs.
static RUNNING: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// Returns the error that a worker records for a command that has failed.
pub(crate) fn failure(status: impl core::fmt::Display) -> String {
    format!("the command failed ({status})")
}

/// Returns the command for a program and its arguments.
pub(crate) fn command(line: &[OsString]) -> Command {
    let (program, args) = line.split_first().expect("clap requires a command");
    let mut command = Command::new(program);
    command.args(args);
    environment::prepare(&mut command);
    command
}

/// Puts a command in a process group of its own. That keeps Ctrl-C in the terminal from reaching it,
/// so that it can finish while the tool drains.
pub(crate) fn detach(command: &mut Command) {
    system::detach(command);
}

/// Returns a worker's [detached](detach) command, which will be [fed](Job::feed) `input`. A short input
/// is in the pipe from the start, so that the command cannot find it empty if this process dies.
pub(crate) fn worker_command(line: &[OsString], input: &[u8]) -> io::Result<Command> {
    /// Every system's pipes hold this much.
    const PIPE_BYTES: usize = 4_096;
    let mut command = command(line);
    detach(&mut command);
    if input.len() > PIPE_BYTES {
        command.stdin(Stdio::piped());
    } else {
        let (reader, mut writer) = io::pipe()?;
        io::Write::write_all(&mut writer, input)?;
        command.stdin(reader);
    }
    Ok(command)
}

/// Returns how long a command gets to exit when its lease is lost. The holder of a lease learns of
/// that a quarter of the lease before anyone else can get it.
pub(crate) fn grace(lease: Duration) -> Duration {
    (lease / 8).min(Duration::from_secs(2))
}

/// A running command. Dropping it before it has finished kills it and its descendants.
pub(crate) struct Job {
    child: Child,
    id: u32,
    watchdog: Option<Watchdog>,
    #[cfg(unix)]
    tree: Tree,
    #[cfg(unix)]
    signalled: Signalled,
}

/// Which of a job's processes have got a signal.
#[cfg(unix)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Signalled {
    None,
    Command,
    All,
}

impl Job {
    /// Starts a [detached](detach) command whose input and output are pipes.
    pub(crate) fn start(command: &mut Command) -> io::Result<Self> {
        detach(command);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Self::spawn(command.stderr(Stdio::piped()), None, None)
    }

    /// Starts a command that may run only while this process renews a `lease`. If this process dies,
    /// the locked file `held` stays locked until the command is dead too.
    pub(crate) fn start_leased(
        command: &mut Command,
        lease: Duration,
        held: Option<&File>,
    ) -> Result<Self, Failure> {
        Self::spawn(command, Some(grace(lease)), held).map_err(|error| {
            let program = command.as_std().get_program().display();
            Failure::new(format!("cannot run {program}: {error}"))
        })
    }

    fn spawn(
        command: &mut Command,
        grace: Option<Duration>,
        held: Option<&File>,
    ) -> io::Result<Self> {
        let mark = watchdog::mark(command);
        let watchdog = cfg!(unix).then(|| Watchdog::start(&mark, grace, held));
        // Lock first, so that `kill_all` cannot miss a job that has just started.
        let mut running = running();
        let child = command.kill_on_drop(true).spawn()?;
        let id = child.id().expect("the child has not been waited for");
        running.insert(id);
        let mut job = Self {
            child,
            id,
            watchdog: watchdog.and_then(|it| it.inspect_err(warn_unwatched).ok()),
            #[cfg(unix)]
            tree: Tree::new(id, Some(mark)),
            #[cfg(unix)]
            signalled: Signalled::None,
        };
        job.watch(&[id]);
        Ok(job)
    }

    fn watch(&mut self, processes: &[u32]) {
        if let Some(Err(error)) = self.watchdog.as_mut().map(|it| it.watch(processes)) {
            warn_unwatched(&error);
            self.watchdog = None;
        }
    }

    /// Waits until the command has exited. If it has got a signal, also ends its descendants and
    /// waits for them, because a shell exits at once and leaves its current step running.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        #[cfg(unix)]
        {
            self.tree.forget_command();
            match (status.signal().map(Signal::from_named_raw), self.signalled) {
                (None, Signalled::None) => return Ok(status),
                // A terminal sends these two to the descendants as well.
                (Some(Some(Signal::INT | Signal::QUIT)), _) | (_, Signalled::All) => {
                    self.expect_exit();
                }
                _ => self.signal_all(Signal::TERM),
            }
            let exited = async {
                while !self.tree.ids().is_empty() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    self.expect_exit();
                }
            };
            meanwhile(exited, "waiting for the processes that the command started").await;
        }
        Ok(status)
    }

    /// Writes `input` to the command unless [`stdin`] has done so, and waits until it has exited.
    pub(crate) async fn feed(&mut self, input: &[u8]) -> io::Result<ExitStatus> {
        let stdin = self.child.stdin.take();
        // A background process of the command may hold the pipe open without reading it.
        tokio::select! {
            () = write(stdin, input) => self.wait().await,
            status = self.wait() => status,
        }
    }

    /// Sends a signal to the command alone.
    #[cfg(unix)]
    pub(crate) fn signal(&mut self, signal: Signal) {
        // If the signal ends the command, its children can no longer be traced to it.
        self.tree.refresh();
        self.signalled = self.signalled.max(Signalled::Command);
        self.tree.signal_command(signal);
    }

    /// Sends a signal to the command and its descendants.
    #[cfg(unix)]
    pub(crate) fn signal_all(&mut self, signal: Signal) {
        self.expect_exit();
        self.tree.signal(signal);
    }

    /// Notes that the command and its descendants are being asked to exit.
    #[cfg(unix)]
    pub(crate) fn expect_exit(&mut self) {
        self.signalled = Signalled::All;
        self.tree.refresh();
        if self.has_exited() {
            self.watch(&self.tree.ids());
        }
    }

    /// Returns whether the command itself has exited and has been waited for.
    pub(crate) fn has_exited(&self) -> bool {
        self.child.id().is_none()
    }

    /// Asks the command and its descendants to exit, and kills them after `grace`.
    #[cfg_attr(not(unix), allow(unused_mut, unused_variables))]
    pub(crate) async fn stop(mut self, grace: Duration) {
        #[cfg(unix)]
        {
            self.signal_all(Signal::TERM);
            tokio::time::sleep(grace).await;
        }
    }

    /// Writes `input` to the command, and waits until it has closed its output and exited.
    pub(crate) async fn finish(mut self, input: &[u8]) -> io::Result<Output> {
        let stdin = self.child.stdin.take();
        let write = async {
            write(stdin, input).await;
            Ok(())
        };
        let (stdout, stderr) = (self.child.stdout.take(), self.child.stderr.take());
        let ((), stdout, stderr) = tokio::try_join!(write, read(stdout), read(stderr))?;
        // Reap the command last. Until then no other process can get its id, so it is safe to kill
        // its group, even if the command has exited and only its children hold the pipes.
        let status = self.child.wait().await?;
        Ok(Output {
            status,
            stdout,
            stderr,
        })
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        #[cfg(unix)]
        if !self.has_exited() || !self.tree.ids().is_empty() {
            self.tree.kill();
        }
        #[cfg(not(unix))]
        if !self.has_exited() {
            system::kill(self.id);
        }
        running().remove(&self.id);
        if let Some(watchdog) = self.watchdog.take() {
            watchdog.dismiss();
        }
    }
}

/// Kills all jobs, for a process that is about to exit without running destructors.
pub(crate) fn kill_all() {
    let running = running();
    running.iter().copied().for_each(system::kill);
    // Keep the lock, so that no job starts between now and the exit.
    std::mem::forget(running);
}

fn warn_unwatched(error: &io::Error) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        complain(format_args!(
            "warning: the command will go on running if this process is killed: /bin/sh: {error}"
        ));
    });
}

fn running() -> MutexGuard<'static, BTreeSet<u32>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn write(pipe: Option<ChildStdin>, input: &[u8]) {
    if let Some(mut pipe) = pipe {
        // The command may exit without reading its input.
        let _ = pipe.write_all(input).await;
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}

#[cfg(unix)]
mod system {
    use super::{Command, Tree};

    pub(super) fn detach(command: &mut Command) {
        command.process_group(0);
    }

    pub(super) fn kill(leader: u32) {
        Tree::new(leader, None).kill();
    }
}

#[cfg(windows)]
mod system {
    use {crate::session::complain, tokio::process::Command};

    pub(super) fn detach(command: &mut Command) {
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        command.creation_flags(CREATE_NEW_PROCESS_GROUP);
    }

    pub(super) fn kill(leader: u32) {
        let mut taskkill = std::process::Command::new("taskkill");
        taskkill.args(["/F", "/T", "/PID", &leader.to_string()]);
        // Its exit status is ignored, because it also fails if the command has already exited.
        if let Err(error) = taskkill.output() {
            complain(format_args!(
                "cannot end the children of a cancelled command: taskkill: {error}"
            ));
        }
    }
}
