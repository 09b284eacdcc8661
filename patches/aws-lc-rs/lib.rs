//! Declares what commonware calls for P-256 signatures and for its own transport's encryption.
//! Byzantine groups use neither.

fn absent() -> ! {
    panic!("this build has no aws-lc-rs; see patches/README.md")
}

pub mod signature {
    pub const ECDSA_P256_SHA256_FIXED: () = ();

    pub enum UnparsedPublicKey {}

    impl UnparsedPublicKey {
        pub fn new<K>(_algorithm: &(), _key: K) -> Self {
            crate::absent()
        }

        pub fn verify(&self, _message: &[u8], _signature: &[u8]) -> std::io::Result<()> {
            match *self {}
        }
    }
}

pub mod aead {
    use std::io::Result;

    pub const CHACHA20_POLY1305: () = ();

    pub type Aad<'a> = &'a [u8];
    pub enum Nonce {}
    pub enum UnboundKey {}
    pub enum LessSafeKey {}

    impl Nonce {
        pub fn assume_unique_for_key(_bytes: [u8; 12]) -> Self {
            crate::absent()
        }
    }

    impl UnboundKey {
        pub fn new(_algorithm: &(), _key: &[u8]) -> Result<Self> {
            crate::absent()
        }
    }

    impl LessSafeKey {
        pub fn new(key: UnboundKey) -> Self {
            match key {}
        }

        pub fn seal_in_place_separate_tag(
            &self,
            _nonce: Nonce,
            _aad: Aad<'_>,
            _data: &mut [u8],
        ) -> Result<Box<[u8]>> {
            match *self {}
        }

        pub fn open_in_place_separate_tag(
            &self,
            _nonce: Nonce,
            _aad: Aad<'_>,
            _tag: &[u8],
            _data: &mut [u8],
        ) -> Result<()> {
            match *self {}
        }
    }
}
