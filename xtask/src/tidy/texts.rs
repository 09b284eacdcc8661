//! Refuses a decision by a message's text, because rewording the message would change behavior.
//!
//! The rule knows no types. It recognizes a message by its name, and a fixed text as a string
//! literal, a constant, a `format!`, or a variable that the file binds to one of those. Tests,
//! `stored` modules and [`MARKERS`] may read texts.

use {
    super::{
        Violation,
        layers::{Token, tokens},
        lexer,
    },
    crate::library::Crate,
};

/// The crates that are checked besides the library's.
const CRATES: &[&str] = &["state", "http", "cli", "python", "toolkit"];
/// Writes and reads the facts that public errors carry only as text.
const MARKERS: &str = "crates/peers/src/util/texts.rs";

/// The names of variables, fields, methods and macros that give a message.
const MESSAGES: &[&str] = &[
    "why",
    "detail",
    "message",
    "remedy",
    "summary",
    "note",
    "reason",
    "problem",
    "error",
    "failure",
    "refusal",
    "trouble",
    "rule",
    "to_string",
    "format",
];
/// Methods that return their receiver's text, or a part of it. So do all that start with `trim`.
const ADAPTERS: &[&str] = &[
    "as_str",
    "as_ref",
    "as_deref",
    "as_bytes",
    "clone",
    "to_owned",
    "to_lowercase",
    "to_ascii_lowercase",
    "unwrap_or_default",
];
const SEARCHES: &[&str] = &[
    "starts_with",
    "ends_with",
    "contains",
    "strip_prefix",
    "strip_suffix",
    "split_once",
    "eq",
    "ne",
];

/// A file, a text in the exempt line, and the reason.
type Exemption = (&'static str, &'static str, &'static str);

/// The places that read a third party's text, for lack of a typed value.
const THIRD_PARTIES: &[Exemption] = &[
    (
        "crates/cli/src/commands/doctor/mod.rs",
        "UnknownIssuer",
        "the error of rustls arrives inside the text of a failed connection",
    ),
    (
        "crates/peers/src/transport/relay/problem.rs",
        "CaUsedAsEndEntity",
        "rustls erases the type of this error of webpki",
    ),
    (
        "crates/peers/src/transport/relay/problem.rs",
        "signature invalid",
        "iroh's relay protocol gives the reason for a denial only as text",
    ),
];

/// Checks `files`, which are pairs of name and content.
pub(super) fn check(files: &[(String, String)]) -> Vec<Violation> {
    check_except(files, THIRD_PARTIES)
}

fn check_except(files: &[(String, String)], exemptions: &[Exemption]) -> Vec<Violation> {
    let (mut violations, mut unused) = (Vec::new(), exemptions.to_vec());
    for (name, text) in files.iter().filter(|(name, _)| is_checked(name)) {
        for line in decisions(text) {
            let source = text.lines().nth(line - 1).unwrap_or_default();
            let applies = |(file, part, _): &Exemption| file == name && source.contains(part);
            unused.retain(|exemption| !applies(exemption));
            if !exemptions.iter().any(applies) {
                violations.push(Violation::new(
                    format!("{name}:{line}"),
                    "decision by a message's text; use a typed value, or a marker in `util/texts.rs`",
                ));
            }
        }
    }
    violations.extend(unused.into_iter().map(|(file, part, reason)| {
        Violation::new(
            file,
            format!("unused entry of `THIRD_PARTIES`: `{part}` ({reason})"),
        )
    }));
    violations
}

fn is_checked(name: &str) -> bool {
    let parts: Vec<_> = name.trim_end_matches(".rs").split('/').collect();
    let is_exempt = |part: &&str| {
        matches!(*part, "stored" | "tests" | "simulation") || part.ends_with("_tests")
    };
    name != MARKERS
        && matches!(&parts[..], ["crates", package, "src", module @ ..]
        if (CRATES.contains(package) || Crate::of_file(name).is_some()) && !module.iter().any(is_exempt))
}

/// Returns the lines that compare a message with a fixed text.
fn decisions(source: &str) -> Vec<usize> {
    let code = lexer::with_strings_marked(source);
    let (words, lines): (Vec<_>, Vec<_>) = without_tests(&tokens(&code)).into_iter().unzip();
    let variables: Vec<_> = (0..words.len())
        .filter_map(|at| match &words[at..] {
            ["let", name, "=", value @ ..] if starts_with_text(value) => Some(*name),
            _ => None,
        })
        .collect();
    let is_variable = |words: &[&str]| matches!(words, ["&", name, ")", ..] | [name, ")", ..] if variables.contains(name));
    let decides = |at: &usize| match words.split_at(*at) {
        (before, [".", method, "(", after @ ..]) if SEARCHES.contains(method) => {
            ends_in_message(before) && (starts_with_text(after) || is_variable(after))
        }
        (before @ [.., last], ["=" | "!", "=", after @ ..]) => {
            ends_in_message(before) && starts_with_text(after) && !is_typed(after)
                || is_text(last) && ends_in_message(operand(after))
        }
        _ => false,
    };
    (0..words.len())
        .filter(decides)
        .map(|at| lines[at])
        .collect()
}

/// Removes test functions, and inline modules that only tests compile.
fn without_tests<'a>(tokens: &[Token<'a>]) -> Vec<Token<'a>> {
    let words: Vec<_> = tokens.iter().map(|(word, _)| *word).collect();
    let (mut kept, mut at) = (Vec::new(), 0);
    while at < words.len() {
        if let rest @ (["mod", "tests", "{", ..]
        | ["#", "[", "test", "]", ..]
        | ["#", "[", "tokio", ":", ":", "test", ..]
        | ["cfg", "(", "test", ")", "]", "mod", _, "{", ..]) = &words[at..]
        {
            at += through_group(rest.iter(), "{", "}").unwrap_or(rest.len());
        } else {
            kept.push(tokens[at]);
            at += 1;
        }
    }
    kept
}

