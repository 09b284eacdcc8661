//! The commands in a topic's log, and their outcomes. Both are stored and sent by position, so add
//! variants only at the end, and propose a new one only from the feature level that introduces it.

use {
    super::{Filter, Link, MAX_HEADER_BYTES, Refusal, Resolution, Rules, Scan, Settings, Span},
    crate::{
        collections::{Declared, Raw, Schema},
        work::{Due, MAX_ERROR_BYTES},
    },
    bytes::Bytes,
    mosaik_primitives::{Digest, sharing},
    mosaik_storage::segments::Record,
    serde::{Deserialize, Serialize},
};

/// The most items that one command publishes or settles.
pub const MAX_BATCH: usize = 8_192;
pub const MAX_REASON_BYTES: usize = MAX_ERROR_BYTES;
pub const MAX_ITEM_BYTES: usize = 1 << 20;
const MAX_KEY_BYTES: usize = 255;
const MAX_NOTE_BYTES: usize = 1_024;

/// An item's offset, and the number of bytes that the topic had stored before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub offset: u64,
    pub position: u64,
}

impl Place {
    /// Returns the place of an offset whose position is unknown.
    pub(super) const fn at(offset: u64) -> Self {
        Self {
            offset,
            position: 0,
        }
    }

    /// Returns the place that follows a record of this size.
    pub const fn after(self, size: usize) -> Self {
        Self {
            offset: self.offset.saturating_add(1),
            position: self.position.saturating_add(size as u64),
        }
    }
}

/// Identifies a request across retries. A session has one request in flight.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Turn {
    pub session: u128,
    pub number: u64,
    /// A version of the state from before the request was first sent.
    pub after: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command(pub Option<Turn>, pub Operation);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Creates the topic, and sets the limits that it lacks, if its rules are still the `checked`
    /// ones.
    Create {
        declared: Settings,
        checked: Option<Rules>,
    },
    Configure(Settings),
    Delete,
    /// Adds a type, unless the types have changed since this version.
    Declare(Type, u64),
    /// Appends consecutive encoded [`Draft`]s, up to the first that is refused.
    Publish(#[serde(deserialize_with = "sharing::deserialize")] Bytes),
    /// Creates a consumer group at this offset unless it exists.
    Join(String, u64),
    Reset(String, u64),
    Leave(String),
    Claim(Claim, Listing),
    Settle(String, Vec<Settlement>),
    /// Forgets the dead letters with these offsets and tokens, because their topic has them.
    /// Without a group, see [`Operation::accept_loss`].
    Buried(String, Vec<(u64, u64)>),
    /// Applies the limit on age, and ends leases.
    Tick,
    /// Records that this incarnation of a keeper has every item, or with `None`, that the keeper
    /// lacks some.
    Holds(Digest, Option<u64>),
    /// Makes the next item start a new segment.
    Roll,
    /// Like `Publish`, for drafts that may have headers, and are each followed by an optional
    /// [`Due`].
    Append(
        #[serde(deserialize_with = "sharing::deserialize")] Bytes,
        Option<Whole>,
    ),
    /// Removes the items that have these ids and are not due. The outcome is `Settled`.
    Cancel(Vec<u128>),
    /// Like `Join`, for a group that has this filter.
    Select(String, u64, Filter),
    /// Like `Claim`, for the worker with this label.
    Lease(Claim, String, Scan),
    Advance(String, Scan),
    /// Ends the delay after an item's failure.
    Hasten(String, u64),
    /// Ends an item as if it had been acknowledged.
    Skip(String, u64),
    Resolve(Resolution),
    /// Moves the kept items with these handles and records to a new shelf.
    Shelve(Vec<u64>, Bytes),
    /// Sets [`State::counts_exactly`](super::State::counts_exactly).
    CountExactly,
    /// Like `Lease`, for one item. A repeat of the id renews and returns the first lease, or has the
    /// outcome `Settled` if that has ended.
    LeaseOnce(u128, Claim, String, Scan),
    /// Like `Settle`. A settlement that repeats its id is not stale.
    SettleOnce(String, Vec<(Settlement, Option<u128>)>),
    /// From here on, ids stay for a time, and an item must equal the one whose id it repeats.
    KeepIds,
    /// Like `Create` followed by `KeepIds`. If the topic is new, it also keeps its items while it
    /// has no consumer group.
    Found {
        declared: Settings,
        checked: Option<Rules>,
    },
    /// Like `Append`, for a machine's outputs.
    ///
    /// Replicas may encode one output differently, so repeats are not compared. The expected end
    /// stops late repeats, so only the count keeps the ids. A full topic would stop the machine, so
    /// if these are the topic's first items, only consumer groups hold items back.
    Outputs(
        #[serde(deserialize_with = "sharing::deserialize")] Bytes,
        Whole,
    ),
    /// Like `Append`, for the named outputs of one of a machine's shards. The batch is stored whole,
    /// and only if it follows that writer's last link. The first one makes the topic the machine's,
    /// unless the topic has other items.
    Feed(
        #[serde(deserialize_with = "sharing::deserialize")] Bytes,
        Span,
    ),
}

