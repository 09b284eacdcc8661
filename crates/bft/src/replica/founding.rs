//! [`Founding`]: the public half of the key generation, which every replica reads from the blocks.

use {
    crate::{
        block::Block,
        charter::Charter,
        keys::{self, GroupKey, Rng},
    },
    bytes::Bytes,
    commonware_codec::Decode,
    commonware_cryptography::{
        bls12381::{
            dkg::feldman_desmedt::{self as dkg, Reveal, SignedDealerLog},
            primitives::{
                sharing::{Mode, Sharing},
                variant::MinSig,
            },
        },
        ed25519::PublicKey,
    },
    commonware_parallel::Sequential,
    commonware_utils::N3f1,
    core::num::NonZeroU32,
    mosaik::Digest,
    std::collections::BTreeMap,
};

pub(crate) type Info = dkg::Info<MinSig, PublicKey>;

#[derive(Debug)]
pub(crate) struct Founding {
    charter: Charter,
    /// The first log of each dealer. None is added once there is a key.
    pub(crate) logs: BTreeMap<usize, Bytes>,
    /// The public polynomial, which verifies the validators' shares.
    pub(crate) sharing: Option<Sharing<MinSig>>,
    /// See [`GroupKey::address`].
    pub(crate) address: Option<Digest>,
}

/// Returns the parameters of a group's key generation, in which every validator deals to all.
pub(crate) fn info(charter: &Charter) -> Info {
    let namespace = [b"mosaik-bft/founding".as_slice(), charter.id().as_bytes()].concat();
    let all = keys::participants(charter);
    let (mode, reveal) = (Mode::NonZeroCounter, Reveal::V1);
    let info = Info::new::<N3f1>(&namespace, 0, None, mode, reveal, all.clone(), all);
    info.expect("a charter has validators")
}

pub(crate) fn size(charter: &Charter) -> NonZeroU32 {
    NonZeroU32::new(charter.size() as u32).expect("a charter has validators")
}

impl Founding {
    pub(crate) fn new(charter: &Charter, logs: BTreeMap<usize, Bytes>, rng: &mut Rng) -> Self {
        let mut founding = Self {
            charter: charter.clone(),
            logs,
            sharing: None,
            address: None,
        };
        founding.conclude(rng);
        founding
    }

    pub(crate) fn key(&self) -> Option<GroupKey> {
        let sharing = self.sharing.as_ref()?;
        Some(GroupKey(*sharing.public()))
    }

    pub(crate) fn read(&mut self, block: &Block, rng: &mut Rng) {
        if let Some(log) = &block.dealer_log
            && self.sharing.is_none()
            && !self.logs.contains_key(&block.proposer)
        {
            self.logs.insert(block.proposer, log.clone());
            self.conclude(rng);
        }
    }

    /// Returns the logs that are well-formed and signed by their proposers.
    pub(crate) fn signed_logs(&self) -> dkg::Logs<MinSig, PublicKey, N3f1> {
        let info = info(&self.charter);
        let mut logs = dkg::Logs::new(info.clone());
        for (proposer, bytes) in &self.logs {
            let proposer = keys::public_key(&self.charter.validators()[*proposer]);
            if let Ok(signed) = SignedDealerLog::decode_cfg(bytes.clone(), &size(&self.charter))
                && let Some((dealer, log)) = signed.check(&info)
                && dealer == proposer
            {
                logs.record(dealer, log);
            }
        }
        logs
    }

    /// The generator only serves batch verification, so all replicas get the same result.
    fn conclude(&mut self, rng: &mut Rng) {
        if self.logs.len() >= self.charter.quorum() {
            // This fails while too few logs are valid.
            let output = dkg::observe(rng, self.signed_logs(), &Sequential).ok();
            self.sharing = output.map(|output| output.public().clone());
            self.address = self.key().map(|key| key.address());
        }
    }
}
