//! [`combine`]: turns the nodes' reports into one [`Overview`].
//!
//! A remote node's report is untrusted, so arithmetic on its figures saturates.

use {
    super::{
        activity::{self, Latencies},
        overview::{
            Link, Node, NodeState, Overview, Problem, Refusal, Severity, Silence, Ticket, Wait,
        },
        plans,
        roster::{Roster, clean_name, short},
        servers, unserved,
    },
    mosaik::{
        Digest,
        inspect::{self, LocalNode, Report, StoppedDirectory, problem_kind},
    },
    std::{
        cmp::Reverse,
        collections::{BTreeMap, BTreeSet},
        time::{Duration, SystemTime},
    },
};

const STILL_RUNNING: &str =
    "The missing voters are running, but are busy or suspended. Wait for them, or resume them.";

/// What the watcher knows about a node.
pub(super) struct Seen<'w> {
    pub(super) short_id: String,
    pub(super) local: Option<&'w LocalNode>,
    pub(super) state: NodeState,
    pub(super) note: Option<String>,
    pub(super) silence: Option<Silence>,
    /// Whether the node has stopped, or died some time ago. It is shown only while others mention it.
    pub(super) is_history: bool,
    /// How long requests to the node have been failing. The maximum if it was never asked.
    pub(super) failing: Duration,
    pub(super) latest: Option<&'w Report>,
    pub(super) previous: Option<&'w Report>,
}

impl Seen<'_> {
    pub(super) const fn unknown(short_id: String) -> Self {
        Self {
            short_id,
            local: None,
            state: NodeState::Uninspected,
            note: None,
            silence: None,
            is_history: false,
            failing: Duration::MAX,
            latest: None,
            previous: None,
        }
    }
}

