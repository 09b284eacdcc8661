//! [`Large`]: the planner's input for 48 servers and 10,000 groups, from which the binary measures its speed.

use {
    crate::rng::Rng,
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        Level,
        grants::Target,
        placement::{MAX_SERVERS, Unit, unit_of_store},
        planner::{Decision, Holding, Inventory, REPLACE_AFTER, Report, Timers, View, fingerprint},
        registry::State,
    },
    std::collections::BTreeMap,
};

const GROUPS: usize = 10_000;

/// What the planner finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    /// All servers hold the same amount, in three equal zones.
    Balanced,
    /// Two zones have one server each, and a rule requires a tag. Every unit is searched, and none can move.
    Constrained,
    /// Three servers hold everything.
    Growing,
    /// One holder is retired.
    Repairing,
}

/// A cluster whose groups are all settled.
#[derive(Debug, Default)]
pub struct Large {
    state: State,
    reports: BTreeMap<Digest, Report>,
    inventory: Inventory,
}

impl Large {
    /// Builds the cluster.
    pub fn new(situation: Situation) -> Self {
        let (mut large, mut rng) = (Self::default(), Rng::new(1));
        let servers: Vec<_> = (0..MAX_SERVERS)
            .map(|at| Digest::hash(&at.to_le_bytes()))
            .collect();
        let state = &mut large.state;
        (state.level, state.keepers) = (Level::OLDEST, servers[..3].to_vec());
        for (at, id) in servers.iter().enumerate() {
            let zone = if situation == Situation::Constrained {
                at.min(2)
            } else {
                at % 3
            };
            let location = format!("region/zone-{zone}");
            state.nodes.push((*id, format!("server-{at}")));
            state.roster.copies.insert(*id, 3);
            state.placement.servers.insert(*id, location.clone());
            let (keepers, reaches, tags) = (
                state.keepers.clone(),
                servers.clone(),
                ["ssd".into()].into(),
            );
            large.reports.insert(
                *id,
                Report {
                    keepers,
                    reaches,
                    location,
                    tags,
                    ..Report::default()
                },
            );
            large.inventory.insert(*id, BTreeMap::new());
        }
        for number in 0..GROUPS {
            let holders = match situation {
                Situation::Constrained => [0, 1, 2 + number % (MAX_SERVERS - 2)],
                Situation::Growing => [0, 1, 2],
                _ => [0, 1, 2].map(|next| (3 * number + next) % MAX_SERVERS),
            };
            large.add(
                &format!("collection-{number}"),
                holders.map(|at| servers[at]),
                rng.between(9 << 20, 11 << 20),
            );
        }
        match situation {
            Situation::Constrained => drop(
                large
                    .state
                    .placement
                    .tags
                    .insert("collection-1*".to_owned(), "ssd".to_owned()),
            ),
            Situation::Repairing => large.state.roster.retired.push_back(servers[3]),
            _ => {}
        }
        large
    }

    fn add(&mut self, name: &str, holders: [Digest; 3], bytes: u64) {
        let store = Digest::hash(name.as_bytes());
        let (group, settled_on) = (store.derive("group"), Some(fingerprint(&holders)));
        self.state
            .descriptions
            .insert(group, crate::repair::placement::describe_collection(name));
        self.state.origins.insert(group, None);
        let unit = Unit {
            holders: holders.into(),
            groups: vec![group],
        };
        self.state
            .placement
            .units
            .insert(unit_of_store(&store), unit);
        for holder in holders {
            let holding = Holding {
                bytes,
                leads: holder == holders[0],
                settled_on,
                ..Holding::default()
            };
            self.inventory
                .entry(holder)
                .or_default()
                .insert(group, holding);
        }
    }

    fn view(&self) -> View<'_> {
        View {
            state: &self.state,
            voters: &self.state.keepers,
            has_leader: true,
            reports: &self.reports,
            now: 1 << 40,
            replace_after: REPLACE_AFTER,
        }
    }

    /// Does what the registry's leader does with the answers of one round, and returns the reason of its step.
    pub fn plan(&self) -> Option<String> {
        let (view, mut timers) = (self.view(), Timers::default());
        timers.observe(&view, 1_000);
        core::hint::black_box(view.decide(&timers));
        match view.place(&timers, &self.inventory, None).decision {
            Decision::Take(_, reason) => Some(reason),
            _ => None,
        }
    }

    /// Chooses the holders of a new collection.
    pub fn choose(&self) -> Vec<Digest> {
        self.view()
            .choose_holders(&Target::collection(&Digest::hash(b"new"), "new"), false)
    }
}
