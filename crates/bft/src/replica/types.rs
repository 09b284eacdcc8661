//! [`Types`]: the types of a program, or those that a group has agreed on.
//!
//! Blocks hold commands as bytes, so a program with other types could misread them, and rewrite
//! the group's history when it restarts. Every checkpoint therefore has the founders' types.

use {
    super::variants::Variants,
    crate::{machine::Machine, status::Halt},
    mosaik::dynamic::{Id, Node, Shape},
    serde::{Deserialize, Serialize},
    std::{collections::HashSet, sync::Arc},
};

const NAMES: [&str; 3] = ["Command", "Query", "QueryResult"];

/// The released shapes of the types in [`NAMES`]. A type with its own encoding has none.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Types([Option<Shape>; 3]);

impl Types {
    pub(super) fn of<M: Machine>() -> Self {
        let shapes = [
            Shape::of::<M::Command>(),
            Shape::of::<M::Query>(),
            Shape::of::<M::QueryResult>(),
        ];
        Self(shapes.map(|shape| shape.map(|shape| shape.released().clone())))
    }

    /// Returns the variants of commands and of queries that `other` lacks.
    pub(super) fn variants_beyond(&self, other: &Self) -> [Variants; 2] {
        [0, 1].map(|at| {
            let shapes = self.0[at].as_ref().zip(other.0[at].as_ref());
            shapes.map_or_else(Variants::default, |(new, old)| Variants::appended(new, old))
        })
    }

    /// Returns the shapes in which these types differ from `other`.
    pub(super) fn changes_from(&self, other: &Self) -> Self {
        Self(core::array::from_fn(|at| {
            let (new, old) = self.0[at].as_ref().zip(other.0[at].as_ref())?;
            (!extends(new, old) || !extends(old, new)).then(|| new.clone())
        }))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    /// Reverses [`Types::changes_from`].
    pub(super) fn with_changes(mut self, changes: Self) -> Self {
        for (shape, change) in self.0.iter_mut().zip(changes.0) {
            *shape = change.or_else(|| shape.take());
        }
        self
    }

    /// Fails unless these types read every value of the `founded` ones as the founders did.
    pub(super) fn check(&self, founded: &Self) -> Result<(), Halt> {
        for (name, pair) in NAMES.iter().zip(self.0.iter().zip(&founded.0)) {
            let why = match pair {
                (None, None) => continue,
                (Some(new), Some(old)) if extends(new, old) => continue,
                (Some(new), Some(old)) => match new.reads(&Arc::new(old.clone())) {
                    Err(mismatch) => mismatch.to_string(),
                    Ok(_) => "its fields, variants or numbers are encoded differently".to_owned(),
                },
                _ => "only one of the two has its own encoding".to_owned(),
            };
            return Err(Halt::OtherTypes(format!("`{name}`: {why}")));
        }
        Ok(())
    }
}

/// Returns whether `new` is `old`, apart from more variants at the end of enums.
fn extends(new: &Shape, old: &Shape) -> bool {
    counterparts(new, old).is_some()
}

/// If `new` [`extends`] `old`, returns the pairs of their corresponding nodes.
pub(super) fn counterparts<'s>(
    new: &'s Shape,
    old: &'s Shape,
) -> Option<Vec<(&'s Node, &'s Node)>> {
    let mut nodes = Vec::new();
    let (mut open, mut seen) = (vec![(0, 0)], HashSet::<(Id, Id)>::new());
    while let Some(ids) = open.pop() {
        let [Some(ours), Some(theirs)] =
            [(new, ids.0), (old, ids.1)].map(|(shape, id)| shape.nodes().get(usize::from(id)))
        else {
            return None;
        };
        let is_alike = match (ours, theirs) {
            (Node::Struct(a), Node::Struct(b)) => {
                let names = a.fields.iter().map(|field| &field.name);
                names.eq(b.fields.iter().map(|field| &field.name))
            }
            (Node::Enum(a), Node::Enum(b)) => {
                let mut pairs = a.iter().zip(b);
                a.len() >= b.len()
                    && pairs.all(|(a, b)| a.name == b.name && a.of.is_some() == b.of.is_some())
            }
            (Node::Tuple(a), Node::Tuple(b)) => a.len() == b.len(),
            (Node::Array(a, _), Node::Array(b, _)) => a == b,
            (Node::Option(_), Node::Option(_))
            | (Node::Seq(_), Node::Seq(_))
            | (Node::Map(..), Node::Map(..)) => true,
            (a, b) => a == b,
        };
        if !is_alike {
            return None;
        }
        nodes.push((ours, theirs));
        let parts = ours.parts().zip(theirs.parts());
        open.extend(parts.filter(|ids| seen.insert(*ids)));
    }
    // One self-describing part changes the encoding of the whole value.
    (new.needs_names() == old.needs_names()).then_some(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variants_at_the_end_of_an_enum_may_be_new() {
        let types = |at: usize, text: &str| {
            let mut shapes = [None, None, None];
            shapes[at] = Some(text.parse::<Shape>().unwrap());
            Types(shapes)
        };
        let old = "T1 = { from: u64, to: u64, memo: optional text, pair: (u8, [u8; 4]), \
                   kind: enum { Pay: u32, Stop }, more: [T1], tags: map from text to bool }";
        let changes = [
            ("Stop", "Stop", true),
            ("Stop", "Stop, Go: text", true),
            ("Stop", "Stop, Go: anything", false),
            ("Stop", "Go, Stop", false),
            ("Stop", "Stop: u8", false),
            (", Stop", "", false),
            ("u32", "i32", false),
            ("from: u64, to: u64", "to: u64, from: u64", false),
            ("to: u64", "to: i64", false),
            (
                "memo: optional text",
                "memo: optional text, fee: optional u8",
                false,
            ),
            ("optional text", "[text]", false),
            ("; 4", "; 5", false),
            ("(u8, ", "(u8, u8, ", false),
            ("to bool", "to u8", false),
        ];
        for (at, name) in NAMES.iter().enumerate() {
            for (from, to, is_accepted) in changes {
                let checked = types(at, &old.replace(from, to)).check(&types(at, old));
                assert_eq!(checked.is_ok(), is_accepted, "{from} became {to}");
                let why = checked.err().map(|halt| halt.to_string());
                assert!(why.is_none_or(|why| why.contains(&format!("`{name}`"))));
            }
            assert!(Types([None, None, None]).check(&types(at, old)).is_err());
        }
    }
}
