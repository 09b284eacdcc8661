//! [`Jwt`]: the admission policy for JSON Web Tokens.

use {
    crate::{
        Changes, KeySet, Revocations, VerifyingKey,
        claims::{Claims, Subject},
        compact::Compact,
        key_set::Keys,
        keys::key_from_hex,
        refusal::Refusal,
    },
    chrono::{DateTime, Duration, TimeDelta, Utc},
    core::{fmt, slice},
    mosaik_primitives::{Digest, UniqueId},
    serde_json::Value,
    std::collections::{BTreeMap, BTreeSet},
};

/// How many keys with an id are tried for a token that has none. This limits the work that a peer
/// can cause with forged tokens, and leaves room for a key rotation.
const MAX_GUESSES: usize = 4;

/// The tolerated clock skew between issuers and verifiers.
///
/// The leeway after expiry is capped at a tenth of the token's lifetime, if the token has an `iat`
/// claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leeway {
    /// How long before its start time a token is accepted.
    pub start: Duration,
    /// How long after its expiry a token is accepted.
    pub end: Duration,
}

impl Default for Leeway {
    /// Allows one minute before the start time and one minute after the expiry.
    fn default() -> Self {
        let minute = TimeDelta::minutes(1);
        Self {
            start: minute,
            end: minute,
        }
    }
}

/// Admits peers whose token is signed by a trusted key and has the required claims.
///
/// Tokens are published in discovery entries, which every peer can read, so they must not contain
/// secrets. A token admits only the peer named by its subject (`sub`), its confirmation key
/// (`cnf`), or [another claim](Jwt::with_peer_claim).
///
/// A token without a key id (`kid`) is checked with each key of its algorithm. Keys that have an id
/// are tried only if there are at most four of them.
///
/// A token must have an expiry time, unless [`Jwt::allow_non_expiring`] is set.
#[derive(Clone, Debug)]
pub struct Jwt {
    keys: Vec<VerifyingKey>,
    set: Option<KeySet>,
    revocations: Vec<Revocations>,
    issuers: BTreeSet<String>,
    audiences: BTreeSet<String>,
    subject: Option<String>,
    peer_claim: Option<String>,
    claims: BTreeMap<String, Value>,
    is_non_expiring_allowed: bool,
    are_bearers_allowed: bool,
    is_any_account_allowed: bool,
    max_lifetime: Option<Duration>,
    max_age: Option<Duration>,
    leeway: Leeway,
}

impl Jwt {
    /// The ticket class that identifies a ticket as a JSON Web Token.
    pub const CLASS: UniqueId = Digest::from_bytes([
        0x45, 0x86, 0xea, 0xfa, 0xb5, 0x0d, 0x29, 0xf2, 0xad, 0x52, 0x12, 0xe0, 0x8f, 0x84, 0xd0,
        0xa7, 0x89, 0xcd, 0x6a, 0x56, 0x5c, 0xe8, 0xd3, 0x44, 0x65, 0x2b, 0x1b, 0x7b, 0x60, 0x97,
        0x3d, 0x8c,
    ]);

    fn new() -> Self {
        Self {
            keys: Vec::new(),
            set: None,
            revocations: Vec::new(),
            issuers: BTreeSet::new(),
            audiences: BTreeSet::new(),
            subject: None,
            peer_claim: None,
            claims: BTreeMap::new(),
            is_non_expiring_allowed: false,
            are_bearers_allowed: false,
            is_any_account_allowed: false,
            max_lifetime: None,
            max_age: None,
            leeway: Leeway::default(),
        }
    }

    /// Creates a policy that accepts tokens signed by `key`.
    pub fn with_key(key: impl Into<VerifyingKey>) -> Self {
        Self::new().add_key(key)
    }

    /// Creates a policy that accepts tokens signed by any key in a [`KeySet`], which can be updated
    /// at run time.
    pub fn with_jwks(keys: KeySet) -> Self {
        Self {
            set: Some(keys),
            ..Self::new()
        }
    }

    /// Also accepts tokens signed by `key`.
    ///
    /// All nodes need the same keys, because the id of a protected resource, such as a group,
    /// is derived from its policy, including the keys. Use [`Jwt::with_jwks`] for keys that
    /// rotate.
    #[must_use]
    pub fn add_key(mut self, key: impl Into<VerifyingKey>) -> Self {
        self.keys.push(key.into());
        self
    }

