//! Decides which server replaces which, when a new server is ready, and when an old one may stop
//! (ADR 59).
//!
//! Every server evaluates a [`View`], and the registry's leader commits the step. A step only
//! changes the list of servers. Quorums come from each group's log, so a wrong step or clock cannot
//! lose a write.
//!
//! With more servers than copies, the leader also runs `placing`, which searches a `layout` of the
//! servers' `holding`s for repairs, `balancing` moves and `obstacles` (ADR 70).

mod balancing;
mod candidates;
mod facts;
mod holding;
mod layout;
mod obstacles;
mod placing;
mod report;
#[cfg(test)]
mod tests;
mod timers;

use {
    super::{registry::State, roster::Step},
    crate::collections::planted::planted,
    mosaik_primitives::{Digest, ShortFmtExt},
    std::collections::BTreeMap,
    timers::Trouble,
};
pub use {
    facts::{Facts, Record, Sighting, Support},
    holding::{Holding, Inventory, fingerprint},
    placing::{ADMISSION_TIME, Placing, SPARE_TIME},
    report::{Placed, Report},
    timers::Timers,
};

/// How many milliseconds a server must be missing by default, and beside a blank newcomer.
pub const REPLACE_AFTER: u64 = 60_000;
pub const BESIDE_NEWCOMER: u64 = 10_000;
const FORGET_AFTER: u64 = 60_000;
/// How long after a step an answer may still precede it. A new holder that answers just before it hears
/// of a move, and a leader that answers just after, would both report nothing missing.
const STEP_SEEN: u64 = 3_000;

/// What one server knows at one time.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub state: &'a State,
    /// The voters of the registry's own group, and whether that has a leader.
    pub voters: &'a [Digest],
    pub has_leader: bool,
    /// The answers to this server's latest round of questions, including its own.
    pub reports: &'a BTreeMap<Digest, Report>,
    /// The milliseconds since 1970.
    pub now: u64,
    pub replace_after: u64,
}

/// The planner's result. Each text gives the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Only an operator changes the servers.
    Manual(String),
    Paused(String),
    Steady,
    Take(Step, String),
    /// Copies or votes are on their way.
    Moving(String),
    /// A server is in trouble, and nothing can be done yet.
    Waiting(String),
}

