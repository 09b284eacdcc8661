//! Switches off each rule in turn, and shows that a test notices.

use {
    crate::{
        chain::MISTAKE, clients as c, digests as d, escrow, migrations as m, outputs as o,
        panics as p, plain, restores as r, seeded::whole_life, shapes as s, shards as h,
        tables as b, timers as t, twins, versions as v,
    },
    mosaik_machines::simulation::Promise,
    mosaik_state::collections::planted::PLANTED,
    std::{collections::BTreeSet, fs, panic::catch_unwind, path::Path},
};

/// The scenarios are tests of their own, which pass without a fault.
#[rustfmt::skip]
const SCENARIOS: &[(&str, fn())] = &[
    ("activates-alone", v::an_activation_names_the_voter_that_lacks_the_version),
    ("answers-while-absent", p::a_skip_does_not_wait_for_an_absent_member_which_answers_nobody),
    ("confirms-any-history", h::a_confirmation_from_another_history_removes_no_message),
    ("counts-outputs", o::a_reader_gets_a_gap_when_the_group_is_restored_and_the_topic_is_not),
    ("cuts-by-time", r::a_restore_to_any_moment_has_that_state_and_loses_no_money_message_or_output),
    ("decodes-by-position", v::a_new_variant_at_the_top_does_not_change_stored_commands),
    ("delivers-again", h::a_shard_that_goes_back_stops_its_pairs_and_no_message_is_applied_twice),
    ("delivers-early", h::a_message_waits_for_its_version_and_is_converted_to_a_later_one),
    ("drops-new-fields", v::a_member_stops_instead_of_dropping_a_new_field),
    ("drops-unpublished-outputs", t::a_full_outbox_postpones_timers_and_drops_nothing),
    ("drops-unstored-outputs", o::the_next_leader_gives_unnoted_outputs_the_same_ids),
    ("forgets-compactions", v::a_crash_between_the_activations_snapshot_and_its_compaction_is_made_up_for),
    ("forgets-ids", c::an_id_repeats_its_outcome_for_the_same_content_in_any_version),
    ("forgets-removals", b::removed_rows_stay_away_and_new_ones_appear_among_them),
    ("forgets-sessions", c::a_repeated_batch_gets_its_outcome_across_a_snapshot_and_an_activation),
    ("forgets-skipped-ids", p::a_command_that_panics_everywhere_is_undone_and_ends_its_batch),
    ("forgets-while-catching-up", p::a_mended_build_that_replays_a_skip_goes_back_too),
    ("founds-at-own-version", v::a_group_starts_at_the_highest_version_that_its_founders_share),
    ("hashes-no-tables", b::a_member_with_other_rows_stops),
    ("hides-gaps", o::a_reader_behind_the_members_tail_gets_a_gap),
    ("hides-lost-messages", h::a_shard_that_goes_back_stops_its_pairs_and_no_message_is_applied_twice),
    ("hides-skipped-calls", escrow::money_is_conserved_through_crashes_wrong_clocks_panics_and_an_upgrade),
    ("ignores-cancellations", t::timers_sleep_without_entries_and_run_once_in_order),
    ("ignores-content", c::an_id_repeats_its_outcome_for_the_same_content_in_any_version),
    ("ignores-eras", v::the_entries_of_a_side_that_loses_a_merge_at_version_2_change_nothing),
    ("ignores-log-time", t::a_timer_waits_for_a_slow_leader_which_learns_of_its_clock),
    ("ignores-new-processes", p::a_process_that_starts_in_a_pause_must_report_too),
    ("ignores-records", d::a_majority_with_a_changed_rule_stops_and_the_last_correct_member_does_not),
    ("ignores-terms", c::a_reelected_leaders_pending_command_is_ignored),
    ("ignores-versions", v::the_entries_of_a_side_that_loses_a_merge_at_version_2_change_nothing),
    ("keeps-damaged-checkpoint", b::a_member_lets_go_of_a_damaged_file_that_only_its_earlier_states_need),
    ("keeps-damaged-snapshot", b::a_lost_state_is_replaced_once_its_files_can_be_fetched_and_is_then_stored),
    ("keeps-filled-gaps", b::removed_rows_stay_away_and_new_ones_appear_among_them),
    ("keeps-its-report", p::a_report_does_not_count_for_the_state_of_a_later_snapshot),
    ("keeps-old-encoding", h::a_message_waits_for_its_version_and_is_converted_to_a_later_one),
    ("keeps-old-log", v::a_build_without_version_1_joins_through_the_activations_snapshot),
    ("keeps-purged-rows", b::a_purge_leaves_no_replaced_or_removed_row),
    ("keeps-replaced-timers", t::timers_sleep_without_entries_and_run_once_in_order),
    ("keeps-torn-state", p::a_command_that_panics_everywhere_is_undone_and_ends_its_batch),
    ("pauses-alone", p::a_member_that_panics_alone_stops_at_the_next_record),
    ("records-any-vote", d::a_faulty_leader_that_votes_first_stops_only_itself),
    ("refuses-when-full", h::two_full_shards_refuse_clients_but_not_each_other),
    ("reorders-timers", t::timers_sleep_without_entries_and_run_once_in_order),
    ("repeats-seen-messages", h::a_shard_that_goes_back_stops_its_pairs_and_no_message_is_applied_twice),
    ("runs-any-shard", h::a_build_with_another_number_of_shards_stops),
    ("runs-any-version", v::a_spare_with_the_old_build_blocks_no_activation_and_never_serves),
    ("runs-late-batches", c::a_batch_that_arrives_after_the_next_one_is_skipped),
    ("saves-disputed", d::members_neither_serve_nor_save_while_no_majority_agrees),
    ("saves-lost-state", b::a_failed_read_has_no_result_even_if_the_program_catches_it),
    ("saves-no-timers", t::timers_sleep_without_entries_and_run_once_in_order),
    ("saves-while-paused", p::a_command_that_panics_everywhere_is_undone_and_ends_its_batch),
    ("serves-disputed", d::members_neither_serve_nor_save_while_no_majority_agrees),
    ("serves-replays", d::a_replaying_member_serves_nothing_before_it_has_matched_the_records),
    ("skips-by-majority", p::a_majoritys_panic_does_not_undo_what_one_member_has_confirmed),
    ("skips-new-history", o::after_a_restore_a_reader_gets_one_gap_and_then_the_whole_new_history),
    ("skips-settled-commands", p::an_order_to_skip_recorded_history_stops_only_its_member),
    ("skips-without-caller", p::a_timer_is_skipped_only_by_an_operator),
    ("sweeps-stored-files", twins::tables_agree_with_maps_through_every_fault),
    ("takes-any-key", t::only_the_shard_of_its_key_takes_a_command_or_a_query),
    ("ticks-after-restore", t::timers_and_tasks_wait_after_a_restore),
    ("ticks-when-full", t::a_full_outbox_postpones_timers_and_drops_nothing),
    ("trusts-caught-failures", b::a_failed_read_has_no_result_even_if_the_program_catches_it),
    ("trusts-changed-types", s::a_build_with_another_change_stops_before_it_applies_or_saves_anything),
    ("trusts-clients-bytes", c::bytes_that_do_not_decode_never_reach_the_log),
    ("trusts-old-lookups", b::removed_rows_stay_away_and_new_ones_appear_among_them),
    ("trusts-old-statements", v::a_silent_voter_may_have_gone_back_to_the_old_build),
    ("trusts-one-clock", t::one_fast_clock_runs_no_timer_early),
    ("trusts-own-decoding", plain::a_later_build_reads_every_accepted_command_as_the_same_value),
    ("trusts-restored-topics", r::a_restore_to_any_moment_has_that_state_and_loses_no_money_message_or_output),
    ("trusts-snapshots", v::a_member_stops_at_a_snapshot_whose_values_it_would_lose),
    ("trusts-the-trial", m::a_migration_that_fails_is_refused_before_and_after_its_trial),
    ("trusts-unknown-sessions", c::a_forgotten_sessions_batch_does_not_run_again),
];

