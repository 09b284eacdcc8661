//! [`Place`]: where in its shape the named encoding is.

use crate::shape::{Id, Node};

/// A part of a value, and how many of its own parts have been written.
#[derive(Clone, Copy)]
pub(super) struct Place<'s> {
    nodes: &'s [Node],
    /// `None` if the shape does not have the part.
    node: Option<&'s Node>,
    pub(super) written: usize,
}

impl<'s> Place<'s> {
    pub(super) const fn root(nodes: &'s [Node]) -> Self {
        Self {
            nodes,
            node: nodes.first(),
            written: 0,
        }
    }

    pub(super) const fn is_self_describing(&self) -> bool {
        matches!(self.node, Some(Node::Any))
    }

    /// Returns whether this part is a struct that has no field with this name.
    pub(super) fn lacks_field(&self, name: &str) -> bool {
        matches!(self.node, Some(Node::Struct(record)) if record.field(name).is_none())
    }

    /// Returns the next part. Only fields and variants need their `name`.
    pub(super) fn next(&mut self, name: &str) -> Self {
        let node = match self.node {
            None | Some(Node::Any) => self.node,
            Some(node) => self
                .part_of(node, name)
                .map(|id| &self.nodes[usize::from(id)]),
        };
        self.written += 1;
        Self {
            node,
            written: 0,
            ..*self
        }
    }

    fn part_of(&self, node: &Node, name: &str) -> Option<Id> {
        match node {
            Node::Option(of) => Some(*of),
            Node::Map(key, value) => Some([*key, *value][self.written % 2]),
            Node::Struct(record) => {
                let likely = record
                    .fields
                    .get(self.written)
                    .filter(|field| *field.name == *name);
                Some(likely.or_else(|| record.field(name))?.of)
            }
            Node::Enum(_) => node.content(name),
            _ => node.element(self.written),
        }
    }
}
