//! [`Membership`]: the validators, their votes for others, and the public half of each key
//! generation. Every replica reads these from the blocks.
//!
//! Round 0 generates the group's key among the founders. Each later round starts when n − f
//! validators have voted for the same list, and deals the same key to that list. The block that
//! completes such a round is the last of its epoch.

use {
    crate::{
        block::Block,
        charter::Charter,
        keys::{self, MAX_PARTICIPANTS, ReceiptKey, Rng},
        planted::{Plant, planted},
        roster::{Roster, Validators},
    },
    bytes::Bytes,
    commonware_codec::{Decode, Encode},
    commonware_cryptography::{
        bls12381::{
            dkg::feldman_desmedt::{self as dkg, Reveal, SignedDealerLog},
            primitives::{
                sharing::{Mode, ModeVersion, Sharing},
                variant::MinSig,
            },
        },
        ed25519::PublicKey,
    },
    commonware_parallel::Sequential,
    commonware_utils::N3f1,
    mosaik::{Digest, GroupId, PeerId},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

pub(crate) type Info = dkg::Info<MinSig, PublicKey>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Membership {
    pub(crate) epoch: Epoch,
    /// The round that has too few logs so far.
    pub(crate) pending: Option<Round>,
    /// Advances whenever a round starts or ends. A vote counts only with the current number.
    pub(crate) ballot: u64,
    pub(crate) votes: BTreeMap<PeerId, Validators>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Epoch {
    pub(crate) roster: Roster,
    /// The parent of the epoch's first block.
    pub(crate) floor: Digest,
    /// `None` until the founders have generated the key.
    pub(crate) key: Option<DealtKey>,
}

/// The group's key, as one round has dealt it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DealtKey {
    /// A validator that was away computes its share from this round's logs.
    pub(crate) round: Round,
    output: Output,
    /// See [`ReceiptKey::address`].
    pub(crate) address: Digest,
}

/// One run of the key generation, in which each dealer deals to every player.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Round {
    pub(crate) number: u64,
    group: GroupId,
    pub(crate) dealers: Validators,
    pub(crate) players: Validators,
    /// How the key was dealt before, unless this round generates it.
    previous: Option<Output>,
    /// The first log of each dealer.
    pub(crate) logs: BTreeMap<PeerId, Bytes>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Bytes", into = "Bytes")]
struct Output(dkg::Output<MinSig, PublicKey>);

impl TryFrom<Bytes> for Output {
    type Error = commonware_codec::Error;

    fn try_from(bytes: Bytes) -> Result<Self, Self::Error> {
        dkg::Output::decode_cfg(bytes, &(MAX_PARTICIPANTS, ModeVersion::v0())).map(Self)
    }
}

impl From<Output> for Bytes {
    fn from(output: Output) -> Self {
        output.0.encode()
    }
}

impl DealtKey {
    /// Returns the public polynomial, which verifies the validators' shares.
    pub(crate) const fn sharing(&self) -> &Sharing<MinSig> {
        self.output.0.public()
    }

    pub(crate) fn public(&self) -> ReceiptKey {
        ReceiptKey(*self.sharing().public())
    }
}

impl Round {
    pub(crate) const fn is_resharing(&self) -> bool {
        self.previous.is_some()
    }

    pub(crate) fn info(&self) -> Info {
        let namespace = [b"mosaik-bft/dealing".as_slice(), self.group.as_bytes()].concat();
        let info = Info::new::<N3f1>(
            &namespace,
            self.number,
            self.previous.clone().map(|output| output.0),
            Mode::NonZeroCounter,
            Reveal::V1,
            keys::participants(&self.dealers),
            keys::participants(&self.players),
        );
        info.expect("the dealers are the previous players")
    }

    /// Returns the logs that are well-formed and signed by their proposers.
    pub(crate) fn signed_logs(&self) -> dkg::Logs<MinSig, PublicKey, N3f1> {
        let info = self.info();
        let mut logs = dkg::Logs::new(info.clone());
        for (proposer, bytes) in &self.logs {
            if let Ok(signed) = SignedDealerLog::decode_cfg(bytes.clone(), &MAX_PARTICIPANTS)
                && let Some((dealer, log)) = signed.check(&info)
                && dealer == keys::public_key(proposer)
            {
                logs.record(dealer, log);
            }
        }
        logs
    }

    /// Adds a dealer's first log, and returns the key if enough logs are valid now. The generator
    /// only serves batch verification, so all replicas get the same result.
    fn add(&mut self, dealer: PeerId, log: &Bytes, rng: &mut Rng) -> Option<DealtKey> {
        if self.logs.contains_key(&dealer) {
            return None;
        }
        self.logs.insert(dealer, log.clone());
        if self.logs.len() < self.dealers.quorum() {
            return None;
        }
        let output = dkg::observe(rng, self.signed_logs(), &Sequential).ok()?;
        Some(DealtKey {
            round: self.clone(),
            address: ReceiptKey(*output.public().public()).address(),
            output: Output(output),
        })
    }
}

impl Membership {
    pub(crate) fn new(charter: &Charter) -> Self {
        let founders = charter.founders();
        Self {
            epoch: Epoch {
                roster: Roster {
                    epoch: 0,
                    validators: founders.clone(),
                },
                floor: charter.id(),
                key: None,
            },
            pending: Some(Round {
                number: 0,
                group: charter.id(),
                dealers: founders.clone(),
                players: founders.clone(),
                previous: None,
                logs: BTreeMap::new(),
            }),
            ballot: 0,
            votes: BTreeMap::new(),
        }
    }

    /// Returns the validators that a quorum has voted for, while they wait for their shares.
    pub(crate) fn elected(&self) -> Option<&Validators> {
        let change = self.pending.as_ref().filter(|it| it.is_resharing());
        change.map(|round| &round.players)
    }

    /// Takes the next final block. Consensus has checked that its proposer is a validator.
    pub(crate) fn read(&mut self, block: &Block, rng: &mut Rng) {
        if let (Some((number, log)), Some(round)) = (&block.dealer_log, &mut self.pending)
            && *number == round.number
            && let Some(key) = round.add(block.proposer, log, rng)
        {
            if key.round.is_resharing() {
                self.epoch.roster.epoch += 1;
                self.epoch.roster.validators = key.round.players.clone();
                self.epoch.floor = block.digest;
            }
            self.epoch.key = Some(key);
            self.set_pending(None);
        }
        if let (Some((ballot, next)), Some(key)) = (&block.vote, &self.epoch.key)
            && *ballot == self.ballot
            // A faulty leader could guess the number of a ballot that its own block starts.
            && self.epoch.floor != block.digest
        {
            self.votes.insert(block.proposer, next.clone());
            let dealers = &self.epoch.roster.validators;
            let count = self.votes.values().filter(|it| *it == next).count();
            if count >= dealers.quorum() || planted(Plant::TrustsOneVote) {
                self.set_pending(Some(Round {
                    number: self.ballot,
                    group: key.round.group,
                    dealers: dealers.clone(),
                    players: next.clone(),
                    previous: Some(key.output.clone()),
                    logs: BTreeMap::new(),
                }));
            }
        }
    }

    fn set_pending(&mut self, round: Option<Round>) {
        self.pending = round;
        self.ballot += 1;
        self.votes.clear();
    }
}
