//! [`Keyring`]: a zone's secrets, and the cipher of the members' stores.
//!
//! A record is `key id (8) | nonce (24) | ciphertext | tag (16)`, encrypted with
//! XChaCha20-Poly1305. Nothing on the disk selects an algorithm or turns encryption off.

use {
    super::envelope::{self, Recipient, random},
    bytes::Bytes,
    chacha20poly1305::{AeadInOut, KeyInit, XChaCha20Poly1305},
    core::sync::atomic::{AtomicU64, Ordering},
    mosaik_peers::util::{GroupId, PeerId},
    mosaik_primitives::Digest,
    mosaik_storage::{Cipher, CipherError},
    parking_lot::RwLock,
    serde::{Deserialize, Serialize},
    zeroize::{Zeroize, Zeroizing},
};

/// The file in a member's data directory that holds its [`Backup`].
pub(super) const BACKUP_FILE: &str = "keyring";
const BACKUP_FORMAT: u8 = 1;

pub(super) type Secret = [u8; 32];

/// Deliberately has no `Debug`, because a guest's log goes to its host.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Keyring {
    /// See `OwnerSecret::token`.
    pub(super) token: Digest,
    /// The last secret encrypts new records. The others are kept to decrypt older records.
    pub(super) secrets: Vec<Secret>,
}

impl Keyring {
    pub(super) fn rotate(&mut self) {
        self.secrets.push(random());
    }

    /// Adds the secrets that this keyring lacks. A secret that was replaced never becomes the
    /// current one again.
    pub(super) fn merge(&mut self, other: &Self) {
        let is_newer = other
            .secrets
            .last()
            .is_some_and(|secret| !self.secrets.contains(secret));
        let lacking = other
            .secrets
            .iter()
            .filter(|secret| !self.secrets.contains(secret));
        let lacking: Vec<_> = lacking.copied().collect();
        let at = if is_newer { self.secrets.len() } else { 0 };
        self.secrets.splice(at..at, lacking);
    }

    /// Encrypts the keyring with its current secret, so that an envelope needs to hold only that.
    pub(super) fn seal(&self) -> Option<(Secret, Bytes)> {
        let plaintext = Zeroizing::new(postcard::to_stdvec(self).ok()?);
        let secret = self.secrets.last()?;
        let sealed = Key::new(secret)
            .seal(random(), b"keyring", &plaintext)
            .ok()?;
        Some((*secret, sealed))
    }

    pub(super) fn open(secret: &Secret, sealed: &[u8]) -> Option<Self> {
        let plaintext = Zeroizing::new(Key::new(secret).open(b"keyring", sealed).ok()?);
        postcard::from_bytes(&plaintext).ok()
    }
}

impl Drop for Keyring {
    fn drop(&mut self) {
        self.secrets.zeroize();
    }
}

/// What the owner needs to start a zone again after all its members have stopped.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Backup {
    pub(super) keyring: Keyring,
    /// The groups that exist, and so must not start empty.
    pub(super) groups: Vec<GroupId>,
    pub(super) manifest_version: u64,
    /// The register's voters, and the member that wrote the backup. Without the backups of a
    /// majority, the newest one may lack groups and secrets.
    pub(super) voters: Vec<PeerId>,
    pub(super) writer: Option<PeerId>,
    /// Orders the backups that have the same number of secrets.
    pub(super) position: (u64, u64),
}

impl Backup {
    /// Returns the backup of a zone that has no secrets and no groups yet.
    pub(super) const fn empty(token: Digest) -> Self {
        Self {
            keyring: Keyring {
                token,
                secrets: Vec::new(),
            },
            groups: Vec::new(),
            manifest_version: 0,
            voters: Vec::new(),
            writer: None,
            position: (0, 0),
        }
    }

    pub(super) fn seal(&self, recovery_key: &Digest, zone: &Digest) -> Option<Vec<u8>> {
        let plaintext = Zeroizing::new(postcard::to_stdvec(self).ok()?);
        let sealed = envelope::seal(recovery_key, zone, &plaintext)?;
        Some([&[BACKUP_FORMAT], &*sealed].concat())
    }

    /// Returns `None` unless a member that knew `token` has written `sealed`.
    pub(super) fn open(
        key: &Recipient,
        token: &Digest,
        zone: &Digest,
        sealed: &[u8],
    ) -> Option<Self> {
        let plaintext = key.open(zone, sealed.strip_prefix(&[BACKUP_FORMAT])?)?;
        let backup: Self = postcard::from_bytes(&plaintext).ok()?;
        // Compare the hashes inside the digests, because only that comparison takes constant time.
        (*backup.keyring.token == **token).then_some(backup)
    }
}

struct Key {
    id: [u8; 8],
    cipher: XChaCha20Poly1305,
}

impl Key {
    const HEADER_BYTES: usize = 8 + 24;

    fn new(secret: &Secret) -> Self {
        let key = Zeroizing::new(blake3::derive_key("mosaik zone record key v1", secret));
        let id = blake3::derive_key("mosaik zone record key id v1", secret);
        Self {
            id: *id.first_chunk().expect("a hash is longer"),
            cipher: XChaCha20Poly1305::new((&*key).into()),
        }
    }

