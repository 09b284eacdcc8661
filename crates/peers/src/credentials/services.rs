//! [`Services`]: a ticket rule that admits services by their credentials.
//!
//! The rule's signature holds the hashes of the names. So a server that finds the signature in a
//! collection's description or a topic's rules can enforce the rule, without being given it.

use {
    super::{Access, Holder, Owner},
    crate::{
        peer::PeerEntry,
        tickets::{Changes, Denial, Expiration, InvalidTicket, Jwt, TicketValidator},
        util::PeerId,
    },
    mosaik_primitives::Digest,
    std::{collections::BTreeSet, sync::Arc},
};

/// Starts the signature, which ids include. The sorted hashes follow, and then zeros.
const MARK: &[u8] = b"\0svc";
const HASH_BYTES: usize = 7;
/// The most services in one rule.
const MAX_SERVICES: usize = (32 - MARK.len()) / HASH_BYTES;

fn hash(service: &str) -> [u8; HASH_BYTES] {
    let digest = Digest::hash(b"mosaik service").derive(service);
    *digest.as_bytes().first_chunk().expect("32 bytes")
}

/// Admits the named services, and servers and admins, which have all rights.
pub struct Services {
    signature: Digest,
    /// The node that applies the rule, and its credentials. Without them, the rule admits nobody.
    owner: Option<(PeerId, Arc<Access>)>,
}

impl Services {
    /// Creates the rule for no particular node.
    pub fn named<const N: usize>(names: [&str; N]) -> Self {
        const { assert!(N >= 1 && N <= MAX_SERVICES, "a rule names 1 to 4 services") };
        let hashes = BTreeSet::from(names.map(|name| hash(&name.to_ascii_lowercase())));
        let content = MARK.iter().copied().chain(hashes.into_iter().flatten());
        let mut bytes = [0; 32];
        for (byte, value) in bytes.iter_mut().zip(content) {
            *byte = value;
        }
        Self {
            signature: Digest::from_bytes(bytes),
            owner: None,
        }
    }

    /// Returns the rule with this signature as `owner` applies it, or `None` for the signature of
    /// another kind of validator.
    pub fn with_signature(
        signature: Digest,
        owner: &Owner<'_>,
    ) -> Option<Arc<dyn TicketValidator>> {
        signature.as_bytes().starts_with(MARK).then(|| {
            let owner = owner.access.map(|access| (owner.node, Arc::clone(access)));
            Arc::new(Self { signature, owner }) as _
        })
    }

    /// Returns `validators`, in which the rules for services use the credentials of `owner`.
    pub fn bind(
        validators: &[Arc<dyn TicketValidator>],
        owner: &Owner<'_>,
    ) -> Vec<Arc<dyn TicketValidator>> {
        let bind = |validator: &Arc<dyn TicketValidator>| {
            let signature = validator.is_builtin().then(|| validator.signature());
            let bound = signature.and_then(|signature| Self::with_signature(signature, owner));
            bound.unwrap_or_else(|| Arc::clone(validator))
        };
        validators.iter().map(bind).collect()
    }

    fn includes(&self, service: &str) -> bool {
        let (hashes, _) = self.signature.as_bytes()[MARK.len()..].as_chunks();
        hashes.contains(&hash(service))
    }
}

impl TicketValidator for Services {
    fn class(&self) -> Digest {
        Jwt::CLASS
    }

    fn signature(&self) -> Digest {
        self.signature
    }

    fn validate(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(&[], peer).map_err(|_| InvalidTicket)
    }

    fn is_builtin(&self) -> bool {
        true
    }

    fn judge(&self, _: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let Some((node, access)) = &self.owner else {
            let why = "a service is required, but this node has no credentials";
            return Err(Denial::fixed("no_credentials", why));
        };
        let presented = access.presented(peer)?;
        let holder = &presented.certificate.holder;
        if matches!(holder, Holder::Service(service) if !self.includes(service)) {
            let why = format!("{holder} is not among the required services");
            return Err(Denial::new("service", why));
        }
        // As in a gate, the links may not have waited for the revocations.
        if *holder != Holder::Server && peer.id() != node {
            access.check_informed()?;
        }
        Ok(Expiration::At(presented.expires))
    }

    fn changes(&self) -> Option<Changes> {
        let owner = self.owner.as_ref();
        Some(owner.map_or_else(Changes::never, |(_, access)| access.changes.clone()))
    }
}

#[test]
fn a_signature_names_its_services_in_any_order_and_case() {
    let rule = Services::named(["wallet", "till", "shop", "audit"]);
    let same = Services::named(["Audit", "shop", "wallet", "till"]);
    assert_eq!(rule.signature, same.signature);
    let names = ["wallet", "till", "shop", "audit"];
    assert!(names.iter().all(|name| rule.includes(name)));
    assert!(!rule.includes("guest") && !Services::named(["till"]).includes("shop"));
    let pinned = [b"\0svc", &hash("till")[..], &[0; 21]].concat();
    assert_eq!(Services::named(["till"]).signature.as_bytes()[..], pinned);
}
