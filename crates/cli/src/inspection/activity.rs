//! Combines what the nodes report about each stream, function and group, and computes rates.

use {
    super::{
        overview::{Flow, Function, Group, Locks, Member, Stream, Versions},
        roster::{Roster, clean_name, natural},
    },
    mosaik::{
        Digest,
        inspect::{FlowReport, GroupReport, HandlerReport, MachineReport, Report, Subject},
    },
    std::collections::{BTreeMap, BTreeSet, HashMap},
};

/// A node's latest report, and the one before.
pub(super) type Pair<'r> = (&'r Report, Option<&'r Report>);
/// A network and something in it.
type Key = (Digest, Digest);
/// The median and the 99th percentile of each function, from the last interval that had calls.
pub(super) type Latencies = HashMap<Key, [f64; 2]>;

/// One node's entries for one stream, function or group. A node may have several consumers of a
/// stream, for example.
struct Part<'r, T> {
    report: &'r Report,
    now: Vec<&'r T>,
    before: Vec<&'r T>,
    /// The time since the node's previous report.
    seconds: Option<f64>,
}

fn total(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

fn sum(rates: impl IntoIterator<Item = Option<f64>>) -> Option<f64> {
    rates.into_iter().flatten().reduce(|a, b| a + b)
}

impl<T> Part<'_, T> {
    fn count(&self, of: impl Fn(&T) -> u64) -> u64 {
        total(self.now.iter().map(|entry| of(entry)))
    }

    fn rate(&self, of: impl Fn(&T) -> u64) -> Option<f64> {
        let before = total(self.before.iter().map(|entry| of(entry)));
        Some(self.count(of).saturating_sub(before) as f64 / self.seconds?)
    }
}

/// Divides a node's entries by `id`. Leaves out the ids that only `before` has.
fn divide<'r, T>(
    report: &'r Report,
    seconds: Option<f64>,
    now: impl IntoIterator<Item = &'r T>,
    before: impl Iterator<Item = &'r T>,
    id: impl Fn(&T) -> Digest,
) -> BTreeMap<Digest, Part<'r, T>> {
    let mut parts = BTreeMap::new();
    for entry in now {
        let part = parts.entry(id(entry)).or_insert_with(|| Part {
            report,
            now: Vec::new(),
            before: Vec::new(),
            seconds,
        });
        part.now.push(entry);
    }
    for entry in before {
        if let Some(part) = parts.get_mut(&id(entry)) {
            part.before.push(entry);
        }
    }
    parts
}

/// Groups one list of all reports by subject.
fn parts<'r, T>(
    pairs: &[Pair<'r>],
    list: fn(&Report) -> &Vec<T>,
    subject: fn(&T) -> &Subject,
) -> BTreeMap<Key, Vec<Part<'r, T>>> {
    let mut all: BTreeMap<Key, Vec<Part<'r, T>>> = BTreeMap::new();
    for &(report, previous) in pairs {
        let elapsed = previous.map(|it| report.uptime_ms.saturating_sub(it.uptime_ms));
        let seconds = elapsed.filter(|ms| *ms > 0).map(|ms| ms as f64 / 1e3);
        let (now, before) = (list(report), previous.into_iter().flat_map(list));
        for (id, part) in divide(report, seconds, now, before, |entry| subject(entry).id) {
            all.entry((report.network.id, id)).or_default().push(part);
        }
    }
    all
}

/// Returns each key of two maps with its parts in both.
fn zip<A, B>(
    mut first: BTreeMap<Key, Vec<A>>,
    mut second: BTreeMap<Key, Vec<B>>,
) -> impl Iterator<Item = (Key, Vec<A>, Vec<B>)> {
    let keys: BTreeSet<Key> = first.keys().chain(second.keys()).copied().collect();
    keys.into_iter().map(move |key| {
        let (a, b) = (first.remove(&key), second.remove(&key));
        (key, a.unwrap_or_default(), b.unwrap_or_default())
    })
}

fn names<'i>(ids: impl IntoIterator<Item = &'i Digest>, roster: &Roster) -> Vec<String> {
    let mut names: Vec<_> = ids.into_iter().map(|id| roster.node(id)).collect();
    names.sort_by_cached_key(|name| natural(name));
    names
}

