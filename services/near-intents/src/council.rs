//! Helpers for querying the auction's group and executing commands in it.

use {
    crate::{
        Failure,
        machine::{Machine, Question, Reply},
    },
    mosaik::{Consistency, Group, groups::CommandError},
    near_intents_core::auction::Command,
    std::time::{Duration, Instant},
};

const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(crate) async fn ask(
    group: &Group<Machine>,
    question: Question,
    how: Consistency,
) -> Result<Reply, Failure> {
    let answer = group.query(question, how).await;
    answer
        .map(mosaik::groups::QueryResultAt::into)
        .map_err(|why| why.to_string().into())
}

/// Executes a command, retrying transient errors such as a missing leader until `timeout` passes.
///
/// Auction commands are safe to retry even if the outcome of an earlier attempt is unknown.
pub(crate) async fn execute(
    group: &Group<Machine>,
    command: Command,
    timeout: Duration,
) -> Result<(), Failure> {
    let begun = Instant::now();
    loop {
        let Err(why) = group.execute(command.clone()).await else {
            return Ok(());
        };
        let is_transient = matches!(
            why,
            CommandError::Offline(_) | CommandError::Unknown { .. } | CommandError::Overloaded(_)
        );
        if !is_transient || begun.elapsed() > timeout {
            return Err(why.to_string().into());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
