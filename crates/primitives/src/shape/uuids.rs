//! Marks the byte strings of a shape that are UUIDs, so that their text form can be converted.
//!
//! A node of its own would change the ids of stored data. A mark instead names a *use* of a `bytes` node: the root
//! is use 0, and the parts of all nodes follow in order. On the wire, the marks are the name of the only variant of a last
//! node, such as `uuids 2 5`. Nothing refers to that node, so earlier releases ignore it.

use {
    super::{Id, Node, Shape, Variant},
    bytes::Bytes,
    core::{iter, mem::discriminant},
    std::{
        collections::{BTreeSet, HashSet},
        sync::Arc,
    },
};

const PREFIX: &str = "uuids ";
const KEYS: &str = "keys";

pub(super) struct Marks {
    uses: BTreeSet<usize>,
    /// The same type, in which the marked uses, and no others, refer to the last node.
    split: Shape,
}

impl Shape {
    pub(super) fn uses(&self) -> impl Iterator<Item = (usize, Id)> {
        iter::once(0)
            .chain(self.nodes.iter().flat_map(Node::parts))
            .enumerate()
    }

    pub(super) fn marking(mut self, is_uuid: impl Fn(usize, Id) -> bool) -> Self {
        let marked = self
            .uses()
            .filter(|(at, id)| *self.node(*id) == Node::Bytes && is_uuid(*at, *id));
        let uses: BTreeSet<_> = marked.map(|it| it.0).collect();
        if !uses.is_empty() {
            let mut nodes = if uses.contains(&0) {
                Vec::new()
            } else {
                self.nodes.clone()
            };
            for (part, at) in nodes.iter_mut().flat_map(Node::parts_mut).zip(1..) {
                if uses.contains(&at) {
                    *part = self.nodes.len() as Id;
                }
            }
            nodes.push(Node::Bytes);
            let split = Self::unchecked(nodes);
            self.notes.uuids = Some(Arc::new(Marks { uses, split }));
        }
        self
    }

    /// Marks every use of these `bytes` nodes as a UUID.
    #[doc(hidden)]
    #[must_use]
    pub fn with_uuids(self, nodes: &[Id]) -> Self {
        self.marking(|_, id| nodes.contains(&id))
    }

    /// Takes the marks from `twin`, a shape of the same type in which the node `uuid` stands only for UUIDs.
    pub(super) fn with_uuids_of(self, twin: &Self, uuid: Id) -> Self {
        let counts = self.nodes.iter().map(|node| node.parts().count());
        let first_uses: Vec<_> = counts
            .scan(1, |next, count| {
                Some(core::mem::replace(next, *next + count))
            })
            .collect();
        let (mut uses, mut seen, mut open) = (HashSet::new(), HashSet::new(), vec![(0, (0, 0))]);
        while let Some((at, (ours, theirs))) = open.pop() {
            let (node, other) = (self.node(ours), twin.node(theirs));
            if theirs == uuid {
                uses.insert(at);
            } else if discriminant(node) == discriminant(other) && seen.insert(ours) {
                open.extend((first_uses[usize::from(ours)]..).zip(node.parts().zip(other.parts())));
            }
        }
        self.marking(|at, _| uses.contains(&at))
    }

    /// Returns whether any part is marked as a UUID.
    #[doc(hidden)]
    pub const fn has_uuids(&self) -> bool {
        self.notes.uuids.is_some()
    }

    /// Notes that a collection of these values has UUIDs as keys. Collections store no shape of their keys.
    #[doc(hidden)]
    #[must_use]
    pub const fn with_uuid_keys(mut self) -> Self {
        self.notes.has_uuid_keys = true;
        self
    }

    /// See [`Shape::with_uuid_keys`].
    #[doc(hidden)]
    pub const fn has_uuid_keys(&self) -> bool {
        self.notes.has_uuid_keys
    }

    /// Returns a shape of the same type, and its node that stands only for UUIDs.
    #[doc(hidden)]
    pub fn split_uuids(&self) -> (&Self, Option<Id>) {
        let split = self.notes.uuids.as_ref().map(|it| &it.split);
        (
            split.unwrap_or(self),
            split.map(|it| (it.nodes.len() - 1) as Id),
        )
    }