/// Asks for all of a batch to be stored, or none of it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Whole {
    pub expected_end: Option<u64>,
}

impl Operation {
    /// Returns whether the operation leaves a state unextended. Stored logs rely on this list.
    pub(super) fn is_basic(&self) -> bool {
        match self {
            Self::Settle(_, all) => !all
                .iter()
                .any(|settlement| matches!(settlement.verdict, Verdict::Fail { .. })),
            Self::Append(..)
            | Self::Cancel(_)
            | Self::Select(..)
            | Self::Lease(..)
            | Self::Advance(..)
            | Self::Hasten(..)
            | Self::Skip(..)
            | Self::Resolve(_)
            | Self::Shelve(..)
            | Self::CountExactly
            | Self::LeaseOnce(..)
            | Self::SettleOnce(..)
            | Self::Outputs(..)
            | Self::Feed(..) => false,
            _ => true,
        }
    }

    pub fn has_delays(&self) -> bool {
        let (Self::Append(drafts, _) | Self::Outputs(drafts, _) | Self::Feed(drafts, _)) = self
        else {
            return false;
        };
        Draft::decode_all(drafts, true).is_ok_and(|all| all.iter().any(|draft| draft.1.is_some()))
    }

    /// Returns the stored size of an atomic batch, or else of the largest item that the operation
    /// publishes.
    pub fn indivisible_bytes(&self) -> Result<u64, Refusal> {
        let drafts = self.drafts()?;
        let sizes = drafts
            .iter()
            .map(|(draft, _)| draft.record(0, 0).size() as u64);
        Ok(
            if matches!(
                self,
                Self::Append(_, Some(_)) | Self::Outputs(..) | Self::Feed(..)
            ) {
                sizes.sum()
            } else {
                sizes.max().unwrap_or(0)
            },
        )
    }