    fn seal(
        &self,
        nonce: [u8; 24],
        context: &[u8],
        plaintext: &[u8],
    ) -> Result<Bytes, CipherError> {
        let mut record = Vec::with_capacity(Self::HEADER_BYTES + plaintext.len() + 16);
        for part in [&self.id[..], &nonce, plaintext] {
            record.extend_from_slice(part);
        }
        let body = &mut record[Self::HEADER_BYTES..];
        let tag = self
            .cipher
            .encrypt_inout_detached(&nonce.into(), context, body.into());
        record.extend_from_slice(&tag.map_err(|_| CipherError::NotAuthentic)?);
        Ok(record.into())
    }

    fn open(&self, context: &[u8], record: &[u8]) -> Result<Vec<u8>, CipherError> {
        let open = || {
            let (nonce, rest) = record.strip_prefix(&self.id)?.split_first_chunk::<24>()?;
            let (ciphertext, tag) = rest.split_last_chunk::<16>()?;
            let mut plaintext = ciphertext.to_vec();
            let body = plaintext.as_mut_slice().into();
            let opened =
                self.cipher
                    .decrypt_inout_detached(nonce.into(), context, body, tag.into());
            opened.ok().map(|()| plaintext)
        };
        open().ok_or(CipherError::NotAuthentic)
    }
}

/// The cipher of a member's store. It refuses everything until it is given a keyring.
pub(super) struct StoreCipher {
    keys: RwLock<Vec<Key>>,
    /// A nonce is this random prefix and a count, which saves a system call per record.
    prefix: [u8; 16],
    records: AtomicU64,
}

impl StoreCipher {
    pub(super) fn new() -> Self {
        Self {
            keys: RwLock::default(),
            prefix: random(),
            records: AtomicU64::new(0),
        }
    }

    pub(super) fn install(&self, keyring: &Keyring) {
        *self.keys.write() = keyring.secrets.iter().map(Key::new).collect();
    }

    pub(super) fn secrets(&self) -> usize {
        self.keys.read().len()
    }
}

impl Cipher for StoreCipher {
    fn seal(&self, context: &[u8], plaintext: &[u8]) -> Result<Bytes, CipherError> {
        let mut nonce = [0; 24];
        nonce[..16].copy_from_slice(&self.prefix);
        nonce[16..].copy_from_slice(&self.records.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        let keys = self.keys.read();
        keys.last()
            .ok_or(CipherError::NoKey)?
            .seal(nonce, context, plaintext)
    }

    fn open(&self, context: &[u8], sealed: &[u8]) -> Result<Bytes, CipherError> {
        let keys = self.keys.read();
        let key = keys.iter().rev().find(|key| sealed.starts_with(&key.id));
        key.ok_or(CipherError::NoKey)?
            .open(context, sealed)
            .map(Bytes::from)
    }

    fn random(&self) -> [u8; 16] {
        random()
    }
}

mosaik_peers::util::pinned::shapes!("keyrings": Keyring, Backup);

#[cfg(test)]
mod tests {
    use {super::*, crate::zones::OwnerSecret};

    fn keyring(secrets: &[u8]) -> Keyring {
        Keyring {
            token: Digest::zero(),
            secrets: secrets.iter().map(|byte| [*byte; 32]).collect(),
        }
    }

    fn cipher(secrets: &[u8]) -> StoreCipher {
        let cipher = StoreCipher::new();
        cipher.install(&keyring(secrets));
        cipher
    }

    // Guarantees: A2
    #[test]
    fn a_record_opens_only_unchanged_with_its_secret_and_context() {
        let record = cipher(&[1, 2]).seal(b"here", b"marker").expect("sealed");
        assert!(!record.windows(6).any(|part| part == b"marker"));
        assert_eq!(
            cipher(&[2, 3]).open(b"here", &record).as_deref(),
            Ok(&b"marker"[..])
        );
        assert_eq!(cipher(&[1]).open(b"here", &record), Err(CipherError::NoKey));
        assert_eq!(cipher(&[]).seal(b"here", b""), Err(CipherError::NoKey));
        let own = cipher(&[2]);
        assert_eq!(own.open(b"there", &record), Err(CipherError::NotAuthentic));
        for at in 0..record.len() {
            let mut changed = record.to_vec();
            changed[at] ^= 1;
            assert!(
                own.open(b"here", &changed).is_err() && own.open(b"here", &record[..at]).is_err()
            );
        }
        assert_ne!(own.seal(b"", b"same"), own.seal(b"", b"same"));
    }

    #[test]
    fn merging_keeps_every_secret_and_revives_none() {
        for (own, other, merged) in [
            (&[1][..], &[1, 2, 3][..], &[1, 2, 3][..]),
            (&[1, 2, 3], &[1, 2], &[1, 2, 3]),
            (&[1, 2], &[1, 3], &[1, 2, 3]),
            (&[2, 3], &[1, 2], &[1, 2, 3]),
        ] {
            let mut own = keyring(own);
            own.merge(&keyring(other));
            assert!(own == keyring(merged));
        }
    }

    // Guarantees: A3
    #[test]
    fn a_backup_from_a_stranger_or_another_zone_is_refused() {
        let (owner, zone) = (OwnerSecret::generate(), Digest::random());
        let (key, token) = (owner.recovery_key(&zone), owner.token(&zone));
        let opens = |token_of_writer, zone_of_writer| {
            let backup = Backup::empty(token_of_writer);
            let sealed = backup.seal(&key.public, zone_of_writer).expect("sealed");
            Backup::open(&key, &token, &zone, &sealed).is_some()
        };
        assert!(opens(token, &zone));
        assert!(!opens(Digest::random(), &zone) && !opens(token, &Digest::random()));
    }
}
