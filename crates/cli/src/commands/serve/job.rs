//! [`Job`]: a running command, together with the processes that it starts.

use {
    super::watchdog::Watchdog,
    crate::{admission::PRIVATE_VARIABLES, failure::Failure, io::stderr, session::complain},
    core::time::Duration,
    std::{
        collections::BTreeSet,
        ffi::OsString,
        fs::File,
        io,
        process::{ExitStatus, Output, Stdio},
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
        process::{Child, ChildStdin, Command},
    },
};

/// The process ids of the running jobs.
static RUNNING: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// Returns the command for a program and its arguments.
pub(crate) fn command(line: &[OsString]) -> Command {
    let (program, args) = line.split_first().expect("clap requires a command");
    let mut command = Command::new(program);
    command.args(args);
    for name in PRIVATE_VARIABLES {
        command.env_remove(name);
    }
    command
}

/// Puts a command in a process group of its own. That keeps Ctrl-C in the terminal from reaching it,
/// so that it can finish while the tool drains.
pub(crate) fn detach(command: &mut Command) {
    system::detach(command);
}

/// Returns the standard input for a command that will be [fed](Job::feed) `input`. A short input is
/// in the pipe from the start, so that the command cannot find it empty if this process dies.
pub(crate) fn stdin(input: &[u8]) -> io::Result<Stdio> {
    /// Every system's pipes hold this much.
    const PIPE_BYTES: usize = 4_096;
    if input.len() > PIPE_BYTES {
        return Ok(Stdio::piped());
    }
    let (reader, mut writer) = io::pipe()?;
    io::Write::write_all(&mut writer, input)?;
    Ok(reader.into())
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
    /// The processes that were asked to exit. Once the command has exited, they cannot be traced.
    #[cfg(unix)]
    signalled: system::Tree,
}

impl Job {
    /// Starts a [detached](detach) command whose input and output are pipes.
    pub(super) fn start(command: &mut Command) -> io::Result<Self> {
        detach(command);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Self::spawn(command.stderr(Stdio::piped()))
    }

    /// Starts a command that must not outlive this process. If this process dies, the locked file
    /// `held` stays locked until the command is dead too.
    pub(crate) fn start_watched(
        command: &mut Command,
        held: Option<&File>,
    ) -> Result<Self, Failure> {
        // The command shares standard error, and may fill it while its lease needs attention.
        stderr::never_block();
        let watchdog = cfg!(unix)
            .then(|| Watchdog::start(command, held))
            .transpose();
        let mut job = Self::spawn(command).map_err(|error| {
            let program = command.as_std().get_program().display();
            Failure::new(format!("cannot run {program}: {error}"))
        })?;
        let watch = |mut watchdog: Watchdog| watchdog.watch(job.id).map(|()| watchdog);
        match watchdog.and_then(|watchdog| watchdog.map(watch).transpose()) {
            Ok(watchdog) => job.watchdog = watchdog,
            Err(error) => complain(format_args!(
                "warning: the command will go on running if this process is killed: /bin/sh: {error}"
            )),
        }
        Ok(job)
    }

    fn spawn(command: &mut Command) -> io::Result<Self> {
        // Lock first, so that `kill_all` cannot miss a job that has just started.
        let mut running = running();
        let child = command.kill_on_drop(true).spawn()?;
        let id = child.id().expect("the child has not been waited for");
        running.insert(id);
        Ok(Self {
            child,
            id,
            watchdog: None,
            #[cfg(unix)]
            signalled: system::Tree::default(),
        })
    }

    /// Waits until the command has exited, and with it all processes that [`Job::signal_all`] has
    /// reached. A shell exits at once on a signal, while its children may still be cleaning up.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        #[cfg(unix)]
        while self.signalled.is_running() {
            tokio::time::sleep(Duration::from_millis(50)).await;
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
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        system::Tree::alone(self.id).signal(signal);
    }

    /// Sends a signal to the command and its descendants.
    #[cfg(unix)]
    pub(crate) fn signal_all(&mut self, signal: rustix::process::Signal) {
        self.signalled.add(system::Tree::of(self.id));
        self.signalled.signal(signal);
    }

