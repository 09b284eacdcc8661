//! [`Incarnations`]: detects whether another process uses this node's key at the same time.
//!
//! Each restart with the same key is a new incarnation (`Life`), whose catalog entries
//! replace those of the previous one. Two concurrent incarnations would overwrite each
//! other's entries forever and receive each other's messages. To detect this without
//! clocks, a process that sees an entry of another incarnation lists that incarnation in
//! its own entry. A process that finds itself listed knows that both are running. The one
//! that started later then stops publishing for a while.
//!
//! A node that resumes from a data directory checks for a duplicate before it publishes
//! anything: see [`check`](super::check).

use {
    crate::peer::{Life, PeerEntry, PeerEntryVersion},
    core::fmt,
    iroh::EndpointAddr,
    std::time::Duration,
    tokio::time::Instant,
};

/// When two processes share a key, the newer one stops publishing its entry for this long. It then
/// publishes again, in case the older one has crashed.
pub(in crate::discovery) const YIELD_PERIOD: Duration = Duration::from_mins(1);
/// How long a duplicate is reported after it was last seen. A running one is seen again after each
/// `YIELD_PERIOD`.
pub(in crate::discovery) const DUPLICATE_LIFETIME: Duration =
    YIELD_PERIOD.saturating_add(Duration::from_secs(15));

/// Another process that uses this node's key: an identity was copied, or a secret used twice.
///
/// See [`Discovery::shared_key`](crate::discovery::Discovery::shared_key).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedKey {
    /// Where the other process listens.
    pub address: EndpointAddr,
    /// Whether the other process started before this node.
    pub was_first: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum StartOrder {
    /// The duplicate identity check has not finished.
    Unknown,
    First,
    /// The given process started first and is still running.
    After(SharedKey),
}

/// Tracks this process and any other process (incarnation) that uses the same key.
#[derive(Debug, Default)]
pub(in crate::discovery) struct Incarnations {
    mine: Life,
    /// The most recently seen other process with this node's key. It may have exited since.
    other: Option<Life>,
    latest: PeerEntryVersion,
    /// Whether this node has published an entry saying that it has seen the process `other`.
    named: bool,
    yields_until: Option<Instant>,
    /// The result of comparing uptimes with another process that has this key: that process,
    /// and whether it started first.
    decided: Option<(Life, bool)>,
}

/// The actions to take after seeing an entry that another process signed with this node's key.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::discovery) struct Reaction {
    /// The other process, if it must be listed in this node's entry. When that process sees
    /// itself listed, it knows that both are running.
    pub(in crate::discovery) name: Option<Life>,
    /// Whether to pause publishing the local entry.
    pub(in crate::discovery) yields: bool,
    /// Set when another running process with this node's key is detected for the first time.
    pub(in crate::discovery) shared: Option<SharedKey>,
}

impl SharedKey {
    /// Logs a warning about the shared key. Call this only once for each other process.
    pub(in crate::discovery) fn warn(&self) {
        let addresses: Vec<_> = self.address.ip_addrs().collect();
        let peer = self.address.id.fmt_short();
        if self.was_first {
            warn!(
                %peer,
                ?addresses,
                "another process with the same key was started before this node, so other nodes \
                 may not find this one: give each node its own key (was an identity copied, or a \
                 secret used twice?)"
            );
        } else {
            warn!(
                %peer,
                ?addresses,
                "another process has started with this node's key, and may receive messages meant \
                 for this node: give each node its own key (was an identity copied, or a secret \
                 used twice?)"
            );
        }
    }
}

impl fmt::Display for SharedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when = if self.was_first { "before" } else { "after" };
        write!(
            f,
            "another process with this node's key was started {when} it and is running"
        )?;
        let mut separator = " at ";
        for address in self.address.ip_addrs() {
            write!(f, "{separator}{address}")?;
            separator = ", ";
        }
        f.write_str(": was a data directory copied, or a secret key used twice?")
    }
}

impl Incarnations {
    pub(in crate::discovery) fn new(mine: Life) -> Self {
        Self {
            mine,
            ..Self::default()
        }
    }

    /// Records whether the process `other` started before this one.
    pub(in crate::discovery) const fn decide(&mut self, other: Life, was_first: bool) {
        self.decided = Some((other, was_first));
    }

