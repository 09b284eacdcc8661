//! The feature level of new clusters, and of one that 0.7.0 has founded. `lifecycles` runs that release itself.

use {
    super::{CLIENT, program, server, succeeds, wait_kept},
    crate::{
        backups::sh,
        map::{Shell, says},
        tool::Place,
    },
    mosaik::collections::Map,
    serde::{Deserialize, Serialize},
    testkit::{seconds, until},
    tokio::runtime::Runtime,
};

/// The keys of `fixtures/write-keys.rs`.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Location {
    Shelf { number: u64 },
    Floor { number: i64 },
}

fn level(shell: &Shell) -> String {
    shell.output("cluster status -n shop").remove(0)
}

#[test]
fn a_new_cluster_starts_at_the_newest_level() {
    let shell = Shell(Place::new());
    let servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    wait_kept(&shell, &servers, 1);
    assert_eq!(level(&shell), "feature level 2 of 2");
    shell.fails("cluster upgrade -n shop", 0, "already has feature level 2");
}

// Guarantees: R6
#[test]
fn only_the_operator_raises_the_level_after_which_servers_keep_corrected_keys() {
    let (shell, runtime) = (Shell(Place::new()), Runtime::new().unwrap());
    sh(&shell, r#"tar xzf "$FIXTURES/keys-a4585e67.tgz""#);
    let keeper = shell.start("server -n shop --data-dir a --node-name a");
    says(&keeper, "the server is ready");
    says(&keeper, "finish with `mosaik cluster upgrade`");
    let open_in_program = || {
        let node = program(&runtime, &keeper);
        let stored = succeeds(&runtime, async {
            Map::<Location, i64>::client(&node, "stock")
                .get(&Location::Floor { number: -1 })
                .await
        });
        assert_eq!(stored, Some(-1));
        runtime.block_on(node.close());
    };
    let first_floor = || {
        shell.output(&format!(
            r#"map get {CLIENT} stock {{"Floor":{{"number":1}}}}"#
        ))
    };
    open_in_program();
    assert_eq!(first_floor(), ["1"]);

    let mut others = ["b", "c"].map(|name| server(&shell, name, 3));
    for (name, spare) in ["b", "c"].iter().zip(&others) {
        says(spare, "not one of the");
        shell.output(&format!("keeper add {name}"));
    }
    wait_kept(&shell, &others, 2);
    // This server could return with an older release.
    others[1].kill();
    until("the server is missed", || {
        shell
            .output("cluster status -n shop")
            .concat()
            .contains("is not connected")
    });
    shell.fails("cluster upgrade -n shop", 1, "is not connected");
    assert_eq!(level(&shell), "feature level 1 of 2");
    others[1] = server(&shell, "c", 3);
    until("the level is raised", || {
        shell
            .start("cluster upgrade -n shop")
            .wait(seconds(60))
            .success()
    });

    open_in_program();
    // Only the registry outlasts this.
    drop((keeper, others));
    let _servers = ["b", "c"].map(|name| server(&shell, name, 3));
    assert_eq!(level(&shell), "feature level 2 of 2");
    assert_eq!(first_floor(), ["1"]);
}
