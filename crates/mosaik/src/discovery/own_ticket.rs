//! [`OwnTicket`]: whether this node would pass its own network-wide ticket requirement.
//!
//! Peers enforce the requirement, and a node that they shut out sees only an outage. This check
//! lets the node name the likely cause, and stop writing on its own once its ticket has lapsed.

use {
    super::state::State,
    crate::{
        peer::PeerInfo,
        tickets::{Denial, Policy, TicketValidator},
        transport::links::Links,
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::sync::Arc,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(400);

pub(super) struct OwnTicket {
    state: Arc<State>,
    /// The latest local entry that was checked, if the validators denied it.
    denied: Mutex<Option<(PeerInfo, Denial)>>,
}

impl OwnTicket {
    pub(super) fn start(
        links: &Links,
        state: &Arc<State>,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Arc<Self> {
        let own = Arc::new(Self {
            state: Arc::clone(state),
            denied: Mutex::default(),
        });
        // Unlike other policies, this kind does not log or count a missing ticket.
        let policy = Policy::of_writers(links.network_id(), "its own network", validators);
        let watched = Arc::clone(&own);
        links.tasks().spawn(async move {
            loop {
                let entry = PeerInfo::signed(watched.state.me(), None);
                let denial = policy.admit(&entry).await.err();
                *watched.denied.lock() = denial.map(|denial| (entry, denial));
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        });
        own
    }

    /// Returns why the validators deny this node. A denial ends as soon as the node's tickets
    /// change, so that a program can write right after adding one.
    pub(super) fn denial(&self) -> Option<Denial> {
        let (entry, denial) = self.denied.lock().clone()?;
        let me = self.state.me();
        entry.tickets().iter().eq(me.tickets()).then_some(denial)
    }
}
