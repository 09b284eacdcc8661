//! The sub-stream handshake: the opener sends a header, and the acceptor sends an answer.
//!
//! ```text
//! header   length u32 BE │ "mk" │ version u8 │ protocol u8 │ network 32 │ resource 32 │ greeting
//! answer   length u32 BE │ 0 │ reply                 accepted
//!          length u32 BE │ 1 │ code u32 BE           refused, see `transport::close`
//! ```
//!
//! The header's fields up to the network id are the same in every wire version, so that a node can
//! tell whom it refuses. A length counts the bytes after it, and is checked against a limit before
//! allocating.

use {
    super::substream::RecvStream,
    crate::transport::close::{self, Reason},
    bytes::{BufMut, Bytes, BytesMut},
    iroh::endpoint::{ReadError, ReadExactError},
    mosaik_primitives::Digest,
};

/// The wire version of all protocols. Peers with another version are refused (ADR 73).
pub const VERSION: u8 = 2;
const MAGIC: [u8; 2] = *b"mk";
const FIXED_LEN: usize = 2 + 1 + 1 + 32 + 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Protocol {
    /// Carries the messages with which nodes sync their peer catalogs and introduce peers.
    Discovery = 1,
    /// One subscription of a consumer to a producer.
    Stream = 2,
    /// Carries, in one direction, the messages of all groups that both nodes belong to.
    Groups = 3,
    /// Carries calls to one remote function, one after another.
    Function = 4,
    /// Attestation evidence bound to the connection.
    Attestation = 5,
    /// One of a program's channels.
    Channel = 6,
    /// The proofs of both nodes' keys. The first sub-stream of a connection.
    Proof = 7,
}

impl Protocol {
    pub(crate) const ALL: [Self; 7] = [
        Self::Discovery,
        Self::Stream,
        Self::Groups,
        Self::Function,
        Self::Attestation,
        Self::Channel,
        Self::Proof,
    ];

    /// Returns the index in [`Self::ALL`].
    pub(super) const fn index(self) -> usize {
        self as usize - 1
    }

    fn from_wire(byte: u8) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|protocol| *protocol as u8 == byte)
    }
}

/// The message that opens a sub-stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub(crate) protocol: Protocol,
    pub(crate) network: Digest,
    pub(crate) resource: Digest,
    /// The protocol's handshake payload, opaque to this layer.
    pub(crate) greeting: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error("shorter than a header")]
    Short,
    #[error("not a mosaik header")]
    Magic,
    #[error("wire version {version} is not supported")]
    Version { version: u8, network: Digest },
    #[error("protocol {0} is not supported")]
    Protocol(u8),
}

impl Header {
    pub(crate) fn encode(&self) -> Bytes {
        let len = FIXED_LEN + self.greeting.len();
        let mut bytes = BytesMut::with_capacity(4 + len);
        bytes.put_u32(len as u32);
        bytes.put_slice(&MAGIC);
        bytes.put_u8(VERSION);
        bytes.put_u8(self.protocol as u8);
        bytes.put_slice(self.network.as_bytes());
        bytes.put_slice(self.resource.as_bytes());
        bytes.put_slice(&self.greeting);
        bytes.freeze()
    }

    /// Decodes the bytes after the length prefix.
    pub fn decode(body: &Bytes) -> Result<Self, HeaderError> {
        let (fixed, _) = body
            .split_first_chunk::<FIXED_LEN>()
            .ok_or(HeaderError::Short)?;
        if fixed[..2] != MAGIC {
            return Err(HeaderError::Magic);
        }
        let digest = |at: usize| Digest::from_bytes(*fixed[at..].first_chunk().expect("32 bytes"));
        let (version, network) = (fixed[2], digest(4));
        if version != VERSION {
            return Err(HeaderError::Version { version, network });
        }
        Ok(Self {
            protocol: Protocol::from_wire(fixed[3]).ok_or(HeaderError::Protocol(fixed[3]))?,
            network,
            resource: digest(36),
            greeting: body.slice(FIXED_LEN..),
        })
    }

    /// Reads the fixed-size part of a header, including the length of the greeting.
    pub(super) async fn read_start(
        recv: &mut RecvStream,
        greeting_bytes: usize,
    ) -> Result<(Self, usize), ReadHeaderError> {
        let len = read_len(recv, FIXED_LEN + greeting_bytes).await?;
        let greeting = len.checked_sub(FIXED_LEN).ok_or(HeaderError::Short)?;
        let start = read_exact(recv, FIXED_LEN).await?;
        Ok((Self::decode(&start)?, greeting))
    }
}

