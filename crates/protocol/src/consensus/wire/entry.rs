//! Log entries and their encoding.
//!
//! The leader encodes an entry's body once, and those bytes are sent and stored unchanged. The
//! layout is version, kind, payload. Commands are length-prefixed, so decoding need not copy them.

use {
    crate::consensus::{
        config::limits,
        ids::{GroupKeyId, Lineage, LogIndex, Member, OpRun, Origin, Position, Term},
        membership::Membership,
        wire::{Reader, WireError, check_limit, put_bytes, put_member, put_varint, varint_len},
    },
    bytes::{BufMut, Bytes, BytesMut},
    mosaik_primitives::time::UnixMillis,
};

/// The only entry format version that is written and read.
pub const ENTRY_VERSION: u8 = 1;

/// A log entry as it is stored and sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's index in the log.
    pub index: LogIndex,
    /// Term of the leader that wrote it.
    pub term: Term,
    /// An encoded [`EntryBody`].
    pub body: Bytes,
}

impl Entry {
    /// Returns the entry's term and index.
    pub const fn position(&self) -> Position {
        Position::new(self.term, self.index)
    }

    /// Decodes the body.
    pub fn decode(&self) -> Result<EntryBody, WireError> {
        EntryBody::decode(self.body.clone())
    }
}

/// The decoded content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EntryBody {
    /// The empty entry that starts a leader's term.
    Noop,
    /// Commands for the state machine.
    Commands(Commands),
    /// A new membership, which takes effect as soon as it is appended.
    Membership(Membership),
    /// The first entry of a lineage, naming its founder and initial members.
    Genesis(Genesis),
    /// The last entry of a lineage: nothing is committed after it.
    Seal(Seal),
    /// Starts a new lineage with one surviving voter, after the majority was permanently lost.
    Recovery(Recovery),
}

/// Consecutive commands, in the order in which they are applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commands {
    /// When the leader wrote the entry, by its clock; never less than in an earlier entry.
    pub time: UnixMillis,
    /// The commands' operation ids, as ranges of consecutive ids. There is one id per command.
    pub runs: Vec<OpRun>,
    /// The number of commands.
    pub count: u32,
    /// Whether the proposer verified that each command can be decoded. Not set in entries from
    /// `07a21ce`, which did not check this.
    pub is_read_back: bool,
    framed: Bytes,
}

/// The first entry of a lineage (one history of a group), written when the group is founded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    /// The group.
    pub group: GroupKeyId,
    /// The member that proposed starting the group. It is the leader of term 1.
    pub founder: Member,
    /// Makes the lineage id unique if the same founder tries to start the group more than once.
    pub nonce: u64,
    /// The initial members.
    pub membership: Membership,
}

/// The last entry of a lineage (one history of a group), written when it loses a merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The lineage that this entry ends. It has no effect on a later lineage that inherits the log.
    pub lineage: Lineage,
    /// The lineage that won the merge.
    pub winner: Lineage,
}

/// Starts a new lineage in which one survivor continues the old lineage's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The lineage whose majority was lost.
    pub parent: Lineage,
    /// The new lineage.
    pub lineage: Lineage,
    /// The new lineage's only initial voter.
    pub survivor: Member,
}

/// Like [`COMMANDS`], but the proposer checked that each command decodes.
const READ_BACK_COMMANDS: u8 = 16;
const NOOP: u8 = 0;
const COMMANDS: u8 = 1;
const MEMBERSHIP: u8 = 2;
const GENESIS: u8 = 3;
const SEAL: u8 = 4;
const RECOVERY: u8 = 5;
const REPLACEMENT: u8 = 6;

impl Commands {
    /// Returns the commands, in order; each shares the entry's memory.
    pub fn iter(&self) -> impl Iterator<Item = Bytes> + use<> {
        let mut reader = Reader::new(self.framed.clone());
        (0..self.count).map(move |_| {
            reader
                .bytes("command", limits::ENTRY_BYTES)
                .expect("frames were checked when decoded")
        })
    }

