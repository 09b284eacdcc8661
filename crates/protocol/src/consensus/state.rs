//! What outlives a member's process: its hard state, and what a snapshot must carry besides the
//! state machine's own data.

use {
    super::{
        ancestry::Ancestry,
        ids::{Index, Lineage, LogIndex, Member, PeerKey, Position, Term},
        membership::Membership,
        profile::{Volatile, get_volatile, put_volatile},
        window::Window,
        wire::{Reader, WireError, put_member, put_option_member, put_position, put_varint},
    },
    bytes::{BufMut, Bytes, BytesMut},
    mosaik_primitives::time::UnixMillis,
};

/// Versions of hard states: the second adds a place, the third a [`History`].
const HARD_STATE_VERSIONS: [u8; 3] = [1, 2, 3];
const SNAPSHOT_VERSION: u8 = 1;

/// What a member must not forget, besides its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The member this node is; a node that finds no hard state becomes a new one.
    pub member: Member,
    /// The lineage it belongs to; [`Lineage::NONE`] while it belongs to none. A log that is
    /// found next to no lineage is left over and not used.
    pub lineage: Lineage,
    /// The latest term it has seen in that lineage.
    pub term: Term,
    /// Whom it voted for in that term.
    pub vote: Option<Member>,
    /// How often it started; makes operation ids of different runs differ.
    pub starts: u64,
    /// An index up to which the log was known to be committed, and was stored before this. May lag.
    pub commit: LogIndex,
    /// The entry with which this lineage began here, when this member went on from the log of
    /// another one, and which that was. The entry is written right after the hard state; a member
    /// that finds this without it writes it again.
    pub continued: Option<(LogIndex, Lineage)>,
    /// The place of the store in which this was written, see [`super::Restored::place`]. 0 where it
    /// was written before there were places, or where nobody can tell.
    pub place: u64,
    /// What decides whether this member may continue the group without the other voters.
    pub history: History,
}

/// The part of the hard state that continuations depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The ancestry of the member's lineage.
    pub ancestry: Ancestry,
    /// The voters that are known to keep their state in memory.
    pub volatile: Vec<Volatile>,
    /// The other voter, while this member is the tie-breaker of two.
    pub outvotes: Option<Member>,
    /// [`super::Restored::backup`] as of the latest start.
    pub backup: u64,
    /// When the member started from a backup, if it has not followed or led since; otherwise 0.
    pub restored_at: u64,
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
        })
    }
}

impl HardState {
    /// The bytes to store.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(160);
        // The oldest version that can hold the state, so that earlier releases read it if they can.
        let has_history = self.history != History::default();
        let version = if has_history {
            2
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
            member: Member::new(PeerKey(reader.array()?), reader.u64_le()?),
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
                return Err(WireError::Invalid("a store in no place names none"));
            }
        }
        if version == HARD_STATE_VERSIONS[2] {
            state.place = reader.u64_le()?;
            state.history = History::decode(&mut reader)?;
        }
        reader.finish()?;
        Ok(state)
    }
}

/// What a snapshot carries besides the state machine's data: everything the core would know had
/// it read the log up to there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry the snapshot covers.
    pub last: Position,
    /// Commands applied up to there.
    pub commands: Index,
    /// Committed time of the latest command.
    pub time: UnixMillis,
    /// The membership in force there.
    pub membership: Membership,
    /// Operations known to be applied.
    pub window: Window,
}

impl SnapshotMeta {
    /// The bytes to store and to send.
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
        let mut reader = Reader::new(bytes);
        match reader.u8()? {
            SNAPSHOT_VERSION => {}
            version => return Err(WireError::UnknownVersion(version)),
        }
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
