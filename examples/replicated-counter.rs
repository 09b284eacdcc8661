//! Three nodes replicate a counter. Each can update and read it, and it stays available when the
//! leader leaves.

use {
    mosaik::{
        Group, GroupKey, Network, Strong, UniqueId, Weak,
        groups::{ApplyContext, ConsensusConfig, LogReplaySync, StateMachine},
        network::{NetworkError, Preset},
    },
    std::{
        error::Error,
        io::{self, Read, Write},
    },
};

#[derive(Default)]
struct Counter(i64);

impl StateMachine for Counter {
    type Command = i64;
    type Query = ();
    type QueryResult = i64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("example.counter")
    }

    fn apply(&mut self, amount: i64, _: &dyn ApplyContext) {
        self.0 += amount;
    }

    fn query(&self, (): ()) -> i64 {
        self.0
    }

    // `save` and `restore` enable snapshots, so members can compact their logs and send a new
    // member the current state.
    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        out.write_all(&self.0.to_le_bytes())?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        let mut sum = [0; 8];
        from.read_exact(&mut sum)?;
        self.0 = i64::from_le_bytes(sum);
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = format!("counter-{}", std::process::id());
    let key = GroupKey::random();
    // Require three voters, so that the nodes cannot each bootstrap a separate group.
    let consensus = ConsensusConfig::builder().with_min_voters(3).build()?;
    let mut nodes: Vec<(Network, Group<Counter>)> = Vec::new();
    for _ in 0..3 {
        let network = join(&name).await?;
        let builder = network.groups().with_key(key);
        let builder = builder.with_consensus_config(consensus.clone());
        let group = builder.with_state_machine(Counter::default()).join();
        nodes.push((network, group));
    }
    for ((_, group), amount) in nodes.iter().zip([1, 10, 100]) {
        group.when().online().await;
        // Returns once the command is committed and applied on this node.
        let index = group.execute(amount).await?;
        let value = group.query((), Weak).await?;
        println!("added {amount} as command {index}: {value}");
    }

    // A strong query sees all previously committed commands, whichever member submitted them.
    let (_, group) = &nodes[0];
    assert_eq!(group.query((), Strong).await?, 111);

    let leads = |(_, group): &(Network, Group<Counter>)| group.is_leader();
    let leader = nodes.iter().position(leads).ok_or("no leader")?;
    let (network, group) = nodes.swap_remove(leader);
    drop(group);
    network.close().await;
    let (_, group) = &nodes[0];
    group.execute(1_000).await?;
    let answer = group.query((), Strong).await?;
    println!("without its first leader: {answer}");
    assert_eq!(answer, 1_111);
    Ok(())
}