impl View<'_> {
    /// Returns a server's name and the start of its id.
    pub fn name(&self, server: &Digest) -> String {
        match self.state.nodes.iter().find(|(id, _)| id == server) {
            Some((_, name)) if !name.is_empty() => {
                format!("{} ({})", name.escape_debug(), server.short())
            }
            _ => server.short().to_string(),
        }
    }

    pub fn is_running(&self, server: &Digest) -> bool {
        self.reports
            .values()
            .any(|report| report.reaches.contains(server))
    }

    /// Returns the number of groups, as far as the servers have opened them.
    pub fn groups(&self) -> u32 {
        let counts = self
            .listed()
            .map(|(_, report)| report.copied.saturating_add(report.behind));
        counts.max().unwrap_or(0)
    }

    /// Returns the listed servers that have answered.
    fn listed(&self) -> impl Iterator<Item = (&Digest, &Report)> {
        self.state
            .keepers
            .iter()
            .filter_map(|id| self.reports.get_key_value(id))
    }

    /// Returns why a server is to leave although it works.
    fn departure(&self, server: &Digest) -> Option<&'static str> {
        if self
            .reports
            .get(server)
            .is_some_and(|report| report.is_stopping)
        {
            return Some("is stopping");
        }
        self.state
            .roster
            .retired
            .contains(server)
            .then_some("is retired")
    }

    /// Fails while the latest step is unfinished, as far as the listed servers that answer and
    /// store can tell.
    fn check_moved(&self) -> Result<(), String> {
        let stores = |(_, report): &(&Digest, &Report)| !report.is_broken && !report.is_full;
        let is_silent = |id: &&Digest| !self.reports.contains_key(*id) && self.is_running(id);
        // If no answering server can store, wait for the silent one. It may be the latest
        // replacement, which alone knows the progress.
        if !self.listed().any(|listed| stores(&listed))
            && let Some(id) = self.state.keepers.iter().find(is_silent)
            && !planted("takes-silence-for-moved")
        {
            return Err(format!("{} does not answer", self.name(id)));
        }
        for (id, report) in self.listed().filter(stores) {
            // Exempt a stopping server, because its program may close its groups before its node.
            if report.behind > 0 && !report.is_stopping && !planted("ignores-behind") {
                return Err(format!(
                    "{} has copied {} of {} groups",
                    self.name(id),
                    report.copied,
                    self.groups()
                ));
            }
            if report.keepers != self.state.keepers && !planted("ignores-old-lists") {
                return Err(format!(
                    "{} is catching up with the registry",
                    self.name(id)
                ));
            }
            if report.moving > 0 && !planted("ignores-moving") {
                return Err(format!(
                    "votes are moving in {} of {} groups",
                    report.moving,
                    self.groups()
                ));
            }
        }
        Ok(())
    }

    /// Fails unless every listed server answers, stores, and is to stay.
    fn check_present(&self) -> Result<(), String> {
        for id in &self.state.keepers {
            let why = match self.reports.get(id) {
                None if !planted("ready-before-missed") => "does not answer",
                Some(_) if planted("answering-is-enough") => continue,
                Some(report) if report.is_broken || report.is_full => "cannot store",
                Some(report) if report.is_stopping => "is stopping",
                _ => continue,
            };
            return Err(format!("{} {why}", self.name(id)));
        }
        Ok(())
    }

    /// Succeeds if all groups have all their copies and votes. A server is not ready before it has
    /// seen this once.
    pub fn check_whole(&self) -> Result<(), String> {
        self.check_present()?;
        if !planted("ready-while-moving") {
            self.check_moved()?;
        }
        match self
            .listed()
            .find(|(_, report)| report.weak > 0 && !planted("ignores-weak"))
        {
            Some((id, report)) => Err(format!(
                "{} waits for a voter in {} of the groups that it leads",
                self.name(id),
                report.weak
            )),
            None => Ok(()),
        }
    }

    /// Fails unless every holder answers and stores, and no placed group lacks a vote or has a `fault`.
    fn check_placed(&self, fault: impl Fn(&Placed) -> u32) -> Result<(), String> {
        let placement = &self.state.placement;
        for id in placement.servers.keys() {
            let holds = || {
                placement
                    .units
                    .values()
                    .any(|unit| unit.holders.contains(id))
            };
            let why = match self.reports.get(id) {
                Some(own) if !own.is_broken && !own.is_stopping && !own.keepers.is_empty() => {
                    match (own.placed.weak, fault(&own.placed)) {
                        (0, 0) => continue,
                        (0, groups) => format!("takes part in moving {groups} groups"),
                        (groups, _) => format!("waits for a copy or a vote in {groups} groups"),
                    }
                }
                _ if !holds() || planted("ready-before-missed") => continue,
                _ => "does not serve".to_owned(),
            };
            return Err(format!("{} {why}", self.name(id)));
        }
        Ok(())
    }

    /// Succeeds if `server` may become ready for the first time, after which a platform stops the
    /// next machine.
    pub fn check_first_readiness(&self, server: &Digest) -> Result<(), String> {
        if self.state.keepers.is_empty() {
            return Err("this server does not have the list of servers yet".to_owned());
        }
        if !self.state.keepers.contains(server) && !planted("ready-while-unfit") {
            self.check_fit(server)
                .map_err(|why| format!("this spare {why}"))?;
        }
        if !self.reports.get(server).is_some_and(Report::is_complete)
            && !planted("ready-while-copying")
        {
            return Err("this server is copying the data".to_owned());
        }
        let stepped_at = self.state.roster.stepped_at();
        if self.state.is_spread() && self.now.abs_diff(stepped_at) < STEP_SEEN {
            return Err("the servers are taking a step".to_owned());
        }
        // A leader cannot tell that a voter has lost its disk, or lacks items, so each holder's word counts.
        self.check_whole()
            .and_then(|()| self.check_placed(|placed| placed.behind))
            .map_err(|why| format!("the cluster lacks a copy or a vote: {why}"))
    }

    /// Returns whether no group needs the vote or the items of `server`.
    pub fn may_stop(&self, server: &Digest) -> bool {
        let own = self.reports.get(server);
        self.is_relieved(server)
            && !self.state.is_in_service(server)
            && own.is_none_or(|own| own.placed.is_empty())
    }

    /// Like [`Self::may_stop`], apart from the placed groups.
    fn is_relieved(&self, server: &Digest) -> bool {
        let complete = self
            .listed()
            .filter(|(_, report)| report.is_complete() && !report.is_broken && !report.is_full);
        // Use the server's own report too, because the listed servers do not count a new group
        // before they have opened it.
        let still_votes = self.reports.get(server).is_some_and(|own| {
            own.voting > 0 && !own.is_broken && !own.is_full && !planted("stops-while-voting")
        });
        let is_relieved = 2 * complete.count() > self.state.keepers.len()
            && self.check_moved().is_ok()
            && !still_votes;
        !self.state.keepers.contains(server) && (is_relieved || planted("stops-early"))
    }

    /// Returns whether a stopping server should wait, because its votes are moving or are about to.
    pub fn is_handing_over(&self, server: &Digest) -> bool {
        // No vote moves without a majority.
        let running = self.voters.iter().filter(|id| self.is_running(id));
        if !self.has_leader
            && 2 * running.count() <= self.voters.len()
            && !planted("waits-without-majority")
            || planted("never-hands-over")
        {
            return false;
        }
        if self.is_draining(server) {
            return true;
        }
        if !self.state.keepers.contains(server) {
            return self.state.is_automatic() && !self.is_relieved(server);
        }
        self.suspension().is_none() && self.expects_candidate()
    }

    /// Returns why the planner takes no step, whatever happens to the servers.
    fn suspension(&self) -> Option<Decision> {
        let state = self.state;
        let manual = state
            .keepers
            .iter()
            .find(|id| !state.roster.copies.contains_key(*id));
        if let Some(id) = manual.filter(|_| !planted("plans-for-keepers")) {
            return Some(Decision::Manual(format!(
                "only an operator changes the servers, because {} does not have the role server:{}",
                self.name(id),
                state.keepers.len()
            )));
        }
        if self.reports.values().any(|report| report.is_disputed) && !planted("ignores-rivals") {
            return Some(Decision::Waiting(
                "the cluster has been continued elsewhere, after a recovery or restore".to_owned(),
            ));
        }
        let left = state.roster.paused_until.saturating_sub(self.now);
        (left > 0 && !planted("ignores-pause")).then(|| {
            Decision::Paused(format!(
                "repairs are paused for another {} min",
                left.div_ceil(60_000)
            ))
        })
    }

    /// Returns the next step, or why there is none.
    pub fn decide(&self, timers: &Timers) -> Decision {
        if !self.has_leader && !planted("plans-without-leader") || self.state.keepers.is_empty() {
            return Decision::Waiting("the registry has no leader".to_owned());
        }
        if let Some(suspension) = self.suspension() {
            return suspension;
        }
        // The missing servers get the spares first.
        let mut keepers = self.state.keepers.clone();
        keepers.sort_by_key(|id| {
            timers.of(id).is_none_or(|(trouble, _)| {
                trouble == Trouble::Full || planted("spares-in-list-order")
            })
        });
        let mut waits = Vec::new();
        for old in keepers {
            let trouble = timers.of(&old);
            let cause = match (trouble, self.departure(&old)) {
                (Some((Trouble::Unreachable, _)), _) => "cannot be reached",
                (Some((Trouble::Broken, _)), _) => "has a disk that hangs or has failed",
                (Some((Trouble::Full, _)), _) => "has a full disk",
                (None, Some(departure)) => departure,
                (None, None) => continue,
            };
            let cause = format!("{} {cause}", self.name(&old));
            match self.replacement(&old, trouble) {
                Ok(new) => {
                    return Decision::Take(
                        Step::Replace { old, new },
                        format!("{cause}, so {} replaces it", self.name(&new)),
                    );
                }
                Err(why) => waits.push(format!("{cause}, but {why}")),
            }
        }
        if !waits.is_empty() {
            return Decision::Waiting(waits.join("; "));
        }
        if let Err(why) = self.check_present() {
            return Decision::Waiting(why);
        }
        let mut unplaced = self
            .reports
            .values()
            .filter_map(|report| report.unplaced.clone());
        if let Some((why, has_to_wait)) = unplaced.next() {
            return if has_to_wait {
                Decision::Waiting(why)
            } else {
                Decision::Moving(why)
            };
        }
        let moves = |placed: &Placed| placed.behind.max(placed.moving).max(placed.surplus);
        self.check_whole()
            .and_then(|()| self.check_placed(moves))
            .map_or_else(Decision::Moving, |()| self.forget(timers))
    }

    /// Returns for how long a server must be in trouble before it is replaced.
    fn patience(&self, is_missing: bool) -> u64 {
        if is_missing && self.has_newcomer() && !planted("never-hurries") {
            self.replace_after.min(BESIDE_NEWCOMER)
        } else {
            self.replace_after
        }
    }

    fn replacement(&self, old: &Digest, trouble: Option<(Trouble, u64)>) -> Result<Digest, String> {
        let is_missing = trouble.is_some_and(|(trouble, _)| trouble != Trouble::Full);
        let new = self.choose(old, is_missing)?;
        self.check_dispensable(old, &new)?;
        if !is_missing && !planted("moves-all-at-once") {
            self.check_moved()?;
        }
        let limit = self.patience(is_missing);
        if trouble.is_some_and(|(_, lasted)| lasted < limit)
            && (self.departure(old).is_none() || planted("waits-for-retired"))
            && !planted("replaces-at-once")
        {
            return Err(format!(
                "is replaced only once that has lasted {} s",
                limit.div_ceil(1_000)
            ));
        }
        Ok(new)
    }

    /// Returns whether a blank spare has appeared, which suggests that a platform has destroyed a
    /// server. That does not count during a copy, when silence may only mean overload.
    fn has_newcomer(&self) -> bool {
        let is_copying = self
            .listed()
            .any(|(_, report)| report.is_newcomer && !report.is_complete())
            || self
                .reports
                .values()
                .any(|report| report.is_newcomer && report.placed.behind > 0);
        (!is_copying || planted("hurries-while-copying"))
            && self
                .spares()
                .any(|id| self.check_fit(id).is_ok_and(|report| report.is_newcomer))
    }

    /// Fails if `old` may hold acknowledged writes that no other server has. Only an operator gives
    /// those up.
    fn check_dispensable(&self, old: &Digest, new: &Digest) -> Result<(), String> {
        let mut others: Vec<_> = self
            .listed()
            .filter(|(id, _)| *id != old)
            .map(|(_, report)| report)
            .collect();
        if others.iter().any(|report| report.awaited.contains(old)) && !planted("replaces-awaited")
        {
            return Err("a group has no majority without it".to_owned());
        }
        if others.is_empty() {
            others.extend(self.reports.get(new));
        }
        let has_recovered = self
            .state
            .directory
            .recoveries
            .iter()
            .any(|(group, (keeper, _))| keeper == old && self.state.placed(group).is_none());
        let is_alone = others
            .iter()
            .any(|report| report.keepers.is_empty() || report.unrecovered > 0);
        if has_recovered && is_alone && !planted("gives-up-recoveries") {
            return Err("it holds a group's latest recovery, which other servers lack".to_owned());
        }
        Ok(())
    }

    fn forget(&self, timers: &Timers) -> Decision {
        let is_gone = |id: &&Digest| {
            (!self.is_running(id) || planted("forgets-running"))
                && !self.state.placement.servers.contains_key(*id)
                && timers
                    .of(id)
                    .is_some_and(|(_, lasted)| lasted >= FORGET_AFTER || planted("forgets-at-once"))
        };
        match self.state.nodes.iter().map(|(id, _)| id).find(is_gone) {
            Some(id) if !planted("never-forgets") => Decision::Take(
                Step::Forget(*id),
                format!(
                    "{} is gone and has no vote, so it is forgotten",
                    self.name(id)
                ),
            ),
            _ => Decision::Steady,
        }
    }
}
