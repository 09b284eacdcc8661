//! Spreads the leaders of busy groups and programs' groups over the servers (ADR 61).
//!
//! This module gathers the servers' reports and hands over. `mosaik_state::cluster::spreading`
//! decides.

use {
    super::{Keeper, kept_of},
    crate::cluster::{
        Refusal,
        positional::{self, Caller, Received, ask, reply},
        refusals::{not_a_server, stopping},
    },
    core::time::Duration,
    futures::future::try_join_all,
    mosaik_groups::{
        Overview, Role,
        leading::Leading,
        naming::LEADERS,
        sweep::{Scope, Sweep},
    },
    mosaik_peers::{
        discovery::Location,
        util::{GroupId, PeerId, inspection::node},
    },
    mosaik_primitives::{Digest, ShortFmtExt, time},
    mosaik_state::cluster::spreading::{Activity, Handover, Report, decide},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::time::{Instant, sleep, timeout},
};

const ROUND_INTERVAL: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a server runs before it is given groups, so that one that keeps crashing gets none.
const PROBATION: Duration = Duration::from_secs(8);
/// How long a server is given no groups after it has failed to take one.
const PENALTY: Duration = Duration::from_mins(5);
/// How far a new leader may lag. Writes wait while it catches up.
const MAX_LAG: Duration = Duration::from_millis(200);
const MAX_OFFERED: usize = 256;

/// Groups that the caller leads, each with the number of commands that it has committed.
type Offer = BTreeMap<GroupId, u64>;

#[derive(Default)]
struct Load {
    sweep: Sweep,
    activities: BTreeMap<GroupId, Activity>,
    /// The busy groups and programs' groups that this server leads.
    led: Offer,
    /// Until when this server is unfit to lead. The groups share one disk, so the latest time of
    /// any group counts for all.
    unfit_until: Option<Instant>,
}

struct Spreader {
    keeper: Arc<Keeper>,
    caller: Caller<Offer, Report>,
    nearness: u32,
    started: Instant,
    load: Mutex<Load>,
    /// When servers have failed to take a group.
    failures: Mutex<BTreeMap<PeerId, Instant>>,
}

impl Keeper {
    pub(super) async fn spread_leaders(self: &Arc<Self>, preferred: Option<Location>) {
        let (functions, own) = (
            &self.node.functions,
            self.node.discovery.my_info().location(),
        );
        if let (Some(preferred), None) = (&preferred, &own) {
            warn!(
                "leaders are preferred in {preferred}, but this server has no location, and so counts as outside it; set --location or MOSAIK_LOCATION"
            );
        }
        let caller = positional::caller(functions, LEADERS);
        let spreader = Arc::new(Spreader {
            keeper: Arc::clone(self),
            caller: caller.with_call_timeout(CALL_TIMEOUT).build(),
            nearness: preferred
                .zip(own)
                .map_or(0, |(preferred, own)| preferred.shared_parts(&own)),
            started: Instant::now(),
            load: Mutex::default(),
            failures: Mutex::default(),
        });
        let weak = Arc::downgrade(&spreader);
        let handler = functions.handler().with_function_id(LEADERS);
        let _handler = handler.serve(move |offer: Received<Offer>, context| {
            let spreader = weak.upgrade();
            reply(async move {
                let (offer, spreader) = (offer.known()?, spreader.ok_or_else(stopping)?);
                spreader.answer(&offer, context.caller().id()).await
            })
        });
        for round in 0..usize::MAX {
            sleep(ROUND_INTERVAL).await;
            for handover in spreader.plan(round).await.unwrap_or_default() {
                if !spreader.hand_over(handover).await {
                    break;
                }
            }
        }
    }
}

impl Spreader {
    /// Returns the listed servers, and in a spread cluster the others that hold any group.
    fn servers(&self) -> BTreeSet<Digest> {
        let mut servers = BTreeSet::from_iter(self.keeper.keepers());
        let units = &self.keeper.state.borrow().placement.units;
        servers.extend(units.values().flat_map(|unit| &unit.holders));
        servers
    }

    /// Brings `load` up to date with the groups that have changed.
    fn measure(&self) {
        let (groups, load) = (&self.keeper.node.groups, &mut *self.load.lock());
        let (scope, now) = (
            load.sweep.next(groups),
            time::Instant::ZERO + self.started.elapsed(),
        );
        let mut open = BTreeSet::new();
        scope.retain(&mut load.led, |_, _| false);
        for Overview { config, shared, .. } in kept_of(groups, &scope) {
            let id = *config.group_id();
            let (committed, leads) = {
                let status = shared.status.lock();
                (status.committed.as_u64(), status.role == Role::Leader)
            };
            open.insert(id);
            load.unfit_until = shared
                .with_leading(|leading| leading.unfit_until)
                .max(load.unfit_until);
            let activity = load
                .activities
                .entry(id)
                .or_insert(Activity::new(committed, now));
            let is_busy = activity.observe(committed, now);
            // The registry's leader stays, because it makes the scheduled backups.
            if leads && (is_busy || config.is_programs()) && id != *self.keeper.registry.id() {
                load.led.insert(id, committed);
            }
        }
        scope.retain(&mut load.activities, |id, _| open.contains(id));
    }

