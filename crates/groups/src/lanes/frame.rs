//! The wire format of lanes.
//!
//! ```text
//! frame    length u32 BE │ kind u8 │ body          the length counts what follows it
//! core     kind 0 │ slot u32 BE │ a message of the consensus core
//! hello    kind 1 │ group 32 │ slot u32 BE │ nonce u64 BE │ heard u64 BE │ proof 32 │ value type u32 BE │ side, if any, in postcard
//! refused  kind 2 │ group 32 │ nonce u64 BE │ code u32 BE
//! bye      kind 3 │ slot u32 BE │ code u32 BE
//! sync     kind 4 │ slot u32 BE │ a message between state synchronisations
//! probe    kind 5 │ answer u8 │ proof 32 │ consensus 32 │ machine 32 │ sync 32 │ auth 32
//! lead     kind 6 │ slot u32 BE
//! delayed  kind 7
//! ```
//!
//! A slot is the receiver's own id for a group, announced in its hello. Because the
//! receiver chooses the ids, a sender cannot exhaust the receiver's memory by inventing new
//! ones.
//!
//! A frame of any other kind is ignored, so that a later release can add kinds.

use {
    crate::peer_policy::Side,
    bytes::{Buf, BufMut, Bytes, BytesMut},
    mosaik_primitives::Digest,
};

const CORE: u8 = 0;
const HELLO: u8 = 1;
const REFUSED: u8 = 2;
const BYE: u8 = 3;
const SYNC: u8 = 4;
const PROBE: u8 = 5;
const LEAD: u8 = 6;
const DELAYED: u8 = 7;

const HELLO_BYTES: usize = 32 + 4 + 8 + 8 + 32 + 4;

/// Size of a frame's length and kind fields.
pub(super) const PREFIX_BYTES: usize = 5;
/// Header size of a `Core` or `Sync` frame: length, kind and the four-byte `slot`.
const SLOT_HEADER_BYTES: usize = PREFIX_BYTES + 4;
/// Maximum size of a control frame, which is any known frame other than `Core` and `Sync`.
pub(super) const CONTROL_BYTES: usize = 256;

/// The handshake message that establishes a bond between two members of a group.
///
/// Each side sends a hello with its own nonce, and repeats it whenever `heard` changes. A valid
/// hello that echoes the receiver's nonce shows that both sides have proven they hold the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) group: Digest,
    /// The sender's own id for the group. The receiver puts it in the frames that it sends back.
    pub(crate) slot: u32,
    /// Identifies the sender's handshake attempt.
    pub(crate) nonce: u64,
    /// Echoes the nonce of the hello that the sender last accepted from the receiver, or 0 if none.
    pub(crate) heard: u64,
    /// Proof that the sender holds the group key, bound to the lane's connection.
    pub(crate) proof: Digest,
    /// See [`Naming::value_type`](crate::naming::Naming::value_type).
    pub(crate) value_type: u32,
    /// Sent by nodes with a role.
    pub(crate) side: Option<Side>,
}

impl Hello {
    /// Returns the frame that refuses this hello with the close reason `code`.
    pub(crate) const fn refusal(&self, code: u32) -> Frame {
        Frame::Refused {
            group: self.group,
            nonce: self.nonce,
            code,
        }
    }
}

/// Digests of the settings that members must agree on, apart from the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConfigDigests {
    pub(crate) consensus: Digest,
    pub(crate) machine: Digest,
    pub(crate) sync: Digest,
    pub(crate) auth: Digest,
}

/// Asks whether a peer holds the same group key, even if its group settings differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    /// Whether this is a reply, which must not be answered.
    pub(crate) answer: bool,
    /// Proof that the sender holds the key, bound to the lane's connection.
    pub(crate) proof: Digest,
    pub(crate) config_digests: ConfigDigests,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Core {
        slot: u32,
        message: Bytes,
    },
    Hello(Hello),
    /// The hello with this nonce is refused.
    Refused {
        group: Digest,
        nonce: u64,
        code: u32,
    },
    /// The sender has ended its bond (its authenticated session in one group) with the receiver.
    Bye {
        slot: u32,
        code: u32,
    },
    Sync {
        slot: u32,
        message: Bytes,
    },
    Probe(Probe),
    /// The sender asks the leader to hand over to it.
    Lead {
        slot: u32,
    },
    /// The sender is still reading one of the receiver's frames, and so has not seen the later
    /// ones.
    Delayed,
    /// A frame of this unknown kind, without its body.
    Unknown(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a frame of {len} bytes exceeds the limit of {max}")]
    TooLarge { len: usize, max: usize },
    #[error("invalid length of {0} bytes for this frame kind")]
    Length(usize),
}

