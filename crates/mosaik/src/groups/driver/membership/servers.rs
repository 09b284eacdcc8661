//! Keeps a member from founding a second copy of what others may keep: servers, if the member has no role, or a node with
//! another release or key. The member may still join their group.

use {
    crate::{
        groups::{
            GroupConfig,
            driver::{io::Io, member::Member},
            keeping::HostingMode,
            known_servers::{self, Reservation},
            peer_policy::Side,
        },
        util::inspection::report::Problem,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::RoleName,
};

/// Reaching a running server normally takes less than this.
const GRACE: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct Servers {
    barred_since: Option<Instant>,
    shown: Option<Reservation>,
    /// Whether the member has joined its group, and noted whether servers keep that.
    is_noted: bool,
}

impl Servers {
    pub(super) const fn bar_founding(&self) -> bool {
        self.barred_since.is_some()
    }
}

/// Returns the incompatible peer that may hold the group.
pub(in crate::groups::driver) fn incompatible_peer(
    config: &GroupConfig,
    io: &Io,
) -> Option<Reservation> {
    // Only the registry founds an unlisted group, and it knows whether the group exists.
    let other = (!config.naming.is_unlisted).then(|| io.discovery.incompatible_peer())?;
    other.map(Reservation::Incompatible)
}

impl Member {
    pub(in crate::groups::driver) fn review_servers(&mut self, io: &mut Io) {
        let (group, name) = (*self.config.group_id(), self.config.naming.on_servers);
        let is_exempt = name.is_none() && matches!(self.config.hosting_mode, HostingMode::Exempt);
        let could_copy = !is_exempt && self.shared.kept.is_none() && io.warden.is_none();
        let is_fresh = self.core.role() == RoleName::Fresh;
        if could_copy
            && !is_fresh
            && !core::mem::replace(&mut self.membership.servers.is_noted, true)
            && let Some(stamp) = self.bonded_server().and_then(|side| side.stamp)
        {
            known_servers::note_use(&io.discovery, stamp.cluster, group, name);
        }
        let other = is_fresh
            .then(|| incompatible_peer(&self.config, io))
            .flatten();
        let reservation = other.or_else(|| {
            let keys = [name.unwrap_or(group), group];
            let may_found = could_copy && is_fresh && !self.membership.observes;
            may_found.then(|| io.known_servers().reservation(&keys))?
        });
        let before = self.membership.servers.barred_since;
        let since = reservation.map(|_| before.unwrap_or(io.now));
        if since != before {
            self.membership.servers.barred_since = since;
            self.review_founding(io);
        }
        self.show_reservation(reservation.filter(|_| {
            since.is_some_and(|since| io.now.since(since) >= GRACE)
                && (other.is_some() || self.bonded_server().is_none())
                // These have more exact reports.
                && !self.membership.namesakes.exist()
                && !self.membership.is_refused
        }));
    }

    fn bonded_server(&self) -> Option<Side> {
        let bonds = self
            .membership
            .bonds
            .values()
            .filter(|bond| bond.up.is_some());
        bonds
            .filter_map(|bond| bond.side)
            .find(|side| side.is_keeper)
    }

    fn show_reservation(&mut self, reservation: Option<Reservation>) {
        let before = core::mem::replace(&mut self.membership.servers.shown, reservation);
        if before == reservation {
            return;
        }
        if let Some(before) = before {
            self.shared.withdraw(before.kind());
        }
        if let Some(reservation) = reservation {
            self.shared.raise(Problem {
                is_error: true,
                kind: reservation.kind().to_owned(),
                subject: self.config.subject(),
                peers: Vec::new(),
                detail: reservation.detail(),
                remedy: reservation.remedy(),
            });
        }
        let why = reservation.as_ref().map(ToString::to_string);
        self.shared
            .blocked
            .send_modify(|blocked| blocked.not_kept = why);
    }
}
