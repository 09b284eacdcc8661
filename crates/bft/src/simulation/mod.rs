//! Runs whole groups on commonware's deterministic runtime, with faulty validators, and checks the
//! promises. A run repeats from its seed.
//!
//! `MOSAIK_BFT_SEEDS=FIRST..END` selects the seeds of `any_seed`, which is what `cargo xtask bft` runs.

mod behaviours;
mod change;
mod clients;
mod deploy;
mod judge;
mod network;
mod secrecy;
mod world;

pub(crate) use network::Memory;

use {
    crate::planted::{PLANTED, Plant},
    behaviours::Behaviour,
    judge::Violation,
    world::Report,
};

fn run(behaviour: Behaviour, seed: u64) -> Report {
    let report = world::run(behaviour, seed);
    assert_eq!(
        report.violation, None,
        "{behaviour:?}, seed {seed}: {}",
        report.detail
    );
    report
}

#[test]
fn any_seed_keeps_the_promises() {
    let range = std::env::var("MOSAIK_BFT_SEEDS").unwrap_or_else(|_| "0..1".to_owned());
    let (first, end) = range.split_once("..").expect("a range such as 0..100");
    for seed in first.parse().unwrap()..end.parse::<u64>().unwrap() {
        let behaviour = Behaviour::ALL[seed as usize % Behaviour::ALL.len()];
        let report = run(behaviour, seed);
        println!("seed {seed}: {behaviour:?}, {}", report.detail);
    }
}

#[test]
fn a_run_repeats_from_its_seed() {
    let [first, second] = [(); 2].map(|()| run(Behaviour::Twins, 1));
    assert_eq!(first.trace, second.trace);
}

/// For each behaviour, a test that the promises hold, and that the honest nodes count what they
/// reject. The latter also shows that the fault has happened.
macro_rules! behaviours {
    ($($test:ident: $behaviour:ident, $seed:literal, $rejected:expr;)*) => {$(
        #[test]
        fn $test() {
            let report = run(Behaviour::$behaviour, $seed);
            let expected: &[&str] = &$rejected;
            for reason in expected {
                assert!(report.rejected.contains(reason), "{reason} in {:?}: {}", report.rejected, report.detail);
            }
        }
    )*};
}

behaviours! {
    a_silent_leader_stops_nothing: Silent, 2, [];
    the_slowest_leader_stops_nothing: Slowest, 3, [];
    a_censoring_leader_delays_no_command_past_the_clock: Censor, 4, [];
    an_equivocating_leader_is_caught: Equivocate, 5, ["invalid_vote"];
    future_stamps_do_not_move_the_clock: FutureStamps, 6, ["early_block"];
    frozen_stamps_do_not_stop_the_clock: FrozenStamps, 7, [];
    withheld_blocks_are_fetched_from_others: WithholdBlocks, 8, [];
    a_block_with_a_forged_envelope_gets_no_vote: ForgeEnvelopes, 9, ["forged_envelope"];
    replayed_and_expired_envelopes_are_skipped: Replay, 10, ["repeated_envelope", "expired_envelope"];
    a_spent_budget_burns_no_envelope: BurnBudget, 11, ["busy"];
    copied_and_garbage_ciphertexts_do_not_open: CopyCiphertexts, 12, ["garbage_ciphertext"];
    wrong_shares_are_left_out: WrongShares, 13, ["wrong_share"];
    withheld_shares_are_not_needed: WithholdShares, 14, [];
    a_bad_dealer_does_not_spoil_the_key: BadDealer, 15, ["invalid_dealing"];
    a_silent_dealer_does_not_stop_the_key: SilentDealer, 16, [];
    forged_receipts_keys_and_refusals_deceive_no_client: LieToClients, 17, ["forged_roster"];
    forged_records_are_refused: ForgeRecords, 18, ["forged_record"];
    forged_checkpoints_are_refused: ForgeCheckpoints, 19, ["forged_checkpoint"];
    a_nondeterministic_machine_halts_alone: Nondeterministic, 20, [];
    garbage_and_others_votes_are_ignored: Garbage, 21, ["invalid_vote", "malformed_message"];
    a_lone_vote_changes_nothing: VoteAlone, 23, [];
    a_validator_that_missed_a_change_gets_its_share: MissChange, 24, [];
    a_validator_that_knows_none_of_the_running_ones_is_told_of_them: MissChange, 74, [];
    a_burst_passes_slow_uplinks: SlowUplinks, 25, [];
    clocks_that_jump_a_day_ahead_do_not_move_the_groups: ClockJump, 26, ["early_block"];
    a_new_variant_means_the_same_to_every_build: NewVariant, 27, ["invalid_command"];
    differing_answers_to_queries_stop_nothing: RandomQueries, 28, ["differing_answers"];
    one_sender_gets_only_its_share_of_the_timed_envelopes: HogSeals, 29, ["anonymous_busy"];
    a_flood_of_bad_envelopes_stops_nothing: Flood, 22, [
        "forged_envelope", "expired_envelope", "early_envelope", "oversized_envelope",
        "malformed_envelope", "invalid_command", "panic", "anonymous_busy",
    ];
}

