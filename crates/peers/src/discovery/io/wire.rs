//! The wire format of catalog messages, probes and identity requests.
//!
//! ```text
//! sub-stream greeting   0 │ message        a short catalog message
//!                       1 │ length u32 BE  a long catalog message, which follows as the body
//!                       2                  a probe, used if there is no link yet
//!                       3                  requests the receiver's signed entry
//!                       4 │ digest 32 B    requests the receiver's copy of the sender's entry,
//!                                          if the copy has a different digest
//!                       5 │ call           exchanges uptimes with a process that has the same key
//! datagram              0 │ nonce u64 BE   a probe
//!                       1 │ nonce u64 BE   the reply to a probe
//! ```
//!
//! Each sub-stream carries one request. Probes are answered without involving the catalog.

use {bytes::Bytes, mosaik_primitives::Digest};

/// The request on a sub-stream, decoded from its handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::discovery) enum Greeting {
    Message(Bytes),
    LongMessage { len: u32 },
    Probe,
    WhoAreYou,
    WhoAmI { digest: Digest },
    Duplicate(Bytes),
}

impl Greeting {
    /// The size of the tag that precedes a message.
    pub(super) const OVERHEAD: usize = 1;

    pub(in crate::discovery) fn encode(&self) -> Bytes {
        let with_body = |kind: u8, body: &[u8]| [&[kind], body].concat().into();
        match self {
            Self::Message(body) => with_body(0, body),
            Self::LongMessage { len } => with_body(1, &len.to_be_bytes()),
            Self::Probe => Bytes::from_static(&[2]),
            Self::WhoAreYou => Bytes::from_static(&[3]),
            Self::WhoAmI { digest } => with_body(4, digest.as_bytes()),
            Self::Duplicate(body) => with_body(5, body),
        }
    }

    /// Returns `None` for malformed input.
    pub(in crate::discovery) fn decode(bytes: &Bytes) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        match (kind, rest) {
            (0, _) => Some(Self::Message(bytes.slice(1..))),
            (1, len) => Some(Self::LongMessage {
                len: u32::from_be_bytes(len.try_into().ok()?),
            }),
            (2, []) => Some(Self::Probe),
            (3, []) => Some(Self::WhoAreYou),
            (4, digest) => Some(Self::WhoAmI {
                digest: Digest::from_bytes(digest.try_into().ok()?),
            }),
            (5, _) => Some(Self::Duplicate(bytes.slice(1..))),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::discovery) enum Datagram {
    Probe(u64),
    Answer(u64),
}

impl Datagram {
    pub(in crate::discovery) fn encode(self) -> [u8; 9] {
        let (kind, nonce) = match self {
            Self::Probe(nonce) => (0, nonce),
            Self::Answer(nonce) => (1, nonce),
        };
        let mut bytes = [kind; 9];
        bytes[1..].copy_from_slice(&nonce.to_be_bytes());
        bytes
    }

    /// Returns `None` for malformed input.
    pub(in crate::discovery) fn decode(bytes: &[u8]) -> Option<Self> {
        let (kind, nonce) = bytes.split_first()?;
        let nonce = u64::from_be_bytes(nonce.try_into().ok()?);
        match kind {
            0 => Some(Self::Probe(nonce)),
            1 => Some(Self::Answer(nonce)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn handshakes_and_datagrams_round_trip() {
        let mut samples = Vec::new();
        for greeting in [
            Greeting::Message(Bytes::from_static(b"message")),
            Greeting::Message(Bytes::new()),
            Greeting::LongMessage { len: 70_000 },
            Greeting::Probe,
            Greeting::WhoAreYou,
            Greeting::WhoAmI {
                digest: Digest::hash(b"entry"),
            },
            Greeting::Duplicate(Bytes::from_static(b"call")),
        ] {
            samples.push(greeting.encode().to_vec());
            assert_eq!(Greeting::decode(&greeting.encode()), Some(greeting));
        }
        for datagram in [Datagram::Probe(7), Datagram::Answer(u64::MAX)] {
            samples.push(datagram.encode().to_vec());
            assert_eq!(Datagram::decode(&datagram.encode()), Some(datagram));
        }
        crate::util::pinned::bytes("discovery handshakes", samples);
        assert_eq!(Greeting::decode(&Bytes::from_static(&[2, 0])), None);
        assert_eq!(Greeting::decode(&Bytes::new()), None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..32)) {
            let _ = Datagram::decode(&bytes);
            let _ = Greeting::decode(&Bytes::from(bytes));
        }
    }
}
