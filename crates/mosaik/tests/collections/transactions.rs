//! Tests atomic multi-key transactions.

use {
    super::{
        among,
        support::{network_id, nodes, succeeds, within},
    },
    mosaik::collections::{Error, Map},
};

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_transfers_are_atomic() {
    const ACCOUNTS: u64 = 4;
    let nodes = nodes(network_id(), 3).await;
    let maps: Vec<_> = nodes
        .iter()
        .map(|node| Map::<u64, u64>::writer_with_config(node, "accounts", among(3)))
        .collect();
    for map in &maps {
        within("online", map.when().online()).await;
    }
    let filled = maps[0].extend((0..ACCOUNTS).map(|account| (account, 100)));
    let filled = within("a write", filled).await.expect("it is written");
    let clerks = maps.iter().zip(0u64..).map(|(map, clerk)| {
        let map = map.clone();
        tokio::spawn(async move {
            map.when().reaches(filled).await;
            let mut moved = 0;
            for turn in 0..200u64 {
                let (from, to) = ((turn + clerk) % ACCOUNTS, (turn * 7 + clerk + 1) % ACCOUNTS);
                let (Some(has), Some(gets)) = (map.get(&from), map.get(&to)) else {
                    panic!("accounts stay");
                };
                if from == to || has == 0 {
                    continue;
                }
                let transaction = map
                    .transaction()
                    .expect(from, Some(has))
                    .expect(to, Some(gets))
                    .insert(from, has - 1)
                    .insert(to, gets + 1);
                moved += u64::from(transaction.commit().await?.applied());
            }
            Ok::<_, Error<_>>(moved)
        })
    });
    let mut moved = 0;
    for clerk in clerks.collect::<Vec<_>>() {
        moved += within("a clerk", clerk)
            .await
            .expect("it ends")
            .expect("it is written");
    }
    assert!(moved > 0, "somebody was heard");
    for map in &maps {
        succeeds("up to date", map.refreshed()).await;
        assert_eq!(map.values().sum::<u64>(), ACCOUNTS * 100);
    }
    let gone = maps[0].transaction().expect(0, None).remove(0).remove(1);
    assert!(!succeeds("a write", gone.commit()).await.applied());
    let gone = maps[0].transaction().expect(9, None).remove(0).remove(1);
    assert!(succeeds("a write", gone.commit()).await.applied());
    assert_eq!(maps[0].len() as u64, ACCOUNTS - 2);
}
