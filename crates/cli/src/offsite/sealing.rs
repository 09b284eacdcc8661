//! The stored form of an object: a checksum, which servers can verify without a key, and the content.
//!
//! Encryption is HPKE (RFC 9180) with X25519, HKDF-SHA256 and ChaCha20-Poly1305. It does not prove who made a backup.

use {
    crate::{failure::Failure, files},
    bytes::Bytes,
    core::fmt,
    data_encoding::HEXLOWER,
    hpke::{
        Deserializable, Kem, OpModeR, OpModeS, Serializable, aead::ChaCha20Poly1305,
        kdf::HkdfSha256, kem::X25519HkdfSha256 as X25519,
    },
    std::path::Path,
};

const PUBLIC: &str = "backup-public-";
const SECRET: &str = "backup-secret-";
const KEY_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const CONTEXT: &str = "mosaik backup chunk 1";

#[derive(Clone, Copy)]
pub(crate) struct PublicKey([u8; KEY_BYTES]);

#[derive(Clone, Copy)]
pub(crate) struct SecretKey([u8; KEY_BYTES]);

/// Without check digits, a mistyped public key would show only when no backup can be decrypted.
fn encode(label: &str, key: &[u8; KEY_BYTES]) -> String {
    format!(
        "{label}{}{}",
        HEXLOWER.encode(key),
        &checksum(label, key).to_hex()[..8]
    )
}

fn decode(label: &str, text: &str) -> Option<[u8; KEY_BYTES]> {
    let text = text.trim().to_ascii_lowercase();
    let key = *HEXLOWER
        .decode(text.strip_prefix(label)?.as_bytes())
        .ok()?
        .first_chunk()?;
    (encode(label, &key) == text).then_some(key)
}

impl PublicKey {
    /// The error does not quote `text`, which may be the secret key.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        decode(PUBLIC, text).map(Self).ok_or_else(|| Failure::usage(format!(
            "--backup-public-key (MOSAIK_BACKUP_PUBLIC_KEY) is mistyped or no public key; expected the {PUBLIC}… that `mosaik backup keygen` prints"
        )))
    }

    /// Returns the check digits, with which the key's text ends.
    pub(super) fn fingerprint(&self) -> String {
        checksum(PUBLIC, &self.0).to_hex()[..8].to_owned()
    }

    fn encrypt(&self, content: &[u8]) -> Result<Vec<u8>, hpke::HpkeError> {
        let (encapsulated, ciphertext) =
            hpke::single_shot_seal::<ChaCha20Poly1305, HkdfSha256, X25519>(
                &OpModeS::Base,
                &Deserializable::from_bytes(&self.0)?,
                CONTEXT.as_bytes(),
                content,
                &[],
            )?;
        Ok([&encapsulated.to_bytes()[..], &ciphertext].concat())
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode(PUBLIC, &self.0))
    }
}

impl SecretKey {
    pub(crate) fn create(file: &Path) -> Result<Self, Failure> {
        let seed = *mosaik::Digest::random().as_bytes();
        files::create_secret_file(file, &encode(SECRET, &seed))?;
        Ok(Self(seed))
    }

    pub(crate) fn read(file: &Path) -> Result<Self, Failure> {
        if decode(SECRET, &file.to_string_lossy()).is_some() {
            return Err(Failure::usage(
                "--key-file takes a file's path, not its secret content",
            ));
        }
        decode(SECRET, &files::read_secret(file)?)
            .map(Self)
            .ok_or_else(|| {
                files::in_file(
                    file,
                    "expected the secret key that `mosaik backup keygen` writes",
                )
            })
    }

    pub(crate) fn public(&self) -> PublicKey {
        PublicKey(X25519::derive_keypair(&self.0).1.to_bytes().into())
    }

    fn decrypt(&self, body: &[u8]) -> Option<Vec<u8>> {
        let (encapsulated, ciphertext) = body.split_at_checked(KEY_BYTES)?;
        hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, X25519>(
            &OpModeR::Base,
            &X25519::derive_keypair(&self.0).0,
            &Deserializable::from_bytes(encapsulated).ok()?,
            CONTEXT.as_bytes(),
            ciphertext,
            &[],
        )
        .ok()
    }
}

fn checksum(name: &str, body: &[u8]) -> blake3::Hash {
    blake3::keyed_hash(blake3::hash(name.as_bytes()).as_bytes(), body)
}

/// Returns a chunk's name. It depends on the key, so that a backup never reuses what another key has encrypted.
pub(super) fn hash(content: &[u8], key: Option<PublicKey>) -> String {
    let key = blake3::derive_key(CONTEXT, &key.map_or([0; KEY_BYTES], |key| key.0));
    blake3::keyed_hash(&key, content).to_string()
}

pub(super) fn sealed_bytes(content_bytes: usize, key: Option<PublicKey>) -> u64 {
    (blake3::OUT_LEN + content_bytes + key.map_or(0, |_| KEY_BYTES + TAG_BYTES)) as u64
}

pub(super) fn seal(
    name: &str,
    mut body: Vec<u8>,
    key: Option<PublicKey>,
) -> Result<Bytes, Failure> {
    if let Some(key) = key {
        body = key
            .encrypt(&body)
            .map_err(|error| Failure::new(format!("cannot encrypt: {error}")))?;
    }
    // A second buffer for each chunk would add much to a server's memory.
    let sum = checksum(name, &body);
    body.reserve_exact(blake3::OUT_LEN);
    body.splice(..0, *sum.as_bytes());
    Ok(body.into())
}

/// Returns `None` if the object is damaged. Without a key, an encrypted one stays encrypted.
pub(super) fn open(name: &str, stored: &[u8], key: Option<SecretKey>) -> Option<Vec<u8>> {
    let (_, body) = stored
        .split_first_chunk::<{ blake3::OUT_LEN }>()
        .filter(|(sum, body)| checksum(name, body) == **sum)?;
    key.map_or_else(|| Some(body.to_vec()), |key| key.decrypt(body))
}
