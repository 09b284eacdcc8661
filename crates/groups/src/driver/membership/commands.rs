//! Prevents bonds between members whose programs would misread each other's commands.
//!
//! The first message of a bond is the shape of the sender's commands, so a conflict ends the bond
//! before any entry is accepted.

use {
    crate::{
        GroupConfig,
        driver::{
            inbox::Slot,
            io::{Io, peer_key},
            member::Member,
        },
        lanes::{Frame, LaneSender},
    },
    mosaik_peers::{
        transport::close::groups as reasons,
        util::{
            PeerId,
            inspection::{node, problem_kind, report::Problem},
            report,
        },
    },
    mosaik_primitives::shape::Shape,
};

/// The first byte of a [`Frame::Sync`] with a shape.
pub(super) const SHAPE_TAG: u8 = 2;

/// Sends the shape of a program's commands. Returns `false` if the lane is full, so that the
/// handshake must be repeated.
pub(super) fn announce(config: &GroupConfig, lane: &LaneSender, slot: Slot) -> bool {
    if !config.is_programs() {
        return true;
    }
    let wire = (config.commands)().map(|shape| shape.to_exact_wire());
    let message = [&[SHAPE_TAG], &wire.unwrap_or_default()[..]]
        .concat()
        .into();
    lane.send(Frame::Sync { slot, message }).is_ok()
}

impl Member {
    /// Compares a peer's command shape with this member's. The shape may arrive while this node is
    /// still validating the hello that completes the bond.
    pub(super) fn on_commands(&mut self, peer: PeerId, wire: &[u8], io: &mut Io) {
        let key = peer_key(&peer);
        let bond = self.membership.bonds.get_mut(&key);
        let Some(bond) = bond.filter(|bond| bond.evidence.is_proven && self.config.is_programs())
        else {
            return;
        };
        let shapes = (self.config.commands)().zip(Shape::from_wire(wire).ok());
        bond.evidence.conflict =
            shapes.and_then(|(ours, theirs)| ours.positional_conflict(&theirs));
        if bond.evidence.conflict.is_some() {
            self.close_bond(key, reasons::InvalidHandshake::REASON.code, io);
        }
        self.review_conflicts(io);
    }

    /// Reports a peer with conflicting commands, and keeps this member from founding a second copy
    /// of that peer's group.
    pub(super) fn review_conflicts(&mut self, io: &mut Io) {
        let bonds = self.membership.bonds.values();
        let conflict = bonds
            .filter(|bond| self.could_write(&bond.peer))
            .find_map(|bond| Some((bond.peer, bond.evidence.conflict.clone()?)));
        if core::mem::replace(&mut self.membership.has_conflict, conflict.is_some())
            != conflict.is_some()
        {
            self.review_founding(io);
        }
        let Some((peer, why)) = conflict else {
            return self.shared.withdraw(problem_kind::INCOMPATIBLE_COMMANDS);
        };
        self.shared.raise(report!(Problem {
            is_error: true,
            kind: problem_kind::INCOMPATIBLE_COMMANDS.to_owned(),
            subject: self.config.subject(),
            peers: vec![node(&peer)],
            detail: format!(
                "this node and {} would misread each other's commands: here, {why}",
                peer.fmt_short()
            ),
            remedy: "Undo the change to the command type, and append a new variant instead."
                .to_owned(),
        }));
    }
}
