//! A typed Rust node for the tests in `python/tests`. Its argument is the network's name. With a machine's
//! name after that, the node is only a member of that machine, with the settings of the `MOSAIK_*` variables.
//! A further `diary` or `stations` chooses another machine.
//!
//! `python/tests/models.py` has the same types.

use {
    futures::SinkExt,
    mosaik::{
        Bytes, Datum, Network,
        collections::{CollectionConfig, Lock, Locks, Map, PriorityQueue},
        keepers::Server,
        machines::{Config, Context, Machine, Member},
        network::NetworkBuilder,
        topics::Topic,
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, convert::Infallible, num::ParseIntError, time::Duration},
};

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[derive(Clone, Serialize, Deserialize)]
struct Reading {
    site: String,
    celsius: f64,
}

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Colour {
    Red,
    Green,
}

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Place {
    city: String,
    at: (i32, i32),
    street: Option<String>,
    colour: Colour,
}

#[derive(Serialize, Deserialize)]
enum Payment {
    Cash,
    Card { number: u64 },
    Voucher(String),
}

#[derive(Serialize, Deserialize)]
struct Everything {
    flag: bool,
    numbers: (u8, i8, u16, u64, i64, u128, i128, f32),
    letter: char,
    blob: Bytes,
    octets: Vec<u8>,
    digest: [u8; 4],
    from: Option<Place>,
    payments: BTreeMap<u32, Payment>,
    children: Vec<Self>,
}

/// A number with an encoding of its own.
struct Digits(u64);

impl Datum for Digits {
    type DecodeError = ParseIntError;
    type EncodeError = Infallible;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(self.0.to_string().into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, ParseIntError> {
        String::from_utf8_lossy(bytes).parse().map(Self)
    }
}

/// The latest temperature of each site.
#[derive(Default, Serialize, Deserialize)]
struct Weather(BTreeMap<String, f64>);

impl Machine for Weather {
    type Answer = Option<Reading>;
    type Command = Reading;
    /// The number of sites.
    type Outcome = Result<u64, String>;
    type Output = ();
    type Query = String;

    fn apply(&mut self, reading: Reading, _: &mut Context<'_, Self>) -> Self::Outcome {
        if reading.celsius < -273.15 {
            return Err("that is below absolute zero".to_owned());
        }
        self.0.insert(reading.site, reading.celsius);
        Ok(self.0.len() as u64)
    }

    fn query(&self, site: String) -> Option<Reading> {
        let celsius = *self.0.get(&site)?;
        Some(Reading { site, celsius })
    }
}

/// Like [`Weather`], with another type of outcomes.
#[derive(Default, Serialize, Deserialize)]
struct Diary(Weather);

impl Machine for Diary {
    type Answer = Option<Reading>;
    type Command = Reading;
    type Outcome = bool;
    type Output = ();
    type Query = String;

    fn apply(&mut self, reading: Reading, _: &mut Context<'_, Self>) -> bool {
        self.0.0.insert(reading.site, reading.celsius).is_some()
    }

    fn query(&self, site: String) -> Option<Reading> {
        self.0.query(site)
    }
}

/// Like [`Weather`], with shards that own the sites. It panics at a site without a name.
#[derive(Default, Serialize, Deserialize)]
struct Stations(Weather);

impl Machine for Stations {
    type Answer = Option<Reading>;
    type Command = Reading;
    type Outcome = ();
    type Output = ();
    type Query = String;

    fn key(reading: &Reading) -> Option<&str> {
        Some(&reading.site)
    }

    fn query_key(site: &String) -> Option<&str> {
        Some(site)
    }

    fn apply(&mut self, reading: Reading, _: &mut Context<'_, Self>) {
        self.0.0.insert(reading.site.clone(), reading.celsius);
        assert!(!reading.site.is_empty(), "a secret");
    }

