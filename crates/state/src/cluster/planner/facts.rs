//! [`Facts`]: what one member of a group adds to its server's [`Report`].

use {
    super::{Placed, Report},
    crate::{
        cluster::{
            placement::are_same,
            registry::{Standing, State},
        },
        collections::planted::planted,
    },
    mosaik_primitives::Digest,
};

/// How many milliseconds a running server has to open and found a new object.
const FOUNDING_TIME: u64 = 10_000;

/// What the registry says about a group.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    /// Whether the group has been founded or adopted, or is a topic in a shared log.
    pub exists: bool,
    pub is_unwritten: bool,
    /// Whether the object is too new to count as missing. One that predates the latest change of
    /// servers always counts, because a departing server may have its only copy. So does a machine,
    /// which no client can create.
    pub is_founding: bool,
}

impl Record {
    /// Reads the record for a server that has run since `started_at`.
    pub fn of(state: &State, group: &Digest, started_at: u64, now: u64) -> Self {
        let changed_at = state.roster.stepped_at();
        let object = state.directory.objects.get(group);
        let created_at = object.map(|object| object.created_at);
        let created_at = created_at.or_else(|| Some(state.logs.all.get(group)?.created_at));
        Self {
            exists: state.exists(group),
            is_unwritten: object.is_some_and(|object| object.standing == Standing::Unwritten),
            is_founding: created_at.is_some_and(|created_at| {
                created_at > started_at.max(changed_at)
                    && now < created_at + FOUNDING_TIME
                    && !state.is_machine(group)
            }),
        }
    }

    /// Returns whether the object has no data yet, or a client has only just created it.
    pub const fn is_new(self) -> bool {
        self.is_unwritten || self.is_founding
    }
}

/// What a server sees of its member of a group.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Sighting {
    /// Whether the member knows that the group has had a leader.
    pub has_history: bool,
    /// Whether the group was adopted from a client, which has yet to bring the data.
    pub waits_for_client: bool,
    pub is_online: bool,
    pub is_changing_leader: bool,
    pub has_recovery: bool,
    pub has_items: bool,
    pub voters: Vec<Digest>,
    pub is_voter: bool,
    pub is_changing_voters: bool,
    pub has_lost_voters: bool,
    /// Set if the member leads.
    pub support: Option<Support>,
    /// Set if the group has stalled, with the voters that it misses.
    pub stall: Option<Vec<Digest>>,
}

/// What a leader knows about its voters.
#[derive(Debug)]
pub struct Support {
    /// The number of voters that are connected, with the leader.
    pub live_voters: usize,
    pub can_lose: Option<u32>,
    pub has_stuck_voter: bool,
}

/// The [`Report`] explains the facts that it counts.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Facts {
    pub is_copied: bool,
    pub is_behind: bool,
    pub is_moving: bool,
    pub is_voting: bool,
    pub is_weak: bool,
    pub lacks_items: bool,
    pub awaited: Vec<Digest>,
    /// Whether the facts may change although the group does not.
    pub is_passing: bool,
}

impl Facts {
    /// Judges a member of a group in which `holders` are to vote, given its facts from `before`.
    pub fn of(member: Sighting, record: Record, holders: &[Digest], before: &Self) -> Self {
        let mut facts = Self {
            is_voting: member.has_history
                && (member.is_voter || member.is_changing_voters && before.is_voting),
            is_passing: record.is_founding,
            ..Self::default()
        };
        // Exempt new objects, or clients that keep creating them would keep the cluster from ever
        // being whole. One that has stalled takes no writes, however new it is.
        let is_stalled = member.stall.is_some() && !planted("overlooks-new-stalls");
        let is_due = member.has_history || record.exists && (!record.is_new() || is_stalled);
        if !is_due || member.waits_for_client {
            return facts;
        }
        let is_exempt = record.is_founding && !is_stalled;
        let is_online = member.is_online || member.is_changing_leader && before.is_copied;
        facts.lacks_items = !member.has_items && is_online && !is_exempt;
        facts.is_copied = is_online && member.has_recovery && member.has_items;
        facts.is_behind = !facts.is_copied && !is_exempt;
        facts.is_moving = !are_same(&member.voters, holders)
            || member.is_changing_voters
            || member.has_lost_voters;
        if let Some(support) = member.support.filter(|_| !is_exempt) {
            // `can_lose` drops whenever a busy voter answers late, so it counts only until it has
            // confirmed the voters.
            let is_confirmed = before.is_copied && !before.is_moving && !before.is_weak
                || support.can_lose >= Some(holders.len().saturating_sub(1) as u32 / 2);
            facts.is_weak =
                !is_confirmed || support.has_stuck_voter || support.live_voters < holders.len();
        }
        facts.awaited = member.stall.unwrap_or_default();
        facts.awaited.retain(|voter| holders.contains(voter));
        facts.is_passing |=
            member.is_changing_leader || facts.is_behind || facts.is_moving || facts.is_weak;
        facts
    }

    /// Returns the facts of a copy that the server should have open, but has not.
    pub fn missing() -> Self {
        Self {
            is_behind: true,
            is_passing: true,
            ..Self::default()
        }
    }
}

impl Report {
    /// Counts a group that all servers have.
    pub fn add(&mut self, facts: &Facts) {
        self.copied += u32::from(facts.is_copied);
        self.behind += u32::from(facts.is_behind);
        self.moving += u32::from(facts.is_moving);
        self.voting += u32::from(facts.is_voting);
        self.weak += u32::from(facts.is_weak);
        self.awaited.extend(&facts.awaited);
    }
}

impl Placed {
    /// Counts a copy of a placed group, which `is_surplus` if other servers are to hold the group.
    pub fn add(&mut self, facts: &Facts, is_surplus: bool) {
        self.weak += u32::from(facts.is_weak || facts.is_voting && facts.is_behind);
        self.surplus += u32::from(is_surplus);
        self.behind += u32::from(facts.is_behind && !is_surplus);
        self.moving += u32::from(facts.is_moving && !is_surplus);
    }
}