    /// Returns the items that the operation publishes.
    pub(super) fn drafts(&self) -> Result<Vec<(Draft<'_>, Option<Due>)>, Refusal> {
        match self {
            Self::Publish(drafts) => Draft::decode_all(drafts, false),
            Self::Append(drafts, _) | Self::Outputs(drafts, _) | Self::Feed(drafts, _) => {
                Draft::decode_all(drafts, true)
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the encoded items that the operation publishes.
    pub const fn encoded_drafts(&self) -> Option<&Bytes> {
        match self {
            Self::Publish(drafts)
            | Self::Append(drafts, _)
            | Self::Outputs(drafts, _)
            | Self::Feed(drafts, _) => Some(drafts),
            _ => None,
        }
    }

    /// Returns whether [`KeepIds`](Self::KeepIds) must precede the operation.
    pub const fn may_have_ids(&self) -> bool {
        matches!(
            self,
            Self::Publish(_) | Self::Append(..) | Self::LeaseOnce(..) | Self::SettleOnce(..)
        )
    }

    /// Returns whether the operation adds to the topic's files on behalf of a client.
    pub const fn adds_items(&self) -> bool {
        matches!(
            self,
            Self::Publish(_)
                | Self::Append(..)
                | Self::Outputs(..)
                | Self::Feed(..)
                | Self::Resolve(Resolution {
                    records: Some(_),
                    ..
                })
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    Refused(Refusal),
    /// The request may repeat one whose outcome is no longer known. It was not executed again.
    Forgotten,
    /// The batch has a type that the topic lacks, and none of it was stored.
    Undeclared,
    /// The offsets as runs of a first offset and a count, and why the remaining items were refused.
    Published(Vec<(u64, u32)>, Option<Refusal>),
    Claimed {
        token: u64,
        grants: Vec<Grant>,
    },
    /// The indices of the settlements that were stale.
    Settled(Vec<u32>),
    /// The number of items that a repair has changed.
    Count(u32),
    /// The topic does not end where a batch expects, but at this offset.
    Moved(u64),
    /// The consumer group has this other filter.
    OtherFilter(Option<Filter>),
    /// Like `Published`, but the items with these indices differ from the ones whose ids they have.
    /// They were not stored, and the runs have the offsets of those earlier items.
    PublishedExcept(Vec<u32>, Vec<(u64, u32)>, Option<Refusal>),
    /// The batch does not follow its writer's last link, which is this one.
    OtherLink(Link),
}

/// A declared item type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Type {
    pub fingerprint: u32,
    pub name: String,
    pub shape: Bytes,
}

impl Type {
    pub fn of(schema: &Schema) -> Self {
        let Declared {
            fingerprint,
            name,
            shape,
        } = schema.declared();
        Self {
            fingerprint,
            name: name.to_owned(),
            shape: Bytes::copy_from_slice(shape.0),
        }
    }

    pub fn declared(&self) -> Declared<'_> {
        Declared {
            fingerprint: self.fingerprint,
            name: &self.name,
            shape: Raw(&self.shape),
        }
    }
}

/// An item that has no offset yet.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Draft<'a> {
    pub id: Option<u128>,
    pub schema: u32,
    #[serde(borrow)]
    pub key: Raw<'a>,
    pub note: Raw<'a>,
    pub value: Raw<'a>,
}

impl<'a> Draft<'a> {
    pub fn check(key: &[u8], value: &[u8]) -> Result<(), Refusal> {
        if value.len() > MAX_ITEM_BYTES {
            Err(Refusal::TooLarge {
                bytes: value.len() as u64,
                max: MAX_ITEM_BYTES as u64,
            })
        } else if key.len() > MAX_KEY_BYTES {
            Err(Refusal::Invalid(format!(
                "the key has {} bytes, and the limit is {MAX_KEY_BYTES}",
                key.len()
            )))
        } else {
            Ok(())
        }
    }

    pub(super) const fn record(&self, offset: u64, time: u64) -> Record<'a> {
        Record {
            offset,
            time,
            schema: self.schema,
            key: self.key.0,
            note: self.note.0,
            value: self.value.0,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        *out = postcard::to_extend(self, core::mem::take(out))
            .expect("numbers and bytes can be encoded");
    }

    /// Encodes the draft for [`Operation::Append`].
    pub fn encode_due(&self, due: Option<Due>, out: &mut Vec<u8>) {
        *out = postcard::to_extend(&(self, due), core::mem::take(out))
            .expect("numbers and bytes can be encoded");
    }

    pub(super) fn decode_all(
        mut bytes: &'a [u8],
        is_append: bool,
    ) -> Result<Vec<(Self, Option<Due>)>, Refusal> {
        let mut drafts = Vec::new();
        let max_note = MAX_NOTE_BYTES + MAX_HEADER_BYTES * usize::from(is_append);
        while !bytes.is_empty() {
            let draft: Self;
            (draft, bytes) = postcard::take_from_bytes(bytes).map_err(Refusal::invalid)?;
            let mut due = None;
            if is_append {
                (due, bytes) = postcard::take_from_bytes(bytes).map_err(Refusal::invalid)?;
            }
            Self::check(draft.key.0, draft.value.0)?;
            if drafts.len() == MAX_BATCH || draft.note.0.len() > max_note {
                return Err(Refusal::invalid("malformed batch"));
            }
            drafts.push((draft, due));
        }
        Ok(drafts)
    }
}

/// Shortens an id or a key.
pub fn hash(bytes: &[u8]) -> u128 {
    u128::from_le_bytes(
        *blake3::hash(bytes)
            .as_bytes()
            .first_chunk()
            .expect("32 bytes"),
    )
}

pub(super) fn key_hash(key: &[u8]) -> Option<u64> {
    (!key.is_empty()).then(|| hash(key) as u64)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Claim {
    pub group: String,
    pub count: u32,
    pub lease_ms: u64,
    pub max_deliveries: u32,
    pub until_drained: bool,
}

/// The sizes and key hashes of consecutive items: what a stored `Claim` has in place of a [`Scan`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Listing {
    pub at: Place,
    pub items: Vec<(u32, Option<u64>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub at: Place,
    pub size: u32,
    pub deliveries: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settlement {
    pub offset: u64,
    pub token: u64,
    pub verdict: Verdict,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Verdict {
    Ack,
    Extend {
        lease_ms: u64,
    },
    Retry {
        delay_ms: u64,
    },
    /// The worker has not started on the item, so the delivery does not count.
    Release,
    Reject(String),
    /// Like `Retry`, with the worker's error.
    Fail {
        delay_ms: u64,
        error: String,
    },
}
