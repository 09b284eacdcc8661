//! Keeps the fields that a type does not know when a program changes a value of another version.
//!
//! This is a three-way merge of *stored* (the value as it was written), *base* (what the program's
//! type made of it) and *new* (what the program changed that into). What is in stored but not in
//! base is unknown to the program, and is added to new. The result is encoded with names, so every
//! version of the type can decode it.
//!
//! Only values are visible here, not what the program did to them. An unknown field therefore stays
//! at its place: the same field, tuple position, map key or variant. An element of a list has no
//! such place, and is recognized only if it is unchanged. If a part with unknown fields may have
//! moved, the merge fails instead of guessing.

#[cfg(test)]
mod tests;

use {
    super::{
        MARKER,
        tree::{Kind, Leaf, Order, Tree},
    },
    crate::{
        datum::Datum,
        shape::{Field, Id, Node, Shape},
    },
    bytes::Bytes,
    core::fmt::Display,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

/// Why the unknown fields of a stored value cannot be kept in the value that replaces it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WouldErase(String);

impl WouldErase {
    fn new(why: impl Display) -> Self {
        Self(why.to_string())
    }

    fn moved() -> Self {
        Self::new("the write moves or rebuilds a part that has them, such as an element of a list")
    }
}

type Result<T> = core::result::Result<T, WouldErase>;

/// An encoded value that another version of a type may have written.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a> {
    /// The encoded value.
    pub bytes: &'a [u8],
    /// The shape of the type that encoded it.
    pub writer: &'a Shape,
}

impl Stored<'_> {
    /// Returns `false` if decoding the value as `D` certainly skips nothing. Does not decode it.
    pub fn may_have_unknown<D: Datum>(&self) -> bool {
        D::shape().is_some_and(|ours| {
            let is_ours = ours.is_laid_out_as(self.writer) || ours.confirms(self.writer);
            self.bytes.starts_with(&MARKER) || !is_ours && !ours.covers(self.writer)
        })
    }

    /// Adds the fields that `D` does not know to `new`. Returns `None` if there is nothing to add.
    ///
    /// `base` is this value, decoded as `D` and encoded again. `new` is the encoded `D` that
    /// replaces it. `versions` are the shapes of the other types that will decode the result.
    pub fn keep_unknown<D: Datum>(
        &self,
        base: &[u8],
        new: &[u8],
        versions: &[Arc<Shape>],
    ) -> Result<Option<Bytes>> {
        let Some(ours) = D::shape().filter(|_| self.bytes != base) else {
            return Ok(None);
        };
        let corrected = ours.corrected(self.writer);
        let writer = corrected.as_ref().unwrap_or(self.writer);
        let parse = |shape, bytes| Tree::parse(shape, bytes).map_err(WouldErase::new);
        let (mut stored, base) = (parse(writer, self.bytes)?, parse(&ours, base)?);
        resolve_aliases(&mut stored, &ours, 0);
        if !stored.exceeds(&base) {
            return Ok(None);
        }
        let new_tree = parse(&ours, new)?;
        let fields = versions.iter().flat_map(|shape| shape.fields());
        let renamed: Vec<_> = fields.filter(|field| !field.aliases.is_empty()).collect();
        let wanted = as_read::<D>(&ours, new);
        for aliases in [Aliases::Declared, Aliases::Guessed] {
            let mut merge = Merge {
                ours: &ours,
                renamed: &renamed,
                aliases,
                moves: Moves::default(),
            };
            let merged = merge.value(&stored, &base, &new_tree, Some(0))?;
            if merge.moves.is_possible() {
                return Err(WouldErase::moved());
            }
            if merged == new_tree {
                return Ok(None);
            }
            // The program must read back what it wrote, whatever its `Deserialize` does.
            let merged = merged.encode().map_err(WouldErase::new)?;
            if wanted.is_some() && as_read::<D>(&ours, &merged) == wanted {
                return Ok(Some(merged.freeze()));
            }
        }
        Err(WouldErase::new(
            "with them, this program would read another value than it wrote",
        ))
    }
}

/// Returns a digest of the `D` that `bytes` decode to.
fn as_read<D: Datum>(ours: &Shape, bytes: &[u8]) -> Option<u64> {
    let again = D::decode(bytes).ok()?.encode().ok()?;
    Some(Tree::parse(ours, &again).ok()?.digest(Order::Ignored))
}

