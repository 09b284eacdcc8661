//! Runs a service's roles as child processes that do not outlive their parent.

use {
    mosaik::network::Preset,
    std::{
        io::{self, BufRead, BufReader},
        process::{Child, Command, Stdio},
        thread,
    },
};

/// Starts this program with `--attended`, on this machine's network only. `output` receives each
/// line of its standard output and finally `None`, for as long as it returns `true`.
pub fn spawn_attended(
    configure: impl FnOnce(&mut Command) -> &mut Command,
    output: impl FnMut(Option<String>) -> bool + Send + 'static,
) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    configure(command.arg("--attended").env(Preset::ENV, "local"));
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("the output is piped")).lines();
    thread::spawn(move || {
        lines
            .map_while(Result::ok)
            .map(Some)
            .chain([None])
            .all(output)
    });
    Ok(child)
}

/// Resolves when standard input closes, which is the parent's signal for an attended child to exit.
pub async fn stdin_closed() {
    let (open, closed) = tokio::sync::oneshot::channel::<()>();
    // A task that blocks on standard input would keep the runtime from shutting down.
    thread::spawn(move || {
        // A failed read also means that the parent is gone.
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        drop(open);
    });
    drop(closed.await);
}
