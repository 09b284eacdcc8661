//! [`check`]s that a build's type only extends the shape of the active version.
//!
//! A type can read more shapes than that, as one that has lost a field or wrapped it in an `Option`.
//! But its values then have other fingerprints, and the previous build cannot read its snapshots.

use {
    mosaik_primitives::shape::{Id, Node, Number, Shape},
    std::collections::BTreeSet,
};

/// Fails if `own` differs from `active` in more than its variants, new fields and integers' widths.
pub(crate) fn check(own: &Shape, active: &Shape) -> Result<(), String> {
    let is_integer = |number: &Number| !matches!(number, Number::F32 | Number::F64);
    // Each pair of nodes has the name of the nearest field or variant. Types can be recursive.
    let (mut pairs, mut seen) = (vec![(0, 0, "")], BTreeSet::<(Id, Id)>::new());
    while let Some((new, old, name)) = pairs.pop() {
        if !seen.insert((new, old)) {
            continue;
        }
        let changed = |name: &str| match name {
            "" => Err("the type is of another kind".to_owned()),
            _ => Err(format!("the type of {name:?} is of another kind")),
        };
        match (
            &own.nodes()[usize::from(new)],
            &active.nodes()[usize::from(old)],
        ) {
            // Only the values tell.
            (Node::Any, _) | (_, Node::Any) => {}
            (Node::Number(new), Node::Number(old)) if is_integer(new) && is_integer(old) => {}
            (Node::Struct(new), Node::Struct(old)) => {
                for old in &old.fields {
                    let new = new.fields.iter().find(|new| new.name == old.name);
                    let new = new.ok_or_else(|| format!("the field {:?} is missing", old.name))?;
                    pairs.push((new.of, old.of, &old.name));
                }
            }
            (Node::Enum(new), Node::Enum(old)) => {
                for old in old {
                    let new = new.iter().find(|new| new.name == old.name);
                    match (new.map(|new| new.of), old.of) {
                        (Some(Some(new)), Some(of)) => pairs.push((new, of, &old.name)),
                        (None, _) | (Some(None), None) => {}
                        _ => return changed(&old.name),
                    }
                }
            }
            (new, old) if new.is_like(old) => {
                pairs.extend(
                    new.parts()
                        .zip(old.parts())
                        .map(|(new, old)| (new, old, name)),
                );
            }
            _ => return changed(name),
        }
    }
    Ok(())
}
