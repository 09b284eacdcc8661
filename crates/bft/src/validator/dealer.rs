//! [`Dealer`]: the secret half of one round of the key generation.
//!
//! Each dealer sends every player a part of a secret: a random one at first, and later its share. It
//! collects their acknowledgements into a log, which it puts in a block. The log reveals the parts
//! that were not acknowledged, so a player that was away gets its share from the logs.

use {
    super::secrets::{Secret, Secrets},
    crate::{
        keys::{self, MAX_PARTICIPANTS, Rng},
        limits::{Millis, RETRY, has_passed},
        message::{self, Message},
        net::{Out, Peer},
        replica::membership::{DealtKey, Round},
        status::{Audit, Halt, Rejected},
    },
    bytes::Bytes,
    commonware_codec::{Decode, DecodeExt, Encode},
    commonware_cryptography::{
        bls12381::{
            dkg::feldman_desmedt::{self as dkg, DealerPrivMsg, DealerPubMsg, PlayerAck},
            primitives::{group::Share, variant::MinSig},
        },
        ed25519::PrivateKey,
    },
    commonware_parallel::Sequential,
    commonware_utils::N3f1,
    mosaik::PeerId,
    rand_chacha::rand_core::{Rng as _, SeedableRng},
    std::collections::BTreeMap,
};

/// How long a dealer waits for the last f acknowledgements, before it reveals those parts.
const STRAGGLER_TIMEOUT: Millis = 2_000;

type Player = dkg::Player<MinSig, PrivateKey>;

/// This node's part in a round: as a dealer, a player, both or neither.
pub(super) struct Dealer {
    pub(super) round: Round,
    signer: PrivateKey,
    own: PeerId,
    dealing: Option<Dealing>,
    /// The finished log. There is only ever one, because each could reveal other parts.
    pub(super) log: Option<Bytes>,
}

struct Dealing {
    dealer: dkg::Dealer<MinSig, PrivateKey>,
    unacknowledged: BTreeMap<PeerId, Message>,
    sent_at: Millis,
    quorum_at: Option<Millis>,
}

/// Returns the acknowledgement if the part matches the commitment.
fn play(player: &mut Player, dealer: &PeerId, dealing: &(Bytes, Bytes)) -> Option<Bytes> {
    let commitment = DealerPubMsg::decode_cfg(dealing.0.clone(), &MAX_PARTICIPANTS).ok()?;
    let part = DealerPrivMsg::decode(dealing.1.clone()).ok()?;
    let played = player.dealer_message::<N3f1>(keys::public_key(dealer), commitment, part);
    Some(played.ok()??.encode())
}

fn stored(secrets: &Secrets, round: u64, dealer: PeerId) -> Result<Option<(Bytes, Bytes)>, Halt> {
    let stored = secrets.get(round, Secret::Dealing(dealer))?;
    Ok(stored.and_then(|bytes| message::decode(&bytes)))
}

/// Returns this node's share, or `None` if it is no player or has lost a part that it acknowledged.
pub(super) fn share(
    key: &DealtKey,
    signer: &PrivateKey,
    secrets: &Secrets,
    rng: &mut Rng,
) -> Result<Option<Share>, Halt> {
    let Ok(mut player) = Player::new(key.round.info(), signer.clone()) else {
        return Ok(None);
    };
    for dealer in key.round.dealers.iter() {
        if let Some(dealing) = stored(secrets, key.round.number, *dealer)? {
            play(&mut player, dealer, &dealing);
        }
    }
    let finished = player.finalize::<N3f1>(rng, key.round.signed_logs(), &Sequential);
    // A part of another dealing by the same dealer gives a share that does not fit the key.
    let fits = |share: &Share| {
        let expected = key.sharing().partial_public(share.index);
        expected.is_ok_and(|public| public == share.public::<MinSig>())
    };
    Ok(finished.ok().map(|(_, share)| share).filter(fits))
}

