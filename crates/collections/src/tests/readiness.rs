//! A server's readiness when one of its collections halts.

use {
    crate::Map,
    core::time::Duration,
    mosaik_groups::{Halted, sweep::Scope},
    mosaik_node::{Network, Preset, cluster::Role},
    mosaik_primitives::Digest,
};

#[tokio::test]
async fn a_servers_own_fault_ends_its_readiness_at_once_and_stays_in_its_report() {
    let directory = tempfile::tempdir().unwrap();
    let node = Network::builder(Digest::random())
        .with_preset(Preset::Local)
        .with_role(Role::Server { copies: 1 });
    let node = node.with_data_dir(directory.path()).build().await.unwrap();
    let map = Map::<u8, u8>::writer(&node, "orders");
    let keeper = node.keeper().unwrap();
    while keeper.check_ready().is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let group = node
        .groups()
        .overview_of(&Scope::Only([*map.group_id()].into()))
        .remove(0);
    group.shared.status.lock().halted = Some(Halted::Other("a panic".into()));
    group.shared.ended.send_replace(true);
    group.shared.note_change();
    let report = keeper.own_report();
    assert!(
        !report.is_complete() && report.objection.is_some(),
        "{report:?}"
    );
    assert!(keeper.check_ready().is_err());
}
