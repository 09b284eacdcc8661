//! The registry's grants, limits and revocations, and the rule that decides a request by them (ADR
//! 50).

mod need;
#[cfg(test)]
mod tests;

use {
    core::fmt,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

pub use need::{Kind, Need, Target};

/// A listing of all grants must fit into one reply.
pub const MAX_GRANTS: usize = 25_000;
const MAX_LIMITS: usize = 1_024;
/// Servers publish the revocations in their discovery entries.
pub const MAX_REVOKED: usize = 2_048;
const MAX_SERVICE_BYTES: usize = 64;
pub(super) const MAX_PATTERN_BYTES: usize = 256;
const MAX_GROUP_BYTES: usize = 128;
const DAY_MS: u64 = 86_400_000;

/// What a [`Grant`] allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(rename_all = "lowercase")]
pub enum Right {
    /// To read, watch, replicate and export, and to consume a stream.
    Read,
    /// To publish to a topic, to read and change a collection, to take a lock, to produce a stream
    /// and to call a function.
    Write,
    /// To work in a topic's consumer group, to read a queue and claim its jobs, and to serve a
    /// function.
    Work,
    /// All other rights, and to configure, reset, migrate, import and drop.
    Manage,
    /// To read a machine's history, and to export its state.
    Audit,
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Work => "work",
            Self::Manage => "manage",
            Self::Audit => "audit",
        })
    }
}

/// One right of a service, on the objects with a name or prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grant {
    /// The name in the service's credentials.
    pub service: String,
    /// The right.
    pub right: Right,
    /// A name, a prefix followed by `*`, or the id of a nameless object in hex.
    pub objects: String,
    /// For [`Right::Work`], the consumer group's name or prefix. Empty otherwise.
    pub group: String,
}

impl Grant {
    /// Creates a grant. [`Right::Work`] is for the consumer group that has the service's name.
    pub fn new(service: &str, right: Right, objects: &str) -> Self {
        let group = if right == Right::Work { service } else { "" };
        let objects =
            Digest::from_hex(objects).map_or_else(|| objects.to_owned(), |id| id.to_string());
        Self {
            service: service.to_owned(),
            right,
            objects,
            group: group.to_owned(),
        }
    }

    /// Names another consumer group, or a prefix followed by `*`. Has no effect on other rights
    /// than [`Right::Work`].
    #[must_use]
    pub fn with_group(mut self, group: &str) -> Self {
        if self.right == Right::Work {
            group.clone_into(&mut self.group);
        }
        self
    }
}

/// Writes the arguments of `mosaik grant`, quoted for a shell.
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.service, option(self.right, &self.objects))?;
        if self.right == Right::Work && self.group != self.service {
            write!(f, " {}", option("group", &self.group))?;
        }
        Ok(())
    }
}

/// Returns a command's option with its value, quoted for a shell.
pub fn option(name: impl fmt::Display, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    if value
        .chars()
        .all(|character| character.is_ascii_alphanumeric() || "-_./:".contains(character))
    {
        return format!("--{name}{separator}{value}");
    }
    // Marks of direction would reorder the command on a terminal.
    let is_hidden = |it: char| {
        it.is_control() || matches!(it, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    format!(
        "--{name}{separator}'{}'",
        value.replace(is_hidden, "?").replace('\'', r"'\''")
    )
}

/// A number of objects, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub objects: u64,
    pub bytes: u64,
}

impl Amount {
    pub const UNLIMITED: Self = Self {
        objects: u64::MAX,
        bytes: u64::MAX,
    };
}

/// Identifies credentials by 48 bits of their key. The other bits are the day after they expire,
/// when a revocation can be forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Serial(pub [u8; 8]);

impl Serial {
    pub fn new(key: &[u8; 32], expires_ms: u64) -> Self {
        let mut id = *key.first_chunk().expect("32 bytes");
        let day = u16::try_from(expires_ms / DAY_MS + 1).unwrap_or(u16::MAX);
        id[6..].copy_from_slice(&day.to_be_bytes());
        Self(id)
    }

    /// Identifies a key whose expiry is unknown, so that its revocation is never forgotten.
    pub fn lasting(key: &[u8; 32]) -> Self {
        Self::new(key, u64::MAX)
    }

    pub const fn is_lasting(self) -> bool {
        matches!(self.0, [.., 0xff, 0xff])
    }

    pub fn has_expired(self, now: u64) -> bool {
        u64::from(u16::from_be_bytes([self.0[6], self.0[7]])) < now / DAY_MS
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// A change of the grants, as the registry's log stores it. Add variants last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    Grant(Vec<Grant>),
    Revoke(Vec<Grant>),
    Limit(String, Amount),
    RevokeCredentials(Serial),
}

pub fn check_service(name: &str) -> Result<(), String> {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    if name.len() <= MAX_SERVICE_BYTES
        && name.starts_with(is_plain)
        && name
            .chars()
            .all(|character| is_plain(character) || "-_.@".contains(character))
    {
        return Ok(());
    }
    Err(format!(
        "{:?} is not a valid name: use 1 to {MAX_SERVICE_BYTES} lower-case letters, digits and the characters -_.@, and start with a letter or digit",
        excerpt(name)
    ))
}

fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(80)]
}

