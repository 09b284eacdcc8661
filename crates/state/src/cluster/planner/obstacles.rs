//! Words what keeps units from their holders, for an operator.

use {
    super::{
        View,
        layout::{Condition, Item, Layout},
        placing::some_of,
    },
    crate::collections::planted::planted,
    mosaik_primitives::Digest,
    std::collections::{BTreeMap, BTreeSet},
};

impl<'a> Layout<'a> {
    /// Returns the locations whose servers are all missing, each with the units whose copies are closer
    /// together without it. A location that no unit misses, such as a replaced host, is left out.
    pub(super) fn lost_locations(&self) -> BTreeMap<&'a str, Vec<&Item<'a>>> {
        let remaining = self
            .servers
            .iter()
            .filter(|server| !matches!(server.condition, Condition::Missing | Condition::Retired));
        let remaining: BTreeSet<_> = remaining.map(|server| server.location).collect();
        let mut lost = BTreeMap::<_, Vec<_>>::new();
        for (at, server) in self.servers.iter().enumerate() {
            if server.condition != Condition::Missing
                || server.location.is_empty()
                || remaining.contains(server.location)
            {
                continue;
            }
            for item in self.items.iter().filter(|item| self.misses(item, at)) {
                lost.entry(server.location).or_default().push(item);
            }
        }
        lost
    }

    /// Returns whether a missing server holds the unit, or would be further from the other holders than one of them.
    fn misses(&self, item: &Item<'_>, missing: usize) -> bool {
        planted("misses-every-location")
            || item.holders.iter().any(|&holder| {
                let crowding = |server| self.crowding(item, Some(holder), server);
                holder == missing || crowding(missing) < crowding(holder)
            })
    }
}

impl View<'_> {
    fn labels<'o>(&self, objects: impl Iterator<Item = &'o Digest>) -> String {
        let labels = objects.filter_map(|id| Some(format!("{:?}", self.state.target(id)?.label())));
        some_of(labels.collect::<BTreeSet<_>>())
    }

    /// Names the objects in these units.
    fn objects_in(&self, items: &[&Item<'_>]) -> String {
        let groups: BTreeSet<_> = items.iter().flat_map(|item| item.groups()).collect();
        let objects = self.state.descriptions.keys();
        match self.labels(objects.filter(|id| groups.contains(&self.state.group_of(id)))) {
            none if none.is_empty() => "an empty shared log".to_owned(),
            labels => labels,
        }
    }

    fn scarce_tags(&self) -> Vec<String> {
        let (state, copies) = (self.state, self.state.keepers.len());
        let mut objects = BTreeMap::<_, Vec<_>>::new();
        for object in state.descriptions.keys() {
            if let Some(tag) = state.tag_of(object) {
                objects.entry(tag).or_default().push(object);
            }
        }
        let scarce = objects.into_iter().filter_map(|(tag, objects)| {
            let tagged = self.reports.iter().filter(|(id, report)| {
                report.tags.contains(&Digest::from(tag)) && !state.roster.retired.contains(id)
            });
            let count = tagged.count();
            (count < copies).then(|| {
                let objects = self.labels(objects.into_iter());
                format!("{copies} servers with the tag {tag:?} must hold {objects}, but {count} are running")
            })
        });
        scarce.collect()
    }

    /// Returns a problem if a holder lacks the unit's tag, and the servers that have it lack the room.
    fn lacks_tagged_room(layout: &Layout<'_>, item: &Item<'_>) -> Option<String> {
        let has_tags = |at: &usize| layout.servers[*at].has_tags(item);
        let is_candidate = |at: usize| !item.holders.contains(&at) && has_tags(&at);
        let is_stuck = !item.holders.iter().all(has_tags)
            && layout.sound().any(|(at, _)| is_candidate(at))
            && layout.successor(item, None, false).is_none();
        is_stuck.then(|| "no further server with the required tag has the room".to_owned())
    }

    /// Returns why a unit keeps a holder that is to go.
    fn obstacle(&self, layout: &Layout<'_>, item: &Item<'_>) -> Option<String> {
        let holders = || item.holders.iter().map(|at| &layout.servers[*at]);
        let with = |conditions: &[Condition]| {
            let servers = holders().filter(|server| conditions.contains(&server.condition));
            Some(some_of(servers.map(|server| self.name(&server.id))))
                .filter(|names| !names.is_empty())
        };
        if !item.is_led {
            // An election, or one answer that is late, is no problem.
            let absent: Vec<_> = holders()
                .filter(|server| self.reports.get(&server.id).is_none_or(|own| own.is_broken))
                .collect();
            let is_lasting = 2 * absent.len() >= item.holders.len()
                || absent
                    .iter()
                    .any(|server| server.condition != Condition::Silent);
            let absent = some_of(absent.iter().map(|server| self.name(&server.id)));
            return is_lasting.then(|| format!("there is no majority without {absent}"));
        }
        let copies = self.state.keepers.len();
        let purpose = match with(&[Condition::Missing, Condition::Retired, Condition::Full]) {
            Some(leaving) => format!("take the place of {leaving}"),
            None if item.holders.len() < copies => format!("make {copies} copies"),
            None => return Self::lacks_tagged_room(layout, item),
        };
        let is_optional = with(&[Condition::Missing, Condition::Retired]).is_none()
            && item.holders.len() >= copies;
        if layout.replacement(item, None, is_optional).is_some() {
            return None;
        }
        let others = layout.servers.iter().enumerate().filter(|(at, server)| {
            let is_full = self.reports.get(&server.id).is_some_and(|own| own.is_full);
            !item.holders.contains(at) && (server.condition == Condition::Sound || is_full)
        });
        let lack = match others
            .map(|(_, other)| !is_optional || other.has_tags(item))
            .max()
        {
            None => "is running",
            Some(false) => "has the required tag",
            Some(true) => "has the room",
        };
        Some(format!("no further server {lack} to {purpose}"))
    }

    pub(super) fn problems(&self, layout: &Layout<'_>) -> Vec<String> {
        let mut problems = self.scarce_tags();
        let mut stuck = BTreeMap::<_, Vec<_>>::new();
        for item in &layout.items {
            if let Some(cause) = self.obstacle(layout, item) {
                stuck.entry(cause).or_default().push(item);
            }
        }
        for (cause, items) in stuck.into_iter().take(8) {
            problems.push(format!("for {}, {cause}", self.objects_in(&items)));
        }
        for (location, exposed) in layout.lost_locations() {
            problems.push(format!(
                "all servers in the location {location:?} are missing, so the copies of {} are in fewer locations",
                self.objects_in(&exposed)
            ));
        }
        problems
    }
}
