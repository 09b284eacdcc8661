//! Checks how soon a node compares catalogs again.

use {
    super::world::{Keys, entry, key},
    core::time::Duration,
    mosaik_primitives::{
        Digest,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::catalog::{Catalog, Config, Input, Outputs, Version},
};

#[test]
fn an_idle_node_compares_soon_after_it_is_fed_a_new_peer() {
    let wall = UnixMillis(1_700_000_000_000);
    let entry_of = |node| entry(key(node), Version { start: 1, seq: 1 }, wall, 200);
    let mut config = Config::new(key(0), Digest::hash(b"n"), 1, wall);
    config.sync_interval = Duration::from_mins(1);
    let mut catalog = Catalog::new(Instant::ZERO, config, Keys(key(0))).unwrap();
    let out = &mut Outputs::new();
    let mut now = Instant::ZERO;
    catalog.handle(now, Input::Publish(entry_of(0)), out);
    // Run until the interval between comparisons has grown.
    while catalog.next_deadline().since(now) < Duration::from_secs(5) {
        now = catalog.next_deadline();
        catalog.handle(now, Input::Tick, out);
    }
    catalog.handle(now, Input::Feed(entry_of(1)), out);
    assert_eq!(catalog.counters().syncs, 0);
    catalog.handle(now + Duration::from_millis(300), Input::Tick, out);
    assert_eq!(catalog.counters().syncs, 1);
}