pub(super) fn check_pattern(pattern: &str, max: usize) -> Result<(), String> {
    let why = if !(1..=max).contains(&pattern.len()) {
        &format!("must have 1 to {max} bytes")
    } else if pattern.strip_suffix('*').unwrap_or(pattern).contains('*') {
        "may have * only at its end"
    } else if pattern.trim() != pattern
        || pattern.contains(|character: char| character.is_control() || character == '\u{feff}')
    {
        "has a control character, a byte-order mark, or a space at one end"
    } else {
        return Ok(());
    };
    Err(format!("the name or prefix {:?} {why}", excerpt(pattern)))
}

/// Rights with their consumer groups.
type Rights = BTreeSet<(Right, String)>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Grants {
    /// The time of the latest change, which differs for each.
    pub revision: u64,
    /// The id of the epoch in which the warning about a restore was last ended.
    pub epoch: u64,
    /// By service, and then by name or prefix.
    services: BTreeMap<String, BTreeMap<String, Rights>>,
    pub limits: BTreeMap<String, Amount>,
    pub revoked: BTreeSet<Serial>,
}

impl Grants {
    /// Returns whether servers without credentials would ignore a grant or a limit.
    pub fn are_in_use(&self) -> bool {
        !self.services.is_empty() || !self.limits.is_empty()
    }

    /// Returns the grants of one service, or all.
    pub fn list(&self, only: Option<&str>) -> Vec<Grant> {
        let mut all = Vec::new();
        for (service, patterns) in self
            .services
            .iter()
            .filter(|(name, _)| only.is_none_or(|only| only == *name))
        {
            for (objects, rights) in patterns {
                all.extend(rights.iter().map(|(right, group)| Grant {
                    service: service.clone(),
                    right: *right,
                    objects: objects.clone(),
                    group: group.clone(),
                }));
            }
        }
        all
    }

    pub fn allows(&self, service: &str, need: Need, target: &Target) -> bool {
        let (Some(patterns), sufficient) = (self.services.get(service), need.rights(target.kind))
        else {
            return false;
        };
        // Otherwise, `ledger*` would let a service fill `ledger.outputs` before that machine starts.
        let needs_name = target.machine_forged_by(need).is_some();
        // A grant on a machine's outputs covers the topics of all its shards.
        let of_all_shards = target
            .outputs_of_all_shards()
            .filter(|_| !needs_name)
            .and_then(|outputs| patterns.get_key_value(outputs));
        target
            .covering(patterns)
            .filter(|(pattern, _)| !needs_name || !pattern.ends_with('*'))
            .chain(of_all_shards)
            .flat_map(|(_, rights)| rights)
            .any(|(right, group)| {
                sufficient.contains(right) && (*right != Right::Work || target.is_in_group(group))
            })
    }

    fn has(&self, grant: &Grant) -> bool {
        let rights = self
            .services
            .get(&grant.service)
            .and_then(|patterns| patterns.get(&grant.objects));
        rights.is_some_and(|rights| rights.contains(&(grant.right, grant.group.clone())))
    }

