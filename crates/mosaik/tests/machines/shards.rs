//! Machines with shards. The servers' tests reuse this one.

use {
    super::{NAME, close_leader, quick},
    crate::support::{
        begins, durable_builder, ends, network_id, nodes, start_node, succeeds, within,
    },
    core::time::Duration,
    futures::future::try_join_all,
    mosaik::{
        groups::Halted,
        machines::{ClientOf, Config, Context, Error, Machine, Member, Outputs, Stopped, Term},
    },
    mosaik_storage::{DiskStore, LogStore, WriteBatch},
    serde::{Deserialize, Serialize},
    testkit::{TempDir, seconds},
};

pub const SHARDS: u32 = 4;

/// Counts the greetings that other shards send, and emits each one's number.
#[derive(Default, Serialize, Deserialize)]
pub struct Greeter {
    greetings: u64,
    terms: u64,
}

#[derive(Serialize, Deserialize)]
pub enum Command {
    Greet(String, u64),
    Hear(u64),
    Lead,
}

impl Machine for Greeter {
    type Answer = (u64, u64);
    type Command = Command;
    /// Whether the shard owns the key that it greets.
    type Outcome = bool;
    type Output = u64;
    type Query = ();

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> bool {
        match command {
            Command::Greet(key, number) => {
                cx.send(&key, &Command::Hear(number)).unwrap();
                return cx.owns(&key);
            }
            Command::Hear(number) if cx.is_from_shard() => {
                self.greetings += 1;
                cx.emit(&number).unwrap();
            }
            Command::Hear(_) => {}
            Command::Lead => self.terms += 1,
        }
        false
    }

    fn query(&self, (): ()) -> (u64, u64) {
        (self.greetings, self.terms)
    }
}

pub fn sharded(count: u32) -> Config {
    quick().with_shards(count)
}

/// A key of each of the four shards. They are fixed, because stored states depend on that.
pub const KEYS: [&str; SHARDS as usize] = ["bob", "cy", "kim", "ada"];

/// Lets the shard `from` greet the shard `to`.
async fn greet(machine: &ClientOf<Greeter>, from: usize, to: usize, number: u64) {
    let shard = machine.shard(KEYS[from]).await.unwrap();
    let owns = shard.execute(Command::Greet(KEYS[to].into(), number)).await;
    assert_eq!(owns, Ok(from == to));
}

/// Lets every shard greet every shard.
pub async fn greet_all(machine: &ClientOf<Greeter>, number: u64) {
    let pairs = (0..KEYS.len()).flat_map(|from| (0..KEYS.len()).map(move |to| (from, to)));
    futures::future::join_all(pairs.map(|(from, to)| greet(machine, from, to, number))).await;
}

