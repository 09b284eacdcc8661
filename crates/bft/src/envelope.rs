//! [`Envelope`]: signed commands, which may be sealed. The manual specifies the bytes.

use {
    crate::{
        fields::{Fields, put_sized},
        keys::{self, Purpose, ReceiptKey, Rng},
        limits::{ENVELOPE_BYTES, ENVELOPE_COMMANDS, MIN_SEALED_WEIGHT, MIN_WEIGHT, Millis, SLOT},
        status::Rejected,
    },
    bytes::{BufMut, Bytes, BytesMut},
    chacha20poly1305::{
        ChaCha20Poly1305, KeyInit,
        aead::{Aead, Payload},
    },
    commonware_codec::{DecodeExt, Encode},
    commonware_cryptography::{
        Signer, Verifier,
        bls12381::{
            primitives::{group::G1, variant::MinSig},
            tle,
        },
        ed25519,
    },
    mosaik::{Digest, PeerId},
    rand_chacha::rand_core::{Rng as _, SeedableRng},
};

const VERSION: u8 = 1;
const NAMESPACE: &[u8] = b"mosaik-bft/envelope";
const HEAD_BYTES: usize = 1 + 32 + 32 + 16 + 8 + 1;
const SIGNATURE_BYTES: usize = 64;
/// A body's key, encrypted to a label.
const CAPSULE_BYTES: usize = 160;
/// Each key encrypts one body.
const CIPHER_NONCE: [u8; 12] = [0; 12];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sealing {
    Plain = 0,
    UntilOrdered = 1,
    /// The envelope must be ordered before its expiry, and opens then.
    UntilExpiry = 2,
}

/// The part of an envelope that is never encrypted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    /// See [`ReceiptKey::address`].
    pub(crate) group: Digest,
    pub(crate) sender: PeerId,
    pub(crate) nonce: [u8; 16],
    pub(crate) expiry: Millis,
    pub(crate) sealing: Sealing,
}

/// Identifies an envelope, and sorts by expiry.
pub(crate) type Key = (Millis, Digest);

/// A well-formed envelope. Its signature may be wrong.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    pub(crate) head: Head,
    /// The hash of everything but the signature.
    pub(crate) id: Digest,
    pub(crate) bytes: Bytes,
}

/// An envelope's content.
pub(crate) struct Body {
    pub(crate) is_query: bool,
    pub(crate) items: Vec<Bytes>,
}

impl Head {
    pub(crate) fn decode(fields: &mut Fields) -> Option<Self> {
        fields.u8().filter(|version| *version == VERSION)?;
        let head = Self {
            group: fields.digest()?,
            sender: PeerId::from_bytes(&fields.array()?).ok()?,
            nonce: fields.array()?,
            expiry: fields.u64()?,
            sealing: match fields.u8()? {
                0 => Sealing::Plain,
                1 => Sealing::UntilOrdered,
                2 => Sealing::UntilExpiry,
                _ => return None,
            },
        };
        (head.sealing != Sealing::UntilExpiry || head.expiry.is_multiple_of(SLOT)).then_some(head)
    }

    fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        out.put_slice(self.group.as_bytes());
        out.put_slice(self.sender.as_bytes());
        out.put_slice(&self.nonce);
        out.put_u64(self.expiry);
        out.put_u8(self.sealing as u8);
        out
    }

    /// Returns the message whose signature by the group opens the envelope. It is derived from
    /// signed fields, so nobody can have the label of another sender's envelope signed.
    pub(crate) fn label(&self) -> Option<Bytes> {
        let subject = match self.sealing {
            Sealing::Plain => return None,
            Sealing::UntilOrdered => [self.sender.as_bytes().as_slice(), &self.nonce].concat(),
            Sealing::UntilExpiry => self.expiry.to_be_bytes().to_vec(),
        };
        let parts = [
            self.group.as_bytes().as_slice(),
            &[self.sealing as u8],
            &subject,
        ];
        Some(parts.concat().into())
    }

    /// Draws a key for the body, and encrypts that key to the label.
    fn capsule(&self, group: &ReceiptKey, rng: &mut Rng) -> Option<([u8; 32], Bytes)> {
        let (label, mut key) = (self.label()?, [0; 32]);
        rng.fill_bytes(&mut key);
        let target = (Purpose::Label.namespace(), &*label);
        let capsule = tle::encrypt::<_, MinSig>(rng, group.0, target, &key.into());
        let capsule = capsule.expect("a parsed key is not the identity");
        Some((key, capsule.encode()))
    }

    /// Decrypts a body with the seed from which its sender drew the nonce and the capsule.
    ///
    /// The body's key alone would prove nothing, because a sender can make a ciphertext that
    /// decrypts under two keys. An equal capsule shows that the group has used this key.
    pub(crate) fn reopen(&self, body: &[u8], group: &ReceiptKey, seed: [u8; 32]) -> Option<Bytes> {
        let mut rng = Rng::from_seed(seed);
        rng.fill_bytes(&mut self.nonce.clone());
        let (key, capsule) = self.capsule(group, &mut rng)?;
        decrypt(&key, body.strip_prefix(&*capsule)?, &self.encode())
    }

    /// Returns `body` as the envelope carries it.
    pub(crate) fn seal(&self, body: Bytes, group: &ReceiptKey, rng: &mut Rng) -> Bytes {
        let Some((key, capsule)) = self.capsule(group, rng) else {
            return body;
        };
        let msg = &*body;
        let aad = &*self.encode();
        let cipher = ChaCha20Poly1305::new(&key.into());
        let sealed = cipher.encrypt(&CIPHER_NONCE.into(), Payload { msg, aad });
        let sealed = sealed.expect("the cipher takes 256 GiB");
        [&*capsule, &sealed].concat().into()
    }

    /// Returns the envelope with this head, or its length if it is too long.
    pub(crate) fn sign(self, body: &[u8], signer: &ed25519::PrivateKey) -> Result<Envelope, usize> {
        let mut bytes = self.encode();
        bytes.put_slice(body);
        let id = Digest::hash(&bytes);
        bytes.put_slice(&signer.sign(NAMESPACE, id.as_bytes()));
        if bytes.len() > ENVELOPE_BYTES {
            return Err(bytes.len());
        }
        let bytes = bytes.freeze();
        Ok(Envelope {
            head: self,
            id,
            bytes,
        })
    }
}

