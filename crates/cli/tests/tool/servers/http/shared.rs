//! One server for the cases that break nothing. Each case uses objects of its own.

use {
    super::{Api, objects, protocol, single, values},
    crate::map::Shell,
    std::thread,
    testkit::Process,
};

pub(super) struct Shared {
    pub(super) server: Process,
    pub(super) api: Api,
    pub(super) shell: Shell,
}

macro_rules! cases {
    ($($case:path),* $(,)?) => {
        [$((stringify!($case), $case as fn(&Shared))),*]
    };
}

#[test]
fn values_and_conditions_mean_the_same_on_every_route() {
    let cases = cases![
        objects::values_keep_their_types_and_digits_and_a_misfit_names_its_field,
        objects::a_value_that_is_written_back_keeps_its_integers_and_its_strings_where_the_type_tells_neither,
        objects::conditions_lose_no_update_and_pages_no_entry,
        objects::a_publish_with_a_key_says_whether_it_is_a_repeat,
        protocol::reads_take_conditions_and_head_and_tags_survive_compression,
        protocol::an_item_gets_its_headers_from_the_query_and_its_whole_trace_context,
        protocol::a_call_passes_its_trace_context_on,
        protocol::names_in_the_query_are_all_required,
        protocol::a_refusal_keeps_its_connection_or_says_that_it_closes,
        protocol::the_limit_on_a_head_is_exact,
        protocol::one_key_settles_several_leases,
        values::similar_variants_keep_their_numbers,
        values::the_api_refuses_the_numbers_that_the_tool_refuses_and_knows_a_seeded_type,
    ];
    let (shell, server, api) = single();
    let shared = Shared { server, api, shell };
    let mut failed = Vec::new();
    for (name, case) in cases {
        thread::scope(|scope| {
            // A panic's message names its thread.
            let thread = thread::Builder::new().name(name.to_owned());
            let thread = thread.spawn_scoped(scope, || case(&shared));
            if thread.expect("a thread").join().is_err() {
                failed.push(name);
            }
        });
    }
    assert!(failed.is_empty(), "{failed:#?}");
}
