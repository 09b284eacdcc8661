//! Leadership is transferred only to a member that has stored the leader's whole log (Raft
//! dissertation, section 3.10).

use {
    super::{Fact, Scene, Stateless, Subject},
    mosaik_protocol::consensus::Body,
};

pub(super) const INVARIANT: Stateless = Stateless(
    "leadership is transferred only to an up-to-date member",
    see,
);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    let Fact::Sends(message) = fact else {
        return Ok(());
    };
    if !matches!(message.body, Body::TimeoutNow) {
        return Ok(());
    }
    let ours = subject.written.last().index;
    let images = scene.undamaged(message.to).chain(scene.stored(&message.to));
    match images.map(crate::disk::Image::covers).max() {
        Some(theirs) if theirs < ours => Err(format!(
            "tells {} to campaign with its log at {theirs} instead of {ours}",
            message.to
        )),
        _ => Ok(()),
    }
}
