//! Keys and signatures, written `<curve>:<base58>`.
//!
//! Like the contract, the parser ignores the case of the curve's name, which defaults to `ed25519`.

use {
    super::{AccountId, Malformed},
    crate::text::{self, FromText, debug_as_text},
    core::{fmt, marker::PhantomData, str::FromStr},
    data_encoding::HEXLOWER,
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{self, Visitor},
    },
    sha3::{Digest, Keccak256},
};

#[derive(Clone, Copy)]
enum Curve {
    Ed25519,
    Secp256k1,
    P256,
}

impl Curve {
    /// Every curve and its text prefix, indexed by discriminant.
    const ALL: [(Self, &'static str); 3] = [
        (Self::Ed25519, "ed25519"),
        (Self::Secp256k1, "secp256k1"),
        (Self::P256, "p256"),
    ];
}

/// A public key. Keys on secp256k1 and P-256 hold both coordinates, without a prefix byte.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PublicKey {
    /// Used by NEAR, Solana and Stellar wallets.
    Ed25519([u8; 32]),
    /// Used by Ethereum and TRON wallets.
    Secp256k1([u8; 64]),
    /// Used by passkeys.
    P256([u8; 64]),
}

impl PublicKey {
    /// Returns the account derived from this key, for which the key may sign by default.
    pub fn implicit_account(&self) -> AccountId {
        let address = |parts: &[&[u8]]| {
            let mut hash = Keccak256::new();
            for part in parts {
                hash.update(part);
            }
            let hash = hash.finalize();
            format!("0x{}", HEXLOWER.encode(&hash[12..]))
        };
        let account = match self {
            Self::Ed25519(key) => HEXLOWER.encode(key),
            Self::Secp256k1(key) => address(&[key]),
            Self::P256(key) => address(&[b"p256", key]),
        };
        account.parse().expect("hex digits form a valid account id")
    }
}

/// A signature.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Signature {
    /// The Ed25519 components `R` and `S`.
    Ed25519([u8; 64]),
    /// The ECDSA components `r` and `s`, then the recovery id (0 or 1).
    Secp256k1([u8; 65]),
    /// The ECDSA components `r` and `s`.
    P256([u8; 64]),
}

macro_rules! curves {
    ($name:ident) => {
        impl $name {
            fn parts(&self) -> (Curve, &[u8]) {
                match self {
                    Self::Ed25519(bytes) => (Curve::Ed25519, bytes),
                    Self::Secp256k1(bytes) => (Curve::Secp256k1, bytes),
                    Self::P256(bytes) => (Curve::P256, bytes),
                }
            }
        }

        impl FromStr for $name {
            type Err = Malformed;

            fn from_str(text: &str) -> Result<Self, Malformed> {
                let (curve, bytes) = text.split_once(':').unwrap_or(("ed25519", text));
                let mut curves = Curve::ALL.into_iter();
                let curve = curves.find(|(_, name)| name.eq_ignore_ascii_case(curve));
                match curve.ok_or(Malformed::$name)?.0 {
                    Curve::Ed25519 => text::base58(bytes).map(Self::Ed25519),
                    Curve::Secp256k1 => text::base58(bytes).map(Self::Secp256k1),
                    Curve::P256 => text::base58(bytes).map(Self::P256),
                }
                .ok_or(Malformed::$name)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let (curve, bytes) = self.parts();
                f.write_str(Curve::ALL[curve as usize].1)?;
                f.write_str(":")?;
                text::write_base58(bytes, f)
            }
        }

        debug_as_text!($name);

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                if to.is_human_readable() {
                    return to.collect_str(self);
                }
                let (curve, bytes) = self.parts();
                let mut all = [curve as u8; 66];
                all[1..=bytes.len()].copy_from_slice(bytes);
                to.serialize_bytes(&all[..=bytes.len()])
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                struct Read;

                impl Visitor<'_> for Read {
                    type Value = $name;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str("a curve and the bytes of a point or signature")
                    }

                    fn visit_bytes<E: de::Error>(self, all: &[u8]) -> Result<$name, E> {
                        let read = all.split_first().and_then(|(curve, bytes)| {
                            match Curve::ALL.get(usize::from(*curve))?.0 {
                                Curve::Ed25519 => bytes.try_into().ok().map($name::Ed25519),
                                Curve::Secp256k1 => bytes.try_into().ok().map($name::Secp256k1),
                                Curve::P256 => bytes.try_into().ok().map($name::P256),
                            }
                        });
                        read.ok_or_else(|| E::custom(Malformed::$name))
                    }
                }

                if from.is_human_readable() {
                    from.deserialize_str(FromText(PhantomData))
                } else {
                    from.deserialize_bytes(Read)
                }
            }
        }
    };
}

curves!(PublicKey);
curves!(Signature);
