//! The demo's nodes: one producer, and consumers that verify the readings they receive.

use {
    super::{
        board::{NodeSample, Part, Sample},
        group::{Counting, GroupReport, MEMBERS},
        map::{MapReport, Sharing},
        reading::{Audit, Reading},
        runtime::NodeRuntime,
    },
    crate::failure::Failure,
    core::time::Duration,
    futures::SinkExt,
    mosaik::{
        Digest, Network, PeerId, StreamId, discovery, futures,
        network::Preset,
        primitives::Limits,
        streams::{Consumer, Producer},
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicU64, Ordering},
        },
        time::Instant,
    },
    tokio::{
        sync::watch,
        task::JoinHandle,
        time::{sleep, timeout},
    },
    tokio_util::sync::CancellationToken,
};

/// The timeout for each step, such as discovery, failover or delivery of the remaining items.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How many seconds of traffic the producer buffers, within the two limits below. The demo
/// kills a consumer, whose items pile up until its connection times out. If the buffer
/// filled up before then, the other consumers would stall.
const BUFFER_SECONDS: u64 = 20;
const MAX_BUFFER_ITEMS: u64 = 2_000_000;
const MAX_BUFFER_BYTES: usize = 128 << 20;
/// The pause between bursts when the rate is limited.
const BURST_INTERVAL: Duration = Duration::from_millis(2);
/// When the leader is killed in a run without an end. This leaves time to open the dashboard.
const ENDLESS_STRIKE: Duration = Duration::from_secs(10);

pub(crate) struct Nodes {
    /// Differs from run to run, so that a dashboard shows only its own demo.
    pub(crate) network_name: String,
    networks: Vec<Network>,
    /// The dedicated runtime of each node. Only group members have one.
    runtimes: Vec<Option<Arc<NodeRuntime>>>,
    tallies: Vec<Arc<Tally>>,
    counting: Counting,
    sharing: Sharing,
    started: Instant,
}

/// A node's counters, which the terminal display reads periodically.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) items: AtomicU64,
    bytes: AtomicU64,
    is_faulty: AtomicBool,
    stop: CancellationToken,
}

/// The demo's final result.
pub(crate) struct Report {
    pub(crate) sent: u64,
    /// How long sending took.
    pub(crate) took: Duration,
    /// Each consumer's delivery check, or `None` if the consumer was killed.
    pub(crate) audits: Vec<Option<Audit>>,
    /// The group's result, or `None` if there are too few nodes for a group.
    pub(crate) group: Option<GroupReport>,
    pub(crate) map: MapReport,
    /// The number of peers discovered when sending began, summed over all nodes, and the value
    /// of that sum if every node knew every other.
    pub(crate) acquaintance: (usize, usize),
    /// The time from the start until sending began.
    pub(crate) acquainted_after: Duration,
}

impl Nodes {
    /// Starts the nodes. The first is the bootstrap peer of the others.
    pub(crate) async fn start(count: usize) -> Result<Self, Failure> {
        assert!(count >= 2, "a producer and a consumer");
        let network_name = format!("demo-{}", &Digest::random().to_string()[..6]);
        let mut networks: Vec<Network> = Vec::with_capacity(count);
        let mut runtimes = Vec::with_capacity(count);
        let started = Instant::now();
        for index in 0..count {
            let mut discovery =
                discovery::Config::builder().with_rtt_probe_interval(Duration::from_millis(500));
            if let Some(first) = networks.first() {
                discovery = discovery.with_bootstrap(first.local().addr());
            }
            let mut limits = Limits::DEFAULT;
            limits.producer_bytes = MAX_BUFFER_BYTES;
            let building = Network::builder(network_name.as_str())
                .with_name(&name(index))
                .with_preset(Preset::Isolated)
                .with_limits(limits)
                .with_discovery(discovery)
                .build();
            let is_member = count >= MEMBERS.end && MEMBERS.contains(&index);
            if is_member {
                let runtime = NodeRuntime::new()?;
                networks.push(runtime.run(building).await??);
                runtimes.push(Some(Arc::new(runtime)));
            } else {
                networks.push(building.await?);
                runtimes.push(None);
            }
        }
        let tallies: Vec<Arc<Tally>> = networks.iter().map(|_| Arc::default()).collect();
        let members = networks.iter().zip(&runtimes).zip(&tallies).enumerate();
        let members = members.filter_map(|(node, ((network, runtime), tally))| {
            Some((node, network, runtime.as_ref()?, tally))
        });
        let counting = Counting::start(members).await?;
        let sharing = Sharing::start(&networks, &runtimes);
        Ok(Self {
            network_name,
            networks,
            runtimes,
            tallies,
            counting,
            sharing,
            started,
        })
    }

