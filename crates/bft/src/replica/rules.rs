//! [`Rules`]: which variants the group accepts, and whether it has left the rules of 0.6.0.
//!
//! Both are part of the replicated state, so a command means the same to every build. A validator
//! whose program differs from that state puts an *offer* in its blocks. The group adopts an offer
//! when every validator has made it since the last checkpoint. At a checkpoint n − f suffice, if
//! the others have proposed nothing. The count starts anew there, so it need not be saved.
//!
//! An offer is a block's first envelope, addressed to no group. It is never executed.

use {
    super::{types::Types, variants::Variants},
    crate::{
        block::Block,
        envelope::{Body, Head, Sealing},
        machine::{Machine, contained, decode_whole},
        message,
        planted::{Plant, planted},
        roster::Validators,
        status::Halt,
    },
    bytes::Bytes,
    mosaik::{Datum, Digest, PeerId},
    std::collections::BTreeMap,
};

/// Later rules need another address, and another marker.
const OFFER_ADDRESS: Digest = mosaik::id!("mosaik-bft/rules/2");
/// The first byte of a checkpoint with agreed types. Those of 0.6.0 start with 0 or 1.
const MARKER: u8 = 2;

pub(crate) struct Rules {
    own: Types,
    /// This program's types, until it has restored a checkpoint.
    founded: Types,
    /// `None` under the rules of 0.6.0, where each replica accepts what its own types decode.
    agreed: Option<Types>,
    /// The variants of commands and of queries that only this program has, or only the group.
    added: [Variants; 2],
    lacked: [Variants; 2],
    /// The changes from the group's types to this program's, unless the group has adopted those.
    offer: Option<Bytes>,
    /// The offer in each validator's latest block since the last checkpoint.
    offers: BTreeMap<PeerId, Option<Bytes>>,
}

/// Returns the head of a validator's offer.
pub(crate) const fn offer_head(sender: PeerId) -> Head {
    Head {
        group: OFFER_ADDRESS,
        sender,
        nonce: [0; 16],
        expiry: 0,
        sealing: Sealing::Plain,
    }
}

pub(super) fn is_offer(head: &Head) -> bool {
    head.group == OFFER_ADDRESS
}

/// Returns whether any item has one of the variants, or `None` if an item does not decode.
fn search<M: Machine>(body: &Body, variants: &Variants) -> Option<bool> {
    fn among<T: Datum>(items: &[Bytes], variants: &Variants) -> Option<bool> {
        let has = |item| Some(variants.occur_in(&decode_whole::<T>(item)?));
        items
            .iter()
            .try_fold(false, |any, item| Some(any | has(item)?))
    }
    let search = if body.is_query {
        among::<M::Query>
    } else {
        among::<M::Command>
    };
    contained(|| search(&body.items, variants)).ok()?
}

impl Rules {
    pub(super) fn new<M: Machine>() -> Self {
        let mut rules = Self {
            own: Types::of::<M>(),
            founded: Types::of::<M>(),
            agreed: None,
            added: Default::default(),
            lacked: Default::default(),
            offer: None,
            offers: BTreeMap::new(),
        };
        rules.set(None).expect("types extend themselves");
        rules
    }

    /// A program may lack agreed variants, so that a deploy can be rolled back while none is used.
    fn set(&mut self, agreed: Option<Types>) -> Result<(), Halt> {
        let current = agreed.as_ref().unwrap_or(&self.founded);
        (self.own.check(current)).or_else(|halt| current.check(&self.own).or(Err(halt)))?;
        let changes = self.own.changes_from(current);
        self.offer = (agreed.is_none() || !changes.is_empty()).then(|| message::encode(&changes));
        let binding = agreed.as_ref().filter(|_| !planted(Plant::DecodesByBuild));
        let binding = binding.unwrap_or(&self.own);
        self.added = self.own.variants_beyond(binding);
        self.lacked = binding.variants_beyond(&self.own);
        self.agreed = agreed;
        self.offers.clear();
        Ok(())
    }

    pub(crate) const fn is_upgraded(&self) -> bool {
        self.agreed.is_some()
    }

    pub(crate) const fn offer(&self) -> Option<&Bytes> {
        self.offer.as_ref()
    }

    /// Returns the validators for whose offers this replica's waits.
    pub(crate) fn awaited(&self, validators: &Validators) -> Vec<PeerId> {
        let lacks = |id: &PeerId| self.offer.is_some() && self.offers.get(id) != Some(&self.offer);
        validators.iter().copied().filter(lacks).collect()
    }

    /// Returns whether the items have a variant that this program knows, and the group does not yet.
    pub(crate) fn are_premature<M: Machine>(&self, body: &Body) -> bool {
        let added = &self.added[usize::from(body.is_query)];
        !added.is_empty() && search::<M>(body, added) == Some(true)
    }

    /// Returns whether the items may have a variant that the group knows, and this program does not.
    /// Such an item cannot be told from a malformed one.
    pub(super) fn may_be_unknown<M: Machine>(&self, body: &Body) -> bool {
        let lacked = &self.lacked[usize::from(body.is_query)];
        !lacked.is_empty() && search::<M>(body, lacked).is_none()
    }

    /// Counts the offer of an executed block. An adopted one applies from the next block on.
    pub(super) fn count(
        &mut self,
        block: &Block,
        validators: &Validators,
        is_checkpoint: bool,
    ) -> Result<(), Halt> {
        let first = block.envelopes.first().filter(|it| is_offer(&it.head));
        let offer = first.map(crate::envelope::Envelope::body);
        self.offers.insert(block.proposer, offer.clone());
        let needed = if is_checkpoint {
            validators.quorum()
        } else {
            validators.len()
        };
        let is_agreed = self.offers.len() >= needed && self.offers.values().all(|it| *it == offer);
        if is_checkpoint {
            self.offers.clear();
        }
        let adopted = offer.filter(|_| is_agreed || planted(Plant::TrustsOneOffer));
        let Some(changes) = adopted.and_then(|it| message::decode(&it)) else {
            return Ok(());
        };
        let current = self.agreed.as_ref().unwrap_or(&self.founded);
        self.set(Some(current.clone().with_changes(changes)))
    }

    /// Returns the start of a checkpoint.
    pub(super) fn save(&self) -> Bytes {
        match &self.agreed {
            Some(agreed) => message::encode(&(MARKER, agreed, &self.founded)),
            None => message::encode(&self.founded),
        }
    }

    /// Reads the start of a checkpoint, and returns the rest. Returns `None` for another format.
    pub(super) fn restore<'s>(&mut self, state: &'s [u8]) -> Option<Result<&'s [u8], Halt>> {
        let (agreed, state) = match state.split_first()? {
            (&MARKER, rest) => postcard::take_from_bytes(rest).map(|(it, rest)| (Some(it), rest)),
            _ => Ok((None, state)),
        }
        .ok()?;
        let rest;
        (self.founded, rest) = postcard::take_from_bytes(state).ok()?;
        let checked = self.own.check(&self.founded);
        Some(checked.and_then(|()| self.set(agreed)).map(|()| rest))
    }
}
