//! [`Token`]: parses a token, and checks that it comes from a trusted platform in a secure state.

use {
    super::{
        PlatformKey,
        cbor::{get, integer, read},
        signed::Signed,
    },
    crate::{MAX_EVIDENCE, Refusal},
    core::marker::PhantomData,
    coset::{AsCborValue, CoseKey, cbor::Value, iana::Ec2KeyParameter},
    ring::digest::{SHA256, SHA384, SHA512, digest},
};

/// The tags of the wrapper whose parts are bytes, and of the one whose parts have a content type.
pub(crate) const PLAIN_WRAPPER: u64 = 399;
pub(crate) const TYPED_WRAPPER: u64 = 907;

/// The keys of claims.
pub(crate) mod label {
    pub(crate) const PLATFORM: i64 = 44_234;
    pub(crate) const REALM: i64 = 44_241;
    pub(crate) const CHALLENGE: i64 = 10;
    pub(crate) const INSTANCE: i64 = 256;
    pub(crate) const PROFILE: i64 = 265;
    pub(crate) const LIFECYCLE: i64 = 2395;
    pub(crate) const IMPLEMENTATION: i64 = 2396;
    pub(crate) const COMPONENTS: i64 = 2399;
    pub(crate) const COMPONENT_MEASUREMENT: i64 = 2;
    pub(crate) const PERSONALIZATION: i64 = 44_235;
    pub(crate) const KEY: i64 = 44_237;
    pub(crate) const INITIAL: i64 = 44_238;
    pub(crate) const EXTENSIBLE: i64 = 44_239;
    pub(crate) const KEY_HASH: i64 = 44_240;
}

const FIRST_PROFILE: &str = "http://arm.com/CCA-SSD/1.0.0";
pub(crate) const PLATFORM_PROFILE: &str = "tag:arm.com,2023:cca_platform#1.0.0";
pub(crate) const REALM_PROFILE: &str = "tag:arm.com,2023:realm#1.0.0";
/// The platform's and the realm's profile in Arm's reference firmware after version 0.9. They only add claims.
pub(crate) const PROFILES_OF_2024: [&str; 2] = [
    "tag:arm.com,2024:cca_platform#2.0.0",
    "tag:arm.com,2024:realm#2.0.0",
];
/// How much of an unknown profile's name an error repeats.
const MAX_PROFILE_CHARS: usize = 100;

/// The "secured" lifecycle states. In other states the platform can be debugged or is not in
/// service.
const SECURED: core::ops::RangeInclusive<i64> = 0x3000..=0x30ff;

/// The claims of a token.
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
    /// The platform's instance id in hexadecimal, by which revocations name it.
    pub processor: String,
    /// The platform's implementation id in hexadecimal.
    pub implementation: String,
    /// The measurements of the platform's firmware components.
    pub firmware: Vec<Vec<u8>>,
    /// The platform's profile.
    pub profile: String,
}

fn malformed(what: &str) -> Refusal {
    Refusal::Malformed(format!("the token lacks {what}"))
}

fn bytes<'a>(claims: &'a Value, name: i64, what: &str) -> Result<&'a [u8], Refusal> {
    let value = get(claims, name).and_then(Value::as_bytes);
    value.map(Vec::as_slice).ok_or_else(|| malformed(what))
}

/// Verifies that a token comes from one of the platforms in `keys`, in a state that protects
/// realms.
///
/// This function does no I/O and reads no clock. Tokens do not expire, so the caller checks
/// freshness by comparing the report data with its own challenge.
pub fn verify(token: &[u8], keys: &[PlatformKey]) -> Result<Claims, Refusal> {
    Token::parse(token)?.verify(keys).map_err(|why| match why {
        // Programs match on this variant, which has no room for the id.
        Refusal::UnknownPlatformKey(_) => Refusal::QuoteIssuer,
        other => other,
    })
}

/// A well-formed token whose signatures have not been checked.
#[derive(Debug)]
pub struct Token<'a> {
    platform: Signed,
    realm: Signed,
    claims: Claims,
    /// Programs name this type with its lifetime.
    bytes: PhantomData<&'a [u8]>,
}

impl<'a> Token<'a> {
    /// Parses a token of the first profile or that of 2023 or 2024, in a wrapper with the tag 399 or 907.
    pub fn parse(token: &'a [u8]) -> Result<Self, Refusal> {
        if token.len() > MAX_EVIDENCE {
            return Err(Refusal::TooLarge(token.len()));
        }
        let Value::Tag(tag @ (PLAIN_WRAPPER | TYPED_WRAPPER), parts) = read(token)? else {
            return Err(malformed("its tag"));
        };
        let part = |label, what| {
            let part = get(&parts, label).and_then(|part| {
                match (tag, part.as_array().map(Vec::as_slice)) {
                    (PLAIN_WRAPPER, _) => part.as_bytes(),
                    // The content type is not signed. The profiles, which are, say what the parts mean.
                    (_, Some([Value::Integer(_) | Value::Text(_), content])) => content.as_bytes(),
                    _ => None,
                }
            });
            Signed::read(part.ok_or_else(|| malformed(what))?)
        };
        let platform = part(label::PLATFORM, "the platform's part")?;
        let realm = part(label::REALM, "the realm's part")?;
        let claims = Claims::read(&platform.unverified()?, &realm.unverified()?)?;
        Ok(Self {
            platform,
            realm,
            claims,
            bytes: PhantomData,
        })
    }