    /// Adds a revocation list, which can be updated at run time.
    ///
    /// The list does not affect [`Jwt::signature`], so each node can have its own.
    #[must_use]
    pub fn with_revocations(mut self, revocations: Revocations) -> Self {
        self.revocations.push(revocations);
        self
    }

    /// Requires this subject (`sub`). Because `sub` then no longer holds the peer's key, tokens
    /// must name their peer in the confirmation claim (`cnf`).
    #[must_use]
    pub fn require_subject(mut self, subject: impl Into<String>) -> Self {
        self.subject = Some(subject.into());
        self
    }

    /// Requires the claim `name` to hold the peer's id, or an array that contains it.
    ///
    /// Use this with identity providers, which put an account in `sub`. It takes precedence over
    /// [`Jwt::allow_bearers`].
    ///
    /// A provider signs the tokens of all its users and applications with the same keys. So the policy
    /// **rejects every token** until it requires a [subject](Jwt::require_subject), a
    /// [claim](Jwt::require_claim) other than `iss`, or an [audience](Jwt::allow_audience), or calls
    /// [`Jwt::allow_any_account`]. An audience does not count if `name` is `aud`, because the holder
    /// then chooses it.
    #[must_use]
    pub fn with_peer_claim(mut self, name: impl Into<String>) -> Self {
        self.peer_claim = Some(name.into());
        self
    }

    /// Lets a policy with a [peer claim](Jwt::with_peer_claim) do without a subject, claim or audience.
    /// **Every user and application that can get that claim from the provider is then admitted.** Rules
    /// that are set still apply. This call does not change the [signature](Jwt::signature).
    #[must_use]
    pub const fn allow_any_account(mut self) -> Self {
        self.is_any_account_allowed = true;
        self
    }

    /// Requires the claim `name` to equal `value`.
    #[must_use]
    pub fn require_claim(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.claims.insert(name.into(), value.into());
        self
    }

    /// Also accepts tokens without an expiry time (`exp`).
    #[must_use]
    pub const fn allow_non_expiring(mut self) -> Self {
        self.is_non_expiring_allowed = true;
        self
    }

    /// Also accepts tokens that name no peer. Any peer in the network can copy and use such a
    /// token.
    #[must_use]
    pub const fn allow_bearers(mut self) -> Self {
        self.are_bearers_allowed = true;
        self
    }

    /// Adds an allowed issuer (`iss`). If none is added, every issuer is accepted.
    #[must_use]
    pub fn allow_issuer(mut self, issuer: impl Into<String>) -> Self {
        self.issuers.insert(issuer.into());
        self
    }

    /// Adds an allowed audience (`aud`). If none is added, every audience is accepted.
    #[must_use]
    pub fn allow_audience(mut self, audience: impl Into<String>) -> Self {
        self.audiences.insert(audience.into());
        self
    }

    /// Rejects tokens whose lifetime, from `iat` to `exp`, exceeds `duration`.
    #[must_use]
    pub const fn max_lifetime(mut self, duration: Duration) -> Self {
        self.max_lifetime = Some(duration);
        self
    }

    /// Treats tokens as expired once `duration` has passed since they were issued (`iat`).
    #[must_use]
    pub const fn max_age(mut self, duration: Duration) -> Self {
        self.max_age = Some(duration);
        self
    }

    /// Sets the tolerated clock skew.
    #[must_use]
    pub const fn with_leeway(mut self, leeway: Leeway) -> Self {
        self.leeway = leeway;
        self
    }

    /// Returns the policy's key set, if it has one.
    pub const fn key_set(&self) -> Option<&KeySet> {
        self.set.as_ref()
    }

    /// Returns the name that was given to [`Jwt::with_peer_claim`].
    pub fn peer_claim(&self) -> Option<&str> {
        self.peer_claim.as_deref()
    }

    /// Returns a notifier that fires when the key set or a revocation list changes.
    pub fn changes(&self) -> Changes {
        let set = self.set.iter().map(KeySet::changes);
        let all = set.chain(self.revocations.iter().map(Revocations::changes));
        all.fold(Changes::never(), |all, one| all.and(one))
    }