/// Counts the words up to the end of the first bracketed group.
fn through_group<'a>(
    mut words: impl Iterator<Item = &'a &'a str>,
    open: &str,
    close: &str,
) -> Option<usize> {
    let mut depth = 0;
    let end = words.position(|word| {
        depth += i32::from(*word == open) - i32::from(*word == close);
        *word == close && depth == 0
    });
    end.map(|end| end + 1)
}

/// Returns the chain of fields and calls without arguments that starts `words`.
fn operand<'a>(words: &'a [&'a str]) -> &'a [&'a str] {
    let mut end = 1 + words
        .iter()
        .take_while(|word| matches!(**word, "&" | "*"))
        .count();
    while let Some([".", _, ..] | ["(", ")", ..]) = words.get(end..) {
        end += 2;
    }
    words.get(..end).unwrap_or_default()
}

fn ends_in_message(words: &[&str]) -> bool {
    match words {
        [rest @ .., "?" | "!"] => ends_in_message(rest),
        [.., ")"] => through_group(words.iter().rev(), ")", "(")
            .is_some_and(|arguments| ends_in_message(&words[..words.len() - arguments])),
        [rest @ .., ".", method] if ADAPTERS.contains(method) || method.starts_with("trim") => {
            ends_in_message(rest)
        }
        [.., name] => MESSAGES.contains(name),
        [] => false,
    }
}

fn starts_with_text(words: &[&str]) -> bool {
    match words {
        ["&" | "*" | "b", rest @ ..] | ["Some", "(", rest @ ..] | [_, ":", ":", rest @ ..] => {
            starts_with_text(rest)
        }
        ["format", "!", ..] => true,
        [word, ..] => is_text(word),
        [] => false,
    }
}

/// Returns whether `words` start with a constant that is no text: a `Denial`, or a close reason.
fn is_typed(words: &[&str]) -> bool {
    match words {
        ["Denial" | "REASON", ..] => true,
        ["Some", "(", rest @ ..] | [_, ":", ":", rest @ ..] => is_typed(rest),
        _ => false,
    }
}

/// Returns whether the word is a string literal or the name of a constant.
fn is_text(word: &str) -> bool {
    word == "\"" || word.starts_with(char::is_uppercase) && !word.contains(char::is_lowercase)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decisions_by_text_are_found() {
        for bad in [
            "why.starts_with(\"no\")",
            "why.strip_prefix(crate::a::DENIED)",
            "problem.detail.ends_with(Self::END)",
            "error.to_string().contains(r#\"no\"#)",
            "format!(\"{e}\").contains(\"no\")",
            "node.note.as_ref()?.contains(\"no\")",
            "message.trim_end_matches('\"').ends_with(END)",
            "rule.ends_with(&format!(\" {a}\"))",
            "let start = format!(\"node {a}\"); detail.starts_with(&start)",
            "note.as_deref() == Some(GONE)",
            "close.reason != b\"no\"",
            "if \"no\" == problem.remedy.as_str() {}",
            "mod tests { fn f() {} } fn g() { summary == \"no\" }",
            "#[cfg(test)] mod tests; fn g() { summary == \"no\" }",
        ] {
            assert_eq!(decisions(&format!("\n{bad}")), [2], "{bad}");
        }
    }

    #[test]
    fn other_comparisons_are_allowed() {
        for good in [
            "url.starts_with(\"http://\")",
            "problem.kind == problem_kind::NOT_KEPT",
            "error == Error::Closed",
            "why == previous",
            "let stall = stall.to_string(); message.contains(&stall)",
            "why == Denial::PENDING",
            "reason == Some(close::Success::REASON)",
            "message.ends_with('\"')",
            "message.len() == MAX",
            "let why = \"no\";",
            "// why == \"no\"",
            "mod tests { fn f() {} fn g() { why == \"no\" } }",
            "#[test] fn f() { why == \"no\" }",
        ] {
            assert!(decisions(good).is_empty(), "{good}");
        }
    }

    #[test]
    fn only_tests_markers_and_stored_modules_are_skipped() {
        for (name, expected) in [
            ("crates/http/src/a.rs", true),
            ("crates/http/src/restored.rs", true),
            ("crates/state/src/stored/topics.rs", false),
            ("crates/peers/src/util/texts.rs", false),
            ("crates/http/src/texts.rs", true),
            ("crates/cli/src/a/tests.rs", false),
            ("crates/cli/tests/a.rs", false),
        ] {
            assert_eq!(is_checked(name), expected, "{name}");
        }
    }

    #[test]
    fn an_exemption_covers_only_its_text_and_must_be_used() {
        let file = "crates/cli/src/a.rs";
        for (source, count) in [
            ("why == \"Tls\"", 0),
            ("why == \"Tls\";\nwhy == \"no\"", 1),
            ("", 1),
        ] {
            let found = check_except(&[(file.into(), source.into())], &[(file, "Tls", "untyped")]);
            assert_eq!(found.len(), count, "{source}");
        }
    }
}
