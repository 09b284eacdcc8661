//! Lets the parent's grants cover a derived network's streams, functions and channels.
//!
//! A member presents its service's credentials, and checks its peers against the verdicts that the
//! parent gets from the servers. The secret alone decides who may join.

use {
    crate::Network,
    chrono::{DateTime, Utc},
    mosaik_peers::{
        credentials::Access,
        tickets::{RECHECK_INTERVAL, Ticket},
    },
    std::sync::Arc,
};

/// Applies the parent's `access` to `network`, and keeps renewing the member's ticket. `ticket` is
/// the one in the member's first entry, with the time of its renewal.
pub(super) fn inherit(
    network: &Network,
    access: Arc<Access>,
    (mut ticket, mut renew_at): (Ticket, DateTime<Utc>),
) {
    network.discovery().inherit(&access);
    let (discovery, member) = (network.discovery().clone(), network.local().id());
    let mut file = access.own().to_text();
    network.discovery().tasks().spawn(async move {
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            let is_replaced = core::mem::replace(&mut file, access.own().to_text()) != file;
            if is_replaced || Utc::now() >= renew_at {
                let old = ticket.id();
                (ticket, renew_at) = access.ticket(&member);
                discovery.update_local(|entry| entry.remove_ticket(old).add_ticket(ticket.clone()));
            }
        }
    });
}
