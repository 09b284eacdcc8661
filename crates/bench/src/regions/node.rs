//! A node's process, which carries out the [`Order`]s on its standard input until that ends.

use {
    super::{
        Result, incidents, load,
        orders::{Load, Measured, Order},
        world,
    },
    crate::{end::method::payload, load::until},
    iroh::EndpointAddr,
    mosaik::{Bytes, Network, SecretKey, collections::Map, futures::SinkExt},
    serde_json::{Value, to_value},
    std::{
        any::Any,
        path::PathBuf,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
        time::{Duration, Instant},
    },
    tokio::io::{AsyncBufReadExt, BufReader},
};

const MAP: &str = "regions";
const ITEM_BYTES: usize = 1_024;
/// Each writer replaces its own entries in turn, which hold about this much together.
const BYTES_PER_WRITER: usize = 256 << 10;
const FILL_BATCH: usize = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

type Entries = Map<u64, Bytes>;

struct Node {
    network: Network,
    map: Option<Entries>,
    received_bytes: Arc<AtomicU64>,
    /// Handles that only have to stay alive.
    kept: Vec<Box<dyn Any>>,
}

pub(crate) fn run(number: usize, directory: PathBuf) -> Result<()> {
    incidents::install(number)?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut node = Node::start(number, directory).await?;
        let mut orders = BufReader::new(tokio::io::stdin()).lines();
        while let Some(order) = orders.next_line().await? {
            println!("{}", node.obey(serde_json::from_str(&order)?).await?);
        }
        Ok(())
    })
}

fn key(number: usize) -> SecretKey {
    SecretKey::from_bytes(&[number as u8; 32])
}

impl Node {
    async fn start(number: usize, directory: PathBuf) -> Result<Self> {
        let network = crate::nodes::builder(None)
            .with_addresses([world::address(number)])
            .with_secret_key(key(number))
            .with_data_dir(directory)
            .build()
            .await?;
        for peer in 0..number {
            let peer = EndpointAddr::new(key(peer).public()).with_ip_addr(world::address(peer));
            network.discovery().dial(peer).await;
        }
        Ok(Self {
            network,
            map: None,
            received_bytes: Arc::default(),
            kept: Vec::new(),
        })
    }

    async fn obey(&mut self, order: Order) -> Result<Value> {
        match order {
            Order::Meet { peers } => {
                let mut catalog = self.network.discovery().catalog_watch();
                catalog.wait_for(|all| all.peers_count() >= peers).await?;
            }
            Order::Join => self.join().await,
            Order::Lead { voters } => self.lead(voters).await?,
            Order::Fill { entries, bytes } => self.fill(entries, bytes).await?,
            Order::Fetch { entries } => return Ok(to_value(self.fetch(entries).await?)?),
            Order::Serve { bytes } => self.serve(bytes)?,
            Order::Publish => self.publish()?,
            Order::Subscribe => self.subscribe().await,
            Order::Received => return Ok(self.received_bytes.load(Relaxed).into()),
            Order::Load(load) => return Ok(to_value(self.load(load).await)?),
            Order::Incidents => return Ok(to_value(incidents::take())?),
        }
        Ok(Value::Null)
    }

    fn map(&self) -> Result<&Entries> {
        Ok(self.map.as_ref().ok_or("the map is not open")?)
    }

    async fn join(&mut self) {
        let map = Entries::writer(&self.network, MAP);
        map.when().online().await;
        self.map = Some(map.clone());
        tokio::spawn(incidents::watch(move || map.status()));
    }

    async fn lead(&self, voters: usize) -> Result<()> {
        let map = self.map()?;
        until(POLL_INTERVAL, || {
            let status = map.status();
            status.voters().count() == voters && status.can_lose == Some((voters as u32 - 1) / 2)
        })
        .await;
        if map.status().leader != Some(self.network.local().id()) {
            return Err("the member that founded the group does not lead it".into());
        }
        Ok(())
    }

    async fn fill(&self, entries: u64, bytes: usize) -> Result<()> {
        let value = payload(bytes);
        for first in (0..entries).step_by(FILL_BATCH) {
            let keys = (first..entries).take(FILL_BATCH);
            let batch = keys.map(|key| (key, value.clone()));
            self.map()?.extend(batch).await?;
        }
        Ok(())
    }

    async fn fetch(&mut self, entries: u64) -> Result<Duration> {
        let started = Instant::now();
        let reader = Entries::reader(&self.network, MAP);
        reader.when().online().await;
        let took = started.elapsed();
        if reader.len() as u64 != entries {
            return Err(format!("the reader has {} of {entries} entries", reader.len()).into());
        }
        self.kept.push(Box::new(reader));
        Ok(took)
    }

    fn serve(&mut self, bytes: usize) -> Result<()> {
        let answer = payload(bytes);
        let handler = self.network.functions().handler();
        self.kept.push(Box::new(handler.serve(move |_: Bytes, _| {
            let answer = answer.clone();
            async move { Ok::<_, ()>(answer) }
        })?));
        Ok(())
    }

    fn publish(&self) -> Result<()> {
        let producer = self.network.streams().producer::<(u64, Bytes)>();
        let producer = producer.disconnect_lagging(false).build();
        let mut producer = producer.map_err(|error| error.to_string())?;
        tokio::spawn(async move {
            producer.when().subscribed().await;
            let item = payload(ITEM_BYTES);
            for number in 0.. {
                if let Err(error) = producer.send((number, item.clone())).await {
                    return incidents::failed(error);
                }
            }
        });
        Ok(())
    }

    async fn subscribe(&self) {
        let mut consumer = self.network.streams().consume::<(u64, Bytes)>();
        let received_bytes = Arc::clone(&self.received_bytes);
        tokio::spawn(async move {
            let mut expected = 0;
            while let Some((number, item)) = consumer.recv().await {
                if number != expected {
                    incidents::failed(format_args!("item {number} came in place of {expected}"));
                }
                expected = number + 1;
                received_bytes.fetch_add(item.len() as u64, Relaxed);
            }
            incidents::failed("the stream ended");
        });
        until(POLL_INTERVAL, || self.received_bytes.load(Relaxed) > 0).await;
    }

    async fn load(&self, load: Load) -> Measured {
        let functions = self.network.functions();
        let caller = Arc::new(functions.caller::<Bytes, Bytes, ()>().build());
        if load.callers > 0 {
            caller.when().online().await;
        }
        let request = payload(load.bytes);
        let call = move |_, _| {
            let (caller, request) = (Arc::clone(&caller), request.clone());
            async move {
                let answer = caller.call(request).await;
                answer.map_err(|error| format!("a call failed: {error:?}"))?;
                Ok(())
            }
        };
        let (map, value) = (self.map.clone(), payload(load.bytes));
        let keys = BYTES_PER_WRITER.div_ceil(load.bytes) as u64;
        let write = move |writer, count| {
            let key = writer * keys + count % keys;
            let insert = map.as_ref().map(|map| map.insert(key, value.clone()));
            async move {
                let written = insert.ok_or("the map is not open")?.await;
                written.map_err(|error| format!("a write failed: {error}"))?;
                Ok(())
            }
        };
        let (writes, calls) = tokio::join!(
            load::measure(load.writers, load.window, write),
            load::measure(load.callers, load.window, call),
        );
        Measured { writes, calls }
    }
}
