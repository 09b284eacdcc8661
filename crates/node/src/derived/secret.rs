//! [`Secret`]: what the members of a derived network share, and the proofs and tickets made from
//! it.

use {
    super::DeriveError,
    chrono::DateTime,
    mosaik_groups::GroupKey,
    mosaik_peers::{
        peer::{PeerEntry, Ticket, TicketClass},
        tickets::{
            Changes, Denial, Expiration, Hs256, InvalidTicket, Jwt, JwtTicketBuilder,
            TicketValidator,
        },
        util::{NetworkId, PeerId, impl_debug},
    },
    mosaik_primitives::{Digest, UniqueId, text::strip_bom},
};

/// The minimum length of a secret text. A shorter one could be guessed from a proof.
pub(crate) const MIN_SECRET_CHARACTERS: usize = 32;
/// The number of hashes that it takes to test one guess of a secret against a proof or a ticket.
const STRETCH_ROUNDS: u32 = 1 << 16;
/// The class of members' tickets. It differs from that of [`Jwt`], so that a program can replace
/// its own tickets on a derived network without removing this one.
const TICKET_CLASS: TicketClass = TicketClass::from_bytes(*b"mosaik.derived.member-ticket.v01");

/// The secret of a [derived network](crate::Network::derive) or of a
/// collection.
///
/// Text is used without its byte order mark and surrounding whitespace, so it can come straight
/// from a file. 64 hexadecimal digits are the same secret as the 32 bytes that they spell.
/// A text must have at least 32 characters.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    digest: Digest,
    /// Whether this is a text with fewer than [`MIN_SECRET_CHARACTERS`].
    is_short: bool,
}

impl Secret {
    /// Says why no collection opens with this secret: it is empty, or a text that peers could
    /// guess.
    pub fn weakness(&self) -> Option<&'static str> {
        if self.is_empty() {
            return Some("the secret is empty");
        }
        self.is_short.then_some(
            "the secret has fewer than 32 characters, so peers could guess it. Use a random one, as from \
             `openssl rand -hex 32`. Data that has the short secret opens with that secret's BLAKE3 hash, as from \
             `printf %s \"$SECRET\" | b3sum --no-names`; migrate it to the new one",
        )
    }

    fn is_empty(&self) -> bool {
        self.digest == of_text("").digest
    }

    /// Derives a key, which takes some milliseconds. Returns `None` if the secret is empty.
    #[doc(hidden)]
    pub fn stretch(&self, salt: &Digest) -> Option<Digest> {
        if self.is_empty() {
            return None;
        }
        let mut key = *self.digest.as_bytes();
        for _ in 0..STRETCH_ROUNDS {
            key = *blake3::keyed_hash(&key, salt.as_bytes()).as_bytes();
        }
        Some(Digest::from_bytes(key))
    }
}

impl_debug! { Secret {} }

macro_rules! secret_from {
    ($($type:ty => $convert:expr;)*) => { $(
        impl From<$type> for Secret {
            fn from(secret: $type) -> Self {
                let convert: fn($type) -> Self = $convert;
                convert(secret)
            }
        }
    )* };
}

secret_from! {
    &str => of_text;
    &String => |text| of_text(text);
    String => |text| of_text(&text);
    [u8; 32] => |bytes| of_digest(Digest::from_bytes(bytes));
    &[u8; 32] => |bytes| of_digest(Digest::from_bytes(*bytes));
    Digest => of_digest;
    &Digest => |digest| of_digest(*digest);
    GroupKey => |key| of_digest(*key.secret());
}

const fn of_digest(digest: Digest) -> Secret {
    Secret {
        digest,
        is_short: false,
    }
}

fn of_text(text: &str) -> Secret {
    let text = strip_bom(text).trim();
    Secret {
        digest: Digest::from(text.as_bytes()),
        is_short: text.chars().count() < MIN_SECRET_CHARACTERS,
    }
}

/// A secret that has been stretched and bound to one network.
#[derive(Clone, Copy)]
pub(super) struct Key([u8; 32]);

/// What a proof is for, so that a request's proof cannot serve as a response's.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Request = 0,
    Response = 1,
    Ticket = 2,
}

impl Key {
    /// Stretches the secret, which takes some milliseconds. Fails if it is empty or short.
    pub(super) fn new(secret: &Secret, network: &NetworkId) -> Result<Self, DeriveError> {
        let key = secret.stretch(network).ok_or(DeriveError::EmptySecret)?;
        if secret.is_short {
            return Err(DeriveError::ShortSecret);
        }
        Ok(Self(*key.as_bytes()))
    }

    fn hash(&self, purpose: Purpose, data: &[u8]) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(&[purpose as u8]).update(data).finalize()
    }

    /// Returns the proof that the node `sender` of the parent has the secret. Links authenticate
    /// the sender, so the proof is worthless to any other node.
    pub(super) fn proof(&self, purpose: Purpose, sender: &PeerId) -> Digest {
        self.hash(purpose, sender.as_bytes()).into()
    }

    fn signing_key(&self) -> Hs256 {
        Hs256::new(*self.hash(Purpose::Ticket, &[]).as_bytes())
    }

    /// Issues the ticket of a member. It is valid whatever the members' clocks show.
    pub(super) fn ticket(&self, member: &PeerId) -> Ticket {
        let builder = JwtTicketBuilder::new(self.signing_key()).issued_at(DateTime::UNIX_EPOCH);
        Ticket::new(TICKET_CLASS, builder.build(member).data().to_vec().into())
    }

    pub(super) fn validator(&self) -> impl TicketValidator + use<> {
        Members(Jwt::with_key(self.signing_key()).allow_non_expiring())
    }
}

struct Members(Jwt);

impl TicketValidator for Members {
    fn class(&self) -> TicketClass {
        TICKET_CLASS
    }

    fn signature(&self) -> UniqueId {
        // Leave the key out: the signature is part of no id, and a hash of the key would let others
        // test guesses.
        TICKET_CLASS
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.0.validate(ticket, peer)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        self.0.judge(ticket, peer)
    }

    fn changes(&self) -> Option<Changes> {
        Some(Changes::never())
    }
}