    /// Returns a fingerprint that is equal for policies with the same rules. A key set contributes
    /// only its name.
    pub fn signature(&self) -> UniqueId {
        // Prefix each part with its length to keep the encoding unambiguous.
        let mut signature = Self::CLASS;
        let mut add = |name: &str, part: &[u8]| {
            signature = signature
                .derive(name)
                .derive((part.len() as u64).to_le_bytes())
                .derive(part);
        };
        let keys: BTreeSet<_> = self.keys.iter().map(VerifyingKey::fingerprint).collect();
        for key in keys {
            add("key", key.as_bytes());
        }
        if let Some(set) = &self.set {
            add("key set", set.name().as_bytes());
        }
        for issuer in &self.issuers {
            add("issuer", issuer.as_bytes());
        }
        for audience in &self.audiences {
            add("audience", audience.as_bytes());
        }
        if let Some(subject) = &self.subject {
            add("subject", subject.as_bytes());
        }
        if let Some(name) = &self.peer_claim {
            add("peer claim", name.as_bytes());
        }
        for (name, value) in &self.claims {
            add("claim", name.as_bytes());
            add("value", value.to_string().as_bytes());
        }
        add("endless", &[u8::from(self.is_non_expiring_allowed)]);
        add("bearers", &[u8::from(self.are_bearers_allowed)]);
        let seconds = |limit: Option<Duration>| {
            limit
                .map_or(i64::MAX, |limit| limit.num_seconds())
                .to_le_bytes()
        };
        add("lifetime", &seconds(self.max_lifetime));
        add("age", &seconds(self.max_age));
        signature
    }

    /// Fails if the policy rejects every token because it lacks a rule. [`Jwt::check`] includes this
    /// check, which a program can also make when it starts.
    pub fn check_rules(&self) -> Result<(), Refusal> {
        let Some(peer_claim) = self.peer_claim() else {
            return Ok(());
        };
        // All accounts of a provider have the same issuer.
        let is_narrowed = self.subject.is_some()
            || self.claims.keys().any(|name| name != "iss")
            || !self.audiences.is_empty() && peer_claim != "aud";
        let is_decided = is_narrowed || self.is_any_account_allowed;
        is_decided.then_some(()).ok_or(Refusal::NoAccountRule)
    }

    /// Checks that `token` admits `peer`. Returns the expiry time including leeway, or `None` if
    /// the token never expires.
    pub fn check(
        &self,
        token: &[u8],
        peer: &[u8; 32],
        now: DateTime<Utc>,
    ) -> Result<Option<DateTime<Utc>>, Refusal> {
        self.check_rules()?;
        let claims = self.read(token)?;
        self.check_statements(&claims)?;
        self.check_peer(&claims, peer)?;
        for list in &self.revocations {
            list.check_claims(&claims, peer)?;
        }
        self.check_times(&claims, now)
    }

    /// Verifies the token's signature and returns its claims, without checking them against the
    /// policy.
    pub fn read(&self, token: &[u8]) -> Result<Claims, Refusal> {
        let token = Compact::parse(token)?;
        self.check_signature(&token)?;
        Claims::read(token.claims()?)
    }

    /// Returns the peers that `claims` admit under this policy. A bearer token has none.
    pub fn peers(&self, claims: &Claims) -> Vec<[u8; 32]> {
        let named = match claims.admits {
            Subject::Peer(peer) => Some(peer),
            Subject::Bearer => None,
        };
        let Some(name) = &self.peer_claim else {
            return named.into_iter().collect();
        };
        let values = match claims.all.get(name) {
            Some(Value::Array(values)) => &values[..],
            value => value.map_or_default(slice::from_ref),
        };
        let peers = values
            .iter()
            .filter_map(|value| key_from_hex(value.as_str()?));
        // The issuer's binding in `cnf` holds as well.
        let confirmed = named.filter(|_| claims.all.contains_key("cnf"));
        peers
            .filter(|peer| confirmed.is_none_or(|key| key == *peer))
            .collect()
    }

    fn check_peer(&self, claims: &Claims, peer: &[u8; 32]) -> Result<(), Refusal> {
        match &self.peer_claim {
            _ if self.peers(claims).contains(peer) => Ok(()),
            Some(name) if !claims.all.contains_key(name) => Err(Refusal::Missing(name.clone())),
            None if self.are_bearers_allowed && claims.admits == Subject::Bearer => Ok(()),
            _ => Err(Refusal::OtherPeer),
        }
    }

    fn check_signature(&self, token: &Compact<'_>) -> Result<(), Refusal> {
        match &self.set {
            Some(set) => set.with(|set| self.check_signature_with(token, set)),
            None => self.check_signature_with(token, &Keys::default()),
        }
    }

