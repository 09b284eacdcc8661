//! Readiness and liveness after faults that only the library itself can inject.

use super::*;

#[tokio::test]
async fn only_a_halt_that_a_restart_ends_fails_the_liveness_probe() {
    use {
        crate::{Network, Preset},
        mosaik_groups::Halted,
        mosaik_primitives::Digest,
    };
    let directory = tempfile::tempdir().unwrap();
    let node = Network::builder(Digest::random())
        .with_preset(Preset::Isolated)
        .with_role(crate::cluster::Role::Keeper { of: 1 });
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
async fn a_server_that_has_not_loaded_its_data_does_not_report_itself_as_blank() {
    use {
        crate::{
            Network, NetworkBuilder, Preset,
            cluster::{
                Role,
                offsite::{Membership, Offsite, Owner},
            },
        },
        mosaik_groups::{GroupStatus, Halted},
        mosaik_primitives::Digest,
        tokio::sync::watch,
    };
    let (directory, name) = (tempfile::tempdir().unwrap(), Digest::random());
    let server = || {
        Network::builder(name)
            .with_preset(Preset::Local)
            .with_role(Role::Server { copies: 1 })
            .with_data_dir(directory.path())
    };
    let start = async |builder: NetworkBuilder| {
        let node = builder.build().await.unwrap();
        let mut causes = Vec::new();
        while let Err(cause) = node.keeper().unwrap().check_ready() {
            causes.push(cause);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        (node, causes)
    };
    let (first, _) = start(server()).await;
    let cluster = Membership::of(&first).unwrap().cluster;
    first.close().await;

    let with_location = |owner| {
        let offsite = watch::channel(Offsite {
            location: "bucket".to_owned(),
            owner,
            is_tentative: false,
            problem: None,
            backups: Vec::new(),
            stored_revision: 0,
        });
        server().with_offsite(offsite.1)
    };
    for builder in [
        server(),
        server().with_cluster(cluster),
        with_location(Owner::Cluster(cluster)),
        with_location(Owner::Unknown("it has not answered".to_owned())),
    ] {
        let (node, causes) = start(builder).await;
        for wrong in ["no data", "new cluster", "has not formed", "server:0"] {
            let found = causes.iter().find(|cause| cause.contains(wrong));
            assert_eq!(found, None);
        }
        // The loop above can miss the moment before the load, so this restores that moment.
        let keeper = node.keeper().unwrap();
        let status = &keeper.registry.shared().status;
        for (halted, expected) in [
            (None, "is starting"),
            (Some(Halted::Storage("a bad sector".into())), "a bad sector"),
        ] {
            let mut unloaded = GroupStatus::default();
            unloaded.halted = halted;
            let loaded = core::mem::replace(&mut *status.lock(), unloaded);
            let cause = keeper.check_registry().unwrap_err().to_string();
            *status.lock() = loaded;
            assert!(cause.contains(expected), "{cause}");
        }
        node.close().await;
    }
}
