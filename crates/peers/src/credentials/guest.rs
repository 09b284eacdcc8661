//! [`Guest`]: a caller that is no node, and for which a gateway acts (ADR 56).
//!
//! A bearer token is a secret key with a ticket for that key. The gateway signs its own id with the key, and sends the
//! signature and the ticket with every call. A handler thus learns nothing with which it could act for the guest itself.

use {
    super::{Access, Credentials, Error, Holder, Refused, is_credential},
    crate::{
        peer::{PeerEntry, PeerInfo},
        tickets::{Jwt, Ticket},
        util::{NetworkId, PeerId, impl_debug},
    },
    bytes::Bytes,
    core::time::Duration,
    iroh::{EndpointAddr, SecretKey, Signature},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

pub(super) const PREFIX: &str = "mosaik_";
const MAX_TICKETS: usize = 8;
/// The size limit of a proof. It leaves space for a call's types in the handshake.
const MAX_PROOF_BYTES: usize = 12 << 10;

#[derive(Serialize, Deserialize)]
struct Proof {
    id: PeerId,
    signature: Bytes,
    jwts: Vec<Bytes>,
}

fn message(network: &NetworkId, gateway: &PeerId) -> Vec<u8> {
    [b"mosaik guest", &network.as_bytes()[..], gateway.as_bytes()].concat()
}

impl Proof {
    fn entry(self, network: NetworkId) -> PeerInfo {
        let entry = PeerEntry::starting_now(network, EndpointAddr::new(self.id));
        let tickets = self
            .jwts
            .into_iter()
            .map(|jwt| Ticket::new(Jwt::CLASS, jwt));
        PeerInfo::guest(Arc::new(tickets.fold(entry, PeerEntry::add_ticket)))
    }
}

/// Returns the guest that a call from `gateway` is for, unless the proof is invalid.
pub fn verify(proof: &[u8], network: &NetworkId, gateway: &PeerId) -> Option<PeerInfo> {
    let proof = Some(proof).filter(|bytes| bytes.len() <= MAX_PROOF_BYTES)?;
    let proof: Proof = postcard::from_bytes(proof).ok()?;
    let signature = Signature::from_bytes(proof.signature[..].try_into().ok()?);
    let is_signed = proof.id.verify(&message(network, gateway), &signature);
    (is_signed.is_ok() && proof.jwts.len() <= MAX_TICKETS).then(|| proof.entry(*network))
}

/// A gateway's side of a guest.
#[doc(hidden)]
pub struct Guest {
    pub entry: PeerInfo,
    pub proof: Bytes,
}

impl_debug! { Guest { .. } }

pub(super) fn parse(token: &str) -> Result<(SecretKey, &str), Error> {
    let parts = token
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.split_once('.'));
    let parsed = parts.and_then(|(key, ticket)| Some((super::file::secret(key)?, ticket)));
    parsed.ok_or_else(|| {
        let what = if token.starts_with("eyJ") {
            "this is a ticket or another JWT. Tickets are public, and so never count as bearer tokens"
        } else {
            "the bearer token is malformed"
        };
        Error(format!("{what}; issue one with `mosaik credentials token`"))
    })
}

impl Guest {
    /// Creates a guest. Without a token, it gets a key that nobody else knows. `jwts` are its
    /// tickets for the ticket rules of individual objects.
    pub fn new(
        token: Option<&str>,
        jwts: &[&str],
        network: &NetworkId,
        gateway: &PeerId,
    ) -> Result<Self, Error> {
        let (key, ticket) = token.map(parse).transpose()?.unzip();
        let key = key.unwrap_or_else(SecretKey::generate);
        // Refuse further credentials, which could stand in for the token's own ticket after that
        // has expired.
        if jwts.iter().any(|jwt| is_credential(jwt.as_bytes())) {
            return Err(Error(
                "credentials are accepted only as part of a bearer token".into(),
            ));
        }
        let signature = key.sign(&message(network, gateway)).to_bytes();
        let jwts = ticket.iter().chain(jwts);
        let proof = Proof {
            id: key.public(),
            signature: Bytes::copy_from_slice(&signature),
            jwts: jwts.map(|jwt| Bytes::from(jwt.to_string())).collect(),
        };
        let encoded = postcard::to_allocvec(&proof).expect("bytes can be encoded");
        if proof.jwts.len() > MAX_TICKETS || encoded.len() > MAX_PROOF_BYTES {
            return Err(Error(format!(
                "a caller can have {MAX_TICKETS} tickets and {MAX_PROOF_BYTES} bytes of them, including that of its token"
            )));
        }
        Ok(Self {
            entry: proof.entry(*network),
            proof: encoded.into(),
        })
    }
}

