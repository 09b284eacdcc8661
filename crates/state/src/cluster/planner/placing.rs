//! Decides which servers hold each unit (ADR 70). Only the registry's leader does this, because it
//! takes every server's [`Inventory`].
//!
//! As with a replacement, a step only changes lists. Each group moves its votes through its own log,
//! and an earlier holder erases its copy only when the new ones confirm theirs.

use {
    super::{
        Decision, Timers, View,
        balancing::Tolerance,
        holding::Inventory,
        layout::{Condition, Item, Layout, nearness},
    },
    crate::{
        cluster::{
            grants::Target,
            placement::{Change, MAX_LOGS, MAX_SERVERS, are_same},
            roster::Step,
        },
        collections::planted::planted,
    },
    mosaik_primitives::Digest,
    std::collections::{BTreeMap, BTreeSet},
};

/// For how many milliseconds a single further server remains a spare. A platform that replaces
/// servers stops an old one in that time, and the spare has every copy ready.
pub const SPARE_TIME: u64 = 60_000;
/// How long balancing waits after an admission, because servers are started in batches.
pub const ADMISSION_TIME: u64 = 5_000;
/// How long after a step the lower tolerance applies.
const MOMENTUM: u64 = 60_000;
/// The most moves in one step.
const MAX_MOVES: usize = 1_024;
const MIN_SPLIT_BYTES: u64 = 64 << 10;
/// Logs never merge, so their number is bounded by that of the servers.
const LOGS_PER_SERVER: usize = 8;

/// The result of one round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placing {
    pub decision: Decision,
    /// What only an operator can put right. Each text names the cause and the objects.
    pub problems: Vec<String>,
}

fn take(change: Change, reason: String) -> Decision {
    Decision::Take(Step::Place(change), reason)
}

