//! [`CachingVerifier`]: avoids verifying the same signature twice.
//!
//! Many quotes share Intel's signatures on the collateral and the intermediate certificates. A
//! signature's validity depends only on the key, the message and the signature, so cached results
//! never go stale. Dates and revocation are still checked every time.

use {
    dcap_qvl::{
        config::{Config, CryptoProvider, EcdsaSigEncoder},
        crypto::RingCrypto,
        signature::DerSigEncoder,
        x509::X509CertBackend,
    },
    parking_lot::Mutex,
    ring::digest::{Context, SHA256},
    rustls_pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm},
    std::{collections::HashSet, sync::LazyLock},
};

/// Capacity of each of the signature cache's two sets, `latest` and `before`.
const GENERATION_SIZE: usize = 512;

/// The default `dcap-qvl` configuration, with a cache of valid signatures added.
pub(super) struct CachingVerifier;

impl Config for CachingVerifier {
    type Crypto = Self;
    type SigEncoder = DerSigEncoder;
    type X509 = X509CertBackend;
}

impl CryptoProvider for CachingVerifier {
    fn sig_algo() -> &'static dyn SignatureVerificationAlgorithm {
        &EcdsaP256
    }

    fn sha256(data: &[u8]) -> [u8; 32] {
        RingCrypto::sha256(data)
    }

    fn sha384(data: &[u8]) -> [u8; 48] {
        RingCrypto::sha384(data)
    }
}

/// Verifies an ECDSA P-256 signature given as `r` followed by `s`.
pub(super) fn is_signed(key: &[u8], message: &[u8], signature: &[u8; 64]) -> bool {
    let (r, s) = signature.split_at(32);
    let encoded = DerSigEncoder::encode_ecdsa_sig(r, s);
    encoded.is_ok_and(|encoded| EcdsaP256.verify_signature(key, message, &encoded).is_ok())
}

#[derive(Debug)]
struct EcdsaP256;

impl SignatureVerificationAlgorithm for EcdsaP256 {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        static CACHE: LazyLock<Mutex<Cache>> = LazyLock::new(Mutex::default);
        let checked = digest([public_key, message, signature]);
        if CACHE.lock().has(&checked) {
            return Ok(());
        }
        RingCrypto::sig_algo().verify_signature(public_key, message, signature)?;
        CACHE.lock().add(checked);
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        RingCrypto::sig_algo().public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        RingCrypto::sig_algo().signature_alg_id()
    }
}

fn digest(parts: [&[u8]; 3]) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&part.len().to_be_bytes());
        context.update(part);
    }
    let mut digest = [0; 32];
    digest.copy_from_slice(context.finish().as_ref());
    digest
}

/// A two-generation cache of valid signatures, which retains recently used entries.
#[derive(Default)]
struct Cache {
    latest: HashSet<[u8; 32]>,
    /// Older entries, dropped when `latest` fills up. A cache hit moves an entry back to `latest`.
    before: HashSet<[u8; 32]>,
}

impl Cache {
    fn has(&mut self, checked: &[u8; 32]) -> bool {
        if self.latest.contains(checked) {
            return true;
        }
        let is_known = self.before.remove(checked);
        if is_known {
            self.add(*checked);
        }
        is_known
    }

    fn add(&mut self, checked: [u8; 32]) {
        if self.latest.len() >= GENERATION_SIZE {
            self.before = std::mem::take(&mut self.latest);
        }
        self.latest.insert(checked);
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        ring::{
            rand::SystemRandom,
            signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
        },
    };

    #[test]
    fn cached_signature_is_valid_only_for_its_key_and_message() {
        let random = SystemRandom::new();
        let keys = [0, 1].map(|_| {
            let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
            let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
            EcdsaKeyPair::from_pkcs8(algorithm, key.as_ref(), &random).unwrap()
        });
        let signature = keys[0].sign(&random, b"message").unwrap();
        let signature: [u8; 64] = signature.as_ref().try_into().unwrap();
        let key = |which: usize| keys[which].public_key().as_ref();
        for _ in 0..3 {
            assert!(is_signed(key(0), b"message", &signature));
            assert!(!is_signed(key(1), b"message", &signature));
            assert!(!is_signed(key(0), b"messag", &signature));
            let mut other = signature;
            other[40] ^= 1;
            assert!(!is_signed(key(0), b"message", &other));
        }
    }

    #[test]
    fn cache_is_bounded_and_keeps_entries_in_use() {
        let mut cache = Cache::default();
        cache.add(digest([b"collateral", b"", b""]));
        for number in 0..10 * GENERATION_SIZE {
            assert!(cache.has(&digest([b"collateral", b"", b""])));
            cache.add(digest([b"quote", &number.to_be_bytes(), b""]));
            assert!(cache.latest.len() + cache.before.len() <= 2 * GENERATION_SIZE);
        }
        assert!(!cache.has(&digest([b"quote", &0_usize.to_be_bytes(), b""])));
    }
}
