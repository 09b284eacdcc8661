//! A running server's backup is one cut, and one order recovers all of its groups.
#![cfg(unix)]

use {
    super::{Running, Site, three},
    crate::support::{succeeds, within},
    mosaik::{collections::Map, keepers::Server, network::control},
    tokio::sync::watch,
};

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_backup_has_a_write_without_those_that_were_acknowledged_before_it() {
    const NAMES: [&str; 4] = ["p", "q", "r", "s"];
    let site = Site::new().await;
    let (servers, client) = (three(&site).await, site.client().await);
    let maps = NAMES.map(|name| Map::<u8, u64>::client(&client, name));
    let rounds = watch::Sender::new(0);
    let write = async {
        for round in 1..u64::MAX {
            for map in &maps {
                while map.insert(0, round).await.is_err() {}
            }
            rounds.send_replace(round);
        }
    };
    let back_up = async {
        let mut acknowledged = 0;
        // The second server leads no group when its backup begins.
        for name in ["a", "b"] {
            acknowledged = *rounds
                .subscribe()
                .wait_for(|it| *it > acknowledged + 3)
                .await
                .unwrap();
            for server in &servers {
                super::ready(&server.node).await;
            }
            let to = site.directory.file(format!("{name}.backup"));
            control::back_up(&site.directory.file(name), &to, || true)
                .await
                .unwrap();
            assert_eq!(control::outside_the_cut(&to).unwrap(), Some(Vec::new()));
        }
        acknowledged
    };
    let acknowledged = tokio::select! {
        () = write => unreachable!(),
        acknowledged = within("backups", back_up) => acknowledged,
    };
    for server in servers {
        server.stop().await;
    }
    let restored = site.directory.file("restored");
    control::restore(&site.directory.file("b.backup"), &restored, || true)
        .await
        .unwrap();
    control::order_recovery(&restored).unwrap();
    client.close().await;
    let (_server, client) = (
        Running::start(site.keeper("restored", 3), Server::new()).await,
        site.client().await,
    );
    let mut found = Vec::new();
    for name in NAMES {
        found.push(
            succeeds("a read", Map::<u8, u64>::client(&client, name).get(&0))
                .await
                .unwrap(),
        );
    }
    assert!(
        found.iter().rev().is_sorted() && found[0] <= found[3] + 1 && found[3] >= acknowledged,
        "{found:?}"
    );
    crate::support::until("the order is used up", || {
        !restored.join("recover").exists()
    })
    .await;
}
