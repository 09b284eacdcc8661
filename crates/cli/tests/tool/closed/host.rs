//! The process that has something to protect: a server with one object of each kind.

use {
    super::ways::{NETWORK, SECRET, Vault, Way, inspectors, print_entry, set_up},
    mosaik::{
        Network,
        discovery::SignedPeerEntry,
        futures::SinkExt,
        keepers::{Role, Server},
        machines::Member,
        network::{NetworkBuilder, Preset},
        tickets::Jwt,
    },
    std::{env, io, process, sync::Arc, time::Duration},
    tokio::time::sleep,
};

/// Makes the test binary run the host.
pub(super) const VARIABLE: &str = "MOSAIK_TEST_CLOSED_HOST";
const INTERVAL: Duration = Duration::from_millis(200);

/// Runs the host until standard input ends. For each visitor, that has a line with its name, and then one with its name and entry.
pub(super) fn run_if_asked() {
    if env::var_os(VARIABLE).is_none() {
        return;
    }
    let (runtime, mut builder) = set_up();
    if env::var_os("MOSAIK_CREDENTIALS_FILE").is_none() {
        builder = builder.allow_inspection(Jwt::with_key(inspectors()));
    }
    let builder = builder
        .with_role(Role::Keeper { of: 1 })
        .with_data_dir("data");
    let network = Arc::new(runtime.block_on(builder.build()).unwrap());
    let (_entered, serving) = (runtime.enter(), Arc::clone(&network));
    let member = Member::<Vault>::new(&network, "vault").unwrap();
    let group = network.groups().with_key("members").join();
    runtime.spawn(async move { Server::new().run(&serving).await.unwrap() });
    runtime.block_on(member.online()).unwrap();
    runtime.block_on(group.when().online());
    // Visitors can hear of this node only through the host.
    let neighbour = NetworkBuilder::from_env(NETWORK)
        .unwrap()
        .with_preset(Preset::Isolated);
    let neighbour = runtime.block_on(neighbour.build()).unwrap();
    let met = neighbour.discovery().sync_with(network.local().addr());
    runtime.block_on(met).unwrap();
    print_entry(&network);
    for line in io::stdin().lines() {
        let line = line.unwrap();
        match line.split_once(' ') {
            None => {
                offer(&network, &line);
                print_entry(&network);
            }
            Some((visitor, entry)) => {
                // With the entry, the host dials the visitor, whatever discovery has decided.
                let entry: SignedPeerEntry = serde_json::from_str(entry).unwrap();
                assert!(
                    entry
                        .streams()
                        .contains(&Way::Produce.object(visitor).as_str().into())
                );
                network.discovery().feed(entry);
                neighbour.discovery().add_tags(visitor);
            }
        }
    }
    process::exit(0);
}

/// Opens the host's ends of a visitor's two streams and two functions.
fn offer(network: &Network, visitor: &str) {
    let (streams, functions) = (network.streams(), network.functions());
    let name = |way: Way| way.object(visitor);

    let producer = streams
        .producer::<String>()
        .with_stream_id(&*name(Way::Consume));
    let mut producer = producer.build().unwrap();
    tokio::spawn(async move {
        while producer.send(SECRET.to_owned()).await.is_ok() {
            sleep(INTERVAL).await;
        }
    });

    let consumer = streams
        .consumer::<String>()
        .with_stream_id(&*name(Way::Produce));
    let (mut consumer, used) = (consumer.build(), Way::Produce.used(visitor));
    tokio::spawn(async move {
        if consumer.recv().await.is_some() {
            println!("{used}");
        }
    });

    let handler = functions.handler().with_function_id(&*name(Way::Call));
    let used = Way::Call.used(visitor);
    let handler = handler.serve(move |(): (), _| {
        println!("{used}");
        async { Ok::<_, ()>(()) }
    });
    let caller = functions.caller::<String, (), ()>();
    let caller = caller.with_function_id(&*name(Way::Serve)).build();
    let (handler, refused) = (handler.unwrap(), Way::Serve.refused(visitor));
    tokio::spawn(async move {
        let _handler = handler;
        while let Err(error) = caller.call(SECRET.to_owned()).await {
            println!("{refused} {error}");
            sleep(INTERVAL).await;
        }
        core::future::pending::<()>().await;
    });
}
