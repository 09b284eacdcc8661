//! [`Tree`]: finds a command's descendants in `/proc`, and sends them signals.
//!
//! Without `/proc`, signals reach only the command and its process group.

use {
    crate::session::complain,
    rustix::{
        io::Errno,
        process::{Pid, Signal, getpgid, kill_process, kill_process_group},
    },
    std::{collections::BTreeSet, fs},
};

/// A command and its descendants.
pub(super) struct Tree {
    /// `None` once another process may have the id.
    command: Option<u32>,
    /// An entry of the command's environment, which identifies descendants whose parent has exited.
    mark: Option<String>,
    /// The process group that the command leads, if it is detached.
    group: Option<u32>,
    /// The processes that ran at the last refresh.
    members: Vec<Process>,
}

struct Process {
    id: u32,
    parent: u32,
    group: u32,
    session: u32,
    /// The start time, which tells apart the processes that have had an id.
    started: u64,
}

impl Tree {
    pub(super) const fn new(command: u32, mark: Option<String>) -> Self {
        Self {
            command: Some(command),
            mark,
            group: Some(command),
            members: Vec::new(),
        }
    }

    /// Call this when the command has been waited for.
    pub(super) const fn forget_command(&mut self) {
        self.command = None;
    }

    pub(super) fn ids(&self) -> Vec<u32> {
        self.members.iter().map(|it| it.id).collect()
    }

    /// Adds new descendants, and removes those that have exited.
    pub(super) fn refresh(&mut self) {
        let mut all = processes();
        let tool = all.iter().find(|it| it.id == std::process::id());
        if tool.is_some() && self.command.is_none() {
            // The id of an empty group can be reused.
            self.group
                .take_if(|group| all.iter().all(|it| it.group != *group));
        }
        let is_known = |it: &&Process| {
            let is_same = |known: &Process| (known.id, known.started) == (it.id, it.started);
            // A daemon leaves the session on purpose.
            let may_be_orphan =
                |tool: &Process| it.session == tool.session && it.started >= tool.started;
            self.members.iter().any(is_same)
                || tool.is_some_and(may_be_orphan) && self.is_marked(it.id)
        };
        let known = all.iter().filter(is_known).map(|it| it.id);
        let mut ids: BTreeSet<_> = known.chain(self.group).collect();
        loop {
            let before = ids.len();
            for process in &all {
                if ids.contains(&process.group) || ids.contains(&process.parent) {
                    ids.insert(process.id);
                }
            }
            if ids.len() == before {
                break;
            }
        }
        all.retain(|it| ids.contains(&it.id));
        self.members = all;
    }

    fn is_marked(&self, process: u32) -> bool {
        self.mark.as_ref().is_some_and(|mark| {
            let environment = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
            environment
                .split(|byte| *byte == 0)
                .any(|entry| entry == mark.as_bytes())
        })
    }

    pub(super) fn signal_command(&self, signal: Signal) {
        send(self.command, |id| kill_process(id, signal));
    }

    /// Signals the processes of the last refresh. Whole process groups are signalled where members
    /// lead them, as `timeout(1)` does, so that a process that is just starting is reached too.
    pub(super) fn signal(&self, signal: Signal) {
        let leaders = self.members.iter().filter(|it| it.group == it.id);
        let groups: BTreeSet<_> = leaders.map(|it| it.id).chain(self.group).collect();
        let mut others: BTreeSet<_> = self.ids().into_iter().chain(self.command).collect();
        // Each process must get a signal only once.
        others.retain(|id| {
            let group = getpgid(Pid::from_raw(id.cast_signed()));
            group.is_ok_and(|group| !groups.contains(&group.as_raw_pid().cast_unsigned()))
        });
        send(groups, |id| kill_process_group(id, signal));
        send(others, |id| kill_process(id, signal));
    }

    pub(super) fn kill(&mut self) {
        self.refresh();
        self.signal(Signal::KILL);
    }
}

fn send(ids: impl IntoIterator<Item = u32>, kill: impl Fn(Pid) -> Result<(), Errno>) {
    for id in ids {
        match Pid::from_raw(id.cast_signed()).map_or(Ok(()), &kill) {
            Ok(()) | Err(Errno::SRCH) => {}
            // macOS reports this for a group whose processes have all exited.
            Err(Errno::PERM) if cfg!(target_vendor = "apple") => {}
            Err(error) => complain(format_args!(
                "cannot signal process {id} of a command: {error}"
            )),
        }
    }
}

/// Lists the processes that have not exited.
fn processes() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let read = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // The format is `id (name) state parent group session`, and the name may contain anything.
        // The start time is field 22, see proc_pid_stat(5).
        let stat = String::from_utf8_lossy(&stat);
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        fields.next().filter(|state| *state != "Z")?;
        Some(Process {
            id,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
            session: fields.next()?.parse().ok()?,
            started: fields.nth(15)?.parse().ok()?,
        })
    };
    entries.filter_map(read).collect()
}
