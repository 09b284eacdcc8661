//! Persistent state: a member's hard state and the metadata of snapshots.

use {
    super::{
        ancestry::Ancestry,
        ids::{Index, Lineage, LogIndex, Member, Position, Term},
        membership::Membership,
        profile::{Volatile, get_former, get_volatile, put_volatile},
        window::Window,
        wire::{
            Reader, WireError, put_member, put_members, put_option_member, put_position, put_varint,
        },
    },
    bytes::{BufMut, Bytes, BytesMut},
    mosaik_primitives::time::UnixMillis,
};

/// Hard state format versions. Version 2 adds `place`, version 3 adds [`History`], and version 4,
/// which only guarded members write, adds [`History::former`].
const HARD_STATE_VERSIONS: [u8; 4] = [1, 2, 3, 4];
const SNAPSHOT_VERSION: u8 = 1;

/// The state that a member must persist besides its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// This member's identity. A node that has lost this state returns under a new incarnation.
    pub member: Member,
    /// The member's lineage. If it is [`Lineage::NONE`], any stored log is stale and is discarded.
    pub lineage: Lineage,
    /// The latest term seen in the lineage.
    pub term: Term,
    /// The candidate that this member voted for in `term`.
    pub vote: Option<Member>,
    /// How many times this member has started. Keeps operation ids unique across restarts.
    pub starts: u64,
    /// A lower bound on the commit index. The entries up to it were persisted before this state.
    pub commit: LogIndex,
    /// Set if this member started its lineage by continuing the group without a quorum. Holds
    /// the index of the `Recovery` log entry and the previous lineage. That entry is written
    /// after the hard state, so a crash can lose it; it is then recreated from this field.
    pub continued: Option<(LogIndex, Lineage)>,
    /// A fingerprint of the store's location when this state was written, to detect a copied store;
    /// see [`super::Restored::place`]. It is 0 if unknown, as in format version 1.
    pub place: u64,
    /// The facts that decide whether this member may continue without the other voters.
    pub history: History,
}

/// The part of the hard state that decides whether a member may continue after losing its quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The earlier lineages from which the member's lineage descends.
    pub ancestry: Ancestry,
    /// The voters that are known to keep their state in memory.
    pub volatile: Vec<Volatile>,
    /// Set if the group has two voters and this member is the tie-breaker, which may continue
    /// alone when the other voter is unreachable. Holds that other voter.
    pub outvotes: Option<Member>,
    /// Identifies the backup or restore that created the store, or 0 if none did. This is the value
    /// of [`super::Restored::backup`] at the member's latest start.
    pub backup: u64,
    /// The time at which the member started from a backup. It is 0 if the member did not start
    /// from a backup, and is reset to 0 once the member follows a leader or becomes one.
    pub restored_at: u64,
    /// The members that wrote this store in its current lineage under other node keys, oldest
    /// first. Empty unless the member is guarded.
    pub former: Vec<Member>,
}

impl History {
    fn encode(&self, buf: &mut BytesMut) {
        self.ancestry.encode(buf);
        put_volatile(buf, &self.volatile);
        put_option_member(buf, self.outvotes.as_ref());
        put_varint(buf, self.backup);
        put_varint(buf, self.restored_at);
    }

    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            ancestry: Ancestry::decode(reader)?,
            volatile: get_volatile(reader)?,
            outvotes: reader.option_member()?,
            backup: reader.varint()?,
            restored_at: reader.varint()?,
            former: Vec::new(),
        })
    }
}

impl HardState {
    /// Encodes the hard state for storage.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(160);
        // The version says which of the optional parts follow.
        let has_history = self.history != History::default();
        let has_former = !self.history.former.is_empty();
        let version = if has_history {
            2 + usize::from(has_former)
        } else {
            usize::from(self.place != 0)
        };
        buf.put_u8(HARD_STATE_VERSIONS[version]);
        put_member(&mut buf, &self.member);
        buf.extend_from_slice(&self.lineage.0);
        put_varint(&mut buf, self.term.0);
        put_option_member(&mut buf, self.vote.as_ref());
        put_varint(&mut buf, self.starts);
        put_varint(&mut buf, self.commit.0);
        let (index, parent) = self.continued.unwrap_or_default();
        put_varint(&mut buf, index.0);
        if !index.is_zero() {
            buf.extend_from_slice(&parent.0);
        }
        if version > 0 {
            buf.put_u64_le(self.place);
        }
        if has_history {
            self.history.encode(&mut buf);
        }
        if has_former {
            put_members(&mut buf, &self.history.former);
        }
        buf.freeze()
    }

    /// Reads what [`HardState::encode`] wrote.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if !HARD_STATE_VERSIONS.contains(&version) {
            return Err(WireError::UnknownVersion(version));
        }
        let mut state = Self {
            member: reader.member()?,
            lineage: Lineage(reader.array()?),
            term: Term(reader.varint()?),
            vote: reader.option_member()?,
            starts: reader.varint()?,
            commit: LogIndex(reader.varint()?),
            continued: None,
            place: 0,
            history: History::default(),
        };
        let index = LogIndex(reader.varint()?);
        if !index.is_zero() {
            state.continued = Some((index, Lineage(reader.array()?)));
        }
        if version == HARD_STATE_VERSIONS[1] {
            state.place = reader.u64_le()?;
            if state.place == 0 {
                return Err(WireError::Invalid(
                    "version 2 hard state has no store location",
                ));
            }
        }
        if version >= HARD_STATE_VERSIONS[2] {
            state.place = reader.u64_le()?;
            state.history = History::decode(&mut reader)?;
        }
        if version == HARD_STATE_VERSIONS[3] {
            state.history.former = get_former(&mut reader)?;
        }
        reader.finish()?;
        Ok(state)
    }
}

/// The metadata of a snapshot: the core's state derived from the entries that the snapshot covers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry the snapshot covers.
    pub last: Position,
    /// The number of commands that the snapshot covers.
    pub commands: Index,
    /// The timestamp of the last command that the snapshot covers, by the clock of the leader
    /// that appended the command.
    pub time: UnixMillis,
    /// The membership as of the last entry that the snapshot covers.
    pub membership: Membership,
    /// The operations that the snapshot includes, recorded so that retries are not applied twice.
    pub window: Window,
}

impl SnapshotMeta {
    /// Encodes the metadata for storage or transmission.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::new();
        buf.put_u8(SNAPSHOT_VERSION);
        put_position(&mut buf, self.last);
        put_varint(&mut buf, self.commands.0);
        put_varint(&mut buf, self.time.0);
        self.membership.encode(&mut buf);
        self.window.encode(&mut buf);
        buf.freeze()
    }

    /// Reads what [`SnapshotMeta::encode`] wrote.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::versioned(bytes, SNAPSHOT_VERSION)?;
        let meta = Self {
            last: reader.position()?,
            commands: Index(reader.varint()?),
            time: UnixMillis(reader.varint()?),
            membership: Membership::decode(&mut reader)?,
            window: Window::decode(&mut reader)?,
        };
        reader.finish()?;
        Ok(meta)
    }
}
