//! Compares `docs/metrics.md` with the code, in both directions, and checks that the alert rules
//! use only documented metrics.
//!
//! So that no metric is missed, every string in the library that starts with `mosaik.` counts as
//! one, unless it is listed in [`NOT_METRICS`]. The test `crates/mosaik/tests/prometheus.rs` checks
//! the labels, which are known only at run time.

use {
    super::{
        Violation,
        lexer::{self, is_word},
        source::line_of,
    },
    crate::{library::Crate, manual::markdown},
    pulldown_cmark::Tag,
    std::collections::{BTreeMap, BTreeSet},
};

pub(crate) const FILE: &str = "docs/metrics.md";
pub(crate) const ALERTS: &str = "docs/prometheus/alerts.yml";
const STATES: &str = "crates/state/src/";
const HTTP: &str = "crates/http/src/metrics.rs";
const BACKUPS: &str = "crates/cli/src/offsite/schedule.rs";
const RELAY: &str = "crates/relay/src/metrics.rs";
/// Labels of key derivations and names of internal functions and collections.
const NOT_METRICS: [&str; 27] = [
    "mosaik.features",
    "mosaik.clients.",
    "mosaik.clients.call",
    "mosaik.clients.scan",
    "mosaik.clients.topics",
    "mosaik.clients.topics.bundles",
    "mosaik.servers.",
    "mosaik.servers.admin",
    "mosaik.servers.backups",
    "mosaik.servers.cluster",
    "mosaik.servers.disks",
    "mosaik.servers.errands",
    "mosaik.servers.errands.export",
    "mosaik.servers.export",
    "mosaik.servers.holdings",
    "mosaik.servers.leaders",
    "mosaik.servers.survey",
    "mosaik.collections.places",
    "mosaik.derived",
    "mosaik.network-key",
    "mosaik.topics",
    "mosaik.group.bond.id",
    "mosaik.inspect",
    "mosaik.keepers",
    "mosaik.machines",
    "mosaik.machines.",
    "mosaik.zone.register",
];

/// A place in the code that names a metric.
struct Mention {
    at: String,
    /// The name as Prometheus shows it.
    name: String,
    kind: Option<&'static str>,
}

/// Checks the `reference` and the `alerts` against `sources`, the name and text of every Rust file.
pub(crate) fn check(reference: &str, alerts: &str, sources: &[(String, String)]) -> Vec<Violation> {
    let documented = rows(reference);
    let mut unused: BTreeSet<_> = documented.keys().map(String::as_str).collect();
    let mut found = Vec::new();
    for Mention { at, name, kind } in sources.iter().flat_map(|(file, text)| mentions(file, text)) {
        unused.remove(&*name);
        let what = match (documented.get(&*name), kind) {
            (None, _) => format!("{name} is neither in {FILE} nor in tidy's NOT_METRICS"),
            (Some(shown), Some(kind)) if shown != kind => {
                format!("{name} is a {kind}, but {FILE} says {shown}")
            }
            _ => continue,
        };
        found.push(Violation::new(at, what));
    }
    for name in unused {
        found.push(Violation::new(FILE, format!("{name} is not in the code")));
    }
    for name in alerts.split(|c| !is_word(c)) {
        let summary = name.trim_end_matches("_sum").trim_end_matches("_count");
        let is_known = documented.contains_key(name)
            || documented
                .get(summary)
                .is_some_and(|kind| kind == "summary");
        if name.starts_with("mosaik_") && !is_known {
            found.push(Violation::new(ALERTS, format!("{name} is not in {FILE}")));
        }
    }
    found
}

/// Returns the name and type of each metric in the reference's tables.
fn rows(reference: &str) -> BTreeMap<String, String> {
    let parts: Vec<_> = markdown::elements(reference)
        .filter(|part| matches!(part.tag, Tag::TableCell | Tag::TableHead | Tag::TableRow))
        .collect();
    let rows = parts.split(|part| part.tag != Tag::TableCell);
    rows.filter_map(<[_]>::first_chunk)
        .filter(|[name, _]| name.text.starts_with("mosaik_"))
        .map(|[name, kind]| (name.text.clone(), kind.text.clone()))
        .collect()
}

