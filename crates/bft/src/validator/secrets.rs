//! [`Secrets`]: what a validator must remember of each round of the key generation.

use {super::disk::Disk, crate::status::Halt, bytes::Bytes, mosaik::PeerId};

pub(crate) struct Secrets(pub(crate) Box<dyn Disk>);

/// The keys sort by round, and within it in this order.
#[derive(Clone, Copy)]
pub(super) enum Secret {
    /// The seed of this validator's dealing. With it, the dealing discloses the previous share.
    Seed,
    Log,
    /// What a dealer has sent to this validator. These add up to its share.
    Dealing(PeerId),
}

fn key(round: u64, kind: u8, rest: &[u8]) -> Vec<u8> {
    [round.to_be_bytes().as_slice(), &[kind], rest].concat()
}

impl Secret {
    const DEALING: u8 = 2;

    fn key(self, round: u64) -> Vec<u8> {
        match self {
            Self::Seed => key(round, 0, &[]),
            Self::Log => key(round, 1, &[]),
            Self::Dealing(dealer) => key(round, Self::DEALING, dealer.as_bytes()),
        }
    }
}

impl Secrets {
    pub(super) fn get(&self, round: u64, secret: Secret) -> Result<Option<Bytes>, Halt> {
        self.0.get(&secret.key(round))
    }

    /// Returns once the secret is on disk.
    pub(super) fn keep(&mut self, round: u64, secret: Secret, value: Bytes) -> Result<(), Halt> {
        let changes = [(secret.key(round), Some(value))];
        self.0.commit(changes.into())
    }

    /// Erases everything from which a share of an earlier round than this one can be computed.
    pub(super) fn erase_before(&mut self, round: u64) -> Result<(), Halt> {
        let keys = self.0.keys(&[], &key(round, Secret::DEALING, &[]))?;
        if keys.is_empty() {
            return Ok(());
        }
        let changes = keys.into_iter().map(|key| (key, None));
        self.0.commit(changes.collect())
    }
}