impl Dealer {
    /// Starts dealing if this node can, or goes on with what it dealt before a restart.
    pub(super) fn open(
        round: &Round,
        (own, signer, share): (PeerId, &PrivateKey, Option<&Share>),
        secrets: &mut Secrets,
        rng: &mut Rng,
    ) -> Result<Self, Halt> {
        let mut this = Self {
            round: round.clone(),
            signer: signer.clone(),
            own,
            dealing: None,
            log: secrets.get(round.number, Secret::Log)?,
        };
        let can_deal = round.dealers.contains(&own) && round.is_resharing() == share.is_some();
        if this.log.is_some() || !can_deal {
            return Ok(this);
        }
        let mut seed = [0; 32];
        match secrets.get(round.number, Secret::Seed)? {
            Some(stored) if stored.len() == seed.len() => seed.copy_from_slice(&stored),
            _ => {
                rng.fill_bytes(&mut seed);
                secrets.keep(round.number, Secret::Seed, Bytes::copy_from_slice(&seed))?;
            }
        }
        let rng = Rng::from_seed(seed);
        let started = dkg::Dealer::start::<N3f1>(rng, round.info(), signer.clone(), share.cloned());
        let (dealer, commitment, parts) = started.expect("this node can deal");
        let message = |(_, part): (_, DealerPrivMsg)| {
            Message::Dealing(round.number, commitment.encode(), part.encode())
        };
        let players = round.players.iter().copied();
        this.dealing = Some(Dealing {
            dealer,
            unacknowledged: players.zip(parts.into_iter().map(message)).collect(),
            sent_at: 0,
            quorum_at: None,
        });
        Ok(this)
    }

    /// Handles a `Dealing` or an `Acknowledgement`. Dealers repeat those of a later round.
    pub(super) fn handle(
        &mut self,
        from: PeerId,
        message: Message,
        secrets: &mut Secrets,
        (out, audit): (&Out, &Audit),
    ) -> Result<(), Halt> {
        match message {
            Message::Dealing(round, commitment, part) if round == self.round.number => {
                let Ok(mut player) = Player::new(self.round.info(), self.signer.clone()) else {
                    return Ok(());
                };
                // Only a dealer's first dealing counts, and it is on disk before it is acknowledged.
                let stored = stored(secrets, round, from)?;
                let dealing = stored.clone().unwrap_or((commitment, part));
                let Some(signed) = play(&mut player, &from, &dealing) else {
                    audit.blame(from, Rejected::InvalidDealing);
                    return Ok(());
                };
                if stored.is_none() {
                    secrets.keep(round, Secret::Dealing(from), message::encode(&dealing))?;
                }
                let answer = Message::Acknowledgement(round, signed);
                if from == self.own {
                    return self.handle(from, answer, secrets, (out, audit));
                }
                out.send(Peer::Validator(from), &answer);
            }
            Message::Acknowledgement(round, signed) if round == self.round.number => {
                if let Some(dealing) = &mut self.dealing
                    && dealing.unacknowledged.contains_key(&from)
                {
                    let (player, signed) =
                        (keys::public_key(&from), PlayerAck::decode(signed).ok());
                    match signed.map(|signed| dealing.dealer.receive_player_ack(player, signed)) {
                        Some(Ok(())) => drop(dealing.unacknowledged.remove(&from)),
                        // Not the sender's fault if this validator has lost its data, and deals anew.
                        _ => audit.count(Rejected::InvalidDealing),
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn tick(
        &mut self,
        secrets: &mut Secrets,
        (out, audit): (&Out, &Audit),
        now: Millis,
    ) -> Result<(), Halt> {
        let Some(dealing) = &mut self.dealing else {
            return Ok(());
        };
        let missing = dealing.unacknowledged.len();
        if missing <= self.round.players.max_faulty() {
            let since = *dealing.quorum_at.get_or_insert(now);
            if missing == 0 || has_passed(STRAGGLER_TIMEOUT, since, now) {
                let dealing = self.dealing.take().expect("it was just read");
                let log = dealing.dealer.finalize::<N3f1>().encode();
                self.log = Some(log.clone());
                return secrets.keep(self.round.number, Secret::Log, log);
            }
        }
        if has_passed(RETRY, dealing.sent_at, now) {
            dealing.sent_at = now;
            for (to, message) in dealing.unacknowledged.clone() {
                if to == self.own {
                    self.handle(to, message, secrets, (out, audit))?;
                } else {
                    out.send(Peer::Validator(to), &message);
                }
            }
        }
        Ok(())
    }
}
