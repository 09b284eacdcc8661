//! [`PlatformKey`], and the files that list such keys.

use {
    crate::{Refusal, policy::digits},
    data_encoding::BASE64URL_NOPAD,
    mosaik_primitives::text,
    serde_json::Value,
};

const MAX_FILE_MIB: usize = 4;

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

impl PlatformKey {
    /// Parses a list of at most 4 MiB in Veraison's form: objects with `implementation-id` and
    /// `instance-id` in hexadecimal, and a JWK in `pkey`. A single object needs no list around it.
    pub fn all_from_json(json: &[u8]) -> Result<Vec<Self>, Refusal> {
        let malformed = |why: String| Refusal::Malformed(format!("the platform keys: {why}"));
        if json.len() > MAX_FILE_MIB << 20 {
            return Err(malformed(format!("more than {MAX_FILE_MIB} MiB")));
        }
        let json = text::decode(json).map_err(|why| malformed(why.to_string()))?;
        let all = match json.parse() {
            Ok(Value::Array(all)) => all,
            Ok(one) => vec![one],
            Err(why) => return Err(malformed(text::json_error(&json, why))),
        };
        let keys = all.iter().zip(1..).map(|(entry, number)| {
            Self::read(entry).map_err(|what| malformed(format!("entry {number} needs {what}")))
        });
        keys.collect()
    }

    fn read(entry: &Value) -> Result<Self, &'static str> {
        Ok(Self {
            implementation: id(&entry["implementation-id"])
                .ok_or("an `implementation-id` of 64 hexadecimal digits")?,
            instance: id(&entry["instance-id"])
                .ok_or("an `instance-id` of 66 hexadecimal digits")?,
            key: point(&entry["pkey"]).ok_or("a JWK on P-256 or P-384 in `pkey`")?,
        })
    }
}

fn id<const N: usize>(field: &Value) -> Option<[u8; N]> {
    hex::decode(digits(field.as_str()?)).ok()?.try_into().ok()
}

fn point(jwk: &Value) -> Option<Vec<u8>> {
    let part = |name: &str| {
        BASE64URL_NOPAD
            .decode(jwk[name].as_str()?.trim_end_matches('=').as_bytes())
            .ok()
    };
    let (x, y) = (part("x")?, part("y")?);
    matches!(
        (jwk["crv"].as_str()?, x.len(), y.len()),
        ("P-256", 32, 32) | ("P-384", 48, 48)
    )
    .then(|| [vec![4], x, y].concat())
}
