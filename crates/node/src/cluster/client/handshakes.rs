//! The rules of handshakes that the protocols share. Each protocol remembers its own chosen server.

use {
    mosaik_peers::util::{PeerId, inspection::node},
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{History, Rank, Stamp},
        request::{Kind, NoObject, Refusal},
    },
};

/// Ranks a server that has answered. If the `leader` is another of the `servers`, the rank holds
/// the leader's index.
pub fn rank_answer(server: PeerId, leader: Option<Digest>, servers: &[PeerId]) -> Rank {
    match servers.iter().position(|peer| Some(node(peer)) == leader) {
        Some(leader) if servers[leader] != server => Rank::Usable(Some(leader)),
        _ => Rank::Preferred,
    }
}

/// Ranks a server whose handshake has failed.
pub const fn rank_refusal<E>(refusal: &Refusal<E>) -> Rank {
    match refusal.kind {
        _ if refusal.is_final() => Rank::Refused,
        Kind::Unreachable => Rank::Silent,
        _ => Rank::Unavailable,
    }
}

/// Records a reply's stamp, and returns whether the handle's data has been replaced. Only a
/// handshake may accept replaced data. Any other reply that shows it fails, with the text
/// `replaced`.
pub fn note_stamp(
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
