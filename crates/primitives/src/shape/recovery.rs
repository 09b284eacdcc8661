//! Reads the compact values of a release up to 0.7, whose shape may be wrong about its hidden variants.
//!
//! The bytes are those of the true type, so the reader's own type is the best evidence of what they hold.

use {
    super::{Id, MAX_NODES, Node, Shape, Variant},
    std::collections::{HashMap, HashSet},
};

/// Bounds the work for a peer's shape. Parts beyond it become unreadable.
const MAX_STEPS: usize = 1 << 18;

struct Recovery<'s> {
    reader: &'s Shape,
    writer: &'s Shape,
    /// The variants that the reader's released shape hides.
    hidden: HashSet<(&'s str, &'s str)>,
    /// The writer's version of each of the reader's structs and enums.
    counterparts: HashMap<Id, Id>,
    steps: usize,
}

/// Returns the writer's shape with corrected hidden variants. `pairs` are the reader's and the writer's nodes that
/// correspond outside those variants.
///
/// The result has the writer's nodes, an `Any` for unreadable parts, the reader's nodes, and the corrected contents.
pub(super) fn recovered(reader: &Shape, writer: &Shape, pairs: &[(Id, Id)]) -> Shape {
    let is_named = |(ours, theirs): &(Id, Id)| {
        matches!(
            (reader.node(*ours), writer.node(*theirs)),
            (Node::Struct(_), Node::Struct(_)) | (Node::Enum(_), Node::Enum(_))
        )
    };
    let mut recovery = Recovery {
        reader,
        writer,
        hidden: reader.released().hidden_variants().collect(),
        counterparts: pairs.iter().copied().filter(is_named).collect(),
        steps: 0,
    };
    let mut nodes = writer.nodes.clone();
    nodes.push(Node::Any);
    nodes.extend(
        reader
            .nodes
            .iter()
            .map(|node| node.renumbered(|part| recovery.adopted(part))),
    );
    let mut done = HashSet::new();
    for &(ours, theirs) in pairs {
        if let (Node::Enum(known), Node::Enum(sent)) = (reader.node(ours), writer.node(theirs))
            && done.insert(theirs)
        {
            let mut corrected = sent.clone();
            for (at, first) in writer.hidden_among(sent) {
                if let Some(content) = recovery.content(known, &sent[at], &sent[first].name) {
                    corrected[at].of = Some(nodes.len() as Id);
                    nodes.push(content);
                }
            }
            nodes[usize::from(theirs)] = Node::Enum(corrected);
        }
    }
    Shape::unchecked(nodes)
}

impl Recovery<'_> {
    /// Returns the index that one of the reader's nodes has in the result.
    fn adopted(&self, ours: Id) -> Id {
        let copy = self.writer.nodes.len() as Id + 1 + ours;
        self.counterparts.get(&ours).copied().unwrap_or(copy)
    }

    /// Returns the content of the hidden variant `sent`, for which the writer's shape has that of the variant `first`.
    fn content(&mut self, known: &[Variant], sent: &Variant, first: &str) -> Option<Node> {
        let (reader, writer) = (self.reader, self.writer);
        if self.steps > MAX_STEPS {
            return Some(Node::Any);
        }
        self.steps += known.len() / 16;
        let own = |name: &str| {
            Some(reader.node(known.iter().find(|variant| *variant.name == *name)?.of?))
        };
        let (ours, our_first) = (own(&sent.name)?, own(first));
        let is_hidden_here = [(&*sent.name, first), (first, &sent.name)]
            .iter()
            .any(|pair| self.hidden.contains(pair));
        let claimed = match writer.node(sent.of?) {
            Node::Array(len, _) if *len as usize > MAX_NODES => return None,
            Node::Array(len, of) => Node::Tuple(vec![*of; *len as usize]),
            other => other.clone(),
        };
        self.steps += claimed.weight();
        let mut positions = 0..;
        Some(claimed.renumbered(|theirs| {
            let at = positions.next().unwrap_or_default();
            let part = |node: &Node| match (node, &claimed) {
                (Node::Struct(record), Node::Struct(sent)) => {
                    Some(record.field(&sent.fields[at].name)?.of)
                }
                _ => node.arity().and_then(|_| node.elements().nth(at)),
            };
            let Some(ours) = part(ours) else {
                return theirs;
            };
            if our_first
                .and_then(part)
                .is_some_and(|first| self.is_alike(ours, (reader, first), Node::is_like))
            {
                theirs
            } else if is_hidden_here || self.is_alike(ours, (writer, theirs), is_encoded_alike) {
                self.adopted(ours)
            } else {
                // Either the writer's shape is wrong, or the reader has changed the part.
                writer.nodes.len() as Id
            }
        }))
    }

    fn is_alike(
        &mut self,
        ours: Id,
        (other, theirs): (&Shape, Id),
        is_like: fn(&Node, &Node) -> bool,
    ) -> bool {
        let (mut open, mut seen) = (vec![(ours, theirs)], HashSet::new());
        while let Some((ours, theirs)) = open.pop().filter(|_| self.steps <= MAX_STEPS) {
            let (ours, theirs) = (self.reader.node(ours), other.node(theirs));
            self.steps += ours.weight();
            if !is_like(ours, theirs) {
                return false;
            }
            open.extend(
                ours.parts()
                    .zip(theirs.parts())
                    .filter(|pair| seen.insert(*pair)),
            );
        }
        self.steps <= MAX_STEPS
    }
}

fn is_encoded_alike(ours: &Node, theirs: &Node) -> bool {
    match (ours, theirs) {
        (Node::Number(ours), Node::Number(theirs)) => ours.is_encoded_as(*theirs),
        _ => ours.is_like(theirs),
    }
}
