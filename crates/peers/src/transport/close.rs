//! The reason codes sent when closing a connection or a sub-stream.

use {
    bytes::Bytes,
    core::{error::Error, fmt},
    iroh::endpoint::{ApplicationClose, VarInt},
};

/// A reason for closing a connection or sub-stream. Each reason is a type with a numeric wire code.
pub trait CloseReason:
    Error + Into<ApplicationClose> + PartialEq<ApplicationClose> + Clone + Sized + Send + Sync + 'static
{
}

/// A type-erased close reason.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Reason {
    #[doc(hidden)]
    pub code: u32,
    #[doc(hidden)]
    pub text: &'static str,
}

impl fmt::Debug for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.text, self.code)
    }
}

impl From<Reason> for ApplicationClose {
    fn from(reason: Reason) -> Self {
        Self {
            error_code: VarInt::from_u32(reason.code),
            reason: Bytes::from_static(reason.text.as_bytes()),
        }
    }
}

macro_rules! close_reasons {
    ($known:ident: $($(#[$doc:meta])* $name:ident = $code:literal;)*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            pub struct $name;

            impl $name {
                #[doc(hidden)] pub const REASON: Reason = Reason { code: $code, text: stringify!($name) };
            }

            impl fmt::Display for $name {
                fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    f.write_str(stringify!($name))
                }
            }

            impl Error for $name {}

            impl From<$name> for ApplicationClose {
                fn from(_: $name) -> Self {
                    $name::REASON.into()
                }
            }

            impl From<$name> for Reason {
                fn from(_: $name) -> Self {
                    $name::REASON
                }
            }

            impl PartialEq<ApplicationClose> for $name {
                fn eq(&self, close: &ApplicationClose) -> bool {
                    close.error_code == VarInt::from_u32($code)
                }
            }

            impl CloseReason for $name {}
        )*

        /// All reasons declared by this macro invocation.
        pub(crate) const $known: &[Reason] = &[$($name::REASON),*];
    };
}

close_reasons! {
    KNOWN:
    /// The peer requested an unsupported protocol.
    InvalidAlpn = 100;
    /// The other side belongs to another network.
    DifferentNetwork = 101;
    /// The operation was abandoned by its caller.
    Cancelled = 102;
    /// The connection ended without a reason.
    UnexpectedClose = 103;
    /// The other side runs a release with another wire version.
    DifferentVersion = 104;
    /// The two sides have no network key in common.
    DifferentKey = 105;
    /// The two sides have no network key, and are not one user's processes on one machine.
    DifferentUser = 106;
    /// The operation completed normally.
    Success = 200;
    /// The other side is shutting down.
    GracefulShutdown = 204;
    /// The other side sent invalid data.
    ProtocolViolation = 400;
    /// The other side is not in the local catalog.
    UnknownPeer = 401;
    /// Nothing valid arrived within the handshake timeout.
    HandshakeTimeout = 408;
    /// The node holds as many connections or sub-streams as its limits allow.
    TooManyConnections = 429;
    /// The stream's producer or consumer does not accept this peer.
    NotAllowed = 10403;
    /// The stream is not produced here.
    StreamNotFound = 10404;
    /// The consumer's type cannot read the producer's items.
    DifferentType = 10406;
    /// The consumer did not keep up with the producer.
    TooSlow = 10413;
    /// The producer has reached its consumer limit.
    NoCapacity = 10509;
}

/// Reasons for closing or refusing a bond, the connection between two members of a group.
pub mod groups {
    use super::{ApplicationClose, CloseReason, Error, Reason, VarInt, fmt};

    close_reasons! {
        GROUPS:
        /// The handshake message is invalid.
        InvalidHandshake = 30400;
        /// The group does not admit this peer.
        NotAllowed = 30403;
        /// The other side is not in the group.
        GroupNotFound = 30404;
        /// The other side did not show that it has the group's key.
        InvalidProof = 30405;
        /// The handshake took too long.
        Timeout = 30408;
        /// The two members are already connected to each other in this group.
        AlreadyBonded = 30429;
    }
}

/// Reasons for refusing or failing a function call.
pub mod functions {
    use super::{ApplicationClose, CloseReason, Error, Reason, VarInt, fmt};

    close_reasons! {
        FUNCTIONS:
        /// The peer lacks a grant. Producers send this too, and programs see it as `NotAllowed`.
        NotGranted = 11402;
        /// The handler does not accept calls from this peer.
        NotAllowed = 11403;
        /// The function has no handler here.
        FunctionNotFound = 11404;
        /// The handler's and the caller's types are incompatible.
        DifferentType = 11406;
        /// The handler does not recognize the caller's types, and asks for their schemas.
        UnknownType = 11407;
        /// The idempotency key was used for another request.
        KeyReused = 11409;
        /// The request repeats a keyed one that another handler may have executed.
        KeyUnknown = 11410;
        /// The request exceeds the handler's frame size limit.
        RequestTooLarge = 11413;
        /// The handler panicked, or its answer cannot be encoded.
        HandlerFailure = 11500;
        /// No server has said whether the peer has a grant. Used like [`NotGranted`].
        Unconfirmed = 11503;
        /// The memory for recent idempotency keys is full.
        TooManyKeys = 11507;
        /// The handler's concurrency limit or the caller's quota has been reached.
        NoCapacity = 11509;
        /// The response exceeds the handler's frame size limit.
        AnswerTooLarge = 11513;
    }
}

/// Decodes a close code. Unknown codes become [`UnexpectedClose`].
pub fn known(code: u64) -> Reason {
    find(code).unwrap_or(UnexpectedClose::REASON)
}

/// Decodes a close code, or returns `None` if it is unknown.
pub fn find(code: u64) -> Option<Reason> {
    KNOWN
        .iter()
        .chain(groups::GROUPS)
        .chain(functions::FUNCTIONS)
        .copied()
        .find(|reason| u64::from(reason.code) == code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_and_reasons_round_trip() {
        for reason in KNOWN
            .iter()
            .chain(groups::GROUPS)
            .chain(functions::FUNCTIONS)
        {
            assert_eq!(known(u64::from(reason.code)), *reason);
        }
        assert_eq!(known(u64::MAX), UnexpectedClose::REASON);
        let close = ApplicationClose::from(TooSlow);
        assert!(TooSlow == close && NoCapacity != close);
        assert_eq!(&close.reason[..], b"TooSlow");
    }
}
