//! [`Blocked`]: why this node cannot use a group.

use {
    super::membership::founding::Reason,
    crate::stall::Stall,
    mosaik_peers::{discovery::TicketVersion, util::PeerId},
    mosaik_protocol::founding::Bar,
};

/// The reasons why a group is unusable. They are copied from the group's status, so that
/// pending calls can watch for changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blocked {
    pub stall: Option<Stall>,
    /// Why the keepers or this node refuse to create the group. Set only once the refusal has
    /// outlasted a grace period.
    pub not_kept: Option<String>,
    /// Why this node does not found the group. It may still join it.
    pub(crate) bar: Option<(Bar, Reason)>,
    pub refused_by: Option<PeerId>,
    /// The tickets that were refused. Without them, adding a ticket does not suspend the refusal.
    pub(crate) refused_tickets: Option<TicketVersion>,
}

impl Blocked {
    /// Returns the text of an error if the name is stored under another id.
    pub fn namesake(&self) -> Option<String> {
        Some(self.reason(Bar::Namesake)?.text(Bar::Namesake))
    }

    pub fn reason(&self, wanted: Bar) -> Option<&Reason> {
        let (bar, reason) = self.bar.as_ref()?;
        (*bar == wanted).then_some(reason)
    }

    /// Returns the member that refuses this node, unless that member has yet to validate a new
    /// ticket.
    pub(crate) fn refuser(&self) -> Option<PeerId> {
        let tickets = self.refused_tickets.as_ref();
        let is_outdated = tickets.is_some_and(TicketVersion::is_outdated);
        self.refused_by.filter(|_| !is_outdated)
    }
}