fn nodes<'p, T>(parts: &'p [Part<'_, T>]) -> impl Iterator<Item = &'p Digest> {
    parts.iter().map(|part| &part.report.node.id)
}

/// Splits a producer's or consumer's part into one for each peer.
fn by_peer<'r, T>(
    part: &Part<'r, T>,
    flows: fn(&T) -> &Vec<FlowReport>,
) -> BTreeMap<Digest, Part<'r, FlowReport>> {
    let now = part.now.iter().flat_map(|entry| flows(entry));
    let before = part.before.iter().flat_map(|entry| flows(entry));
    divide(part.report, part.seconds, now, before, |flow| flow.peer)
}

pub(super) fn streams(pairs: &[Pair<'_>], roster: &Roster) -> Vec<Stream> {
    let producers = parts(pairs, |it| &it.producers, |it| &it.stream);
    let consumers = parts(pairs, |it| &it.consumers, |it| &it.stream);
    let streams = zip(producers, consumers).filter_map(|(_, producers, consumers)| {
        let produced = producers
            .iter()
            .map(|it| (it.report, &it.now[0].stream, &it.now[0].item_type));
        let consumed = consumers
            .iter()
            .map(|it| (it.report, &it.now[0].stream, &it.now[0].item_type));
        let (report, subject, item_type) = produced.chain(consumed).next()?;
        // Where both ends report a subscription, the producer's figures count.
        let mut ends = BTreeMap::new();
        let (mut unread, mut lost) = (BTreeMap::new(), BTreeMap::new());
        for part in &consumers {
            let to = part.report.node.id;
            unread.insert(to, part.now.iter().map(|it| it.unread).max()?);
            lost.insert(to, part.count(|it| it.lost));
            let flows = by_peer(part, |it| &it.producers).into_iter();
            ends.extend(flows.map(|(from, flow)| ((from, to), flow)));
        }
        let mut rates = BTreeMap::new();
        for part in &producers {
            let from = part.report.node.id;
            rates.insert(from, part.rate(|it| it.items));
            let flows = by_peer(part, |it| &it.consumers).into_iter();
            ends.extend(flows.map(|(to, flow)| ((from, to), flow)));
        }
        let mut flows = Vec::new();
        for ((from, to), part) in &ends {
            let in_transit = part.now.iter().map(|flow| flow.lag).max()?;
            let flow = Flow {
                from: roster.node(from),
                to: roster.node(to),
                items_per_s: part.rate(|flow| flow.items),
                lag: in_transit.saturating_add(unread.get(to).copied().unwrap_or(0)),
                lost: part.count(|flow| flow.lost),
            };
            rates.entry(*from).or_insert(flow.items_per_s);
            lost.entry(*to).or_insert(flow.lost);
            flows.push(flow);
        }
        flows.sort_by(|a, b| (&a.from, &a.to).cmp(&(&b.from, &b.to)));
        let lags = flows
            .iter()
            .map(|flow| flow.lag)
            .chain(unread.into_values());
        Some(Stream {
            name: roster.subject(subject),
            network: roster.subject(&report.network),
            item_type: roster.text(item_type),
            producers: names(rates.keys(), roster),
            consumers: names(lost.keys(), roster),
            items_per_s: sum(rates.into_values()),
            bytes_per_s: sum(ends.values().map(|part| part.rate(|flow| flow.bytes))),
            lag: lags.max().unwrap_or(0),
            lost: total(lost.into_values()),
            flows,
        })
    });
    let mut streams: Vec<_> = streams.collect();
    streams.sort_by(|a, b| (&a.network, &a.name).cmp(&(&b.network, &b.name)));
    streams
}

/// Returns the median and the 99th percentile of the calls that ended between two reports or, with
/// `is_total`, of all calls.
fn percentiles(handlers: &[Part<'_, HandlerReport>], is_total: bool) -> Option<[f64; 2]> {
    let mut buckets: BTreeMap<u64, u64> = BTreeMap::new();
    for part in handlers {
        for (bound, calls) in part.now.iter().flat_map(|it| &it.latency) {
            let count = buckets.entry(*bound).or_default();
            *count = count.saturating_add(*calls);
        }
        let before = part.before.iter().filter(|_| !is_total);
        for (bound, calls) in before.flat_map(|it| &it.latency) {
            let count = buckets.entry(*bound).or_default();
            *count = count.saturating_sub(*calls);
        }
    }
    let calls = total(buckets.values().copied()) as f64;
    let at = |share: f64| {
        let mut below = 0.0;
        let (bound, _) = buckets.iter().find(|(_, count)| {
            below += **count as f64;
            below > 0.0 && below >= share * calls
        })?;
        Some(*bound as f64 / 1e3)
    };
    Some([at(0.5)?, at(0.99)?])
}

pub(super) fn functions(
    pairs: &[Pair<'_>],
    roster: &Roster,
    latencies: &mut Latencies,
) -> Vec<Function> {
    let handlers = parts(pairs, |it| &it.handlers, |it| &it.function);
    let callers = parts(pairs, |it| &it.callers, |it| &it.function);
    let earlier = std::mem::take(latencies);
    let functions = zip(handlers, callers).filter_map(|(key, handlers, callers)| {
        let served = handlers.iter().map(|it| (it.report, &it.now[0].function));
        let called = callers.iter().map(|it| (it.report, &it.now[0].function));
        let (report, subject) = served.chain(called).next()?;
        let latency = percentiles(&handlers, false)
            .or_else(|| earlier.get(&key).copied())
            .or_else(|| percentiles(&handlers, true));
        latencies.extend(latency.map(|latency| (key, latency)));
        let count = |of: fn(&HandlerReport) -> u64| total(handlers.iter().map(|it| it.count(of)));
        let rate = |of: fn(&HandlerReport) -> u64| sum(handlers.iter().map(|it| it.rate(of)));
        let unserved = total(callers.iter().map(|it| it.count(|it| it.unserved)));
        let unserved_per_s = sum(callers.iter().map(|it| it.rate(|it| it.unserved)));
        let all = handlers.iter().flat_map(|part| &part.now);
        Some(Function {
            name: roster.subject(subject),
            network: roster.subject(&report.network),
            handlers: names(nodes(&handlers), roster),
            callers: names(nodes(&callers), roster),
            calls: count(|it| it.calls).saturating_add(unserved),
            errors: count(|it| it.errors).saturating_add(unserved),
            calls_per_s: sum([rate(|it| it.calls), unserved_per_s]),
            errors_per_s: sum([rate(|it| it.errors), unserved_per_s]),
            p50_ms: latency.map(|[median, _]| median),
            p99_ms: latency.map(|[_, tail]| tail),
            running: count(|it| it.running),
            oldest_ms: all.filter_map(|handler| handler.oldest_ms).max(),
        })
    });
    let mut functions: Vec<_> = functions.collect();
    functions.sort_by(|a, b| (&a.network, &a.name).cmp(&(&b.network, &b.name)));
    functions
}

pub(super) fn groups(pairs: &[Pair<'_>], roster: &Roster) -> Vec<Group> {
    let groups = parts(pairs, |it| &it.groups, |it| &it.group);
    let groups = groups.into_values().filter_map(|parts| {
        // The leader knows its group best.
        let rank = |it: &GroupReport| (it.role == "leader", it.leader.is_some(), it.committed);
        let part = parts.iter().max_by_key(|part| rank(part.now[0]))?;
        let view = part.now[0];
        let mut applied: BTreeMap<_, _> = nodes(&parts)
            .zip(parts.iter().map(|it| it.now[0]))
            .collect();
        let lag = |own: &GroupReport| view.committed.saturating_sub(own.applied);
        let mut members = Vec::new();
        for member in &view.members {
            let own = applied.remove(&member.node);
            members.push(Member {
                node: roster.node(&member.node),
                standing: clean_name(&member.standing),
                is_missing: member.is_missing,
                lag: own.map(lag),
                versions: own.and_then(versions),
            });
        }
        members.extend(applied.into_iter().map(|(node, own)| {
            Member {
                node: roster.node(node),
                standing: if own.leader.is_some() {
                    "observer"
                } else {
                    "joining"
                }
                .to_owned(),
                is_missing: false,
                lag: Some(lag(own)),
                versions: versions(own),
            }
        }));
        members.sort_by_cached_key(|it| (it.standing != "voter", natural(&it.node)));
        let views = parts.iter().map(|part| part.now[0]);
        let content = views
            .filter(|it| it.queue.is_some() || it.locks.is_some())
            .max_by_key(|it| rank(it));
        let kinds = parts.iter().map(|part| &part.now[0].kind);
        let machines = parts.iter().filter_map(|it| it.now[0].machine.as_ref());
        let version = machines.clone().map(|it| it.active).max();
        Some(Group {
            name: roster.subject(&view.group),
            id: view.group.id.to_string(),
            network: roster.subject(&part.report.network),
            kind: match version {
                Some(_) => "machine".to_owned(),
                None => clean_name(kinds.max_by_key(|kind| kind.len())?),
            },
            version: version.filter(|it| *it > 0),
            machine: view.machine.clone().map(|own| load(own, machines)),
            leader: view.leader.as_ref().map(|leader| roster.node(leader)),
            voters: members.iter().filter(|it| it.standing == "voter").count(),
            can_lose: view.can_lose.filter(|_| view.leader.is_some()),
            committed: view.committed,
            commits_per_s: part
                .rate(|it| it.committed)
                .filter(|_| !part.before.is_empty()),
            lag: members.iter().filter_map(|it| it.lag).max().unwrap_or(0),
            members,
            failed_writes: total(parts.iter().map(|part| part.now[0].failed_writes)),
            access: roster.text(&view.access),
            pending: BTreeMap::new(),
            topic: view.topic.clone().filter(|it| it.exists).map(|mut topic| {
                let groups = topic.groups.iter_mut().map(|it| &mut it.name);
                for name in groups
                    .chain([&mut topic.name, &mut topic.item_type])
                    .chain(&mut topic.blocked_by)
                {
                    *name = clean_name(name);
                }
                topic
            }),
            queue: content.and_then(|it| it.queue.clone()),
            locks: content.and_then(|it| it.locks.as_ref()).map(|locks| Locks {
                held: locks.held,
                holders: locks.holders.iter().map(|id| roster.node(id)).collect(),
            }),
        })
    });
    let mut groups: Vec<_> = groups.collect();
    for group in &mut groups {
        group.pending = pending_commands(group);
    }
    groups.sort_by(|a, b| (&a.network, &a.name).cmp(&(&b.network, &b.name)));
    groups
}

/// Returns one member's view of a shard, with the longest times of all `members`.
fn load<'r>(
    mut view: MachineReport,
    members: impl Iterator<Item = &'r MachineReport>,
) -> MachineReport {
    for member in members {
        view.longest_apply_us = view.longest_apply_us.max(member.longest_apply_us);
        view.longest_query_us = view.longest_query_us.max(member.longest_query_us);
    }
    let gauges = view.gauges.iter_mut().map(|gauge| &mut gauge.name);
    for name in gauges.chain([&mut view.name]) {
        *name = clean_name(name);
    }
    view
}

fn versions(own: &GroupReport) -> Option<Versions> {
    own.machine.as_ref().map(|it| Versions {
        oldest: it.oldest,
        newest: it.newest,
    })
}

/// Quotes a name for a POSIX shell, unless it needs no quotes.
fn quoted(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-/:@".contains(it);
    if !name.is_empty() && name.chars().all(is_plain) {
        return name.to_owned();
    }
    format!("'{}'", name.replace('\'', r"'\''"))
}

/// Reports have no items and no error texts (I1), so the views lead to a command that has the right to list them.
fn pending_commands(group: &Group) -> BTreeMap<String, String> {
    let command = |kind: &str, name: &str| {
        format!(
            "mosaik {kind} pending -n {} {}",
            quoted(&group.network),
            quoted(name)
        )
    };
    let queue = group
        .queue
        .iter()
        .filter(|it| it.depth > 0 || it.dead_letters > 0);
    let consumers = group.topic.iter().flat_map(|topic| {
        let lagging = topic
            .groups
            .iter()
            .filter(|it| it.lag > 0 || it.dead_letters > 0);
        lagging.map(|it| {
            let command = format!(
                "{} --group {}",
                command("topic", &topic.name),
                quoted(&it.name)
            );
            (it.name.clone(), command)
        })
    });
    let queue = queue.map(|_| (String::new(), command("queue", &group.name)));
    queue.chain(consumers).collect()
}

#[test]
fn names_stay_text_in_commands() {
    assert_eq!(
        ["orders.eu/1", "a b", "$(id)'; x", ""].map(quoted),
        ["orders.eu/1", "'a b'", r"'$(id)'\''; x'", "''"]
    );
}
