//! Which objects this server holds in a spread cluster, and what it tells other servers about them
//! (ADR 70).

use {
    super::{Keeper, Refusal, registry::State, releasing::Releases},
    crate::cluster::{
        StalledObject,
        positional::{self, Body, Caller, Handler, Received, ask, pack},
        refusals::not_a_server,
    },
    core::time::Duration,
    futures::future::join_all,
    mosaik_groups::{naming::HOLDINGS, sweep::Scope},
    mosaik_messaging::functions::handler::BuilderError,
    mosaik_peers::util::{
        GroupId, PeerId,
        inspection::{node, report::Subject},
        report,
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::{
        cluster::{
            Generation,
            placement::unit_of_description,
            planner::{Holding, Inventory},
        },
        topics::root,
    },
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::{Arc, OnceLock},
    },
    tokio::time::{sleep, timeout},
};

const TIMEOUT: Duration = Duration::from_secs(2);
/// How often the sizes under limits are fetched, and the pause that each such object adds.
const USAGE_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE_PER_OBJECT: Duration = Duration::from_micros(500);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Question {
    /// Asks for the server's copies of these placed groups, or of all.
    Groups(Option<BTreeSet<GroupId>>),
    /// Like `Groups`, from a server that has closed its members. A group is left out until their
    /// removal has committed.
    Departed(BTreeSet<GroupId>),
    /// Asks for the sizes of the server's objects that a limit covers.
    Usage,
}

type Answer = BTreeMap<GroupId, Holding>;

#[derive(Default)]
pub(super) struct Sizes {
    objects: BTreeMap<GroupId, u64>,
    /// For each group, its size and that of its largest part that a split cannot divide. Computed
    /// at the registry's `position`.
    groups: BTreeMap<GroupId, (u64, u64)>,
    position: Option<Generation>,
}

impl Sizes {
    /// Adds the objects up by their present groups, so that a split shows at once.
    pub(super) fn of_groups(&mut self, state: &State) -> &BTreeMap<GroupId, (u64, u64)> {
        let position = Some(state.directory.position());
        if core::mem::replace(&mut self.position, position) == position {
            return &self.groups;
        }
        let mut parts = BTreeMap::<_, u64>::new();
        for (id, bytes) in &self.objects {
            let family = state.topic_name(id).map(root);
            *parts.entry((state.group_of(id), family)).or_default() += bytes;
        }
        self.groups.clear();
        for ((group, _), bytes) in parts {
            let (total, largest) = self.groups.entry(group).or_default();
            (*total, *largest) = (*total + bytes, bytes.max(*largest));
        }
        &self.groups
    }
}

#[derive(Default)]
pub(super) struct Holdings {
    caller: OnceLock<Caller<Question, Answer>>,
    pub(super) sizes: Mutex<Sizes>,
    /// The latest known sizes of other servers' objects that a limit covers.
    foreign_sizes: Mutex<BTreeMap<GroupId, u64>>,
    /// Lock this after the registry's state.
    pub(super) releases: Mutex<Releases>,
}

/// Returns the server's name, or its short id if it has none. A name that several servers share
/// gets an id suffix.
fn label(state: &State, server: &Digest) -> String {
    let is_shared = |name: &str| {
        state
            .nodes
            .iter()
            .any(|(id, other)| id != server && other == name)
    };
    match state.nodes.iter().find(|(id, _)| id == server) {
        Some((_, name)) if !name.is_empty() && is_shared(name) => {
            format!("{}#{:.4}", name.escape_debug(), server.short().to_string())
        }
        Some((_, name)) if !name.is_empty() => name.escape_debug().to_string(),
        _ => server.short().to_string(),
    }
}

/// Refuses a request for an object that only `holders` have. The refusal says nothing about the
/// object's content, and makes a client of any release try the next server.
pub(super) fn elsewhere(state: &State, holders: &[Digest]) -> Refusal {
    let names: Vec<_> = holders.iter().map(|id| label(state, id)).collect();
    Refusal::unavailable(
        format!("other servers hold the object: {}", names.join(", ")),
        "Start or reconnect a majority of those.",
    )
}

impl Keeper {
    /// Returns the servers that are to vote in a group, or an empty list if they are not known yet.
    pub(super) fn holders(&self, group: &GroupId) -> Vec<Digest> {
        if self.is_current() {
            self.state.borrow().holders(group).to_vec()
        } else {
            Vec::new()
        }
    }

    /// Returns the servers that clients are to use for a group. These are its holders, unless all
    /// are absent and this server leads the group, as after a restore. The planner waits for absent
    /// holders.
    pub(super) fn servers_of(&self, group: &GroupId) -> Vec<Digest> {
        let holders = self.holders(group);
        let leads = || {
            self.open_group(group)
                .is_some_and(|member| member.led_term().is_some())
        };
        let is_foreign = !holders.is_empty() && !holders.contains(&self.id);
        if is_foreign && self.connected_holders(group).is_empty() && leads() {
            return vec![self.id];
        }
        holders
    }

