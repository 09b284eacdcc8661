//! [`Revocations`]: invalidates tickets before they expire.

use {
    crate::{Changes, Claims, Refusal},
    chrono::{DateTime, Datelike, SecondsFormat, Utc},
    core::{fmt, str::FromStr},
    data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE},
    parking_lot::RwLock,
    std::{collections::BTreeMap, sync::Arc},
};

/// Maximum number of entries in a revocation list.
pub const MAX_REVOCATIONS: usize = 100_000;
/// Separates the target from the cutoff time in the text format.
const BEFORE: &str = " issued before ";

/// The target of a revocation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Revoked {
    /// One ticket, by its id: the claim `jti` of a JSON Web Token.
    Token(String),
    /// All tickets of the peer with this key.
    Peer([u8; 32]),
    /// All tickets of this issuer (`iss`).
    Issuer(String),
    /// All attestation tickets from the processor with this id, in lower-case hexadecimal. Does not
    /// apply to JSON Web Tokens.
    Processor(String),
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token(id) => write!(f, "token {id}"),
            Self::Peer(key) => write!(f, "peer {}", HEXLOWER.encode(key)),
            Self::Issuer(name) => write!(f, "issuer {name}"),
            Self::Processor(id) => write!(f, "processor {id}"),
        }
    }
}

/// An entry of a revocation list.
///
/// The text format is `token ID`, `peer KEY`, `issuer NAME` or `processor ID`, optionally followed
/// by `issued before TIME`. For example: `peer 3b6a…29 issued before 2026-12-01T00:00:00Z`.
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

impl fmt::Display for Revocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.what)?;
        match &self.issued_before {
            Some(time) => {
                let time = time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
                write!(f, "{BEFORE}{time}")
            }
            None => Ok(()),
        }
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

/// Splits off a trailing `issued before TIME`. A trailing time without those keywords is an
/// error. Otherwise it would become part of the target's name, and the entry would silently
/// revoke nothing.
fn split_time(text: &str) -> Result<(&str, Option<DateTime<Utc>>), &'static str> {
    fn split(text: &str) -> Option<(&str, &str)> {
        text.trim_end().rsplit_once(char::is_whitespace)
    }
    let Some((rest, last)) = split(text) else {
        return Ok((text, None));
    };
    let time = DateTime::parse_from_rfc3339(last);
    let before = split(rest).filter(|(_, word)| word.eq_ignore_ascii_case("before"));
    let issued = before.and_then(|(rest, _)| split(rest));
    let Some((what, _)) = issued.filter(|(_, word)| word.eq_ignore_ascii_case("issued")) else {
        return match time {
            Ok(_) => Err("the time must be preceded by `issued before`"),
            Err(_) => Ok((text, None)),
        };
    };
    let time = time.map_err(|_| "expected a time like 2026-12-31T23:59:59Z")?;
    let time = time.to_utc();
    if (0..=9999).contains(&time.year()) {
        Ok((what, Some(time)))
    } else {
        Err("the year must have four digits")
    }
}

impl FromStr for Revocation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (what, time) = split_time(text.trim())?;
        let (kind, name) = what
            .trim()
            .split_once(char::is_whitespace)
            .ok_or("expected `token`, `peer`, `issuer` or `processor`, followed by a name")?;
        let name = name.trim_start();
        let what = match kind {
            "token" => Revoked::Token(name.into()),
            "issuer" => Revoked::Issuer(name.into()),
            "peer" => {
                let key = HEXLOWER_PERMISSIVE.decode(name.as_bytes()).ok();
                let key = key.and_then(|key| key.try_into().ok());
                Revoked::Peer(key.ok_or("a peer's id has 64 hexadecimal digits")?)
            }
            "processor" => {
                let id = HEXLOWER_PERMISSIVE.decode(name.as_bytes());
                let id = id.map_err(|_| "a processor's id consists of hexadecimal digits")?;
                Revoked::Processor(HEXLOWER.encode(&id))
            }
            _ => return Err("expected `token`, `peer`, `issuer` or `processor`"),
        };
        Ok(Self {
            what,
            issued_before: time,
        })
    }
}

/// A revocation list that can be updated at run time. Clones share their state.
#[derive(Clone, Default)]
pub struct Revocations {
    list: Arc<RwLock<List>>,
    changes: Changes,
}

#[derive(Default)]
struct List {
    revoked: BTreeMap<Revoked, Option<DateTime<Utc>>>,
    /// If set, all tickets are rejected with this reason.
    closed: Option<String>,
}

impl Revocations {
    /// Creates an empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Parses one revocation per line, skipping empty lines and lines that start with `#`.
    ///
    /// A comment after an entry is an error, because `#` could also be part of the target's name.
    pub fn parse(text: &str) -> Result<Vec<Revocation>, RevocationsError> {
        let text = mosaik_primitives::text::strip_bom(text);
        let lines = (1..).zip(text.lines().map(str::trim));
        let lines = lines.filter(|(_, text)| !text.is_empty() && !text.starts_with('#'));
        let read = lines.map(|(line, text)| {
            let has_comment = text.contains(" #") || text.contains("\t#");
            let read = match text.chars().next_back() {
                _ if has_comment => Err("a comment needs a line of its own"),
                Some(',' | ';') => Err("the line ends with a comma or a semicolon"),
                _ => text.parse(),
            };
            read.map_err(|why| RevocationsError::Line { line, why })
        });
        let read = read.collect::<Result<Vec<_>, _>>()?;
        if read.len() > MAX_REVOCATIONS {
            return Err(RevocationsError::TooMany(read.len()));
        }
        Ok(read)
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
            let revoked = &mut self.list.write().revoked;
            if revoked.len() >= MAX_REVOCATIONS && !revoked.contains_key(&what) {
                return false;
            }
            revoked.insert(what, issued_before);
        }
        self.changes.tell();
        true
    }

    /// Removes a revocation and returns whether it existed.
    pub fn remove(&self, what: &Revoked) -> bool {
        let was_there = self.list.write().revoked.remove(what).is_some();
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
            let known = revoked.entry(one.what).or_insert(one.issued_before);
            *known = known.zip(one.issued_before).map(|(a, b)| a.max(b));
        }
        if revoked.len() > MAX_REVOCATIONS {
            return Err(RevocationsError::TooMany(revoked.len()));
        }
        *self.list.write() = List {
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
        match list.revoked.get(what) {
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
        }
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
