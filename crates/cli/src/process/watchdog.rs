//! [`Watchdog`]: kills a command if the tool dies without stopping it, as with SIGKILL, and suspends
//! it while the tool is suspended.

use {
    core::time::Duration,
    std::{
        fs::File,
        io::{self, PipeWriter, Write},
        process::Stdio,
    },
    tokio::process::Command,
};

/// Reads the command's process id, and then lists of its orphans, until the line `done`. If the pipe
/// closes first, it stops the command's descendants so that they cannot fork, and kills them.
/// Without `/proc`, it reaches only the command and its process group.
///
/// If the tool dies while it starts the command, no id arrives. The script then finds the command by
/// a random mark in its environment.
const SCRIPT: &str = r#"
trap '' HUP INT QUIT TERM USR1 USR2
grace=$1
list_descendants() {
    before=
    while [ "$all" != "$before" ]; do
        before=$all
        for file in /proc/[0-9]*/stat; do
            read -r line < "$file" || continue
            id=${line%% *}
            set -- ${line##*) }
            case $all in
                *" $id "*) ;;
                *" $2 "* | *" $3 "*) all="$all$id " ;;
            esac
        done
    done
}
follow_suspension() {
    # Leave no orphan, which nothing would reap if the tool is process 1.
    trap 'kill -s KILL $!; wait; [ $rounds = 0 ] || kill -s CONT -- "-$job" $all; exit' ALRM
    while sleep "$grace" & wait $! && read -r line < /proc/$PPID/stat; do
        case ${line##*) } in
            T*)
                all=" $job "
                list_descendants
                rounds=3
                kill -s STOP -- "-$job" $all
                ;;
            *)
                # A tool that has lost its lease gets the time to kill the command first.
                [ $rounds = 1 ] && kill -s CONT -- "-$job" $all
                rounds=$((rounds > 0 ? rounds - 1 : 0))
        esac
    done
}
if read -r job; then
    all=" $job "
    if [ -n "$grace" ] && [ -e /proc/$PPID/stat ]; then
        rounds=0
        follow_suspension > /dev/null &
        trap 'exec > /dev/null; kill -s ALRM $!; wait' EXIT
    fi
    while read -r orphans; do
        [ "$orphans" = done ] && exit
        all=" $job $orphans "
    done
else
    # The pipe may close a moment before the command's environment can be read.
    sleep 0.05
    all=" "
    for file in $(grep -lsF "$0" /proc/[0-9]*/environ); do
        file=${file#/proc/}
        job=${file%/environ}
        all="$all$job "
    done
    [ -n "$job" ] || exit
fi
# List them before any is stopped. The system hangs up on a stopped process group when its parent
# is gone, and the children of a process that this kills could no longer be traced.
list_descendants
kill -s STOP -- "-$job" $all
list_descendants
kill -s KILL -- "-$job" $all
"#;

/// Adds a random entry to the command's environment, and returns it.
pub(super) fn mark(command: &mut Command) -> String {
    let (name, value) = ("MOSAIK_WATCHED", mosaik::Digest::random().to_string());
    command.env(name, &value);
    format!("{name}={value}")
}

/// A shell that holds one end of a pipe, which the system closes when this process dies. A parent
/// death signal would need unsafe code, and would not reach the command's children.
pub(super) struct Watchdog(PipeWriter);

impl Watchdog {
    /// Starts the shell, before the command with this [`mark`] is started. It keeps `held` open, and
    /// so locked, until the command is dead. Every `grace`, it checks whether the tool is suspended.
    pub(super) fn start(
        mark: &str,
        grace: Option<Duration>,
        held: Option<&File>,
    ) -> io::Result<Self> {
        let grace = grace.map_or_default(|it| it.as_secs_f64().to_string());
        let (reader, writer) = io::pipe()?;
        let held = held.map(File::try_clone).transpose()?;
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", SCRIPT, mark, &grace])
            .env_clear()
            .stdin(reader);
        shell.stdout(held.map_or_else(Stdio::null, Stdio::from));
        // A signal for the tool's whole process group must not reach it.
        super::job::detach(shell.stderr(Stdio::null()));
        // The runtime reaps the shell when it exits.
        shell.spawn().map(|_| Self(writer))
    }

    /// Names the command in the first call, and its remaining descendants in later ones.
    pub(super) fn watch(&mut self, processes: &[u32]) -> io::Result<()> {
        let ids: Vec<_> = processes.iter().map(u32::to_string).collect();
        self.0.write_all((ids.join(" ") + "\n").as_bytes())
    }

    /// Lets the shell exit without killing anything.
    pub(super) fn dismiss(mut self) {
        // Writing fails only if the shell has already exited.
        let _ = self.0.write_all(b"done\n");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use {super::*, std::os::unix::process::ExitStatusExt};

    #[tokio::test]
    async fn a_command_is_killed_even_if_its_id_was_never_sent() {
        let mut command = Command::new("sleep");
        let watchdog = Watchdog::start(&mark(command.arg("300")), None, None).unwrap();
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        drop(watchdog);
        let status = tokio::time::timeout(testkit::seconds(30), child.wait()).await;
        assert_eq!(status.unwrap().unwrap().signal(), Some(9));
    }
}