impl Credentials {
    /// Issues a secret bearer token for the HTTP API, which has the holder's rights. It ends with these credentials at the
    /// latest, when it or they are revoked, and when their root has been rotated.
    /// The id is the one to which further tickets for this caller are issued.
    pub fn token(&self, lifetime: Duration) -> Result<(String, PeerId), Error> {
        if *self.holder() == Holder::Server {
            return Err(Error(
                "a server's credentials issue no token; use those of a service".into(),
            ));
        }
        let key = SecretKey::generate();
        let ticket = self.ticket(&key.public(), lifetime)?;
        let (secret, ticket) = (
            Digest::from_bytes(key.to_bytes()),
            String::from_utf8_lossy(ticket.data()),
        );
        Ok((format!("{PREFIX}{secret}.{ticket}"), key.public()))
    }
}

impl Access {
    /// Returns whose token a guest has, if that is valid now.
    pub fn holder_of_guest(&self, guest: &PeerEntry) -> Result<Holder, String> {
        let presented = self.presented(guest).map_err(|why| why.to_string())?;
        self.check_ticket(&presented)
            .map_err(|why| why.to_string())?;
        match &presented.certificate.holder {
            Holder::Server => Err("a server's credentials issue no token".to_owned()),
            holder => Ok(holder.clone()),
        }
    }

    /// Checks a guest's token. Every call must do this, because the links have checked only the
    /// gateway.
    pub fn admit_guest(&self, guest: &PeerEntry) -> Result<(), Refused> {
        self.holder_of_guest(guest)
            .map(drop)
            .or_else(|why| self.refuse_request(guest, Refused::guest(&why)))
    }
}

impl Refused {
    #[doc(hidden)]
    pub fn guest(why: &str) -> Self {
        Self::denied(
            format_args!("a gateway's caller: {why}"),
            "Give the gateway --credentials, and its callers tokens from `mosaik credentials token`.",
        )
    }
}

crate::util::pinned::shapes!("proofs of guests": Proof);

#[test]
fn a_proof_holds_only_for_its_gateway_and_network_and_does_not_contain_the_token() {
    let root = super::Root::generate();
    let file = root
        .issue(&Holder::Service("web".into()), Duration::from_hours(1))
        .unwrap();
    let (token, id) = file.token(Duration::from_hours(1)).unwrap();
    let [gateway, handler] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
    let (shop, other) = (NetworkId::from("shop"), NetworkId::from("other"));
    let Guest { proof, .. } = Guest::new(Some(&token), &[], &shop, &gateway).unwrap();
    let guest = verify(&proof, &shop, &gateway).unwrap();
    let access = Access::new(file.clone(), "shop".into());
    assert_eq!(
        (*guest.id(), access.holder_of_guest(&guest)),
        (id, Ok(file.holder().clone()))
    );
    assert!(
        verify(&proof, &shop, &handler).is_none() && verify(&proof, &other, &gateway).is_none()
    );
    let secret = parse(&token).unwrap().0.to_bytes();
    assert!(proof.windows(32).all(|window| window != secret));

    // Neither a guest without a token, nor one with a server's ticket, is admitted.
    let server = root
        .issue(&Holder::Server, Duration::from_hours(1))
        .unwrap();
    let ticket = server.ticket(&id, Duration::from_hours(1)).unwrap();
    let posing = format!(
        "{}.{}",
        token.split_once('.').unwrap().0,
        String::from_utf8_lossy(ticket.data())
    );
    for token in [None, Some(&*posing)] {
        let guest = Guest::new(token, &[], &shop, &gateway).unwrap();
        assert!(access.admit_guest(&guest.entry).is_err());
    }
}
