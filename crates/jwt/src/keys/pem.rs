//! Keys in PEM (RFC 7468), and the DER structures inside.

use {
    super::{
        EdDsa, EdDsaSigningKey, KeyError, SigningKey, VerifyingKey, ecdsa,
        rsa::{self, Schemes},
    },
    data_encoding::BASE64,
    pkcs8::{DecodePrivateKey, PrivateKeyInfoRef},
    ring::signature::RsaKeyPair,
    spki::{
        AlgorithmIdentifierRef, DecodePublicKey, ObjectIdentifier, SubjectPublicKeyInfoRef,
        der::{
            Decode, Encode, Tagged,
            asn1::{AnyRef, UintRef},
        },
    },
};

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");

const MALFORMED: KeyError = KeyError("the PEM block does not hold what its label says");
const UNSUPPORTED: KeyError = KeyError(
    "unsupported or malformed key; the supported types are RSA, Ed25519, P-256, P-384, P-521 and \
     secp256k1",
);
const ENCRYPTED: KeyError =
    KeyError("encrypted keys are not supported; decrypt the key with `openssl pkey`");
const OTHER_LABEL: KeyError =
    KeyError("unsupported PEM label; convert the key to PKCS #8 (`openssl pkey`), or to a JWK");

/// A PEM block. Unlike the strict decoder in `pkcs8`, this one accepts text that was indented,
/// rewrapped or put on one line, as happens in configuration files.
pub(super) struct Block<'a> {
    label: &'a str,
    rest: &'a str,
}

/// Returns the blocks in `text`, except for the curve parameters that `openssl ecparam` adds.
pub(super) fn blocks(text: &str) -> impl Iterator<Item = Block<'_>> {
    let blocks = text.split("-----BEGIN ").skip(1).map(|block| {
        let (label, rest) = block.split_once("-----").unwrap_or((block, ""));
        Block { label, rest }
    });
    blocks.filter(|block| block.label != "EC PARAMETERS")
}

/// Parses every public key and certificate in `text`.
pub(super) fn public_keys(text: &str) -> Vec<Result<VerifyingKey, KeyError>> {
    let mut last_issuer = None;
    let read = |block: Block<'_>| match block.label {
        "PUBLIC KEY" => from_spki(&block.der()?),
        "RSA PUBLIC KEY" => from_pkcs1(&block.der()?, Schemes::All),
        "CERTIFICATE" => {
            let [issuer, subject, key] = certificate(&block.der()?).ok_or(MALFORMED)?;
            let issuer = Some(issuer).filter(|issuer| *issuer != subject);
            // In a chain, only the first certificate belongs to the signer of tokens.
            if core::mem::replace(&mut last_issuer, issuer) == Some(subject) {
                return Err(KeyError(
                    "the certificate belongs to a certificate authority",
                ));
            }
            from_spki(&key)
        }
        label if label.ends_with("PRIVATE KEY") => Err(KeyError(
            "found a secret key, but the public one is needed; `openssl pkey -pubout` extracts it",
        )),
        _ => Err(OTHER_LABEL),
    };
    blocks(text).map(read).collect()
}

/// Parses a public key whose PEM label lines are missing, as Keycloak displays it.
pub(super) fn unlabelled(text: &str) -> Option<Result<VerifyingKey, KeyError>> {
    let der = base64(text)?;
    SubjectPublicKeyInfoRef::from_der(&der).ok()?;
    Some(from_spki(&der))
}

impl Block<'_> {
    fn der(&self) -> Result<Vec<u8>, KeyError> {
        let end = self.rest.split_once("-----END ");
        let (body, _) = end.ok_or(KeyError("the PEM block has no END line"))?;
        if body.contains("ENCRYPTED") && body.contains("Proc-Type:") {
            return Err(ENCRYPTED);
        }
        base64(body).ok_or(KeyError("the PEM block is not valid base64"))
    }

    pub(super) fn is_secret(&self) -> bool {
        self.label.ends_with("PRIVATE KEY")
    }

    pub(super) fn secret_key(&self) -> Result<SigningKey, KeyError> {
        match self.label {
            "PRIVATE KEY" => from_pkcs8(&self.der()?),
            "RSA PRIVATE KEY" => secret_from_pkcs1(&self.der()?, Schemes::All),
            "EC PRIVATE KEY" => ecdsa::from_sec1(&self.der()?).ok_or(UNSUPPORTED),
            "ENCRYPTED PRIVATE KEY" => Err(ENCRYPTED),
            "PUBLIC KEY" | "RSA PUBLIC KEY" | "CERTIFICATE" => Err(KeyError::NOT_SECRET),
            _ => Err(OTHER_LABEL),
        }
    }
}

