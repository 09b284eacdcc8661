//! The columns of the table for each [`Section`] of an overview.

use {
    super::{
        plans, problems,
        table::{Builder, Table},
    },
    crate::{
        inspection::overview::{Flow, Group, Link, NodeState, Overview, Stream},
        io::units,
    },
    core::time::Duration,
    mosaik::{
        inspect::{ConsumerGroupReport, MachineReport, QueueReport, TopicReport},
        topics::{JobState, Progress},
    },
    ratatui_core::{
        style::{Style, Stylize},
        text::Span,
    },
    std::time::SystemTime,
};

/// Stands for a value that is not known.
const UNKNOWN: &str = "-";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Section {
    #[default]
    Problems,
    Nodes,
    #[value(alias = "links")]
    Peers,
    Streams,
    Functions,
    #[value(alias = "collections")]
    Groups,
    Tickets,
    Refusals,
    Waits,
    Topics,
    #[value(alias = "plan")]
    Servers,
}

impl Section {
    pub(crate) const ALL: [Self; 11] = [
        Self::Problems,
        Self::Nodes,
        Self::Peers,
        Self::Streams,
        Self::Functions,
        Self::Groups,
        Self::Tickets,
        Self::Refusals,
        Self::Waits,
        Self::Topics,
        Self::Servers,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Problems => "problems",
            Self::Nodes => "nodes",
            Self::Peers => "peers",
            Self::Streams => "streams",
            Self::Functions => "functions",
            Self::Groups => "groups",
            Self::Tickets => "tickets",
            Self::Refusals => "refusals",
            Self::Waits => "waits",
            Self::Topics => "topics",
            Self::Servers => "servers",
        }
    }

    /// Returns one row for each item of the overview's list. The rows of problems follow
    /// [`problems::ordered`].
    pub(crate) fn table(self, overview: &Overview) -> Table {
        match self {
            Self::Problems => problems(overview),
            Self::Nodes => nodes(overview),
            Self::Peers => links(&overview.links),
            Self::Streams => streams(overview),
            Self::Functions => functions(overview),
            Self::Groups => groups(overview),
            Self::Tickets => tickets(overview),
            Self::Refusals => refusals(overview),
            Self::Waits => waits(overview),
            Self::Servers => plans::servers(overview),
            Self::Topics => topics(overview.groups.iter().filter_map(|it| {
                Some((
                    [network(overview, &it.network), &it.access],
                    it.topic.as_ref()?,
                    Some(it),
                ))
            })),
        }
    }
}

fn problems(overview: &Overview) -> Table {
    let all = problems::ordered(overview);
    Builder::new(all, |p| format!("{}\n{}", p.kind, p.subject))
        .text("SEVERITY", |p| {
            Span::styled(problems::word(p.severity), problems::style(p.severity))
        })
        .text("PROBLEM", |p| &p.kind)
        .text("SUBJECT", |p| &p.subject)
        .text("DETAIL", |p| &p.detail)
        .detail("REMEDY", |p| &p.remedy)
        .detail("NODES", |p| p.nodes.join(", "))
        .build()
}

fn nodes(overview: &Overview) -> Table {
    Builder::new(&overview.nodes, |n| n.name.clone())
        .text("NODE", |n| &n.name)
        .text("STATE", |n| state(n.state))
        .number("PEERS", |n| n.peers.to_string())
        .number("UPTIME", |n| known(n.uptime_s, span))
        .number("PID", |n| known(n.process, |id| id.to_string()))
        .text("NETWORK", |n| network(overview, &n.network))
        .prose("NOTE", |n| n.note.as_deref().unwrap_or_default())
        .text("ADMITS", |n| n.admits.as_deref().unwrap_or_default())
        .text("LOCATION", |n| n.location.as_deref().unwrap_or_default())
        .text("TAGS", |n| n.tags.join(", "))
        .text("VERSION", |n| n.version.as_deref().unwrap_or_default())
        .text("COMMIT", |n| n.commit.as_deref().unwrap_or_default())
        .detail("ID", |n| &n.id)
        .detail("ADDRESSES", |n| n.addresses.join(", "))
        .build()
}