    fn query(&self, site: String) -> Option<Reading> {
        self.0.query(site)
    }
}

async fn host<M: Machine>(network: &str, machine: &str, shards: u32) -> Outcome {
    let network = NetworkBuilder::from_env(network)?.build().await?;
    let member =
        Member::<M>::with_config(&network, machine, &Config::default().with_shards(shards))?;
    if network.data_dir().is_some() {
        let Err(error) = Server::new().run(&network).await;
        return Err(error.into());
    }
    Err(member.stopped().await.to_string().into())
}

/// Sends the items of the stream `NAME` back on `NAME.back`.
async fn mirror<D: Datum>(network: &Network, name: &str) -> Outcome {
    let mut items = network
        .streams()
        .consumer::<D>()
        .with_stream_id(name)
        .build();
    let back = network
        .streams()
        .producer()
        .with_stream_id(&*format!("{name}.back"));
    let mut back = back.disconnect_lagging(false).build()?;
    while let Some(item) = items.recv().await {
        back.send(item).await?;
    }
    Ok(())
}

/// Records the queue's jobs in the map.
async fn work(network: &Network) -> Outcome {
    let records = Map::<String, Reading>::writer(network, "records");
    let jobs = PriorityQueue::<u8, u64, Reading>::writer(network, "jobs");
    records.when().online().await;
    loop {
        let job = jobs.claim_next(Duration::from_secs(30)).await?;
        records
            .insert(job.value().site.clone(), job.value().clone())
            .await?;
        job.done().await?;
    }
}

/// Moves one item from the topic `NAME` to `NAME.back`.
async fn forward(from: Topic<Reading>, to: Topic<Reading>) -> Result<(), mosaik::topics::Error> {
    let mut worker = from.worker("rust");
    if let Some(job) = worker.next().await? {
        to.publisher().publish(job.value()).await?;
        job.done().await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome {
    let name = std::env::args().nth(1).ok_or("no network")?;
    if let Some(machine) = std::env::args().nth(2) {
        return match std::env::args().nth(3).as_deref() {
            Some("diary") => Box::pin(host::<Diary>(&name, &machine, 1)).await,
            Some("stations") => Box::pin(host::<Stations>(&name, &machine, 16)).await,
            _ => Box::pin(host::<Weather>(&name, &machine, 1)).await,
        };
    }
    let network = Network::new(&*name).await?;
    let functions = network.functions();
    let _advise =
        functions
            .handler()
            .with_function_id("advise")
            .serve(|it: Reading, _| async move {
                if it.celsius < -273.15 {
                    Err("that is below absolute zero".to_owned())
                } else {
                    Ok(format!("take a coat to {}", it.site))
                }
            })?;
    let _double = functions
        .handler::<_, _, ()>()
        .with_function_id("double")
        .serve(|it: Digits, _| async move { Ok(Digits(it.0 * 2)) })?;
    let caller = functions
        .caller::<Reading, String, u32>()
        .with_function_id("python")
        .build();
    let _relay = functions
        .handler::<_, _, ()>()
        .with_function_id("relay")
        .serve(move |it, _| {
            let caller = caller.clone();
            async move { Ok(format!("{:?}", caller.call(it).await)) }
        })?;
    let topics = ["log", "log.back"].map(|name| Topic::new(&network, name));
    let _forward = functions
        .handler()
        .with_function_id("forward")
        .serve(move |(), _| forward(topics[0].clone(), topics[1].clone()))?;

    let unusual = || CollectionConfig::default().with_voters(1, 3);
    let _places = Map::<Place, u64>::writer_with_config(&network, "places", unusual());
    let _locks = (
        Lock::new(&network, "report"),
        Locks::new_with_config(&network, "orders", unusual()),
    );
    tokio::try_join!(
        mirror::<Reading>(&network, "readings"),
        mirror::<Everything>(&network, "everything"),
        mirror::<Digits>(&network, "digits"),
        work(&network)
    )?;
    Ok(())
}
