//! Decides which groups a server hands to other leaders (ADR 61).
//!
//! Each server decides alone, and only about the groups that it leads. Every figure comes from the
//! server that it describes, so servers that disagree about what is busy, or about the preferred
//! location, still come to rest.

#[cfg(all(test, feature = "planted"))]
mod tests;

use {
    crate::collections::planted::planted,
    core::{cmp::Reverse, fmt, time::Duration},
    mosaik_primitives::{Digest, time::Instant},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// The most groups that a server hands over before it asks the others again.
const MAX_HANDOVERS: usize = 32;
/// The shortest time over which a group's rate is measured.
const WINDOW: Duration = Duration::from_secs(4);
/// The commands per second with which a group becomes busy, and with which it stays so.
const BUSY_RATE: f64 = 5.0;
const STAYING_RATE: f64 = 1.0;
/// How long a group stays busy below `STAYING_RATE`.
const COOLING: Duration = Duration::from_mins(5);

/// Tracks whether a group is busy. One burst does not make it busy, and one pause does not make it
/// idle.
#[derive(Clone, Copy, Debug)]
pub struct Activity {
    committed: u64,
    measured_at: Instant,
    was_fast: bool,
    busy_until: Instant,
}

impl Activity {
    pub const fn new(committed: u64, now: Instant) -> Self {
        Self {
            committed,
            measured_at: now,
            was_fast: false,
            busy_until: now,
        }
    }

    /// Takes the number of commands that the group has ever committed, and returns whether it is
    /// busy.
    pub fn observe(&mut self, committed: u64, now: Instant) -> bool {
        let elapsed = now.since(self.measured_at);
        if elapsed >= WINDOW {
            let rate = committed.saturating_sub(self.committed) as f64 / elapsed.as_secs_f64();
            let is_fast = rate >= BUSY_RATE;
            if is_fast && self.was_fast || now < self.busy_until && rate >= STAYING_RATE {
                self.busy_until = now + COOLING;
            }
            (self.committed, self.measured_at, self.was_fast) = (committed, now, is_fast);
        }
        now < self.busy_until
    }
}

/// What a server says about itself, and about the groups that it has been offered.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// How many busy groups and programs' groups the server leads.
    pub leads: u32,
    /// How many leading parts its location shares with the preferred one.
    pub nearness: u32,
    /// Whether it may be given groups.
    pub is_fit: bool,
    /// Whether all leaders must stay, because the server takes a backup or knows of a pause.
    pub objects: bool,
    /// The groups that it cannot lead, or is reluctant to.
    pub declined: BTreeSet<Digest>,
    /// The groups whose leaders its program chooses.
    pub pinned: BTreeSet<Digest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Location,
    Load { own: u32, theirs: u32 },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Location => f.write_str("that server is nearer to the preferred location"),
            Self::Load { own, theirs } => write!(
                f,
                "this server led {own} of the busy groups and programs' groups, and that one {theirs}"
            ),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover<S> {
    pub group: Digest,
    pub to: S,
    pub reason: Reason,
}

/// Chooses new leaders for some of the `offered` groups. `others` has the reports of all other
/// listed servers.
pub fn decide<S: Copy + Ord>(
    own: &Report,
    others: &BTreeMap<S, Report>,
    offered: &[Digest],
) -> Vec<Handover<S>> {
    let all = || others.values().chain([own]);
    if all().any(|report| report.objects) && !planted("spreads-despite-objection") {
        return Vec::new();
    }
    let mut targets: Vec<_> = others
        .iter()
        .filter(|(_, report)| report.is_fit || planted("spreads-to-unfit"))
        .filter(|(_, report)| report.nearness >= own.nearness || planted("spreads-outwards"))
        .map(|(server, report)| (*server, report, report.leads))
        .collect();
    let equals = targets
        .iter()
        .filter(|(_, report, _)| report.nearness == own.nearness);
    let (total, servers) = equals.fold((u64::from(own.leads), 1), |(total, servers), target| {
        (total + u64::from(target.2), servers + 1)
    });
    let share = total.div_ceil(servers);
    let is_overloaded = u64::from(own.leads) > share + share / 4;
    // A handover between servers that differ by one would only swap their places.
    let margin = u32::from(!planted("spreads-without-gain"));
    let (mut leads, mut handovers) = (own.leads, Vec::new());
    for group in offered {
        if all().any(|report| report.pinned.contains(group)) && !planted("spreads-pinned") {
            continue;
        }
        let best = targets
            .iter_mut()
            .filter(|(_, report, _)| {
                !report.declined.contains(group) || planted("spreads-declined")
            })
            .min_by_key(|(_, report, theirs)| (Reverse(report.nearness), *theirs));
        let Some((to, report, theirs)) = best else {
            continue;
        };
        let reason = if report.nearness > own.nearness && !planted("spreads-anywhere") {
            Reason::Location
        } else if is_overloaded
            && u64::from(leads) > share
            && leads.saturating_sub(*theirs) > margin
        {
            Reason::Load {
                own: leads,
                theirs: *theirs,
            }
        } else {
            continue;
        };
        (leads, *theirs) = (leads.saturating_sub(1), theirs.saturating_add(1));
        handovers.push(Handover {
            group: *group,
            to: *to,
            reason,
        });
        if handovers.len() == MAX_HANDOVERS {
            break;
        }
    }
    handovers
}
