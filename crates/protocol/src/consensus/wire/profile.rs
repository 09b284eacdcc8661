//! [`Profile`]: what a member reports about its storage and history in its hello message. Members
//! use it to decide whether a group that lost its majority can continue.

use {
    crate::consensus::{
        ancestry::Ancestry,
        config::limits,
        ids::{Index, LogIndex, Member, Position},
        wire::{Reader, WireError, put_bool, put_member, put_members, put_position, put_varint},
    },
    bytes::BytesMut,
    core::num::NonZeroU64,
};

/// A random id, chosen by the driver, for the process of a member that keeps its state in memory.
pub type ProcessId = NonZeroU64;

/// A voter whose state does not outlive its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volatile {
    /// The voter.
    pub member: Member,
    /// Whether the voter's process has ended.
    pub fate: Fate,
}

/// Whether the process of a [`Volatile`] voter has ended. If members report different
/// values for a voter, the greatest by `Ord` wins, so `Ended` overrides `Open`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// The voter may still be running in the given process.
    Open(ProcessId),
    /// The voter's process is known to have ended. If it was the only voter and announced its exit,
    /// the value is its last log position. Otherwise the value is [`Position::ZERO`].
    Ended(Position),
}

/// The sender's storage and history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// The sender's process, if it keeps its state in memory.
    pub process: Option<ProcessId>,
    /// Whether the sender has write permission. The receiver's driver clears this flag for
    /// read-only senders; see [`Message::distrust`](crate::consensus::Message::distrust).
    pub trusted: bool,
    /// Whether the sender has no leader and reaches too few voters to get one.
    pub cut_off: bool,
    /// Whether the sender has started from a backup and has not followed a leader since.
    pub restored: bool,
    /// The sender's commit index.
    pub commit: LogIndex,
    /// The number of commands in the sender's log, committed or not.
    pub commands: Index,
    /// The number of commands that have been compacted out of the sender's log.
    pub compacted: Index,
    /// The earlier lineages (Raft histories of the group) from which the sender's lineage descends.
    pub ancestry: Ancestry,
    /// The voters that the sender knows to keep their state in memory.
    pub volatile: Vec<Volatile>,
    /// The members whose disk the sender has taken over. Empty unless the group is guarded.
    pub former: Vec<Member>,
}

impl Profile {
    pub(crate) fn encode(&self, buf: &mut BytesMut) {
        put_varint(buf, self.process.map_or(0, ProcessId::get));
        for flag in [self.trusted, self.cut_off, self.restored] {
            put_bool(buf, flag);
        }
        for number in [self.commit.0, self.commands.0, self.compacted.0] {
            put_varint(buf, number);
        }
        self.ancestry.encode(buf);
        put_volatile(buf, &self.volatile);
        if !self.former.is_empty() {
            put_members(buf, &self.former);
        }
    }

    pub(crate) fn decode(reader: &mut Reader, has_former: bool) -> Result<Self, WireError> {
        Ok(Self {
            process: ProcessId::new(reader.varint()?),
            trusted: reader.bool()?,
            cut_off: reader.bool()?,
            restored: reader.bool()?,
            commit: LogIndex(reader.varint()?),
            commands: Index(reader.varint()?),
            compacted: Index(reader.varint()?),
            ancestry: Ancestry::decode(reader)?,
            volatile: get_volatile(reader)?,
            former: if has_former {
                get_former(reader)?
            } else {
                Vec::new()
            },
        })
    }
}

pub(crate) fn get_former(reader: &mut Reader) -> Result<Vec<Member>, WireError> {
    let former = reader.members("former identities", limits::FORMER)?;
    if former.is_empty() {
        return Err(WireError::Invalid("the list of former identities is empty"));
    }
    Ok(former)
}

pub(crate) fn put_volatile(buf: &mut BytesMut, voters: &[Volatile]) {
    put_varint(buf, voters.len() as u64);
    for voter in voters {
        put_member(buf, &voter.member);
        match voter.fate {
            Fate::Open(process) => put_varint(buf, process.get()),
            Fate::Ended(last) => {
                put_varint(buf, 0);
                put_position(buf, last);
            }
        }
    }
}

pub(crate) fn get_volatile(reader: &mut Reader) -> Result<Vec<Volatile>, WireError> {
    let count = reader.count("volatile voters", limits::VOLATILE, 41)?;
    let voters = (0..count).map(|_| {
        let member = reader.member()?;
        let fate = match ProcessId::new(reader.varint()?) {
            Some(process) => Fate::Open(process),
            None => Fate::Ended(reader.position()?),
        };
        Ok(Volatile { member, fate })
    });
    voters.collect()
}
