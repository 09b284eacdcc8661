//! [`Expected`]: nodes that must be there, which no running node may know of.

use {
    super::overview::{Node, NodeState, Overview, Problem, Severity},
    core::str::FromStr,
    mosaik::inspect::problem_kind,
    std::collections::BTreeMap,
};

/// Shorter numbers are counts, and shorter words could match an id by chance.
const MIN_ID_DIGITS: usize = 6;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    Count(usize),
    /// A node's name, or the start of its id.
    Node(String),
}

impl FromStr for Expected {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        match text.parse() {
            Ok(count) if text.len() < MIN_ID_DIGITS => Ok(Self::Count(count)),
            _ if text.is_empty() => Err("give a node's name or id, or a number of nodes"),
            _ => Ok(Self::Node(text.to_owned())),
        }
    }
}

fn is_called(node: &Node, wanted: &str) -> bool {
    // Nodes that share a name have digits of their ids appended.
    let rest = node.name.strip_prefix(wanted);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('#'))
        || wanted.len() >= MIN_ID_DIGITS && node.id.starts_with(&wanted.to_ascii_lowercase())
}

/// Adds an error for each expectation that the nodes which answer do not meet.
pub(crate) fn check(expected: &[Expected], overview: &mut Overview) {
    let mut needed: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    for one in expected {
        let (name, count) = match one {
            Expected::Count(count) => (None, *count),
            Expected::Node(name) => (Some(&**name), 1),
        };
        *needed.entry(name).or_default() += count;
    }
    let unmet = needed.into_iter().filter_map(|(name, count)| {
        let up = overview
            .nodes
            .iter()
            .filter(|node| node.state == NodeState::Up);
        let found = up
            .filter(|node| name.is_none_or(|name| is_called(node, name)))
            .count();
        (found < count).then(|| Problem {
            severity: Severity::Error,
            kind: problem_kind::MISSING_NODE.to_owned(),
            subject: name.unwrap_or("nodes").to_owned(),
            nodes: Vec::new(),
            detail: format!("{count} expected, {found} answered"),
            remedy: "Start it, or compare --expect with `mosaik inspect nodes`.".to_owned(),
        })
    });
    overview.problems.splice(..0, unmet);
}

#[cfg(test)]
mod tests {
    use {super::*, crate::inspection::text::sample};

    #[test]
    fn only_nodes_that_answer_meet_an_expectation() {
        for (expected, errors) in [
            ("4, node-002 ,ABCDEF,123456,till,till", 0),
            ("5", 1),
            ("till,till,till", 1),
            ("node-003,node-00,abc", 3),
        ] {
            let mut overview = sample::overview(5);
            overview.problems.clear();
            for (node, id) in overview.nodes.iter_mut().zip(["abcdef01", "12345678"]) {
                (node.name, node.id) = (format!("till#{id:.4}"), id.to_owned());
            }
            let all: Vec<_> = expected.split(',').map(|it| it.parse().unwrap()).collect();
            check(&all, &mut overview);
            assert_eq!(overview.problems.len(), errors, "{expected}");
        }
        assert!(" ".parse::<Expected>().is_err());
    }
}
