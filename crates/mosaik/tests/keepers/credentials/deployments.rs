//! `Access::service` on every kind of item of a deployment.

use {
    super::{Secured, comes_to},
    crate::{
        machines::bank::{Bank, Command, Receipt},
        support::{groups::quick, succeeds, until, within},
    },
    core::time::Duration,
    futures::{FutureExt, SinkExt, future::join_all},
    mosaik::{
        Network,
        collections::{CollectionConfig, Map},
        deployments::{Access, BindOptions, Configuration, Deployment, Instance},
        keepers::Right,
        machines::Outputs,
    },
    testkit::seconds,
    tokio::time::timeout,
};

#[derive(Configuration)]
struct Config {
    #[intent]
    instance: Instance,
}

const ACME: Config = Config {
    instance: Instance::new("acme"),
};

fn users(_: &Config) -> Access {
    Access::services(["wallet", "shop"])
}

fn operators(_: &Config) -> Access {
    Access::service("shop")
}

fn quickly(_: &Config) -> CollectionConfig {
    CollectionConfig::default().with_consensus(quick())
}

mosaik::deployment! {
    Shop for Config, "shop", schema: 1;
    function charge = u8 -> u8, users: users, operators: operators;
    stream to_users news = u8, users: users, operators: operators;
    stream from_users orders = u8, users: users, operators: operators;
    collection read_only prices = Map<u8, u8>, users: users, operators: operators, config: quickly;
    collection read_write notes = Map<u8, u8>, users: users, config: quickly;
    machine bank = Bank, users: users, operators: operators;
}

const ITEMS: [&str; 7] = [
    "charge", "news", "orders", "prices", "notes", "bank", "outputs",
];

/// Uses an item on `node`, and returns whether that has worked. A refusal may also never return.
async fn works(item: &str, node: &Network, server: &ShopServer, number: u8) -> bool {
    let options = BindOptions::default().with_timeout(seconds(60));
    let handles = succeeds("binding", Shop::bind_with(node, &ACME, options)).await;
    match item {
        "charge" => handles.charge().call(number).await.is_ok(),
        "news" => {
            let (mut producer, mut consumer) = (server.news(), handles.news());
            // The producer may still have the consumer of an earlier call.
            let sending = async {
                while producer.send(number).await.is_ok() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            };
            tokio::select! {
                () = sending => false,
                received = consumer.recv() => received.is_some(),
            }
        }
        "orders" => {
            let (mut producer, mut consumer) = (handles.orders(), server.orders());
            producer.send(number).await.is_ok() && consumer.recv().await == Some(number)
        }
        "prices" => {
            let prices = handles.prices(node);
            until("the price", || prices.get(&1) == Some(2)).await;
            true
        }
        "notes" => {
            let notes = handles.notes(node);
            notes.when().online().await;
            notes.insert(number, number).await.is_ok()
        }
        "bank" => {
            let bank = handles.bank(node).with_timeout(seconds(60));
            bank.query("ada".into()).await.is_ok()
        }
        _ => {
            let bank = Shop::bank(&ACME);
            let mut outputs = Outputs::<Receipt>::with_config(node, bank.name(), bank.config());
            outputs.next().await.is_ok()
        }
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_for_services_admits_only_those_to_every_kind_of_item() {
    let (secured, servers) = Secured::with_servers(1).await;
    let (shop, wallet) = (
        secured.service("shop").await,
        secured.service("wallet").await,
    );
    let guest = secured.service("guest").await;
    let member = Shop::bank(&ACME).member(&servers[0].node).unwrap();
    succeeds("online", member.online()).await;
    let deposit = member.execute(Command::Deposit("ada".into(), 1));
    succeeds("a deposit", deposit.send()).await;
    let server = Shop::serve(&shop, &ACME).unwrap();
    let charge = server.charge().serve(|number, _| async move { Ok(number) });
    let _charge = charge.unwrap();

    // Functions and streams need no grant, but the servers' objects do.
    for item in &ITEMS[..3] {
        assert!(
            within(item, works(item, &wallet, &server, 1)).await,
            "{item}"
        );
    }
    let bank = Shop::bank(&ACME).client(&wallet);
    comes_to(Some(super::LACKS), async || bank.query("ada".into()).await).await;
    for service in ["shop", "wallet", "guest"] {
        secured.grant(service, Right::Manage, "*").await;
    }
    let (prices, notes) = (server.prices(&shop), server.notes(&shop));
    comes_to(None, async || prices.insert(1, 2).await).await;
    comes_to(None, async || notes.insert(0, 0).await).await;
    for item in &ITEMS[3..] {
        assert!(
            within(item, works(item, &wallet, &server, 1)).await,
            "{item}"
        );
    }

    // No grant replaces the rule.
    let attempts = ITEMS.map(|item| {
        let attempt = timeout(Duration::from_secs(3), works(item, &guest, &server, 2));
        attempt.map(move |outcome| assert_ne!(outcome, Ok(true), "{item}"))
    });
    join_all(attempts).await;
    let bank = Shop::bank(&ACME).client(&guest);
    let refusal = "not among the required services";
    comes_to(Some(refusal), async || bank.query("ada".into()).await).await;
    let posing = Shop::serve(&wallet, &ACME).unwrap().prices(&wallet);
    assert!(within("a write", posing.insert(1, 3)).await.is_err());
}