    pub(crate) fn short_ids(&self) -> Vec<String> {
        self.networks
            .iter()
            .map(|network| network.local().id().to_string()[..6].into())
            .collect()
    }

    pub(crate) fn sample(&self) -> Sample {
        let ids: Vec<PeerId> = self
            .networks
            .iter()
            .map(|network| network.local().id())
            .collect();
        let group = self.counting.sample();
        let nodes = self.networks.iter().zip(&self.tallies).enumerate();
        let nodes = nodes.map(|(index, (network, tally))| {
            let catalog = network.discovery().catalog();
            let rtt = |peer: &PeerId| network.discovery().rtt(peer);
            let part = match &group {
                Some(group) if group.killed == Some(index) => Part::Killed,
                Some(group) if group.leader == Some(index) => Part::Leader,
                Some(_) if MEMBERS.contains(&index) => Part::Member,
                _ => Part::None,
            };
            NodeSample {
                part,
                knows: ids.iter().map(|id| catalog.get(id).is_some()).collect(),
                items: tally.items.load(Ordering::Relaxed),
                bytes: tally.bytes.load(Ordering::Relaxed),
                clean: !tally.is_faulty.load(Ordering::Relaxed),
                rtt: if index == 0 {
                    ids.iter().filter_map(rtt).max()
                } else {
                    rtt(&ids[0])
                },
            }
        });
        Sample {
            at: self.started.elapsed(),
            nodes: nodes.collect(),
            map: self.sharing.sample(self.counting.killed()),
            group: group.clone(),
        }
    }