pub(crate) fn links<'a>(links: impl IntoIterator<Item = &'a Link>) -> Table {
    Builder::new(links, |l| format!("{}\n{}", l.from, l.to))
        .text("NODE", |l| &l.from)
        .text("PEER", |l| &l.to)
        .number("RTT", |l| units::millis(l.rtt_ms))
        .prose("PATH", |l| warn_if(l.is_relayed, l.path.clone()))
        .build()
}

fn streams(overview: &Overview) -> Table {
    Builder::new(&overview.streams, |s| format!("{}\n{}", s.network, s.name))
        .text("STREAM", |s| subject(overview, &s.name))
        .text("NETWORK", |s| network(overview, &s.network))
        .number("ITEMS/S", |s| known(s.items_per_s, units::scaled))
        .number("BYTES/S", |s| known(s.bytes_per_s, units::bytes))
        .number("LAG", |s| units::count(s.lag))
        .number("LOST", |s| faults(s.lost))
        .text("PRODUCERS", |s| names(&s.producers))
        .text("CONSUMERS", |s| names(&s.consumers))
        .text("TYPE", |s| &s.item_type)
        .build()
}

/// Returns the flows of `streams` that `is_wanted` accepts.
pub(crate) fn flows(streams: &[Stream], is_wanted: impl Fn(&Flow) -> bool) -> Table {
    let all = streams
        .iter()
        .flat_map(|stream| stream.flows.iter().map(move |flow| (stream, flow)));
    let mut wanted: Vec<_> = all.filter(|(_, flow)| is_wanted(flow)).collect();
    wanted.sort_by_key(|(_, flow)| core::cmp::Reverse((flow.lag, flow.lost)));
    Builder::new(wanted, |_| String::new())
        .text("FLOW", |(stream, _)| &stream.name)
        .text("FROM", |(_, f)| &f.from)
        .text("TO", |(_, f)| &f.to)
        .number("ITEMS/S", |(_, f)| known(f.items_per_s, units::scaled))
        .number("LAG", |(_, f)| units::count(f.lag))
        .number("LOST", |(_, f)| faults(f.lost))
        .build()
}

fn functions(overview: &Overview) -> Table {
    Builder::new(&overview.functions, |f| {
        format!("{}\n{}", f.network, f.name)
    })
    .text("FUNCTION", |f| subject(overview, &f.name))
    .text("NETWORK", |f| network(overview, &f.network))
    .number("CALLS/S", |f| known(f.calls_per_s, units::scaled))
    .number("ERRORS", |f| faults(f.errors))
    .number("P50", |f| known(f.p50_ms, units::millis))
    .number("P99", |f| known(f.p99_ms, units::millis))
    .number("RUNNING", |f| units::count(f.running))
    .number("OLDEST", |f| {
        known(f.oldest_ms, |age| match age {
            0..120_000 => units::millis(age as f64),
            _ => span(age / 1000),
        })
    })
    .text("HANDLERS", |f| names(&f.handlers))
    .text("CALLERS", |f| names(&f.callers))
    .number("CALLS", |f| units::count(f.calls))
    .number("ERRORS/S", |f| known(f.errors_per_s, units::scaled))
    .build()
}

