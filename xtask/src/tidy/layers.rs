//! Checks that each folder of the library's crates imports only from lower layers, so that it can be
//! understood without the layers above it.
//!
//! A file beside a folder of the same name is part of that folder. Tests may use anything, and so may
//! the other files at the top of a crate, which hold its main types.

use {
    super::{Violation, lexer},
    crate::library::Crate,
    std::collections::BTreeMap,
};

/// A path in the code.
struct Reference {
    line: usize,
    /// The segments of the referenced path, relative to the crate root.
    path: Vec<String>,
}

/// A word or a punctuation character, with its line.
pub(super) type Token<'a> = (&'a str, usize);

/// Checks the library's files among `files`, which are pairs of name and content.
pub(super) fn check(files: &[(String, String)]) -> Vec<Violation> {
    let exported = exported_from_roots(files);
    let mut violations = Vec::new();
    for (name, text) in files {
        let Some((part, module)) = module_of(name) else {
            continue;
        };
        let layer = |folder: &str| part.layers.iter().position(|layer| layer.contains(&folder));
        let from = module[0].as_str();
        let Some(own_layer) = layer(from) else {
            if module.len() > 1 || name.ends_with("/mod.rs") {
                let what = format!("`{from}` is not listed in xtask/src/library.rs");
                violations.push(Violation::new(name, what));
            }
            continue;
        };
        for Reference { line, path } in references(&module, text) {
            let Some(first) = path.first() else { continue };
            let to = exported.get(&(part.folder, first.clone())).unwrap_or(first);
            if to != from && layer(to).is_some_and(|layer| layer >= own_layer) {
                let path = path.join("::");
                let what = format!("`crate::{path}`: `{to}` is not in a layer below `{from}`");
                violations.push(Violation::new(format!("{name}:{line}"), what));
            }
        }
    }
    violations
}

/// Returns, for each crate and each name that its root imports, the module that the name comes from.
fn exported_from_roots(files: &[(String, String)]) -> BTreeMap<(&'static str, String), String> {
    let mut exported = BTreeMap::new();
    for (name, text) in files {
        let Some((part, "lib.rs")) = Crate::of_file(name) else {
            continue;
        };
        let code = lexer::split(text).code;
        let tokens = tokens(&code);
        for start in (0..tokens.len()).filter(|&at| tokens[at].0 == "use") {
            expand(&tokens[start + 1..], Vec::new(), &mut |_, path| {
                if let [module, .., item] = &path[..] {
                    exported.insert((part.folder, item.clone()), module.clone());
                }
            });
        }
    }
    exported
}

/// Returns a file's crate and module path, or `None` for tests and for files outside the library.
fn module_of(name: &str) -> Option<(&'static Crate, Vec<String>)> {
    let (part, file) = Crate::of_file(name)?;
    let segments = file.strip_suffix(".rs")?.split('/');
    let module: Vec<_> = segments.filter(|segment| *segment != "mod").collect();
    let is_test = module
        .iter()
        .any(|segment| matches!(*segment, "tests" | "simulation") || segment.ends_with("_tests"));
    (!is_test).then(|| (part, module.into_iter().map(str::to_owned).collect()))
}

pub(super) fn tokens(code: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    for (mut rest, line) in code.lines().map(str::trim).zip(1..) {
        while let Some(first) = rest.chars().next() {
            let word = rest.find(|c| !lexer::is_word(c)).unwrap_or(rest.len());
            let (token, after) = rest.split_at(word.max(first.len_utf8()));
            tokens.push((token, line));
            rest = after.trim_start();
        }
    }
    tokens
}

