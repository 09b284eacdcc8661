//! [`Roster`]: the nodes of an overview, and the names that replace ids in it.

use {
    super::{
        combine::Seen,
        overview::{Node, NodeState},
        unserved::is_durable_voter,
    },
    mosaik::{
        Digest,
        inspect::{LocalNode, Report, Subject},
    },
    std::collections::{BTreeMap, HashMap},
};

const MAX_NAME_CHARS: usize = 80;
const MAX_TEXT_CHARS: usize = 1_000;
/// The number of digits by which texts refer to a node.
const SHORT: usize = 10;

pub(super) fn short(id: &Digest) -> String {
    id.to_hex()[..SHORT].to_owned()
}

/// Truncates text from a node, and escapes the characters that control a terminal or the direction
/// of text.
fn clean(text: &str, max_chars: usize) -> String {
    let mut clean = String::with_capacity(text.len().min(max_chars));
    for (at, letter) in text.chars().enumerate() {
        match letter {
            _ if at == max_chars => return clean + "…",
            '\u{61c}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => {
                clean.extend(letter.escape_unicode());
            }
            _ if letter.is_control() => clean.extend(letter.escape_debug()),
            _ => clean.push(letter),
        }
    }
    clean
}

pub(super) fn clean_name(name: &str) -> String {
    clean(name, MAX_NAME_CHARS)
}

pub(super) fn clean_text(text: &str) -> String {
    clean(text, MAX_TEXT_CHARS)
}

/// Returns a key that sorts `node-2` before `node-10`.
pub(super) fn natural(name: &str) -> (String, usize, String) {
    let stem = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    (stem.to_owned(), name.len(), name.to_owned())
}

pub(super) struct Roster {
    /// By short id.
    nodes: BTreeMap<String, Node>,
    /// The names of networks, streams, functions and groups. A node that knows only an id profits
    /// from another that knows the name.
    subjects: HashMap<Digest, String>,
}

fn subjects(report: &Report) -> impl Iterator<Item = &Subject> {
    let producers = report.producers.iter().map(|it| &it.stream);
    let consumers = report.consumers.iter().map(|it| &it.stream);
    let handlers = report.handlers.iter().map(|it| &it.function);
    let callers = report.callers.iter().map(|it| &it.function);
    let groups = report.groups.iter().map(|it| &it.group);
    let streams = producers.chain(consumers).chain([&report.network]);
    streams.chain(handlers).chain(callers).chain(groups)
}

/// Returns the nodes that a report mentions, and whether a group misses each.
fn mentioned(report: &Report) -> impl Iterator<Item = (&Digest, bool)> {
    let peers = report.peers.iter().map(|peer| &peer.id);
    let producers = report.producers.iter().flat_map(|it| &it.consumers);
    let consumers = report.consumers.iter().flat_map(|it| &it.producers);
    let flows = producers.chain(consumers).map(|flow| &flow.peer);
    let members = report.groups.iter().flat_map(|group| &group.members);
    let members = members.map(|member| (&member.node, member.is_missing));
    peers.chain(flows).map(|id| (id, false)).chain(members)
}

/// Describes the groups that a dead node kept on disk, and that no node which answers does.
fn unkept(seen: &Seen<'_>, reports: &[&Report]) -> Option<String> {
    let dead = seen.local.filter(|_| seen.state == NodeState::Dead)?;
    let mut kept = dead.kept()?;
    for report in reports
        .iter()
        .filter(|it| dead.is_in(&it.network.id) == Some(true))
    {
        kept.groups.retain(|id| !is_durable_voter(report, id));
    }
    let groups = match kept.groups.as_slice() {
        [] => return None,
        [group] => format!("group {}", short(group)),
        groups => format!("{} groups", groups.len()),
    };
    let directory = kept.directory.display();
    Some(format!(
        "no other durable voter answers for {groups} in {directory}"
    ))
}