    /// Returns the marked uses.
    pub(super) fn uuid_uses(&self) -> impl Iterator<Item = usize> {
        self.notes
            .uuids
            .iter()
            .flat_map(|marks| &marks.uses)
            .copied()
    }

    /// Like [`Shape::to_wire`], with the exact nodes and the marks of UUIDs if they fit. No id may hash the result.
    #[doc(hidden)]
    pub fn to_marked_wire(&self) -> Bytes {
        let released = self.released();
        let marked = |shape: &Self| {
            let mut words: Vec<_> = shape.uuid_uses().map(|at| at.to_string()).collect();
            words.extend(self.has_uuid_keys().then(|| KEYS.to_owned()));
            let mut nodes = shape.nodes.clone();
            if !words.is_empty() {
                nodes.push(Node::Enum(vec![Variant::new(
                    PREFIX.to_owned() + &words.join(" "),
                    None,
                )]));
            }
            Self::from_nodes(nodes).ok()
        };
        let whole = self.with_exact_appended().and_then(|both| marked(&both));
        whole
            .or_else(|| marked(released))
            .as_ref()
            .unwrap_or(released)
            .to_wire()
    }

    /// Turns the node that [`Shape::to_marked_wire`] has added back into marks.
    pub(super) fn read_marks(mut self) -> Self {
        if let Some((Node::Enum(variants), others)) = self.nodes.split_last()
            && let Some(words) = variants.first().and_then(|it| it.name.strip_prefix(PREFIX))
            && self.uses().all(|(_, id)| usize::from(id) < others.len())
        {
            let uses: HashSet<usize> = words.split(' ').flat_map(str::parse).collect();
            self.notes.has_uuid_keys = words.split(' ').any(|it| it == KEYS);
            self.nodes.pop();
            return self.marking(|at, _| uses.contains(&at));
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{codec::Versioned, datum::Datum, dynamic::Value},
        serde::{Deserialize, Serialize},
        std::collections::BTreeMap,
        uuid::Uuid,
    };

    const TEXT: &str = "67e55044-10b1-426f-9247-bb680e5fe0c8";

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order<U: Ord> {
        id: U,
        blob: Bytes,
        parents: BTreeMap<U, Option<U>>,
    }

    #[test]
    fn marks_change_no_id_and_convert_only_uuids() {
        let (marked, plain) = (
            Shape::of::<Order<Uuid>>().unwrap(),
            Shape::of::<Order<Bytes>>().unwrap(),
        );
        assert_eq!(
            (marked.to_wire(), marked.to_text()),
            (plain.to_wire(), plain.to_text())
        );
        let wire = marked.to_marked_wire();
        let (received, id) = (
            Shape::from_wire(&wire).unwrap(),
            TEXT.parse::<Uuid>().unwrap(),
        );
        assert_eq!(received, *plain);
        let order = Order {
            id,
            blob: TEXT.into(),
            parents: [(id, Some(id))].into(),
        };
        let bytes = order.encode().unwrap();
        let as_released = Arc::new(Shape::from_versioned(&wire, usize::MAX).unwrap());
        assert_eq!(
            marked
                .reads(&as_released)
                .unwrap()
                .decode::<Order<Uuid>>(&bytes)
                .unwrap(),
            order
        );

        let parsed = "{ id: UUID, blob: bytes, parents: map from uuid to optional uuid }"
            .parse()
            .unwrap();
        for shape in [&*marked, &received, &parsed] {
            let encode = |id: &str| {
                let json = format!(
                    r#"{{"id": {id}, "blob": "{TEXT}", "parents": {{"{TEXT}": "{TEXT}"}}}}"#
                );
                shape.encode_value(&Value::from_json(&json).unwrap())
            };
            for text in [
                TEXT.to_uppercase(),
                id.simple().to_string(),
                id.braced().to_string(),
                id.urn().to_string(),
            ] {
                assert_eq!(encode(&format!("{text:?}")).unwrap(), bytes);
            }
            assert_eq!(encode(&format!("{:?}", id.as_bytes())).unwrap(), bytes);
            for wrong in [&format!("{:?}", &TEXT[1..]), "[1, 2]", "\"\"", "7"] {
                assert!(
                    encode(wrong)
                        .unwrap_err()
                        .to_string()
                        .starts_with("id: expected a UUID")
                );
            }
        }
        assert!(Shape::of::<Uuid>().unwrap().has_uuids() && !plain.has_uuids());
    }
}
