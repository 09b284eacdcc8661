//! The rules of handshakes that the protocols share. Each keeps its chosen server by itself.

use {
    crate::util::{PeerId, inspection::node},
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{History, Rank, Stamp},
        request::{Kind, NoObject, Refusal},
    },
};

/// Ranks a server that has answered. It points to the `leader` if that is another of the `servers`.
pub(crate) fn rank_answer(server: PeerId, leader: Option<Digest>, servers: &[PeerId]) -> Rank {
    match servers.iter().position(|peer| Some(node(peer)) == leader) {
        Some(leader) if servers[leader] != server => Rank::Usable(Some(leader)),
        _ => Rank::Preferred,
    }
}

/// Ranks a server whose handshake has failed.
pub(crate) const fn rank_refusal<E>(refusal: &Refusal<E>) -> Rank {
    match refusal.kind {
        _ if refusal.is_final() => Rank::Refused,
        Kind::Unreachable => Rank::Silent,
        _ => Rank::Unavailable,
    }
}

/// Notes a reply's stamp, and returns whether the handle's data has been replaced. Only a handshake
/// may find that: any other reply then fails, with the text `replaced`.
pub(crate) fn note_stamp(
    history: &mut History,
    stamp: Option<Stamp>,
    is_handshake: bool,
    replaced: &str,
) -> Result<bool, Refusal<NoObject>> {
    if is_handshake {
        Ok(history.greeted(stamp))
    } else if history.answered(stamp) {
        Ok(false)
    } else {
        Err(Refusal::unconfirmed(replaced))
    }
}