/// For each planted defect, a test that the judge notices it. Some need a certain kind of storm, so
/// the test tries the seeds from the given one on.
macro_rules! plants {
    ($($test:ident: $plant:ident, $behaviour:ident, $seed:literal, $violation:ident;)*) => {$(
        #[test]
        fn $test() {
            PLANTED.set(Some(Plant::$plant));
            let mut runs = ($seed..$seed + 20).map(|seed| (seed, world::run(Behaviour::$behaviour, seed)));
            let (seed, report) = runs.find(|(_, it)| it.violation.is_some()).expect("a violation");
            println!("noticed with seed {seed}");
            assert_eq!(report.violation, Some(Violation::$violation), "{}", report.detail);
        }
    )*};
}

plants! {
    the_judge_notices_a_second_application: AppliesTwice, Replay, 10, AppliedTwice;
    the_judge_notices_a_forged_command: SkipsSignatures, ForgeEnvelopes, 9, Unauthored;
    the_judge_notices_a_fast_clock: TrustsOneStamp, FutureStamps, 6, ClockAhead;
    the_judge_notices_a_command_that_was_passed_over: StampsDespiteBacklog, Honest, 5, PassedOver;
    the_judge_notices_an_early_opening: OpensEarly, Honest, 0, OpenedEarly;
    the_judge_notices_a_false_receipt: TrustsReceipts, LieToClients, 17, FalseAnswer;
    the_judge_notices_a_halt: TrustsCheckpoints, ForgeCheckpoints, 21, Halted;
    the_judge_notices_different_states: IgnoresDivergence, Nondeterministic, 20, Disagreement;
    the_judge_notices_a_lone_vote_that_counts: TrustsOneVote, VoteAlone, 23, Usurped;
    the_judge_notices_a_forged_list_of_validators: TrustsRosters, LieToClients, 17, Usurped;
    the_judge_notices_a_share_that_was_kept: KeepsOldShares, MissChange, 24, KeptShare;
    the_judge_notices_blocks_that_never_shrink: FillsBlocks, SlowUplinks, 25, Stalled;
    the_judge_notices_votes_for_any_time: VotesForAnyTime, ClockJump, 26, ClockAhead;
    the_judge_notices_a_variant_that_only_some_builds_apply: DecodesByBuild, NewVariant, 27, FalseAnswer;
    the_judge_notices_a_lone_offer_that_counts: TrustsOneOffer, NewVariant, 27, Halted;
    the_judge_notices_a_query_that_stalls: SignsNoFallback, RandomQueries, 28, Stalled;
    the_judge_notices_a_query_that_halts_a_replica: HaltsOnQueries, RandomQueries, 28, Halted;
    the_judge_notices_a_sender_without_a_share: LetsOneSenderWait, HogSeals, 29, Hogged;
    the_judge_notices_a_share_before_finality: ReleasesSharesEarly, Honest, 0, SharedEarly;
    the_judge_notices_a_slot_whose_order_was_chosen: KeepsSlotOrder, Honest, 0, ChosenOrder;
    the_judge_notices_a_stall: ForgetsBlocks, Honest, 4, Stalled;
}