fn groups(overview: &Overview) -> Table {
    Builder::new(&overview.groups, |g| format!("{}\n{}", g.network, g.id))
        .text("GROUP", |g| subject(overview, &g.name))
        .text("NETWORK", |g| network(overview, &g.network))
        .text("KIND", |g| &g.kind)
        .number("VERSION", |g| {
            g.version.map_or_default(|version| version.to_string())
        })
        .prose("UPGRADE", |g| upgrade(g).unwrap_or_default())
        .text("LEADER", |g| {
            g.leader.as_ref().map_or_else(|| "none".red(), Span::raw)
        })
        .number("VOTERS", |g| {
            let voters = g.members.iter().filter(|member| member.standing == "voter");
            match voters.filter(|member| member.is_missing).count() {
                0 => Span::raw(g.voters.to_string()),
                missing => format!("{} of {}", g.voters.saturating_sub(missing), g.voters).yellow(),
            }
        })
        .number("CAN LOSE", |g| known(g.can_lose, |count| count.to_string()))
        .number("FAILED", |g| match g.failed_writes {
            0 => Span::default(),
            count => faults(count),
        })
        .number("DEPTH", |g| of_queue(g, |q| units::count(q.depth).into()))
        .number("OLDEST", |g| {
            of_queue(g, |q| known(q.oldest_ms, |ms| span(ms / 1000)).into())
        })
        .number("DEAD", |g| of_queue(g, |q| faults(q.dead_letters)))
        .text("HELD BY", |g| {
            g.locks.as_ref().map_or_default(|it| names(&it.holders))
        })
        .number("COMMITS/S", |g| known(g.commits_per_s, units::scaled))
        .number("LAG", |g| units::count(g.lag))
        .number("COMMITTED", |g| units::count(g.committed))
        .text("ID", |g| format!("{:.10}", g.id))
        .number("SIZE", |g| {
            of_machine(g, |m| {
                known(m.bytes, |size| units::bytes(size as f64)).into()
            })
        })
        .number("TIMERS", |g| {
            of_machine(g, |m| units::count(m.timers).into())
        })
        .number("BACKLOG", |g| {
            of_machine(g, |m| units::count(m.backlog()).into())
        })
        .number("SKIPS", |g| of_machine(g, |m| faults(m.skips)))
        .number("APPLY", |g| of_machine(g, |m| micros(m.longest_apply_us)))
        .number("QUERY", |g| of_machine(g, |m| micros(m.longest_query_us)))
        .prose("GAUGES", |g| of_machine(g, gauges))
        .detail("CLAIMED", |g| {
            of_queue(g, |q| units::count(q.claimed).into())
        })
        .detail("LOCKS HELD", |g| {
            g.locks.as_ref().map_or_default(|it| units::count(it.held))
        })
        .detail("FULL ID", |g| &g.id)
        .detail("SEE", |g| g.pending.get("").map_or("", String::as_str))
        .build()
}

/// Says how many voters can run a machine's newest version, unless that is active.
fn upgrade(group: &Group) -> Option<String> {
    let builds = group.members.iter().filter_map(|it| it.versions);
    let newest = builds.map(|it| it.newest).max()?;
    let voters = group.members.iter().filter(|it| it.standing == "voter");
    let ready = voters.filter(|it| it.versions.is_some_and(|it| it.newest == newest));
    (newest > group.version?)
        .then(|| format!("{} of {} can run {newest}", ready.count(), group.voters))
}

/// Returns an empty cell for other groups, so that the column is omitted if there is no queue.
fn of_queue(group: &Group, cell: impl Fn(&QueueReport) -> Span<'static>) -> Span<'static> {
    group.queue.as_ref().map_or_default(cell)
}

/// Like [`of_queue`], for the shards of machines.
fn of_machine(group: &Group, cell: impl Fn(&MachineReport) -> Span<'static>) -> Span<'static> {
    group.machine.as_ref().map_or_default(cell)
}

fn micros(time: u64) -> Span<'static> {
    units::millis(time as f64 / 1e3).into()
}

fn gauges(machine: &MachineReport) -> Span<'static> {
    let gauges = machine.gauges.iter();
    let gauges = gauges.map(|gauge| format!("{} {}", gauge.name, gauge.value));
    gauges.collect::<Vec<_>>().join(", ").into()
}

