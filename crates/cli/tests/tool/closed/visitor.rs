//! The process that tries the library's ways in, all at once, and again after each error.

use {
    super::ways::{GROUP, SECRET, Vault, Way, inspectors, print_entry, set_up},
    mosaik::{
        Network,
        collections::Map,
        discovery::{AnnounceEvent, SignedPeerEntry},
        futures::{SinkExt, future::join_all},
        inspect::Remote,
        keepers::Role,
        machines::ClientOf,
        tickets::{ChronoDuration, JwtTicketBuilder},
        topics::{Start, Topic},
    },
    serde_json::Value,
    std::{env, error::Error, future::pending, io, process, thread, time::Duration},
    tokio::time::sleep,
};

/// Makes the test binary run a visitor. Holds its name and the host's entry.
pub(super) const VARIABLE: &str = "MOSAIK_TEST_CLOSED_VISITOR";
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run_if_asked() {
    let Ok(value) = env::var(VARIABLE) else {
        return;
    };
    thread::spawn(|| {
        io::stdin().lines().for_each(drop);
        process::exit(0);
    });
    let (name, host) = value.split_once(' ').unwrap();
    let host: SignedPeerEntry = serde_json::from_str(host).unwrap();
    assert!(
        host.streams()
            .contains(&Way::Consume.object(name).as_str().into())
    );
    let (runtime, builder) = set_up();
    runtime.block_on(async {
        let network = builder.with_role(Role::Client).build().await.unwrap();
        let tickets = JwtTicketBuilder::new(inspectors()).expires_in(ChronoDuration::hours(1));
        network
            .discovery()
            .add_ticket(tickets.build(&network.local().id()));
        // With the entry, every protocol dials the host, whatever discovery has decided.
        network.discovery().feed(host.clone());
        let visit = Visit {
            network: &network,
            name,
            host: &host,
        };
        let attempts = join_all(Way::ALL.map(|way| Box::pin(visit.keep_trying(way))));
        // `join!` polls in this order, so the entry lists the visitor's streams and functions.
        tokio::join!(biased; attempts, async { print_entry(&network) });
        pending::<()>().await;
    });
}

struct Visit<'v> {
    network: &'v Network,
    name: &'v str,
    host: &'v SignedPeerEntry,
}

impl Visit<'_> {
    async fn keep_trying(&self, way: Way) {
        while let Err(error) = self.attempt(way).await {
            println!("{} {error}", way.refused(self.name));
            sleep(INTERVAL).await;
        }
        println!("{}", way.used(self.name));
    }

    /// Never succeeds for a way whose use another process reports.
    async fn attempt(&self, way: Way) -> Result<(), Box<dyn Error>> {
        let (network, object) = (self.network, &*way.object(self.name));
        let map = || Map::<String, Value>::client(network, "cards");
        let topic = || Topic::<String>::new(network, "payments");
        match way {
            Way::Discovery => {
                network
                    .discovery()
                    .sync_with(self.host.address().clone())
                    .await?;
            }
            Way::Gossip => {
                let mut announcements = network.discovery().announcements();
                loop {
                    if let AnnounceEvent::PeerEntryReceived(entry) = announcements.recv().await?
                        && entry.has_tag(self.name)
                    {
                        break;
                    }
                }
            }
            Way::Consume => {
                let consumer = network
                    .streams()
                    .consumer::<String>()
                    .with_stream_id(object);
                consumer
                    .build()
                    .recv()
                    .await
                    .ok_or("the stream has ended")?;
            }
            Way::Produce => {
                let producer = network
                    .streams()
                    .producer::<String>()
                    .with_stream_id(object);
                let mut producer = producer.build().unwrap();
                loop {
                    producer.send("forged".to_owned()).await?;
                    sleep(INTERVAL).await;
                }
            }
            Way::Call => {
                let caller = network
                    .functions()
                    .caller::<(), (), ()>()
                    .with_function_id(object);
                caller.build().call(()).await?;
            }
            Way::Serve => {
                let (handler, used) = (network.functions().handler(), way.used(self.name));
                let _handler = handler
                    .with_function_id(object)
                    .serve(move |_: String, _| {
                        println!("{used}");
                        async { Ok::<_, ()>(()) }
                    })?;
                pending::<()>().await;
            }
            Way::Group => {
                let group = network.groups().with_key("members").join();
                println!("\n{GROUP}{}", group.id());
                while let Err(error) = group.execute(()).await {
                    println!("{} {error}", way.refused(self.name));
                    sleep(INTERVAL).await;
                }
                assert_eq!(group.leader(), Some(*self.host.id()));
            }
            Way::ReadMap => assert_eq!(map().get("ada").await?, Some(SECRET.into())),
            Way::WriteMap => drop(map().insert(self.name.to_owned(), Value::Null).await?),
            Way::ReadTopic => drop(topic().reader(Start::First).next().await?),
            Way::Publish => drop(topic().publisher().publish("forged".to_owned()).await?),
            Way::Machine => {
                let vault = ClientOf::<Vault>::new(network, "vault");
                assert_eq!(vault.query(()).await?, SECRET);
            }
            Way::Inspection => {
                let remote = Remote::new(network);
                while let Err(error) = remote.report(*self.host.id()).await {
                    println!("{} {error}", way.refused(self.name));
                    sleep(INTERVAL).await;
                }
            }
            Way::Tool | Way::Http => pending().await,
        }
        Ok(())
    }
}