    /// Names the holders of an object, unless all servers have a copy.
    pub fn holder_names(&self, object: &GroupId) -> Vec<String> {
        let state = self.state.borrow();
        let holders = state.placed(object).into_iter().flatten();
        let mut names: Vec<_> = holders.map(|id| label(&state, id)).collect();
        names.sort();
        names
    }

    /// Returns whether the registry wants this server to have a copy of an object or a group.
    pub fn is_holder(&self, id: &GroupId) -> bool {
        self.state.borrow().assigns(&self.id, id)
    }

    /// Returns the other holders of an object that are connected.
    pub fn connected_holders(&self, object: &GroupId) -> Vec<PeerId> {
        let (mut peers, holders) = (self.connected(), self.holders(object));
        peers.retain(|peer| holders.contains(&node(peer)));
        peers
    }

    /// Returns whether this server is to have an object or a group open: it is a holder, or the
    /// holders may still need its copy.
    pub fn keeps(&self, id: &GroupId) -> bool {
        self.keeps_by(&self.state.borrow(), id)
    }

    /// Like [`Self::keeps`], for a caller that has borrowed the registry's state.
    pub fn keeps_by(&self, state: &State, id: &GroupId) -> bool {
        let group = state.group_of(id);
        let is_assigned = state.assigns(&self.id, id);
        if let Some(is_erasing) = self.holdings.releases.lock().is_erasing(&group) {
            return is_assigned && !is_erasing;
        }
        // Every server's program opens a machine, so only a member that has been steered counts.
        let has_member = || {
            self.open_group(&group).is_some_and(|member| {
                member.shared.peer_policy().is_some() || !state.is_machine(&group)
            })
        };
        is_assigned || self.copies.stored.lock().contains(&group) || has_member()
    }

    /// Fails if only other servers have the object or group.
    pub fn check_keeps(&self, id: &GroupId) -> Result<(), Refusal> {
        let state = self.state.borrow();
        if self.keeps_by(&state, id) {
            return Ok(());
        }
        Err(elsewhere(&state, state.holders(id)))
    }

    /// Fails if only other servers have the objects of a unit.
    pub(super) fn check_keeps_unit(&self, unit: &Digest) -> Result<(), Refusal> {
        let state = self.state.borrow();
        match state.placement.units.get(unit) {
            Some(unit) if !unit.groups.iter().all(|id| self.keeps_by(&state, id)) => {
                Err(elsewhere(&state, &unit.holders))
            }
            _ => Ok(()),
        }
    }

    /// Like [`Self::check_keeps`], for a collection that may not be listed yet, but belongs with
    /// the others of its name.
    pub(super) fn check_keeps_described(
        &self,
        group: &GroupId,
        description: &[u8],
    ) -> Result<(), Refusal> {
        let unit = self.state.borrow().unit_of(group);
        unit.or_else(|| unit_of_description(group, description))
            .map_or(Ok(()), |unit| self.check_keeps_unit(&unit))
    }

    /// Returns whether the votes of an object's group are not those of its holders yet.
    pub fn is_moving(&self, object: &GroupId) -> bool {
        let group = self.state.borrow().group_of(object);
        let survey = self.planning.survey.lock();
        survey.is_moving(&group)
    }

    /// Records the sizes of this server's objects, for the planner and the other servers' limits.
    pub fn set_sizes(&self, objects: BTreeMap<GroupId, u64>) {
        *self.holdings.sizes.lock() = Sizes {
            objects,
            ..Sizes::default()
        };
    }

    pub fn foreign_sizes(&self) -> BTreeMap<GroupId, u64> {
        self.holdings.foreign_sizes.lock().clone()
    }

    /// Removes `server`'s closed member from those of `groups` that this server leads. Returns the
    /// groups that no longer have that member. A leader could otherwise give the member a vote
    /// after its copy has been erased.
    fn remove_departed_member(
        &self,
        server: &PeerId,
        groups: BTreeSet<GroupId>,
    ) -> BTreeSet<GroupId> {
        let members = self.node.groups.overview_of(&Scope::Only(groups));
        let without = members.into_iter().filter(|group| {
            let status = group.shared.status.lock().clone();
            let has_member = status.members.iter().any(|member| member.peer == *server);
            let votes = status.voters().any(|voter| voter.peer == *server);
            if has_member
                && !votes
                && self.leads(group)
                && group.shared.bonds.silence(server).is_some()
            {
                group.remove(*server);
            }
            !has_member && status.is_membership_committed
        });
        without.map(|group| *group.id()).collect()
    }

    fn answer_holdings(&self, question: Question, asker: &PeerId) -> Answer {
        let scope = match question {
            Question::Groups(wanted) => wanted.map_or(Scope::All, Scope::Only),
            Question::Departed(groups) => Scope::Only(self.remove_departed_member(asker, groups)),
            Question::Usage => return self.limited_sizes(),
        };
        self.planning.survey.lock().holdings(self, &scope)
    }