    /// Returns the operation id of each command, in order.
    pub fn ops(&self) -> impl Iterator<Item = (Origin, u64)> {
        self.runs
            .iter()
            .flat_map(|run| (0..u64::from(run.count)).map(move |at| (run.origin, run.first + at)))
    }

    fn decode(reader: &mut Reader, is_read_back: bool) -> Result<Self, WireError> {
        let time = UnixMillis(reader.varint()?);
        let runs = get_runs(reader)?;
        let count = reader.count("commands", limits::ENTRY_COMMANDS, 1)?;
        if runs.iter().map(|run| run.count as usize).sum::<usize>() != count {
            return Err(WireError::Invalid("operation ids do not match commands"));
        }
        let framed = core::mem::replace(reader, Reader::new(Bytes::new())).into_rest();
        let mut frames = Reader::new(framed.clone());
        for _ in 0..count {
            frames.skip_bytes("command", limits::ENTRY_BYTES)?;
        }
        frames.finish()?;
        Ok(Self {
            time,
            runs,
            count: count as u32,
            is_read_back,
            framed,
        })
    }
}

/// Like [`encode_commands`], but marks them as known to decode ([`Commands::is_read_back`]).
///
/// Panics under the same conditions as [`encode_commands`].
pub fn encode_read_back_commands<'c>(
    time: UnixMillis,
    runs: &[OpRun],
    commands: impl Iterator<Item = &'c Bytes> + Clone,
) -> Bytes {
    let mut body = BytesMut::from(encode_commands(time, runs, commands));
    body[1] = READ_BACK_COMMANDS;
    body.freeze()
}

/// Encodes an entry body that holds `commands` with the operation ids in `runs`.
///
/// Panics if the numbers of ids and commands differ or exceed [`limits::ENTRY_COMMANDS`].
pub fn encode_commands<'c>(
    time: UnixMillis,
    runs: &[OpRun],
    commands: impl Iterator<Item = &'c Bytes> + Clone,
) -> Bytes {
    let (mut count, mut bytes) = (0, 0);
    for command in commands.clone() {
        count += 1;
        bytes += varint_len(command.len() as u64) + command.len();
    }
    assert!(
        count <= limits::ENTRY_COMMANDS,
        "an entry holds too many commands"
    );
    assert_eq!(
        runs.iter().map(|run| run.count as usize).sum::<usize>(),
        count
    );
    let mut buf = BytesMut::with_capacity(32 + runs.len() * 56 + bytes);
    buf.put_u8(ENTRY_VERSION);
    buf.put_u8(COMMANDS);
    put_varint(&mut buf, time.0);
    put_runs(&mut buf, runs);
    put_varint(&mut buf, count as u64);
    for command in commands {
        put_bytes(&mut buf, command);
    }
    buf.freeze()
}

pub(crate) fn put_runs(buf: &mut BytesMut, runs: &[OpRun]) {
    put_varint(buf, runs.len() as u64);
    for run in runs {
        put_origin(buf, &run.origin);
        put_varint(buf, run.first);
        put_varint(buf, u64::from(run.count));
    }
}

pub(crate) fn get_runs(reader: &mut Reader) -> Result<Vec<OpRun>, WireError> {
    let count = reader.count("runs", limits::ENTRY_RUNS, 43)?;
    (0..count)
        .map(|_| {
            let origin = get_origin(reader)?;
            let first = reader.varint()?;
            let count = reader.varint()?;
            if count == 0 || count > limits::ENTRY_COMMANDS as u64 {
                return Err(WireError::Invalid(
                    "a run of operations has an impossible length",
                ));
            }
            if first == 0 || first.checked_add(count).is_none() {
                return Err(WireError::Invalid(
                    "operation ids start at 1 and do not wrap",
                ));
            }
            Ok(OpRun {
                origin,
                first,
                count: count as u32,
            })
        })
        .collect()
}