fn find_faults(path: &Path, faults: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            find_faults(&entry.unwrap().path(), faults);
        }
        return;
    }
    let text = fs::read_to_string(path).unwrap();
    let calls = text.split("planted(\"").skip(1);
    faults.extend(calls.map(|rest| rest.split('"').next().unwrap().to_owned()));
}

#[test]
fn a_scenario_notices_every_planted_fault() {
    let mut faults = BTreeSet::new();
    find_faults(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
        &mut faults,
    );
    for (fault, scenario) in SCENARIOS {
        assert!(faults.remove(*fault), "{fault} is not planted");
        PLANTED.set(fault);
        MISTAKE.set(None);
        assert!(catch_unwind(scenario).is_err(), "{fault} is not noticed");
    }
    assert!(faults.is_empty(), "{faults:?} have no scenario");
}

/// The first two are faults of the request client, which the simulation also runs.
#[test]
fn the_simulations_oracle_notices_planted_faults() {
    for (fault, promise) in [
        ("renumbers-repeats", Promise::AtMostOnce),
        ("trusts-silence", Promise::AtMostOnce),
        ("forgets-sessions", Promise::AtMostOnce),
        ("forgets-ids", Promise::AtMostOnce),
        ("runs-late-batches", Promise::AtMostOnce),
        ("ignores-terms", Promise::Terms),
        ("keeps-old-log", Promise::Versions),
        ("decodes-by-position", Promise::Versions),
        ("drops-unstored-outputs", Promise::Outputs),
    ] {
        PLANTED.set(fault);
        let failure = whole_life().run_seeds(0..60).expect_err(fault);
        println!("{fault}: {failure}");
        assert_eq!(failure.promise, promise);
    }
}

