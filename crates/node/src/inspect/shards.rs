//! Merges the problems of a machine's shards, so that each kind is one line.

use {
    super::{Problem, Subject},
    mosaik_groups::Overview,
    std::collections::BTreeMap,
};

/// The most details that one problem lists.
const MAX_DETAILS: usize = 3;

/// Replaces the problems of the shards among `groups` with one of each kind for each machine.
pub(super) fn merge_problems(groups: &[Overview], problems: &mut Vec<Problem>) {
    let shards = groups
        .iter()
        .filter_map(|group| Some((*group.id(), group.config.shard.as_ref()?)));
    let shards: BTreeMap<_, _> = shards.filter(|(_, of)| of.shard.count > 1).collect();
    let mut alike = BTreeMap::<_, (Subject, Vec<_>)>::new();
    for problem in problems.extract_if(.., |problem| shards.contains_key(&problem.subject.id)) {
        let of = shards[&problem.subject.id];
        let (_, found) = alike
            .entry((&of.name, problem.kind.clone()))
            .or_insert_with(|| (of.subject(), Vec::new()));
        found.push((of.shard.index, problem));
    }
    let merged = alike.into_values();
    problems.extend(merged.map(|(machine, found)| merge(machine, found)));
}

/// Merges problems of one kind, each with the index of its shard. `found` is not empty.
fn merge(machine: Subject, mut found: Vec<(u32, Problem)>) -> Problem {
    found.sort_by_key(|(index, problem)| (!problem.is_error, *index));
    let (mut details, mut messages) = (Vec::<(&str, Vec<u32>)>::new(), Vec::new());
    let mut merged = found[0].1.clone();
    for (index, problem) in &found {
        match details.iter_mut().find(|(text, _)| *text == problem.detail) {
            Some((_, shards)) => shards.push(*index),
            None => details.push((&problem.detail, vec![*index])),
        }
        let message = &*problem.panic_message;
        if !message.is_empty() && !messages.contains(&message) && messages.len() < MAX_DETAILS {
            messages.push(message);
        }
        merged.peers.extend(&problem.peers);
    }
    let (listed, rest) = details.split_at(details.len().min(MAX_DETAILS));
    let mut parts: Vec<_> = listed
        .iter()
        .map(|(text, shards)| format!("{}: {text}", name_shards(shards.clone())))
        .collect();
    if !rest.is_empty() {
        let shards = rest.iter().flat_map(|(_, shards)| shards).copied();
        parts.push(format!("likewise {}", name_shards(shards.collect())));
    }
    merged.peers.sort_unstable();
    merged.peers.dedup();
    merged.subject = machine;
    merged.detail = parts.join("; ");
    merged.panic_message = messages.join("; ");
    merged
}

/// Returns a text such as `shards 0-3, 7`.
fn name_shards(mut indices: Vec<u32>) -> String {
    indices.sort_unstable();
    indices.dedup();
    let runs = indices.chunk_by(|before, after| before + 1 == *after);
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    let noun = if indices.len() == 1 {
        "shard"
    } else {
        "shards"
    };
    format!("{noun} {}", runs.collect::<Vec<_>>().join(", "))
}

#[test]
fn a_merged_problem_names_every_shard_and_the_first_details() {
    let shard = Subject::default();
    let details = ["a", "a", "a", "b", "a", "c", "d", "e"];
    let problems = details.map(|text| super::problems::error("kind", &shard, text.into(), ""));
    let merged = merge(Subject::default(), (0..).zip(problems).collect());
    assert_eq!(
        merged.detail,
        "shards 0-2, 4: a; shard 3: b; shard 5: c; likewise shards 6-7"
    );
}
