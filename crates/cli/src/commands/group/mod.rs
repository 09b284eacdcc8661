//! `mosaik group`: inspects, backs up and repairs the groups of a node.

mod args;
mod backups;
mod members;

pub(crate) use args::{GroupCommand, HELP, NodeArgs, abbreviates, names_network, parse_id};

use {
    crate::{
        failure::Failure,
        io::{
            confirm::{confirm, warn_below_min_voters},
            shown::print_json,
            units,
        },
        session::{is_interrupted, meanwhile, say, unless_interrupted},
        terminal::text::safe,
    },
    args::{RecoverArgs, RemoveArgs, StatusArgs},
    core::{fmt::Write as _, time::Duration},
    members::Member,
    mosaik::{
        Digest,
        inspect::Problem,
        network::control::{GroupOverview, MemberOverview, NodeOverview, Refused},
        primitives::ShortFmtExt,
    },
    serde_json::{Value, json},
    std::{
        collections::BTreeSet,
        io::{self, Write},
        time::Instant,
    },
};

/// How long `recover` waits for missing voters to be declared lost, which takes 10 s by default.
const VOTER_LOSS_TIMEOUT: Duration = Duration::from_secs(15);

impl From<Refused> for Failure {
    fn from(Refused(why): Refused) -> Self {
        Self::new(why)
    }
}

pub(crate) async fn run(command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::Status(args) => unless_interrupted(status(&args)).await,
        GroupCommand::Recover(args) => unless_interrupted(recover(&args)).await,
        GroupCommand::RemoveMember(args) => unless_interrupted(remove_member(&args)).await,
        // Backup and restore handle interruption themselves, in order to remove partial output.
        GroupCommand::Backup(args) => or_interrupted(backups::back_up(&args).await),
        GroupCommand::Verify(args) => or_interrupted(backups::verify(&args.backup).await),
        GroupCommand::Restore(args) => or_interrupted(backups::restore(&args).await),
    }
}

fn or_interrupted(outcome: Result<(), Failure>) -> Result<(), Failure> {
    outcome.map_err(|failure| {
        if is_interrupted() {
            Failure::interrupted()
        } else {
            failure
        }
    })
}

async fn status(args: &StatusArgs) -> Result<(), Failure> {
    let nodes = args.nodes.nodes(args.directory.as_deref()).await?;
    let mut out = io::stdout().lock();
    for (_, node) in &nodes {
        if args.json {
            print_json(&as_json(node))?;
        } else {
            write!(out, "{}", as_text(node))?;
        }
    }
    Ok(out.flush()?)
}

pub(super) const fn works(group: &GroupOverview) -> bool {
    group.leader.is_some() && group.stall.is_none()
}

const fn can_lead(group: &GroupOverview) -> bool {
    group.joined && !group.is_observer && group.halted.is_none()
}

