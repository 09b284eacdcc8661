//! [`Problem`]: an error as RFC 9457 describes it, which also says whether the request has taken effect.

use {
    crate::json::{self, object, text},
    core::fmt::Display,
    mosaik::{
        collections,
        dynamic::Value,
        functions::CallError,
        gateway::{Rejection, is_denial},
        keepers, machines, topics,
    },
};

macro_rules! kinds {
    ($($kind:ident $status:literal $name:literal $title:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind { $($kind,)* }

        /// Each kind's status, name and title.
        pub(crate) const KINDS: &[(u16, &str, &str)] = &[$(($status, $name, $title),)*];
    };
}

kinds! {
    Malformed 400 "malformed" "The request is malformed",
    Unauthenticated 401 "unauthenticated" "The bearer token is missing or invalid",
    Denied 403 "denied" "The caller lacks a right or a ticket",
    NotFound 404 "not-found" "There is no such route, object, key or lease",
    Method 405 "method" "The route does not have this method",
    Slow 408 "slow" "The request has arrived too slowly",
    Conflict 409 "conflict" "The object's state rules the request out",
    Closed 409 "closed" "The object has been dropped, or is being migrated",
    Held 409 "held" "The lock is held",
    Lost 409 "lease-lost" "The lease has ended",
    KeyReused 409 "key-reused" "The idempotency key belongs to another request",
    WrongShard 409 "wrong-shard" "The request's own key belongs to another shard",
    Gap 410 "gap" "Items have been removed unread",
    Unmet 412 "condition-failed" "The condition does not hold",
    TooLarge 413 "too-large" "The request exceeds a limit on size",
    Encoded 415 "encoded" "The body is compressed",
    Misfit 422 "misfit" "A key or value does not fit the object's type",
    Function 422 "function-error" "The function has returned an error",
    Skipped 422 "skipped" "The machine has panicked at the command, which was skipped",
    TooMany 429 "too-many" "The caller has exceeded its share",
    Unreadable 502 "unreadable" "A stored value or an answer cannot be decoded",
    Panicked 502 "handler-failed" "The function's handler has failed",
    Unavailable 503 "unavailable" "No server or handler can take the request",
    Unknown 504 "unknown" "The request may have taken effect",
    Full 507 "full" "The object or the servers are full",
}

pub(crate) const TYPE_PREFIX: &str = "urn:mosaik:";
pub(crate) const MEDIA_TYPE: &str = "application/problem+json";
/// A detail may quote a peer or the request.
const MAX_DETAIL_BYTES: usize = 2_048;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Problem {
    pub(crate) kind: Kind,
    pub(crate) detail: String,
    pub(crate) has_run: Option<bool>,
    /// Whether the request was refused because it has no token.
    pub(crate) lacks_token: bool,
    extension: Option<(&'static str, Box<Value>)>,
}

impl Kind {
    pub(crate) fn because(self, detail: impl Display) -> Problem {
        let mut detail = detail.to_string();
        detail.truncate(detail.floor_char_boundary(MAX_DETAIL_BYTES));
        Problem {
            kind: self,
            detail,
            has_run: Some(false),
            lacks_token: false,
            extension: None,
        }
    }

    pub(crate) const fn status(self) -> u16 {
        KINDS[self as usize].0
    }

    pub(crate) const fn name(self) -> &'static str {
        KINDS[self as usize].1
    }

    /// Returns whether the same request may succeed later, without anything that its sender has to do.
    pub(crate) const fn may_pass(self) -> bool {
        matches!(
            self,
            Self::NotFound | Self::Closed | Self::TooMany | Self::Unavailable | Self::Unknown
        )
    }
}

impl Problem {
    /// Converts the error of a write whose key and value fit, so that `Invalid` is about its id, if it has one.
    pub(crate) fn of_write(error: collections::Error<()>, id: Option<impl Copy>) -> Self {
        match error {
            collections::Error::Invalid((), why) if id.is_some() => Kind::Conflict.because(why),
            other => other.into(),
        }
    }

    /// Converts the error of a request that changes no machine.
    pub(crate) fn of_read(error: machines::Error) -> Self {
        Self::from(error).after_running(Some(false))
    }

    pub(crate) fn with(mut self, name: &'static str, value: Value) -> Self {
        self.extension = Some((name, Box::new(value)));
        self
    }

    pub(crate) const fn after_running(mut self, has_run: Option<bool>) -> Self {
        self.has_run = has_run;
        self
    }

    pub(crate) fn to_json(&self) -> String {
        let (status, name, title) = KINDS[self.kind as usize];
        let members = [
            ("type", text(format_args!("{TYPE_PREFIX}{name}"))),
            ("title", text(title)),
            ("status", Value::Unsigned(status.into())),
            ("detail", text(&self.detail)),
            ("has_run", self.has_run.map_or(Value::Unit, Value::Bool)),
        ];
        let extension = self.extension.clone().map(|(name, value)| (name, *value));
        json::write(object(members.into_iter().chain(extension)))
    }
}

impl From<collections::Error<()>> for Problem {
    fn from(error: collections::Error<()>) -> Self {
        use collections::Error;
        let kind = match &error {
            Error::Offline(()) => {
                return Kind::Unavailable.because(
                    "no server answers, or the object has no majority; the gateway's log has more",
                );
            }
            Error::NotAllowed(()) => {
                return Kind::Denied.because("the object requires a ticket that the caller lacks");
            }
            Error::Unknown(()) | Error::NetworkDown => Kind::Unknown,
            Error::Overloaded(()) | Error::Halted(..) => Kind::Unavailable,
            Error::TooLarge { .. } => Kind::TooLarge,
            Error::Invalid(..) | Error::Encoding(..) => Kind::Misfit,
            Error::Denied(..) => Kind::Denied,
            Error::Migrated(..) => return Kind::Closed.because("the object is being migrated"),
            Error::NotKept(..) | Error::OtherType(..) => Kind::Closed,
            Error::Unreadable(..) => Kind::Unreadable,
            Error::Fenced(()) => Kind::Lost,
            Error::Full(()) => Kind::Full,
            _ => Kind::Conflict,
        };
        kind.because(&error).after_running(error.has_run())
    }
}

impl From<topics::Error> for Problem {
    fn from(error: topics::Error) -> Self {
        use topics::Error;
        let kind = match &error {
            Error::Unavailable(_) | Error::Damaged { .. } => Kind::Unavailable,
            Error::Unknown(_) | Error::Closed => Kind::Unknown,
            Error::NotFound | Error::NoGroup(_) => Kind::NotFound,
            Error::NotAllowed(_) => Kind::Denied,
            Error::TooLarge { .. } | Error::HeadersTooLarge { .. } => Kind::TooLarge,
            Error::Full { .. } | Error::DiskFull(_) => Kind::Full,
            Error::Overloaded => Kind::TooMany,
            Error::WrongType(_) => Kind::Misfit,
            Error::Unreadable { .. } => Kind::Unreadable,
            Error::Gap { .. } => Kind::Gap,
            Error::Stale => Kind::Lost,
            Error::IdReused { offset, .. } => {
                let offset = json::number(*offset);
                return Kind::KeyReused.because(&error).with("offset", offset);
            }
            _ => Kind::Conflict,
        };
        kind.because(&error).after_running(error.has_run())
    }
}

impl From<machines::Error> for Problem {
    fn from(error: machines::Error) -> Self {
        use machines::Error;
        let kind = match &error {
            Error::Unavailable(_) => Kind::Unavailable,
            Error::Unknown(_) | Error::Closed | Error::PartlyActivated { .. } => Kind::Unknown,
            Error::NotAllowed(_) => Kind::Denied,
            Error::WrongType(_) | Error::NotInVersion { .. } => Kind::Misfit,
            Error::TooLarge { .. } => Kind::TooLarge,
            Error::Overloaded => Kind::TooMany,
            Error::OutboxFull | Error::TooManyIds => Kind::Full,
            Error::IdInUse => Kind::KeyReused,
            Error::WrongShard { .. } => Kind::WrongShard,
            Error::Skipped { .. } => Kind::Skipped,
            Error::Unreadable(_) => Kind::Unreadable,
            _ => Kind::Conflict,
        };
        kind.because(&error).after_running(error.has_run())
    }
}

/// A gateway only lists objects, so nothing has run.
impl From<keepers::Error> for Problem {
    fn from(error: keepers::Error) -> Self {
        let kind = match &error {
            keepers::Error::NotFound(_) => Kind::NotFound,
            // Servers of another cluster give this error too.
            keepers::Error::NotAllowed(why) if is_denial(why) => Kind::Denied,
            _ => Kind::Unavailable,
        };
        kind.because(error)
    }
}

impl From<CallError<Value>> for Problem {
    fn from(error: CallError<Value>) -> Self {
        let has_run = error.has_run();
        let kind = match &error {
            CallError::Application(_) => Kind::Function,
            _ if error.is_type_mismatch() => {
                return Kind::Misfit.because("the handler cannot read the request");
            }
            CallError::Rejected(close) => match Rejection::of(&close.reason) {
                Rejection::NotAllowed => {
                    return Kind::Denied.because("the function's handlers do not admit the caller");
                }
                Rejection::KeyReused => {
                    return Kind::KeyReused
                        .because("an earlier call with this key had another argument");
                }
                Rejection::RequestTooLarge => Kind::TooLarge,
                Rejection::Other if error.is_ticket_mismatch() => Kind::Closed,
                Rejection::Other if has_run.is_none() => {
                    return Kind::Panicked
                        .because("the handler has panicked or raised an exception; see its log")
                        .after_running(None);
                }
                Rejection::Other => Kind::Unavailable,
            },
            CallError::Encode(_) => Kind::Misfit,
            CallError::Decode(_) => Kind::Unreadable,
            CallError::Timeout | CallError::Unknown(_) => Kind::Unknown,
            CallError::Unavailable | CallError::Transport(_) => Kind::Unavailable,
        };
        kind.because(&error).after_running(has_run)
    }
}
