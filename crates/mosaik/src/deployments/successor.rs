//! [`Successor`]: an operator's signed statement that one deployment replaces another.

use {
    super::{
        canonical::hash,
        error::SuccessorError,
        fingerprint::{DeploymentId, Fingerprint, Intent},
    },
    bytes::Bytes,
    iroh::{PublicKey, SecretKey, Signature},
    mosaik_peers::{
        peer::{PeerEntry, Ticket, TicketClass},
        util::impl_debug,
    },
    mosaik_primitives::{Digest, UniqueId, codec::Versioned},
    serde::{Deserialize, Serialize},
};

/// Maximum size of an encoded record: the payload and the other fields.
const MAX_RECORD_BYTES: usize = Successor::MAX_PAYLOAD_BYTES + 256;
/// Maximum number of one instance's records that are read from one peer.
const MAX_RECORDS_READ: usize = 256;

/// An operator's signed statement that one deployment of an instance replaces another.
///
/// A decoded record proves nothing until [`Successor::verify`] has accepted it. The records that
/// [`Binding`](super::Binding) and [`BindError`](super::BindError) return are verified.
///
/// A record is not tied to a network and does not expire. Use another instance name or operator
/// key for tests than for production.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Successor(Box<Record>);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    instance: UniqueId,
    from: DeploymentId,
    to: DeploymentId,
    epoch: u32,
    final_digest: Digest,
    payload: Bytes,
    /// In halves, because serde implements its traits only for arrays of up to 32 elements.
    signature: [[u8; 32]; 2],
}

impl Versioned for Record {
    const VERSION: u16 = 1;
}

impl Record {
    fn signed_digest(&self) -> Digest {
        let step = (self.instance, self.from, self.to, self.epoch);
        hash("successor", &(step, self.final_digest, &self.payload))
    }

    fn signed(mut self, key: &SecretKey) -> Successor {
        let signature = key.sign(self.signed_digest().as_bytes()).to_bytes();
        let halves = self.signature.as_flattened_mut();
        halves.copy_from_slice(&signature);
        Successor(Box::new(self))
    }
}

impl Successor {
    /// The maximum size of a payload.
    pub const MAX_PAYLOAD_BYTES: usize = 4 << 10;

    /// Signs that `to` replaces `from`. Both must belong to the instance that `key` operates, and
    /// the epoch of `to` must be one more than that of `from`.
    ///
    /// The service decides what `final_digest` and `payload` mean. They are meant for a hash of
    /// the old deployment's final state, and for the data that users need to build the new
    /// configuration. Every peer can read both.
    ///
    /// Sign only one successor for a deployment. Users that see two refuse to follow either.
    pub fn sign(
        key: &SecretKey,
        from: &Fingerprint,
        to: &Fingerprint,
        final_digest: Digest,
        payload: Bytes,
    ) -> Result<Self, SuccessorError> {
        let operator = from.operator().ok_or(SuccessorError::NoOperator)?;
        if operator != *key.public().as_bytes() {
            return Err(SuccessorError::WrongKey);
        } else if to.instance_id() != from.instance_id() {
            return Err(SuccessorError::Foreign);
        } else if to.epoch() <= from.epoch() {
            return Err(SuccessorError::Cyclic);
        } else if to.epoch() - from.epoch() > 1 {
            return Err(SuccessorError::EpochSkipped);
        } else if payload.len() > Self::MAX_PAYLOAD_BYTES {
            return Err(SuccessorError::PayloadTooLarge);
        }
        let record = Record {
            instance: from.instance_id(),
            from: from.id(),
            to: to.id(),
            epoch: to.epoch(),
            final_digest,
            payload,
            signature: [[0; 32]; 2],
        };
        Ok(record.signed(key))
    }

    /// Returns the id of the deployment that is replaced.
    pub fn from(&self) -> DeploymentId {
        self.0.from
    }

    /// Returns the id of the deployment that replaces it.
    pub fn to(&self) -> DeploymentId {
        self.0.to
    }

    /// Returns the epoch of the new deployment.
    pub fn epoch(&self) -> u32 {
        self.0.epoch
    }

    /// Returns the digest that was given to [`Successor::sign`].
    pub fn final_digest(&self) -> Digest {
        self.0.final_digest
    }

    /// Returns the payload that was given to [`Successor::sign`].
    pub fn payload(&self) -> &Bytes {
        &self.0.payload
    }

    /// Encodes the record, with a format version.
    pub fn to_bytes(&self) -> Bytes {
        self.0.to_versioned().expect("a record always encodes")
    }

