//! Tests merging two forks of a group whose state machine cannot be reset.

use {
    crate::support::machines::List,
    mosaik::{
        Group, GroupKey, Network, Strong,
        groups::{CommandError, ConsensusConfig, Halted},
        network::Preset,
    },
    std::time::Duration,
};

async fn alone(name: &str) -> (Network, Group<List<u64>>) {
    let consensus = ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(100))
        .with_election_timeout(Duration::from_millis(500))
        .with_bootstrap_delay(Duration::from_millis(300))
        .with_forward_timeout(Duration::from_secs(20))
        .build()
        .expect("the configuration is valid");
    let network = Network::builder(name)
        .with_preset(Preset::Isolated)
        .build()
        .await
        .expect("it starts");
    let group = network
        .groups()
        .with_key(GroupKey::from_secret(name))
        .with_consensus_config(consensus)
        .with_state_machine(List::<u64>::default())
        .join();
    group.when().online().await;
    (network, group)
}

/// If a state machine cannot be reset, losing a merge halts it. Its member must still vote
/// and replicate the log.
// Guarantees: G5
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_start_over_halts_but_keeps_voting() {
    let name = format!("apart-{}", std::process::id());
    let (winner, one) = alone(&name).await;
    let (loser, two) = alone(&name).await;
    for number in 1..=3 {
        one.execute(number).await.expect("executed");
    }
    two.execute(10).await.expect("executed");
    loser.discovery().dial(winner.local().addr()).await;
    two.when().leader_is(winner.local().id()).await;
    // Wait until `two` is both halted and a voter, so that every commit needs its vote.
    while one.status().voters().count() < 2 || two.status().halted.is_none() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    one.execute(4)
        .await
        .expect("executed with the other's vote");
    let held: Vec<u64> = one.query((), Strong).await.expect("answered").into();
    assert_eq!(held, [1, 2, 3, 10, 4], "what the other side had is here");
    assert_eq!(two.status().halted, Some(Halted::CannotStartOver));
    match two.execute(5).await {
        Err(CommandError::Halted(commands, Halted::CannotStartOver)) => assert_eq!(commands, [5]),
        other => panic!("{other:?}"),
    }
    two.query((), Strong)
        .await
        .expect_err("its state is another side's");
    drop((one, two));
    winner.close().await;
    loser.close().await;
}
