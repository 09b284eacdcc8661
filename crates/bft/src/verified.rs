//! [`Verified`]: spares a validator from verifying a signature twice.
//!
//! An envelope arrives from its client and in a block, in either order, and again when it is resent.

use {
    crate::{
        envelope::Envelope,
        limits::{MIN_WEIGHT, POOL_WEIGHT},
    },
    mosaik::Digest,
    parking_lot::Mutex,
    std::{collections::HashSet, sync::Arc},
};

const GENERATION: usize = POOL_WEIGHT / MIN_WEIGHT;

/// The recent authentic envelopes, in a newer and an older generation. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verified(Arc<Mutex<[HashSet<Digest>; 2]>>);

impl Verified {
    pub(crate) fn is_authentic(&self, envelope: &Envelope) -> bool {
        // The id leaves out the signature, and all validators must judge the same bytes alike.
        let key = envelope.id.derive(envelope.signature());
        if self.0.lock().iter().any(|known| known.contains(&key)) {
            return true;
        }
        let is_authentic = envelope.is_authentic();
        if is_authentic {
            let [newer, older] = &mut *self.0.lock();
            if newer.len() == GENERATION {
                *older = core::mem::take(newer);
            }
            newer.insert(key);
        }
        is_authentic
    }
}