/// The response to a [`Header`], which accepts or refuses the sub-stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Accepted(Bytes),
    Refused(Reason),
}

impl Answer {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        match self {
            Self::Accepted(reply) => {
                bytes.put_u32(1 + reply.len() as u32);
                bytes.put_u8(0);
                bytes.put_slice(reply);
            }
            Self::Refused(reason) => {
                bytes.put_u32(5);
                bytes.put_u8(1);
                bytes.put_u32(reason.code);
            }
        }
        bytes.freeze()
    }

    /// Decodes the bytes after the length prefix. Returns `None` if they are malformed.
    pub fn decode(body: &Bytes) -> Option<Self> {
        match body.split_first()? {
            (0, _) => Some(Self::Accepted(body.slice(1..))),
            (1, code) => {
                let code = u32::from_be_bytes(code.try_into().ok()?);
                Some(Self::Refused(close::known(u64::from(code))))
            }
            _ => None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReadBodyError {
    #[error("{len} bytes exceed the limit of {max}")]
    TooLarge { len: usize, max: usize },
    #[error("the sub-stream ended: {0}")]
    Ended(#[from] ReadExactError),
}

impl ReadBodyError {
    /// Returns the peer's reason for resetting the sub-stream, if any.
    pub(super) fn reset(&self) -> Option<Reason> {
        match self {
            Self::Ended(ReadExactError::ReadError(ReadError::Reset(code))) => {
                close::find(code.into_inner())
            }
            _ => None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadHeaderError {
    #[error(transparent)]
    Body(#[from] ReadBodyError),
    #[error(transparent)]
    Header(#[from] HeaderError),
}

/// Reads a body with a `u32` length prefix. Rejects a length above `max` before allocating.
pub async fn read_body(recv: &mut RecvStream, max: usize) -> Result<Bytes, ReadBodyError> {
    let len = read_len(recv, max).await?;
    read_exact(recv, len).await
}

async fn read_len(recv: &mut RecvStream, max: usize) -> Result<usize, ReadBodyError> {
    let mut len = [0; 4];
    recv.read_exact(&mut len).await?;
    let len = u32::from_be_bytes(len) as usize;
    if len > max {
        return Err(ReadBodyError::TooLarge { len, max });
    }
    Ok(len)
}

/// Reads `len` bytes. The caller must bound `len`.
pub(super) async fn read_exact(recv: &mut RecvStream, len: usize) -> Result<Bytes, ReadBodyError> {
    let mut body = BytesMut::zeroed(len);
    recv.read_exact(&mut body).await?;
    Ok(body.freeze())
}

#[cfg(test)]
mod tests {
    use {super::*, crate::transport::close::TooSlow, proptest::prelude::*};

    #[test]
    fn bytes_are_pinned() {
        let samples = [
            sample().encode(),
            Answer::Accepted("reply".into()).encode(),
            Answer::Refused(TooSlow::REASON).encode(),
        ];
        crate::util::pinned::bytes("sub-stream headers", samples);
    }

    fn sample() -> Header {
        Header {
            protocol: Protocol::Stream,
            network: Digest::hash(b"network"),
            resource: Digest::hash(b"resource"),
            greeting: Bytes::from_static(b"hello"),
        }
    }

    #[test]
    fn headers_and_answers_round_trip() {
        let bytes = sample().encode();
        assert_eq!(bytes[..4], (bytes.len() as u32 - 4).to_be_bytes());
        assert_eq!(Header::decode(&bytes.slice(4..)), Ok(sample()));
        for answer in [
            Answer::Accepted(Bytes::from_static(b"reply")),
            Answer::Refused(TooSlow::REASON),
        ] {
            assert_eq!(Answer::decode(&answer.encode().slice(4..)), Some(answer));
        }
    }

    #[test]
    fn foreign_bytes_are_rejected_with_specific_errors() {
        let good = sample().encode().slice(4..);
        let with = |at: usize, byte: u8| {
            let mut bytes = BytesMut::from(&good[..]);
            bytes[at] = byte;
            Header::decode(&bytes.freeze())
        };
        assert_eq!(with(0, b'x'), Err(HeaderError::Magic));
        let (version, network) = (9, sample().network);
        assert_eq!(with(2, 9), Err(HeaderError::Version { version, network }));
        assert_eq!(with(3, 0), Err(HeaderError::Protocol(0)));
        assert_eq!(
            Header::decode(&good.slice(..FIXED_LEN - 1)),
            Err(HeaderError::Short)
        );
    }

    proptest! {
        // Guarantees: N1
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from(bytes);
            let _ = Header::decode(&bytes);
            let _ = Answer::decode(&bytes);
        }
    }
}
