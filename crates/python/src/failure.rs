//! [`Failure`]: an error on its way to becoming one of the exceptions in `_errors.py`.

use {
    crate::runtime,
    core::fmt::Display,
    mosaik::{collections, keepers, machines, network, topics},
    pyo3::{exceptions::PySystemExit, prelude::*},
};

pub(crate) type Result<T> = core::result::Result<T, Failure>;

/// The class of an exception. Most are named after the variant, with the suffix `Error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Closed,
    Conflict,
    Displaced,
    Forked,
    Full,
    Gap,
    HandlerFailure,
    IdReused,
    InvalidValue,
    LeaseLost,
    NotAllowed,
    NotFound,
    Other,
    Skipped,
    Timeout,
    Unavailable,
    Undelivered,
    UnknownOutcome,
    Unreadable,
    WrongType,
}

const OFFLINE: &str = "no server has accepted the operation for 10 s";

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) kind: Kind,
    pub(crate) message: String,
    /// Whether the operation has taken effect, or `None` if that is unknown.
    has_run: Option<bool>,
    /// A collection's `Offline` has no reason, so the node adds the reasons from its report.
    pub(crate) lacks_reason: bool,
    missed: Option<u64>,
    /// An offset in a topic, and the name of the attribute that has it.
    offset: Option<(&'static str, u64)>,
    pub(crate) path: String,
}

impl Kind {
    /// Returns the failure of an operation that had no effect.
    pub(crate) fn of(self, message: impl Display) -> Failure {
        Failure {
            kind: self,
            message: message.to_string(),
            has_run: Some(false),
            lacks_reason: false,
            missed: None,
            offset: None,
            path: String::new(),
        }
    }
}

impl Failure {
    pub(crate) fn invalid(message: impl Display) -> Self {
        Kind::InvalidValue.of(message)
    }

    pub(crate) fn unknown(message: impl Display) -> Self {
        Kind::UnknownOutcome.of(message).having_run(None)
    }

    pub(crate) fn closed(what: &str) -> Self {
        Kind::Closed.of(format_args!("the {what} is closed"))
    }

    pub(crate) fn having_run(self, has_run: Option<bool>) -> Self {
        Self { has_run, ..self }
    }

    pub(crate) fn missing(self, items: u64) -> Self {
        Self {
            missed: (items > 0).then_some(items),
            ..self
        }
    }

    /// Prepends a step, such as `.price` or `[2]`, to the path of the field at fault.
    pub(crate) fn within(mut self, step: impl Display) -> Self {
        self.path = format!("{step}{}", self.path);
        self
    }

    fn exception(self, py: Python<'_>) -> PyResult<PyErr> {
        let class = match self.kind {
            Kind::Other => "Error".to_owned(),
            Kind::HandlerFailure => "HandlerFailure".to_owned(),
            kind => format!("{kind:?}Error"),
        };
        let path = self.path.trim_start_matches('.');
        let message = if path.is_empty() {
            self.message
        } else {
            format!("{path}: {}", self.message)
        };
        let error = py
            .import("mosaik_net._errors")?
            .call_method1(class, (message,))?;
        error.setattr("has_run", self.has_run)?;
        if !path.is_empty() {
            error.setattr("path", path)?;
        }
        if let Some(missed) = self.missed {
            error.setattr("missed", missed)?;
        }
        if let Some((name, offset)) = self.offset {
            error.setattr(name, offset)?;
        }
        Ok(PyErr::from_value(error))
    }
}

impl From<Failure> for PyErr {
    fn from(failure: Failure) -> Self {
        // A daemon thread that prints a traceback during finalization can abort the process.
        if failure.kind == Kind::Closed && runtime::is_other_thread_exiting() {
            return PySystemExit::new_err(());
        }
        Python::attach(|py| failure.exception(py).unwrap_or_else(|other| other))
    }
}

impl From<network::Error> for Failure {
    fn from(error: network::Error) -> Self {
        use network::Error as E;
        match error {
            E::Credentials(why) => Self::invalid(why),
            E::Exposed(_) => Self::invalid(format_args!(
                "{error}\nIn Python, `Network` also takes `network_key_file=` or `open=True`"
            )),
            E::NetworkKey(_) | E::Environment { .. } => Self::invalid(error),
            _ => Kind::Other.of(error),
        }
    }
}

