//! Compares streams and calls between two services under grants with those between nodes without credentials.

use {
    super::{
        CREDENTIALS, Options, Result, client, first_line, grants::issue, join, start, start_servers,
    },
    crate::{measure::median_of, nodes},
    core::time::Duration,
    mosaik::{
        Bytes, Network,
        credentials::{Holder, Root},
        functions::Caller,
        futures::SinkExt,
        keepers::{Cluster, Grant, Right},
        streams::Consumer,
    },
    std::{fs, process, time::Instant},
    testkit::Process,
    tokio::sync::mpsc,
};

/// The command of the process at the other end.
pub(super) const PEER: &str = "peer";
const NAME: &str = "billing/invoices";
const NO_FILE: &str = "-";
const ITEM: Bytes = Bytes::from_static(&[7; 256]);
/// The size of a turn, which is short so that all sides meet the same disturbances.
const CALLS: u32 = 50;
const ITEMS: u32 = 2_000;

/// A node in this process, and its peer, which answers each call and then sends as many items as the call asks for.
struct Side {
    caller: Caller<u32, Bytes>,
    consumer: Consumer<Bytes>,
    peer: Process,
    _node: Network,
}

impl Side {
    async fn start(node: Network, peers_file: &str) -> Result<Self> {
        let peer = start(&node, &[PEER, peers_file])?;
        first_line(&peer)?;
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
        let ends = [process::id(), self.peer.id()];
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
    let (root, directory) = (Root::generate(), tempfile::tempdir()?);
    let file =
        |name: &str, holder| issue(&root, directory.path(), name, &holder).map(|issued| issued.0);
    file(CREDENTIALS, Holder::Server)?;
    let admin = client().with_credentials_file(file("admin", Holder::Admin("admin".into()))?);
    let admin = admin.build().await?;
    let _servers = start_servers(&admin, options, directory.path())?;
    let grants = [
        ("billing", Right::Write),
        ("billing", Right::Work),
        ("web", Right::Read),
        ("web", Right::Write),
    ];
    let grants = grants.map(|(service, right)| Grant::new(service, right, NAME));
    Cluster::new(&admin).grant(&grants).await?;
    let web = nodes::builder(Some(&admin))
        .with_credentials_file(file("web", Holder::Service("web".into()))?);
    let billing = file("billing", Holder::Service("billing".into()))?;
    // Two equal sides show the noise.
    let mut sides = [
        Side::start(nodes::start(None).await, NO_FILE).await?,
        Side::start(nodes::start(None).await, NO_FILE).await?,
        Side::start(web.build().await?, &billing.to_string_lossy()).await?,
    ];
    for (what, calls, items) in [("a call", CALLS, 0), ("an item", 1, ITEMS)] {
        let (mut rounds, started) = (Vec::new(), Instant::now());
        while started.elapsed() < Duration::from_secs(options.seconds as u64) {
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

pub(super) async fn serve(file: &str, seed: &str) -> Result<()> {
    let mut builder = nodes::builder(None);
    if file != NO_FILE {
        builder = builder.with_credentials_file(file);
    }
    let network = builder.build().await?;
    join(&network, seed).await?;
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
