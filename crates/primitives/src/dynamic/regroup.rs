//! Converts a value between two forms of a type that differ in the nesting of unions. See `shape::nested`.

use {
    super::{Value, ValueError},
    crate::shape::{Id, Node, Shape},
};

/// Ends the expansion of a union that contains itself.
const MAX_NESTING: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step<'s> {
    None,
    Some,
    Variant(&'s str),
}

/// One alternative of a union, at any level.
struct Leaf<'s> {
    path: Vec<Step<'s>>,
    content: Option<Id>,
}

impl<'s> Leaf<'s> {
    fn all(shape: &'s Shape, id: Id, path: &[Step<'s>]) -> Vec<Self> {
        let below = |step| [path, &[step]].concat();
        let leaf = |path, content| vec![Self { path, content }];
        let is_union = path.len() < MAX_NESTING
            && matches!(
                path.last(),
                None | Some(Step::Some | Step::Variant("Union" | "UnionType"))
            );
        match shape.node(id) {
            Node::Option(of) if is_union => {
                let mut all = leaf(below(Step::None), None);
                all.extend(Self::all(shape, *of, &below(Step::Some)));
                all
            }
            Node::Enum(variants) if is_union => {
                let all =
                    variants
                        .iter()
                        .flat_map(|it| match (it.of, below(Step::Variant(&it.name))) {
                            (Some(of), path) => Self::all(shape, of, &path),
                            (None, path) => leaf(path, None),
                        });
                all.collect()
            }
            _ => leaf(path.to_vec(), Some(id)),
        }
    }

    fn name(&self) -> Step<'s> {
        self.path.last().copied().unwrap_or(Step::Some)
    }

    /// Returns the content of `value` if it is this alternative.
    fn open<'v>(&self, value: &'v Value) -> Option<&'v Value> {
        self.path
            .iter()
            .try_fold(value, |value, step| match (step, value) {
                (Step::None, Value::None) => Some(value),
                (Step::Some, Value::Some(inner)) => Some(&**inner),
                (Step::Variant(ours), Value::Variant(name, inner)) if ours == name => {
                    Some(inner.as_deref().unwrap_or(value))
                }
                _ => None,
            })
    }

    fn wrap(&self, content: Option<Value>) -> Option<Value> {
        let mut value = content;
        for step in self.path.iter().rev() {
            value = Some(match *step {
                Step::None => Value::None,
                Step::Some => Value::Some(Box::new(value?)),
                Step::Variant(name) => Value::Variant(name.to_owned(), value.map(Box::new)),
            });
        }
        value
    }

    /// Returns the leaf of `theirs` for the same alternative as this one of `ours`.
    fn counterpart<'l>(&self, ours: &'l [Self], theirs: &'l [Self]) -> Option<&'l Self> {
        // Of a member that occurs twice, release 0.6 writes the outer one.
        let depth = |leaf: &&Self| leaf.path.len();
        let members = |all: &'l [Self]| all.iter().filter(|it| it.name() != Step::None);
        if self.name() != Step::None && members(ours).count() == 1 {
            return members(theirs).min_by_key(depth);
        }
        let has = |all: &[Self], leaf: &Self| all.iter().any(|it| it.name() == leaf.name());
        // The only member of an optional has no name. All forms keep the members in order.
        let is_named = has(theirs, self);
        let alike = |all: &'l [Self], others: &[Self]| {
            let is_alike = |it: &&Self| {
                if is_named {
                    it.name() == self.name()
                } else {
                    !has(others, it)
                }
            };
            all.iter().filter(is_alike).collect::<Vec<_>>()
        };
        let (ours, theirs) = (alike(ours, theirs), alike(theirs, ours));
        if ours.len() == theirs.len() {
            return Some(theirs[ours.iter().position(|it| it.path == self.path)?]);
        }
        theirs.into_iter().min_by_key(depth).filter(|_| is_named)
    }
}

/// Converts a value that has been fitted to `from`.
pub(super) fn regroup(from: &Shape, to: &Shape, value: &Value) -> Result<Value, ValueError> {
    Forms { from, to }
        .union(0, 0, value)
        .ok_or_else(|| ValueError::new("the value has no equivalent in the union's other form"))
}

struct Forms<'s> {
    from: &'s Shape,
    to: &'s Shape,
}

impl Forms<'_> {
    fn union(&self, from: Id, to: Id, value: &Value) -> Option<Value> {
        let (ours, theirs) = (Leaf::all(self.from, from, &[]), Leaf::all(self.to, to, &[]));
        let (leaf, content) = ours.iter().find_map(|it| Some((it, it.open(value)?)))?;
        let target = leaf
            .counterpart(&ours, &theirs)
            .or_else(|| self.repeated(leaf, &theirs))?;
        target.wrap(match (leaf.content, target.content) {
            (Some(from), Some(to)) if leaf.path.is_empty() => Some(self.parts(from, to, content)?),
            (Some(from), Some(to)) => Some(self.union(from, to, content)?),
            // A class without fields is a variant without content, or on its own an empty struct.
            (None, Some(_)) => Some(Value::Struct(Vec::new())),
            (_, None) => None,
        })
    }

    /// Finds a member that a nested form has twice, once without its name, as in `Annotated[int | None, ...] | int`.
    fn repeated<'l, 's>(&self, leaf: &Leaf<'_>, theirs: &'l [Leaf<'s>]) -> Option<&'l Leaf<'s>> {
        let text =
            |shape: &Shape, leaf: &Leaf<'_>| leaf.content.map(|id| shape.part(id).to_string());
        let mut members: Vec<_> = theirs.iter().filter(|it| it.name() != Step::None).collect();
        if members.len() > 1 {
            members.retain(|it| text(self.to, it) == text(self.from, leaf));
        }
        members.pop().filter(|_| members.is_empty())
    }

    fn parts(&self, from: Id, to: Id, value: &Value) -> Option<Value> {
        Some(match (self.from.node(from), self.to.node(to), value) {
            (Node::Any, ..) => value.clone(),
            (from, to, Value::Seq(all)) => {
                let all = from.elements().zip(to.elements()).zip(all);
                Value::Seq(
                    all.map(|((from, to), it)| self.union(from, to, it))
                        .collect::<Option<_>>()?,
                )
            }
            (Node::Map(from_key, from), Node::Map(to_key, to), Value::Map(all)) => {
                let all = all.iter().map(|(key, it)| {
                    self.union(*from_key, *to_key, key)
                        .zip(self.union(*from, *to, it))
                });
                Value::Map(all.collect::<Option<_>>()?)
            }
            (Node::Struct(from), Node::Struct(to), Value::Struct(all)) => {
                let all = all.iter().map(|(name, it)| {
                    Some((
                        name.clone(),
                        self.union(from.field(name)?.of, to.field(name)?.of, it)?,
                    ))
                });
                Value::Struct(all.collect::<Option<_>>()?)
            }
            _ => value.clone(),
        })
    }
}
