//! Questions and warnings around commands that can lose data.

use {
    crate::{failure::Failure, session::say},
    std::io::{self, IsTerminal},
};

/// Asks on the terminal whether to do `what`, and fails unless the user agrees.
pub(crate) async fn confirm(what: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(
            "no terminal to confirm on; pass --yes to skip the confirmation",
        ));
    }
    say!("Type `yes` to {what}:");
    let (answer, read) = tokio::sync::oneshot::channel();
    // Use a detached thread, because a blocking read cannot be cancelled.
    std::thread::spawn(move || {
        let mut line = String::new();
        let read = io::stdin().read_line(&mut line).map(|_| line);
        // The receiver is gone if the command was interrupted.
        let _ = answer.send(read);
    });
    let line = read.await.map_err(Failure::new)??;
    let agrees = line.trim().eq_ignore_ascii_case("yes");
    agrees.ok_or_else(|| Failure::new("not confirmed. Nothing was changed"))
}

pub(crate) fn warn_below_min_voters(voters: usize, min_voters: u32) {
    if voters < min_voters as usize {
        say!(
            "warning: the group now accepts writes with fewer than {min_voters} voters (its \
             --min-keepers or min_voters); start a replacement"
        );
    }
}
