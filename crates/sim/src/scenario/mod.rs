//! Scripted scenarios, each of which tests one edge case.
//!
//! A script is a text file under `scenarios/`. Lines that start with `#` are comments. All other
//! sentences must match a pattern in `stage` or `checks`. An assertion must hold immediately, or
//! eventually if it starts with `Soon`. At the end, all faults are healed and the group must
//! converge, unless the script says "Nothing more is expected".

mod checks;
mod pattern;
mod stage;

pub use stage::run_named;

macro_rules! scripts {
    ($($name:literal,)*) => {
        &[$(($name, include_str!(concat!("../../scenarios/", $name, ".txt")))),*]
    };
}

/// Every script with its name.
pub const ALL: &[(&str, &str)] = scripts![
    "a_bridge_does_not_rock_the_leadership",
    "a_copy_beside_its_original_stays_outside",
    "a_copy_does_not_count_as_what_it_was",
    "a_copy_does_not_vote_again",
    "a_crash_in_the_middle_of_a_snapshot",
    "a_crash_tears_the_last_write",
    "a_crashed_leader_is_replaced",
    "a_cut_log_is_given_way_to",
    "a_damaged_tie_breaker_waits",
    "a_damaged_voter_does_not_vote_twice",
    "a_damaged_voter_follows_no_deposed_leader",
    "a_damaged_voter_rejoins_a_working_group",
    "a_damaged_voter_waits_for_the_intact_copy",
    "a_dead_voter_is_replaced",
    "a_deaf_leader_steps_down",
    "a_deposed_leader_answers_no_read",
    "a_durable_voter_breaks_the_tie",
    "a_failing_disk_stops_its_member_only",
    "a_fast_clock_makes_no_stale_read",
    "a_flapping_path_loses_nothing",
    "a_forwarded_command_is_applied_once",
    "a_founder_dies_while_founding",
    "a_founder_whose_copy_is_a_member_elsewhere_joins",
    "a_fresh_leader_reads_what_was_committed",
    "a_frozen_disk_does_not_count",
    "a_group_forms_and_answers",
    "a_group_put_back_goes_on_with_its_latest_copy",
    "a_late_append_does_not_cut_the_log",
    "a_leader_dies_between_commit_and_answer",
    "a_leader_does_not_count_its_own_unsynced_entry",
    "a_leader_keeps_its_place_beside_its_copy",
    "a_leader_without_a_quorum_steps_down",
    "a_learner_is_not_counted",
    "a_leaving_leader_hands_over",
    "a_live_leader_is_an_objection",
    "a_lone_node_founds_alone",
    "a_lone_node_loses_to_a_majority",
    "a_lone_survivor_goes_on_when_told",
    "a_losing_leader_dies_while_merging",
    "a_losing_side_without_a_leader_merges",
    "a_lost_majority_of_copies_waits_to_be_told",
    "a_member_does_not_give_way_to_its_former_life",
    "a_member_that_stood_in_vain_lets_its_copys_place_go",
    "a_member_that_went_back_in_time_is_noticed",
    "a_member_whose_clock_was_ahead_is_let_in",
    "a_mute_leader_is_replaced",
    "a_named_member_founds_elsewhere",
    "a_new_member_whose_clock_is_not_set_is_let_in",
    "a_newcomer_waits_beside_a_reader",
    "a_paused_holder_is_waited_for",
    "a_paused_leader_wakes_up_deposed",
    "a_power_failure_tears_every_journal",
    "a_read_asks_again_in_another_lineage",
    "a_read_waits_out_an_election",
    "a_reader_brings_nothing_into_a_merge",
    "a_removed_node_does_not_disturb",
    "a_restore_stays_beside_a_reader",
    "a_restore_stays_beside_a_writer",
    "a_returning_node_does_not_disturb",
    "a_ring_still_commits",
    "a_sealed_side_goes_on_without_its_winner",
    "a_snapshot_does_not_drop_what_was_confirmed",
    "a_snapshot_does_not_replace_a_newer_log",
    "a_survivor_continues_from_a_reader",
    "a_survivor_crashes_while_it_goes_on",
    "a_third_voter_ends_the_tie_breaker",
    "a_transfer_to_a_dead_node_is_given_up",
    "a_transfer_waits_for_the_log",
    "a_vanished_election_is_not_repeated",
    "a_vanished_start_reuses_no_operation_id",
    "a_vanished_tail_ends_as_a_conflict",
    "a_vote_is_counted_once",
    "a_vote_survives_a_restart",
    "a_voter_alone_with_its_demotion_campaigns",
    "a_winning_leader_dies_while_merging",
    "a_wiped_node_is_not_its_former_self",
    "a_wiped_voter_does_not_vote_as_before",
    "a_writer_brings_what_a_continuation_lacks",
    "all_but_one_leave",
    "an_idle_leader_pauses_only_after_all_have_answered",
    "an_observer_alone_founds_nothing",
    "an_observer_never_leads",
    "an_old_leaders_append_is_refused",
    "an_old_log_does_not_win",
    "an_uncommitted_change_is_rolled_back",
    "apart_when_told_to_stay_apart",
    "backups_of_different_terms_continue_without_a_merge",
    "compaction_at_every_step",
    "doubled_messages_change_nothing",
    "elections_use_no_public_index",
    "everybody_crashes",
    "figure_7_diverged_followers_are_repaired",
    "figure_8_commits_no_older_term_by_counting",
    "leadership_moves_on_request",
    "lineages_that_cut_their_logs_stay_apart",
    "newcomers_lose_to_the_group_they_missed",
    "newcomers_wait_for_other_machines",
    "no_more_than_the_allowed_voters",
    "one_genesis_of_five",
    "one_of_two_durable_voters_resigns",
    "only_the_declared_founder_founds",
    "paused_voters_are_waited_for",
    "sides_that_stay_apart_say_so",
    "small_appends_reach_back",
    "split_votes_resolve",
    "survivors_that_each_go_on_meet_again",
    "the_last_voter_hands_its_state_to_a_reader",
    "the_leader_of_two_breaks_the_tie",
    "three_lineages_merge",
    "too_few_do_not_found",
    "two_changes_at_once_never_happen",
    "two_generations_accept_no_writes",
    "two_lineages_merge",
    "two_lives_of_one_member_have_one_vote",
    "two_voters_and_one_dies",
    "unsynced_entries_do_not_count",
    "unsynced_votes_are_not_sent",
];

/// The sentences of a script with their line numbers.
pub fn sentences(script: &str) -> Vec<(usize, String)> {
    let mut sentences = Vec::new();
    for (line, text) in script.lines().enumerate() {
        if text.starts_with('#') {
            continue;
        }
        for sentence in text
            .split('.')
            .map(str::trim)
            .filter(|sentence| !sentence.is_empty())
        {
            sentences.push((line + 1, sentence.to_owned()));
        }
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_is_listed_and_has_a_description() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
        let mut files: Vec<String> = std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        files.sort();
        let listed: Vec<String> = ALL.iter().map(|(name, _)| format!("{name}.txt")).collect();
        assert_eq!(files, listed);
        assert!(ALL.len() >= 40);
        for (name, script) in ALL {
            assert!(script.starts_with("# "), "{name}");
        }
    }

    #[test]
    fn every_statement_parses() {
        for (name, script) in ALL {
            for (line, sentence) in sentences(script) {
                assert!(
                    stage::is_understood(&sentence),
                    "{name}, line {line}: {sentence}"
                );
            }
        }
    }
}
