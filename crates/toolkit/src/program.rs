//! The results and failures of a service's commands.

use {
    crate::network::is_usage,
    std::{
        fmt::Display,
        io::{Write, stdout},
        process::ExitCode,
    },
};

/// An error that is only displayed, never matched on.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Prints a line of a command's result. Unlike `println!`, this fails if the output is closed.
pub fn print_line(line: impl Display) -> Result<(), Failure> {
    Ok(writeln!(stdout(), "{line}")?)
}

/// Returns the exit code of a failed command. `cause` is the error with which its node failed to start, if any.
pub fn failure_code(cause: Option<&mosaik::network::Error>) -> ExitCode {
    ExitCode::from(if cause.is_some_and(is_usage) { 2 } else { 1 })
}
