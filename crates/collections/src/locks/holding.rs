//! [`Holding`]: lets an operator take a lock from its holder.

use {
    super::target::LockTarget,
    crate::{
        Error,
        replicated::release::release_with_retry,
        state::{LeaseOperation, Raw, State},
    },
    bytes::Bytes,
    mosaik_peers::util::{PeerId, impl_debug},
};

/// One acquisition of a lock, by any node. Not a stable API.
pub struct Holding {
    target: LockTarget,
    attempt: Bytes,
    holder: PeerId,
}

impl_debug! { Holding { holder, .. } }

impl Holding {
    /// Reads the current acquisition from the local replica.
    pub(crate) fn of(target: LockTarget) -> Option<Self> {
        let parts = |attempt: &[u8], holder: &[u8]| {
            Some((
                Bytes::copy_from_slice(attempt),
                PeerId::try_from(holder).ok()?,
            ))
        };
        let (attempt, holder) = match &target {
            LockTarget::Single(shared, _) => {
                let held = shared.store.read().state.held.clone()?;
                parts(held.key(), held.value())?
            }
            LockTarget::Named(shared, name) => {
                let (key, content) = (shared.id().derive(&name[..]), shared.store.read());
                let holder = content.state.holder(key.as_bytes())?;
                let held = content
                    .state
                    .items()
                    .find(|held| held.key() == key.as_bytes())?;
                parts(held.value().strip_suffix(holder)?, holder)?
            }
            LockTarget::Remote(..) => return None,
        };
        Some(Self {
            target,
            attempt,
            holder,
        })
    }

    /// Returns the node that acquired the lock.
    pub const fn holder(&self) -> PeerId {
        self.holder
    }

    /// Releases the lock in its holder's place. A later acquisition is not affected.
    #[mosaik_macros::precompiled]
    pub async fn end(&self) -> Result<(), Error<()>> {
        let (target, attempt) = (self.target.clone(), self.attempt.clone());
        let release = move || target.submit(LeaseOperation::Release(Raw(&attempt[..])));
        release_with_retry(release).await.map(drop)
    }
}
