//! Compares versions of a type whose values are read without the writer's shape, as a group's commands are.

use {
    super::{Id, Node, Shape, Shown},
    std::collections::{BTreeMap, HashMap, HashSet},
};

/// Separates the names of a variant that has aliases.
pub(super) const ALIAS_SEPARATOR: &str = " | ";
/// Bounds the work for a peer's shape.
const MAX_STEPS: usize = 1 << 20;

fn names(node: &Node) -> Vec<&str> {
    match node {
        Node::Struct(record) => record.fields.iter().map(|field| &*field.name).collect(),
        Node::Enum(variants) => variants.iter().map(|variant| &*variant.name).collect(),
        _ => Vec::new(),
    }
}

/// Returns each name and alias of the fields or variants, with its position.
fn positions(node: &Node) -> Vec<(&str, usize)> {
    let names = names(node).into_iter().zip(0..);
    let mut all: Vec<_> = names
        .flat_map(|(names, at)| names.split(ALIAS_SEPARATOR).map(move |name| (name, at)))
        .collect();
    if let Node::Struct(record) = node {
        for (at, field) in record.fields.iter().enumerate() {
            all.extend(field.aliases.iter().map(|alias| (&**alias, at)));
        }
    }
    all
}

/// How two versions of a type disagree, with the description for the user.
enum Conflict {
    /// One version takes a value of the other for a different value.
    Misread(String),
    /// One version ignores a field of the other. Releases up to 0.8 accept and record such versions.
    IgnoredField(String),
}

impl Conflict {
    fn too_large() -> Self {
        Self::Misread("the types are too large to compare".to_owned())
    }

    fn ignored_field(name: &str) -> Self {
        Self::IgnoredField(format!(
            "only one version has the field \"{}\"",
            Shown(name)
        ))
    }

    fn description(self) -> String {
        let (Self::Misread(description) | Self::IgnoredField(description)) = self;
        description
    }
}

impl Shape {
    /// Returns why one of the two types could take a value of the other for a different value.
    ///
    /// Renaming is harmless, and so is appending a variant. Adding a field is not, even at the very
    /// end, because the earlier version would decode the value without that field.
    #[doc(hidden)]
    pub fn positional_conflict(&self, other: &Self) -> Option<String> {
        self.conflict(other).map(Conflict::description)
    }

    /// Like [`Shape::positional_conflict`], for all versions with which a stored log has run.
    ///
    /// Recorded versions may already differ in a field. That difference does not count against
    /// those versions, or against their compatible successors, so that the log still opens.
    #[doc(hidden)]
    pub fn conflict_with_recorded(&self, recorded: &[Self]) -> Option<String> {
        let is_recorded_difference = |version: &Self| {
            recorded
                .iter()
                .any(|own| self.conflict(own).is_none() && own.conflict(version).is_some())
        };
        recorded
            .iter()
            .find_map(|version| match self.conflict(version)? {
                Conflict::IgnoredField(_) if is_recorded_difference(version) => None,
                conflict => Some(conflict.description()),
            })
    }

    fn conflict(&self, other: &Self) -> Option<Conflict> {
        if self.confirms(other) || other.confirms(self) {
            None
        } else if self.needs_names() && other.needs_names() {
            self.conflict_by_name(other)
        } else {
            self.conflict_by_position(other)
        }
    }

    /// Finds a field that only one of two types has, if both encode their values with names.
    fn conflict_by_name(&self, other: &Self) -> Option<Conflict> {
        let (mut open, mut seen) = (vec![(0, 0)], HashSet::<(Id, Id)>::new());
        let mut steps = 0;
        while let Some((our_id, their_id)) = open.pop() {
            if !seen.insert((our_id, their_id)) {
                continue;
            }
            let (ours, theirs) = (self.node(our_id), other.node(their_id));
            steps += ours.weight() + theirs.weight();
            if steps > MAX_STEPS {
                return Some(Conflict::too_large());
            }
            let their_positions: HashMap<_, _> = positions(theirs).into_iter().collect();
            let counterparts: BTreeMap<_, _> = positions(ours)
                .into_iter()
                .filter_map(|(name, at)| Some((at, *their_positions.get(name)?)))
                .collect();
            match (ours, theirs) {
                (Node::Struct(ours), Node::Struct(theirs)) => {
                    let matched: HashSet<_> = counterparts.values().collect();
                    let only_ours = (ours.fields.iter().enumerate())
                        .filter(|(at, _)| !counterparts.contains_key(at));
                    let only_theirs =
                        (theirs.fields.iter().enumerate()).filter(|(at, _)| !matched.contains(at));
                    if let Some((_, field)) = only_ours.chain(only_theirs).next() {
                        return Some(Conflict::ignored_field(&field.name));
                    }
                    for (at, their_at) in counterparts {
                        open.push((ours.fields[at].of, theirs.fields[their_at].of));
                    }
                }
                (Node::Enum(ours), Node::Enum(theirs)) => {
                    for (at, their_at) in counterparts {
                        open.extend(ours[at].of.zip(theirs[their_at].of));
                    }
                }
                _ if ours.is_like(theirs) => open.extend(ours.parts().zip(theirs.parts())),
                _ => {}
            }
        }
        None
    }