fn mentions(file: &str, text: &str) -> Vec<Mention> {
    if file == RELAY {
        of_relay(text)
    } else if [HTTP, BACKUPS].contains(&file)
        || (Crate::of_file(file).is_some() || file.starts_with(STATES)) && !file.contains("tests")
    {
        of_library(file, text)
    } else {
        Vec::new()
    }
}

fn of_library(file: &str, text: &str) -> Vec<Mention> {
    let text = text
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or(text);
    let comments = lexer::split(text).comments;
    let code = text.chars().zip(comments.chars());
    let code: String = code
        .map(|(c, comment)| if comment.is_whitespace() { c } else { ' ' })
        .collect();
    let mentions = code.match_indices('"').filter_map(|(at, _)| {
        let (before, name) = (&code[..at], code[at + 1..].split('"').next()?);
        let created = created_kind(before);
        let is_name = !before.ends_with('b') && !before.ends_with("starts_with(");
        let has_prefix = is_name && name.starts_with("mosaik.");
        (created.is_some() || has_prefix && !NOT_METRICS.contains(&name)).then(|| Mention {
            at: format!("{file}:{}", line_of(&code, at)),
            name: name.replace('.', "_"),
            kind: created,
        })
    });
    mentions.collect()
}

/// Returns the type of the metric that is created with the string that follows `before`.
fn created_kind(before: &str) -> Option<&'static str> {
    let callee = before.trim_end().strip_suffix('(')?.trim_end_matches('!');
    let callee = callee.trim_end_matches("::new").to_lowercase();
    let kinds = [
        ("counter", "counter"),
        ("byreason", "counter"),
        ("gauge", "gauge"),
        // The exporter renders histograms as summaries.
        ("histogram", "summary"),
    ];
    let found = kinds.iter().find(|(name, _)| callee.ends_with(name));
    found.map(|(_, kind)| *kind)
}

/// Reads the one list from which the relay generates its metrics.
fn of_relay(text: &str) -> Vec<Mention> {
    let code = lexer::split(text).code;
    let list = code.split("\ncounters! {").nth(1).unwrap_or_default();
    let names = list.split('}').next().unwrap_or_default().split(',');
    let names = names.map(str::trim).filter(|name| !name.is_empty());
    let mentions = names.map(|name| Mention {
        at: RELAY.to_owned(),
        name: format!("mosaik_relay_{name}"),
        kind: Some(if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        }),
    });
    mentions.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_difference_is_reported() {
        let reference = "| name | type | labels |\n|---|---|---|\n\
            | `mosaik_a` | counter | |\n| `mosaik_b` | summary | |\n\
            | `mosaik_gone` | gauge | |\n| `mosaik_relay_c_total` | counter | |\n";
        let library = "gauge!(\"mosaik.a\"); // \"mosaik.comment\"\n\
            b: Histogram(\"mosaik.b\", \"text\"),\n\
            const NEW: &str = \"mosaik.new\"; hash(b\"mosaik.bytes\"); f(\"mosaik.derived\");\n\
            counter(\"other\");\n#[cfg(test)]\nmod tests { counter!(\"hits\"); }";
        let sources = [
            ("crates/node/src/a.rs".to_owned(), library.to_owned()),
            (
                RELAY.to_owned(),
                "\ncounters! {\n/// One, two.\nc_total,\n}".to_owned(),
            ),
        ];
        let found = check(reference, "expr: mosaik_b_sum > mosaik_a_count", &sources);
        assert_eq!(
            found.into_iter().map(|it| it.what).collect::<Vec<_>>(),
            [
                "mosaik_a is a gauge, but docs/metrics.md says counter",
                "mosaik_new is neither in docs/metrics.md nor in tidy's NOT_METRICS",
                "other is neither in docs/metrics.md nor in tidy's NOT_METRICS",
                "mosaik_gone is not in the code",
                "mosaik_a_count is not in docs/metrics.md",
            ]
        );
    }
}
