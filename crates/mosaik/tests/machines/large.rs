//! Commands whose outcomes do not fit into one answer.

use {
    super::{NAME, quick},
    crate::support::{network_id, node, node_knowing, succeeds, within},
    futures::future::join_all,
    mosaik::{
        Network,
        machines::{ClientOf, Context, Machine, Member},
    },
    serde::{Deserialize, Serialize},
    testkit::seconds,
};

/// Numbers its commands, and answers each with a text of the size that it asks for.
#[derive(Default, Serialize, Deserialize)]
pub struct Archive(u32);

impl Machine for Archive {
    type Command = u32;
    type Outcome = (u32, String);
    type Query = ();
    type Answer = u32;
    type Output = ();

    fn apply(&mut self, bytes: u32, _: &mut Context<'_, Self>) -> (u32, String) {
        self.0 += 1;
        (self.0, "x".repeat(bytes as usize))
    }

    fn query(&self, (): ()) -> u32 {
        self.0
    }
}

/// Call this on one thread, so that all commands are queued before the first batch leaves.
pub async fn check_outcomes(client: &Network) {
    const TOO_LARGE: u32 = 65 << 20;
    let archive = ClientOf::<Archive>::new(client, NAME).with_timeout(seconds(120));
    let mut sizes = vec![400_000; 170];
    sizes.extend([5, TOO_LARGE, 62 << 20, 5]);
    let sent = sizes.iter().map(|bytes| archive.execute(*bytes).send());
    let outcomes = join_all(Vec::from_iter(sent)).await;
    for ((outcome, bytes), number) in outcomes.into_iter().zip(sizes).zip(1..) {
        let outcome = outcome.map(|(number, text)| (number, text.len() as u32));
        let expected = if bytes == TOO_LARGE {
            Err(Some(true))
        } else {
            Ok((number, bytes))
        };
        assert_eq!(outcome.map_err(|why| why.has_run()), expected);
    }
    assert_eq!(archive.query(()).await, Ok(174));
}

#[tokio::test]
async fn large_outcomes_cost_no_other_command_its_outcome_or_its_place() {
    let host = node(network_id()).await;
    let member = Member::<Archive>::with_config(&host, NAME, &quick()).unwrap();
    succeeds("online", member.online()).await;
    check_outcomes(&node_knowing(*host.network_id(), &host).await).await;
}

/// Lists its commands. Each outcome is larger than the one before.
#[derive(Default, Serialize, Deserialize)]
struct Growing(Vec<u32>);

impl Machine for Growing {
    type Command = u32;
    type Outcome = String;
    type Query = ();
    type Answer = Vec<u32>;
    type Output = ();

    fn apply(&mut self, number: u32, _: &mut Context<'_, Self>) -> String {
        self.0.push(number);
        "x".repeat(self.0.len() * 100_000)
    }

    fn query(&self, (): ()) -> Vec<u32> {
        self.0.clone()
    }
}

#[tokio::test]
async fn a_merge_applies_each_command_once_although_its_outcome_changes_its_size() {
    let id = network_id();
    let nodes = [node(id).await, node(id).await];
    let members = nodes
        .each_ref()
        .map(|node| Member::<Growing>::with_config(node, NAME, &quick()).unwrap());
    for (member, numbers) in members.iter().zip([0..12, 12..24]) {
        succeeds("online", member.online()).await;
        let sent = Vec::from_iter(numbers.map(|number| member.execute(number).send()));
        assert!(join_all(sent).await.iter().all(Result::is_ok));
    }
    nodes[1].discovery().dial(nodes[0].local().addr()).await;
    let mut numbers = within("the losing fork's commands", async {
        loop {
            match members[0].query(()).await {
                Ok(numbers) if numbers.len() >= 24 => return numbers,
                _ => tokio::task::yield_now().await,
            }
        }
    })
    .await;
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..24));
}