    fn conflict_by_position(&self, other: &Self) -> Option<Conflict> {
        // A misread part matters more, so the search goes on after an appended field.
        let mut appended = None;
        // Each pair of nodes, whether the value ends with them, and the nearest name.
        let (mut open, mut seen) = (vec![(0, 0, true, "")], HashSet::<(Id, Id, bool)>::new());
        let mut steps = 0;
        while let Some((our_id, their_id, is_last, place)) = open.pop() {
            if !seen.insert((our_id, their_id, is_last)) {
                continue;
            }
            let (ours, theirs) = (self.node(our_id), other.node(their_id));
            steps += ours.weight() + theirs.weight();
            if steps > MAX_STEPS {
                return Some(Conflict::too_large());
            }
            let our_names = names(ours);
            let earlier: HashMap<_, _> = positions(theirs).into_iter().collect();
            for (name, at) in positions(ours) {
                if let Some(before) = earlier.get(name).filter(|before| **before != at) {
                    return Some(Conflict::Misread(format!(
                        "\"{}\" is at position {} instead of {}",
                        Shown(name),
                        at + 1,
                        before + 1
                    )));
                }
            }
            let parts = ours.parts().zip(theirs.parts());
            match (ours, theirs, ours.arity(), theirs.arity()) {
                (Node::Any, ..) | (_, Node::Any, ..) => {}
                (Node::Number(ours), Node::Number(theirs), ..) if ours.is_encoded_as(*theirs) => {}
                (.., None, None) if self.is_octets(ours) && other.is_octets(theirs) => {}
                (Node::Enum(ours), Node::Enum(theirs), ..) => {
                    for (ours, theirs) in ours.iter().zip(theirs) {
                        match (ours.of, theirs.of) {
                            (Some(our_id), Some(their_id)) => {
                                open.push((our_id, their_id, is_last, &ours.name));
                            }
                            (None, None) => {}
                            _ => {
                                return Some(Conflict::Misread(format!(
                                    "\"{}\" has content in only one version",
                                    Shown(&ours.name)
                                )));
                            }
                        }
                    }
                }
                (Node::Array(..), Node::Array(..), ..) | (.., None, None)
                    if ours.is_like(theirs) =>
                {
                    let is_last = is_last && matches!(ours, Node::Option(_));
                    open.extend(parts.map(|(ours, theirs)| (ours, theirs, is_last, place)));
                }
                (.., Some(len), Some(before))
                    if len == before || is_last && !our_names.is_empty() && !earlier.is_empty() =>
                {
                    let longer = if len > before { ours } else { theirs };
                    appended = appended.or(names(longer).get(len.min(before)).copied());
                    for (at, (ours, theirs)) in ours.elements().zip(theirs.elements()).enumerate() {
                        let name = our_names.get(at).unwrap_or(&place);
                        open.push((ours, theirs, is_last && at + 1 == len.max(before), name));
                    }
                }
                // A struct with one field is encoded as that field.
                (.., Some(1), _) => {
                    open.extend(ours.parts().map(|part| (part, their_id, is_last, place)));
                }
                (.., Some(1)) => {
                    open.extend(theirs.parts().map(|part| (our_id, part, is_last, place)));
                }
                _ => {
                    let place = if place.is_empty() {
                        "the type".to_owned()
                    } else {
                        format!("\"{}\"", Shown(place))
                    };
                    return Some(Conflict::Misread(format!(
                        "{place} is {} instead of {}",
                        self.part(our_id),
                        other.part(their_id)
                    )));
                }
            }
        }
        appended.map(Conflict::ignored_field)
    }
}
