//! JSON Web Keys (RFC 7517; RFC 7518, section 6; RFC 8037, section 2).

use {
    super::{
        EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es256k, Es256kSigningKey, Es384,
        Es384SigningKey, Es512, Es512SigningKey, KeyError, SigningKey, VerifyingKey,
        hmac::{secret, signing_secret},
        rsa::{self, Schemes},
    },
    data_encoding::BASE64URL_NOPAD,
    ring::rsa::{KeyPair, KeyPairComponents, PublicKeyComponents},
    serde_json::{Map, Value},
};

const BAD_FIELD: KeyError = KeyError("a field is missing or is not valid base64url");
const WRONG_LENGTH: KeyError = KeyError("the key has the wrong length");
const OUT_OF_RANGE: KeyError = KeyError("the secret scalar is out of range for the curve");
const SHORT_SECRET: KeyError = KeyError("the secret is too short for its algorithm");
const OTHER_TYPE: KeyError = KeyError("the key type or curve is not supported");

/// The fields of a JSON Web Key.
#[derive(Clone, Copy)]
pub(super) struct Jwk<'a>(pub(super) &'a Map<String, Value>);

impl<'a> Jwk<'a> {
    pub(super) fn id(self) -> Option<&'a str> {
        self.text("kid")
    }

    pub(super) fn public_key(self) -> Result<VerifyingKey, KeyError> {
        if self.text("use").is_some_and(|purpose| purpose != "sig") {
            return Err(KeyError("the key is not for signatures (`use`)"));
        }
        let kind = self.kind()?;
        if kind != "oct" && self.0.contains_key("d") {
            return Err(KeyError(
                "found a private key, but verification needs the public key",
            ));
        }
        if let Some(Value::Array(operations)) = self.0.get("key_ops")
            && !operations.iter().any(|operation| operation == "verify")
        {
            return Err(KeyError("the key is not for verification (`key_ops`)"));
        }
        macro_rules! point {
            ($public:ident) => {{
                let key = $public::from_coordinates(&self.bytes("x")?, &self.bytes("y")?);
                key.ok_or(KeyError("the point is not on the curve"))?.into()
            }};
        }
        let key: VerifyingKey = match (kind, self.text("crv")) {
            ("oct", _) => secret(self.hmac()?, &self.bytes("k")?).ok_or(SHORT_SECRET)?,
            ("RSA", _) => rsa::public(&self.bytes("n")?, &self.bytes("e")?, self.schemes())?,
            ("OKP", Some("Ed25519")) => {
                EdDsa::new(self.bytes("x")?.try_into().map_err(|_| WRONG_LENGTH)?).into()
            }
            ("EC", Some("P-256")) => point!(Es256),
            ("EC", Some("secp256k1")) => point!(Es256k),
            ("EC", Some("P-384")) => point!(Es384),
            ("EC", Some("P-521")) => point!(Es512),
            _ => return Err(OTHER_TYPE),
        };
        self.check_algorithm(key.algorithm())?;
        Ok(key)
    }

    pub(super) fn secret_key(self) -> Result<SigningKey, KeyError> {
        let kind = self.kind()?;
        if kind != "oct" && !self.0.contains_key("d") {
            return Err(KeyError::NOT_SECRET);
        }
        macro_rules! pair {
            ($signing:ident, $public:ident) => {{
                let key = $signing::from_secret(&self.bytes("d")?).ok_or(OUT_OF_RANGE)?;
                let public = $public::from_coordinates(&self.bytes("x")?, &self.bytes("y")?);
                if public != Some(key.verifying_key()) {
                    return Err(KeyError::MISMATCHED_PAIR);
                }
                key.into()
            }};
        }
        let key: SigningKey = match (kind, self.text("crv")) {
            ("oct", _) => signing_secret(self.hmac()?, &self.bytes("k")?).ok_or(SHORT_SECRET)?,
            ("RSA", _) => {
                let (n, e) = (self.bytes("n")?, self.bytes("e")?);
                let pair = KeyPair::from_components(&KeyPairComponents {
                    public_key: PublicKeyComponents { n: &n, e: &e },
                    d: self.bytes("d")?,
                    p: self.bytes("p")?,
                    q: self.bytes("q")?,
                    dP: self.bytes("dp")?,
                    dQ: self.bytes("dq")?,
                    qInv: self.bytes("qi")?,
                });
                rsa::secret((&n, &e), pair, self.schemes())?
            }
            ("OKP", Some("Ed25519")) => {
                let key = self.bytes("d")?.try_into().map_err(|_| WRONG_LENGTH)?;
                let key = EdDsaSigningKey::from_bytes(key);
                if self.bytes("x")? != key.verifying_key().to_bytes() {
                    return Err(KeyError::MISMATCHED_PAIR);
                }
                key.into()
            }
            ("EC", Some("P-256")) => pair!(Es256SigningKey, Es256),
            ("EC", Some("secp256k1")) => pair!(Es256kSigningKey, Es256k),
            ("EC", Some("P-384")) => pair!(Es384SigningKey, Es384),
            ("EC", Some("P-521")) => pair!(Es512SigningKey, Es512),
            _ => return Err(OTHER_TYPE),
        };
        self.check_algorithm(key.algorithm())?;
        Ok(match self.id() {
            Some(id) => key.with_id(id),
            None => key,
        })
    }

    fn text(self, name: &str) -> Option<&'a str> {
        self.0.get(name).and_then(Value::as_str)
    }

    /// Decodes a field. Some providers publish padded or standard base64 instead of base64url.
    fn bytes(self, name: &str) -> Result<Vec<u8>, KeyError> {
        let text = self.text(name).ok_or(BAD_FIELD)?.trim_end_matches('=');
        let text = text.replace('+', "-").replace('/', "_");
        BASE64URL_NOPAD
            .decode(text.as_bytes())
            .map_err(|_| BAD_FIELD)
    }

    fn kind(self) -> Result<&'a str, KeyError> {
        self.text("kty").ok_or(KeyError("missing key type (`kty`)"))
    }

    fn hmac(self) -> Result<&'a str, KeyError> {
        match self.text("alg") {
            Some(name @ ("HS256" | "HS384" | "HS512")) => Ok(name),
            Some(_) => Err(KeyError::OTHER_ALGORITHM),
            None => Err(KeyError("a secret needs its algorithm (`alg`)")),
        }
    }

    fn schemes(self) -> Schemes<'a> {
        self.text("alg").map_or(Schemes::All, Schemes::Only)
    }

    fn check_algorithm(self, own: &str) -> Result<(), KeyError> {
        match self.text("alg") {
            Some(named) if !super::is_named(own, named) => Err(KeyError::OTHER_ALGORITHM),
            _ => Ok(()),
        }
    }
}