/// Finds the paths that a source file refers to, except those in an inline `mod tests`.
fn references(module: &[String], text: &str) -> Vec<Reference> {
    let code = lexer::split(text).code;
    let tokens = tokens(&code);
    let mut rest = tokens.as_slice();
    let mut found = Vec::new();
    // One entry per open brace: the name of the inline module that it opens, if any.
    let mut scopes = Vec::new();
    loop {
        match rest {
            [] => return found,
            [("mod", _), (name, _), ("{", _), after @ ..] => {
                scopes.push(Some(*name));
                rest = after;
                continue;
            }
            [("crate" | "super", _), (":", _), ..] if !scopes.contains(&Some("tests")) => {
                let mut base = module.to_vec();
                base.extend(scopes.iter().flatten().map(ToString::to_string));
                rest = expand(rest, base, &mut |line, path| {
                    found.push(Reference { line, path });
                });
                continue;
            }
            [("{", _), ..] => scopes.push(None),
            [("}", _), ..] => {
                scopes.pop();
            }
            _ => {}
        }
        rest = &rest[1..];
    }
}

/// Expands the path or `use` tree that starts `tokens` into full paths. Returns the unread tokens.
fn expand<'t>(
    tokens: &'t [Token<'t>],
    mut path: Vec<String>,
    leaf: &mut impl FnMut(usize, Vec<String>),
) -> &'t [Token<'t>] {
    let Some((&(token, line), mut rest)) = tokens.split_first() else {
        return tokens;
    };
    match token {
        "{" => loop {
            rest = match rest {
                [] => return rest,
                [("}", _), after @ ..] => return after,
                [(",", _), after @ ..] | [("as", _), _, after @ ..] => after,
                _ => expand(rest, path.clone(), leaf),
            };
        },
        "crate" => path.clear(),
        "super" => {
            path.pop();
        }
        "self" | "<" => {}
        name => path.push(name.to_owned()),
    }
    if let [(":", _), (":", _), after @ ..] = rest {
        return expand(after, path, leaf);
    }
    leaf(line, path);
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(files: &[(&str, &str)]) -> Vec<String> {
        let files = files.iter().map(|&(name, text)| {
            let name = name.replacen('/', "/src/", 1);
            (format!("crates/{name}"), text.to_owned())
        });
        check(&files.collect::<Vec<_>>())
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_violation_names_its_line_and_both_folders() {
        let text = "use {crate::{\nutil::{self as u, A},\ndiscovery::{B},\n}, std::io};";
        assert_eq!(
            violations(&[("peers/peer/a.rs", text)]),
            [
                "crates/peers/src/peer/a.rs:3: `crate::discovery::B`: `discovery` is not in a layer below `peer`"
            ]
        );
    }

    #[test]
    fn references_upwards_and_sideways_are_reported() {
        for file in [
            (
                "messaging/streams/a.rs",
                "fn f() { crate::functions::f::<u8>() }",
            ),
            ("groups/driver/a.rs", "use super::super::registry::A;"),
            (
                "groups/driver/a.rs",
                "mod tests { fn f() {} } use crate::replica::A;",
            ),
            ("groups/driver/mod.rs", "use super::replica::A;"),
            ("groups/driver/mod.rs", "pub use crate::replica::A;"),
            ("groups/applier.rs", "use crate::registry::A;"),
            ("groups/unlisted/a.rs", ""),
            ("groups/unlisted/mod.rs", ""),
        ] {
            assert_eq!(violations(&[file]).len(), 1, "{file:?}");
        }
    }

    #[test]
    fn lower_layers_tests_and_comments_are_allowed() {
        for file in [
            (
                "groups/driver/a.rs",
                "pub(crate) use {super::A, crate::store::B};",
            ),
            ("groups/driver/mod.rs", "mod inner { use super::A; }"),
            ("groups/driver/a.rs", "/// [`crate::registry::A`]"),
            (
                "groups/driver/a.rs",
                "mod tests { use crate::registry::A; }",
            ),
            ("groups/driver/tests/a.rs", "use crate::registry::A;"),
            ("groups/handle.rs", "use crate::registry::A;"),
        ] {
            assert!(violations(&[file]).is_empty(), "{file:?}");
        }
    }

    #[test]
    fn a_name_in_the_crate_root_counts_as_part_of_its_folder() {
        let root = ("groups/lib.rs", "pub use {a::B, replica::{parts::Outlet}};");
        let text = "use crate::Outlet;";
        assert!(violations(&[root, ("groups/registry/a.rs", text)]).is_empty());
        assert_eq!(violations(&[root, ("groups/driver/a.rs", text)]).len(), 1);
    }
}