impl Envelope {
    pub(crate) fn parse(bytes: Bytes) -> Result<Self, Rejected> {
        if bytes.len() > ENVELOPE_BYTES {
            return Err(Rejected::OversizedEnvelope);
        }
        let signed = bytes.len().saturating_sub(SIGNATURE_BYTES);
        let head = Head::decode(&mut Fields(bytes.slice(..signed)));
        Ok(Self {
            head: head.ok_or(Rejected::MalformedEnvelope)?,
            id: Digest::hash(&bytes[..signed]),
            bytes,
        })
    }

    /// Returns everything but the signature.
    pub(crate) fn signed(&self) -> Bytes {
        self.bytes.slice(..self.bytes.len() - SIGNATURE_BYTES)
    }

    pub(crate) fn signature(&self) -> Bytes {
        self.bytes.slice(self.bytes.len() - SIGNATURE_BYTES..)
    }

    pub(crate) fn is_authentic(&self) -> bool {
        ed25519::Signature::decode(self.signature()).is_ok_and(|signature| {
            keys::public_key(&self.head.sender).verify(NAMESPACE, self.id.as_bytes(), &signature)
        })
    }

    pub(crate) const fn key(&self) -> Key {
        (self.head.expiry, self.id)
    }

    pub(crate) fn is_timed(&self) -> bool {
        self.head.sealing == Sealing::UntilExpiry
    }

    pub(crate) fn weight(&self) -> usize {
        self.bytes.len().max(match self.head.sealing {
            Sealing::Plain => MIN_WEIGHT,
            _ => MIN_SEALED_WEIGHT,
        })
    }

    /// Returns the body as the envelope carries it.
    pub(crate) fn body(&self) -> Bytes {
        self.signed().slice(HEAD_BYTES..)
    }

    /// Decrypts the body with the group's signature on the label. The head is authenticated too, so
    /// a body that was copied into another envelope does not open.
    pub(crate) fn open(&self, label_key: &Bytes) -> Option<Bytes> {
        let mut body = Fields(self.body());
        let capsule = tle::Ciphertext::<MinSig>::decode(body.take(CAPSULE_BYTES)?).ok()?;
        let key = tle::decrypt(&G1::decode(label_key.clone()).ok()?, &capsule)?;
        decrypt(&key, &body.0, &self.bytes[..HEAD_BYTES])
    }

    /// Returns whether the bytes of an envelope name this sender. Parsing them takes far longer.
    pub(crate) fn is_from(bytes: &[u8], sender: &PeerId) -> bool {
        (bytes.get(1 + 32..)).is_some_and(|rest| rest.starts_with(sender.as_bytes()))
    }
}

fn decrypt(key: &[u8], msg: &[u8], aad: &[u8]) -> Option<Bytes> {
    let cipher = ChaCha20Poly1305::new_from_slice(key).ok()?;
    let opened = cipher.decrypt(&CIPHER_NONCE.into(), Payload { msg, aad });
    opened.ok().map(Bytes::from)
}

impl Body {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(self.is_query.into());
        for item in &self.items {
            put_sized(&mut out, item);
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let mut fields = Fields(bytes.clone());
        let is_query = fields.u8().filter(|kind| *kind <= 1)? == 1;
        let mut items = vec![fields.sized()?];
        while !fields.is_empty() && items.len() < ENVELOPE_COMMANDS {
            items.push(fields.sized()?);
        }
        fields.is_empty().then_some(Self { is_query, items })
    }
}