/// Chooses the member to recover from. If any member reports that the group still works,
/// chooses that member, which will refuse the needless recovery and tell the user why.
async fn survivor(args: &RecoverArgs) -> Result<Member, Failure> {
    let (directory, [group]) = members::operands(&args.operands)?;
    let started = Instant::now();
    loop {
        let members = args.nodes.members(directory, &group).await?;
        let is_stalled = members.iter().any(|member| member.group.stall.is_some());
        // Rank by log length last, because recovery fetches missing entries from other members.
        let best = members
            .into_iter()
            .max_by_key(|Member { node, group, .. }| {
                (works(group), can_lead(group), !node.in_memory, group.last)
            });
        let best = best.expect("a group is found through a member");
        // A group reports a stall a few seconds before it declares its unresponsive voters lost.
        // Recovery is refused until they are declared lost, so wait and check again.
        let group = &best.group;
        let is_early =
            is_stalled && group.leader.is_none() && can_lead(group) && group.not_alone.is_some();
        if !is_early || started.elapsed() > VOTER_LOSS_TIMEOUT {
            return Ok(best);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

async fn recover(args: &RecoverArgs) -> Result<(), Failure> {
    let waiting = "waiting in case the missing voters come back";
    let Member {
        target,
        node,
        group,
    } = &meanwhile(survivor(args), waiting).await?;
    let id = group.id.short();
    if node.running {
        if let Some(why) = &group.not_alone {
            return Err(Failure::new(format!(
                "group {id}: {why}. Nothing was changed"
            )));
        }
        say!("this node: {}", node_text(node));
        say!("group {id} cannot reach a majority of its voters");
        for voter in group.voters() {
            say!("  {}", member_text(voter, group));
        }
        say!(
            "This node has {} commands. Those that only the lost voters had stored will be lost. If \
             a member that it cannot reach has more, continue from that one instead. If lost voters \
             return with their data, the two sides merge, and their values may replace later writes.",
            units::count(group.last.unwrap_or(0))
        );
        if !args.yes {
            confirm("continue the group from this node").await?;
        }
    }
    let after = target.recover(group.id).await?;
    say!(
        "group {id} continues from this node, with {} commands. Other members join it when they are \
         started. If this node runs from a backup, start them one at a time",
        units::count(after.last.unwrap_or(0))
    );
    Ok(())
}

async fn remove_member(args: &RemoveArgs) -> Result<(), Failure> {
    let (directory, [group, member]) = members::operands(&args.operands)?;
    let member = parse_id(&member).map_err(|why| Failure::usage(format!("{member}: {why}")))?;
    let members = args.nodes.members(directory, &group).await?;
    let best = members
        .into_iter()
        .max_by_key(|Member { node, group, .. }| {
            (works(group), group.leader == node.node, can_lead(group))
        });
    let Member { target, group, .. } = best.expect("a group is found through a member");
    let id = group.id.short();
    let known = group.members.iter().map(|member| member.node);
    let member = members::complete(known, &member, "member")?.ok_or_else(|| {
        Failure::new(format!(
            "group {id} has no member whose id begins with {member}. It may have been removed \
             already; `mosaik group status` lists the members"
        ))
    })?;
    let removal = target.remove_member(group.id, member);
    let after = meanwhile(
        removal,
        "waiting for the member to be gone and its removal to commit",
    )
    .await?;
    say!(
        "removed {} from group {id}; voters left: {}",
        member.short(),
        after.voters().count()
    );
    warn_below_min_voters(after.voters().count(), after.min_voters);
    Ok(())
}

fn node_text(node: &NodeOverview) -> String {
    let state = if node.running {
        "running"
    } else {
        "not running"
    };
    let mut parts = vec![state.to_owned()];
    parts.extend(node.node.map(|id| format!("node {}", id.short())));
    parts.extend(node.network.map(|id| format!("network {}", id.short())));
    parts.push(if node.in_memory {
        "in memory".to_owned()
    } else {
        format!("{} on disk", units::bytes(node.disk_bytes as f64))
    });
    parts.extend(node.process.map(|id| format!("process {id}")));
    parts.join("  ")
}

/// Returns the node's groups. Each topic of a shared log follows as if it had a group of its own, with
/// the log's id, so that scripts find any topic by its name.
fn with_topics(node: &NodeOverview) -> Vec<(GroupOverview, Option<Digest>)> {
    let topics = node.groups.iter().flat_map(|log| &log.topics);
    let shared: BTreeSet<_> = topics.map(|topic| topic.id).collect();
    let mut all = Vec::new();
    // Leave out the own group of a topic that has just moved.
    for group in node.groups.iter().filter(|it| !shared.contains(&it.id)) {
        let mut log = group.clone();
        let topics = core::mem::take(&mut log.topics);
        all.push((log.clone(), None));
        all.extend(topics.into_iter().map(|topic| {
            let mut shown = log.clone();
            shown
                .problems
                .retain(|problem| [log.id, topic.id].contains(&problem.subject.id));
            (shown.id, shown.name) = (topic.id, topic.name);
            (shown, Some(log.id))
        }));
    }
    all
}

fn as_text(node: &NodeOverview) -> String {
    let mut text = node_text(node) + "\n";
    // Writing to memory does not fail.
    for (group, log) in &with_topics(node) {
        let _ = writeln!(text, "group {}  {}", group.id.short(), group_text(group));
        for member in &group.members {
            let _ = writeln!(text, "  {}", member_text(member, group));
        }
        if !group.name.is_empty() {
            let _ = writeln!(text, "  name {}", safe(&group.name));
        }
        if let Some(log) = log {
            let _ = writeln!(text, "  in the shared log {}", log.short());
        }
        if let Some(content) = content_text(group) {
            let _ = writeln!(text, "  {content}");
        }
        for problem in &group.problems {
            let Problem {
                kind,
                detail,
                remedy,
                ..
            } = problem;
            let _ = writeln!(text, "  {}: {kind}: {detail}. {remedy}", severity(problem));
        }
        if let Some(stall) = &group.stall {
            let _ = writeln!(text, "  {}", stall.message);
        }
        for other in &group.other_settings {
            let _ = writeln!(text, "  also {other}");
        }
        if let Some(why) = &group.halted {
            let _ = writeln!(text, "  stopped on this node: {why}");
        }
    }
    text
}

const fn severity(problem: &Problem) -> &'static str {
    if problem.is_error { "error" } else { "warning" }
}

/// Describes a queue's jobs, or the holders of locks.
fn content_text(group: &GroupOverview) -> Option<String> {
    if let Some(queue) = &group.queue {
        let [depth, claimed, dead] =
            [queue.depth, queue.claimed, queue.dead_letters].map(units::count);
        let oldest = queue.oldest_ms.map(Duration::from_millis).map(units::span);
        let oldest = oldest.map_or_default(|age| format!("  oldest {age}"));
        return Some(format!(
            "depth {depth}  claimed {claimed}  dead letters {dead}{oldest}"
        ));
    }
    let locks = group.locks.as_ref().filter(|locks| locks.held > 0)?;
    let holders: Vec<_> = locks
        .holders
        .iter()
        .map(|id| id.short().to_string())
        .collect();
    let held = units::counted(locks.held as usize, "lock");
    Some(format!("{held} held by {}", holders.join(", ")))
}

fn group_text(group: &GroupOverview) -> String {
    let mut parts = vec![group.role.clone()];
    if group.joined && group.halted.is_none() {
        parts.push(match (group.leader, group.can_lose) {
            (None, _) => "no leader".to_owned(),
            (_, None) => "has just elected a leader".to_owned(),
            (_, Some(0)) => "cannot lose another voter".to_owned(),
            (_, Some(1)) => "can lose 1 voter".to_owned(),
            (_, Some(losses)) => format!("can lose {losses} voters"),
        });
    }
    let counts = [
        ("committed", group.committed),
        ("applied", group.applied),
        ("last", group.last),
        (
            "failed writes",
            Some(group.failed_writes).filter(|n| *n > 0),
        ),
    ];
    let counts = counts.into_iter();
    let counts =
        counts.filter_map(|(what, count)| Some(format!("{what} {}", units::count(count?))));
    parts.extend(counts);
    parts.join("  ")
}

fn member_text(member: &MemberOverview, group: &GroupOverview) -> String {
    let mut text = format!("{} {}", member.standing, member.node.short());
    if member.is_self {
        text.push_str("  this node");
    }
    if group.leader == Some(member.node) {
        text.push_str("  leader");
    }
    if member.is_lost {
        text.push_str("  came back as a new member");
    } else if let Some(silent) = member.silent_ms {
        let silent = units::span(Duration::from_millis(silent));
        // Writing to memory does not fail.
        let _ = write!(text, "  silent for {silent}");
    }
    text
}

fn as_json(node: &NodeOverview) -> Value {
    let id = |id: &Option<Digest>| id.map(|id| id.to_string());
    let member = |member: &MemberOverview| {
        json!({
            "node": member.node.to_string(),
            "incarnation": member.incarnation,
            "standing": member.standing,
            "is_self": member.is_self,
            "silent_seconds": member.silent_ms.map(|millis| millis / 1_000),
            "is_lost": member.is_lost,
        })
    };
    let ids = |ids: &[Digest]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    let problem = |problem: &Problem| {
        json!({
            "severity": severity(problem),
            "kind": problem.kind,
            "peers": ids(&problem.peers),
            "detail": problem.detail,
            "remedy": problem.remedy,
        })
    };
    let group = |(group, log): &(GroupOverview, Option<Digest>)| {
        json!({
            "id": group.id.to_string(),
            "name": group.name,
            "shared_log": id(log),
            "joined": group.joined,
            "role": group.role,
            "lineage": id(&group.lineage),
            "term": group.term,
            "leader": id(&group.leader),
            "can_lose": group.can_lose,
            "last": group.last,
            "committed": group.committed,
            "applied": group.applied,
            "log_entries": group.log_entries,
            "snapshot": group.snapshot,
            "members": group.members.iter().map(member).collect::<Vec<_>>(),
            "halted": group.halted,
            "problems": group.problems.iter().map(problem).collect::<Vec<_>>(),
            "failed_writes": group.failed_writes,
            "queue": group.queue,
            "locks": group.locks.as_ref().map(|locks| json!({
                "held": locks.held,
                "holders": ids(&locks.holders),
            })),
            "stall": group.stall.as_ref().map(|stall| json!({
                "missing": ids(&stall.missing),
                "voters": stall.voters,
                "writers_needed": stall.writers_needed,
                "message": stall.message,
            })),
        })
    };
    json!({
        "running": node.running,
        "node": id(&node.node),
        "network": id(&node.network),
        "disk_bytes": node.disk_bytes,
        "in_memory": node.in_memory,
        "process": node.process,
        "groups": with_topics(node).iter().map(group).collect::<Vec<_>>(),
    })
}
