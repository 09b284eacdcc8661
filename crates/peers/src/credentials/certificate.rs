//! The two JWTs behind credentials: a root's certificate for a key, and that key's ticket for one node.

use {
    crate::{
        tickets::{
            Claims, Denial, EdDsa, EdDsaSigningKey, Expiration, Jwt, JwtTicketBuilder, SigningKey,
            Subject, Ticket, Unproven,
        },
        util::PeerId,
    },
    chrono::{DateTime, Utc},
    core::fmt,
    iroh::SecretKey,
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::grants::{Serial, check_service},
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
};

/// The most certificates in a file: one from the newest root, and one from the previous root during
/// a rotation.
pub(super) const MAX_ROOTS: usize = 2;
/// The label of a denial for credentials from an untrusted root.
pub(super) const OTHER_ROOT: &str = "other_root";
const MAX_TICKET_BYTES: usize = 4_096;
const CERTIFICATE_AUDIENCE: &str = "mosaik certificate";
const TICKET_AUDIENCE: &str = "mosaik ticket";

/// Whom credentials are for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Holder {
    /// The servers, which keep all data and may do everything.
    Server,
    /// An operator, who has all rights, changes grants and inspects nodes. Logs show the name.
    Admin(String),
    /// The replicas of the service with this name, which may do what it was granted.
    Service(String),
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server => f.write_str("a server"),
            Self::Admin(name) => write!(f, "admin {name:?}"),
            Self::Service(name) => write!(f, "service {name:?}"),
        }
    }
}

impl Holder {
    /// Returns the text that keeps the ids of this holder's commands apart from those of others.
    #[doc(hidden)]
    pub fn id_scope(&self) -> String {
        match self {
            Self::Service(name) => format!("service {name}"),
            Self::Admin(name) => format!("admin {name}"),
            Self::Server => String::new(),
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Self::Server => Ok(()),
            Self::Admin(name) | Self::Service(name) => check_service(name),
        }
    }
}

pub(super) fn public(key: &SecretKey) -> Digest {
    Digest::from_bytes(*key.public().as_bytes())
}

fn builder(key: &SecretKey, expires: DateTime<Utc>) -> JwtTicketBuilder {
    let key =
        SigningKey::from(EdDsaSigningKey::from_bytes(key.to_bytes())).with_id("mosaik credentials");
    JwtTicketBuilder::new(key).expires_at(Expiration::At(expires))
}

/// Returns whether a JWT is a ticket of credentials, judging by the key id in its header.
pub fn is_credential(token: &[u8]) -> bool {
    /// `{"alg":"EdDSA","kid":"mosaik credentials","typ":"JWT"}`, and the same with `kid` last: a feature of `serde_json` decides the order.
    const HEADERS: [&[u8]; 2] = [
        b"eyJhbGciOiJFZERTQSIsImtpZCI6Im1vc2FpayBjcmVkZW50aWFscyIsInR5cCI6IkpXVCJ9.",
        b"eyJhbGciOiJFZERTQSIsInR5cCI6IkpXVCIsImtpZCI6Im1vc2FpayBjcmVkZW50aWFscyJ9.",
    ];
    token.len() <= MAX_TICKET_BYTES && HEADERS.iter().any(|header| token.starts_with(header))
}

fn malformed() -> Denial {
    Denial::fixed("malformed", "the credentials are malformed")
}

/// Returns the token's claims, the key that it is for, and its expiry.
fn verified(
    token: &[u8],
    signer: &Digest,
    audience: &str,
) -> Result<(Claims, Digest, DateTime<Utc>), Denial> {
    let claims = Jwt::with_key(EdDsa::new(*signer.as_bytes())).read(token)?;
    match (claims.admits.clone(), claims.expires) {
        (Subject::Peer(key), Some(expires)) if claims.audience == [audience] => {
            Ok((claims, Digest::from_bytes(key), expires))
        }
        _ => Err(malformed()),
    }
}

/// A certificate whose signature has been verified. Whether its root is trusted is up to the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate {
    pub(super) root: Digest,
    pub(super) key: Digest,
    pub(super) holder: Holder,
    pub(super) issued: DateTime<Utc>,
    pub(super) expires: DateTime<Utc>,
}

