//! [`Entropy`]: a random generator that the caller seeds.

use {
    aes::Aes256,
    core::{convert::Infallible, fmt},
    ctr::{
        Ctr128BE,
        cipher::{KeyIvInit, StreamCipher},
    },
    hpke::rand_core::{TryCryptoRng, TryRng},
    zeroize::Zeroizing,
};

/// A cryptographic random generator: AES-256 in counter mode.
///
/// It replaces its key with every use. Its state therefore does not reveal earlier output, such as
/// the slots that a client reserved.
pub struct Entropy(Zeroizing<[u8; 32]>);

impl Entropy {
    /// Creates a generator. Outside tests, `seed` must come from the operating system.
    pub fn new(seed: [u8; 32]) -> Self {
        Self(Zeroizing::new(seed))
    }

    /// Returns random bytes.
    pub fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill(&mut bytes);
        bytes
    }

    /// Returns a number below `bound`, which must not be zero. The bias is at most 2^-64.
    pub fn below(&mut self, bound: u64) -> u64 {
        (u128::from_le_bytes(self.bytes()) % u128::from(bound)) as u64
    }

    fn fill(&mut self, bytes: &mut [u8]) {
        let mut stream = Ctr128BE::<Aes256>::new((&*self.0).into(), &[0; 16].into());
        stream.write_keystream(&mut *self.0);
        stream.write_keystream(bytes);
    }
}

impl fmt::Debug for Entropy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Entropy").finish_non_exhaustive()
    }
}

impl TryRng for Entropy {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::from_le_bytes(self.bytes()))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(u64::from_le_bytes(self.bytes()))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.fill(bytes);
        Ok(())
    }
}

impl TryCryptoRng for Entropy {}