    fn limited_sizes(&self) -> Answer {
        let (state, mut answer) = (self.state.borrow(), Answer::new());
        for (id, bytes) in &self.holdings.sizes.lock().objects {
            let target = state.target(id);
            if target.is_some_and(|target| target.covering(&state.grants.limits).next().is_some()) {
                answer.entry(*id).or_default().bytes = *bytes;
            }
        }
        answer
    }

    /// Asks this server and each connected one, unless `question` returns `None` for it. Leaves out
    /// the servers that do not answer.
    pub(super) async fn ask_holdings(
        &self,
        question: impl Fn(&Digest) -> Option<Question>,
    ) -> Inventory {
        let build = || positional::caller(&self.node.functions, HOLDINGS).build();
        let caller = self.holdings.caller.get_or_init(build);
        let questions = self.connected().into_iter();
        let questions = questions.filter_map(|peer| Some((peer, question(&node(&peer))?)));
        let answers = questions.map(|(peer, question)| async move {
            let answer = timeout(TIMEOUT, ask(caller, &peer, question)).await;
            Some((node(&peer), answer.ok()?.ok()?))
        });
        let answers = join_all(answers.collect::<Vec<_>>()).await;
        let own = question(&self.id).map(|question| {
            (
                self.id,
                self.answer_holdings(question, &self.registry.local_id()),
            )
        });
        answers.into_iter().flatten().chain(own).collect()
    }

    /// Returns the objects of other servers that have no leader, and of whose holders at most half
    /// are running.
    pub(crate) async fn stalled_elsewhere(&self) -> Vec<StalledObject> {
        let running = self.running();
        let survivors = |holders: &[Digest]| {
            Vec::from_iter(holders.iter().copied().filter(|id| running.contains(id)))
        };
        let mut stalled = BTreeSet::new();
        for unit in self.state.borrow().placement.units.values() {
            let holders = &unit.holders;
            if !holders.contains(&self.id) && 2 * survivors(holders).len() <= holders.len() {
                stalled.extend(&unit.groups);
            }
        }
        if stalled.is_empty() {
            return Vec::new();
        }
        let question = |_: &Digest| Some(Question::Groups(Some(stalled.clone())));
        for (group, copy) in self.ask_holdings(question).await.into_values().flatten() {
            if copy.leads {
                stalled.remove(&group);
            }
        }
        let state = self.state.borrow();
        let objects = state.descriptions.keys();
        let objects = objects.filter(|id| stalled.contains(&state.group_of(id)));
        let described = objects.filter_map(|id| {
            let survivors = survivors(state.holders(id));
            Some(StalledObject {
                object: report!(Subject {
                    id: *id,
                    name: state.target(id)?.label().to_owned(),
                }),
                survivors: survivors.iter().map(|id| label(&state, id)).collect(),
            })
        });
        described.collect()
    }

    /// Keeps fetching the sizes that count towards limits. An object whose holders do not answer
    /// keeps its last known size.
    async fn follow_usage(&self) {
        loop {
            let count = self.holdings.foreign_sizes.lock().len() as u32;
            sleep(USAGE_INTERVAL + PAUSE_PER_OBJECT * count).await;
            let is_needed = {
                let state = self.state.borrow();
                state.is_spread() && !state.grants.limits.is_empty()
            };
            if !is_needed {
                self.holdings.foreign_sizes.lock().clear();
                continue;
            }
            let question = |server: &Digest| (*server != self.id).then_some(Question::Usage);
            let mut latest = BTreeMap::<_, u64>::new();
            for (id, theirs) in self.ask_holdings(question).await.into_values().flatten() {
                let known = latest.entry(id).or_default();
                *known = theirs.bytes.max(*known);
            }
            let (state, mut sizes) = (self.state.borrow(), self.holdings.foreign_sizes.lock());
            sizes.extend(latest);
            sizes.retain(|id, _| state.descriptions.contains_key(id));
        }
    }

    /// Answers the calls of `function` from this cluster's servers, and refuses all others.
    pub(super) fn answer_servers<Q: Body, A: Body>(
        self: &Arc<Self>,
        function: &'static str,
        answer: fn(&Self, Q, &PeerId) -> A,
    ) -> Result<Handler<Q, A>, BuilderError> {
        let weak = Arc::downgrade(self);
        let handler = self.node.functions.handler().with_function_id(function);
        handler.serve(move |question: Received<Q>, context| {
            let keeper = weak.upgrade();
            let keeper = keeper.filter(|keeper| keeper.is_server(context.caller_info()));
            core::future::ready(pack(question.known().and_then(|question| {
                let keeper = keeper.ok_or_else(not_a_server)?;
                Ok(answer(&keeper, question, context.caller().id()))
            })))
        })
    }

    pub(super) async fn follow_placement(self: &Arc<Self>) {
        let _handler = self.answer_servers(HOLDINGS, Self::answer_holdings);
        tokio::join!(self.release_copies(), self.follow_usage());
    }
}

mosaik_peers::util::pinned::shapes!("holdings of servers": Question, Answer);
