//! [`verify`]: checks that a token comes from a trusted platform in a secure state.

use {
    super::{
        cbor::{Value, read},
        signed::Signed,
    },
    crate::{MAX_EVIDENCE, Refusal},
    ring::digest::{Algorithm, SHA256, SHA384, SHA512, digest},
};

const TOKEN: u64 = 399;
const PLATFORM: i64 = 44_234;
const REALM: i64 = 44_241;

const CHALLENGE: i64 = 10;
const INSTANCE: i64 = 256;
const LIFECYCLE: i64 = 2395;
const IMPLEMENTATION: i64 = 2396;

const PERSONALIZATION: i64 = 44_235;
const INITIAL: i64 = 44_238;
const EXTENSIBLE: i64 = 44_239;
const KEY: i64 = 44_237;
const KEY_HASH: i64 = 44_240;

/// The "secured" lifecycle states. In other states the platform can be debugged or is not in
/// service.
const SECURED: core::ops::RangeInclusive<i64> = 0x3000..=0x30ff;

/// The identity and public key of a trusted platform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlatformKey {
    /// The implementation id, which identifies the platform model.
    pub implementation: [u8; 32],
    /// The instance id, which identifies the individual platform.
    pub instance: [u8; 33],
    /// The public key, as an uncompressed point on P-256 or P-384.
    pub key: Vec<u8>,
}

/// The verified claims of a realm token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Claims {
    /// The data that the realm asked the platform to sign.
    pub report_data: [u8; 64],
    /// The measurement of the realm's initial memory.
    pub initial: Vec<u8>,
    /// The measurements that the realm extends at run time.
    pub extensible: Vec<Vec<u8>>,
    /// The personalization value, which the host chooses freely at launch.
    pub personalization: Vec<u8>,
}

fn malformed(what: &str) -> Refusal {
    Refusal::Malformed(format!("the token lacks {what}"))
}

fn bytes<'a>(claims: &Value<'a>, name: i64, what: &str) -> Result<&'a [u8], Refusal> {
    let value = claims.get(name).and_then(Value::bytes);
    value.ok_or_else(|| malformed(what))
}

/// Verifies that a token comes from one of the platforms in `keys`, in a state that protects
/// realms.
///
/// This function does no I/O and reads no clock. Tokens do not expire, so the caller checks
/// freshness by comparing the report data with its own challenge.
pub fn verify(token: &[u8], keys: &[PlatformKey]) -> Result<Claims, Refusal> {
    if token.len() > MAX_EVIDENCE {
        return Err(Refusal::TooLarge(token.len()));
    }
    let Value::Tagged(TOKEN, parts) = read(token)? else {
        return Err(malformed("its tag"));
    };
    let platform = Signed::read(bytes(&parts, PLATFORM, "the platform's part")?)?;
    let realm = Signed::read(bytes(&parts, REALM, "the realm's part")?)?;

    let named = platform.unverified()?;
    let instance = bytes(&named, INSTANCE, "the platform's instance id")?;
    let implementation = bytes(&named, IMPLEMENTATION, "the platform's implementation id")?;
    let is_named =
        |key: &&PlatformKey| key.instance == instance && key.implementation == implementation;
    let key = keys.iter().find(is_named).ok_or(Refusal::QuoteIssuer)?;
    let platform = platform.verify(&key.key)?;

    // The platform vouches for the realm's key by signing the key's hash as the challenge of
    // the platform token. Check that hash before trusting the key.
    let stated = realm.unverified()?;
    let key = bytes(&stated, KEY, "the realm's key")?;
    let algorithm: &'static Algorithm = match stated.get(KEY_HASH).and_then(Value::text) {
        Some("sha-256") => &SHA256,
        Some("sha-384") => &SHA384,
        Some("sha-512") => &SHA512,
        _ => return Err(malformed("a supported hash algorithm")),
    };
    if digest(algorithm, key).as_ref() != bytes(&platform, CHALLENGE, "the platform's challenge")? {
        return Err(Refusal::OtherProcessor("the realm's key"));
    }
    let realm = realm.verify(key)?;

    let lifecycle = platform.get(LIFECYCLE).and_then(Value::integer);
    if !lifecycle.is_some_and(|state| SECURED.contains(&state)) {
        return Err(Refusal::Debug);
    }
    let report_data = bytes(&realm, CHALLENGE, "the realm's challenge")?;
    let Some(Value::Array(extensible)) = realm.get(EXTENSIBLE) else {
        return Err(malformed("the realm's measurements"));
    };
    let extensible = extensible.iter().map(|one| one.bytes().map(<[u8]>::to_vec));
    Ok(Claims {
        report_data: report_data
            .try_into()
            .map_err(|_| malformed("a challenge of 64 bytes"))?,
        initial: bytes(&realm, INITIAL, "the realm's initial measurement")?.to_vec(),
        extensible: extensible
            .collect::<Option<_>>()
            .ok_or_else(|| malformed("the realm's measurements"))?,
        personalization: bytes(&realm, PERSONALIZATION, "the personalization value")?.to_vec(),
    })
}
