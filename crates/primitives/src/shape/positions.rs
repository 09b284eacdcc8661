//! Compares two versions of a type whose values are read by position, as a group's commands are.

use {
    super::{Id, Node, Shape, Shown},
    std::collections::{HashMap, HashSet},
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

impl Shape {
    /// Returns why one of the two types could take a compact value of the other for a different value.
    ///
    /// Renaming is harmless, and so is appending a variant. A field may be appended where the value ends, because
    /// decoding a value without that field fails.
    #[doc(hidden)]
    pub fn positional_conflict(&self, other: &Self) -> Option<String> {
        if self.needs_names() && other.needs_names() || self.confirms(other) || other.confirms(self)
        {
            return None;
        }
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
                return Some("the types are too large to compare".to_owned());
            }
            let our_names = names(ours);
            let earlier: HashMap<_, _> = positions(theirs).into_iter().collect();
            for (name, at) in positions(ours) {
                if let Some(before) = earlier.get(name).filter(|before| **before != at) {
                    return Some(format!(
                        "\"{}\" is at position {} instead of {}",
                        Shown(name),
                        at + 1,
                        before + 1
                    ));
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
                                return Some(format!(
                                    "\"{}\" has content in only one version",
                                    Shown(&ours.name)
                                ));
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
                    return Some(format!(
                        "{place} is {} instead of {}",
                        self.part(our_id),
                        other.part(their_id)
                    ));
                }
            }
        }
        None
    }
}