    fn is_after(&self, other: Life) -> bool {
        match self.decided {
            Some((life, was_first)) if life == other => was_first,
            _ => other < self.mine,
        }
    }

    /// Returns the newest entry version seen from the other running process with this node's key.
    pub(in crate::discovery) const fn latest(&self) -> PeerEntryVersion {
        self.latest
    }

    /// Decides how to react to an entry that another process signed with this node's key.
    pub(in crate::discovery) fn read(&mut self, entry: &PeerEntry, now: Instant) -> Reaction {
        let life = entry.life();
        let mut reaction = Reaction::default();
        if self.other != Some(life) {
            self.other = Some(life);
            self.named = false;
            self.yields_until = None;
            self.latest = PeerEntryVersion::default();
            reaction.name = Some(life);
        }
        let is_newer = entry.update_version() > self.latest;
        if is_newer && entry.other_life() == Some(self.mine) {
            self.latest = entry.update_version();
            let is_known = self.yields_until.is_some();
            reaction.yields = self.is_after(life);
            // `yields_until` also marks the duplicate as reported, so set it even if this node does
            // not pause publishing.
            self.yields_until = Some(now + YIELD_PERIOD);
            reaction.shared = (!is_known).then(|| SharedKey {
                address: entry.address().clone(),
                was_first: self.is_after(life),
            });
        }
        reaction
    }

    /// Forgets that the other process was reported, so that it is reported again if it reappears.
    pub(in crate::discovery) const fn forget(&mut self) {
        self.yields_until = None;
    }

    /// Records that this node has published an entry saying that it has seen the other process.
    pub(in crate::discovery) const fn published(&mut self) {
        self.named = self.other.is_some();
    }

    /// Returns whether publishing is paused because an older process uses the same key.
    pub(in crate::discovery) fn yields(&self, now: Instant) -> bool {
        let is_later = self.other.is_some_and(|other| self.is_after(other));
        is_later && self.named && self.yields_until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey, mosaik_primitives::UniqueId};

    fn entry(life: Life, other: Option<Life>) -> PeerEntry {
        let address = EndpointAddr::new(SecretKey::from_bytes(&[1; 32]).public());
        let entry = PeerEntry::starting_now(UniqueId::from("net"), address).with_incarnation(life);
        match other {
            Some(other) => entry.naming_incarnation(other),
            None => entry,
        }
    }

    fn life(began_ms: u64) -> Life {
        Life::begun_at(began_ms)
    }

    #[tokio::test(start_paused = true)]
    async fn ended_incarnation_is_named_but_not_reported_as_a_duplicate() {
        let mut incarnations = Incarnations::new(life(2));
        let last = entry(life(1), None);
        assert_eq!(incarnations.read(&last, Instant::now()).name, Some(life(1)));
        incarnations.published();
        assert_eq!(
            incarnations.read(&last, Instant::now()),
            Reaction::default()
        );
        let third = entry(life(1), Some(life(9)));
        assert_eq!(
            incarnations.read(&third, Instant::now()),
            Reaction::default()
        );
        assert!(!incarnations.yields(Instant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn duplicate_identity_is_reported_to_both_and_the_newer_yields() {
        let (mut first, mut second) = (Incarnations::new(life(1)), Incarnations::new(life(2)));
        let now = Instant::now();
        assert_eq!(first.read(&entry(life(2), None), now).name, Some(life(2)));
        first.published();
        let result = second.read(&entry(life(1), Some(life(2))), now);
        assert_eq!(result.name, Some(life(1)));
        assert!(result.shared.is_some_and(|shared| shared.was_first));
        assert!(!second.yields(now), "the duplicate has not noticed yet");
        second.published();
        assert!(second.yields(now));

        let result = first.read(&entry(life(2), Some(life(1))), now);
        assert!(result.shared.is_some_and(|shared| !shared.was_first));
        assert!(!first.yields(now), "the older incarnation does not yield");

        let later = now + YIELD_PERIOD;
        assert!(!second.yields(later), "the yield period has ended");
        let again = second.read(&entry(life(1), Some(life(2))), later);
        assert!(again.yields && again.shared.is_none(), "reported once");
        assert!(second.yields(later));
    }
}
