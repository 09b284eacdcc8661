//! What the faulty validators of a run do.

use {
    super::{
        judge::{Command, Kind, Kinds},
        network::draw,
    },
    crate::{
        Charter, Outcome,
        block::Draft,
        certificate::{self, Certificate, Tree},
        client::session::Author,
        corrupt::{self, Tamper, proposals},
        envelope::{Body, Envelope, Head, Sealing},
        fields::Fields,
        keys::{self, Rng},
        limits::{BLOCK_WEIGHT, MAX_STALENESS, MIN_SEALED_WEIGHT, Millis, SLOT, WAITING_WEIGHT},
        message::{Message, Refusal},
        net::Peer,
        receipt,
        roster::Validators,
    },
    bytes::Bytes,
    commonware_codec::Encode,
    commonware_cryptography::bls12381::primitives::{ops, variant::MinSig},
    mosaik::{Datum, Digest, PeerId, SecretKey},
    parking_lot::Mutex,
    rand_chacha::rand_core::SeedableRng,
    std::sync::Arc,
};

macro_rules! behaviours {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Behaviour { $($(#[$doc])* $name,)* }

        impl Behaviour {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

behaviours! {
    Honest,
    /// Votes, but sends no block.
    Silent,
    /// Everything arrives just within the leader's timeout.
    Slowest,
    Censor,
    Equivocate,
    /// Runs twice, with separate disks, and so casts conflicting votes of every kind.
    Twins,
    FutureStamps,
    FrozenStamps,
    /// Sends its blocks to a bare quorum.
    WithholdBlocks,
    ForgeEnvelopes,
    /// Proposes old envelopes again, and a sealed one that has expired.
    Replay,
    /// Spends its budget for timed envelopes, and then proposes the clients'.
    BurnBudget,
    /// Signs another sender's ciphertext and nonce as its own, and garbage.
    CopyCiphertexts,
    WrongShares,
    WithholdShares,
    BadDealer,
    SilentDealer,
    /// Sends false keys, lists of validators, receipts and refusals.
    LieToClients,
    ForgeRecords,
    ForgeCheckpoints,
    Nondeterministic,
    /// Also sends random bytes, and other validators' old messages as its own.
    Garbage,
    /// The validators are honest, but a client is not.
    Flood,
    /// Votes for a list of strangers in every block.
    VoteAlone,
    /// The validators are honest. One is down during a change, and is needed after it.
    MissChange,
    /// The validators are honest, and can send 5 Mbit/s.
    SlowUplinks,
    /// The validators are honest, but the clocks of f + 1 are a day ahead for a while.
    ClockJump,
    /// The nodes get a program with another variant one by one, while a client already sends it.
    NewVariant,
    /// The answer to a query differs between nodes.
    RandomQueries,
    /// One client sends more timed envelopes than all validators can hold.
    HogSeals,
}

/// What the faulty validators have overheard.
#[derive(Default)]
pub(super) struct Overheard {
    /// The clients' envelopes, oldest first.
    pub(super) envelopes: Vec<Envelope>,
    /// A sealed envelope that must stay secret, because it has expired without being ordered.
    pub(super) canary: Option<Envelope>,
}

pub(super) fn body(tag: u64, kind: impl Kinds, padding: usize) -> Body {
    let padding = vec![0; padding].into();
    let command = Datum::encode(&Command { tag, kind, padding });
    Body {
        is_query: false,
        items: vec![command.unwrap()],
    }
}

/// Changes one byte.
pub(super) fn flipped(bytes: &[u8], at: usize) -> Bytes {
    let mut bytes = bytes.to_vec();
    let len = bytes.len();
    bytes[at % len] ^= 1;
    bytes.into()
}

/// Changes every proposal. All recipients get the same block.
fn leader(own: PeerId, mut change: impl FnMut(&mut Draft) + Send + 'static) -> Tamper {
    let mut last: Option<Draft> = None;
    proposals(own, move |_, mut draft| {
        if last
            .as_ref()
            .is_none_or(|last| (last.view, last.parent) != (draft.view, draft.parent))
        {
            change(&mut draft);
            last = Some(draft);
        }
        last.iter().cloned().collect()
    })
}

fn each(mut change: impl FnMut(Peer, Message) -> Option<Message> + Send + 'static) -> Tamper {
    Box::new(move |to, message| change(to, message).into_iter().collect())
}

impl Behaviour {
    pub(super) fn has_faulty_validators(self) -> bool {
        !matches!(
            self,
            Self::Honest
                | Self::Flood
                | Self::MissChange
                | Self::SlowUplinks
                | Self::ClockJump
                | Self::NewVariant
                | Self::RandomQueries
                | Self::HogSeals
        )
    }

    pub(super) fn tamper(
        self,
        charter: &Charter,
        key: &SecretKey,
        overheard: Arc<Mutex<Overheard>>,
    ) -> Tamper {
        let (own, charter) = (key.public(), charter.clone());
        let (author, signer) = (Author::new(key), keys::signer(key));
        let mut rng = Rng::from_seed(key.to_bytes());
        let (quorum, sender) = (charter.founders().quorum(), key.public());
        let strangers = [1, 2, 3].map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
        let strangers = Validators::new(strangers.into_iter().chain([own])).unwrap();
        match self {
            Self::Silent => proposals(own, |_, _| Vec::new()),
            Self::Censor => leader(own, |draft| draft.envelopes.clear()),
            Self::Equivocate => corrupt::equivocate_and_censor(&charter, own),
            // Only the smaller lie gets votes.
            Self::FutureStamps => leader(own, |draft| {
                draft.stamp =
                    [draft.stamp + MAX_STALENESS / 2, Millis::MAX][draft.height as usize % 3 / 2];
            }),
            Self::VoteAlone => leader(own, move |draft| {
                draft.vote = Some((1 + draft.view / 4 % 3, strangers.clone()));
            }),
            Self::FrozenStamps => leader(own, |draft| draft.stamp = 0),
            Self::WithholdBlocks => each(move |to, message| match (to, &message) {
                (Peer::Validator(to), Message::Block(_))
                    if corrupt::rank(&charter, &own, &to) >= quorum =>
                {
                    None
                }
                _ => Some(message),
            }),
            Self::ForgeEnvelopes => leader(own, move |draft| {
                if let Some(victim) = overheard.lock().envelopes.last() {
                    let head = Head {
                        sealing: Sealing::Plain,
                        expiry: draft.stamp + 9_000,
                        ..victim.head
                    };
                    let forged = head.sign(&body(u64::MAX, Kind::Normal, 0).encode(), &signer);
                    draft.envelopes = vec![forged.unwrap().bytes];
                }
            }),
            Self::Replay => leader(own, move |draft| {
                let overheard = overheard.lock();
                let old = overheard.envelopes.iter().take(4).chain(&overheard.canary);
                draft.envelopes = old.map(|envelope| envelope.bytes.clone()).collect();
            }),
            Self::BurnBudget => {
                // The first blocks may come before the key, or not become final.
                let mut turns = 0..WAITING_WEIGHT / BLOCK_WEIGHT + 2;
                leader(own, move |draft| {
                    let overheard = overheard.lock();
                    let timed = overheard.envelopes.iter().rev().filter(|it| it.is_timed());
                    draft.envelopes = timed.take(4).map(|it| it.bytes.clone()).collect();
                    if let Some(canary) = &overheard.canary
                        && turns.next().is_some()
                    {
                        let expiry = (draft.stamp + 50_000).next_multiple_of(SLOT);
                        let mut junk = || {
                            author.head(canary.head.group, (Sealing::UntilExpiry, expiry), &mut rng)
                        };
                        let junk = (0..BLOCK_WEIGHT / MIN_SEALED_WEIGHT)
                            .map(|_| junk().sign(&[], &signer));
                        draft.envelopes = junk.map(|it| it.unwrap().bytes).collect();
                    }
                })
            }
            Self::CopyCiphertexts => leader(own, move |draft| {
                if let Some(canary) = &overheard.lock().canary
                    && draft.view % 3 == 0
                {
                    let head = Head {
                        sender,
                        expiry: draft.stamp + 9_000,
                        ..canary.head
                    };
                    let bodies = [canary.body(), flipped(&canary.body(), draft.view as usize)];
                    draft.envelopes = bodies
                        .map(|it| head.sign(&it, &signer).unwrap().bytes)
                        .into();
                }
            }),
            Self::WrongShares => {
                let valid_point = ops::hash::<MinSig>(b"wrong", b"share").encode();
                each(move |_, mut message| {
                    if let Message::Shares(height, _, shares) = &mut message
                        && let Some(last) = shares.last_mut()
                    {
                        *last = if *height % 2 == 0 {
                            valid_point.clone()
                        } else {
                            flipped(last, 9)
                        };
                    }
                    Some(message)
                })
            }
            Self::WithholdShares => {
                each(|_, it| (!matches!(it, Message::Shares(..))).then_some(it))
            }
            Self::BadDealer => {
                let mut bad_log = leader(own, |draft| {
                    draft.dealer_log = Some((draft.view / 4 % 2, vec![7; 300].into()));
                });
                Box::new(move |to, message| match message {
                    Message::Dealing(round, public, part) => {
                        vec![Message::Dealing(round, public, flipped(&part, 31))]
                    }
                    Message::Acknowledgement(round, signed) => {
                        vec![Message::Acknowledgement(round, flipped(&signed, 3))]
                    }
                    other => bad_log(to, other),
                })
            }
            Self::SilentDealer => each(|_, message| {
                let is_dealing =
                    matches!(message, Message::Dealing(..) | Message::Acknowledgement(..));
                (!is_dealing).then_some(message)
            }),
            Self::LieToClients => {
                let other_key = ops::keypair::<_, MinSig>(&mut rng).1.encode();
                Box::new(move |_, message| match message {
                    Message::Introduction(mut other_list) => {
                        let mut other_group = other_list.clone();
                        other_group.key = other_key.clone();
                        if let Some((roster, certificate)) = &mut other_list.roster {
                            (roster.epoch, roster.validators) = (9, strangers.clone());
                            certificate.header.roster = roster.digest();
                        }
                        [other_list, other_group].map(Message::Introduction).into()
                    }
                    Message::Receipt(id, proof) => vec![
                        Message::Refused(id, Refusal::Expired),
                        Message::Receipt(id, false_proof(&id, proof)),
                    ],
                    other => vec![other],
                })
            }
            Self::ForgeRecords => each(move |_, mut message| {
                if let Message::Records { records, .. } = &mut message {
                    let record = &mut records[0];
                    match draw(&mut rng, 0..3) {
                        0 => record.block = flipped(&record.block, record.block.len() - 3),
                        1 => record.label_keys.push(record.certificate.signature.clone()),
                        _ => record.certificate.header.time += 1,
                    }
                }
                Some(message)
            }),
            Self::ForgeCheckpoints => {
                let junk = Bytes::from_static(b"not a state");
                // The chunk of a forged checkpoint is sent unasked, and often, so that one is on time.
                Box::new(move |_, message| match message {
                    Message::Records { mut records, .. } => {
                        let mut certificate = records.remove(0).certificate;
                        let header = &mut certificate.header;
                        if !header.is_checkpoint() {
                            (header.state, header.state_bytes) =
                                (Digest::hash(&junk), junk.len() as u64);
                        }
                        let chunks = vec![Message::Chunk(header.height, 0, junk.clone()); 4];
                        [vec![Message::Checkpoint(certificate)], chunks].concat()
                    }
                    Message::Chunk(height, index, chunk) => {
                        vec![Message::Chunk(height, index, flipped(&chunk, 5))]
                    }
                    other => vec![other],
                })
            }
            _ => each(|_, message| Some(message)),
        }
    }
}

/// Returns a proof of another result, which only the signature contradicts.
fn false_proof(envelope: &Digest, genuine: Bytes) -> Bytes {
    let mut certificate = Certificate::read(&mut Fields(genuine)).unwrap();
    let result = Datum::encode(&u64::MAX).unwrap();
    let outcomes = receipt::encode_outcomes(&[Outcome::Applied(Some(result))]);
    let tree = Tree::new(vec![certificate::leaf(envelope, &outcomes)]);
    certificate.header.results = tree.root();
    receipt::proof(&certificate, &tree, 0, &outcomes)
}
