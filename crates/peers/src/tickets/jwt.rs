//! JSON Web Tokens as tickets: [`Jwt`] checks them, and [`JwtTicketBuilder`] makes them.

use {
    super::{Changes, Denial, Expiration, InvalidTicket, TicketValidator},
    crate::{
        peer::{PeerEntry, Ticket, TicketClass},
        util::PeerId,
    },
    chrono::{DateTime, Duration, Utc},
    mosaik_jwt::{Claims, Jwt, SigningKey, sign},
    mosaik_primitives::UniqueId,
    serde_json::{Map, Value},
};

impl TicketValidator for Jwt {
    fn class(&self) -> TicketClass {
        Self::CLASS
    }

    fn signature(&self) -> UniqueId {
        Self::signature(self)
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let until = self.check(ticket, peer.id().as_bytes(), Utc::now())?;
        Ok(until.map_or(Expiration::Never, Expiration::At))
    }

    fn changes(&self) -> Option<Changes> {
        Some(Self::changes(self))
    }
}

/// Makes tickets that [`Jwt`] accepts.
///
/// Every peer can read a ticket, so do not put secrets into it. A ticket is valid for one peer,
/// identified by the subject (`sub`) or, with a custom subject, by its key (`cnf`).
///
/// ```no_run
/// use mosaik::tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder};
///
/// # fn example(exchange: &mosaik::Network, alice: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let key = EdDsaSigningKey::random();
///
/// // The admitting node has the public key:
/// let validator = Jwt::with_key(key.verifying_key()).allow_issuer("operations");
/// let prices = exchange.streams().producer::<f64>().require_ticket(validator).build()?;
///
/// // The issuer has the secret key:
/// let tickets = JwtTicketBuilder::new(key)
///     .issuer("operations")
///     .expires_in(ChronoDuration::hours(1));
/// let ticket = tickets.build(&alice.local().id());
///
/// // And the peer shows its ticket:
/// alice.discovery().add_ticket(ticket);
/// # Ok(())
/// # }
/// ```
///
/// To renew a ticket, give the peer a new one before the old one expires.
#[derive(Clone, Debug)]
pub struct JwtTicketBuilder {
    key: SigningKey,
    claims: Map<String, Value>,
    expires: Option<Expiry>,
    issued: Option<DateTime<Utc>>,
    not_before: Option<DateTime<Utc>>,
}

#[derive(Clone, Copy, Debug)]
enum Expiry {
    At(Expiration),
    /// Relative to the time of issue.
    In(Duration),
}

impl JwtTicketBuilder {
    /// Creates a builder that signs with `key`. Tickets have no expiry by default, and [`Jwt`]
    /// rejects such tickets unless they are [allowed](Jwt::allow_non_expiring).
    pub fn new(key: impl Into<SigningKey>) -> Self {
        Self {
            key: key.into(),
            claims: Map::new(),
            expires: None,
            issued: None,
            not_before: None,
        }
    }

    /// Sets the issuer (`iss`).
    #[must_use]
    pub fn issuer(self, issuer: impl Into<String>) -> Self {
        self.claim("iss", issuer.into())
    }

    /// Sets the subject (`sub`). Defaults to the peer's id.
    #[must_use]
    pub fn subject(self, subject: impl Into<String>) -> Self {
        self.claim("sub", subject.into())
    }

    /// Sets the audience (`aud`).
    #[must_use]
    pub fn audience(self, audience: impl Into<String>) -> Self {
        self.claim("aud", audience.into())
    }

    /// Sets the expiry time (`exp`), with a precision of one second.
    #[must_use]
    pub const fn expires_at(mut self, expiration: Expiration) -> Self {
        self.expires = Some(Expiry::At(expiration));
        self
    }

    /// Sets each ticket's lifetime, counted from when it is built.
    #[must_use]
    pub fn expires_in(mut self, duration: impl Into<Duration>) -> Self {
        self.expires = Some(Expiry::In(duration.into()));
        self
    }

    /// Sets the issue time (`iat`). Defaults to the current time.
    #[must_use]
    pub const fn issued_at(mut self, ts: DateTime<Utc>) -> Self {
        self.issued = Some(ts);
        self
    }

    /// Sets the time from which tickets are valid (`nbf`).
    #[must_use]
    pub const fn not_before(mut self, ts: DateTime<Utc>) -> Self {
        self.not_before = Some(ts);
        self
    }

    /// Sets the token id (`jti`).
    #[must_use]
    pub fn token_id(self, jti: impl Into<String>) -> Self {
        self.claim("jti", jti.into())
    }

    /// Sets a custom claim.
    #[must_use]
    pub fn claim(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.claims.insert(name.into(), value.into());
        self
    }

    /// Builds a ticket that is valid only for `peer_id`.
    pub fn build(&self, peer_id: &PeerId) -> Ticket {
        let mut claims = self.claims.clone();
        if claims.contains_key("sub") {
            let confirmation = || Claims::confirmation(peer_id.as_bytes());
            claims.entry("cnf").or_insert_with(confirmation);
        } else {
            claims.insert("sub".into(), peer_id.to_string().into());
        }
        let issued = self.issued.unwrap_or_else(Utc::now);
        let expires = match self.expires {
            None | Some(Expiry::At(Expiration::Never)) => None,
            Some(Expiry::At(Expiration::At(end))) => Some(end),
            Some(Expiry::In(duration)) => {
                let end = issued.checked_add_signed(duration);
                Some(end.unwrap_or(DateTime::<Utc>::MAX_UTC))
            }
        };
        // Do not overwrite values that the application set with `claim`.
        for (name, time) in [
            ("iat", Some(issued)),
            ("nbf", self.not_before),
            ("exp", expires),
        ] {
            if let Some(time) = time {
                let seconds = time.timestamp().max(0);
                claims.entry(name).or_insert_with(|| seconds.into());
            }
        }
        Ticket::new(Jwt::CLASS, sign(&self.key, &claims).into())
    }
}
