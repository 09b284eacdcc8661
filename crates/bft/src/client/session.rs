//! [`Session`]: a client's side of the protocol, without timers or tasks.

use {
    super::error::ExecuteError,
    crate::{
        certificate::Certificate,
        charter::Charter,
        envelope::{Body, Envelope, Head, Sealing},
        guide::Guide,
        keys::{self, ReceiptKey, Rng},
        limits::{ENVELOPE_BYTES, ENVELOPE_COMMANDS, Millis},
        message::{self, Message, Refusal},
        net::Out,
        planted::{Plant, planted},
        receipt::{self, InvalidReceipt, Receipt},
        roster::Tally,
    },
    commonware_cryptography::ed25519::PrivateKey,
    mosaik::{Datum, Digest, PeerId, SecretKey},
    rand_chacha::rand_core::Rng as _,
    std::collections::{BTreeMap, VecDeque},
};

/// How many verified certificates are remembered. The receipts of one block share theirs.
const MAX_VERIFIED: usize = 16;

/// Makes a node's envelopes.
#[derive(Clone)]
pub(crate) struct Author {
    sender: PeerId,
    signer: PrivateKey,
}

/// The envelopes under way, each with a value of the caller's.
pub(crate) struct Session<T> {
    out: Out,
    pub(crate) guide: Guide,
    verified: VecDeque<Certificate>,
    pending: BTreeMap<Digest, Pending<T>>,
    next_epochs: Tally<u64>,
    /// The highest epoch that f + 1 validators have said is under way.
    awaited_epoch: u64,
}

struct Pending<T> {
    envelope: Envelope,
    refusals: Tally<Refusal>,
    /// The validators that have sent a forged receipt, which get no second try.
    forgers: Vec<PeerId>,
    value: T,
}

impl Author {
    pub(crate) fn new(key: &SecretKey) -> Self {
        Self {
            sender: key.public(),
            signer: keys::signer(key),
        }
    }

    pub(crate) fn head(
        &self,
        group: Digest,
        (sealing, expiry): (Sealing, Millis),
        rng: &mut Rng,
    ) -> Head {
        let mut nonce = [0; 16];
        rng.fill_bytes(&mut nonce);
        Head {
            group,
            sender: self.sender,
            nonce,
            expiry,
            sealing,
        }
    }

    pub(crate) fn envelope(
        &self,
        body: &Body,
        terms: (Sealing, Millis),
        key: &ReceiptKey,
        rng: &mut Rng,
    ) -> Result<Envelope, ExecuteError> {
        if !(1..=ENVELOPE_COMMANDS).contains(&body.items.len()) {
            return Err(ExecuteError::Count(body.items.len()));
        }
        let head = self.head(key.address(), terms, rng);
        let body = body.encode();
        if body.len() > ENVELOPE_BYTES {
            return Err(ExecuteError::TooLarge(body.len()));
        }
        let signed = head.sign(&head.seal(body, key, rng), &self.signer);
        signed.map_err(ExecuteError::TooLarge)
    }
}

impl<T> Session<T> {
    pub(crate) fn new(charter: &Charter, out: Out) -> Self {
        Self {
            out,
            guide: Guide::new(charter),
            verified: VecDeque::new(),
            pending: BTreeMap::new(),
            next_epochs: Tally::new(),
            awaited_epoch: 0,
        }
    }

    /// Asks for the group's key and its current validators.
    pub(crate) fn inquire(&self) {
        let validators = self.guide.roster.validators.iter();
        self.out.broadcast(validators, &Message::WantIntroduction);
    }

    /// Asks whether other validators have been elected, and returns whether earlier answers said so.
    pub(crate) fn inquire_change(&self) -> bool {
        let validators = self.guide.roster.validators.iter();
        self.out.broadcast(validators, &Message::WantNextEpoch);
        self.awaited_epoch > self.guide.roster.epoch
    }

    /// Returns the group's key, once f + 1 validators have named one.
    pub(crate) fn key(&self) -> Option<ReceiptKey> {
        self.guide.key.filter(|_| self.guide.confirmed.is_some())
    }

    pub(crate) fn submit(&mut self, envelope: Envelope, value: T) {
        let id = envelope.id;
        let pending = Pending {
            envelope,
            refusals: Tally::new(),
            forgers: Vec::new(),
            value,
        };
        self.pending.insert(id, pending);
        self.resend(&id);
    }

    /// Sends the same bytes again, because a validator forgets its pool when it restarts.
    pub(crate) fn resend(&self, id: &Digest) {
        if let Some(pending) = self.pending.get(id) {
            let bytes = pending.envelope.bytes.clone();
            let validators = self.guide.roster.validators.iter();
            self.out.broadcast(validators, &Message::Submit(bytes));
        }
    }

