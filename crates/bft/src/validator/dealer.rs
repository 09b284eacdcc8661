//! [`Dealer`]: the secret half of the key generation.
//!
//! Each validator sends every other a part of a random secret, and collects their
//! acknowledgements into a log, which it puts in a block. The log reveals the parts that were not
//! acknowledged, so a validator that was away gets its share from the logs.

use {
    super::store::{Secret, Store},
    crate::{
        charter::Charter,
        keys::{self, Rng},
        limits::{Millis, RETRY, has_passed},
        message::{self, Message},
        net::{Out, Peer},
        replica::founding::{self, Founding},
        status::{Audit, Halt, Rejected},
    },
    bytes::Bytes,
    commonware_codec::{Decode, DecodeExt, Encode},
    commonware_cryptography::{
        bls12381::{
            dkg::feldman_desmedt::{self as dkg, DealerPrivMsg, DealerPubMsg, PlayerAck},
            primitives::{group::Share, variant::MinSig},
        },
        ed25519::{PrivateKey, PublicKey},
    },
    commonware_parallel::Sequential,
    commonware_utils::N3f1,
    rand_chacha::rand_core::{Rng as _, SeedableRng},
    std::collections::BTreeMap,
};

/// How long a dealer waits for the last f acknowledgements, before it reveals those parts.
const STRAGGLER_TIMEOUT: Millis = 2_000;

type Player = dkg::Player<MinSig, PrivateKey>;

pub(super) struct Dealer {
    charter: Charter,
    signer: PrivateKey,
    own: usize,
    dealing: Option<Dealing>,
    /// The finished log. There is only ever one, because each could reveal other parts.
    pub(super) log: Option<Bytes>,
}

struct Dealing {
    dealer: dkg::Dealer<MinSig, PrivateKey>,
    unacknowledged: BTreeMap<usize, Message>,
    sent_at: Millis,
    quorum_at: Option<Millis>,
}

impl Dealer {
    /// Starts dealing, or goes on with the secret that was dealt before a restart.
    pub(super) fn open(
        charter: &Charter,
        (own, signer): (usize, &PrivateKey),
        store: &mut Store,
        rng: &mut Rng,
    ) -> Result<Self, Halt> {
        let mut this = Self {
            charter: charter.clone(),
            signer: signer.clone(),
            own,
            dealing: None,
            log: store.secret(Secret::Log)?,
        };
        if this.log.is_some() {
            return Ok(this);
        }
        let mut seed = [0; 32];
        match store.secret(Secret::Seed)? {
            Some(stored) if stored.len() == seed.len() => seed.copy_from_slice(&stored),
            _ => {
                rng.fill_bytes(&mut seed);
                store.keep_secret(Secret::Seed, Bytes::copy_from_slice(&seed))?;
            }
        }
        let (rng, info) = (Rng::from_seed(seed), founding::info(charter));
        let started = dkg::Dealer::start::<N3f1>(rng, info, signer.clone(), None);
        let (dealer, commitment, parts) = started.expect("every validator is a dealer");
        let message =
            |(_, part): (_, DealerPrivMsg)| Message::Dealing(commitment.encode(), part.encode());
        this.dealing = Some(Dealing {
            dealer,
            unacknowledged: parts.into_iter().map(message).enumerate().collect(),
            sent_at: 0,
            quorum_at: None,
        });
        Ok(this)
    }

    fn key_of(&self, validator: usize) -> PublicKey {
        keys::public_key(&self.charter.validators()[validator])
    }

    fn player(&self) -> Player {
        let player = Player::new(founding::info(&self.charter), self.signer.clone());
        player.expect("every validator is a player")
    }

    /// Returns the acknowledgement if the part matches the commitment.
    fn play(&self, player: &mut Player, dealer: usize, dealing: &(Bytes, Bytes)) -> Option<Bytes> {
        let size = founding::size(&self.charter);
        let commitment = DealerPubMsg::decode_cfg(dealing.0.clone(), &size).ok()?;
        let part = DealerPrivMsg::decode(dealing.1.clone()).ok()?;
        let played = player.dealer_message::<N3f1>(self.key_of(dealer), commitment, part);
        Some(played.ok()??.encode())
    }

    fn stored(store: &Store, dealer: usize) -> Result<Option<(Bytes, Bytes)>, Halt> {
        let stored = store.secret(Secret::Dealing(dealer))?;
        Ok(stored.and_then(|bytes| message::decode(&bytes)))
    }

    /// Handles a `Dealing` or an `Acknowledgement`.
    pub(super) fn handle(
        &mut self,
        from: usize,
        message: Message,
        store: &mut Store,
        out: &Out,
        audit: &Audit,
    ) -> Result<(), Halt> {
        match message {
            Message::Dealing(commitment, part) => {
                // Only a dealer's first dealing counts, and it is on disk before it is acknowledged.
                let stored = Self::stored(store, from)?;
                let dealing = stored.clone().unwrap_or((commitment, part));
                let Some(signed) = self.play(&mut self.player(), from, &dealing) else {
                    audit.blame(from, Rejected::InvalidDealing);
                    return Ok(());
                };
                if stored.is_none() {
                    store.keep_secret(Secret::Dealing(from), message::encode(&dealing))?;
                }
                let answer = Message::Acknowledgement(signed);
                if from == self.own {
                    return self.handle(from, answer, store, out, audit);
                }
                out.send(Peer::Validator(from), &answer);
            }
            Message::Acknowledgement(signed) => {
                let player = self.key_of(from);
                if let Some(dealing) = &mut self.dealing
                    && dealing.unacknowledged.contains_key(&from)
                {
                    let signed = PlayerAck::decode(signed).ok();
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
        store: &mut Store,
        out: &Out,
        audit: &Audit,
        now: Millis,
    ) -> Result<(), Halt> {
        let Some(dealing) = &mut self.dealing else {
            return Ok(());
        };
        let missing = dealing.unacknowledged.len();
        if missing <= self.charter.max_faulty() {
            let since = *dealing.quorum_at.get_or_insert(now);
            if missing == 0 || has_passed(STRAGGLER_TIMEOUT, since, now) {
                let dealing = self.dealing.take().expect("it was just read");
                let log = dealing.dealer.finalize::<N3f1>().encode();
                self.log = Some(log.clone());
                return store.keep_secret(Secret::Log, log);
            }
        }
        if has_passed(RETRY, dealing.sent_at, now) {
            dealing.sent_at = now;
            for (to, message) in dealing.unacknowledged.clone() {
                if to == self.own {
                    self.handle(to, message, store, out, audit)?;
                } else {
                    out.send(Peer::Validator(to), &message);
                }
            }
        }
        Ok(())
    }

    /// Returns this validator's share of the finished key, or `None` if it has lost a part that it
    /// acknowledged.
    pub(super) fn share(
        &self,
        founding: &Founding,
        store: &Store,
        rng: &mut Rng,
    ) -> Result<Option<Share>, Halt> {
        let mut player = self.player();
        for dealer in 0..self.charter.size() {
            if let Some(dealing) = Self::stored(store, dealer)? {
                self.play(&mut player, dealer, &dealing);
            }
        }
        let finished = player.finalize::<N3f1>(rng, founding.signed_logs(), &Sequential);
        // A part of another dealing by the same dealer gives a share that does not fit the key.
        let fits = |share: &Share| {
            let expected = founding
                .sharing
                .as_ref()
                .map(|it| it.partial_public(share.index));
            expected.is_some_and(|public| public.is_ok_and(|it| it == share.public::<MinSig>()))
        };
        Ok(finished.ok().map(|(_, share)| share).filter(fits))
    }
}
