//! A network with five planted problems, which every view must show on its first screen.

use {
    crate::tool::Place,
    core::{future::pending, time::Duration},
    mosaik::{
        FunctionCaller, FunctionHandler, Network,
        collections::Map,
        futures::SinkExt,
        network::{NetworkBuilder, Preset},
        tickets::{ChronoDuration, EdDsaSigningKey, JwtTicketBuilder},
    },
    serde::{Deserialize, Serialize},
    std::{io::Read, path::PathBuf, process::Stdio, thread},
    testkit::{Process, piped, test_command},
    tokio::{
        runtime::{Builder, Runtime},
        time::sleep,
    },
};

pub(crate) const NETWORK: &str = "plant";

/// The kind and the subject of each problem.
pub(crate) const PROBLEMS: [(&str, &str); 5] = [
    ("slow consumer", "orders"),
    ("lost majority", "prices"),
    ("expired ticket", "JWT from acme"),
    ("type mismatch", "readings"),
    ("hung handler", "checkout"),
];

/// A name that one node has, and a tag of that node. Both must stay text in every view.
pub(crate) const HOSTILE: &str = "<img src=x onerror=alert(1)>\u{1b}]0;owned\u{7}\u{1b}[2J";

/// Data that the nodes handle, and that no report may contain.
pub(crate) const PAYLOAD: &str = "confidential";

/// Makes the test binary run the network instead of [`TEST`], with its data in this directory.
const VARIABLE: &str = "MOSAIK_TEST_PLANTED";
const TEST: &str = "inspect::planted_problems_are_reported_by_name_and_without_payloads";

/// The running network, which ends when this is dropped.
pub(crate) struct Planted {
    _process: Process,
}

impl Planted {
    /// Starts the nodes. The problems appear within about 15 s.
    pub(crate) fn start(place: &Place) -> Self {
        let mut command = test_command(None, TEST);
        command.env(VARIABLE, place.file("data"));
        command.env("MOSAIK_RUNTIME_DIR", place.file("run"));
        Self {
            _process: Process::start(piped(&mut command).stdin(Stdio::piped())),
        }
    }

    /// In the process that [`Planted::start`] starts, runs the network until standard input ends.
    pub(crate) fn run_if_asked() {
        let Some(data) = std::env::var_os(VARIABLE).map(PathBuf::from) else {
            return;
        };
        thread::spawn(|| {
            // Any result means that the test has ended.
            drop(std::io::stdin().read_to_end(&mut Vec::new()));
            std::process::exit(0);
        });
        let (lasting, doomed) = (runtime(), runtime());
        let keepers = ["keeper-2", "keeper-3"].map(|name| {
            doomed.block_on(async {
                // Voters without a disk would be replaced once they have ended.
                let network = builder(name)
                    .with_data_dir(data.join(name))
                    .build()
                    .await
                    .expect("a network");
                (Map::<String, u64>::writer(&network, "prices"), network)
            })
        });
        lasting.block_on(async {
            let shop = node("shop").await;
            let prices = Map::<String, u64>::writer(&shop, "prices");
            let failing = async {
                while prices.status().can_lose != Some(1) {
                    sleep(Duration::from_millis(20)).await;
                }
                let written = prices.insert(PAYLOAD.to_owned(), 45).await;
                written.expect("a majority is there");
                // Without their runtime, the nodes fall silent as if they were killed.
                doomed.shutdown_background();
                core::mem::forget(keepers);
            };
            tokio::join!(failing, others(&shop));
        });
    }
}

fn runtime() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).enable_all();
    builder.build().expect("a runtime")
}

fn builder(name: &str) -> NetworkBuilder {
    let builder = Network::builder(NETWORK).with_preset(Preset::Local);
    builder.with_name(name)
}

async fn node(name: &str) -> Network {
    builder(name).build().await.expect("a network")
}

#[derive(Serialize, Deserialize)]
struct Reading<T> {
    celsius: T,
}

mosaik::function!(Checkout = String -> u64, "checkout");

/// Runs all problems but the lost majority.
async fn others(shop: &Network) {
    let (warehouse, billing) = (node("warehouse").await, node("billing").await);
    let sensor = node(HOSTILE).await;
    sensor.discovery().add_tags(HOSTILE);

    let tickets = JwtTicketBuilder::new(EdDsaSigningKey::random()).issuer("acme");
    let tickets = tickets.expires_in(ChronoDuration::seconds(1));
    let ticket = tickets.build(&billing.local().id());
    billing.discovery().add_ticket(ticket);

    let sent = sensor.streams().producer::<Reading<f64>>();
    let _sent = sent.with_stream_id("readings").build().expect("a producer");
    let read = warehouse.streams().consumer::<Reading<String>>();
    let _read = read.with_stream_id("readings").build();

    let _handler = Checkout::handler(&billing, |_, _| pending()).expect("a handler");
    let calling = async {
        let caller = Checkout::online_caller(shop).await;
        loop {
            let call = caller.call_with_timeout(PAYLOAD.to_owned(), Duration::from_secs(2));
            assert!(call.await.is_err(), "the handler never answers");
        }
    };

    let orders = shop.streams().producer::<String>().with_stream_id("orders");
    let mut orders = orders.build().expect("a producer");
    let taken = warehouse.streams().consumer::<String>();
    let mut taken = taken.with_stream_id("orders").build();
    let producing = async {
        while orders.send(PAYLOAD.to_owned()).await.is_ok() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let consuming = async {
        while taken.recv().await.is_some() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::join!(calling, producing, consuming);
}