/// `own` is the report of the tool's own node, which only says which servers there are.
/// `latencies` outlasts one overview.
pub(super) fn combine(
    seen: &[Seen<'_>],
    own: Option<&Report>,
    directories: &[StoppedDirectory],
    latencies: &mut Latencies,
) -> Overview {
    let up = seen.iter().filter(|seen| seen.state == NodeState::Up);
    let pairs: Vec<_> = up
        .filter_map(|it| Some((it.latest?, it.previous)))
        .collect();
    let reports: Vec<&Report> = pairs.iter().map(|(report, _)| *report).collect();
    let with_own: Vec<_> = reports.iter().copied().chain(own).collect();
    let own = own.map(|report| short(&report.node.id));
    let roster = Roster::new(seen, &reports, own.as_deref());
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let mut overview = Overview {
        time_ms: now.unwrap_or_default().as_millis() as u64,
        problems: problems(&reports, &roster),
        links: links(&reports, &roster),
        streams: activity::streams(&pairs, &roster),
        functions: activity::functions(&pairs, &roster, latencies),
        groups: activity::groups(&pairs, &roster),
        plans: plans::combine(&reports, &roster),
        ..Overview::default()
    };
    for report in reports {
        add_lists(&mut overview, report, &roster);
    }
    overview
        .tickets
        .sort_by(|a, b| (&a.node, &a.name).cmp(&(&b.node, &b.name)));
    overview
        .waits
        .sort_by(|a, b| (&a.node, &a.subject).cmp(&(&b.node, &b.subject)));
    overview.refusals.sort_by_key(|refusal| refusal.ago_s);
    overview.nodes = roster.into_nodes();
    let networks = overview.nodes.iter().map(|node| node.network.clone());
    let networks: BTreeSet<_> = networks.filter(|name| !name.is_empty()).collect();
    overview.networks = networks.into_iter().collect();
    let absent = overview.nodes.iter().filter_map(problem_of_node);
    overview.problems.extend(absent);
    overview
        .problems
        .extend(servers::uninspected(seen, &with_own));
    overview
        .problems
        .extend(unserved::problems(directories, seen, &with_own));
    let order = |it: &Problem| (it.severity, it.kind.clone(), it.subject.clone());
    overview.problems.sort_by_cached_key(order);
    overview
}

fn problem_of_node(node: &Node) -> Option<Problem> {
    let (severity, kind, remedy) = match node.state {
        // The problem of a group covers a node that only the group misses.
        NodeState::Silent if node.is_local || node.silence == Some(Silence::Unanswered) => (
            Severity::Error,
            problem_kind::UNRESPONSIVE_NODE,
            "Its process may be suspended, overloaded, cut off, or blocking its runtime's threads.",
        ),
        NodeState::Silent if node.silence == Some(Silence::Vanished) => (
            Severity::Warning,
            problem_kind::UNRESPONSIVE_NODE,
            "Check its machine: its process may have ended, or be suspended or cut off.",
        ),
        NodeState::Dead => (
            Severity::Warning,
            problem_kind::DEAD_NODE,
            "Look at its log, and restart it. If it is gone for good, move any data directory away.",
        ),
        _ => return None,
    };
    let process = node.process.map(|id| format!(" (process {id})"));
    Some(Problem {
        severity,
        kind: kind.to_owned(),
        subject: node.name.clone(),
        nodes: vec![node.name.clone()],
        detail: format!("{}{}", node.note.as_ref()?, process.unwrap_or_default()),
        remedy: remedy.to_owned(),
    })
}

/// Merges the problems that several nodes report about the same thing.
fn problems(reports: &[&Report], roster: &Roster) -> Vec<Problem> {
    let is_expiry = |problem: &inspect::Problem| problem.kind == problem_kind::EXPIRED_TICKET;
    let expired = reports.iter().filter(|report| {
        let mut own = report
            .problems
            .iter()
            .filter(|problem| problem.peers.is_empty());
        own.any(is_expiry)
    });
    let expired: BTreeSet<Digest> = expired.map(|report| report.node.id).collect();
    let mut alike: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for report in reports {
        for problem in &report.problems {
            // The node with the ticket says it best.
            if !is_expiry(problem) || !problem.peers.iter().any(|peer| expired.contains(peer)) {
                let key = (report.network.id, &problem.kind, problem.subject.id);
                alike
                    .entry(key)
                    .or_default()
                    .push((&report.node.id, problem));
            }
        }
    }
    let merged = alike.into_values().map(|mut all| {
        all.sort_by_key(|(_, problem)| (!problem.is_error, Reverse(problem.detail.len())));
        let mut nodes = Vec::new();
        let mut known = BTreeSet::new();
        for (node, problem) in &all {
            let ids = [*node].into_iter().chain(&problem.peers);
            nodes.extend(
                ids.filter(|id| known.insert(**id))
                    .map(|id| roster.node(id)),
            );
        }
        let worst = all[0].1;
        // Only a function's handler can tell which fields differ.
        let longest = all
            .iter()
            .map(|(_, problem)| *problem)
            .max_by_key(|problem| problem.detail.len());
        let telling = longest.filter(|_| worst.kind == problem_kind::TYPE_MISMATCH);
        let telling = telling.filter(|problem| problem.detail.len() > worst.detail.len());
        let is_only_slow = [problem_kind::LOST_MAJORITY, problem_kind::MISSING_VOTER]
            .contains(&&*worst.kind)
            && worst.peers.iter().all(|peer| roster.is_unresponsive(peer));
        let telling = telling.unwrap_or(worst);
        // The remedy depends on how many members are left.
        let is_of_disk =
            [problem_kind::DAMAGED_TABLE, problem_kind::NO_ROOM_FOR_ROWS].contains(&&*worst.kind);
        let detail = match &*telling.panic_message {
            "" if is_of_disk && nodes.len() > 1 => {
                format!("{}. {} report this", telling.detail, nodes.join(", "))
            }
            "" => telling.detail.clone(),
            message => format!("{}. The panic says: {message}", telling.detail),
        };
        Problem {
            severity: if worst.is_error {
                Severity::Error
            } else {
                Severity::Warning
            },
            kind: clean_name(&worst.kind),
            subject: roster.subject(&worst.subject),
            nodes,
            detail: roster.text(&detail),
            remedy: roster.text(if is_only_slow {
                STILL_RUNNING
            } else {
                &worst.remedy
            }),
        }
    });
    merged.collect()
}

fn links(reports: &[&Report], roster: &Roster) -> Vec<Link> {
    let mut links = BTreeMap::new();
    for report in reports {
        let Some(from) = roster.listed(&report.node.id) else {
            continue;
        };
        for peer in &report.peers {
            if let Some(to) = roster.listed(&peer.id) {
                links
                    .entry((from.min(to), from.max(to)))
                    .or_insert_with(|| Link {
                        from: from.to_owned(),
                        to: to.to_owned(),
                        is_relayed: peer.is_relayed,
                        path: roster.text(&peer.path),
                        rtt_ms: peer.rtt_us as f64 / 1e3,
                    });
            }
        }
    }
    links.into_values().collect()
}

fn add_lists(overview: &mut Overview, report: &Report, roster: &Roster) {
    let node = roster.node(&report.node.id);
    overview
        .tickets
        .extend(report.tickets.iter().map(|ticket| Ticket {
            node: node.clone(),
            name: clean_name(&ticket.name),
            expires_in_s: ticket.expires_in_ms.map(|ms| ms.div_euclid(1_000)),
        }));
    overview
        .refusals
        .extend(report.refusals.iter().map(|refusal| Refusal {
            node: node.clone(),
            peer: roster.node(&refusal.peer),
            subject: format!(
                "{} {}",
                clean_name(&refusal.class),
                roster.subject(&refusal.subject)
            ),
            reason: roster.text(&refusal.reason),
            count: refusal.count,
            ago_s: refusal.ago_ms / 1_000,
        }));
    overview.waits.extend(report.waits.iter().map(|wait| Wait {
        node: node.clone(),
        subject: format!(
            "{} of {}",
            clean_name(&wait.wanted),
            roster.subject(&wait.subject)
        ),
        detail: roster.text(&wait.detail),
        for_s: wait.for_ms / 1_000,
    }));
}