    /// Decodes the output of [`Successor::to_bytes`], without verifying it.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SuccessorError> {
        let record = Record::from_versioned(bytes, MAX_RECORD_BYTES);
        Ok(Self(Box::new(record.or(Err(SuccessorError::Malformed))?)))
    }

    /// Checks that the operator of this fingerprint's instance signed the record, for any version.
    pub fn verify_signature(&self, fingerprint: &Fingerprint) -> Result<(), SuccessorError> {
        self.verify_for(&fingerprint.intent)
    }

    /// Checks the signature, and that the record replaces exactly this deployment.
    pub fn verify(&self, predecessor: &Fingerprint) -> Result<(), SuccessorError> {
        self.verify_signature(predecessor)?;
        match self.epoch().saturating_sub(predecessor.epoch()) {
            0 if self.from() == predecessor.id() => Err(SuccessorError::Cyclic),
            0 => Err(SuccessorError::Replayed),
            _ if self.from() != predecessor.id() => Err(SuccessorError::OtherPredecessor),
            1 => Ok(()),
            _ => Err(SuccessorError::EpochSkipped),
        }
    }

    /// Checks the signature, and that the record names exactly this deployment as the new one.
    pub fn leads_to(&self, next: &Fingerprint) -> Result<(), SuccessorError> {
        self.verify_signature(next)?;
        if self.to() != next.id() {
            Err(SuccessorError::OtherTarget)
        } else if next.epoch() < self.epoch() {
            Err(SuccessorError::Cyclic)
        } else if next.epoch() > self.epoch() {
            Err(SuccessorError::EpochSkipped)
        } else {
            Ok(())
        }
    }

    pub(super) fn verify_for(&self, intent: &Intent) -> Result<(), SuccessorError> {
        let record = &*self.0;
        let operator = intent.operator.ok_or(SuccessorError::NoOperator)?;
        if record.instance != intent.id() {
            return Err(SuccessorError::Foreign);
        } else if record.payload.len() > Self::MAX_PAYLOAD_BYTES {
            return Err(SuccessorError::PayloadTooLarge);
        }
        let signature = record.signature.as_flattened().try_into();
        let signature = Signature::from_bytes(signature.expect("64 bytes"));
        let digest = record.signed_digest();
        let key = PublicKey::from_bytes(&operator);
        if !key.is_ok_and(|key| key.verify(digest.as_bytes(), &signature).is_ok()) {
            Err(SuccessorError::Forged)
        } else if record.from == record.to || record.epoch == 0 {
            Err(SuccessorError::Cyclic)
        } else {
            Ok(())
        }
    }

    /// Returns whether two records for one deployment differ in their target or final digest.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        (self.to(), self.final_digest()) != (other.to(), other.final_digest())
    }

    pub(super) fn to_ticket(&self) -> Ticket {
        Ticket::new(ticket_class(self.0.instance), self.to_bytes())
    }

    /// Returns the unverified records that a peer advertises for an instance.
    pub(super) fn all_of(peer: &PeerEntry, instance: UniqueId) -> impl Iterator<Item = Self> {
        let tickets = peer.tickets_of(ticket_class(instance));
        // A record that does not decode may be of a later format.
        let tickets = tickets.take(MAX_RECORDS_READ);
        tickets.filter_map(|ticket| Self::from_bytes(ticket.data()).ok())
    }
}

fn ticket_class(instance: UniqueId) -> TicketClass {
    instance.derive("successor")
}

impl_debug! {
    Successor {
        from: .from(),
        to: .to(),
        epoch: .epoch(),
        final_digest: .final_digest(),
        ..
    }
}

mosaik_peers::util::pinned::shapes!("successor records": Successor, Record);

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::deployments::{Configuration, Fields, Instance},
    };

    struct Config(Instance);

    impl Configuration for Config {
        const INSTANCES: usize = 1;

        fn describe(&self, fields: &mut Fields) {
            fields.intent(&self.0);
        }
    }

    /// `sign` refuses these steps, but the holder of the key can still make such records.
    #[test]
    fn signed_steps_that_do_not_advance_by_one_epoch_are_refused() {
        use SuccessorError::{Cyclic, EpochSkipped};
        let key = SecretKey::from_bytes(&[1; 32]);
        let instance = Instance::new("a").with_operator(*key.public().as_bytes());
        let at = |epoch| Fingerprint::new("s", 1, &Config(instance.clone().with_epoch(epoch)), &[]);
        for (from, to, epoch, expected) in [
            (1, 2, 2, Ok(())),
            (1, 1, 2, Err(Cyclic)),
            (1, 0, 2, Err(Cyclic)),
            (1, 0, 0, Err(Cyclic)),
            (2, 1, 1, Err(Cyclic)),
            (u32::MAX, 0, 0, Err(Cyclic)),
            (1, 3, 3, Err(EpochSkipped)),
            (1, 3, 2, Err(EpochSkipped)),
        ] {
            let (from, to) = (at(from), at(to));
            let record = Record {
                instance: from.instance_id(),
                from: from.id(),
                to: to.id(),
                epoch,
                final_digest: Digest::zero(),
                payload: Bytes::new(),
                signature: [[0; 32]; 2],
            };
            let record = record.signed(&key);
            let outcome = record.verify(&from).and_then(|()| record.leads_to(&to));
            assert_eq!(outcome, expected, "{from:?} to {to:?} as epoch {epoch}");
        }
    }
}