pub(crate) fn put_origin(buf: &mut BytesMut, origin: &Origin) {
    match origin {
        Origin::Member(member) => {
            buf.put_u8(0);
            put_member(buf, member);
        }
    }
}

pub(crate) fn get_origin(reader: &mut Reader) -> Result<Origin, WireError> {
    match reader.u8()? {
        0 => Ok(Origin::Member(reader.member()?)),
        tag => Err(WireError::UnknownTag {
            what: "origin",
            tag,
        }),
    }
}

impl EntryBody {
    /// Encodes this body.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::new();
        buf.put_u8(ENTRY_VERSION);
        match self {
            Self::Noop => buf.put_u8(NOOP),
            Self::Commands(commands) => {
                buf.put_u8(if commands.is_read_back {
                    READ_BACK_COMMANDS
                } else {
                    COMMANDS
                });
                put_varint(&mut buf, commands.time.0);
                put_runs(&mut buf, &commands.runs);
                put_varint(&mut buf, u64::from(commands.count));
                buf.extend_from_slice(&commands.framed);
            }
            Self::Membership(membership) if membership.replacement().is_some() => {
                buf.put_u8(REPLACEMENT);
                membership.encode_replacement(&mut buf);
            }
            Self::Membership(membership) => {
                buf.put_u8(MEMBERSHIP);
                membership.encode(&mut buf);
            }
            Self::Genesis(genesis) => {
                buf.put_u8(GENESIS);
                buf.extend_from_slice(&genesis.group.0);
                put_member(&mut buf, &genesis.founder);
                buf.put_u64_le(genesis.nonce);
                genesis.membership.encode(&mut buf);
            }
            Self::Seal(seal) => {
                buf.put_u8(SEAL);
                buf.extend_from_slice(&seal.lineage.0);
                buf.extend_from_slice(&seal.winner.0);
            }
            Self::Recovery(recovery) => {
                buf.put_u8(RECOVERY);
                buf.extend_from_slice(&recovery.parent.0);
                buf.extend_from_slice(&recovery.lineage.0);
                put_member(&mut buf, &recovery.survivor);
            }
        }
        buf.freeze()
    }

    /// Reads what [`EntryBody::encode`] or [`encode_commands`] wrote. Commands share the memory
    /// of `bytes`.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        check_limit("entry", bytes.len() as u64, limits::ENTRY_BYTES)?;
        let mut reader = Reader::versioned(bytes, ENTRY_VERSION)?;
        let body = match reader.u8()? {
            NOOP => Self::Noop,
            kind @ (COMMANDS | READ_BACK_COMMANDS) => {
                Self::Commands(Commands::decode(&mut reader, kind == READ_BACK_COMMANDS)?)
            }
            MEMBERSHIP => Self::Membership(Membership::decode(&mut reader)?),
            REPLACEMENT => Self::Membership(Membership::decode_replacement(&mut reader)?),
            GENESIS => Self::Genesis(Genesis {
                group: GroupKeyId(reader.array()?),
                founder: reader.member()?,
                nonce: reader.u64_le()?,
                membership: Membership::decode(&mut reader)?,
            }),
            SEAL => Self::Seal(Seal {
                lineage: Lineage(reader.array()?),
                winner: Lineage(reader.array()?),
            }),
            RECOVERY => Self::Recovery(Recovery {
                parent: Lineage(reader.array()?),
                lineage: Lineage(reader.array()?),
                survivor: reader.member()?,
            }),
            tag => return Err(WireError::UnknownTag { what: "entry", tag }),
        };
        reader.finish()?;
        Ok(body)
    }
}

impl Genesis {
    /// Returns the lineage that this genesis starts, which is a hash of its encoding.
    pub fn lineage(&self) -> Lineage {
        let bytes = EntryBody::Genesis(self.clone()).encode();
        let parts = [b"mosaik consensus lineage".as_slice(), bytes.as_ref()];
        Lineage(*mosaik_primitives::Digest::from_parts(&parts).as_bytes())
    }
}
