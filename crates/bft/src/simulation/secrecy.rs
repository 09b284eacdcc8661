//! [`Finality`]: tells from the messages alone which blocks are final, and so whether a validator
//! has sent a share of a key too early.

use {
    super::network::Packet,
    crate::{
        block::Draft,
        keys::Purpose,
        message::{self, Message},
        net::{Lane, Peer, Route},
    },
    commonware_codec::DecodeExt,
    commonware_consensus::simplex::{scheme::ed25519::Scheme, types::Vote},
    commonware_cryptography::blake3::Digest as Payload,
    mosaik::Digest,
    std::collections::{BTreeMap, BTreeSet},
};

#[derive(Default)]
pub(super) struct Finality {
    heights: BTreeMap<Digest, u64>,
    /// Who has voted to make each block final.
    votes: BTreeMap<Digest, BTreeSet<Peer>>,
}

impl Finality {
    pub(super) fn overhear_vote(&mut self, packet: &Packet) {
        if packet.lane == Lane::Votes
            && let Some((_, bytes)) = Route::unframe(packet.bytes.clone())
            && let Ok(Vote::<Scheme, Payload>::Finalize(vote)) = Vote::decode(bytes)
        {
            let block = Digest::from_bytes(vote.proposal.payload.0);
            self.votes.entry(block).or_default().insert(packet.from);
        }
    }

    /// Returns `false` if the message has shares for a block that is not final.
    pub(super) fn allows(&mut self, from: Peer, message: &Message, quorum: usize) -> bool {
        match message {
            Message::Block(bytes) => {
                let draft = message::decode::<Draft>(bytes);
                (self.heights).extend(draft.map(|it| (Digest::hash(bytes), it.height)));
                true
            }
            Message::Shares(height, Purpose::Label, shares) if !shares.is_empty() => {
                // The sender's own vote may not have left yet.
                self.votes.iter().any(|(block, voters)| {
                    self.heights.get(block) >= Some(height)
                        && voters.len() + usize::from(!voters.contains(&from)) >= quorum
                })
            }
            _ => true,
        }
    }
}
