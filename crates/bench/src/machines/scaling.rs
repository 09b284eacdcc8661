//! The busiest server's processor time for each command of a machine with shards, on three servers and on nine.

use {
    crate::{end::job::Result, fleet::Fleet, servers::has_spread},
    core::time::Duration,
    futures::future::try_join_all,
    mosaik::{
        Network,
        keepers::Cluster,
        machines::{ClientOf, Context, Machine},
    },
    serde::{Deserialize, Serialize},
    tokio::time::{interval, sleep},
};

const SERVERS: usize = 9;
/// The load is the same in both cases, and leaves two cores time for nine servers.
const COMMAND_INTERVAL: Duration = Duration::from_millis(20);
/// The leaders spread within this time.
const WARM_UP: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(20);

#[derive(Default, Serialize, Deserialize)]
struct Sum(u64);

impl Machine for Sum {
    type Command = u64;
    type Outcome = u64;
    type Query = ();
    type Answer = ();
    type Output = ();

    fn apply(&mut self, amount: u64, _: &mut Context<'_, Self>) -> u64 {
        self.0 += amount;
        self.0
    }

    fn query(&self, (): ()) {}
}

mosaik::machine!(Sums = Sum, "sums", shards: 16);

pub(super) async fn member(network: &Network) -> Result<()> {
    Err(Sums::member(network)?.stopped().await.into())
}

/// When the shards' commands arrive. Those that arrive together share a server's wake-up and sync.
#[derive(Clone, Copy, Debug)]
enum Arrival {
    Together,
    InTurn,
}

const ARRIVALS: [Arrival; 2] = [Arrival::Together, Arrival::InTurn];

/// Gives each shard a steady load for `time`, and returns the number of commands.
async fn load(shards: &[ClientOf<Sum>], arrival: Arrival, time: Duration) -> Result<u32> {
    let count = time.div_duration_f64(COMMAND_INTERVAL) as u32;
    let loads = (0..).zip(shards).map(async |(index, shard)| {
        if let Arrival::InTurn = arrival {
            sleep(COMMAND_INTERVAL * index / shards.len() as u32).await;
        }
        let mut ticks = interval(COMMAND_INTERVAL);
        for _ in 0..count {
            ticks.tick().await;
            shard.execute(1).await?;
        }
        Ok::<_, mosaik::machines::Error>(count)
    });
    Ok(try_join_all(loads).await?.into_iter().sum())
}

/// Returns the busiest server's time for each command, for each kind of arrival.
async fn busiest(fleet: &Fleet, shards: &[ClientOf<Sum>]) -> Result<Vec<Duration>> {
    load(shards, Arrival::Together, WARM_UP).await?;
    let mut longest = Vec::new();
    for arrival in ARRIVALS {
        let before = fleet.processor_times()?;
        let commands = load(shards, arrival, WINDOW).await?;
        let spent = fleet.processor_times()?.into_iter().zip(before);
        let each: Vec<_> = spent
            .map(|(after, before)| after.saturating_sub(before) / commands)
            .collect();
        println!(
            "{arrival:?}, {} servers, for each command: {each:.0?}",
            each.len()
        );
        longest.push(each.into_iter().max().ok_or("no server")?);
    }
    Ok(longest)
}

pub(super) async fn measure() -> Result<()> {
    let (client, mut fleet) = Fleet::with_client(super::program("sums")?, 3).await?;
    let shards = Sums::client(&client).shards().await?;
    let on_three = busiest(&fleet, &shards).await?;
    fleet.grow(SERVERS);
    fleet.wait_all_ready()?;
    let cluster = Cluster::new(&client);
    while !has_spread(&cluster.plan().await?, SERVERS) {
        sleep(Duration::from_millis(200)).await;
    }
    let on_nine = busiest(&fleet, &shards).await?;
    for ((nine, three), arrival) in on_nine.into_iter().zip(on_three).zip(ARRIVALS) {
        let ratio = nine.div_duration_f64(three);
        println!("{arrival:?}: ratio of the busiest servers {ratio:.2} (goal: at most 0.45)");
    }
    Ok(())
}
