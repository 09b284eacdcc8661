//! Validators that break the protocol on purpose, for the demo and the simulation.
//!
//! A corrupt validator runs the honest code, and its messages are changed as they leave. So that
//! code has no switches for misbehaving.

use {
    crate::{
        block::Draft,
        charter::Charter,
        message::{self, Message},
        net::{Absence, Lane, Peer, Route, Wire},
        validator::engine,
    },
    bytes::Bytes,
    commonware_codec::{DecodeExt, Encode},
    commonware_consensus::simplex::{
        scheme::ed25519::Scheme,
        types::{Notarize, Vote},
    },
    commonware_cryptography::{blake3::Digest as Payload, ed25519::PrivateKey},
    mosaik::{Digest, PeerId},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

/// Returns the messages that a peer gets in place of one. For each block that replaces a proposal,
/// the peer also gets the validator's vote.
pub(crate) type Tamper = Box<dyn FnMut(Peer, Message) -> Vec<Message> + Send>;

struct Corrupt {
    wire: Arc<dyn Wire>,
    /// `None` unless the validator is a founder.
    scheme: Option<Scheme>,
    tamper: Mutex<Tamper>,
    /// For each peer, the last block that was replaced and the blocks that replaced it.
    twins: Mutex<BTreeMap<Peer, (Digest, Vec<Digest>)>>,
}

pub(crate) fn wrap(
    wire: Arc<dyn Wire>,
    charter: &Charter,
    signer: &PrivateKey,
    tamper: Tamper,
) -> Arc<dyn Wire> {
    Arc::new(Corrupt {
        wire,
        scheme: engine::scheme(charter.id(), charter.founders(), signer),
        tamper: Mutex::new(tamper),
        twins: Mutex::default(),
    })
}

/// Replaces each block that validator `own` proposes.
pub(crate) fn proposals(
    own: PeerId,
    mut replace: impl FnMut(PeerId, Draft) -> Vec<Draft> + Send + 'static,
) -> Tamper {
    Box::new(move |to, message| {
        if let (Peer::Validator(to), Message::Block(bytes)) = (to, &message)
            && let Some(draft) = message::decode::<Draft>(bytes)
            && draft.proposer == own
        {
            let drafts = replace(to, draft).into_iter();
            return drafts
                .map(|it| Message::Block(message::encode(&it)))
                .collect();
        }
        vec![message]
    })
}

/// Returns how many places `to` is after `own` among the founders, or 0 for another node.
pub(crate) fn rank(charter: &Charter, own: &PeerId, to: &PeerId) -> usize {
    let founders = charter.founders();
    let both = founders.index_of(own).zip(founders.index_of(to));
    both.map_or(0, |(own, to)| (to + founders.len() - own) % founders.len())
}

/// Proposes no envelope at all. On every fourth turn, the validators get different blocks, and one
/// of them gets both.
pub(crate) fn equivocate_and_censor(charter: &Charter, own: PeerId) -> Tamper {
    let (size, charter) = (charter.founders().len(), charter.clone());
    proposals(own, move |to, mut draft| {
        draft.envelopes.clear();
        let mut twin = draft.clone();
        twin.stamp += 1;
        match ((draft.view as usize / size) % 4, rank(&charter, &own, &to)) {
            (3, 1) => vec![draft, twin],
            (3, rank) if rank % 2 == 0 => vec![twin],
            _ => vec![draft],
        }
    })
}

fn digest_of(message: &Message) -> Option<Digest> {
    match message {
        Message::Block(bytes) => Some(Digest::hash(bytes)),
        _ => None,
    }
}

impl Corrupt {
    fn send_data(&self, to: Peer, message: Message) {
        let original = digest_of(&message);
        let messages = (self.tamper.lock())(to, message);
        let twins: Vec<_> = messages.iter().filter_map(digest_of).collect();
        if let Some(original) = original.filter(|it| twins.iter().any(|twin| twin != it)) {
            self.twins.lock().insert(to, (original, twins));
        }
        for message in messages {
            self.wire.send(to, Lane::Data, message::encode(&message));
        }
    }

    /// Returns the votes that replace this one.
    fn twin_votes(&self, to: Peer, vote: &Bytes) -> Option<Vec<Bytes>> {
        let (epoch, vote) = Route::unframe(vote.clone())?;
        let Ok(Vote::<Scheme, Payload>::Notarize(vote)) = Vote::decode(vote) else {
            return None;
        };
        let (original, twins) = self.twins.lock().get(&to)?.clone();
        let sign = |twin: &Digest| {
            let mut proposal = vote.proposal.clone();
            proposal.payload = engine::payload(twin);
            let mut twin = Notarize::sign(self.scheme.as_ref()?, proposal)?;
            // The validator's index depends on the epoch.
            twin.attestation.signer = vote.attestation.signer;
            Some(Route::frame(epoch, &Vote::Notarize(twin).encode()))
        };
        let is_replaced = vote.proposal.payload == engine::payload(&original);
        is_replaced.then(|| twins.iter().filter_map(sign).collect())
    }
}

impl Wire for Corrupt {
    fn send(&self, to: Peer, lane: Lane, bytes: Bytes) {
        match lane {
            Lane::Data if let Some(message) = message::decode(&bytes) => {
                self.send_data(to, message);
            }
            Lane::Votes if let Some(votes) = self.twin_votes(to, &bytes) => {
                for vote in votes {
                    self.wire.send(to, lane, vote);
                }
            }
            _ => self.wire.send(to, lane, bytes),
        }
    }

    fn has_room(&self, to: Peer) -> bool {
        self.wire.has_room(to)
    }

    fn absence(&self, validator: &PeerId) -> Option<Absence> {
        self.wire.absence(validator)
    }

    fn set_peers(&self, validators: &BTreeSet<PeerId>) {
        self.wire.set_peers(validators);
    }
}