impl Frame {
    /// Returns whether frames of this kind may carry a variable-size payload.
    pub(super) const fn is_payload(kind: u8) -> bool {
        !matches!(kind, HELLO | REFUSED | BYE | PROBE | LEAD | DELAYED)
    }

    /// Decodes a frame without its length prefix. Payloads share the memory of `body`.
    pub(super) fn decode(mut body: Bytes) -> Result<Self, FrameError> {
        let len = body.len();
        if len == 0 {
            return Err(FrameError::Length(0));
        }
        let kind = body.get_u8();
        let fixed = match kind {
            CORE | SYNC if body.len() >= 4 => body.len(),
            CORE | SYNC => return Err(FrameError::Length(len)),
            HELLO => body.len().max(HELLO_BYTES),
            REFUSED => 32 + 8 + 4,
            LEAD => 4,
            DELAYED => 0,
            BYE => 4 + 4,
            PROBE => 1 + 5 * 32,
            other => return Ok(Self::Unknown(other)),
        };
        if body.len() != fixed {
            return Err(FrameError::Length(len));
        }
        Ok(match kind {
            CORE => Self::Core {
                slot: body.get_u32(),
                message: body,
            },
            SYNC => Self::Sync {
                slot: body.get_u32(),
                message: body,
            },
            HELLO => Self::Hello(Hello {
                group: digest(&mut body),
                slot: body.get_u32(),
                nonce: body.get_u64(),
                heard: body.get_u64(),
                proof: digest(&mut body),
                value_type: body.get_u32(),
                side: match postcard::from_bytes(&body) {
                    _ if body.is_empty() => None,
                    Ok(side) if encode_side(side) == body => Some(side),
                    _ => return Err(FrameError::Length(len)),
                },
            }),
            REFUSED => Self::Refused {
                group: digest(&mut body),
                nonce: body.get_u64(),
                code: body.get_u32(),
            },
            LEAD => Self::Lead {
                slot: body.get_u32(),
            },
            DELAYED => Self::Delayed,
            BYE => Self::Bye {
                slot: body.get_u32(),
                code: body.get_u32(),
            },
            _ => Self::Probe(Probe {
                answer: body.get_u8() != 0,
                proof: digest(&mut body),
                config_digests: ConfigDigests {
                    consensus: digest(&mut body),
                    machine: digest(&mut body),
                    sync: digest(&mut body),
                    auth: digest(&mut body),
                },
            }),
        })
    }

    /// Returns the header and the payload, or the whole frame if it has no payload.
    #[cfg(any(test, fuzzing))]
    pub(super) fn encode(self) -> (Bytes, Option<Bytes>) {
        let mut bytes = BytesMut::new();
        let payload = self.encode_into(&mut bytes, 0);
        (bytes.freeze(), payload)
    }

    /// Appends the frame without its payload, and returns the payload. `tail_bytes` is the size of
    /// the part of a core message that the caller appends after it.
    pub(super) fn encode_into(self, bytes: &mut BytesMut, tail_bytes: usize) -> Option<Bytes> {
        match self {
            Self::Core { slot, message } => {
                put_slotted(bytes, CORE, slot, message.len() + tail_bytes);
                Some(message)
            }
            Self::Sync { slot, message } => {
                put_slotted(bytes, SYNC, slot, message.len());
                Some(message)
            }
            Self::Hello(hello) => {
                let side = hello.side.map_or_default(encode_side);
                put_prefix(bytes, HELLO, HELLO_BYTES + side.len());
                bytes.put_slice(hello.group.as_bytes());
                bytes.put_u32(hello.slot);
                bytes.put_u64(hello.nonce);
                bytes.put_u64(hello.heard);
                bytes.put_slice(hello.proof.as_bytes());
                bytes.put_u32(hello.value_type);
                bytes.put_slice(&side);
                None
            }
            Self::Refused { group, nonce, code } => {
                put_prefix(bytes, REFUSED, 32 + 8 + 4);
                bytes.put_slice(group.as_bytes());
                bytes.put_u64(nonce);
                bytes.put_u32(code);
                None
            }
            Self::Probe(probe) => {
                put_prefix(bytes, PROBE, 1 + 5 * 32);
                bytes.put_u8(u8::from(probe.answer));
                let ConfigDigests {
                    consensus,
                    machine,
                    sync,
                    auth,
                } = probe.config_digests;
                for digest in [probe.proof, consensus, machine, sync, auth] {
                    bytes.put_slice(digest.as_bytes());
                }
                None
            }
            Self::Lead { slot } => {
                put_slotted(bytes, LEAD, slot, 0);
                None
            }
            Self::Delayed => {
                put_prefix(bytes, DELAYED, 0);
                None
            }
            Self::Unknown(kind) => {
                put_prefix(bytes, kind, 0);
                None
            }
            Self::Bye { slot, code } => {
                put_prefix(bytes, BYE, 4 + 4);
                bytes.put_u32(slot);
                bytes.put_u32(code);
                None
            }
        }
    }

