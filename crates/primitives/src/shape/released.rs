//! The two shapes of a type: the *released* one for its identity, and the *exact* one for its meaning (ADR 57).
//!
//! On the wire, the exact nodes follow the released ones. Then comes an enum with one variant, whose content is the
//! exact root. Its name is `exact` and the numbers of the fields that may have a default. The released nodes refer to none
//! of this, so earlier releases ignore it.

use {
    super::{Field, Id, MAX_NODES, Node, Shape, Variant},
    bytes::Bytes,
    std::{
        collections::{HashMap, HashSet},
        sync::Arc,
    },
};

const NOTE: &str = "exact";
/// Bounds the work for a peer's shape.
const MAX_PAIRED_PARTS: usize = 1 << 16;

fn fields_mut(nodes: &mut [Node]) -> impl Iterator<Item = &mut Field> {
    nodes.iter_mut().flat_map(|node| match node {
        Node::Struct(record) => &mut *record.fields,
        _ => &mut [],
    })
}

impl Shape {
    /// Returns the shape that releases up to 0.7 give this type.
    #[doc(hidden)]
    pub fn released(&self) -> &Self {
        self.notes.released.as_deref().unwrap_or(self)
    }

    pub(super) fn with_released(mut self, released: Self) -> Self {
        if released.nodes != self.nodes {
            self.notes.released = Some(Arc::new(released.unconfirmed()));
        }
        self
    }

    pub(super) const fn unconfirmed(mut self) -> Self {
        self.notes.is_unconfirmed = true;
        self
    }

    /// Returns the position of each variant whose content has the node of an earlier variant, and that of the earlier one.
    /// A released shape knows only the field names or the length of such a *hidden* variant.
    pub(super) fn hidden_among(&self, variants: &[Variant]) -> Vec<(usize, usize)> {
        let mut firsts = HashMap::new();
        let hidden = variants.iter().enumerate().filter_map(|(at, variant)| {
            let content = variant.of.filter(|of| self.node(*of).arity().is_some())?;
            let first = *firsts.entry(content).or_insert(at);
            (first != at).then_some((at, first))
        });
        hidden.collect()
    }

    /// Returns the names of all hidden variants, each with that of the earlier variant.
    pub(super) fn hidden_variants(&self) -> impl Iterator<Item = (&str, &str)> {
        self.nodes.iter().flat_map(|node| {
            let variants = match node {
                Node::Enum(variants) => &**variants,
                _ => &[],
            };
            let hidden = self.hidden_among(variants).into_iter();
            hidden.map(|(at, first)| (&*variants[at].name, &*variants[first].name))
        })
    }

    /// Returns whether two variants have the same node as their content.
    #[doc(hidden)]
    pub fn has_hidden_variants(&self) -> bool {
        self.hidden_variants().next().is_some()
    }

    /// Returns a variant whose content an earlier release may have described wrongly.
    #[doc(hidden)]
    pub fn doubtful_variant(&self) -> Option<&str> {
        let mut hidden = self.notes.is_unconfirmed.then(|| self.hidden_variants())?;
        Some(hidden.next()?.0)
    }

    /// Returns whether this is an exact shape of a type that an earlier release would describe as `other`.
    #[doc(hidden)]
    pub fn confirms(&self, other: &Self) -> bool {
        other.notes.is_unconfirmed
            && !self.notes.is_unconfirmed
            && self.released().is_laid_out_as(other)
    }

    /// Returns the nodes on which both shapes agree, with [`Node::Any`] elsewhere. Every release reads a compact value
    /// correctly if it keeps to those.
    pub(crate) fn agreed_nodes(&self) -> &[Node] {
        self.notes.agreed.get_or_init(|| {
            if self.notes.released.is_some() {
                return self.paired().into_iter().map(|(_, node)| node).collect();
            }
            let mut nodes = self.nodes.clone();
            for node in nodes.iter_mut().filter(|_| self.notes.is_unconfirmed) {
                if let Node::Enum(variants) = node {
                    for (at, _) in self.hidden_among(variants) {
                        variants[at].of = Some(self.nodes.len() as Id);
                    }
                }
            }
            nodes.push(Node::Any);
            nodes.into()
        })
    }

