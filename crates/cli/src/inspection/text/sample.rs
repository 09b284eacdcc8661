//! An overview for the tests of the terminal views.

use crate::inspection::overview::{
    Flow, Function, Group, Link, Member, Node, NodeState, Overview, Problem, Refusal, Severity,
    Stream, Ticket, Wait,
};

/// Unescaped, so that the views' own escaping is tested.
const HOSTILE: &str = "東京\u{1b}]0;owned\u{7}\u{1b}[2J";

/// The kind, the subject and the start of the detail of each error.
pub(crate) const ERRORS: [(&str, &str, &str); 5] = [
    ("slow consumer", "orders", "node-001 is 4,096 items behind"),
    ("lost majority", "prices", "1 of 3 voters is present"),
    ("expired ticket", "JWT from acme", "expired 12 s ago"),
    ("type mismatch", "readings", "node-002 expects f64"),
    ("hung handler", "checkout", "a call has run for 45 s"),
];

/// Returns an overview of `count` connected nodes with five errors and three warnings.
pub(crate) fn overview(count: usize) -> Overview {
    let names: Vec<String> = (0..count).map(|at| format!("node-{at:03}")).collect();
    let name = |at: usize| names[at].clone();
    let problem = |severity, (kind, subject, gist): (&str, &str, &str)| Problem {
        severity,
        kind: kind.into(),
        subject: subject.into(),
        nodes: vec![name(1)],
        detail: format!("{gist}, and this sentence goes on for long enough to need a second line."),
        remedy: format!(
            "Look after {subject}, which takes a sentence that is also too long for one line."
        ),
    };
    let errors = ERRORS.map(|error| problem(Severity::Error, error));
    let warnings = [HOSTILE, "node-002", "node-003"]
        .map(|node| problem(Severity::Warning, ("silent node", node, "no answer")));
    let node = |(at, name): (usize, &String)| Node {
        name: name.clone(),
        id: format!("{at:064x}"),
        network: "plant".into(),
        state: if at == 3 {
            NodeState::Dead
        } else {
            NodeState::Up
        },
        note: (at == 3).then(|| "its process has ended".into()),
        silence: None,
        is_local: true,
        process: Some(4000 + at as u32),
        version: Some("0.1.0".into()),
        commit: Some("0123abcd".into()),
        uptime_s: Some(300),
        admits: Some("this user".into()),
        location: None,
        tags: vec![HOSTILE.into()],
        addresses: vec!["127.0.0.1:4433".into()],
        peers: count - 1,
    };
    let link = |(from, to): (usize, usize)| Link {
        from: name(from),
        to: name(to),
        is_relayed: false,
        path: "direct 127.0.0.1:4433".into(),
        rtt_ms: 0.25,
    };
    let pairs = (0..count).flat_map(|from| (from + 1..count).map(move |to| (from, to)));
    let flow = |to: usize| Flow {
        from: name(0),
        to: name(to),
        items_per_s: Some(12.5),
        lag: if to == 1 { 4096 } else { 0 },
        lost: 0,
    };
    let member = |at: usize| Member {
        node: name(at),
        standing: "voter".into(),
        is_missing: at > 1,
        lag: (at == 1).then_some(0),
        versions: None,
    };
    Overview {
        time_ms: 45_296_000,
        plans: Vec::new(),
        networks: vec!["plant".into()],
        problems: errors.into_iter().chain(warnings).collect(),
        nodes: names.iter().enumerate().map(node).collect(),
        links: pairs.map(link).collect(),
        streams: vec![Stream {
            name: "orders".into(),
            network: "plant".into(),
            item_type: "{ id: u64 }".into(),
            producers: vec![name(0)],
            consumers: names[1..].to_vec(),
            items_per_s: Some(1234.0),
            bytes_per_s: None,
            lag: 4096,
            lost: 0,
            flows: (1..count).map(flow).collect(),
        }],
        functions: vec![Function {
            name: "checkout".into(),
            network: "plant".into(),
            handlers: vec![name(1)],
            callers: vec![name(2)],
            calls: 120,
            errors: 3,
            calls_per_s: Some(2.0),
            errors_per_s: Some(0.0),
            p50_ms: Some(1.5),
            p99_ms: Some(f64::NAN),
            running: 1,
            oldest_ms: Some(45_000),
        }],
        groups: vec![Group {
            access: String::new(),
            pending: std::collections::BTreeMap::new(),
            name: "prices".into(),
            id: "ab".repeat(32),
            network: "plant".into(),
            kind: "map".into(),
            version: None,
            machine: None,
            leader: None,
            voters: 3,
            can_lose: None,
            committed: 77,
            commits_per_s: Some(0.0),
            lag: 0,
            members: (1..4).map(member).collect(),
            failed_writes: 0,
            queue: None,
            locks: None,
            topic: None,
        }],
        tickets: vec![Ticket {
            node: name(2),
            name: "JWT from acme".into(),
            expires_in_s: Some(-12),
        }],
        refusals: vec![Refusal {
            node: name(0),
            peer: name(2),
            subject: "stream orders".into(),
            reason: "the ticket has expired".into(),
            count: 4,
            ago_s: 2,
        }],
        waits: vec![Wait {
            node: name(2),
            subject: "producers of readings".into(),
            detail: "1 producer has another type".into(),
            for_s: 30,
        }],
    }
}