    /// Returns the frame's size on the wire, or an upper bound for control frames.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Core { message, .. } | Self::Sync { message, .. } => {
                SLOT_HEADER_BYTES + message.len()
            }
            _ => CONTROL_BYTES,
        }
    }
}

fn put_prefix(bytes: &mut BytesMut, kind: u8, len: usize) {
    bytes.put_u32(1 + len as u32);
    bytes.put_u8(kind);
}

fn put_slotted(bytes: &mut BytesMut, kind: u8, slot: u32, len: usize) {
    put_prefix(bytes, kind, 4 + len);
    bytes.put_u32(slot);
}

fn encode_side(side: Side) -> Vec<u8> {
    postcard::to_allocvec(&side).expect("numbers can be encoded")
}

fn digest(body: &mut Bytes) -> Digest {
    let mut bytes = [0; Digest::LEN];
    body.copy_to_slice(&mut bytes);
    Digest::from_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn bytes_are_pinned() {
        let samples = all().into_iter().map(bytes);
        mosaik_peers::util::pinned::bytes("lane frames", samples);
    }

    fn all() -> Vec<Frame> {
        let message = Bytes::from_static(b"message");
        let group = Digest::hash(b"group");
        vec![
            Frame::Core {
                slot: 7,
                message: message.clone(),
            },
            Frame::Sync { slot: 8, message },
            Frame::Hello(Hello {
                side: None,
                group,
                slot: 9,
                nonce: 10,
                heard: 11,
                value_type: 14,
                proof: Digest::hash(b"proof"),
            }),
            Frame::Refused {
                group,
                nonce: 12,
                code: 30_405,
            },
            Frame::Bye {
                slot: 13,
                code: 204,
            },
            Frame::Probe(Probe {
                answer: true,
                proof: group,
                config_digests: ConfigDigests {
                    consensus: Digest::hash(b"consensus"),
                    machine: Digest::hash(b"machine"),
                    sync: Digest::hash(b"sync"),
                    auth: Digest::hash(b"auth"),
                },
            }),
        ]
    }

    fn bytes(frame: Frame) -> Bytes {
        let (head, payload) = frame.encode();
        [head, payload.unwrap_or_default()].concat().into()
    }

    #[test]
    fn a_request_to_lead_has_exactly_a_slot() {
        let frame = Frame::Lead { slot: 9 };
        let encoded = bytes(frame.clone());
        assert_eq!(encoded[..], [0, 0, 0, 5, 6, 0, 0, 0, 9]);
        assert_eq!(Frame::decode(encoded.slice(4..)), Ok(frame));
        assert_eq!(
            Frame::decode(encoded.slice(4..8)),
            Err(FrameError::Length(4))
        );
    }

    #[test]
    fn frames_round_trip_with_a_length_prefix() {
        for frame in all() {
            let bytes = bytes(frame.clone());
            assert_eq!(bytes[..4], (bytes.len() as u32 - 4).to_be_bytes());
            assert!(bytes.len() <= frame.len());
            assert_eq!(Frame::decode(bytes.slice(4..)), Ok(frame));
        }
    }

    #[test]
    fn invalid_lengths_are_rejected_but_unknown_kinds_are_not() {
        for frame in all() {
            let payload = matches!(frame, Frame::Core { .. } | Frame::Sync { .. });
            let bytes = bytes(frame);
            if !payload {
                let longer: Bytes = [&bytes[4..], &[0]].concat().into();
                assert!(matches!(Frame::decode(longer), Err(FrameError::Length(_))));
            }
            let short = bytes.slice(4..8);
            assert!(matches!(Frame::decode(short), Err(FrameError::Length(_))));
        }
        assert_eq!(Frame::decode(Bytes::new()), Err(FrameError::Length(0)));
        let unknown = Bytes::from_static(&[8, 0]);
        assert_eq!(Frame::decode(unknown), Ok(Frame::Unknown(8)));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(body in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Frame::decode(body.into());
        }
    }
}