impl Roster {
    /// `reports` are those of the nodes that are up. `own` is the short id of the tool's own node.
    pub(super) fn new(seen: &[Seen<'_>], reports: &[&Report], own: Option<&str>) -> Self {
        let mut roster = Self {
            nodes: BTreeMap::new(),
            subjects: HashMap::new(),
        };
        let all = seen
            .iter()
            .filter_map(|seen| seen.latest)
            .flat_map(subjects);
        for subject in all.filter(|subject| !subject.name.is_empty()) {
            let name = roster.subjects.entry(subject.id);
            name.or_insert_with(|| clean_name(&subject.name));
        }
        let mut others: BTreeMap<&Digest, (&Subject, bool)> = BTreeMap::new();
        for report in reports {
            for (id, is_missing) in mentioned(report) {
                others.entry(id).or_insert((&report.network, false)).1 |= is_missing;
            }
        }
        let others = others.into_iter().map(|(id, it)| (short(id), (id, it)));
        let others: BTreeMap<_, _> = others.collect();
        // A node may be seen twice, such as a restarted one. The liveliest sighting counts.
        let mut ranked: Vec<_> = seen.iter().collect();
        ranked.sort_by_key(|seen| (seen.state != NodeState::Up, seen.is_history, seen.failing));
        for seen in ranked {
            let key = seen.short_id.clone();
            let is_missing = others.get(&key).map(|(_, (_, is_missing))| *is_missing);
            let unkept = unkept(seen, reports);
            if !seen.is_history || is_missing.is_some() || unkept.is_some() {
                let mut node = roster.describe(seen);
                if let (Some(note), Some(unkept)) = (&mut node.note, unkept) {
                    *note = format!("{note}, and {}", clean_text(&unkept));
                }
                roster.nodes.entry(key).or_insert(node);
            }
        }
        for (key, (id, (network, is_missing))) in others {
            let (state, note) = if is_missing {
                (NodeState::Silent, "a group has lost contact with it")
            } else {
                let why = "it runs elsewhere, or as another user";
                (NodeState::Uninspected, why)
            };
            let unknown = Node {
                state,
                note: Some(note.to_owned()),
                ..roster.describe(&Seen::unknown(key.clone()))
            };
            let network = roster.subject(network);
            let node = roster.nodes.entry(key).or_insert(unknown);
            (node.id, node.network) = (id.to_string(), network);
        }
        roster.nodes.retain(|key, _| Some(&**key) != own);
        roster.make_names_unique();
        roster
    }

    fn describe(&self, seen: &Seen<'_>) -> Node {
        let name = seen.latest.map(|report| &*report.node.name);
        let name = name.or(seen.local.map(LocalNode::short_name));
        let name = name.filter(|name| !name.trim().is_empty());
        let report = seen.latest.filter(|_| seen.state == NodeState::Up);
        let all = |texts: fn(&Report) -> &Vec<String>| {
            let texts = report.into_iter().flat_map(texts);
            texts.map(|text| clean_name(text)).collect()
        };
        let unless_empty = |field: fn(&Report) -> &str| {
            report
                .map(field)
                .filter(|text| !text.is_empty())
                .map(clean_name)
        };
        Node {
            name: name.map_or_else(|| seen.short_id.clone(), clean_name),
            id: seen
                .latest
                .map_or_default(|report| report.node.id.to_string()),
            network: seen
                .latest
                .map_or_default(|report| self.subject(&report.network)),
            state: seen.state,
            note: seen.note.as_deref().map(clean_text),
            silence: seen.silence,
            is_local: seen.local.is_some(),
            process: seen
                .local
                .map(LocalNode::process)
                .or(report.map(|it| it.process)),
            version: report.map(|report| clean_name(&report.version)),
            commit: unless_empty(|report| &report.commit),
            uptime_s: report.map(|report| report.uptime_ms / 1_000),
            admits: unless_empty(|report| &report.audience),
            location: unless_empty(|report| &report.location),
            tags: all(|report| &report.tags),
            addresses: all(|report| &report.addresses),
            peers: report.map_or(0, |report| report.peers.len()),
        }
    }

    /// Appends digits of the id to names that several nodes have, until no two are equal.
    fn make_names_unique(&mut self) {
        for digits in [4, SHORT] {
            let mut counts: HashMap<String, usize> = HashMap::new();
            for node in self.nodes.values() {
                *counts.entry(node.name.clone()).or_default() += 1;
            }
            for (key, node) in &mut self.nodes {
                if counts[&node.name] > 1 {
                    node.name = format!("{}#{}", node.name, key.get(..digits).unwrap_or(key));
                }
            }
        }
    }

    /// Returns a node's name, unless the overview does not list the node.
    pub(super) fn listed(&self, id: &Digest) -> Option<&str> {
        self.nodes.get(&short(id)).map(|node| &*node.name)
    }

    /// Returns whether a node's process is known to be running, although it does not answer.
    pub(super) fn is_unresponsive(&self, id: &Digest) -> bool {
        let node = self.nodes.get(&short(id));
        node.is_some_and(|node| node.is_local && node.state == NodeState::Silent)
    }

    pub(super) fn node(&self, id: &Digest) -> String {
        self.listed(id).map_or_else(|| short(id), str::to_owned)
    }

    pub(super) fn subject(&self, subject: &Subject) -> String {
        let known = self.subjects.get(&subject.id).cloned();
        known.unwrap_or_else(|| clean_name(&subject.label()))
    }

    /// Cleans a node's text, and replaces the short ids of nodes in it with their names. A command in
    /// backticks keeps its ids, because a name may not be unique or one word.
    pub(super) fn text(&self, text: &str) -> String {
        let text = clean_text(text);
        let is_separator = |letter: char| !letter.is_alphanumeric();
        let mut named = String::with_capacity(text.len());
        let mut is_command = false;
        for piece in text.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            // Servers describe each other as `name (id)`.
            let node = self
                .nodes
                .get(word)
                .filter(|node| !is_command && !named.ends_with(&format!("{} (", node.name)));
            named += node.map_or(word, |node| &node.name);
            named += &piece[word.len()..];
            is_command ^= piece.ends_with('`');
        }
        named
    }

    pub(super) fn into_nodes(self) -> Vec<Node> {
        let mut nodes: Vec<_> = self.nodes.into_values().collect();
        nodes.sort_by_cached_key(|node| (node.network.clone(), natural(&node.name)));
        nodes
    }
}