/// How to tell a field that the program knows by another name from an unknown one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Aliases {
    /// By the aliases in the program's shape, see [`resolve_aliases`].
    Declared,
    /// Also by equal content, because a shape does not list the aliases in self-describing parts.
    Guessed,
}

/// Renames the fields that our type knows by an alias. `id` is the type of `tree` in `ours`.
fn resolve_aliases<'a>(tree: &mut Tree<'a>, ours: &'a Shape, id: Id) {
    match (tree, ours.node(id)) {
        (Tree::Some(value), Node::Option(id)) => resolve_aliases(value, ours, *id),
        (Tree::Variant(name, Some(value)), node) => {
            if let Some(id) = node.content(name) {
                resolve_aliases(value, ours, id);
            }
        }
        (Tree::Seq(elements), node) => {
            for (at, value) in elements.iter_mut().enumerate() {
                if let Some(id) = node.element(at) {
                    resolve_aliases(value, ours, id);
                }
            }
        }
        (Tree::Record(_, entries), Node::Map(_, id)) => {
            for (_, value) in entries {
                resolve_aliases(value, ours, *id);
            }
        }
        (Tree::Record(_, entries), node) => {
            for (key, value) in entries {
                if let Some(field) = key.text().and_then(|name| node.field(name)) {
                    *key = Tree::Leaf(Leaf::Text(&field.name));
                    resolve_aliases(value, ours, field.of);
                }
            }
        }
        _ => {}
    }
}

/// Evidence that a part with unknown fields has moved to another place.
#[derive(Default)]
struct Moves<'a> {
    /// The field names in removed parts that had unknown fields, and those in added parts.
    removed: BTreeSet<&'a str>,
    added: BTreeSet<&'a str>,
    /// The digests of records with unknown fields that are no longer at their place, and those of
    /// records that are new at theirs.
    left: BTreeSet<u64>,
    arrived: BTreeSet<u64>,
}

impl<'a> Moves<'a> {
    fn remove(&mut self, stored: &Tree<'a>, base: &Tree<'a>) {
        if stored.exceeds(base) {
            Self::note(base, &mut self.removed, &mut self.left);
        }
    }

    fn add(&mut self, new: &Tree<'a>) -> Tree<'a> {
        Self::note(new, &mut self.added, &mut self.arrived);
        new.clone()
    }

    fn note(tree: &Tree<'a>, names: &mut BTreeSet<&'a str>, digests: &mut BTreeSet<u64>) {
        tree.walk(&mut |part| {
            if let Tree::Record(_, entries) = part {
                names.extend(entries.iter().filter_map(|(key, _)| key.text()));
                digests.insert(part.digest(Order::Matters));
            }
        });
    }

    fn is_possible(&self) -> bool {
        !self.removed.is_disjoint(&self.added) || !self.left.is_disjoint(&self.arrived)
    }
}

type Entries<'a> = [(Tree<'a>, Tree<'a>)];
type ByKey<'t, 'a> = BTreeMap<&'t Tree<'a>, &'t Tree<'a>>;

fn by_key<'t, 'a>(entries: &'t Entries<'a>) -> ByKey<'t, 'a> {
    entries.iter().map(|(key, value)| (key, value)).collect()
}

struct Merge<'m, 'a> {
    ours: &'m Shape,
    /// The fields that have more than one name in any version of the type.
    renamed: &'m [&'m Field],
    aliases: Aliases,
    moves: Moves<'a>,
}

