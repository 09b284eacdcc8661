//! Checks that a leader never adds another incarnation of its own node to the group. The leader is
//! still running, so such a member could only be a second process with the same key.

use {
    super::{Fact, Scene, Stateless, Subject},
    crate::chronicle::membership_of,
    mosaik_protocol::consensus::Write,
};

pub(super) const INVARIANT: Stateless =
    Stateless("a leader never admits another incarnation of itself", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, _: &Scene<'_>) -> Result<(), String> {
    let Fact::Writes {
        write: Write::Append(entries),
        ..
    } = fact
    else {
        return Ok(());
    };
    let me = subject.member;
    for members in entries.iter().filter_map(membership_of) {
        let mut others = members.members().map(|(member, _)| *member);
        let other = others.find(|member| member.peer == me.peer && *member != me);
        if let Some(other) = other.filter(|_| subject.leading) {
            return Err(format!("leads as {me} and admits {other}"));
        }
    }
    Ok(())
}