#[test]
fn the_simulation_of_shards_notices_planted_faults() {
    for fault in ["delivers-again", "delivers-early", "keeps-old-encoding"] {
        PLANTED.set(fault);
        let failure = h::whole_life().run_seeds(0..10).expect_err(fault);
        println!("{fault}: {failure}");
    }
}

#[test]
fn the_simulation_of_timers_replies_and_panics_notices_planted_faults() {
    for (fault, promises) in [
        ("trusts-one-clock", &[Promise::Timers][..]),
        ("ignores-log-time", &[Promise::Timers]),
        ("reorders-timers", &[Promise::Timers]),
        ("ignores-cancellations", &[Promise::Timers]),
        ("keeps-replaced-timers", &[Promise::Timers]),
        ("saves-no-timers", &[Promise::Timers, Promise::Determinism]),
        ("hides-skipped-calls", &[Promise::Messages]),
        (
            "keeps-old-encoding",
            &[Promise::Invariant, Promise::Versions],
        ),
        (
            "keeps-torn-state",
            &[Promise::Invariant, Promise::Determinism],
        ),
        (
            "drops-unpublished-outputs",
            &[Promise::Outputs, Promise::Progress],
        ),
    ] {
        PLANTED.set(fault);
        let failure = escrow::whole_life().run_seeds(0..30).expect_err(fault);
        assert!(promises.contains(&failure.promise), "{fault}: {failure}");
    }
}

#[test]
fn the_simulation_of_tables_notices_planted_faults() {
    for (fault, promises) in [
        ("trusts-caught-failures", &[Promise::Files][..]),
        ("sweeps-stored-files", &[Promise::Files]),
        (
            "forgets-removals",
            &[Promise::Invariant, Promise::Determinism],
        ),
        (
            "keeps-filled-gaps",
            &[Promise::Invariant, Promise::Determinism],
        ),
        (
            "trusts-old-lookups",
            &[Promise::Invariant, Promise::NoPanic],
        ),
    ] {
        PLANTED.set(fault);
        let failure = (0..30)
            .find_map(|seed| twins::run(seed).err())
            .expect(fault);
        assert!(promises.contains(&failure.promise), "{fault}: {failure}");
    }
}
