//! Reports on topics, and diagnoses each from its report. These problems do not make a server
//! unready.

use {
    super::{
        GroupReport, Problem, Report,
        problems::{error, list, warning},
    },
    mosaik_groups::Overview,
    mosaik_peers::util::{inspection::problem_kind, report},
    mosaik_state::stored::{is_delayed_items, is_no_group},
};

const MAX_NAMED: usize = 8;
const STALLED_AFTER_MS: u64 = 60_000;

/// Adds a group to `report`. Each topic of a shared log gets an entry as if it had a group of its
/// own.
pub(super) fn report(group: &Overview, mut described: GroupReport, report: &mut Report) {
    // A topic's own group shows only as that topic, and not at all once the topic has moved.
    let is_own = group.shared.topics.get().is_some() && group.shared.shared_log().is_none();
    let mut can_lose = described.can_lose;
    for topic in group.shared.topic_summaries() {
        let mut entry = report!(GroupReport {
            group: topic.subject,
            kind: "topic".to_owned(),
            topic: Some(topic.report),
            access: topic.access,
            ..described.clone()
        });
        if !is_own {
            (entry.committed, entry.applied) = (topic.version, topic.version);
        }
        diagnose(&mut entry, &mut report.problems);
        can_lose = can_lose.min(entry.can_lose);
        report.groups.push(entry);
    }
    if !is_own {
        described.can_lose = can_lose;
        report.groups.push(described);
    }
}

fn diagnose(group: &mut GroupReport, problems: &mut Vec<Problem>) {
    let (Some(topic), subject) = (&group.topic, &group.group) else {
        return;
    };
    let copies = group.members.iter().filter(|member| {
        member.standing == "voter" && !member.is_missing && !topic.incomplete.contains(&member.node)
    });
    group.can_lose = group
        .can_lose
        .min(Some(copies.count().saturating_sub(1) as u32));
    // Only the leader reports problems. Followers would repeat them, or report an old state.
    if group.role != "leader" {
        return;
    }
    if let Some(blocker) = topic.blocked_by.as_deref() {
        let (detail, remedy) = if is_delayed_items(blocker) {
            (
                "it refuses items, because delayed ones fill it".to_owned(),
                "Raise the topic's max_bytes, or cancel some of them.",
            )
        } else if is_no_group(blocker) {
            (
                "it refuses items, because it has no consumer group to acknowledge older ones"
                    .to_owned(),
                "Start a worker, or raise the topic's max_bytes. If it has only readers, give it a max_age, or let it drop its oldest items.",
            )
        } else {
            (
                format!(
                    "it refuses items until consumer group {blocker:?} acknowledges older ones"
                ),
                "Start that group's workers, raise the topic's max_bytes, or reset or delete the group.",
            )
        };
        problems.push(error(problem_kind::FULL_TOPIC, subject, detail, remedy));
    }
    let stalled = topic
        .groups
        .iter()
        .filter(|group| group.stalled_ms >= STALLED_AFTER_MS)
        .take(MAX_NAMED);
    let stalled: Vec<_> = stalled
        .map(|lagging| {
            format!(
                "{:?} has {} items, and has finished none for {} s",
                lagging.name,
                lagging.lag,
                lagging.stalled_ms / 1_000
            )
        })
        .collect();
    if !stalled.is_empty() {
        let detail = stalled.join("; ");
        let remedy = "Start or repair its workers; `mosaik topic pending` shows their items and errors. If it is no longer used, delete it with `mosaik topic delete --group`.";
        problems.push(warning(
            problem_kind::STALLED_CONSUMER_GROUP,
            subject,
            detail,
            remedy,
        ));
    }
    if !topic.incomplete.is_empty() && topic.bytes > 0 {
        let detail = format!("items are missing on {}", list(&topic.incomplete));
        let remedy = "Stop no other keeper, including a retired one, until they have been fetched.";
        problems.push(
            warning(problem_kind::INCOMPLETE_COPY, subject, detail, remedy)
                .involving(topic.incomplete.clone()),
        );
    }
}

#[test]
fn stalled_groups_and_incomplete_copies_reach_the_problems_and_the_metrics() {
    use {
        super::{ConsumerGroupReport, MemberReport, TopicReport},
        mosaik_primitives::Digest,
    };
    let nodes = [1, 2, 3].map(Digest::from_u8);
    let billing = report!(ConsumerGroupReport {
        name: "billing".into(),
        lag: 7,
        stalled_ms: STALLED_AFTER_MS,
    });
    let topic = report!(TopicReport {
        exists: true,
        bytes: 1,
        groups: vec![billing],
        incomplete: nodes[1..].to_vec(),
    });
    let members = nodes
        .map(|node| {
            report!(MemberReport {
                node,
                standing: "voter".into(),
                is_missing: false,
            })
        })
        .to_vec();
    let mut report = Report::default();
    report.groups.push(report!(GroupReport {
        role: "leader".into(),
        can_lose: Some(1),
        members,
        topic: Some(topic),
    }));
    diagnose(&mut report.groups[0], &mut report.problems);
    assert_eq!(report.groups[0].can_lose, Some(0));
    let gauges = super::gauges::values(&report).into_iter();
    let gauges: Vec<_> = gauges
        .flat_map(|((_, labels), value)| {
            labels
                .into_iter()
                .map(move |label| format!("{} {value}", label.value()))
        })
        .collect();
    for expected in ["billing 7", "stalled_consumer_group 1", "incomplete_copy 1"] {
        assert!(gauges.iter().any(|gauge| gauge == expected), "{gauges:?}");
    }
}
