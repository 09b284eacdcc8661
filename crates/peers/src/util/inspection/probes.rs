//! [`Probes`]: a node's list of the things that can report on themselves, and its recent refusals.

use {
    super::report::{RefusalReport, Report, Subject},
    crate::util::PeerId,
    core::time::Duration,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        collections::VecDeque,
        sync::{Arc, Weak},
        time::Instant,
    },
};

const MAX_REFUSALS: usize = 64;
const REFUSAL_LIFETIME: Duration = Duration::from_mins(10);
/// A reason may quote a peer, so it is truncated.
const MAX_REASON_BYTES: usize = 512;

/// Adds its state to a report, without waiting for anything but short locks.
pub trait Probe: Send + Sync {
    fn report(&self, report: &mut Report);
}

/// The kinds of refusal that diagnosis tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A peer asked for a stream or function with an incompatible type.
    TheirType,
    /// This node cannot use a peer's stream, function or collection with its own type.
    OurType,
    /// A peer has the key of a group, but other settings.
    Settings,
    TooSlow,
    Expired,
    Other,
}

struct RefusalRecord {
    cause: Cause,
    last: Instant,
    report: RefusalReport,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Probes(Arc<Inner>);

#[derive(Default)]
struct Inner {
    probes: Mutex<Vec<Weak<dyn Probe>>>,
    /// The most recent first.
    refusals: Mutex<VecDeque<RefusalRecord>>,
    name: std::sync::OnceLock<String>,
}

impl Probes {
    pub fn set_name(&self, name: &str) {
        self.0.name.get_or_init(|| name.to_owned());
    }

    /// Returns the name under which reports show this node.
    pub fn name(&self) -> &str {
        self.0.name.get().map_or("", String::as_str)
    }

    /// Includes `probe` in reports for as long as it exists.
    pub fn add(&self, probe: &Arc<impl Probe + 'static>) {
        let mut probes = self.0.probes.lock();
        // Prune only when the list is about to grow, so that adding stays cheap.
        if probes.len() == probes.capacity() {
            probes.retain(|probe| probe.strong_count() > 0);
            let live = probes.len();
            probes.reserve(live);
        }
        probes.push(Arc::downgrade(probe) as _);
    }

    pub fn report(&self, report: &mut Report) {
        // A probe may be dropped here, so the lock must not be held.
        let probes = self.0.probes.lock().clone();
        for probe in probes.iter().filter_map(Weak::upgrade) {
            probe.report(report);
        }
    }

    /// Records a refusal. `class` says what `subject` is, such as `stream`.
    pub fn refused(
        &self,
        peer: &PeerId,
        (class, subject): (&str, &Subject),
        cause: Cause,
        reason: &str,
    ) {
        let peer = node(peer);
        let reason = &reason[..reason.floor_char_boundary(MAX_REASON_BYTES)];
        let mut refusals = self.0.refusals.lock();
        let same = refusals.iter().position(|RefusalRecord { report, .. }| {
            report.peer == peer && report.subject.id == subject.id && report.reason == reason
        });
        let earlier = same.and_then(|at| refusals.remove(at));
        let mut report = earlier.map_or_else(
            || RefusalReport {
                peer,
                class: class.to_owned(),
                subject: subject.clone(),
                reason: reason.to_owned(),
                ..RefusalReport::default()
            },
            |earlier| earlier.report,
        );
        report.count += 1;
        if refusals.len() == MAX_REFUSALS {
            // Evict an uncategorized refusal first, so that many strangers cannot push out the
            // refusals that point to a problem.
            let uncategorized = refusals.iter().rposition(|one| one.cause == Cause::Other);
            refusals.remove(uncategorized.unwrap_or(MAX_REFUSALS - 1));
        }
        refusals.push_front(RefusalRecord {
            cause,
            last: Instant::now(),
            report,
        });
    }

    /// Returns the recent refusals, the most recent first.
    pub fn refusals(&self) -> Vec<(Cause, RefusalReport)> {
        let mut refusals = self.0.refusals.lock();
        refusals.retain(|refusal| refusal.last.elapsed() < REFUSAL_LIFETIME);
        let aged = refusals.iter().map(|refusal| {
            let mut report = refusal.report.clone();
            report.ago_ms = millis(refusal.last.elapsed());
            (refusal.cause, report)
        });
        aged.collect()
    }
}

/// Tracks how long a condition has held.
#[derive(Debug)]
pub struct Lasting(Mutex<Option<Instant>>);

impl Lasting {
    pub fn new(holds: bool) -> Self {
        Self(Mutex::new(holds.then(Instant::now)))
    }

    pub fn set(&self, holds: bool) {
        let mut since = self.0.lock();
        *since = holds.then(|| since.unwrap_or_else(Instant::now));
    }

    /// Returns how long the condition has held, or `None` if it does not hold.
    pub fn millis(&self) -> Option<u64> {
        self.0.lock().map(|since| millis(since.elapsed()))
    }
}

pub const fn millis(time: Duration) -> u64 {
    time.as_secs()
        .saturating_mul(1_000)
        .saturating_add(time.subsec_millis() as u64)
}

/// The wall clock in milliseconds since the Unix epoch, or zero for a clock set before the epoch.
pub fn unix_millis() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, millis)
}

/// Returns a peer's id as reports hold it.
pub fn node(peer: &PeerId) -> Digest {
    Digest::from_bytes(*peer.as_bytes())
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn refusals_are_counted_and_bounded_and_strangers_displace_no_problem() {
        let (probes, subject) = (Probes::default(), Subject::of("s".into()));
        let peer = |n: u8| SecretKey::from_bytes(&[n; 32]).public();
        for _ in 0..3 {
            probes.refused(&peer(0), ("stream", &subject), Cause::TheirType, "differs");
        }
        let long = "é".repeat(10_000);
        for n in 1..=255 {
            probes.refused(&peer(n), ("stream", &subject), Cause::Other, &long);
        }
        let refusals = probes.refusals();
        assert_eq!(refusals.len(), MAX_REFUSALS);
        assert_eq!(refusals[0].1.peer, node(&peer(255)));
        assert_eq!(refusals[0].1.reason.len(), MAX_REASON_BYTES);
        let (cause, oldest) = &refusals[MAX_REFUSALS - 1];
        assert_eq!((*cause, oldest.count), (Cause::TheirType, 3));
    }
}
