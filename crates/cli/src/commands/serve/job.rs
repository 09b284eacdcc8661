//! [`Job`]: a running command, together with the processes that it starts.

use {
    std::{
        collections::BTreeSet,
        io,
        process::{Output, Stdio},
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
        process::{Child, Command},
    },
};

/// The process ids of the running jobs.
static RUNNING: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// A command in a process group of its own. Dropping it before it has finished kills it and its
/// descendants.
///
/// The separate group also keeps Ctrl-C in the terminal from reaching the command, so that it can
/// finish while the handler drains.
pub(super) struct Job {
    child: Child,
    id: u32,
}

impl Job {
    pub(super) fn start(command: &mut Command) -> io::Result<Self> {
        system::detach(command);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let command = command.stderr(Stdio::piped()).kill_on_drop(true);
        // Lock first, so that `kill_all` cannot miss a job that has just started.
        let mut running = running();
        let child = command.spawn()?;
        let id = child.id().expect("the child has not been waited for");
        running.insert(id);
        Ok(Self { child, id })
    }

    /// Writes `input` to the command, and waits until it has closed its output and exited.
    pub(super) async fn finish(mut self, input: &[u8]) -> io::Result<Output> {
        let stdin = self.child.stdin.take();
        let write = async {
            if let Some(mut stdin) = stdin {
                // The command may exit without reading its input.
                let _ = stdin.write_all(input).await;
            }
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
            process::{Pid, Signal, kill_process_group},
        },
        std::{collections::BTreeSet, fs},
        tokio::process::Command,
    };

    pub(super) fn detach(command: &mut Command) {
        command.process_group(0);
    }

    /// Kills the process group that `leader` leads, and the groups that its descendants have
    /// created, as `timeout(1)` and `setsid(1)` do.
    pub(super) fn kill(leader: u32) {
        for group in groups(leader, &processes()) {
            let Some(pid) = Pid::from_raw(group.cast_signed()) else {
                continue;
            };
            match kill_process_group(pid, Signal::KILL) {
                Ok(()) | Err(Errno::SRCH) => {}
                // macOS reports this for a group whose processes have all exited.
                Err(Errno::PERM) if cfg!(target_vendor = "apple") => {}
                Err(error) => complain(format_args!(
                    "cannot end process group {group} of a cancelled command: {error}"
                )),
            }
        }
    }

    struct Process {
        id: u32,
        parent: u32,
        group: u32,
    }

    /// Returns `leader`'s group, and the groups that descendants of its members lead.
    fn groups(leader: u32, processes: &[Process]) -> BTreeSet<u32> {
        let (mut groups, mut members) = (BTreeSet::from([leader]), BTreeSet::from([leader]));
        loop {
            let before = (groups.len(), members.len());
            for process in processes {
                if groups.contains(&process.group) || members.contains(&process.parent) {
                    members.insert(process.id);
                    if process.group == process.id {
                        groups.insert(process.group);
                    }
                }
            }
            if before == (groups.len(), members.len()) {
                return groups;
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
            let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(1);
            let mut number = || fields.next()?.parse().ok();
            let (parent, group) = (number()?, number()?);
            Some(Process { id, parent, group })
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
