//! [`Outcome`]: an intent's status in the form that released programs subscribe to.
//!
//! A consumer refuses a stream whose type has a variant that it does not know. These types therefore
//! keep exactly the released variants, and newer refusals are mapped to them.

use {
    near_intents_core::{
        AccountId, Deltas, Hash, PublicKey, Refusal,
        auction::{Progress, Status},
    },
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Status")]
pub(crate) enum Outcome {
    Unknown,
    Pending,
    Matched {
        settlement: Hash,
        progress: Progress,
    },
    Refused(Reason),
}

macro_rules! reasons {
    ($($name:ident $(($($field:ident: $type:ty),+))?,)+) => {
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename = "Refusal")]
        pub(crate) enum Reason {
            $($name $(($($type),+))?,)+
        }

        impl From<Refusal> for Reason {
            fn from(why: Refusal) -> Self {
                match why {
                    $(Refusal::$name $(($($field),+))? => Self::$name $(($($field),+))?,)+
                    Refusal::Cancelled => Self::NonceUsed,
                    Refusal::UnknownQuote => Self::NotOpen,
                    newer => Self::Failed(newer.to_string()),
                }
            }
        }

        impl From<Reason> for Refusal {
            fn from(why: Reason) -> Self {
                match why {
                    $(Reason::$name $(($($field),+))? => Self::$name $(($($field),+))?,)+
                }
            }
        }
    };
}

reasons! {
    TooLarge, Malformed(why: String), InvalidSignature, WrongContract, Expired,
    UnknownKey(account: AccountId, key: PublicKey), KeyExists(account: AccountId, key: PublicKey),
    NonceUsed, NonceExpired, DeadlineAfterNonce, InvalidNonce, InvalidSalt, TooManyNonces,
    InvalidIntent, Unsupported(kind: String), Balance, Unmatched(deltas: Deltas), NotOpen,
    WindowClosed, DoesNotMatch, Excluded, NotFilled, Failed(why: String), TooMany, Busy,
}

impl From<Status> for Outcome {
    fn from(status: Status) -> Self {
        match status {
            Status::Unknown => Self::Unknown,
            Status::Pending => Self::Pending,
            Status::Matched {
                settlement,
                progress,
            } => Self::Matched {
                settlement,
                progress,
            },
            Status::Refused(why) => Self::Refused(why.into()),
        }
    }
}