    fn report(&self, offer: &Offer) -> Report {
        self.measure();
        let (keeper, now) = (&self.keeper, Instant::now());
        let (leads, unfit_until) = {
            let load = self.load.lock();
            (load.led.len() as u32, load.unfit_until)
        };
        let servers = keeper.plan().servers;
        let is_retired = servers
            .iter()
            .any(|server| server.id == keeper.id && server.is_retired);
        let mut report = Report {
            leads,
            nearness: self.nearness,
            is_fit: now >= self.started + PROBATION
                && unfit_until < Some(now)
                && !is_retired
                && keeper.causes(1).next().is_none(),
            objects: keeper.is_paused() || keeper.item_files.try_read().is_err(),
            declined: offer.keys().copied().collect(),
            pinned: BTreeSet::new(),
        };
        for group in kept_of(&keeper.node.groups, &Scope::Only(report.declined.clone())) {
            let (id, shared) = (group.id(), &group.shared);
            let leading = shared.with_leading(|leading| *leading);
            let applied = shared.progress.borrow().committed.as_u64();
            let is_holder = keeper.holders(id).contains(&keeper.id);
            if is_holder && !leading.is_reluctant && !group.is_observer && applied >= offer[id] {
                report.declined.remove(id);
            }
            report.pinned.extend(leading.is_pinned.then_some(*id));
        }
        report
    }

    async fn answer(&self, offer: &Offer, asker: &PeerId) -> Result<Report, Refusal> {
        if !self.servers().contains(&node(asker)) {
            return Err(not_a_server());
        }
        if offer.len() > MAX_OFFERED {
            return Err(Refusal::rejected("the offer names too many groups", ""));
        }
        if !offer.is_empty() {
            sleep(MAX_LAG).await;
        }
        Ok(self.report(offer))
    }

    /// Returns `None` unless all other listed servers answer. A silent one may be taking a backup.
    async fn ask(&self, offer: &Offer) -> Option<BTreeMap<PeerId, Report>> {
        let (listed, mut peers) = (self.servers(), self.keeper.connected());
        let serving = Arc::clone(&self.caller.candidates().borrow());
        peers.retain(|peer| listed.contains(&node(peer)) && serving.contains_key(peer));
        if peers.len() + 1 != listed.len() || !listed.contains(&self.keeper.id) {
            return None;
        }
        self.failures.lock().retain(|_, at| at.elapsed() < PENALTY);
        let answers = peers.into_iter().map(|peer| async move {
            let answer = ask(&self.caller, &peer, offer.clone()).await;
            answer.map(|mut report| {
                report.is_fit &= !self.failures.lock().contains_key(&peer);
                (peer, report)
            })
        });
        let answers = try_join_all(answers).await;
        let answers = answers.inspect_err(|error| {
            debug!(?error, "the leaders stay, because a server does not answer");
        });
        Some(answers.ok()?.into_iter().collect())
    }

    async fn plan(&self, round: usize) -> Option<Vec<Handover<PeerId>>> {
        self.measure();
        // The groups take turns, so that those which cannot move do not hide the others.
        let mut offer: Offer = {
            let led = &self.load.lock().led;
            let page = round.checked_rem(led.len().div_ceil(MAX_OFFERED))?;
            let page = led.iter().skip(page * MAX_OFFERED).take(MAX_OFFERED);
            page.map(|(id, committed)| (*id, *committed)).collect()
        };
        let ids = |offer: &Offer| offer.keys().copied().collect::<Vec<_>>();
        // Compare only the totals first, so that a balanced cluster examines no single groups.
        let nothing = Offer::new();
        let others = self.ask(&nothing).await?;
        if decide(&self.report(&nothing), &others, &ids(&offer)).is_empty() {
            return None;
        }
        offer.retain(|id, _| {
            self.keeper
                .kept_group(id)
                .is_some_and(|group| self.keeper.is_steady(&group))
        });
        let others = self.ask(&offer).await?;
        Some(decide(&self.report(&offer), &others, &ids(&offer)))
    }

    /// Returns whether the group has its new leader. Otherwise the reports are out of date.
    async fn hand_over(&self, Handover { group, to, reason }: Handover<PeerId>) -> bool {
        let keeper = &self.keeper;
        // A backup takes this lock before its cut, and so waits for the handover to end.
        let (Ok(_no_backup), Some(group)) =
            (keeper.item_files.try_read(), keeper.kept_group(&group))
        else {
            return false;
        };
        let (mut leadership, local) = (
            group.shared.leadership.subscribe(),
            keeper.registry.local_id(),
        );
        let leads = leadership.borrow().leader == Some(local);
        if !leads
            || keeper.is_paused()
            || !self.keeper.is_steady(&group)
            || !group.shared.with_leading(Leading::begin_handover)
        {
            return false;
        }
        group.transfer_to(to);
        let moved = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != local));
        let limit = group.config.consensus().election_timeout;
        let has_moved = matches!(timeout(limit, moved).await, Ok(Ok(_)));
        group.shared.with_leading(Leading::end_handover);
        let (label, server) = (group.config.subject().label(), node(&to));
        let is_taken = leadership.borrow().leader == Some(to);
        if is_taken {
            // The tool shows this target by default.
            tracing::info!(target: "mosaik::audit", "handed the leadership of {label} to server {}, because {reason}", server.short());
        } else if !has_moved && !group.shared.has_ended() {
            self.failures.lock().insert(to, Instant::now());
            warn!(
                "server {} did not take over the leadership of {label} within {limit:?}, and is offered no groups for {PENALTY:?}",
                server.short()
            );
        }
        is_taken
    }
}

mosaik_peers::util::pinned::shapes!("offers of leadership": Offer, Report);
