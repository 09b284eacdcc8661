//! The program whose data is in the fixtures of 0.8.0. `fixtures/write-shop.rs` compiles this file with that release.

use {
    mosaik::{
        Network,
        collections::{Cell, Map, Set, Vec as List},
        discovery,
        keepers::Server,
        machines::{Config, Context, Machine, Member},
        network::NetworkBuilder,
    },
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

/// A key of each shard.
pub(crate) const KEYS: [&str; 4] = ["bob", "cy", "kim", "ada"];

/// Keeps the numbers that the shards send, and emits each one.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Greeter(Vec<u64>);

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    /// Sends a number to every shard.
    Greet(u64),
    Hear(u64),
    /// Only fills the log.
    Pad(String),
}

impl Machine for Greeter {
    type Answer = Vec<u64>;
    type Command = Command;
    type Outcome = ();
    type Output = u64;
    type Query = ();

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) {
        match command {
            Command::Greet(number) => {
                for key in KEYS {
                    cx.send(key, &Command::Hear(number)).unwrap();
                }
            }
            Command::Hear(number) => {
                self.0.push(number);
                cx.emit(&number).unwrap();
            }
            Command::Pad(_) => {}
        }
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.0.clone()
    }
}

pub(crate) fn sharded() -> Config {
    Config::default().with_shards(KEYS.len() as u32)
}

/// Runs a server with the machine, until the process is killed. The server's name is also its tag.
pub(crate) async fn serve(name: &str) {
    let builder = NetworkBuilder::from_env("shop").unwrap().with_name(name);
    let tagged = discovery::Config::builder().with_tags(name);
    let node = builder.with_discovery(tagged).build().await.unwrap();
    let member = Member::<Greeter>::with_config(&node, "greeter", &sharded()).unwrap();
    let announce = async {
        // A server that was restored alone stays unready, but serves once it has followed the order to recover.
        let is_up = || match name {
            "restored" => !std::path::Path::new("restored/recover").exists(),
            _ => Server::check_ready(&node).is_ok(),
        };
        while !is_up() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let address = *node.local().addr().ip_addrs().next().unwrap();
        let id = node.local().id();
        eprintln!("the data can be used; join with --peer {id}@{address}");
        member.stopped().await
    };
    tokio::select! {
        why = announce => panic!("{why}"),
        Err(error) = Server::new().run(&node) => panic!("{error}"),
    }
}

/// Only an exact shape tells these variants apart.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Reading {
    Counter { value: u64 },
    Gauge { value: i64 },
}

/// Returns the reading that is written in this round, counted from 1.
pub(crate) const fn reading(round: i64) -> Reading {
    Reading::Gauge { value: -round }
}

/// Collections that need no servers.
pub(crate) struct Readings {
    pub(crate) map: Map<Reading, Reading>,
    set: Set<Reading>,
    list: List<Reading>,
    latest: Cell<Reading>,
}

impl Readings {
    pub(crate) async fn open(node: &Network) -> Self {
        let readings = Self {
            map: Map::new(node, "readings"),
            set: Set::new(node, "set"),
            list: List::new(node, "list"),
            latest: Cell::new(node, "latest"),
        };
        readings.map.when().online().await;
        readings.set.when().online().await;
        readings.list.when().online().await;
        readings.latest.when().online().await;
        readings
    }

    /// Checks that the collections have exactly the earlier rounds, and adds this one.
    pub(crate) async fn add(&self, round: i64) {
        let earlier: Vec<_> = (1..round).map(reading).collect();
        self.map.refreshed().await.unwrap();
        self.set.refreshed().await.unwrap();
        self.list.refreshed().await.unwrap();
        self.latest.refreshed().await.unwrap();
        assert_eq!(self.list.iter().collect::<Vec<_>>(), earlier);
        assert_eq!(self.latest.get().as_ref(), earlier.last());
        assert_eq!([self.map.len(), self.set.len()], [earlier.len(); 2]);
        for reading in &earlier {
            assert_eq!(self.map.get(reading).as_ref(), Some(reading));
            assert!(self.set.contains(reading));
        }
        let next = || reading(round);
        self.map.insert(next(), next()).await.unwrap();
        self.set.insert(next()).await.unwrap();
        self.list.push_back(next()).await.unwrap();
        self.latest.set(next()).await.unwrap();
    }
}
