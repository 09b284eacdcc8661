//! [`Revocations`]: invalidates tickets before they expire.

mod text;

use {
    crate::{Changes, Claims, Refusal},
    chrono::{DateTime, Utc},
    core::fmt,
    parking_lot::RwLock,
    std::{collections::BTreeMap, sync::Arc},
};

/// Maximum number of entries in a revocation list.
pub const MAX_REVOCATIONS: usize = 100_000;

/// The target of a revocation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Revoked {
    /// One ticket, by its id: the claim `jti` of a JSON Web Token.
    ///
    /// An id with spaces or commas may be meant as a list, so each of its parts is revoked too. A
    /// hexadecimal id or a UUID is also revoked in lower case.
    Token(String),
    /// All tickets of the peer with this key.
    Peer([u8; 32]),
    /// All tickets of this issuer (`iss`).
    Issuer(String),
    /// All attestation tickets from the processor with this id, in lower-case hexadecimal. Does not
    /// apply to JSON Web Tokens.
    Processor(String),
}

impl Revoked {
    /// Returns the other targets that the author of this one may have meant.
    fn aliases(&self) -> Vec<Self> {
        let is_hex = |id: &str| id.chars().all(|it| it.is_ascii_hexdigit() || it == '-');
        let mut aliases = Vec::new();
        match self {
            Self::Token(ids) => {
                let ids =
                    ids.split(|it: char| it.is_whitespace() || text::SEPARATORS.contains(&it));
                for id in ids.filter(|id| !id.is_empty()) {
                    aliases.push(Self::Token(id.into()));
                    aliases.extend(is_hex(id).then(|| Self::Token(id.to_ascii_lowercase())));
                }
            }
            Self::Processor(id) => aliases.push(Self::Processor(id.to_ascii_lowercase())),
            // Providers differ in whether their URL ends with a slash, and people rarely notice.
            Self::Issuer(url) if url.contains("://") => aliases.push(Self::Issuer(
                url.strip_suffix('/')
                    .map_or_else(|| format!("{url}/"), Into::into),
            )),
            Self::Peer(_) | Self::Issuer(_) => {}
        }
        aliases.retain(|alias| alias != self);
        aliases
    }
}

/// An entry of a revocation list.
///
/// The text format is `token ID`, `peer KEY`, `issuer NAME` or `processor ID`, optionally followed
/// by `issued before TIME`. For example: `peer 3b6a…29 issued before 2026-12-01T00:00:00Z`.
///
/// A name goes in double quotes if it could be mistaken for a list, a time or a comment:
/// `issuer "Acme, Inc."`. Inside the quotes, `""` stands for one quote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Revocation {
    /// The target of the revocation.
    pub what: Revoked,
    /// If set, tickets issued at or after this time stay valid. Tickets without an issue time are
    /// always revoked.
    pub issued_before: Option<DateTime<Utc>>,
}

impl Revocation {
    /// Revokes all existing and future tickets that match `what`.
    pub const fn of(what: Revoked) -> Self {
        Self {
            what,
            issued_before: None,
        }
    }

    /// Limits the revocation to tickets issued before `time`.
    #[must_use]
    pub const fn issued_before(mut self, time: DateTime<Utc>) -> Self {
        self.issued_before = Some(time);
        self
    }
}

/// An error while parsing or replacing a revocation list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RevocationsError {
    /// A line is malformed.
    #[error("line {line}: {why}")]
    Line {
        /// The line number, starting at 1.
        line: usize,
        /// The reason why the line is invalid.
        why: &'static str,
    },
    /// The list has more than [`MAX_REVOCATIONS`] entries.
    #[error("there are {0} revocations; the limit is {MAX_REVOCATIONS}")]
    TooMany(usize),
}

/// A revocation list that can be updated at run time. Clones share their state.
#[derive(Clone, Default)]
pub struct Revocations {
    list: Arc<RwLock<List>>,
    changes: Changes,
}

#[derive(Default)]
struct List {
    revoked: Cutoffs,
    /// The [aliases](Revoked::aliases) of the targets in `revoked`.
    aliases: Cutoffs,
    /// If set, all tickets are rejected with this reason.
    closed: Option<String>,
}

/// Each target's [`Revocation::issued_before`].
type Cutoffs = BTreeMap<Revoked, Option<DateTime<Utc>>>;

