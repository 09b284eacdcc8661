//! The life cycle of a lineage: bootstrapping, continuing after a lost majority, and merging.

mod abandon;
pub mod ancestry;
pub(super) mod continuation;
mod copying;
mod descent;
pub(super) mod fork;
pub(super) mod formation;
pub(super) mod guarded;
pub(super) mod leaderless;
pub(super) mod merge;
mod newcomer;
pub(super) mod rank;
mod recorded;
mod recovery;
pub(super) mod resubmit;
pub(super) mod rival;
pub(super) mod seats;
pub(super) mod survey;

use {
    super::{Horizon, config::limits::FRESH_MEMBERS, ids::PeerKey},
    continuation::Gathering,
    core::time::Duration,
    fork::Fork,
    guarded::Attempt,
    leaderless::{Leaderless, Stall},
    merge::Foreign,
    mosaik_primitives::time::Instant,
    rank::Age,
    rival::Rival,
    std::collections::{BTreeMap, BTreeSet},
    survey::Survey,
};

/// A member's knowledge of its own lineage and of others. Only this folder changes the fields.
#[derive(Debug, Default)]
pub(super) struct Lineages {
    discovered: BTreeSet<PeerKey>,
    /// Members of other lineages, by peer.
    foreign: BTreeMap<PeerKey, Foreign>,
    survey: Survey,
    leaderless: Option<Box<Leaderless>>,
    gathering: Option<Gathering>,
    rival: Option<Box<Rival>>,
    /// The last reported reason why the group cannot make progress.
    stall: Option<Stall>,
    bar: Option<crate::founding::Bar>,
    attempt: Attempt,
    /// When this keeper may propose a genesis or claim its seat again.
    propose_at: Instant,
    age: Age,
    fork: Option<Box<Fork>>,
}

impl Lineages {
    pub(super) fn new(age: Duration, now: Instant) -> Self {
        Self {
            age: Age::new(age, now),
            ..Self::default()
        }
    }

    pub(super) fn set_discovered(&mut self, peers: Vec<PeerKey>) {
        self.discovered = peers.into_iter().take(FRESH_MEMBERS).collect();
    }

    pub(super) fn set_local_holders(&mut self, peers: Vec<PeerKey>) {
        self.survey.local_holders = peers;
    }

    pub(super) const fn set_connecting(&mut self, connecting: bool) {
        self.survey.connecting = connecting;
    }

    pub(super) const fn set_horizon(&mut self, horizon: Horizon) {
        self.survey.horizon = horizon;
    }

    pub(super) const fn survey(&self) -> &Survey {
        &self.survey
    }

    pub(super) const fn age(&self) -> &Age {
        &self.age
    }

    pub(super) const fn is_gathering(&self) -> bool {
        self.gathering.is_some()
    }

    pub(super) fn stop_gathering(&mut self) {
        self.gathering = None;
    }

    pub(super) fn stop_copying(&mut self) {
        if let Some(state) = &mut self.leaderless {
            state.copying = None;
        }
    }

    /// Returns whether new commands must wait even if there is a leader. See `Status::suspended`.
    pub(super) const fn is_suspended(&self) -> bool {
        self.gathering.is_some() || self.rival.is_some()
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let gathering = self.gathering.as_ref().map(|gathering| gathering.until);
        let deadlines = [
            gathering.filter(|until| *until > now),
            self.leaderless.as_ref().map(|state| state.look_at),
            self.rival.as_ref().map(|rival| rival.probe_at),
            self.fork.as_ref().map(|fork| fork.forget_at),
        ];
        deadlines.into_iter().flatten().min()
    }
}
