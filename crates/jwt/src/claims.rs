//! [`Claims`]: a token's parsed claims, before policy checks.

use {
    crate::{
        keys::{key_from_hex, public_key},
        refusal::Refusal,
    },
    chrono::{DateTime, TimeDelta, Utc},
    data_encoding::BASE64URL_NOPAD as BASE64,
    serde_json::{Map, Value, json},
};

/// The party that a token admits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The holder of this Ed25519 key. The key comes from the `cnf` claim (RFC 7800) if present,
    /// and otherwise from `sub`, as 64 hexadecimal digits.
    Peer([u8; 32]),
    /// Anyone who presents the token.
    Bearer,
}

/// The claims of a token. Times are Unix seconds, read to the microsecond. A claim
/// of the wrong type is an error.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Claims {
    /// The issuer (`iss`).
    pub issuer: Option<String>,
    /// The subject (`sub`).
    pub subject: Option<String>,
    /// The intended recipients (`aud`).
    pub audience: Vec<String>,
    /// The expiry time (`exp`).
    pub expires: Option<DateTime<Utc>>,
    /// The start of the validity period (`nbf`).
    pub not_before: Option<DateTime<Utc>>,
    /// The issue time (`iat`).
    pub issued: Option<DateTime<Utc>>,
    /// The token's id (`jti`), unique per issuer.
    pub id: Option<String>,
    /// The party that the token admits.
    pub admits: Subject,
    /// All claims, including those above.
    pub all: Map<String, Value>,
}

impl Claims {
    pub(crate) fn read(all: Map<String, Value>) -> Result<Self, Refusal> {
        let refused = |name: &str, value: &Value| Refusal::Claim {
            claim: name.to_owned(),
            value: value.to_string(),
        };
        let text = |name: &str| match all.get(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(other) => Err(refused(name, other)),
        };
        let time = |name: &str| {
            let Some(value) = all.get(name) else {
                return Ok(None);
            };
            // A time may have a fraction (RFC 7519, section 2). A negative one suggests a faulty
            // issuer. A number that is too large saturates, and is then out of range.
            let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0);
            let time = seconds.and_then(|seconds| {
                let whole = DateTime::from_timestamp(seconds as i64, 0)?;
                let fraction = TimeDelta::microseconds((seconds.fract() * 1e6).round() as i64);
                whole.checked_add_signed(fraction)
            });
            time.map(Some).ok_or_else(|| refused(name, value))
        };
        let audience = match all.get("aud") {
            None => Vec::new(),
            Some(Value::String(one)) => vec![one.clone()],
            Some(several) => {
                let each = several.as_array().into_iter().flatten();
                let texts: Option<Vec<_>> = each.map(|one| one.as_str().map(Into::into)).collect();
                let texts = texts.filter(|texts| !texts.is_empty());
                texts.ok_or_else(|| refused("aud", several))?
            }
        };
        let subject = text("sub")?;
        let admits = match all.get("cnf") {
            Some(confirmation) => {
                let key = confirmed(confirmation);
                Subject::Peer(key.ok_or_else(|| refused("cnf", confirmation))?)
            }
            None => match subject.as_deref().and_then(key_from_hex) {
                Some(peer) => Subject::Peer(peer),
                None => Subject::Bearer,
            },
        };
        Ok(Self {
            issuer: text("iss")?,
            subject,
            audience,
            expires: time("exp")?,
            not_before: time("nbf")?,
            issued: time("iat")?,
            id: text("jti")?,
            admits,
            all,
        })
    }

    /// Builds a `cnf` claim that binds a token to the Ed25519 key `peer`.
    pub fn confirmation(peer: &[u8; 32]) -> Value {
        json!({ "jwk": public_key(peer) })
    }
}

/// Extracts the Ed25519 key from a `cnf` claim.
fn confirmed(confirmation: &Value) -> Option<[u8; 32]> {
    let key = confirmation.get("jwk")?;
    let says = |name: &str, value: &str| key.get(name).and_then(Value::as_str) == Some(value);
    if !says("kty", "OKP") || !says("crv", "Ed25519") {
        return None;
    }
    let x = BASE64.decode(key.get("x")?.as_str()?.as_bytes()).ok()?;
    x.try_into().ok()
}
