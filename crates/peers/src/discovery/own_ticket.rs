//! [`OwnTicket`]: whether this node would pass its own network-wide ticket requirement.
//!
//! Peers enforce the requirement, and a node that they refuse sees only an outage. This check lets
//! the node name the likely cause, and stop writing by itself once its ticket has lapsed.

use {
    super::state::State,
    crate::{
        peer::PeerInfo,
        tickets::{Policy, TicketValidator, Verdict},
        transport::links::Links,
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::sync::Arc,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(400);

pub(super) struct OwnTicket {
    state: Arc<State>,
    /// The latest local entry that was checked, and the verdict on it.
    checked: Mutex<Option<(PeerInfo, Verdict)>>,
}

impl OwnTicket {
    pub(super) fn start(
        links: &Links,
        state: &Arc<State>,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Arc<Self> {
        let own = Arc::new(Self {
            state: Arc::clone(state),
            checked: Mutex::default(),
        });
        // Unlike other policies, this kind does not log or count a missing ticket.
        let policy = Policy::of_writers(links.network_id(), "its own network", validators);
        let watched = Arc::clone(&own);
        links.tasks().spawn(async move {
            loop {
                let entry = PeerInfo::signed(watched.state.me(), None);
                let verdict = policy.admit(&entry).await;
                *watched.checked.lock() = Some((entry, verdict));
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        });
        own
    }

    /// Returns the verdict on this node, or `None` if its tickets have changed since the last
    /// check. A program can thus write right after adding a ticket.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        let (entry, verdict) = self.checked.lock().clone()?;
        let me = self.state.me();
        entry.tickets().iter().eq(me.tickets()).then_some(verdict)
    }
}