    /// Streams for `length`, if any, or until stopped. Then waits for the items in flight.
    pub(crate) async fn stream(
        &self,
        length: Option<Duration>,
        rate: u32,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<Report, Failure> {
        let stream_id = StreamId::from("readings");
        let consumers = self.consume(stream_id);
        let others = consumers.len();
        let held = u64::from(rate) * BUFFER_SECONDS;
        // Kill the group's leader, which is also a consumer, a third of the way through the run.
        // If the producer cannot buffer the items that then pile up for that node, kill the leader
        // at the end instead.
        let (buffer, strike) = if (1..=MAX_BUFFER_ITEMS).contains(&held) {
            (held.max(1_024), length.map(|length| length / 3))
        } else {
            (1_024, length)
        };
        let strike = strike.unwrap_or(ENDLESS_STRIKE);
        let mut producer = self.networks[0]
            .streams()
            .producer::<Reading>()
            .with_stream_id(stream_id)
            .disconnect_lagging(false)
            .with_buffer_size(buffer as usize)
            .build()
            .map_err(Failure::new)?;
        let subscribed = producer.when().subscribed().minimum_of(others);
        let acquainted = async {
            self.acquainted().await;
            subscribed.await;
            self.counting.online().await;
            self.sharing.online().await;
        };
        let acquainted = tokio::select! {
            acquainted = timeout(STEP_TIMEOUT, acquainted) => acquainted,
            _ = stopped.wait_for(|stopped| *stopped) => Ok(()),
        };
        let acquaintance = self.acquaintance();
        let acquainted_after = self.started.elapsed();
        if acquainted.is_err() {
            return Err(Failure::new("the nodes did not find each other"));
        }
        let begun = Instant::now();
        let until = length.map(|length| begun + length);
        let mut interrupted = stopped.clone();
        let striking = async {
            tokio::select! {
                // A dropped sender also counts as a request to stop.
                _ = interrupted.wait_for(|stopped| *stopped) => {}
                () = sleep(strike) => self.counting.strike().await,
            }
        };
        let producing = produce(&mut producer, until, rate, &self.tallies[0], stopped);
        let (sent, ()) = tokio::select! {
            done = async { tokio::join!(producing, striking) } => done,
            // The map writer returns only on failure.
            Err(failure) = self.sharing.write(&self.tallies[0]) => return Err(failure),
        };
        let sent = sent?;
        let took = begun.elapsed();
        let audits = self.finish(consumers, sent).await?;
        Ok(Report {
            sent,
            took,
            audits,
            group: self.counting.report().await,
            map: self.sharing.report(self.counting.killed()).await,
            acquaintance,
            acquainted_after,
        })
    }

    /// Spawns a consumer on the runtime of every node but the first.
    fn consume(&self, stream_id: StreamId) -> Vec<JoinHandle<Audit>> {
        self.networks[1..]
            .iter()
            .zip(&self.runtimes[1..])
            .zip(&self.tallies[1..])
            .map(|((network, runtime), tally)| {
                let streams = network.streams().clone();
                let tally = Arc::clone(tally);
                let consuming = async move {
                    let builder = streams.consumer::<Reading>();
                    consume(builder.with_stream_id(stream_id).build(), tally).await
                };
                match runtime {
                    Some(runtime) => runtime.spawn(consuming),
                    None => tokio::spawn(consuming),
                }
            })
            .collect()
    }

    /// Waits until each live consumer has received `sent` items, or `STEP_TIMEOUT` passes without a
    /// new item.
    async fn finish(
        &self,
        consumers: Vec<JoinHandle<Audit>>,
        sent: u64,
    ) -> Result<Vec<Option<Audit>>, Failure> {
        let killed = self.counting.killed();
        let received = || -> Vec<u64> {
            let tallies = self.tallies.iter().enumerate().skip(1);
            tallies
                .filter(|(node, _)| Some(*node) != killed)
                .map(|(_, tally)| tally.items.load(Ordering::Relaxed))
                .collect()
        };
        let mut seen = received();
        let mut since = Instant::now();
        while seen.iter().any(|items| *items < sent) && since.elapsed() < STEP_TIMEOUT {
            sleep(Duration::from_millis(10)).await;
            let now = received();
            if now != seen {
                (seen, since) = (now, Instant::now());
            }
        }
        // Wait a little longer to catch surplus items, such as duplicates.
        sleep(Duration::from_millis(100)).await;
        let mut audits = Vec::new();
        for ((consumer, tally), node) in consumers.into_iter().zip(&self.tallies[1..]).zip(1..) {
            tally.stop.cancel();
            let audit = consumer.await;
            audits.push(match audit {
                Ok(audit) => Some(audit),
                Err(_) if killed == Some(node) => None,
                Err(error) => return Err(Failure::new(error)),
            });
        }
        Ok(audits)
    }

    /// Resolves when every node knows every other.
    async fn acquainted(&self) {
        for network in &self.networks {
            let mut catalog = network.discovery().catalog_watch();
            let others = self.networks.len() - 1;
            if catalog
                .wait_for(|catalog| catalog.peers_count() >= others)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Returns the number of discovered peers summed over all nodes, and the value of that sum
    /// once every node knows every other.
    fn acquaintance(&self) -> (usize, usize) {
        let count = self.networks.len();
        let known = self
            .networks
            .iter()
            .map(|network| network.discovery().catalog().peers_count());
        (known.sum(), count * (count - 1))
    }

    /// Closes all nodes.
    pub(crate) async fn close(self) {
        let closing = self.networks.into_iter().map(Network::close);
        futures::future::join_all(closing).await;
    }
}

/// Returns the name under which the node at `index` is inspected.
pub(crate) fn name(index: usize) -> String {
    match index {
        0 => "producer".to_owned(),
        _ => format!("consumer-{index}"),
    }
}

/// Sends readings at the given rate and returns how many were sent.
async fn produce(
    producer: &mut Producer<Reading>,
    until: Option<Instant>,
    rate: u32,
    tally: &Tally,
    stopped: watch::Receiver<bool>,
) -> Result<u64, Failure> {
    let begun = Instant::now();
    let mut sent = 0u64;
    while until.is_none_or(|until| Instant::now() < until) && !*stopped.borrow() {
        let due = match rate {
            0 => sent + 1_000,
            rate => (begun.elapsed().as_secs_f64() * f64::from(rate)) as u64 + 1,
        };
        while sent < due {
            let reading = Reading::nth(sent);
            producer.feed(reading).await.map_err(Failure::new)?;
            sent += 1;
        }
        tally.items.store(sent, Ordering::Relaxed);
        let bytes: usize = producer
            .consumers()
            .map(|channel| channel.stats().bytes())
            .sum();
        tally.bytes.store(bytes as u64, Ordering::Relaxed);
        if rate > 0 {
            sleep(BURST_INTERVAL).await;
        }
    }
    Ok(sent)
}

/// Receives and checks readings until cancelled or the stream ends.
async fn consume(mut consumer: Consumer<Reading>, tally: Arc<Tally>) -> Audit {
    let mut audit = Audit::default();
    loop {
        let reading = tokio::select! {
            reading = consumer.recv() => reading,
            () = tally.stop.cancelled() => None,
        };
        let Some(reading) = reading else {
            // The audit counts the missing readings.
            if consumer.take_gap().is_some() {
                continue;
            }
            return audit;
        };
        audit.observe(&reading);
        while let Ok(reading) = consumer.try_recv() {
            audit.observe(&reading);
        }
        tally.items.store(audit.received, Ordering::Relaxed);
        tally
            .bytes
            .store(consumer.stats().bytes() as u64, Ordering::Relaxed);
        tally.is_faulty.store(!audit.is_clean(), Ordering::Relaxed);
    }
}
