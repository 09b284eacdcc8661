//! What writers notice when a cluster with thousands of objects grows from three servers to six.

use {
    super::{
        ToolOptions,
        growth::has_spread,
        writers::{Writes, keep_writing},
    },
    crate::{end::job::Result, fleet::Fleet},
    futures::{StreamExt, TryStreamExt, future::try_join_all, stream},
    mosaik::{
        Network,
        collections::{Map, client::MapClient},
        keepers::Cluster,
        topics::{Publisher, Topic},
    },
    std::time::{Duration, Instant},
    tokio::{sync::watch, task::JoinHandle, time::sleep},
};

const SERVERS: usize = 6;
const CREATED_AT_ONCE: usize = 16;
/// How many of the objects are written throughout, and how long each writer rests after a write.
const BUSY_OBJECTS: usize = 100;
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Clone)]
enum Object {
    Map(MapClient<u64, u64>),
    Topic(Publisher<u64>),
}

impl Object {
    /// Every fourth object is a topic.
    fn open(network: &Network, number: usize) -> Self {
        let name = format!("object-{number}");
        match number % 4 {
            0 => Self::Topic(Topic::new(network, &name).publisher()),
            _ => Self::Map(Map::client(network, name.as_str())),
        }
    }

    async fn write(self, number: u64) -> Result<()> {
        match self {
            Self::Map(map) => Ok(map.insert(0, number).await.map(drop)?),
            Self::Topic(publisher) => Ok(publisher.publish(number).send().await.map(drop)?),
        }
    }
}

pub(super) async fn run(network: &Network, options: &ToolOptions, fleet: &mut Fleet) -> Result<()> {
    let began = Instant::now();
    let creations =
        stream::iter(0..options.objects).map(|number| Object::open(network, number).write(0));
    creations
        .buffer_unordered(CREATED_AT_ONCE)
        .try_collect::<()>()
        .await?;
    println!(
        "{} objects were created in {:.0?}",
        options.objects,
        began.elapsed()
    );

    let (sender, running) = watch::channel(());
    let mut writers: Vec<JoinHandle<Result<Writes>>> = Vec::new();
    // An odd stride visits both kinds.
    let stride = (options.objects / BUSY_OBJECTS) | 1;
    for number in (0..options.objects).step_by(stride) {
        let object = Object::open(network, number);
        let write = move |number| object.clone().write(number);
        writers.push(tokio::spawn(keep_writing(
            sender.clone(),
            WRITE_INTERVAL,
            write,
        )));
        sleep(WRITE_INTERVAL / BUSY_OBJECTS as u32).await;
    }
    sleep(Duration::from_secs(options.seconds as u64)).await;

    let (cluster, mut rounds) = (Cluster::new(network), Vec::new());
    let began = Instant::now();
    fleet.grow(SERVERS);
    let mut is_done = false;
    while !is_done && began.elapsed() < TIMEOUT {
        let since = Instant::now();
        sleep(POLL_INTERVAL).await;
        let plan = cluster.plan().await?;
        is_done = has_spread(&plan, SERVERS);
        rounds.push((since..Instant::now(), plan.summary));
    }
    drop(running);
    let writes = try_join_all(writers)
        .await?
        .into_iter()
        .collect::<Result<Vec<_>>>()?;
    let writes = Writes::merged(writes);
    for (round, summary) in &rounds {
        let [median, longest] = [
            writes.percentile(50, round)?,
            writes.percentile(100, round)?,
        ];
        println!(
            "{:4.0?}: median {median:.1?}, longest {longest:.1?}; {summary}",
            round.end - began
        );
    }
    let longest = writes.percentile(100, &(began..Instant::now()))?;
    println!("longest pause {longest:.2?} (goal: at most 2s)");
    if !is_done {
        return Err("the data has not spread".into());
    }
    Ok(())
}