/// Returns a row for each consumer group, and for each topic without one.
/// Each topic comes with its network's name and who may use it, and with its row of the overview, if those are known.
pub(crate) fn topics<'a>(
    topics: impl Iterator<Item = ([&'a str; 2], &'a TopicReport, Option<&'a Group>)>,
) -> Table {
    let rows = topics.flat_map(|([network, access], topic, row)| {
        let groups = topic
            .groups
            .iter()
            .map(Some)
            .chain(topic.groups.is_empty().then_some(None));
        groups.map(move |group| {
            let command = row
                .zip(group)
                .and_then(|(row, it)| row.pending.get(&it.name));
            (
                [network, access, command.map_or("", String::as_str)],
                topic,
                group,
            )
        })
    });
    let of_group = |cell: fn(&ConsumerGroupReport) -> Span<'static>| {
        move |(_, _, group): (_, _, Option<_>)| group.map_or_default(cell)
    };
    Builder::new(rows, |([network, ..], t, g)| {
        format!("{network}\n{}\n{:?}", t.name, g.map(|it| &it.name))
    })
    .text("TOPIC", |(_, t, _)| &t.name)
    .text("NETWORK", |([network, ..], ..)| network)
    .text("STATE", |(_, t, _)| match t.blocked_by {
        Some(_) => "full".red(),
        None if t.bytes > 0 && !t.incomplete.is_empty() => "incomplete".yellow(),
        None => Span::default(),
    })
    .number("ITEMS", |(_, t, _)| {
        units::count(t.next.saturating_sub(t.first))
    })
    .number("SIZE", |(_, t, _)| units::bytes(t.bytes as f64))
    .number("LIMIT", |(_, t, _)| units::bytes(t.max_bytes as f64))
    .text("GROUP", of_group(|g| g.name.clone().into()))
    .number("LAG", of_group(|g| units::count(g.lag).into()))
    .number("LEASED", of_group(|g| units::count(g.leased).into()))
    .number("DEAD", of_group(|g| faults(g.dead_letters)))
    .number("MISSED", of_group(|g| faults(g.missed)))
    .detail("OFFSETS", |(_, t, _)| format!("{}..{}", t.first, t.next))
    .detail("MAX AGE", |(_, t, _)| {
        t.max_age_ms.map_or_default(|ms| span(ms / 1000))
    })
    .detail("WHEN FULL", |(_, t, _)| {
        if t.drops_oldest {
            "drop-oldest"
        } else {
            "refuse"
        }
    })
    .detail(
        "TICKETS",
        |(_, t, _)| if t.requires_tickets { "required" } else { "" },
    )
    .detail("TYPE", |(_, t, _)| &t.item_type)
    .detail("ACCESS", |([_, access, _], ..)| access)
    .detail("DELAYED", |(_, t, _)| unless_zero(t.delayed))
    .detail("FAILING", of_group(|g| unless_zero(g.failing).into()))
    .detail(
        "FILTER",
        of_group(|g| if g.has_filter { "by key" } else { "" }.into()),
    )
    .detail("SEE", |([.., command], ..)| command)
    .build()
}

/// Returns an empty cell for 0, so that the column is omitted unless it has something to show.
fn unless_zero(count: u64) -> String {
    if count == 0 {
        String::new()
    } else {
        units::count(count)
    }
}

pub(crate) const fn job_state(state: JobState) -> &'static str {
    match state {
        JobState::Ready => "ready",
        JobState::Blocked => "blocked",
        JobState::Claimed => "running",
        JobState::Delayed => "delayed",
        JobState::Dead => "dead",
        _ => "other",
    }
}

/// Returns a row for each unfinished item or job. An item comes with its consumer group and offset.
pub(crate) fn pending<'a>(
    rows: impl Iterator<Item = (Option<&'a (String, u64)>, &'a str, &'a Progress)>,
    now: SystemTime,
) -> Table {
    let mut rows = rows.peekable();
    let has_groups = rows.peek().is_some_and(|it| it.0.is_some());
    let mut table = Builder::new(rows, |_| String::new());
    if has_groups {
        table = table
            .text("GROUP", |(place, ..)| place.map_or("", |it| &it.0))
            .number("OFFSET", |(place, ..)| {
                place.map_or_default(|place| place.1.to_string())
            });
    }
    table
        .text("KEY", |(_, key, _)| key)
        .text("STATE", |(.., it)| job_state(it.state))
        .number("ATTEMPTS", |(.., it)| it.attempts.to_string())
        .text("WORKER", |(.., it)| {
            it.worker.as_deref().unwrap_or_default()
        })
        .text("NEXT TRY", |(.., it)| {
            let left = it
                .next_try
                .map(|at| at.duration_since(now).unwrap_or_default());
            left.map_or_default(|left| format!("in {}", units::span(left)))
        })
        .prose("ERROR", |(.., it)| it.error.as_deref().unwrap_or_default())
        .build()
}