    /// Returns whether everything that `change` asks for is so already.
    pub fn includes(&self, change: &Change) -> bool {
        match change {
            Change::Grant(grants) => grants.iter().all(|grant| self.has(grant)),
            Change::Revoke(grants) => !grants.iter().any(|grant| self.has(grant)),
            Change::Limit(pattern, max) => {
                self.limits.get(pattern).unwrap_or(&Amount::UNLIMITED) == max
            }
            Change::RevokeCredentials(id) => self.revoked.contains(id),
        }
    }

    /// Says why `change` would have no effect.
    pub fn check(&self, change: &Change, now: u64) -> Result<(), String> {
        let at_most = |count: usize, max: usize, what: &str| {
            (count <= max)
                .then_some(())
                .ok_or_else(|| format!("a cluster has at most {max} {what}"))
        };
        match change {
            Change::Grant(grants) | Change::Revoke(grants) => {
                at_most(grants.len(), MAX_GRANTS, "grants")?;
                for grant in grants {
                    check_service(&grant.service)?;
                    check_pattern(&grant.objects, MAX_PATTERN_BYTES)?;
                    if grant.right == Right::Work || !grant.group.is_empty() {
                        check_pattern(&grant.group, MAX_GROUP_BYTES)?;
                    }
                }
                let known: usize = self
                    .services
                    .values()
                    .flat_map(BTreeMap::values)
                    .map(BTreeSet::len)
                    .sum();
                let new = grants
                    .iter()
                    .filter(|grant| matches!(change, Change::Grant(_)) && !self.has(grant));
                at_most(known + new.count(), MAX_GRANTS, "grants; use prefixes")
            }
            Change::Limit(pattern, max) => {
                check_pattern(pattern, MAX_PATTERN_BYTES)?;
                let is_new = *max != Amount::UNLIMITED && !self.limits.contains_key(pattern);
                at_most(
                    self.limits.len() + usize::from(is_new),
                    MAX_LIMITS,
                    "limits",
                )
            }
            Change::RevokeCredentials(id) if id.has_expired(now) => Err(format!(
                "the credentials {id} have expired already, or the id is mistyped"
            )),
            Change::RevokeCredentials(id) => {
                let others = self
                    .revoked
                    .iter()
                    .filter(|serial| *serial != id && !serial.has_expired(now));
                at_most(
                    others.count() + 1,
                    MAX_REVOKED,
                    "revoked credentials that have not expired; rotate the root instead",
                )
            }
        }
    }

    pub(super) fn apply(&mut self, change: Change, now: u64, epoch: u64) -> Option<()> {
        self.check(&change, now).ok()?;
        (self.revision, self.epoch) = (now.max(self.revision.saturating_add(1)), epoch);
        match change {
            Change::Grant(grants) => {
                for grant in grants {
                    self.services
                        .entry(grant.service)
                        .or_default()
                        .entry(grant.objects)
                        .or_default()
                        .insert((grant.right, grant.group));
                }
            }
            Change::Revoke(grants) => {
                for grant in grants {
                    if let Some(rights) = self
                        .services
                        .get_mut(&grant.service)
                        .and_then(|all| all.get_mut(&grant.objects))
                    {
                        rights.remove(&(grant.right, grant.group));
                    }
                }
                self.services.retain(|_, patterns| {
                    patterns.retain(|_, rights| !rights.is_empty());
                    !patterns.is_empty()
                });
            }
            Change::Limit(pattern, Amount::UNLIMITED) => drop(self.limits.remove(&pattern)),
            Change::Limit(pattern, max) => drop(self.limits.insert(pattern, max)),
            Change::RevokeCredentials(id) => {
                // Forget expired revocations only when the table is full, so that a clock that is
                // briefly ahead loses none.
                if self.revoked.len() == MAX_REVOKED {
                    self.revoked.retain(|serial| !serial.has_expired(now));
                }
                self.revoked.insert(id);
            }
        }
        Some(())
    }

    /// Adds up these objects, with their sizes, for each limit that covers them.
    pub fn usage(&self, objects: impl Iterator<Item = (Target, u64)>) -> BTreeMap<String, Amount> {
        let mut usage = BTreeMap::<_, Amount>::new();
        for (target, bytes) in objects.take_while(|_| !self.limits.is_empty()) {
            for (pattern, _) in target.covering(&self.limits) {
                let used = usage.entry(pattern.clone()).or_default();
                (used.objects, used.bytes) = (used.objects + 1, used.bytes + bytes);
            }
        }
        usage
    }
}
