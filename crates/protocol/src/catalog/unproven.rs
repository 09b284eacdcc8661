//! Defers suspicion messages that name a version or incarnation that this node has not seen yet.
//!
//! A reporter could invent a version that the suspect never announced and so cannot refute. An
//! honest reporter may also just be better informed, so such a report waits briefly for the
//! suspect's own signed statement.

use {
    super::{
        receive::Route,
        types::{NodeKey, Suspicion, Version},
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::BTreeMap,
};

const MAX_REPORTS: usize = 1_024;
/// Maximum number of pending reports from one reporter.
const PER_REPORTER: usize = 16;
/// How long a failure report is kept while this node waits for proof that the suspect
/// announced the version named in the report. This is about the time that a suspect has to
/// refute a report from a single node.
const PROOF_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of peers asked for the signed announcement that one failure report refers to.
const MAX_SOURCES: usize = 4;

#[derive(Debug)]
struct Waiting {
    suspicion: Suspicion,
    route: Route,
    until: Instant,
    asked: Vec<NodeKey>,
}

/// The pending reports, keyed by reporter and suspect.
#[derive(Debug, Default)]
pub(super) struct Unproven(BTreeMap<(NodeKey, NodeKey), Waiting>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    New,
    /// A report with the same reporter and suspect was pending, but this one arrived through
    /// another peer or is about a newer version or incarnation.
    Again,
    /// The report was already pending, and its sender need not be asked for proof: that sender,
    /// or enough other peers, have been asked already.
    Known,
    /// The report was dropped because a limit was reached.
    Full,
}

impl Unproven {
    /// Keeps a report whose signature was checked.
    pub(super) fn keep(&mut self, now: Instant, route: Route, suspicion: &Suspicion) -> Kept {
        let key = (suspicion.reporter, suspicion.peer);
        if let Some(waiting) = self.0.get_mut(&key)
            && rank(&waiting.suspicion) >= rank(suspicion)
        {
            let new = route.from.filter(|from| !waiting.asked.contains(from));
            return match new {
                Some(from) if waiting.asked.len() < MAX_SOURCES => {
                    waiting.asked.push(from);
                    Kept::Again
                }
                _ => Kept::Known,
            };
        }
        let first = (suspicion.reporter, NodeKey([0; 32]));
        let last = (suspicion.reporter, NodeKey([0xff; 32]));
        let replaces = self.0.contains_key(&key);
        if !replaces
            && (self.0.len() >= MAX_REPORTS || self.0.range(first..=last).count() >= PER_REPORTER)
        {
            return Kept::Full;
        }
        // Keep the first deadline, or a reporter could extend it by claiming ever newer versions.
        let until = self
            .0
            .get(&key)
            .map_or(now + PROOF_TIMEOUT, |waiting| waiting.until);
        let waiting = Waiting {
            suspicion: *suspicion,
            route,
            until,
            asked: route.from.into_iter().collect(),
        };
        self.0.insert(key, waiting);
        if replaces { Kept::Again } else { Kept::New }
    }

    /// Removes and returns the reports about `peer` that name exactly the `known` version and
    /// incarnation. Drops the reports that name an older one.
    pub(super) fn proven(
        &mut self,
        peer: &NodeKey,
        known: (Version, u64),
    ) -> Vec<(Route, Suspicion)> {
        let mut proven = Vec::new();
        self.0.retain(|(_, suspect), waiting| {
            if suspect != peer || rank(&waiting.suspicion) > known {
                return true;
            }
            if rank(&waiting.suspicion) == known {
                proven.push((waiting.route, waiting.suspicion));
            }
            false
        });
        proven
    }

    /// Removes the reports that were not proven in time, and returns the sender of each.
    pub(super) fn expired(&mut self, now: Instant) -> Vec<Option<NodeKey>> {
        let expired = self.0.extract_if(.., |_, waiting| waiting.until <= now);
        expired.map(|(_, waiting)| waiting.route.from).collect()
    }

    pub(super) fn next_deadline(&self) -> Instant {
        let deadlines = self.0.values().map(|waiting| waiting.until);
        deadlines.min().unwrap_or(Instant::FAR_FUTURE)
    }
}

const fn rank(suspicion: &Suspicion) -> (Version, u64) {
    (suspicion.version, suspicion.incarnation)
}

#[cfg(test)]
mod tests {
    use {super::*, crate::catalog::types::Signature};

    const fn key(n: u8) -> NodeKey {
        NodeKey([n; 32])
    }

    fn report(reporter: u8, peer: u8, incarnation: u64) -> Suspicion {
        Suspicion {
            peer: key(peer),
            version: Version { start: 1, seq: 1 },
            incarnation,
            reporter: key(reporter),
            signature: Signature::from_bytes([0; 64]),
        }
    }

    #[test]
    fn reports_are_bounded_per_reporter_and_in_total() {
        let mut unproven = Unproven::default();
        let mut keep = |reporter: u8, peer: u8| {
            let route = Route::direct(key(reporter));
            unproven.keep(Instant::ZERO, route, &report(reporter, peer, 1))
        };
        for peer in 0..PER_REPORTER as u8 {
            assert_eq!(keep(200, peer), Kept::New);
            assert_eq!(keep(200, peer), Kept::Known);
        }
        assert_eq!(keep(200, 99), Kept::Full);
        let taken = (0..200u8)
            .flat_map(|reporter| (0..PER_REPORTER as u8).map(move |peer| (reporter, peer)))
            .filter(|(reporter, peer)| keep(*reporter, *peer) == Kept::New);
        assert_eq!(taken.count(), MAX_REPORTS - PER_REPORTER);
    }

    #[test]
    fn newer_reports_do_not_extend_the_deadline() {
        let mut unproven = Unproven::default();
        let route = Route::direct(key(1));
        for step in 0..4 {
            let now = Instant::from_millis(step * 500);
            unproven.keep(now, route, &report(1, 2, step));
        }
        assert_eq!(unproven.next_deadline(), Instant::ZERO + PROOF_TIMEOUT);
        assert_eq!(
            unproven.expired(Instant::ZERO + PROOF_TIMEOUT),
            [Some(key(1))]
        );
        assert_eq!(unproven.next_deadline(), Instant::FAR_FUTURE);
    }
}
