//! A plain group that becomes a machine in place.

use {
    super::tally::{self, Tally},
    crate::support::{network_id, node, node_knowing, on_disk, succeeds, unpacked, until, within},
    mosaik::{
        Network, Strong,
        groups::{ConsensusConfig, PanicPolicy},
        machines::{Config, Context, Error, Machine, Member},
    },
    serde::{Deserialize, Serialize},
};

/// The state in the fixture.
const STORED: u64 = 1_000 + 5_000_000 + 4;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Total {
    bytes: u64,
}

impl Machine for Total {
    type Command = u64;
    type Outcome = u64;
    type Query = ();
    type Answer = u64;
    type Output = ();

    fn apply(&mut self, bytes: u64, _: &mut Context<'_, Self>) -> u64 {
        self.bytes = self.bytes.checked_add(bytes).expect("an overflow");
        self.bytes
    }

    fn query(&self, (): ()) -> u64 {
        self.bytes
    }
}

pub(crate) fn continuing(node: &Network) -> Member<Total> {
    let (group, convert) = (tally::group(node), |Tally(bytes)| Total { bytes });
    Member::continuing(
        node,
        "total",
        &Config::default(),
        group,
        tally::start,
        convert,
    )
    .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_group_becomes_a_machine_once_all_voters_can_follow() {
    let directory = unpacked("group-a4585e67.tgz");
    let start = || on_disk("tally".into(), directory.path(), None);
    let node = start().await;
    let member = continuing(&node);
    within("online", member.when().online()).await;
    assert_eq!(member.version(), None);

    // The earlier program joins from the new one's snapshot, and keeps working.
    let other = node_knowing("tally".into(), &node).await;
    let plain = tally::group(&other)
        .with_state_machine_fn(tally::start)
        .join();
    until("two voters", || member.status().voters().count() == 2).await;
    within("online", plain.when().online()).await;
    succeeds("a command", plain.execute("four".into())).await;
    assert_eq!(
        succeeds("a query", plain.query((), Strong)).await,
        STORED + 4
    );
    let refused = member.convert().await;
    assert!(
        matches!(refused, Err(Error::VotersLackVersion { .. })),
        "{refused:?}"
    );

    plain.leave().await;
    until("one voter", || member.status().voters().count() == 1).await;
    succeeds("the conversion", member.convert()).await;
    assert_eq!(member.execute(1).await, Ok(STORED + 5));
    assert_eq!(member.convert().await, Ok(()));
    // The earlier programs have committed 52 commands.
    until("a snapshot", || member.status().snapshot.as_u64() > 52).await;
    node.close().await;

    let node = start().await;
    assert_eq!(continuing(&node).execute(1).await, Ok(STORED + 6));
}

// Guarantees: M3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_is_undone_in_a_converted_group_that_used_to_keep_its_effects() {
    let node = node(network_id()).await;
    let skipping = ConsensusConfig::builder().with_panic_policy(PanicPolicy::Skip);
    let group = tally::group(&node).with_consensus_config(skipping.build().unwrap());
    let convert = |Tally(bytes)| Total { bytes };
    let member = Member::continuing(
        &node,
        "total",
        &Config::default(),
        group,
        tally::start,
        convert,
    );
    let member = member.unwrap();
    within("online", member.when().online()).await;
    succeeds("the conversion", member.convert()).await;
    let total = succeeds("a command", member.execute(1).send()).await;
    let error = member.execute(u64::MAX).await.unwrap_err();
    assert!(matches!(error, Error::Skipped { .. }), "{error}");
    assert_eq!(member.execute(1).await, Ok(total + 1));
}
