//! Tokens as text: `header.claims.signature`, each in base64url (RFC 7515, section 7.1).

use {
    crate::{Claims, SigningKey, json, refusal::Refusal},
    core::str,
    data_encoding::BASE64URL_NOPAD as BASE64,
    serde_json::{Map, Value, json},
};

/// Maximum token size in bytes.
pub const MAX_TOKEN: usize = 16 << 10;

/// The unverified contents of a token, for inspection only.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Unproven {
    /// The signature algorithm named in the header (`alg`).
    pub algorithm: String,
    /// The key id named in the header (`kid`).
    pub key: Option<String>,
    /// The token's claims.
    pub claims: Claims,
}

impl Unproven {
    /// Parses a token without verifying its signature.
    pub fn read(token: &[u8]) -> Result<Self, Refusal> {
        let token = Compact::parse(token)?;
        Ok(Self {
            claims: Claims::read(token.claims()?)?,
            algorithm: token.algorithm,
            key: token.key,
        })
    }
}

/// A token split into its parts, which are untrusted until the signature is verified.
#[derive(Debug)]
pub(crate) struct Compact<'a> {
    pub(crate) algorithm: String,
    pub(crate) key: Option<String>,
    /// The signed bytes: `header.claims`.
    pub(crate) message: &'a [u8],
    claims: &'a [u8],
    pub(crate) signature: Vec<u8>,
}

impl<'a> Compact<'a> {
    pub(crate) fn parse(token: &'a [u8]) -> Result<Self, Refusal> {
        if token.len() > MAX_TOKEN {
            return Err(Refusal::TooLarge(token.len()));
        }
        let mut parts = token.split(|byte| *byte == b'.');
        let (Some(header), Some(claims), Some(signature), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(Refusal::malformed("expected three dot-separated parts"));
        };
        let mut fields = object("header", header)?;
        let signature = decode("signature", signature)?;
        if fields.contains_key("crit") || fields.contains_key("b64") {
            return Err(Refusal::Critical);
        }
        let mut text = |name: &str| match fields.remove(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(Refusal::malformed(format_args!("`{name}` is not a string"))),
        };
        if let Some(kind) = text("typ")? {
            // `typ` is a case-insensitive media type (RFC 7515, section 4.1.9; RFC 9068).
            let short = kind.to_ascii_lowercase();
            let short = short.strip_prefix("application/").unwrap_or(&short);
            if !["jwt", "at+jwt"].contains(&short) {
                return Err(Refusal::OtherType(kind));
            }
        }
        let algorithm = text("alg")?.ok_or_else(|| Refusal::malformed("missing `alg` header"))?;
        Ok(Self {
            algorithm,
            key: text("kid")?,
            message: &token[..header.len() + 1 + claims.len()],
            claims,
            signature,
        })
    }

    pub(crate) fn claims(&self) -> Result<Map<String, Value>, Refusal> {
        object("claims", self.claims)
    }
}

fn decode(what: &str, part: &[u8]) -> Result<Vec<u8>, Refusal> {
    let decoded = BASE64.decode(part);
    decoded.map_err(|why| Refusal::malformed(format_args!("the {what}: {why}")))
}

fn object(what: &str, part: &[u8]) -> Result<Map<String, Value>, Refusal> {
    let object = json::object(&decode(what, part)?);
    object.map_err(|why| Refusal::malformed(format_args!("the {what}: {why}")))
}

/// Signs `claims` with `key` and returns the token in compact form.
pub fn sign(key: &SigningKey, claims: &Map<String, Value>) -> String {
    let mut header = json!({ "alg": key.algorithm(), "typ": "JWT" });
    if let Some(id) = key.id() {
        header["kid"] = id.into();
    }
    let part = |text: &str| BASE64.encode(text.as_bytes());
    let claims = serde_json::to_string(claims).expect("serializing JSON cannot fail");
    let mut token = format!("{}.{}", part(&header.to_string()), part(&claims));
    let signature = key.sign(token.as_bytes());
    token.push('.');
    BASE64.encode_append(&signature, &mut token);
    token
}
