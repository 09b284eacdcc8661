//! [`Reserve`]: which guests hold the ticket for which a validator reserves capacity.

use {
    super::Class,
    core::time::Duration,
    mosaik::{Network, PeerId, discovery::Catalog, tickets::TicketValidator},
    parking_lot::{Mutex, RwLock},
    std::{sync::Arc, time::Instant},
    tokio::sync::watch,
};

/// Validating can take a signature check. A ticket may also arrive, expire or be revoked.
const VERDICT_LIFETIME: Duration = Duration::from_secs(1);

/// Clones share the validator.
#[derive(Clone)]
pub(crate) struct Reserve {
    catalog: watch::Receiver<Catalog>,
    validator: Arc<RwLock<Option<Arc<dyn TicketValidator>>>>,
}

/// The class of one guest.
pub(super) struct Standing {
    reserve: Reserve,
    peer: PeerId,
    verdict: Mutex<Option<(Instant, Class)>>,
}

impl Reserve {
    pub(crate) fn new(network: &Network) -> Self {
        Self {
            catalog: network.discovery().catalog_watch(),
            validator: Arc::default(),
        }
    }

    pub(crate) fn set(&self, validator: Arc<dyn TicketValidator>) {
        *self.validator.write() = Some(validator);
    }

    pub(super) fn standing(&self, peer: PeerId) -> Standing {
        Standing {
            reserve: self.clone(),
            peer,
            verdict: Mutex::default(),
        }
    }
}

impl Standing {
    pub(super) fn class(&self) -> Class {
        let Some(validator) = self.reserve.validator.read().clone() else {
            return Class::Preferred;
        };
        let mut verdict = self.verdict.lock();
        if let Some((_, class)) = verdict.filter(|(at, _)| at.elapsed() < VERDICT_LIFETIME) {
            return class;
        }
        let entry = self.reserve.catalog.borrow().get(&self.peer).cloned();
        let is_holder = entry.is_some_and(|entry| entry.validate_ticket(&*validator).is_ok());
        let class = if is_holder {
            Class::Preferred
        } else {
            Class::Anonymous
        };
        verdict.insert((Instant::now(), class)).1
    }
}