    /// Returns the claims, which **anybody may have written**.
    pub const fn unverified(&self) -> &Claims {
        &self.claims
    }

    /// Verifies the token as [`verify`] does.
    pub fn verify(self, keys: &[PlatformKey]) -> Result<Claims, Refusal> {
        let (platform, realm) = (self.platform.unverified()?, self.realm.unverified()?);
        let id = |label| get(&platform, label)?.as_bytes().map(Vec::as_slice);
        let (instance, implementation) = (id(label::INSTANCE), id(label::IMPLEMENTATION));
        let named = keys.iter().filter(|key| {
            instance == Some(&key.instance) && implementation == Some(&key.implementation)
        });
        let verdict = named
            .map(|key| self.platform.verify(&key.key))
            .reduce(Result::or);
        verdict.ok_or_else(|| Refusal::UnknownPlatformKey(self.claims.processor.clone()))??;

        // The platform vouches for the realm's key by signing the hash of the key's encoding as the
        // challenge of the platform token. Check that hash before trusting the key.
        let key = bytes(&realm, label::KEY, "the realm's key")?;
        let algorithm = match get(&realm, label::KEY_HASH).and_then(Value::as_text) {
            Some("sha-256") => &SHA256,
            Some("sha-384") => &SHA384,
            Some("sha-512") => &SHA512,
            _ => return Err(malformed("a supported hash algorithm")),
        };
        if digest(algorithm, key).as_ref()
            != bytes(&platform, label::CHALLENGE, "the platform's challenge")?
        {
            return Err(Refusal::OtherProcessor("the realm's key"));
        }
        self.realm
            .verify(&point(key).ok_or_else(|| malformed("a realm key on P-256 or P-384"))?)?;

        let lifecycle = integer(&platform, label::LIFECYCLE);
        if !lifecycle.is_some_and(|state| SECURED.contains(&state)) {
            return Err(Refusal::Debug);
        }
        Ok(self.claims)
    }
}

/// Returns a realm's key as an uncompressed point. The first profile has it in that form, and the 2023
/// profile as a `COSE_Key` (RFC 9053). A realm need not state its profile, so the first byte decides.
fn point(key: &[u8]) -> Option<Vec<u8>> {
    if key.first() == Some(&4) {
        return Some(key.to_vec());
    }
    let key = read(key).ok()?;
    let curve = integer(&key, Ec2KeyParameter::Crv as i64)?;
    let key = CoseKey::from_cbor_value(key).ok()?;
    let point = key.to_sec1_octet_string().ok()?;
    matches!((curve, point.len()), (1, 65) | (2, 97)).then_some(point)
}

/// Returns the profile that `claims` state, which must be a `known` one.
fn profile<'a>(claims: &'a Value, known: &[&str]) -> Result<Option<&'a str>, Refusal> {
    match get(claims, label::PROFILE) {
        None => Ok(None),
        Some(Value::Text(name)) if known.contains(&name.as_str()) => Ok(Some(name)),
        Some(Value::Text(name)) => Err(Refusal::UnknownProfile(
            name.chars().take(MAX_PROFILE_CHARS).collect(),
        )),
        Some(_) => Err(malformed("a profile that is text")),
    }
}

impl Claims {
    fn read(platform: &Value, realm: &Value) -> Result<Self, Refusal> {
        let stated = profile(
            platform,
            &[FIRST_PROFILE, PLATFORM_PROFILE, PROFILES_OF_2024[0]],
        )?;
        profile(realm, &[REALM_PROFILE, PROFILES_OF_2024[1]])?;
        let report_data = bytes(realm, label::CHALLENGE, "the realm's challenge")?;
        let extensible = get(realm, label::EXTENSIBLE).and_then(Value::as_array);
        let extensible =
            extensible.and_then(|all| all.iter().map(|one| one.as_bytes().cloned()).collect());
        let components = get(platform, label::COMPONENTS).and_then(Value::as_array);
        let firmware = components.into_iter().flatten().map(|one| {
            bytes(one, label::COMPONENT_MEASUREMENT, "a firmware measurement").map(<[u8]>::to_vec)
        });
        Ok(Self {
            report_data: report_data
                .try_into()
                .map_err(|_| malformed("a challenge of 64 bytes"))?,
            initial: bytes(realm, label::INITIAL, "the realm's initial measurement")?.to_vec(),
            extensible: extensible.ok_or_else(|| malformed("the realm's measurements"))?,
            personalization: bytes(realm, label::PERSONALIZATION, "the personalization value")?
                .to_vec(),
            processor: hex::encode(bytes(
                platform,
                label::INSTANCE,
                "the platform's instance id",
            )?),
            implementation: hex::encode(bytes(
                platform,
                label::IMPLEMENTATION,
                "the platform's implementation id",
            )?),
            firmware: firmware.collect::<Result<_, _>>()?,
            profile: stated.unwrap_or(FIRST_PROFILE).to_owned(),
        })
    }
}