    /// Walks both shapes at once. Returns the agreed nodes, each with the released node that it stands for.
    fn paired(&self) -> Vec<(Id, Node)> {
        let (mut pairs, mut ids) = (vec![(0, 0)], HashMap::from([((0, 0), 0)]));
        let (mut nodes, mut parts) = (Vec::new(), 0);
        while let Some(&(exact, id)) = pairs.get(nodes.len()) {
            let (exact, released) = (self.node(exact), self.released().node(id));
            parts += exact.weight();
            if parts > MAX_PAIRED_PARTS || pairs.len() > MAX_NODES {
                nodes.resize(pairs.len(), (id, Node::Any));
            } else if exact.is_like(released) {
                let mut theirs = released.parts();
                let node = exact.renumbered(|ours| {
                    let pair = (ours, theirs.next().unwrap_or_default());
                    *ids.entry(pair).or_insert_with(|| {
                        pairs.push(pair);
                        (pairs.len() - 1) as Id
                    })
                });
                nodes.push((id, node));
            } else {
                nodes.push((id, Node::Any));
            }
        }
        nodes
    }

    /// Returns the released nodes, without their claims that fields are required which may not be.
    fn relaxed_nodes(&self) -> Vec<Node> {
        let mut nodes = self.released().nodes.clone();
        for (id, exact) in self.paired() {
            if let (Node::Struct(released), Node::Struct(exact)) =
                (&mut nodes[usize::from(id)], exact)
            {
                for (released, exact) in released.fields.iter_mut().zip(exact.fields) {
                    released.is_required &= exact.is_required && !exact.may_have_default;
                }
            }
        }
        nodes
    }

    /// Returns both shapes as one list of nodes, unless the released one leaves no doubt.
    pub(super) fn with_exact_appended(&self) -> Option<Self> {
        let is_evident = self.notes.released.is_none() && !self.has_hidden_variants();
        if is_evident || self.notes.is_unconfirmed {
            return None;
        }
        let (released, mut nodes) = (self.released(), self.relaxed_nodes());
        let root = nodes.len() as Id;
        nodes.extend(
            self.nodes
                .iter()
                .map(|node| node.renumbered(|part| root + part)),
        );
        let uncertain = self
            .fields()
            .enumerate()
            .filter(|(_, field)| field.may_have_default);
        let name = uncertain.fold(NOTE.to_owned(), |name, (at, _)| format!("{name} {at}"));
        // A shape with an `Any` makes the tools of earlier releases write names, so their values cannot be misread.
        nodes.extend([Node::Any, Node::Enum(vec![Variant::new(name, Some(root))])]);
        let offset = released.uses().count() - 1;
        let exact_uses = self.uuid_uses().map(|at| offset + at);
        let uses: HashSet<_> = released.uuid_uses().chain(exact_uses).collect();
        Some(Self::unchecked(nodes).marking(|at, _| uses.contains(&at)))
    }

    /// Like [`Shape::to_wire`], with the exact nodes if they are needed and fit. Fingerprints hash the result, but no id may.
    #[doc(hidden)]
    pub fn to_exact_wire(&self) -> Bytes {
        let both = self
            .with_exact_appended()
            .and_then(|both| Self::from_nodes(both.nodes).ok());
        both.as_ref().unwrap_or(self).to_wire()
    }

    /// Reverses [`Shape::with_exact_appended`].
    pub(super) fn read_exact(self) -> Self {
        self.split().unwrap_or_else(|| self.unconfirmed())
    }

    fn split(&self) -> Option<Self> {
        let [both @ .., Node::Any, Node::Enum(note)] = &*self.nodes else {
            return None;
        };
        let (words, root) = (note.first()?.name.strip_prefix(NOTE)?, note[0].of?);
        let (released, exact) = both.split_at_checked(root.into())?;
        let exact = exact
            .iter()
            .map(|node| node.renumbered(|part| part.wrapping_sub(root)));
        let (released, mut exact) = (
            Self::unchecked(released.to_vec()),
            Self::unchecked(exact.collect()),
        );
        if !released.is_whole() || !exact.is_whole() {
            return None;
        }
        let uncertain: HashSet<usize> = words.split(' ').flat_map(str::parse).collect();
        for (at, field) in fields_mut(&mut exact.nodes).enumerate() {
            field.may_have_default = uncertain.contains(&at);
        }
        exact.notes.has_uuid_keys = self.has_uuid_keys();
        let (uses, offset): (HashSet<_>, _) =
            (self.uuid_uses().collect(), released.uses().count() - 1);
        let exact = exact.marking(|at, _| uses.contains(&(offset + at)));
        Some(exact.with_released(released.marking(|at, _| uses.contains(&at))))
    }
}