impl Certificate {
    pub(super) fn sign(
        root: &SecretKey,
        key: &PeerId,
        holder: &Holder,
        expires: DateTime<Utc>,
    ) -> String {
        let signed = builder(root, expires)
            .issuer(public(root).to_string())
            .audience(CERTIFICATE_AUDIENCE)
            .claim("holder", json!(holder))
            .build(key);
        String::from_utf8_lossy(signed.data()).into_owned()
    }

    pub(super) fn verify(token: &str) -> Result<Self, Denial> {
        let issuer = Unproven::read(token.as_bytes())?.claims.issuer;
        let root = issuer
            .and_then(|hex| Digest::from_hex(&hex))
            .ok_or_else(malformed)?;
        let (claims, key, expires) = verified(token.as_bytes(), &root, CERTIFICATE_AUDIENCE)?;
        let holder = claims
            .all
            .get("holder")
            .and_then(|claim| Holder::deserialize(claim).ok())
            .filter(|holder| holder.check().is_ok());
        let (holder, issued) = holder.zip(claims.issued).ok_or_else(malformed)?;
        Ok(Self {
            root,
            key,
            holder,
            issued,
            expires,
        })
    }

    pub(super) fn id(&self) -> Serial {
        Serial::new(self.key.as_bytes(), self.expires.timestamp_millis() as u64)
    }
}

fn certificates(ticket: &Claims) -> impl Iterator<Item = Result<Certificate, Denial>> {
    let listed = ticket.all.get("certificates").and_then(Value::as_array);
    listed
        .into_iter()
        .flatten()
        .take(MAX_ROOTS)
        .map(|text| Certificate::verify(text.as_str().unwrap_or_default()))
}

/// A ticket whose certificate is from a trusted root. Its node, its expiry and revocations remain
/// to be checked.
#[derive(Debug)]
pub(super) struct Presented {
    pub(super) certificate: Certificate,
    pub(super) node: Digest,
    pub(super) expires: DateTime<Utc>,
    /// Whether the node says that it enforces credentials, so that its replicas pass no data on.
    pub(super) enforces: bool,
}

impl Presented {
    /// Returns the two ids under which a token with this ticket can be revoked. The first applies
    /// if it is revoked by its text, and the second if by its id alone, which gives no expiry.
    pub(super) fn token_ids(&self) -> [Serial; 2] {
        let key = self.node.as_bytes();
        [
            Serial::new(key, self.expires.timestamp_millis() as u64),
            Serial::lasting(key),
        ]
    }

    /// Returns every id whose revocation ends this ticket. The token ids are included only if this
    /// may be a token's ticket, which is never a server's and never says that it enforces.
    pub(super) fn ids(&self) -> impl Iterator<Item = Serial> {
        let may_be_token = !self.enforces && self.certificate.holder != Holder::Server;
        let of_token = self.token_ids().into_iter().filter(move |_| may_be_token);
        of_token.chain([self.certificate.id()])
    }

    /// Returns the roots that have signed a ticket's certificates, whether or not they are trusted.
    pub(super) fn roots(token: &[u8]) -> Result<Vec<Digest>, Denial> {
        let claims = Unproven::read(token)?.claims;
        certificates(&claims)
            .map(|certificate| Ok(certificate?.root))
            .collect()
    }

    pub(super) fn sign(
        key: &SecretKey,
        certificates: &[String],
        node: &PeerId,
        expires: DateTime<Utc>,
        enforces: bool,
    ) -> Ticket {
        builder(key, expires)
            .audience(TICKET_AUDIENCE)
            .claim("certificates", certificates)
            .claim("enforces", enforces)
            .build(node)
    }

    pub(super) fn verify(token: &[u8], roots: &[Digest]) -> Result<Self, Denial> {
        let unproven = Unproven::read(token)?.claims;
        let mut denial = malformed();
        for certificate in certificates(&unproven) {
            let certificate = certificate?;
            if roots.contains(&certificate.root) {
                let (claims, node, expires) = verified(token, &certificate.key, TICKET_AUDIENCE)?;
                let enforces = claims.all.get("enforces") == Some(&Value::Bool(true));
                return Ok(Self {
                    node,
                    expires: expires.min(certificate.expires),
                    enforces,
                    certificate,
                });
            }
            denial = Denial::new(
                OTHER_ROOT,
                format!(
                    "its credentials are from another root, {}",
                    certificate.root.short()
                ),
            );
        }
        Err(denial)
    }
}