    fn check_signature_with(&self, token: &Compact<'_>, set: &Keys) -> Result<(), Refusal> {
        let named = token.key.as_deref();
        let all = set.usable.iter().chain(&self.keys);
        let candidates =
            all.filter(|key| key.id().zip(named).is_none_or(|(id, named)| id == named));
        let fitting = candidates.clone().filter_map(|key| {
            let is_guess = named.is_none() && key.id().is_some();
            Some((key.verifier(&token.algorithm)?, is_guess))
        });
        let guesses = fitting.clone().filter(|(_, is_guess)| *is_guess).count();
        let mut tried = fitting
            .clone()
            .filter(|(_, is_guess)| !is_guess || guesses <= MAX_GUESSES);
        if tried.any(|(key, _)| key.verify(token.message, &token.signature)) {
            return Ok(());
        }
        Err(if guesses > MAX_GUESSES {
            Refusal::AmbiguousKey(guesses)
        } else if fitting.count() > 0 {
            Refusal::Signature
        } else if let Some(refusal) = named.and_then(|id| set.refusal(id)) {
            refusal
        } else if candidates.count() > 0 {
            Refusal::Algorithm(token.algorithm.clone())
        } else {
            Refusal::UnknownKey(named.unwrap_or_default().into())
        })
    }

    fn check_statements(&self, claims: &Claims) -> Result<(), Refusal> {
        if !self.issuers.is_empty() {
            let issuer = claims.issuer.as_ref();
            let issuer = issuer.ok_or_else(|| Refusal::Missing("iss".into()))?;
            if !self.issuers.contains(issuer) {
                return Err(Refusal::Issuer(issuer.clone()));
            }
        }
        if !self.audiences.is_empty() {
            if claims.audience.is_empty() {
                return Err(Refusal::Missing("aud".into()));
            }
            if !claims
                .audience
                .iter()
                .any(|one| self.audiences.contains(one))
            {
                return Err(Refusal::Audience(claims.audience.clone()));
            }
        }
        if let Some(wanted) = &self.subject {
            let subject = claims.subject.as_ref();
            let subject = subject.ok_or_else(|| Refusal::Missing("sub".into()))?;
            if subject != wanted {
                return Err(Refusal::Subject(subject.clone()));
            }
        }
        for (name, wanted) in &self.claims {
            let value = claims.all.get(name);
            let value = value.ok_or_else(|| Refusal::Missing(name.clone()))?;
            if value != wanted {
                return Err(Refusal::Claim {
                    claim: name.clone(),
                    value: value.to_string(),
                });
            }
        }
        Ok(())
    }

    fn check_times(
        &self,
        claims: &Claims,
        now: DateTime<Utc>,
    ) -> Result<Option<DateTime<Utc>>, Refusal> {
        let later = |time: DateTime<Utc>, by: Duration| {
            time.checked_add_signed(by)
                .unwrap_or(DateTime::<Utc>::MAX_UTC)
        };
        let starts = claims.not_before.max(claims.issued);
        if let Some(starts) = starts.filter(|starts| *starts > later(now, self.leeway.start)) {
            return Err(Refusal::TooEarly { starts, now });
        }
        let issued = || claims.issued.ok_or_else(|| Refusal::Missing("iat".into()));
        let lifetime = |end: DateTime<Utc>| Ok::<_, Refusal>(end - issued()?);
        if claims.expires.is_none() && !self.is_non_expiring_allowed {
            return Err(Refusal::Missing("exp".into()));
        }
        if let Some(max) = self.max_lifetime {
            let end = claims
                .expires
                .ok_or_else(|| Refusal::Missing("exp".into()))?;
            let lifetime = lifetime(end)?;
            if lifetime > max {
                return Err(Refusal::TooLong(lifetime.num_seconds()));
            }
        }
        let by_age = match self.max_age {
            Some(max) => Some(later(issued()?, max)),
            None => None,
        };
        let Some(expired) = claims.expires.into_iter().chain(by_age).min() else {
            return Ok(None);
        };
        // Cap the leeway at a tenth of the token's lifetime, so that short tokens stay short-lived.
        let tenth = lifetime(expired).map_or(TimeDelta::MAX, |lifetime| lifetime / 10);
        let end = later(expired, self.leeway.end.min(tenth).max(TimeDelta::zero()));
        if end <= now {
            return Err(Refusal::Expired { expired, now });
        }
        Ok(Some(end))
    }
}

impl fmt::Display for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JSON Web Tokens ({})", self.signature())
    }
}