/// Joins the first few names, and counts the others.
pub(super) fn some_of(names: impl IntoIterator<Item = String>) -> String {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(4).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

impl View<'_> {
    /// Fails if `server` must get no further units.
    pub(super) fn check_holder(&self, server: &Digest) -> Result<(), String> {
        let report = if self.state.keepers.contains(server) {
            self.check_able(server)?
        } else {
            self.check_fit(server)?
        };
        if report.keepers.is_empty() || report.is_stopping {
            return Err("is starting or stopping".to_owned());
        }
        Ok(())
    }

    fn names<'s>(&self, servers: impl IntoIterator<Item = &'s Digest>) -> String {
        some_of(servers.into_iter().map(|id| self.name(id)))
    }

    /// Returns the servers that are ready to be admitted.
    pub(super) fn applicants(&self) -> impl Iterator<Item = &Digest> {
        self.spares()
            .filter(|id| !self.state.is_in_service(id) && self.check_holder(id).is_ok())
    }

    /// Returns the retired servers that would copy all data, like any spare, unless the cluster is spread.
    fn running_retirees(&self) -> impl Iterator<Item = &Digest> {
        let retired = &self.state.roster.retired;
        self.spares()
            .filter(|id| retired.contains(id) && !planted("feeds-retirees"))
    }

    /// Returns whether the listed servers are whole, apart from full disks, which spreading relieves.
    fn may_spread(&self) -> bool {
        let serves = |id| self.reports.get(id).is_some_and(|own| !own.is_broken);
        self.check_whole().is_ok()
            || self.listed().any(|(_, own)| own.is_full)
                && self.state.keepers.iter().all(serves)
                && self.check_moved().is_ok()
                && !planted("spreads-only-with-room")
    }

    fn admission(&self, timers: &Timers) -> Option<Decision> {
        let (state, known) = (self.state, &self.state.placement.servers);
        let unknown = state.keepers.iter().filter(|id| !known.contains_key(*id));
        let room = MAX_SERVERS.saturating_sub(known.len() + unknown.count());
        // A server that answers the leader can still be missing, and would be dismissed again.
        let new = self.applicants().filter(|id| timers.of(id).is_none());
        let new: Vec<_> = new.take(room).collect();
        if !state.is_spread() {
            let lingers = self.running_retirees().next().is_some()
                && self.now >= state.roster.stepped_at().saturating_add(SPARE_TIME);
            let has_waited = new.len() > 1 || !new.is_empty() && timers.spare_for() >= SPARE_TIME;
            let has_units = !state.descriptions.is_empty() && !state.has_own_groups();
            let is_leaving = |id| self.departure(id).is_some();
            if !((has_waited || lingers) && has_units && self.may_spread())
                || state.keepers.iter().any(is_leaving)
            {
                return None;
            }
        }
        let located = |id: &Digest| Some((*id, self.reports.get(id)?.location.clone()));
        let old = state.keepers.iter().chain(known.keys()).filter_map(located);
        let mut changes: BTreeMap<_, _> =
            old.filter(|(id, at)| known.get(id) != Some(at)).collect();
        let reason = match &new[..] {
            [] if changes.is_empty() => return None,
            [] if !state.is_spread() => format!(
                "{} is retired but still runs, so only the other servers hold the data",
                self.names(self.running_retirees())
            ),
            [] => format!("the location of {} is recorded", self.names(changes.keys())),
            new => format!(
                "there are more servers than copies, so data spreads to {}",
                self.names(new.iter().copied())
            ),
        };
        changes.extend(new.into_iter().filter_map(located));
        Some(take(Change::Admit(changes.into_iter().collect()), reason))
    }

    /// Returns the holders that `item` is to lose.
    fn leavers(layout: &Layout<'_>, item: &Item<'_>) -> Vec<usize> {
        let condition = |at: &usize| layout.servers[*at].condition;
        let absent = item.holders.iter().map(condition).filter(|condition| {
            matches!(
                condition,
                Condition::Stopping | Condition::Silent | Condition::Missing
            )
        });
        // A restart moves nothing, unless it would cost the group its majority.
        let is_endangered =
            2 * absent.count() >= item.holders.len() && !planted("never-hands-over");
        let leaves = |at: &usize| match condition(at) {
            Condition::Missing | Condition::Retired => true,
            Condition::Stopping => is_endangered,
            _ => false,
        };
        item.holders.iter().copied().filter(leaves).collect()
    }

    /// Gives each unit its number of holders, and replaces those that are gone or leaving.
    fn repair(&self, layout: &mut Layout<'_>) -> Option<Decision> {
        let (copies, mut causes) = (self.state.keepers.len(), BTreeSet::new());
        for at in 0..layout.items.len() {
            // Without a leader, the absent holders may have writes that no other server has.
            if !layout.items[at].is_led && !planted("moves-leaderless") {
                continue;
            }
            let mut leavers = Self::leavers(layout, &layout.items[at]);
            let item = &layout.items[at];
            // A full server hands over one unit at a time, until it has room again. Small ones free
            // little, and come last, but something else may have filled the disk.
            let full = item.holders.iter().copied().find(|at| {
                let server = &layout.servers[*at];
                server.condition == Condition::Full
                    && !server.is_shedding
                    && !(item.is_small() && planted("keeps-small-units"))
            });
            leavers.extend(full);
            for from in leavers {
                let (item, is_optional) = (&layout.items[at], Some(from) == full);
                let to = layout.replacement(item, Some(from), is_optional);
                if to.is_some() || item.holders.len() > copies {
                    let to = to.filter(|_| item.holders.len() <= copies);
                    causes.insert(Some(from));
                    layout.swap(at, Some(from), to);
                }
            }
            let item = &layout.items[at];
            let (from, to) = if item.holders.len() < copies {
                (None, layout.replacement(item, None, false))
            } else {
                let holders = item.holders.iter().copied();
                let surplus = holders.filter(|_| item.holders.len() > copies && item.is_settled);
                let load = |at: &usize| {
                    (
                        layout.crowding(item, Some(*at), *at),
                        layout.servers[*at].bytes,
                    )
                };
                (surplus.max_by_key(load), None)
            };
            if from.or(to).is_some() {
                causes.insert(None);
                layout.swap(at, from, to);
            }
        }
        let causes = causes.into_iter().map(|cause| {
            let Some(server) = cause.map(|at| &layout.servers[at]) else {
                return format!("the cluster keeps {copies} copies");
            };
            let condition = match server.condition {
                Condition::Retired => "is retired",
                Condition::Stopping => "is stopping",
                Condition::Full => "has a full disk",
                _ => "is missing",
            };
            format!("{} {condition}", self.name(&server.id))
        });
        self.assignment(layout, &some_of(causes))
    }

    /// Returns the step that makes the layout's swaps, if there are any.
    fn assignment(&self, layout: &Layout<'_>, reason: &str) -> Option<Decision> {
        let (items, moves): (Vec<_>, Vec<_>) = layout.moves().take(MAX_MOVES).unzip();
        let targets = moves
            .iter()
            .flat_map(|step| step.to.iter().filter(|id| !step.from.contains(id)));
        let targets = match self.names(targets.collect::<BTreeSet<_>>()) {
            none if none.is_empty() => "fewer servers".to_owned(),
            targets => targets,
        };
        let groups: usize = items.iter().map(|item| item.groups().count()).sum();
        let bytes = items
            .iter()
            .map(|item| item.bytes)
            .fold(0, u64::saturating_add);
        let (noun, verb) = if groups == 1 {
            ("group", "moves")
        } else {
            ("groups", "move")
        };
        let reason = format!(
            "{groups} {noun} with {} MiB {verb} to {targets}, because {reason}",
            bytes.div_ceil(1 << 20)
        );
        (!moves.is_empty()).then(|| take(Change::Assign(moves), reason))
    }

    /// Returns why a log is to be split.
    fn cause_of_split(&self, layout: &Layout<'_>, item: &Item<'_>) -> Option<&'static str> {
        let (logs, servers) = (&self.state.logs.all, layout.sound().count());
        if !logs.contains_key(&item.key) || logs.len() >= MAX_LOGS {
            return None;
        }
        if item.tags.len() > 1 {
            return Some("its topics require different tags");
        }
        let is_large = item.bytes > (layout.share() / 4).max(MIN_SPLIT_BYTES);
        let has_use = servers > self.state.keepers.len() && logs.len() < LOGS_PER_SERVER * servers;
        (is_large && has_use && item.is_divisible)
            .then_some("it has more than a quarter of a server's share")
    }

    /// Replaces a listed server, so that the loss of one location does not stop the registry.
    fn relocation(&self) -> Option<Decision> {
        let (listed, locations) = (&self.state.keepers, &self.state.placement.servers);
        let crowding = |old: &Digest, id: &Digest| -> Option<u32> {
            let others = listed.iter().filter(|other| *other != old);
            others
                .map(|other| Some(nearness(locations.get(other)?, locations.get(id)?)))
                .sum()
        };
        self.check_whole().ok()?;
        let pairs = listed
            .iter()
            .flat_map(|old| locations.keys().map(move |new| (*old, *new)));
        let (old, new) = pairs
            .filter(|(_, new)| !listed.contains(new))
            .find(|(old, new)| {
                crowding(old, new)
                    .zip(crowding(old, old))
                    .is_some_and(|(new, old)| new < old)
                    && self.check_candidate(new, old, false).is_ok()
            })?;
        let reason = format!(
            "the registry's voters share a location, so {} votes in place of {}",
            self.name(&new),
            self.name(&old)
        );
        (!planted("ignores-locations"))
            .then_some(Decision::Take(Step::Replace { old, new }, reason))
    }

    /// Removes a server that no group needs any more, or ends the spreading.
    fn dismissal(&self, layout: &Layout<'_>) -> Option<Decision> {
        let (state, placement) = (self.state, &self.state.placement);
        let is_settled = layout.items.iter().all(|item| item.is_settled);
        let lost = layout.lost_locations();
        let unneeded = layout.servers.iter().find(|server| {
            let own = self.reports.get(&server.id).filter(|own| !own.is_broken);
            let is_gone = match server.condition {
                Condition::Retired => true,
                // Only an operator gives up a location that some unit misses.
                Condition::Missing => !lost.contains_key(server.location),
                _ => false,
            };
            is_gone
                && server.counts == [0; 2]
                && !state.keepers.contains(&server.id)
                && (is_settled
                    || own.is_some_and(|own| !own.keepers.is_empty() && own.placed.is_empty())
                    || planted("dismisses-early"))
        });
        if let Some(server) = unneeded {
            let reason = format!("{} holds no data any more", self.name(&server.id));
            return Some(take(Change::Dismiss(server.id), reason));
        }
        let servers: Vec<_> = placement.servers.keys().copied().collect();
        let is_gathered = |item: &Item<'_>| are_same(&item.unit.holders, &state.keepers);
        (are_same(&servers, &state.keepers)
            && is_settled
            && placement.splits.is_empty()
            && self.running_retirees().next().is_none()
            && layout.items.iter().all(is_gathered))
        .then(|| {
            let reason = "there are as many servers as copies, so each holds everything";
            take(Change::Gather, reason.to_owned())
        })
    }

    fn next_move(&self, mut layout: Layout<'_>, free_log: Option<Digest>) -> Decision {
        if let Some(step) = self.repair(&mut layout).or_else(|| self.dismissal(&layout)) {
            return step;
        }
        let (state, splits) = (self.state, &self.state.placement.splits);
        let absent = layout.servers.iter().filter(|server| {
            server.counts != [0; 2]
                && matches!(
                    server.condition,
                    Condition::Silent | Condition::Stopping | Condition::Missing
                )
        });
        let absent: Vec<_> = absent.map(|server| &server.id).collect();
        if !absent.is_empty() && !planted("balances-during-faults") {
            let absent = self.names(absent);
            return Decision::Waiting(format!("some groups lack the copy of {absent}"));
        }
        if self.now < state.placement.admitted_at.saturating_add(ADMISSION_TIME) {
            return Decision::Moving("data is about to spread to the new servers".to_owned());
        }
        if let Some(step) = self.relocation() {
            return step;
        }
        let unsettled = layout.items.iter().filter(|item| !item.is_settled).count();
        for at in 0..layout.items.len() {
            let item = &layout.items[at];
            let is_splitting = item.offshoot.is_some();
            let split = self.cause_of_split(&layout, item).zip(free_log);
            if let Some((cause, new)) = split.filter(|_| item.is_settled && !is_splitting) {
                let reason = format!("a shared log of topics is split, because {cause}");
                return take(Change::Split { log: item.key, new }, reason);
            }
            // The sizes of the two parts are not known yet.
            layout.items[at].is_settled &= !is_splitting;
        }
        if !splits.is_empty() && layout.items.iter().all(|item| item.is_led) {
            return Decision::Moving("a shared log of topics is being split".to_owned());
        }
        let tolerance = if self.now < state.roster.stepped_at().saturating_add(MOMENTUM) {
            Tolerance::Moving
        } else {
            Tolerance::Resting
        };
        let reason = layout.balance(tolerance);
        match reason.and_then(|reason| self.assignment(&layout, reason)) {
            Some(step) => step,
            None if reason.is_some() => Decision::Moving(format!("{unsettled} groups are moving")),
            None => self.standstill(&layout),
        }
    }

    /// Returns what is left undone when no move is possible.
    fn standstill(&self, layout: &Layout<'_>) -> Decision {
        let copies = self.state.keepers.len();
        let stuck = layout.servers.iter().filter(|server| {
            server.counts != [0; 2]
                && matches!(server.condition, Condition::Retired | Condition::Full)
        });
        let stuck = self.names(stuck.map(|server| &server.id));
        if !stuck.is_empty() {
            Decision::Waiting(format!("some groups cannot leave {stuck} yet"))
        } else if layout.items.iter().any(|item| item.holders.len() < copies) {
            Decision::Waiting(format!("some groups have fewer than {copies} holders"))
        } else {
            Decision::Steady
        }
    }

    /// Returns the next step of placement. `free_log` is an id that no shared log has.
    pub fn place(
        &self,
        timers: &Timers,
        inventory: &Inventory,
        free_log: Option<Digest>,
    ) -> Placing {
        let mut placing = Placing {
            decision: Decision::Steady,
            problems: Vec::new(),
        };
        if !self.has_leader || self.state.keepers.is_empty() || !self.state.is_automatic() {
            return placing;
        }
        let layout = Layout::new(self, timers, inventory);
        placing.problems = self.problems(&layout);
        if self.suspension().is_none() {
            placing.decision = self.admission(timers).unwrap_or_else(|| {
                if self.state.is_spread() {
                    self.next_move(layout, free_log)
                } else {
                    Decision::Steady
                }
            });
        }
        placing
    }

    /// Returns whether a stopping server should wait, because groups that would lose their majority are
    /// moving away from it.
    pub(super) fn is_draining(&self, server: &Digest) -> bool {
        let (state, servers) = (self.state, &self.state.placement.servers);
        let stays = |id: &Digest| {
            self.reports
                .get(id)
                .is_some_and(|own| !own.is_stopping && !own.is_broken)
        };
        let targets: Vec<_> = servers
            .keys()
            .filter(|id| self.check_holder(id).is_ok())
            .collect();
        let is_endangered = |holders: &Vec<Digest>| {
            holders.contains(server)
                && 2 * holders.iter().filter(|id| stays(id)).count() <= holders.len()
                && targets.iter().any(|target| !holders.contains(target))
        };
        let has_surplus = self
            .reports
            .get(server)
            .is_some_and(|own| own.placed.surplus > 0);
        !targets.is_empty()
            && self.suspension().is_none()
            && (has_surplus
                || state
                    .placement
                    .units
                    .values()
                    .any(|unit| is_endangered(&unit.holders)))
    }

    /// Chooses the holders of a new unit. Any server can, because the planner corrects a poor choice.
    pub fn choose_holders(&self, target: &Target, is_machine: bool) -> Vec<Digest> {
        let (state, placement) = (self.state, &self.state.placement);
        let mut counts = BTreeMap::<_, u32>::new();
        for (key, unit) in &placement.units {
            // Only a collection's unit is no group's id.
            if (unit.groups[0] == *key && state.is_machine(key)) == is_machine {
                unit.holders
                    .iter()
                    .for_each(|id| *counts.entry(id).or_default() += 1);
            }
        }
        let tag = state.tag_for(target).map(Digest::from);
        let mut chosen = Vec::new();
        while chosen.len() < state.keepers.len() {
            let others = placement
                .servers
                .iter()
                .filter(|(id, _)| !chosen.contains(*id));
            let best = others.min_by_key(|(id, location)| {
                let has_tag = |tag| {
                    self.reports
                        .get(id)
                        .is_some_and(|own| own.tags.contains(&tag))
                };
                let near = chosen
                    .iter()
                    .map(|other| nearness(location, &placement.servers[other]));
                let is_unfit = self.check_holder(id).is_err() || state.roster.retired.contains(id);
                (
                    is_unfit,
                    !tag.is_none_or(has_tag),
                    near.sum::<u32>(),
                    counts.get(id),
                )
            });
            let Some((best, _)) = best else { break };
            chosen.push(*best);
        }
        chosen
    }
}