    /// Asks the command and its descendants to exit, and kills them after `grace`.
    #[cfg_attr(not(unix), allow(unused_mut))]
    pub(crate) async fn stop(mut self, grace: Duration) {
        #[cfg(unix)]
        {
            self.signal_all(rustix::process::Signal::TERM);
            let tree = std::mem::take(&mut self.signalled);
            tokio::time::sleep(grace).await;
            drop(self);
            tree.signal(rustix::process::Signal::KILL);
        }
        #[cfg(not(unix))]
        drop((self, grace));
    }

    /// Writes `input` to the command, and waits until it has closed its output and exited.
    pub(super) async fn finish(mut self, input: &[u8]) -> io::Result<Output> {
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
        if self.child.id().is_some() {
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
    use {
        crate::session::complain,
        rustix::{
            io::Errno,
            process::{Pid, Signal, getpgid, kill_process, kill_process_group},
        },
        std::{collections::BTreeSet, fs},
        tokio::process::Command,
    };

    pub(super) fn detach(command: &mut Command) {
        command.process_group(0);
    }

    pub(super) fn kill(leader: u32) {
        Tree::of(leader).signal(Signal::KILL);
    }

    struct Process {
        id: u32,
        parent: u32,
        group: u32,
        is_zombie: bool,
    }

    /// A command and its descendants.
    #[derive(Default)]
    pub(super) struct Tree {
        /// The process groups that they lead, as the command does if it is detached, and as
        /// `timeout(1)` and `setsid(1)` do.
        groups: BTreeSet<u32>,
        /// Those that are in none of `groups`.
        others: BTreeSet<u32>,
    }

    impl Tree {
        pub(super) fn alone(command: u32) -> Self {
            Self {
                groups: BTreeSet::new(),
                others: BTreeSet::from([command]),
            }
        }

        pub(super) fn of(command: u32) -> Self {
            let processes = processes();
            let (mut groups, mut members) = (BTreeSet::from([command]), BTreeSet::from([command]));
            loop {
                let before = (groups.len(), members.len());
                for process in &processes {
                    if groups.contains(&process.group) || members.contains(&process.parent) {
                        members.insert(process.id);
                        if process.group == process.id {
                            groups.insert(process.group);
                        }
                    }
                }
                if before == (groups.len(), members.len()) {
                    break;
                }
            }
            // Each process must get a signal only once.
            members.retain(|id| {
                let group = getpgid(Pid::from_raw(id.cast_signed()));
                group.is_ok_and(|group| !groups.contains(&group.as_raw_pid().cast_unsigned()))
            });
            Self {
                groups,
                others: members,
            }
        }

        pub(super) fn add(&mut self, mut other: Self) {
            self.groups.append(&mut other.groups);
            self.others.append(&mut other.others);
        }

        pub(super) fn is_running(&self) -> bool {
            let is_member =
                |it: &Process| self.groups.contains(&it.group) || self.others.contains(&it.id);
            !self.groups.is_empty() && processes().iter().any(|it| !it.is_zombie && is_member(it))
        }

        pub(super) fn signal(&self, signal: Signal) {
            let pid = |id: &u32| Pid::from_raw(id.cast_signed());
            let groups = self.groups.iter().filter_map(pid);
            let groups = groups.map(|id| (id, kill_process_group(id, signal)));
            let others = self.others.iter().filter_map(pid);
            for (id, sent) in groups.chain(others.map(|id| (id, kill_process(id, signal)))) {
                match sent {
                    Ok(()) | Err(Errno::SRCH) => {}
                    // macOS reports this for a group whose processes have all exited.
                    Err(Errno::PERM) if cfg!(target_vendor = "apple") => {}
                    Err(error) => complain(format_args!(
                        "cannot signal process {} of a command: {error}",
                        id.as_raw_pid()
                    )),
                }
            }
        }
    }

    /// Lists the processes in `/proc`. The list is empty on systems without it.
    fn processes() -> Vec<Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let read = |entry: fs::DirEntry| {
            let id = entry.file_name().to_str()?.parse().ok()?;
            let stat = fs::read(entry.path().join("stat")).ok()?;
            // The format is `id (name) state parent group`, and the name may contain anything.
            let stat = String::from_utf8_lossy(&stat);
            let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
            let is_zombie = fields.next()? == "Z";
            let mut number = || fields.next()?.parse().ok();
            let (parent, group) = (number()?, number()?);
            Some(Process {
                id,
                parent,
                group,
                is_zombie,
            })
        };
        entries.filter_map(read).collect()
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
