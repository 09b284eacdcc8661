//! The error type of all commands.

use {
    crate::{reach, session::complain},
    std::{fmt, io},
};

/// An error message and an exit code.
///
/// Codes: 0 done, 1 failed, 2 invalid arguments, 3 items or a lock lost, 4 a condition not met,
/// 124 timed out (as in `timeout(1)`), 130 interrupted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    message: String,
    code: u8,
}

impl Failure {
    fn with_code(code: u8, message: impl fmt::Display) -> Self {
        let message = message.to_string();
        Self { message, code }
    }

    pub(crate) fn new(message: impl fmt::Display) -> Self {
        Self::with_code(1, message)
    }

    pub(crate) fn usage(message: impl fmt::Display) -> Self {
        Self::with_code(2, message)
    }

    /// Creates a failure for stream items that were not delivered.
    pub(crate) fn lost(message: impl fmt::Display) -> Self {
        Self::with_code(3, message)
    }

    /// Creates a failure for a condition that did not hold, such as that of a compare-and-set.
    pub(crate) fn unmet(message: impl fmt::Display) -> Self {
        Self::with_code(4, message)
    }

    /// The output pipe was closed, for example by `head`. Exits silently with code 0.
    pub(crate) const fn unread() -> Self {
        Self::exit(0)
    }

    /// Exits silently with `code`, for example to pass on the exit code of a child process.
    pub(crate) const fn exit(code: u8) -> Self {
        Self {
            message: String::new(),
            code,
        }
    }

    pub(crate) fn timeout(message: impl fmt::Display) -> Self {
        Self::with_code(124, message)
    }

    pub(crate) fn interrupted() -> Self {
        Self::with_code(130, "interrupted")
    }

    /// Adds the cause and the remedy to a general failure that happened during a stall.
    pub(crate) fn during(mut self, stall: Option<mosaik::groups::Stall>) -> Self {
        let stall = stall.map_or_default(|stall| stall.to_string());
        if self.code == 1 && !self.message.is_empty() && !self.message.contains(&stall) {
            self.message = format!("{}; {stall}", self.message);
        }
        self
    }

    /// Adds how far the node looks to a timeout, if the node has found no peer.
    pub(crate) fn with_reach(mut self) -> Self {
        if self.code == 124 && !self.message.is_empty() && reach::is_alone() {
            self.message = reach::explain(&self.message);
        }
        self
    }

    pub(crate) fn replacing(mut self, text: &str, with: &str) -> Self {
        self.message = self.message.replace(text, with);
        self
    }

    /// Prints the message, if there is one, and returns the code.
    pub(crate) fn report(&self) -> u8 {
        if !self.message.is_empty() {
            complain(format_args!("{}", self.message));
        }
        self.code
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<mosaik::network::Error> for Failure {
    fn from(error: mosaik::network::Error) -> Self {
        match error {
            mosaik::network::Error::Role(why) => Self::usage(why),
            other if mosaik_toolkit::network::is_usage(&other) => Self::usage(other),
            other => Self::new(other),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::unread();
        }
        Self::new(error)
    }
}
