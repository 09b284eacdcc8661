//! The wire format of [`Message`], version 2. Decoding enforces limits and copies no payloads.

use {
    super::field::{
        AtMost, Blob, Codec, Commands, Entries, Fixed, Members, Plain, ZeroUnless, codec, fields,
        variants,
    },
    crate::consensus::{
        config::limits,
        ids::{Lineage, Term},
        membership::Preference,
        message::{Body, Forward, ForwardAnswer, Hello, Message, Resubmit, Strength, Verdict},
        profile::Profile,
        wire::{Reader, WireError, check_limit, put_member, put_varint},
    },
    bytes::{BufMut, Bytes, BytesMut},
};

/// The only message format version that is written and read.
pub const MESSAGE_VERSION: u8 = 2;

impl Message {
    /// Encodes this message.
    pub fn encode(&self) -> Bytes {
        self.to_buffer().freeze()
    }

    /// Returns the bytes of [`Message::encode`] in two parts. If the message appends entries, the
    /// second part is the last one's body, which is not copied.
    #[doc(hidden)]
    pub fn into_parts(mut self) -> [Bytes; 2] {
        let last = match &mut self.body {
            Body::Append { entries, .. } => entries.last_mut(),
            _ => None,
        };
        let Some(body) = last.map(|entry| core::mem::take(&mut entry.body)) else {
            return [self.encode(), Bytes::new()];
        };
        // The encoding now ends with the length of an empty body.
        let mut head = self.to_buffer();
        head.truncate(head.len() - 1);
        put_varint(&mut head, body.len() as u64);
        [head.freeze(), body]
    }

    fn to_buffer(&self) -> BytesMut {
        let mut buf = BytesMut::with_capacity(192);
        buf.put_u8(MESSAGE_VERSION);
        buf.extend_from_slice(&self.lineage.0);
        put_member(&mut buf, &self.from);
        put_member(&mut buf, &self.to);
        put_varint(&mut buf, self.term.0);
        Plain.put(&mut buf, &self.body);
        buf
    }

    /// Reads what [`Message::encode`] wrote, at most [`limits::MESSAGE_BYTES`]. Entries and
    /// commands share the memory of `bytes`.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        check_limit("message", bytes.len() as u64, limits::MESSAGE_BYTES)?;
        let mut reader = Reader::versioned(bytes, MESSAGE_VERSION)?;
        let message = Self {
            lineage: Lineage(reader.array()?),
            from: reader.member()?,
            to: reader.member()?,
            term: Term(reader.varint()?),
            body: Plain.get(&mut reader)?,
        };
        reader.finish()?;
        Ok(message)
    }
}

impl WireError {
    /// Returns whether [`Message::decode`] has met a kind of message that a later release may have
    /// added. The receiver ignores such a message.
    pub fn is_unknown_message(&self) -> bool {
        matches!(self, Self::UnknownTag { what: BODY, .. })
    }
}

const BODY: &str = "message";

variants! { Body, BODY:
    0 => Hello(hello),
    1 => Genesis(entry: Blob("genesis")),
    2 => GenesisAnswer { granted },
    3 => Join { member, preference },
    4 => Leave { member },
    5 => Removed,
    6 => PreVote { last },
    7 => PreVoteAnswer { granted, term },
    8 => Vote { transfer, last },
    9 => VoteAnswer { granted },
    10 => Append { prev, commit, entries: Entries::after(prev) },
    11 => AppendAck { matched },
    12 => AppendReject { prev, hint },
    13 => Heartbeat { quiesce, commit, round, strength },
    14 => HeartbeatAck { quiesced, round, matched, stored, end },
    15 => Snapshot(meta),
    16 => Forward(forward),
    17 => ForwardAnswer(answer),
    18 => ReadIndex { seq },
    19 => ReadIndexAnswer [known = index.is_some()] { seq, index: ZeroUnless(known) },
    20 => TimeoutNow,
    21 => Ping,
    22 => Pong,
    23 => Resubmit(resubmit),
    24 => ResubmitAnswer { leading, lineage, leader, upto, taken, committed },
    25 => Foreign { member, lineage, hello },
    26 => Forgot { had },
    27 => Outlived { surely, incarnation: Fixed },
    28 => Farewell { last },
    29 => CopyRequest { after },
    30 => Copy { prev, commit, entries: Entries::after(prev) },
    31 => CopySnapshot(meta),
}

variants! { Preference, "preference":
    0 => Normal,
    1 => Reluctant { factor: AtMost("factor", u32::MAX) },
    2 => Observer,
}

variants! { Verdict, "verdict":
    0 => At(index),
    1 => Missing { last },
    2 => Skipped,
    3 => Forgotten,
    4 => Busy,
    5 => NotLeader { leader },
}

const VOTERS: AtMost = AtMost("voters", limits::MEMBERS as u32);

fields! { Plain => Strength { spare: VOTERS, whole, open } }
fields! { Plain => Forward { after, first, commands: Commands } }
fields! { Plain => ForwardAnswer { first, count: AtMost("commands", limits::ENTRY_COMMANDS as u32), verdict } }
fields! { Plain => Resubmit { upto, runs, commands: Commands } }

/// A [`Hello`] up to its flags.
struct HelloStart;

fields! { HelloStart => Hello {
    group, age_ms, preference, formed, leader, committed, voters: VOTERS, last, continues, sealed,
    sees: Members("fresh members", limits::FRESH_MEMBERS)
} ..Hello::default() }

impl Codec<Box<Hello>> for Plain {
    fn put(self, buf: &mut BytesMut, hello: &Box<Hello>) {
        HelloStart.put(buf, hello);
        // Bit 0 is `answer`. Bit 1 says that the profile ends with former identities, which only
        // guarded members have.
        let has_former = !hello.profile.former.is_empty();
        buf.put_u8(u8::from(hello.answer) | u8::from(has_former) << 1);
        hello.profile.encode(buf);
    }

    fn get(self, reader: &mut Reader) -> Result<Box<Hello>, WireError> {
        let mut hello = HelloStart.get(reader)?;
        let tag = reader.u8()?;
        if tag > 3 {
            return Err(WireError::UnknownTag { what: "hello", tag });
        }
        hello.answer = tag & 1 != 0;
        hello.profile = Profile::decode(reader, tag & 2 != 0)?;
        Ok(Box::new(hello))
    }
}
