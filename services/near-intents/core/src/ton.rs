//! [`TonConnect`]: messages signed with a TON wallet.

use {
    crate::types::{Deadline, Hash, PublicKey, Signature},
    data_encoding::{BASE64URL_NOPAD, HEXLOWER_PERMISSIVE},
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
    sha2::{Digest, Sha256},
    std::borrow::Cow,
};

/// A wallet's response to TON Connect's `signData` request for a text.
///
/// TON Connect can also sign bytes and cells, but the verifier contract does not accept them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TonConnect {
    /// The wallet's address. It is signed, but only the key identifies the signer.
    pub address: TonAddress,
    /// The domain of the application that requested the signature.
    pub domain: String,
    /// When the wallet signed, in seconds since the Unix epoch. JSON may also give it in RFC 3339.
    #[serde(deserialize_with = "from_timestamp")]
    pub timestamp: u64,
    /// The signed JSON text.
    #[serde(serialize_with = "to_payload", deserialize_with = "from_payload")]
    pub payload: String,
    /// The signer's key.
    pub public_key: PublicKey,
    /// The signature over the hash of the address, the domain, the timestamp and the text.
    pub signature: Signature,
}

impl TonConnect {
    /// Returns the hash that the wallet signs.
    pub(crate) fn hash(&self) -> Hash {
        let text = |hash: Sha256, text: &str| {
            let len = u32::try_from(text.len()).expect("messages are shorter than 4 GiB");
            hash.chain_update(len.to_be_bytes()).chain_update(text)
        };
        let hash = Sha256::new()
            .chain_update(b"\xff\xffton-connect/sign-data/")
            .chain_update(self.address.workchain.to_be_bytes())
            .chain_update(self.address.account);
        let hash = text(hash, &self.domain)
            .chain_update(self.timestamp.to_be_bytes())
            .chain_update("txt");
        Hash(text(hash, &self.payload).finalize().into())
    }
}

/// An address on TON.
///
/// It is read in the raw or the user-friendly form of TEP-2, and always written in the raw form.
/// The flags of the user-friendly form are dropped, because they are not signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TonAddress {
    /// The chain: 0 for the base chain and -1 for the master chain.
    pub workchain: i32,
    /// The account within the chain.
    pub account: [u8; 32],
}

impl TonAddress {
    fn parse(text: &str) -> Option<Self> {
        if let Some((workchain, account)) = text.split_once(':') {
            let account = account.strip_prefix("0x").unwrap_or(account);
            let account = HEXLOWER_PERMISSIVE.decode(account.as_bytes()).ok()?;
            return Some(Self {
                workchain: workchain.parse().ok()?,
                account: account.try_into().ok()?,
            });
        }
        // Both base64 alphabets are in use.
        let text = text.replace('+', "-").replace('/', "_");
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
        let bytes: [u8; 36] = bytes.try_into().ok()?;
        let [_flags, workchain, account @ .., high, low] = bytes;
        (crc16(&bytes[..34]) == u16::from_be_bytes([high, low])).then_some(Self {
            workchain: workchain.cast_signed().into(),
            account,
        })
    }
}

/// Computes CRC-16/XMODEM.
fn crc16(bytes: &[u8]) -> u16 {
    let shift = |crc: u16, _| (crc << 1) ^ ((crc >> 15) * 0x1021);
    let add = |crc: u16, byte: &u8| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift);
    bytes.iter().fold(0, add)
}

impl Serialize for TonAddress {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let account = HEXLOWER_PERMISSIVE.encode(&self.account);
        to.serialize_str(&format!("{}:{account}", self.workchain))
    }
}

impl<'de> Deserialize<'de> for TonAddress {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let address = Self::parse(&String::deserialize(from)?);
        address.ok_or_else(|| de::Error::custom("invalid TON address"))
    }
}

fn from_timestamp<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "invalid timestamp")]
    enum Timestamp {
        Seconds(u64),
        Date(Deadline),
    }
    match Timestamp::deserialize(from)? {
        Timestamp::Seconds(seconds) => Ok(seconds),
        Timestamp::Date(date) if date.to_nanos() >= 0 => Ok(date.to_millis() / 1000),
        Timestamp::Date(_) => Err(de::Error::custom("invalid timestamp")),
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Payload<'t> {
    Text { text: Cow<'t, str> },
}

fn to_payload<S: Serializer>(text: &str, to: S) -> Result<S::Ok, S::Error> {
    Payload::Text { text: text.into() }.serialize(to)
}

fn from_payload<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Payload::deserialize(from).map(|Payload::Text { text }| text.into_owned())
}
