//! [`Shares`]: combines the validators' shares into signatures of the group.

use {
    crate::{
        keys::{Purpose, SIGNATURE_BYTES},
        limits::{BLOCK_WEIGHT, MAX_LIFETIME, MAX_UNCERTIFIED, MIN_SEALED_WEIGHT, SLOT},
        message::Message,
        replica::membership::DealtKey,
        status::{Audit, Rejected},
    },
    bytes::Bytes,
    commonware_codec::{DecodeExt, Encode},
    commonware_cryptography::bls12381::primitives::{
        group::{G1, Share},
        ops::{self, threshold},
        variant::{MinSig, PartialSignature},
    },
    commonware_parallel::Sequential,
    commonware_utils::Participant,
    mosaik::PeerId,
    std::collections::BTreeMap,
};

/// One for each sealed envelope of a block, and for each slot in which envelopes can wait.
const MAX_LABELS: usize = BLOCK_WEIGHT / MIN_SEALED_WEIGHT + (MAX_LIFETIME / SLOT) as usize;

/// The shares for the blocks that have no certificate yet.
#[derive(Debug)]
pub(super) struct Shares {
    own: PeerId,
    /// The first list from each validator. One that is found wrong is emptied.
    lists: BTreeMap<(u64, Purpose), BTreeMap<PeerId, Vec<Bytes>>>,
    /// The lowest height that can need shares.
    first: u64,
    /// This node's share in the serving epoch, if it has one.
    pub(super) secret: Option<Share>,
}

impl Shares {
    pub(super) const fn new(own: PeerId) -> Self {
        Self {
            own,
            lists: BTreeMap::new(),
            first: 0,
            secret: None,
        }
    }

    /// Ignores shares for blocks that are far ahead; their senders repeat them.
    pub(super) fn add(&mut self, from: PeerId, subject: (u64, Purpose), list: Vec<Bytes>) {
        if (self.first..self.first + 2 * MAX_UNCERTIFIED).contains(&subject.0)
            && list.len() <= MAX_LABELS
            && list.iter().all(|share| share.len() == SIGNATURE_BYTES)
        {
            let lists = self.lists.entry(subject).or_default();
            lists.entry(from).or_insert(list);
        }
    }

    /// Signs the messages unless that has been done, and returns the shares to broadcast.
    pub(super) fn sign(&mut self, subject: (u64, Purpose), messages: &[Bytes]) -> Option<Message> {
        let (secret, (height, purpose)) = (self.secret.as_ref()?, subject);
        let lists = self.lists.entry(subject).or_default();
        if lists.contains_key(&self.own) {
            return None;
        }
        let sign = |message: &Bytes| {
            let share = threshold::sign_message::<MinSig>(secret, purpose.namespace(), message);
            share.value.encode()
        };
        let list: Vec<_> = messages.iter().map(sign).collect();
        lists.insert(self.own, list.clone());
        Some(Message::Shares(height, purpose, list))
    }

    /// Returns this validator's shares again, for those that have missed them.
    pub(super) fn own(&self) -> impl Iterator<Item = Message> {
        self.lists.iter().filter_map(|((height, purpose), lists)| {
            let list = lists.get(&self.own)?;
            Some(Message::Shares(*height, *purpose, list.clone()))
        })
    }

    /// Returns the validators whose shares were found wrong.
    pub(super) fn dissenters(&self, subject: (u64, Purpose)) -> Vec<PeerId> {
        let lists = self.lists.get(&subject).into_iter().flatten();
        let wrong = lists.filter(|(_, list)| list.is_empty());
        wrong.map(|(from, _)| *from).collect()
    }

    pub(super) fn forget_before(&mut self, first: u64) {
        self.first = first;
        self.lists = self.lists.split_off(&(first, Purpose::Label));
    }

    /// Returns the group's signature on each message, once there are enough right shares.
    pub(super) fn combine(
        &mut self,
        subject: (u64, Purpose),
        messages: &[Bytes],
        key: &DealtKey,
        audit: &Audit,
    ) -> Option<Vec<Bytes>> {
        let (lists, namespace) = (self.lists.get_mut(&subject)?, subject.1.namespace());
        let (sharing, signers) = (key.sharing(), &key.round.players);
        let required = sharing.required() as usize;
        let mut signatures = Vec::new();
        while let Some(message) = messages.get(signatures.len()) {
            let complete = lists.iter().filter(|(_, it)| it.len() == messages.len());
            let mut chosen: Vec<_> = complete.filter_map(|it| signers.index_of(it.0)).collect();
            if chosen.len() < required {
                return None;
            }
            chosen.sort_by_key(|from| audit.has_misbehaved(&signers[*from]));
            chosen.truncate(required);
            let share_of = |from: &usize| {
                let value = G1::decode(lists[&signers[*from]][signatures.len()].clone()).ok()?;
                let index = Participant::from_usize(*from);
                Some(PartialSignature::<MinSig> { index, value })
            };
            let shares: Vec<_> = chosen.iter().map(share_of).collect();
            // Verifying the result costs as much as verifying one share.
            let combined = threshold::recover(sharing, shares.iter().flatten(), &Sequential).ok();
            let is_right = |signature: &G1| {
                ops::verify_message::<MinSig>(sharing.public(), namespace, message, signature)
                    .is_ok()
            };
            if let Some(signature) = combined.filter(is_right) {
                signatures.push(signature.encode());
                continue;
            }
            let verify = |share| threshold::verify_message(sharing, namespace, message, &share);
            let checked = chosen.into_iter().zip(shares);
            let wrong =
                checked.filter(|(_, share)| share.clone().is_none_or(|it| verify(it).is_err()));
            let wrong: Vec<_> = wrong.map(|(from, _)| signers[from]).collect();
            assert!(!wrong.is_empty(), "right shares give a right signature");
            for from in wrong {
                lists.insert(from, Vec::new());
                match subject.1 {
                    Purpose::Label => audit.blame(from, Rejected::WrongShare),
                    // The header that differs may be this validator's.
                    Purpose::Header | Purpose::Fallback => audit.count(Rejected::WrongShare),
                }
            }
        }
        Some(signatures)
    }
}
