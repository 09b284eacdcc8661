//! [`Charter`]: what defines a group, and where to find it.

use {
    crate::{
        keys::ReceiptKey,
        limits::CHECKPOINT_BLOCKS,
        roster::{InvalidValidators, Roster, Validators},
    },
    core::{fmt, str::FromStr},
    mosaik::{Digest, GroupId, PeerId, UniqueId},
    mosaik_toolkit::files,
    serde::{Deserialize, Serialize},
    std::{path::Path, sync::Arc},
};

/// A group's name, founding validators and state machine. Every validator, observer and client needs
/// these, because their hash is the group's id.
///
/// The charter of a running [`Group`](crate::Group::charter) or [`Client`](crate::Client::charter)
/// also has the group's key and its current validators, which do not change the id. As text, a
/// charter is JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charter {
    name: Arc<str>,
    founders: Validators,
    signature: UniqueId,
    checkpoint_blocks: u64,
    id: GroupId,
    key: Option<ReceiptKey>,
    roster: Roster,
}

/// Why a text or a file is not a [`Charter`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCharter(String);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    name: String,
    signature: String,
    founders: Validators,
    #[serde(skip_serializing_if = "Option::is_none")]
    checkpoint_blocks: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<Current>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Current {
    key: String,
    epoch: u64,
    validators: Validators,
}

impl Charter {
    /// Returns the charter of a group whose state machine has this
    /// [`signature`](mosaik::groups::StateMachine::signature). The order of the founders does not
    /// matter.
    pub fn new(
        name: &str,
        founders: impl IntoIterator<Item = PeerId>,
        signature: UniqueId,
    ) -> Result<Self, InvalidValidators> {
        Ok(Self::of(name, Validators::new(founders)?, signature))
    }

    fn of(name: &str, founders: Validators, signature: UniqueId) -> Self {
        let unnamed = Self {
            name: name.into(),
            roster: Roster {
                epoch: 0,
                validators: founders.clone(),
            },
            founders,
            signature,
            checkpoint_blocks: 0,
            id: Digest::zero(),
            key: None,
        };
        unnamed.with_checkpoint_blocks(CHECKPOINT_BLOCKS)
    }

    /// Reads a file with the charter's text.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, InvalidCharter> {
        let path = path.as_ref();
        let failed = |why: &dyn fmt::Display| InvalidCharter(format!("{}: {why}", path.display()));
        let text = files::read(path, 1).map_err(|error| failed(&error))?;
        text.parse().map_err(|error| failed(&error))
    }

    /// Lets tests and the demo reach a checkpoint quickly.
    #[doc(hidden)]
    #[must_use]
    pub fn with_checkpoint_blocks(mut self, blocks: u64) -> Self {
        self.checkpoint_blocks = blocks.max(1);
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"mosaik-bft/charter");
        hasher.update(Digest::hash(self.name.as_bytes()).as_bytes());
        hasher.update(self.signature.as_bytes());
        hasher.update(&self.checkpoint_blocks.to_be_bytes());
        for founder in self.founders.iter() {
            hasher.update(founder.as_bytes());
        }
        self.id = Digest::from_hasher(&hasher);
        self
    }

    /// Returns this charter with the group's key, and with `roster` unless that is older.
    pub(crate) fn updated(&self, key: &ReceiptKey, roster: &Roster) -> Self {
        let mut updated = self.clone();
        updated.key = Some(*key);
        if roster.epoch > self.roster.epoch {
            updated.roster = roster.clone();
        }
        updated
    }

    /// Returns the group's id.
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the group's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the signature of the group's state machine.
    pub const fn signature(&self) -> UniqueId {
        self.signature
    }

    /// Returns the group's key, if the charter was taken from the running group.
    pub const fn key(&self) -> Option<ReceiptKey> {
        self.key
    }

    /// Returns the latest validators that the charter knows, sorted by id.
    pub fn validators(&self) -> &[PeerId] {
        &self.roster.validators
    }

    /// Returns f, the number of faulty validators that those validators tolerate.
    pub fn max_faulty(&self) -> usize {
        self.roster.validators.max_faulty()
    }

    pub(crate) const fn founders(&self) -> &Validators {
        &self.founders
    }

    pub(crate) const fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(crate) const fn checkpoint_blocks(&self) -> u64 {
        self.checkpoint_blocks
    }
}

impl FromStr for Charter {
    type Err = InvalidCharter;

    fn from_str(text: &str) -> Result<Self, InvalidCharter> {
        let malformed =
            |why: &dyn fmt::Display| InvalidCharter(format!("malformed charter: {why}"));
        let text = serde_json::from_str::<Text>(text);
        let text = text.map_err(|error| malformed(&error))?;
        let signature = Digest::from_hex(&text.signature)
            .ok_or_else(|| malformed(&"the signature must have 64 hexadecimal digits"))?;
        let charter = Self::of(&text.name, text.founders, signature)
            .with_checkpoint_blocks(text.checkpoint_blocks.unwrap_or(CHECKPOINT_BLOCKS));
        let Some(current) = text.current else {
            return Ok(charter);
        };
        let key = current.key.parse().map_err(|error| malformed(&error))?;
        let (epoch, validators) = (current.epoch, current.validators);
        if epoch == 0 && validators != charter.founders {
            return Err(malformed(&"the validators of epoch 0 must be the founders"));
        }
        Ok(charter.updated(&key, &Roster { epoch, validators }))
    }
}

impl fmt::Display for Charter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = Text {
            name: self.name.to_string(),
            signature: hex::encode(self.signature.as_bytes()),
            founders: self.founders.clone(),
            checkpoint_blocks: Some(self.checkpoint_blocks).filter(|it| *it != CHECKPOINT_BLOCKS),
            current: self.key.map(|key| Current {
                key: key.to_string(),
                epoch: self.roster.epoch,
                validators: self.roster.validators.clone(),
            }),
        };
        f.write_str(&serde_json::to_string_pretty(&text).or(Err(fmt::Error))?)
    }
}