impl<'a> Merge<'_, 'a> {
    /// Merges one part. `id` is its type in our shape, or `None` within a self-describing part.
    fn value(
        &mut self,
        stored: &Tree<'a>,
        base: &Tree<'a>,
        new: &Tree<'a>,
        id: Option<Id>,
    ) -> Result<Tree<'a>> {
        // Our type may have mapped the stored leaf to a catch-all, as with `#[serde(other)]`.
        if base == new && matches!(new, Tree::Leaf(_)) {
            return Ok(stored.clone());
        }
        let has_unknown = stored.exceeds(base);
        if base == new && !has_unknown {
            return Ok(new.clone());
        }
        // Parts without unknown fields are merged too, because other parts may have moved there.
        let stored = if has_unknown { stored } else { base };
        let ours = self.ours;
        let node = id.map(|id| ours.node(id));
        let merged = match (stored, base, new) {
            (_, Tree::Some(base), Tree::Some(new)) => {
                let stored = match stored {
                    Tree::Some(stored) => stored,
                    required => required,
                };
                let id = match node {
                    Some(Node::Option(id)) => Some(*id),
                    _ => None,
                };
                Tree::Some(Box::new(self.value(stored, base, new, id)?))
            }
            (Tree::Some(stored), Tree::Record(..) | Tree::Seq(_) | Tree::Variant(..), _) => {
                self.value(stored, base, new, id)?
            }
            (
                Tree::Variant(_, Some(stored)),
                Tree::Variant(was, Some(base)),
                Tree::Variant(name, Some(new)),
            ) if was == name => {
                let id = node.and_then(|node| node.content(name));
                let merged = self.value(stored, base, new, id)?;
                Tree::Variant(name, Some(Box::new(merged)))
            }
            (Tree::Record(_, kept), Tree::Record(_, before), Tree::Record(kind, after))
                if !is_other_variant(node, kept, base, new) =>
            {
                if base != new {
                    self.moves.arrived.insert(new.digest(Order::Matters));
                    if has_unknown {
                        self.moves.left.insert(base.digest(Order::Matters));
                    }
                }
                Tree::Record(*kind, self.record(kept, before, after, node)?)
            }
            (Tree::Seq(stored), Tree::Seq(base), Tree::Seq(new))
                if stored.len() == base.len()
                    && (is_tuple(node)
                        || stored.iter().zip(base).all(|(one, read)| agree(one, read))) =>
            {
                Tree::Seq(self.elements(stored, base, new, node, has_unknown)?)
            }
            _ if base == new => stored.clone(),
            // Decoding has rearranged the part, so its unknown fields cannot be located.
            (_, Tree::Seq(_), Tree::Seq(_)) => return Err(WouldErase::moved()),
            _ => {
                self.moves.remove(stored, base);
                self.moves.add(new)
            }
        };
        Ok(merged)
    }

    fn record(
        &mut self,
        stored: &Entries<'a>,
        base: &Entries<'a>,
        new: &Entries<'a>,
        node: Option<&Node>,
    ) -> Result<Vec<(Tree<'a>, Tree<'a>)>> {
        let (mut kept, before, after) = (by_key(stored), by_key(base), by_key(new));
        let mut unknown = Vec::new();
        for (key, value) in stored.iter().filter(|(key, _)| !before.contains_key(key)) {
            let name = key.text().ok_or_else(|| {
                WouldErase::new("they are in the key of a map, where they cannot be kept")
            })?;
            let is_same =
                |(key, read): &&(Tree<'a>, Tree<'a>)| !kept.contains_key(key) && agree(value, read);
            if self.aliases == Aliases::Guessed
                && let Some((ours, _)) = base.iter().find(is_same)
            {
                kept.insert(ours, value);
            } else if !after.contains_key(key) {
                unknown.push((name, value));
            }
        }
        let mut merged = Vec::with_capacity(new.len() + unknown.len());
        for (key, new) in new {
            let id = match node {
                Some(Node::Struct(record)) => {
                    key.text().and_then(|name| Some(record.field(name)?.of))
                }
                Some(Node::Map(_, id)) => Some(*id),
                _ => None,
            };
            let value = match before.get(key) {
                Some(base) => self.value(kept.get(key).unwrap_or(base), base, new, id)?,
                None => self.moves.add(new),
            };
            merged.push((key.clone(), value));
        }
        for (key, base) in base.iter().filter(|(key, _)| !after.contains_key(key)) {
            self.moves.remove(kept.get(key).unwrap_or(&base), base);
        }
        for (name, value) in unknown {
            // A version that knows both names for one field would reject the value.
            let is_ours = |alias: &str| {
                let alias = Tree::Leaf(Leaf::Text(alias));
                new.iter().any(|(key, _)| *key == alias)
                    && stored.iter().all(|(key, _)| *key != alias)
            };
            let is_renamed = |field: &&Field| {
                field.is_called(name)
                    && (is_ours(&field.name) || field.aliases.iter().any(|alias| is_ours(alias)))
            };
            if self.renamed.iter().any(is_renamed) {
                return Err(WouldErase::new(format_args!(
                    "another version has renamed a field to {name:?}"
                )));
            }
            merged.push((Tree::Leaf(Leaf::Text(name)), value.clone()));
        }
        Ok(merged)
    }

    /// Merges the elements of a sequence. `stored` and `base` correspond by position.
    fn elements(
        &mut self,
        stored: &[Tree<'a>],
        base: &[Tree<'a>],
        new: &[Tree<'a>],
        node: Option<&Node>,
        has_unknown: bool,
    ) -> Result<Vec<Tree<'a>>> {
        let id = |at| node?.element(at);
        if is_tuple(node) && base.len() == new.len() {
            let each = |at: usize| self.value(&stored[at], &base[at], &new[at], id(at));
            return (0..new.len()).map(each).collect();
        }
        // The positions of the elements that look alike to our type, and how many of them are kept.
        let mut alike = BTreeMap::<u64, (Vec<usize>, usize)>::new();
        for (at, element) in base.iter().enumerate() {
            let digest = element.digest(Order::Matters);
            alike.entry(digest).or_default().0.push(at);
        }
        let (mut merged, mut has_copy) = (Vec::with_capacity(new.len()), false);
        for element in new {
            let group = alike.get_mut(&element.digest(Order::Matters));
            merged.push(match group {
                Some((positions, kept)) if *kept < positions.len() => {
                    let at = positions[*kept];
                    *kept += 1;
                    self.value(&stored[at], &base[at], element, id(at))?
                }
                group => {
                    has_copy |= group.is_some();
                    self.moves.add(element)
                }
            });
        }
        for (positions, kept) in alike.values().filter(|(all, kept)| *kept < all.len()) {
            // It is unknown which of two look-alikes was removed, or which one is the edited one.
            let differ = positions
                .iter()
                .any(|at| stored[*at] != stored[positions[0]]);
            if has_unknown && (has_copy || *kept > 0 && differ) {
                return Err(WouldErase::moved());
            }
            for at in &positions[*kept..] {
                self.moves.remove(&stored[*at], &base[*at]);
            }
        }
        Ok(merged)
    }
}

/// Returns whether the elements of a sequence have fixed positions.
const fn is_tuple(node: Option<&Node>) -> bool {
    matches!(node, Some(Node::Tuple(_) | Node::Array(..)))
}

/// Returns whether two records may be different variants of an untagged or internally tagged enum.
/// The unknown fields of one variant may mean something else in another.
fn is_other_variant(
    node: Option<&Node>,
    stored: &Entries<'_>,
    base: &Tree<'_>,
    new: &Tree<'_>,
) -> bool {
    let (Tree::Record(kind, before), Tree::Record(_, after)) = (base, new) else {
        return false;
    };
    if matches!(node, Some(Node::Struct(_))) {
        return false;
    }
    let (before, after) = (by_key(before), by_key(after));
    let has_fields =
        *kind == Kind::Struct || stored.iter().any(|(key, _)| !before.contains_key(key));
    has_fields && (base.tag() != new.tag() || before.keys().ne(after.keys()))
}

/// Returns whether `read` can be what decoding made of `stored`: all parts that both have are equal.
fn agree(stored: &Tree<'_>, read: &Tree<'_>) -> bool {
    match (stored, read) {
        (Tree::Some(stored), Tree::Some(read)) => agree(stored, read),
        (Tree::Some(stored), _) => agree(stored, read),
        (_, Tree::Some(read)) => agree(stored, read),
        (Tree::Variant(one, Some(stored)), Tree::Variant(other, Some(read))) => {
            one == other && agree(stored, read)
        }
        (Tree::Record(_, stored), Tree::Record(_, read)) => {
            let read = by_key(read);
            let mut shared = stored
                .iter()
                .filter_map(|(key, value)| Some((value, read.get(key)?)));
            shared.all(|(stored, read)| agree(stored, read))
        }
        (Tree::Seq(stored), Tree::Seq(read)) => {
            stored.len() == read.len() && stored.iter().zip(read).all(|(a, b)| agree(a, b))
        }
        (Tree::Leaf(Leaf::Bytes(bytes)), Tree::Seq(numbers))
        | (Tree::Seq(numbers), Tree::Leaf(Leaf::Bytes(bytes))) => {
            let number = |byte: &u8| Tree::Leaf(Leaf::Unsigned((*byte).into()));
            bytes.iter().map(number).eq(numbers.iter().cloned())
        }
        (Tree::Leaf(Leaf::Bytes(bytes)), Tree::Octets(octets))
        | (Tree::Octets(octets), Tree::Leaf(Leaf::Bytes(bytes))) => **bytes == **octets,
        _ => stored == read,
    }
}
