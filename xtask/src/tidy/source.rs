//! Rules about single source files.

use {
    super::{
        Violation,
        lexer::{self, Views, is_word},
    },
    crate::library::Crate,
};

pub(crate) fn check(name: &str, text: &str) -> Vec<Violation> {
    let views = lexer::split(text);
    let mut found = unfinished(name, &views);
    found.extend(ignored_tests(name, &views.code));
    // Tests and benchmarks have no untrusted peers, so they may use unbounded channels.
    if !name
        .split('/')
        .any(|part| part == "tests" || part == "benches")
    {
        found.extend(unbounded_channels(name, &views.code));
    }
    if Crate::of_file(name).is_some_and(|(part, _)| part.package != "mosaik") {
        found.extend(events_without_target(name, &views.code));
    }
    found
}

/// Finds log events whose target would be a private crate's path, which users' filters do not name.
fn events_without_target(name: &str, code: &str) -> Vec<Violation> {
    let lacks_target = |&at: &usize| {
        let call = rest_of_word(code, at).strip_prefix("!(");
        code[..at].ends_with("tracing::")
            && call.is_some_and(|call| !call.trim_start().starts_with("target:"))
    };
    let what = "use the macro of `util::logging`, without `tracing::`";
    ["error", "warn", "info", "debug", "trace"]
        .into_iter()
        .flat_map(|level| words(code, level))
        .filter(lacks_target)
        .map(|at| Violation::new(format!("{name}:{}", line_of(code, at)), what))
        .collect()
}

fn unfinished(name: &str, views: &Views) -> Vec<Violation> {
    let macros = ["todo", "unimplemented"]
        .into_iter()
        .flat_map(|word| words(&views.code, word))
        .filter(|&at| rest_of_word(&views.code, at).starts_with('!'));
    let marks = ["TODO", "FIXME", "XXX", "HACK"]
        .into_iter()
        .flat_map(|w| words(&views.comments, w));
    let code = macros.map(|at| line_of(&views.code, at));
    let comments = marks.map(|at| line_of(&views.comments, at));
    code.chain(comments)
        .map(|line| Violation::new(format!("{name}:{line}"), "mark of unfinished work"))
        .collect()
}

fn ignored_tests(name: &str, code: &str) -> Vec<Violation> {
    words(code, "ignore")
        .filter(|&at| {
            let before = &code[..at];
            let attribute = before.rfind("#[").map(|start| &before[start..]);
            attribute.is_some_and(|open| {
                let inside = open[2..].trim_start();
                !open.contains(']') && (inside.is_empty() || inside.starts_with("cfg_attr"))
            })
        })
        .map(|at| Violation::new(format!("{name}:{}", line_of(code, at)), "ignored test"))
        .collect()
}

/// Finds unbounded channels, which would let a peer exhaust memory.
fn unbounded_channels(name: &str, code: &str) -> Vec<Violation> {
    let named = ["unbounded_channel", "unbounded"]
        .into_iter()
        .flat_map(|word| words(code, word));
    // `mpsc::channel()` without a capacity is the standard library's unbounded one.
    let std = words(code, "channel").filter(|&at| {
        let call = rest_of_word(code, at);
        let statement = &call[..call.find([';', '\n']).unwrap_or(call.len())];
        let no_argument = statement.starts_with("()")
            || statement.starts_with("::<") && statement.trim_end().ends_with(">()");
        code[..at].ends_with("mpsc::") && no_argument
    });
    named
        .chain(std)
        .filter(|&at| is_called(code, at))
        .map(|at| line_of(code, at))
        .map(|line| Violation::new(format!("{name}:{line}"), "unbounded channel"))
        .collect()
}

fn is_called(code: &str, at: usize) -> bool {
    let defined = code[..at].trim_end().ends_with("fn");
    let call = rest_of_word(code, at);
    !defined && (call.starts_with('(') || call.starts_with("::<"))
}

/// Returns the offsets at which `word` occurs as a whole word.
fn words<'c>(text: &'c str, word: &'c str) -> impl Iterator<Item = usize> + 'c {
    text.match_indices(word)
        .map(|(at, _)| at)
        .filter(move |&at| {
            let before = text[..at].chars().next_back();
            let after = text[at + word.len()..].chars().next();
            !before.is_some_and(is_word) && !after.is_some_and(is_word)
        })
}

/// Returns the text after the word that starts at `at`.
fn rest_of_word(code: &str, at: usize) -> &str {
    code[at..].trim_start_matches(is_word)
}

/// Returns the one-based line number of an offset.
pub(crate) fn line_of(text: &str, at: usize) -> usize {
    1 + text[..at].matches('\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Vec<String> {
        let found = check("crates/x/src/a.rs", text);
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn marks_of_unfinished_work_are_found_in_code_and_comments() {
        for bad in [
            "fn f() { todo!() }",
            "unimplemented!(\"later\")",
            "// TODO: more",
            "/* FIXME */",
        ] {
            assert_eq!(
                found(bad),
                ["crates/x/src/a.rs:1: mark of unfinished work"],
                "{bad}"
            );
        }
        for good in [
            "let todo = 1;",
            "let s = \"TODO\";",
            "// TODOS are a word",
            "if todo != 1 {}",
        ] {
            assert!(found(good).is_empty(), "{good}");
        }
    }

    #[test]
    fn ignored_tests_are_found() {
        for bad in [
            "#[ignore]",
            "#[ignore = \"slow\"]",
            "#[cfg_attr(not(unix), ignore)]",
            "#[ ignore ]",
        ] {
            assert_eq!(found(bad), ["crates/x/src/a.rs:1: ignored test"], "{bad}");
        }
        for good in [
            "// #[ignore]",
            "let ignore = a[0];",
            "#[test]\nfn ignore() {}",
        ] {
            assert!(found(good).is_empty(), "{good}");
        }
    }

    #[test]
    fn unbounded_channels_are_found_outside_tests() {
        for bad in [
            "let (a, b) = mpsc::unbounded_channel();",
            "let c = futures::channel::mpsc::unbounded::<u8>();",
            "let c = std::sync::mpsc::channel();",
            "let c = mpsc::channel::<Vec<u8>>();",
        ] {
            assert_eq!(
                found(bad),
                ["crates/x/src/a.rs:1: unbounded channel"],
                "{bad}"
            );
            assert!(check("crates/x/tests/a.rs", bad).is_empty());
        }
        for good in [
            "let c = mpsc::channel(8);",
            "let c = mpsc::channel::<u8>(8); f::<u8>();",
            "let c = oneshot::channel::<u8>();",
            "let c = oneshot::channel();",
            "fn channel() {}",
            "use tokio::sync::mpsc::unbounded_channel;",
        ] {
            assert!(found(good).is_empty(), "{good}");
        }
    }

    #[test]
    fn events_of_the_private_crates_need_a_target() {
        for (file, code, count) in [
            ("crates/node/src/a.rs", "tracing::warn!(\"a\")", 1),
            (
                "crates/node/src/a.rs",
                "tracing::info!(\n target: A, \"a\")",
                0,
            ),
            ("crates/node/src/a.rs", "warn!(\"a\")", 0),
            ("crates/mosaik/src/a.rs", "tracing::warn!(\"a\")", 0),
        ] {
            assert_eq!(check(file, code).len(), count, "{file}: {code}");
        }
    }
}
