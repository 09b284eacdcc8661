//! The released form of errors and refusals between a collection's client and its server.

use {
    super::{released_text, texts::denial},
    crate::util::GroupId,
    mosaik_primitives::Digest,
    mosaik_state::request::{Kind, ObjectError, Refusal},
    serde::{Deserialize, Serialize},
};

/// The error of one operation, or the [`Refusal`] of a whole request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fault {
    Offline,
    Unknown,
    Overloaded,
    NotAllowed,
    Fenced,
    Full,
    TooLarge(u64, u64),
    OtherType(Box<str>, Box<str>, Box<str>),
    OutdatedMember(Digest),
    Migrated(GroupId),
    MigrationFailed(String),
    NotKept(String),
    Invalid(String),
}

impl ObjectError for Fault {}

impl Fault {
    /// `Offline` has no text, so a server gives its reason only in a handshake, as `Invalid`.
    pub(crate) fn encode(refusal: Refusal<Self>, is_handshake: bool) -> Self {
        let text = released_text(&refusal, refusal.to_string());
        match refusal.kind {
            _ if refusal.may_have_run => Self::Unknown,
            Kind::Unavailable if is_handshake && !text.is_empty() => Self::Invalid(text),
            Kind::Unreachable | Kind::Unavailable => Self::Offline,
            Kind::Rejected | Kind::Excluded | Kind::Denied | Kind::Untrusted => Self::NotKept(text),
            Kind::Object(fault) => fault,
        }
    }

    pub(crate) fn decode(self, is_handshake: bool) -> Refusal<Self> {
        match self {
            // Without a reason, the node may not be a server of this collection at all.
            Self::Offline => Refusal::unreachable(""),
            Self::Unknown => Refusal::unreachable("").uncertain(true),
            Self::Invalid(why) if is_handshake => Refusal::offline(why),
            Self::NotKept(why) if denial(&why).is_some() => Refusal::new(Kind::Denied, why, ""),
            Self::NotKept(why) => Refusal::rejected(why, ""),
            fault => Refusal::object(fault),
        }
    }
}

impl From<Fault> for Refusal<Fault> {
    fn from(fault: Fault) -> Self {
        fault.decode(false)
    }
}

impl From<Refusal<Self>> for Fault {
    fn from(refusal: Refusal<Self>) -> Self {
        Self::encode(refusal, false)
    }
}