fn base64(text: &str) -> Option<Vec<u8>> {
    // Environment variables and JSON strings spell line ends as escapes.
    let text = text.replace("\\n", "").replace("\\r", "");
    let text: String = text.split_whitespace().collect();
    BASE64.decode(text.as_bytes()).ok()
}

/// Returns the schemes of an RSA key, or `None` for another type of key.
fn rsa_schemes(
    algorithm: &AlgorithmIdentifierRef<'_>,
) -> Result<Option<Schemes<'static>>, KeyError> {
    if algorithm.oid != RSA_PSS {
        Ok((algorithm.oid == RSA).then_some(Schemes::All))
    } else if algorithm.parameters.is_none() {
        Ok(Some(Schemes::Pss))
    } else {
        Err(KeyError(
            "RSA-PSS keys with parameters are not supported; use a JWK with `alg`",
        ))
    }
}

fn from_pkcs8(der: &[u8]) -> Result<SigningKey, KeyError> {
    if let Ok(key) = ed25519_dalek::SigningKey::from_pkcs8_der(der) {
        return Ok(EdDsaSigningKey::from_bytes(key.to_bytes()).into());
    }
    let info = PrivateKeyInfoRef::from_der(der).map_err(|_| MALFORMED)?;
    match rsa_schemes(&info.algorithm)? {
        Some(schemes) => secret_from_pkcs1(info.private_key.as_bytes(), schemes),
        None => ecdsa::from_pkcs8(der).ok_or(UNSUPPORTED),
    }
}

fn from_spki(der: &[u8]) -> Result<VerifyingKey, KeyError> {
    if let Ok(key) = ed25519_dalek::VerifyingKey::from_public_key_der(der) {
        return Ok(EdDsa::new(key.to_bytes()).into());
    }
    let info = SubjectPublicKeyInfoRef::from_der(der).map_err(|_| MALFORMED)?;
    match rsa_schemes(&info.algorithm)? {
        Some(schemes) => from_pkcs1(info.subject_public_key.raw_bytes(), schemes),
        None => ecdsa::from_spki(der).ok_or(UNSUPPORTED),
    }
}

/// Parses an `RSAPublicKey` (RFC 8017, appendix A.1.1).
fn from_pkcs1(der: &[u8], schemes: Schemes<'_>) -> Result<VerifyingKey, KeyError> {
    match Vec::<UintRef<'_>>::from_der(der).as_deref() {
        Ok([n, e]) => rsa::public(n.as_bytes(), e.as_bytes(), schemes),
        _ => Err(MALFORMED),
    }
}

/// Parses an `RSAPrivateKey` (RFC 8017, appendix A.1.2).
fn secret_from_pkcs1(der: &[u8], schemes: Schemes<'_>) -> Result<SigningKey, KeyError> {
    match Vec::<UintRef<'_>>::from_der(der).as_deref() {
        Ok([_, n, e, ..]) => {
            let public = (n.as_bytes(), e.as_bytes());
            rsa::secret(public, RsaKeyPair::from_der(der), schemes)
        }
        _ => Err(MALFORMED),
    }
}

/// Returns a certificate's issuer, subject and public key in DER (RFC 5280, section 4.1).
///
/// The certificate only carries a key that the operator trusts, so it is not validated.
fn certificate(der: &[u8]) -> Option<[Vec<u8>; 3]> {
    let parts = Vec::<AnyRef<'_>>::from_der(der).ok()?;
    let fields: Vec<AnyRef<'_>> = parts.first()?.decode_as().ok()?;
    let has_version = fields.first()?.tag().is_context_specific();
    let field = |nth: usize| fields.get(nth + usize::from(has_version))?.to_der().ok();
    Some([field(2)?, field(4)?, field(5)?])
}
