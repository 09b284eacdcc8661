//! Compares streams and calls between two services under grants with those between nodes without credentials.

use {
    super::{Options, Result, grants::Issuer},
    crate::{
        child::{Child, own_command},
        fleet::READY_TIMEOUT,
        measure::median_of,
        nodes,
    },
    mosaik::{
        Bytes, Network,
        credentials::Holder,
        functions::Caller,
        futures::SinkExt,
        keepers::{Cluster, Grant, Right},
        network::NetworkBuilder,
        streams::Consumer,
    },
    std::{fs, path::PathBuf, process, time::Instant},
    tokio::sync::mpsc,
};

const NAME: &str = "billing/invoices";
const ITEM: Bytes = Bytes::from_static(&[7; 256]);
/// The size of a turn, which is short so that all sides meet the same disturbances.
const CALLS: u32 = 50;
const ITEMS: u32 = 2_000;

/// A node in this process, and its peer, which answers each call and then sends as many items as the call asks for.
struct Side {
    caller: Caller<u32, Bytes>,
    consumer: Consumer<Bytes>,
    peer: Child,
    _node: Network,
}

impl Side {
    async fn start(node: Network, peers_file: Option<PathBuf>) -> Result<Self> {
        let words = ["servers", "peer", &nodes::seed(&node)];
        let peer = Child::start(own_command().args(words).args(peers_file));
        peer.line(READY_TIMEOUT)?;
        let caller = node.functions().caller().with_function_id(NAME).build();
        let consumer = node.streams().consumer().with_stream_id(NAME).build();
        consumer.when().subscribed().await;
        Ok(Self {
            caller,
            consumer,
            peer,
            _node: node,
        })
    }

    /// Returns the seconds that a turn takes on the clock, and on the processors for both ends.
    async fn turn(&mut self, calls: u32, items: u32) -> Result<[f64; 2]> {
        let ends = [process::id(), self.peer.process.id()];
        let (used, started) = (processor_seconds(ends)?, Instant::now());
        for _ in 0..calls {
            self.caller
                .call(items)
                .await
                .map_err(|error| format!("{error:?}"))?;
            for _ in 0..items {
                self.consumer.recv().await.ok_or("the stream has ended")?;
            }
        }
        Ok([
            started.elapsed().as_secs_f64(),
            processor_seconds(ends)? - used,
        ])
    }
}

/// Reads the scheduler's statistics, because a turn lasts only a few clock ticks.
fn processor_seconds(processes: [u32; 2]) -> Result<f64> {
    let mut nanoseconds = 0.0;
    for process in processes {
        for thread in fs::read_dir(format!("/proc/{process}/task"))? {
            // A thread may have ended since it was listed.
            if let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) {
                nanoseconds += text.split(' ').next().unwrap_or_default().parse::<f64>()?;
            }
        }
    }
    Ok(nanoseconds / 1e9)
}

pub(super) async fn run(options: &Options) -> Result<()> {
    let issuer = Issuer::new()?;
    let (admin, _fleet) = issuer.start(options).await?;
    let grants = [
        ("billing", Right::Write),
        ("billing", Right::Work),
        ("web", Right::Read),
        ("web", Right::Write),
    ];
    let grants = grants.map(|(service, right)| Grant::new(service, right, NAME));
    Cluster::new(&admin).grant(&grants).await?;
    let (web, _) = issuer.issue(&Holder::Service("web".into()))?;
    let web = nodes::builder(Some(&admin)).with_credentials_file(web);
    let (billing, _) = issuer.issue(&Holder::Service("billing".into()))?;
    // Two equal sides show the noise.
    let mut sides = [
        Side::start(nodes::start(None).await, None).await?,
        Side::start(nodes::start(None).await, None).await?,
        Side::start(web.build().await?, Some(billing)).await?,
    ];
    for (what, calls, items) in [("a call", CALLS, 0), ("an item", 1, ITEMS)] {
        let (mut rounds, started) = (Vec::new(), Instant::now());
        while started.elapsed() < options.window() {
            let mut round = [[0.0; 2]; 3];
            for side in (0..3).map(|nth| (nth + rounds.len()) % 3) {
                round[side] = sides[side].turn(calls, items).await?;
            }
            rounds.push(round);
        }
        for (index, time) in ["time", "processor time"].into_iter().enumerate() {
            let [control, granted] = [1, 2].map(|side| {
                let ratios = rounds
                    .iter()
                    .map(|round| round[side][index] / round[0][index]);
                median_of(&mut ratios.collect::<Vec<_>>())
            });
            println!(
                "{time} for {what}, median ratio of {} rounds: {granted:.3} with grants (goal: 1.02), {control:.3} for the control",
                rounds.len()
            );
        }
    }
    Ok(())
}

/// Runs the process at the other end.
pub(super) async fn serve(builder: NetworkBuilder) -> Result<()> {
    let network = builder.build().await?;
    let (sender, mut orders) = mpsc::channel(1);
    let handler = network.functions().handler().with_function_id(NAME);
    let _handler = handler.serve(move |items: u32, _| {
        let ordered = if items == 0 {
            Ok(())
        } else {
            sender.try_send(items)
        };
        async move { ordered.map(|()| ITEM).map_err(drop) }
    })?;
    let producer = network.streams().producer::<Bytes>().with_stream_id(NAME);
    let producer = producer.disconnect_lagging(false).build();
    let mut producer = producer.map_err(|error| error.to_string())?;
    println!("ready");
    while let Some(items) = orders.recv().await {
        for _ in 0..items {
            producer.send(ITEM).await?;
        }
    }
    Ok(())
}