/// Waits until the shards have heard these numbers of greetings. None may hear more.
pub async fn have_heard(machine: &ClientOf<Greeter>, expected: [u64; SHARDS as usize]) {
    let shards = machine.shards().await.unwrap();
    assert_eq!(shards.len(), expected.len());
    for (shard, expected) in shards.iter().zip(expected) {
        within("the greetings", async {
            loop {
                let (heard, _) = shard.query(()).await.unwrap();
                assert!(heard <= expected, "{heard} greetings, not {expected}");
                if heard == expected {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }
}

// Guarantees: M6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_have_their_own_states_tasks_and_outputs_and_exchange_commands_through_a_failure() {
    let (mut nodes, mut members) = (nodes(network_id(), 4).await, Vec::new());
    let other = nodes.pop().unwrap();
    for node in nodes {
        let member = Member::<Greeter>::with_config(&node, NAME, &sharded(SHARDS)).unwrap();
        member
            .while_leading(async |term: Term<Greeter>| term.execute(Command::Lead).await.map(drop));
        succeeds("online", member.online()).await;
        members.push((node, member));
    }
    crate::support::until("every shard can lose a voter", || {
        let groups = members[0].0.inspect().groups;
        groups.iter().all(|group| group.can_lose == Some(1))
    })
    .await;
    let machine = ClientOf::<Greeter>::new(&other, NAME).with_timeout(seconds(60));
    greet_all(&machine, 1).await;
    close_leader(&mut members).await;
    greet_all(&machine, 2).await;
    have_heard(&machine, [8; 4]).await;
    have_heard(&members[0].1, [8; 4]).await;
    let shards = machine.shards().await.unwrap();
    let states = try_join_all(shards.iter().map(|shard| shard.query(()))).await;
    assert!(states.unwrap().iter().all(|(_, terms)| *terms > 0));

    greet(&machine, 0, 3, 3).await;
    let mut outputs = Outputs::<u64>::of_shard(&other, NAME, &sharded(SHARDS), 3).unwrap();
    let mut numbers = Vec::new();
    for _ in 0..9 {
        numbers.push(succeeds("an output", outputs.next()).await);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 1, 1, 1, 2, 2, 2, 2, 3]);
    succeeds("an activation", machine.activate(1)).await;
    assert_eq!(machine.accept_loss().await, Ok(0));

    let mut miscounted = Outputs::<u64>::of_shard(&other, NAME, &sharded(8), 3).unwrap();
    for (refused, text) in [
        (machine.execute(Command::Lead).await.map(drop), "name a key"),
        (machine.query(()).await.map(drop), "name a key"),
        (
            Outputs::<u64>::new(&other, NAME).next().await.map(drop),
            "has 4 shards",
        ),
        (miscounted.next().await.map(drop), "shard 3 of 8"),
        (members[0].1.query_local(()).await.map(drop), "has shards"),
        (
            Outputs::<u64>::of_shard(&other, NAME, &sharded(4), 4).map(drop),
            "0 to 3",
        ),
        (
            Member::<Greeter>::with_config(&other, NAME, &sharded(0)).map(drop),
            "1 to 256",
        ),
    ] {
        assert!(
            matches!(&refused, Err(Error::Invalid(why)) if why.contains(text)),
            "{refused:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_with_another_number_of_shards_stops_and_the_data_stays() {
    let (id, directory) = (network_id(), TempDir::new("shards"));
    let open = async |count| {
        let node = start_node(durable_builder(id, directory.path(), None)).await;
        let member = Member::<Greeter>::with_config(&node, NAME, &sharded(count)).unwrap();
        (
            within("online or stopped", member.online()).await,
            member,
            node,
        )
    };
    let (_, member, node) = open(SHARDS).await;
    greet_all(&member.with_timeout(seconds(60)), 1).await;
    node.close().await;
    for count in [1, 8] {
        let (online, _member, node) = open(count).await;
        assert!(
            matches!(
                online,
                Err(Halted::Machine(Stopped::Shards { stored: 4, .. }))
            ),
            "{online:?}"
        );
        node.close().await;
    }
    let (_, member, _node) = open(SHARDS).await;
    have_heard(&member, [4; 4]).await;
}

// Guarantees: M6, I2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_that_has_gone_back_stops_its_pairs_until_an_operator_accepts_the_loss() {
    let (id, directory) = (network_id(), TempDir::new("shards"));
    let open = async || {
        let node = start_node(durable_builder(id, directory.path(), None)).await;
        let member = Member::<Greeter>::with_config(&node, NAME, &sharded(SHARDS)).unwrap();
        succeeds("online", member.online()).await;
        (member, node)
    };
    let (member, node) = open().await;
    greet(&member, 2, 1, 1).await;
    have_heard(&member, [0, 1, 0, 0]).await;
    let mut groups = node.inspect().groups.into_iter();
    let sender = groups
        .find(|it| it.group.name == "bank/2")
        .unwrap()
        .group
        .id;
    node.close().await;
    let mut store = DiskStore::open(directory.path()).unwrap();
    store.write(WriteBatch::new(sender).remove()).unwrap();
    drop(store);

    let (member, node) = open().await;
    begins(&node, "lost commands").await;
    greet(&member, 2, 1, 2).await;
    greet(&member, 2, 3, 2).await;
    begins(&node, "undelivered commands").await;
    have_heard(&member, [0, 1, 0, 1]).await;

    assert_eq!(member.accept_loss().await, Ok(1));
    have_heard(&member, [0, 2, 0, 1]).await;
    for kind in ["lost commands", "undelivered commands"] {
        ends(&node, kind).await;
    }
}
