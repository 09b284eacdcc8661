//! Three nodes replicate a counter. Each can update and read it, and it stays available when the
//! leader leaves.

use {
    mosaik::{
        Network,
        groups::Role,
        machines::{Context, Machine, Member},
        network::Preset,
    },
    serde::{Deserialize, Serialize},
    std::error::Error,
};

#[derive(Default, Serialize, Deserialize)]
struct Counter(i64);

impl Machine for Counter {
    type Command = i64;
    type Outcome = i64;
    type Query = ();
    type Answer = i64;
    type Output = ();

    fn apply(&mut self, amount: i64, _: &mut Context<'_, Self>) -> i64 {
        self.0 = self.0.saturating_add(amount);
        self.0
    }

    fn query(&self, (): ()) -> i64 {
        self.0
    }
}

mosaik::machine!(Total = Counter, "total");

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = format!("counter-{}", std::process::id());
    let mut nodes: Vec<(Network, Member<Counter>)> = Vec::new();
    for _ in 0..3 {
        let builder = Network::builder(name.as_str()).with_preset(Preset::Local);
        let network = builder.build().await?;
        let counter = Total::member(&network)?;
        nodes.push((network, counter));
    }
    for ((_, counter), amount) in nodes.iter().zip([1, 10, 100]) {
        // Waits until all three vote, so that the counter survives the loss of one.
        counter.when().resilient(1).await;
        println!("added {amount}: {}", counter.execute(amount).await?);
    }

    // A query sees all commands that have returned, whichever member sent them.
    assert_eq!(nodes[0].1.query(()).await?, 111);

    let leads = |(_, counter): &(Network, Member<Counter>)| counter.status().role == Role::Leader;
    let leader = nodes.iter().position(leads).ok_or("no leader")?;
    let (network, counter) = nodes.swap_remove(leader);
    drop(counter);
    network.close().await;
    let total = nodes[0].1.execute(1_000).await?;
    println!("without its first leader: {total}");
    assert_eq!(total, 1_111);
    Ok(())
}
