//! Reports on groups and collections, and diagnoses their problems.

use {
    super::{
        GroupReport, MemberReport, Problem, Report, Subject,
        problems::{error, list, warning},
        shards,
    },
    crate::control::{GroupOverview, MemberOverview},
    core::time::Duration,
    mosaik_groups::{
        Durability, GroupStatus, Groups, Halted, Overview, founding::directories, is_forming,
    },
    mosaik_peers::{
        discovery::{Discovery, waiting::Need},
        util::{
            inspection::{millis, node, problem_kind},
            report, texts,
        },
    },
    mosaik_primitives::ShortFmtExt,
};

/// Added to the time that a group normally takes to form, before it counts as having no leader.
const FORMING_GRACE: Duration = Duration::from_secs(10);
/// How long a voter must be disconnected to count as missing. Until then, it may only be
/// reconnecting.
const MISSING_AFTER_MS: u64 = 2_000;

pub(super) fn report(groups: &Groups, discovery: &Discovery, report: &mut Report) {
    let local = discovery.links().local_id();
    let (mut joined, mut notes) = (groups.overview(), None);
    joined.sort_by_key(|group| *group.id());
    for group in &joined {
        let overview = GroupOverview::joined(group, &local);
        let status = group.shared.status.lock().clone();
        let kind = group.config.kind();
        let subject = group.config.subject();
        let [key_type, value_type] = group.config.types().clone();
        let mut described = report!(GroupReport {
            key_type,
            value_type,
            is_durable: group.config.durability() == Durability::Disk,
            ..describe(&overview, kind, &subject)
        });
        if let Some(describe) = group.shared.describe.get()
            && group.config.is_programs()
        {
            describe(&mut described);
        }
        super::topics::report(group, described, report);
        // The node's role has its own advice on missing keepers and on groups that do not form.
        let is_kept = group.shared.kept.is_some();
        let worst = diagnose(&overview, &subject, &status);
        let worst = worst.filter(|problem| {
            !group.shared.is_keeper() || problem.kind != problem_kind::MISSING_VOTER
        });
        if worst.as_ref().is_none_or(|problem| !problem.is_error) {
            report.problems.extend(failing_writes(group, &subject));
        }
        report.problems.extend(worst);
        report.problems.extend_from_slice(&status.problems);
        let of_topics = group.shared.topics.get().map(|topics| topics.problems());
        let of_topics = of_topics.into_iter().flatten();
        report
            .problems
            .extend(of_topics.filter(|problem| !status.problems.contains(problem)));
        let origin = group.shared.origin.lock().clone();
        // A copy that is running has its own report and remedy.
        let origin = origin.filter(|_| status.problem(problem_kind::FORKED_GROUP).is_none());
        report.problems.extend(origin.and_then(|origin| {
            origin.problem(
                notes.get_or_insert_with(|| directories::of(&origin.network)),
                &subject,
            )
        }));
        if is_forming(&status) && !is_kept {
            forming(group, discovery, &subject, report);
        }
    }
    shards::merge_problems(&joined, &mut report.problems);
    report.groups.sort_by_key(|group| group.group.id);
}

fn failing_writes(group: &Overview, subject: &Subject) -> Option<Problem> {
    let (count, why) = group.shared.writes.failing()?;
    let detail = format!("the last {count} writes failed, the latest because {why}");
    let remedy = "Look at the errors that the program receives, and at the voters' load and disks.";
    Some(warning(
        problem_kind::FAILING_WRITES,
        subject,
        detail,
        remedy,
    ))
}

