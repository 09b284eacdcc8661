//! Readiness and liveness after faults that only the library itself can inject.

use super::*;

#[tokio::test]
async fn only_a_halt_that_a_restart_ends_fails_the_liveness_probe() {
    use {
        crate::{
            groups::Halted,
            network::{Network, Preset},
        },
        mosaik_primitives::Digest,
    };
    let directory = tempfile::tempdir().unwrap();
    let node = Network::builder(Digest::random())
        .with_preset(Preset::Isolated)
        .with_role(crate::network::keepers::Role::Keeper { of: 1 });
    let node = node.with_data_dir(directory.path()).build().await.unwrap();
    let keeper = node.keeper().unwrap();
    for (halted, is_alive) in [
        (Halted::Storage("a sync".into()), false),
        (Halted::until_restart("a recovery"), false),
        (Halted::CannotStartOver, false),
        (Halted::CannotSave, true),
        (Halted::Other("a panic".into()), true),
    ] {
        keeper.registry.shared().status.lock().halted = Some(halted);
        assert_eq!(keeper.check_alive().is_ok(), is_alive);
    }
}

#[tokio::test]
async fn a_servers_own_fault_ends_its_readiness_at_once_and_stays_in_its_report() {
    use {
        crate::{
            collections::Map,
            groups::Halted,
            network::{Network, Preset},
        },
        mosaik_primitives::Digest,
    };
    let directory = tempfile::tempdir().unwrap();
    let node = Network::builder(Digest::random())
        .with_preset(Preset::Local)
        .with_role(crate::network::keepers::Role::Server { copies: 1 });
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