impl<T> From<collections::Error<T>> for Failure {
    fn from(error: collections::Error<T>) -> Self {
        use collections::Error as E;
        let kind = match &error {
            E::Offline(_) => {
                return Self {
                    lacks_reason: true,
                    ..Kind::Unavailable.of(OFFLINE)
                };
            }
            E::NotKept(_, why) if mosaik::gateway::is_stranded(why) => {
                return Kind::WrongType
                    .of(format_args!(
                        "{error} If this handle did not state its types, open it again"
                    ))
                    .having_run(Some(false));
            }
            E::NetworkDown => Kind::Closed,
            E::Unknown(_) => Kind::UnknownOutcome,
            E::Encoding(..) | E::TooLarge { .. } | E::Invalid(..) => Kind::InvalidValue,
            E::Overloaded(_) | E::Full(_) => Kind::Full,
            E::OtherType(..) | E::UnknownFields { .. } | E::UnreadableByMember(..) => {
                Kind::WrongType
            }
            E::Displaced(_) => Kind::Displaced,
            E::NotAllowed(_) | E::Denied(..) => Kind::NotAllowed,
            E::Unreadable(..) => Kind::Unreadable,
            E::Fenced(_) => Kind::LeaseLost,
            _ => Kind::Other,
        };
        kind.of(&error)
            .having_run(error.is_surely_not_done().then_some(false))
    }
}

impl From<topics::Error> for Failure {
    fn from(error: topics::Error) -> Self {
        use topics::Error as E;
        let kind = match &error {
            E::Unknown(_) => return Self::unknown(error),
            E::Closed => return Self::closed("network").having_run(None),
            E::Gap { missed, .. } => return Kind::Gap.of(&error).missing(*missed),
            E::Conflict { next, .. } => {
                return Self {
                    offset: Some(("next", *next)),
                    ..Kind::Conflict.of(&error)
                };
            }
            E::IdReused { offset, .. } => {
                return Self {
                    offset: Some(("offset", *offset)),
                    ..Kind::IdReused.of(&error)
                };
            }
            E::Unavailable(_) => Kind::Unavailable,
            E::NotFound | E::NoGroup(_) => Kind::NotFound,
            E::NotAllowed(_) => Kind::NotAllowed,
            E::Invalid(_)
            | E::TooLarge { .. }
            | E::Ahead { .. }
            | E::HeadersTooLarge { .. }
            | E::BatchTooLarge
            | E::DelayTooLong
            | E::OtherFilter(_) => Kind::InvalidValue,
            E::Full { .. } | E::DiskFull(_) | E::Overloaded => Kind::Full,
            E::WrongType(_) => Kind::WrongType,
            E::Unreadable { .. } => Kind::Unreadable,
            E::Stale => Kind::LeaseLost,
            _ => Kind::Other,
        };
        kind.of(error)
    }
}

impl From<machines::Error> for Failure {
    fn from(error: machines::Error) -> Self {
        use machines::Error as E;
        let kind = match &error {
            E::Unavailable(_) | E::VotersLackVersion { .. } => Kind::Unavailable,
            E::Unknown(_) | E::PartlyActivated { .. } => Kind::UnknownOutcome,
            E::Skipped { .. } => Kind::Skipped,
            E::HistoryGap(_) => Kind::Gap,
            E::Closed => Kind::Closed,
            E::NotAllowed(_) => Kind::NotAllowed,
            E::Invalid(_) | E::TooLarge { .. } | E::IdInUse | E::WrongShard { .. } => {
                Kind::InvalidValue
            }
            E::WrongType(_) | E::NotInVersion { .. } => Kind::WrongType,
            E::Overloaded | E::OutboxFull | E::TooManyIds => Kind::Full,
            E::Unreadable(_) => Kind::Unreadable,
            _ => Kind::Other,
        };
        kind.of(&error).having_run(error.has_run())
    }
}

impl From<keepers::Error> for Failure {
    fn from(error: keepers::Error) -> Self {
        use keepers::Error as E;
        let kind = match &error {
            E::Unavailable(_) => Kind::Unavailable,
            E::Unknown(_) => Kind::UnknownOutcome,
            E::NotFound(_) => Kind::NotFound,
            E::NotAllowed(_) => Kind::NotAllowed,
            E::Invalid(_) => Kind::InvalidValue,
            _ => Kind::Other,
        };
        kind.of(error.to_string().replace("(--kind)", "(kind=)"))
            .having_run(error.has_run())
    }
}