fn forming(group: &Overview, discovery: &Discovery, subject: &Subject, report: &mut Report) {
    let since = group.shared.merged_at.lock().unwrap_or(group.since);
    let consensus = group.config.consensus();
    let waited = since.elapsed();
    let need = Need::Members(group.config.membership());
    need.report(discovery, subject, millis(waited), report);
    let usual = consensus
        .bootstrap_delay
        .saturating_add(consensus.election_timeout);
    if waited > usual.saturating_add(FORMING_GRACE) {
        let detail = format!("it has not formed: {}", need.findings(discovery));
        let remedy = "Start enough voting writers, with the same name, types and settings.";
        let problem = error(problem_kind::NO_LEADER, subject, detail, remedy);
        report.problems.push(problem);
    }
}

pub(super) fn describe(group: &GroupOverview, kind: &str, subject: &Subject) -> GroupReport {
    let members = group.members.iter().map(|member| {
        report!(MemberReport {
            node: member.node,
            standing: member.standing.clone(),
            // Members that do not vote need no connection to each other.
            is_missing: is_missing(member)
                && (member.standing == "voter" || group.role == "leader"),
        })
    });
    report!(GroupReport {
        group: subject.clone(),
        kind: kind.to_owned(),
        role: group.role.clone(),
        leader: group.leader,
        can_lose: group.can_lose.filter(|_| group.stall.is_none()),
        committed: group.committed.unwrap_or_default(),
        applied: group.applied.unwrap_or_default(),
        members: members.collect(),
        failed_writes: group.failed_writes,
        queue: group.queue.clone(),
        locks: group.locks.clone(),
    })
}

fn is_missing(member: &MemberOverview) -> bool {
    member.is_lost || member.silent_ms.is_some_and(|ms| ms >= MISSING_AFTER_MS)
}

/// Returns a group's worst problem. `status` tells causes apart.
pub(super) fn diagnose(
    group: &GroupOverview,
    subject: &Subject,
    status: &GroupStatus,
) -> Option<Problem> {
    let voters = group.voters().count();
    if let Some(why) = &group.halted {
        let remedy = "Remove the cause, which the node's log names, and restart the node.";
        let halted = status.halted.as_ref();
        let detail = halted.map_or_else(|| why.clone(), Halted::summary);
        return Some(report!(Problem {
            panic_message: halted
                .and_then(Halted::panic_message)
                .map_or_default(str::to_owned),
            ..error(problem_kind::HALTED_GROUP, subject, detail, remedy)
        }));
    }
    if let Some(peer) = &status.refused_by {
        let detail = format!("{} accepts none of this node's tickets", node(peer).short());
        let remedy = "Give this node a valid ticket.";
        return Some(error(problem_kind::NOT_ADMITTED, subject, detail, remedy));
    }
    if let Some(stall) = &group.stall {
        let known = status.stall.as_ref();
        let (kind, detail) = if known.is_some_and(|stall| stall.needed_bytes.is_some()) {
            (
                problem_kind::FULL_DISK,
                "this node refuses writes".to_owned(),
            )
        } else if stall.missing.is_empty() {
            (problem_kind::STALLED_GROUP, "it cannot commit".to_owned())
        } else {
            let missing = stall.missing.len();
            let names = list(&stall.missing);
            let detail = format!("{missing} of {} voters are missing: {names}", stall.voters);
            (problem_kind::LOST_MAJORITY, detail)
        };
        // The first sentence of the message may repeat the detail.
        let remedy = texts::without_missing_voters(&stall.message);
        let problem = error(kind, subject, detail, remedy);
        return Some(problem.involving(stall.missing.clone()));
    }
    // Only the leader is connected to every voter for certain.
    if group.role != "leader" {
        return None;
    }
    let missing = group.voters().filter(|voter| is_missing(voter));
    let missing: Vec<_> = missing.map(|voter| voter.node).collect();
    (!missing.is_empty()).then(|| {
        let count = missing.len();
        let names = list(&missing);
        let detail = format!("{count} of {voters} voters missing: {names}");
        let remedy = "Start or reconnect the voter. If it is gone for good, remove it with \
                      `mosaik group remove-member`.";
        warning(problem_kind::MISSING_VOTER, subject, detail, remedy).involving(missing)
    })
}