pub(crate) fn members(groups: &[Group]) -> Table {
    let all = groups
        .iter()
        .flat_map(|group| group.members.iter().map(move |member| (group, member)));
    Builder::new(all, |_| String::new())
        .text("MEMBER", |(_, m)| &m.node)
        .text("GROUP", |(group, _)| &group.name)
        .text("STANDING", |(_, m)| &m.standing)
        .text("STATE", |(group, m)| match &group.leader {
            _ if m.is_missing => "missing".red(),
            Some(leader) if *leader == m.node => "leader".into(),
            _ => "present".into(),
        })
        .number("LAG", |(_, m)| known(m.lag, units::count))
        .text("VERSIONS", |(group, m)| match m.versions {
            Some(it) => format!("{}-{}", it.oldest, it.newest),
            None if group.version.is_some() => UNKNOWN.to_owned(),
            None => String::new(),
        })
        .build()
}

fn tickets(overview: &Overview) -> Table {
    Builder::new(&overview.tickets, |t| format!("{}\n{}", t.node, t.name))
        .text("TICKET", |t| &t.name)
        .text("NODE", |t| &t.node)
        .text("EXPIRES", |t| match t.expires_in_s {
            None => UNKNOWN.into(),
            Some(left @ 0..) => format!("in {}", span(left.unsigned_abs())).into(),
            Some(past) => format!("expired {} ago", span(past.unsigned_abs())).red(),
        })
        .build()
}

fn refusals(overview: &Overview) -> Table {
    Builder::new(&overview.refusals, |r| {
        format!("{}\n{}\n{}", r.node, r.peer, r.subject)
    })
    .text("REFUSED", |r| &r.subject)
    .text("PEER", |r| &r.peer)
    .text("BY", |r| &r.node)
    .prose("REASON", |r| &r.reason)
    .number("TIMES", |r| units::count(r.count))
    .number("AGO", |r| span(r.ago_s))
    .build()
}

fn waits(overview: &Overview) -> Table {
    Builder::new(&overview.waits, |w| format!("{}\n{}", w.node, w.subject))
        .text("WAITING FOR", |w| &w.subject)
        .text("NODE", |w| &w.node)
        .number("TIME", |w| span(w.for_s))
        .prose("DETAIL", |w| &w.detail)
        .build()
}

pub(super) fn state(state: NodeState) -> Span<'static> {
    match state {
        NodeState::Up => "up".into(),
        NodeState::Silent => "silent".yellow(),
        NodeState::Dead => "dead".red(),
        NodeState::Stopped => "stopped".yellow(),
        NodeState::Uninspected => "uninspected".dim(),
    }
}

/// Colours `name` like the worst problem that has it as its subject.
fn subject<'a>(overview: &Overview, name: &'a str) -> Span<'a> {
    let about = overview.problems.iter().filter(|p| p.subject == name);
    let worst = about.map(|problem| problem.severity).min();
    Span::styled(name, worst.map_or_else(Style::new, problems::style))
}

/// Returns `name` only if there are several networks, so that the column is otherwise omitted.
pub(super) fn network<'a>(overview: &Overview, name: &'a str) -> &'a str {
    if overview.networks.len() > 1 {
        name
    } else {
        ""
    }
}

/// Lists nodes. A long list starts with its length, because its end may be clipped.
fn names(nodes: &[String]) -> String {
    match nodes.len() {
        0 => "none".to_owned(),
        1 => nodes[0].clone(),
        count => format!("{count}: {}", nodes.join(", ")),
    }
}

fn known<T>(value: Option<T>, format: impl Fn(T) -> String) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), format)
}

fn faults(count: u64) -> Span<'static> {
    warn_if(count > 0, units::count(count))
}

fn warn_if(is_notable: bool, text: String) -> Span<'static> {
    if is_notable {
        text.yellow()
    } else {
        text.into()
    }
}

fn span(seconds: u64) -> String {
    units::span(Duration::from_secs(seconds))
}