/// Adds an entry. Of two entries for the same target, keeps the one that revokes more.
fn widen(cutoffs: &mut Cutoffs, what: Revoked, issued_before: Option<DateTime<Utc>>) {
    let known = cutoffs.entry(what).or_insert(issued_before);
    *known = known.zip(issued_before).map(|(a, b)| a.max(b));
}

fn aliases(revoked: &Cutoffs) -> Cutoffs {
    let mut aliases = Cutoffs::new();
    for (what, issued_before) in revoked {
        for alias in what.aliases() {
            widen(&mut aliases, alias, *issued_before);
        }
    }
    aliases
}

impl List {
    fn remove(&mut self, what: &Revoked) -> bool {
        let was_there = self.revoked.remove(what).is_some();
        if was_there && !what.aliases().is_empty() {
            self.aliases = aliases(&self.revoked);
        }
        was_there
    }
}

impl Revocations {
    /// Creates an empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a revocation, replacing any entry with the same target. Returns `false` if the list is
    /// full.
    #[must_use = "revocation ignored: the list is full"]
    pub fn add(&self, revocation: Revocation) -> bool {
        let Revocation {
            what,
            issued_before,
        } = revocation;
        {
            let mut list = self.list.write();
            if !list.remove(&what) && list.revoked.len() >= MAX_REVOCATIONS {
                return false;
            }
            for alias in what.aliases() {
                widen(&mut list.aliases, alias, issued_before);
            }
            list.revoked.insert(what, issued_before);
        }
        self.changes.tell();
        true
    }

    /// Removes a revocation and returns whether it existed.
    pub fn remove(&self, what: &Revoked) -> bool {
        let was_there = self.list.write().remove(what);
        if was_there {
            self.changes.tell();
        }
        was_there
    }

    /// Replaces the list. Of two entries for the same target, keeps the one that revokes more.
    pub fn replace(
        &self,
        revocations: impl IntoIterator<Item = Revocation>,
    ) -> Result<(), RevocationsError> {
        let mut revoked = BTreeMap::new();
        for one in revocations {
            widen(&mut revoked, one.what, one.issued_before);
        }
        if revoked.len() > MAX_REVOCATIONS {
            return Err(RevocationsError::TooMany(revoked.len()));
        }
        *self.list.write() = List {
            aliases: aliases(&revoked),
            revoked,
            closed: None,
        };
        self.changes.tell();
        Ok(())
    }

    /// Rejects all tickets until the list is [replaced](Revocations::replace). Use this to fail
    /// closed when the list cannot be loaded.
    pub fn refuse_all(&self, why: impl Into<String>) {
        self.list.write().closed = Some(why.into());
        self.changes.tell();
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.list.read().revoked.len()
    }

    /// Returns whether the list has no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a notifier that fires when the list changes.
    pub const fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Checks that `what` is not revoked. `issued` is the ticket's issue time, if known.
    pub fn check(&self, what: &Revoked, issued: Option<DateTime<Utc>>) -> Result<(), Refusal> {
        let list = self.list.read();
        if let Some(why) = &list.closed {
            return Err(Refusal::Revoked(why.clone()));
        }
        let check = |cutoffs: &Cutoffs| match cutoffs.get(what) {
            Some(Some(before)) if issued.is_some_and(|issued| issued >= *before) => Ok(()),
            Some(issued_before) => {
                let (what, issued_before) = (what.clone(), *issued_before);
                let revocation = Revocation {
                    what,
                    issued_before,
                };
                Err(Refusal::Revoked(revocation.to_string()))
            }
            None => Ok(()),
        };
        check(&list.revoked)?;
        check(&list.aliases)
    }

    pub(crate) fn check_claims(&self, claims: &Claims, peer: &[u8; 32]) -> Result<(), Refusal> {
        let token = claims.id.clone().map(Revoked::Token);
        let issuer = claims.issuer.clone().map(Revoked::Issuer);
        let mut whats = [Some(Revoked::Peer(*peer)), token, issuer].into_iter();
        whats.try_for_each(|what| what.map_or(Ok(()), |what| self.check(&what, claims.issued)))
    }
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Revocations")
            .field("len", &self.len())
            .finish_non_exhaustive()
    }
}