    pub(crate) fn abandon(&mut self, id: &Digest) {
        self.pending.remove(id);
    }

    /// Takes a validator's message, and returns an envelope's value if that settles the envelope.
    pub(crate) fn hear<R: Datum>(
        &mut self,
        from: PeerId,
        bytes: &[u8],
    ) -> Option<(T, Result<Receipt<R>, ExecuteError>)> {
        let (id, result) = match message::decode(bytes)? {
            Message::Introduction(introduction) => {
                let epoch = self.guide.roster.epoch;
                if !self.guide.hear(from, &introduction) {
                    let validator = from.fmt_short();
                    tracing::warn!(%validator, "a validator has sent a forged list of validators");
                } else if self.guide.roster.epoch != epoch {
                    let validators = self.guide.roster.validators.iter();
                    self.out.wire.set_peers(&validators.copied().collect());
                }
                return None;
            }
            Message::NextEpoch(epoch) => {
                let validators = &self.guide.roster.validators;
                self.next_epochs.report(from, epoch, validators)?;
                self.awaited_epoch = self.awaited_epoch.max(epoch);
                return None;
            }
            Message::Receipt(id, proof) => (id, self.verify(from, &id, &proof)?),
            Message::Refused(id, refusal) => {
                let refusals = &mut self.pending.get_mut(&id)?.refusals;
                match refusals.report(from, refusal, &self.guide.roster.validators)? {
                    Refusal::Invalid => (id, Err(ExecuteError::Invalid)),
                    Refusal::Expired => (id, Err(ExecuteError::Expired)),
                    Refusal::OtherKey => (id, Err(ExecuteError::KeyChanged)),
                    // These can change, or another validator may have the receipt.
                    Refusal::Busy | Refusal::Early | Refusal::Forgotten => return None,
                }
            }
            _ => return None,
        };
        Some((self.pending.remove(&id)?.value, result))
    }

    fn verify<R: Datum>(
        &mut self,
        from: PeerId,
        id: &Digest,
        proof: &[u8],
    ) -> Option<Result<Receipt<R>, ExecuteError>> {
        let (key, verified) = (self.guide.key.as_ref()?, &mut self.verified);
        let pending = self
            .pending
            .get_mut(id)
            .filter(|it| !it.forgers.contains(&from))?;
        let is_signed = |certificate: &Certificate| {
            if !verified.contains(certificate) {
                if !certificate.is_signed_by(key) {
                    return planted(Plant::TrustsReceipts);
                }
                verified.truncate(MAX_VERIFIED - 1);
                verified.push_front(certificate.clone());
            }
            true
        };
        match Receipt::verify_with(
            receipt::assemble(&pending.envelope.signed(), proof),
            key,
            is_signed,
        ) {
            Ok(receipt) if receipt.outcomes().is_empty() => Some(Err(ExecuteError::Invalid)),
            Ok(receipt) => Some(Ok(receipt)),
            Err(InvalidReceipt::ResultType(error)) => Some(Err(ExecuteError::ResultType(error))),
            Err(_) => {
                let validator = from.fmt_short();
                tracing::warn!(%validator, "a validator has sent a forged receipt");
                pending.forgers.push(from);
                None
            }
        }
    }

    /// Says of each validator why it has not sent the key, or else this envelope's receipt.
    pub(crate) fn diagnosis(&self, id: Option<&Digest>) -> String {
        let pending = id.and_then(|id| self.pending.get(id));
        let finding = |peer: &PeerId| {
            if let Some(absence) = self.out.wire.absence(peer) {
                return absence.0;
            }
            let text = match pending.map(|pending| pending.refusals.of(peer)) {
                None if self.guide.keys.of(peer).is_some() => "it has sent a key",
                None => "the group has no key yet, because too few validators are connected",
                Some(None) => "connected, but the group has not certified the envelope",
                Some(Some(Refusal::Invalid)) => "it finds the envelope invalid",
                Some(Some(Refusal::Expired)) => "the envelope has expired",
                Some(Some(Refusal::Forgotten)) => {
                    "it has no receipt any more, or the group's clock is ahead of this machine's"
                }
                Some(Some(Refusal::Early)) => {
                    "the group has stalled, this machine's clock is ahead, or not all validators know the command's variant yet"
                }
                Some(Some(Refusal::OtherKey)) => "its group has another key",
                Some(Some(Refusal::Busy)) => "its pool is full",
            };
            text.to_owned()
        };
        let validators = self.out.others(self.guide.roster.validators.iter());
        let lines = validators.map(|peer| format!("{}: {}", peer.fmt_short(), finding(&peer)));
        lines.collect::<Vec<_>>().join("; ")
    }
}
