//! Checks that each folder of the library imports only from lower layers, so that it can be
//! understood without the layers above it.
//!
//! Tests may use anything. A `mod.rs` may re-export an item of `ext` to give it a public path, but
//! the item still counts as part of `ext`.

use super::{Violation, lexer};

const ROOT: &str = "crates/mosaik/src/";

/// The library's folders by layer, lowest first. Folders in one layer must not use each other.
const LAYERS: &[&[&str]] = &[
    &["util"],
    &["primitives", "dynamic"],
    &["transport"],
    &["peer"],
    &["tickets"],
    &["credentials"],
    &["discovery"],
    &["streams", "functions", "groups", "channels"],
    &["network"],
    &["collections"],
    &["topics"],
    &["ext", "keepers", "machines"],
    &["deployments", "testing"],
    &["tee", "declare"],
    &["zones"],
    &["fuzzing", "gateway"],
    &["lib"],
];

/// A path in the code that starts with `crate` or `super`.
struct Reference {
    line: usize,
    /// The segments of the referenced path, relative to the crate root.
    path: Vec<String>,
    is_pub_use: bool,
}

/// A word or a punctuation character, with its line.
pub(super) type Token<'a> = (&'a str, usize);

/// Checks the library's files among `files`, which are pairs of name and content.
pub(super) fn check(files: &[(String, String)]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let (mut uses, mut extensions) = (Vec::new(), Vec::new());
    for (name, text) in files {
        let Some(module) = module_of(name) else {
            continue;
        };
        let from = folder_of(&module).to_owned();
        if layer(&from).is_none() {
            violations.push(Violation::new(
                name,
                format!("`{from}` is not listed in `LAYERS`"),
            ));
            continue;
        }
        for reference in references(&module, text) {
            if reference.is_pub_use
                && name.ends_with("/mod.rs")
                && folder_of(&reference.path) == "ext"
            {
                let mut alias = module.clone();
                alias.extend(reference.path.last().cloned());
                extensions.push(alias);
            } else {
                uses.push((name, from.clone(), reference));
            }
        }
    }
    for (name, from, Reference { line, path, .. }) in uses {
        let is_extension = extensions.iter().any(|alias| path.starts_with(alias));
        let to = if is_extension {
            "ext"
        } else {
            folder_of(&path)
        };
        let problem = match layer(to) {
            // The `declare` module may import from the crate root, because `#[macro_export]`
            // macros are available only there.
            None if from == "declare" => continue,
            None => "import it from its own module, not from the crate root".to_owned(),
            target if to == from || target < layer(&from) => continue,
            Some(_) => format!("`{to}` is not in a layer below `{from}`"),
        };
        let what = format!("`crate::{}`: {problem}", path.join("::"));
        violations.push(Violation::new(format!("{name}:{line}"), what));
    }
    violations
}

fn layer(folder: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&folder))
}

fn folder_of(path: &[String]) -> &str {
    path.first().map_or("", String::as_str)
}

/// Returns the module path of a file, or `None` for tests and for files outside the library.
fn module_of(name: &str) -> Option<Vec<String>> {
    let path = name.strip_prefix(ROOT)?.strip_suffix(".rs")?;
    let module: Vec<_> = path.split('/').filter(|part| *part != "mod").collect();
    let is_test = module
        .iter()
        .any(|part| *part == "tests" || part.ends_with("_tests"));
    (!is_test).then(|| module.into_iter().map(str::to_owned).collect())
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
    let mut is_pub_use = false;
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
                    found.push(Reference {
                        line,
                        path,
                        is_pub_use,
                    });
                });
                continue;
            }
            [("{", _), ..] => scopes.push(None),
            [("}", _), ..] => {
                scopes.pop();
            }
            [("pub", _), ("use", _), ..] => is_pub_use = true,
            [(";", _), ..] => is_pub_use = false,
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
        let files = files
            .iter()
            .map(|&(name, text)| (format!("{ROOT}{name}"), text.to_owned()));
        check(&files.collect::<Vec<_>>())
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_violation_names_its_line_and_both_folders() {
        let text = "use {crate::{\nutil::{self as u, A},\nnetwork::{B},\n}, std::io};";
        assert_eq!(
            violations(&[("peer/a.rs", text)]),
            [
                "crates/mosaik/src/peer/a.rs:3: `crate::network::B`: `network` is not in a layer below `peer`"
            ]
        );
    }

    #[test]
    fn references_upwards_sideways_and_through_the_root_are_reported() {
        for file in [
            ("streams/a.rs", "fn f() { crate::groups::f::<u8>() }"),
            ("streams/a.rs", "use crate::Network;"),
            ("streams/a.rs", "use crate::*;"),
            ("streams/a.rs", "use super::super::network::A;"),
            ("streams/a.rs", "pub use crate::ext::A;"),
            ("streams/a.rs", "mod tests { fn f() {} } use crate::ext::A;"),
            ("streams/mod.rs", "use super::network::A;"),
            ("streams/mod.rs", "pub use crate::network::A;"),
            ("streams/mod.rs", "pub use a::B; use crate::ext::A;"),
            ("unlisted/a.rs", ""),
        ] {
            assert_eq!(violations(&[file]).len(), 1, "{file:?}");
        }
    }

    #[test]
    fn lower_layers_tests_and_comments_are_allowed() {
        for file in [
            ("groups/a.rs", "pub(crate) use {super::A, crate::peer::B};"),
            ("groups/mod.rs", "mod inner { use super::A; }"),
            ("groups/a.rs", "/// [`crate::Network`]"),
            ("groups/a.rs", "mod tests { use crate::Network; }"),
            ("groups/tests/a.rs", "use crate::Network;"),
        ] {
            assert!(violations(&[file]).is_empty(), "{file:?}");
        }
    }

    #[test]
    fn a_reexported_extension_cannot_be_used_from_below() {
        let reexport = ("tickets/mod.rs", "pub use crate::ext::renewal::Renewal;");
        let text = "use crate::tickets::Renewal;";
        assert!(violations(&[reexport, ("tee/a.rs", text)]).is_empty());
        assert_eq!(violations(&[reexport, ("groups/a.rs", text)]).len(), 1);
    }
}
