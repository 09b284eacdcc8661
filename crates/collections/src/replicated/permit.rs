//! [`WritePermission`]: whether this node's tickets let it write.
//!
//! The other members enforce access. This local check only provides a prompt, clear error: without
//! it, a rejected write would look like an outage.

use {
    core::time::Duration,
    mosaik_peers::{
        discovery::Discovery,
        tickets::{Denial, Policy, TicketValidator},
    },
    parking_lot::Mutex,
    std::{sync::Arc, time::Instant},
};

/// How long a successful ticket check is cached, since validation costs more than a write.
const CACHE_TTL: Duration = Duration::from_secs(1);

pub(crate) struct WritePermission {
    discovery: Discovery,
    policy: Policy,
    /// The time of the last successful check.
    granted: Mutex<Option<Instant>>,
}

impl WritePermission {
    pub(crate) fn new(discovery: &Discovery, validators: &[Arc<dyn TicketValidator>]) -> Self {
        let whose = "a collection's writers";
        Self {
            discovery: discovery.clone(),
            policy: Policy::of_writers(discovery.links().network_id(), whose, validators),
            granted: Mutex::default(),
        }
    }

    /// Returns whether the node may open a collection as a voter. That choice is final, so a ticket
    /// that cannot be verified until the vendor's collateral arrives does not count against it.
    pub(crate) fn may_vote(&self) -> bool {
        if !self.policy.needs_tickets() {
            return true;
        }
        match self.policy.admit_now(&self.discovery.my_info()) {
            Ok(_) => true,
            Err(why) => matches!(
                why.label(),
                "undecided" | "no_collateral" | "collateral_expired"
            ),
        }
    }

    pub(crate) fn is_granted(&self) -> bool {
        if !self.policy.needs_tickets() {
            return true;
        }
        let is_fresh = |at: &Instant| at.elapsed() < CACHE_TTL;
        if self.granted.lock().as_ref().is_some_and(is_fresh) {
            return true;
        }
        let verdict = self.policy.admit_now(&self.discovery.my_info());
        let is_granted = verdict.is_ok() || verdict == Err(Denial::UNDECIDED);
        *self.granted.lock() = is_granted.then(Instant::now);
        is_granted
    }
}
