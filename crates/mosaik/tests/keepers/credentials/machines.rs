//! Grants on a machine, and what its members tell it about a command's sender.

use {
    super::{LACKS, Secured, comes_to},
    crate::{
        machines::{
            bank::{Bank, Command, Receipt},
            payer::{Payer, pay, payouts},
            shards::{Greeter, SHARDS, greet_all, sharded},
        },
        support::{succeeds, within},
    },
    mosaik::{
        keepers::{Cluster, Right},
        machines::{ClientOf, Member, Outputs},
        topics::{Start, Topic},
    },
};

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_request_needs_its_right_and_ids_belong_to_a_service() {
    let (network, servers) = Secured::with_servers(1).await;
    let member = Member::<Bank>::new(&servers[0].node, "bank").unwrap();
    succeeds("online", member.online()).await;
    let (shop, till) = (network.service("shop").await, network.service("till").await);
    assert!(Member::<Bank>::new(&shop, "bank").is_err());

    let bank = ClientOf::<Bank>::new(&shop, "bank");
    let deposit = |bank: &ClientOf<Bank>| bank.execute(Command::Deposit("ada".into(), 1)).id("one");
    let cluster = Cluster::new(&shop);
    let rights = [
        None,
        Some(Right::Read),
        Some(Right::Write),
        Some(Right::Manage),
    ];
    for (granted, right) in rights.into_iter().enumerate() {
        if let Some(right) = right {
            network.grant("shop", right, "bank").await;
        }
        let expected = |needed| (granted < needed).then_some(LACKS);
        comes_to(expected(1), async || cluster.list("bank").await).await;
        comes_to(expected(1), async || bank.types().await).await;
        comes_to(expected(1), async || bank.query("ada".into()).await).await;
        comes_to(expected(2), async || deposit(&bank).await).await;
        comes_to(expected(3), async || bank.activate(1).await).await;
        comes_to(expected(3), async || bank.accept_loss().await).await;
    }
    network.grant("till", Right::Write, "ban*").await;
    let other = ClientOf::<Bank>::new(&till, "bank");
    assert_eq!(
        within("a deposit", deposit(&other).send()).await,
        Ok(Some(2))
    );

    // The rights on a machine are none on its outputs.
    let mut receipts = Outputs::<Receipt>::new(&shop, "bank");
    comes_to(Some(LACKS), async || receipts.next().await).await;
    let forger = Topic::<u8>::new(&shop, "bank.outputs").publisher();
    comes_to(Some(LACKS), async || forger.publish(0).await).await;
    network.grant("shop", Right::Read, "bank.outputs").await;
    for sender in ["shop", "till"] {
        let receipt = succeeds("a receipt", receipts.next()).await;
        assert_eq!(receipt.sender.as_deref(), Some(sender));
    }

    // No grant lets a service forge outputs, even before the machine exists.
    network.grant("shop", Right::Write, "bank*").await;
    for topic in ["banker.outputs", "banker.outputs.3"] {
        let early = Topic::<u8>::new(&shop, topic).publisher();
        comes_to(Some(LACKS), async || early.publish(0).await).await;
    }
    for topic in ["bank.outputs", "bank-jobs.outputs"] {
        network.grant("shop", Right::Write, topic).await;
    }
    let ordinary = Topic::<u8>::new(&shop, "bank-jobs.outputs").publisher();
    comes_to(None, async || ordinary.publish(0).await).await;
    let forger = Topic::<Receipt>::new(&shop, "bank.outputs").publisher();
    let receipt = Receipt {
        number: 3,
        balance: 1_000,
        sender: None,
        is_from_leader: false,
    };
    comes_to(Some("only servers publish"), async || {
        forger.publish(receipt.clone()).await
    })
    .await;

    // A drop takes the right to manage both the machine and its outputs.
    drop(member);
    network.grant("till", Right::Manage, "bank.outputs").await;
    for service in [&shop, &till] {
        comes_to(Some(LACKS), async || {
            Cluster::new(service).drop("bank").await
        })
        .await;
    }
    network.grant("shop", Right::Manage, "bank.outputs").await;
    comes_to(None, async || cluster.drop("bank").await).await;
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_grant_lets_a_service_read_the_outputs_of_every_shard() {
    let (network, servers) = Secured::with_servers(1).await;
    let config = sharded(SHARDS);
    let member = Member::<Greeter>::with_config(&servers[0].node, "bank", &config).unwrap();
    succeeds("online", member.online()).await;
    greet_all(&member, 5).await;
    let wallet = network.service("wallet").await;
    network.grant("wallet", Right::Read, "bank").await;
    let outputs = |index| Outputs::<u64>::of_shard(&wallet, "bank", &config, index).unwrap();
    comes_to(Some(LACKS), async || outputs(1).next().await).await;
    network.grant("wallet", Right::Read, "bank.outputs").await;
    for index in 0..SHARDS {
        assert_eq!(succeeds("an output", outputs(index).next()).await, 5);
    }
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_works_on_named_outputs_but_neither_publishes_nor_imports_them() {
    let (network, servers) = Secured::with_servers(1).await;
    let member = Member::<Payer>::new(&servers[0].node, "bank").unwrap();
    succeeds("online", member.online()).await;
    pay(network.admin(), "ada", 0..1).await;
    let (payer, shop) = (
        network.service("payer").await,
        network.service("shop").await,
    );
    network.grant("payer", Right::Work, "bank.payouts").await;
    let mut worker = payouts(&payer).worker("payer");
    let job = succeeds("a job", worker.next()).await.unwrap();
    succeeds("an acknowledgement", job.done()).await;
    drop(worker);
    let read = async || payouts(&payer).reader(Start::First).next().await;
    comes_to(Some(LACKS), read).await;

    network.grant("shop", Right::Manage, "bank*").await;
    let publish = async |topic| {
        let publisher = Topic::new(&shop, topic).publisher();
        publisher.publish(("eve".to_owned(), 9_u64)).await
    };
    comes_to(None, async || publish("bank.notes").await).await;
    comes_to(Some("only servers publish"), async || {
        publish("bank.payouts").await
    })
    .await;

    let posing = Topic::<mosaik::dynamic::Value>::new(&shop, "bank.payouts").publisher();
    let span = mosaik_state::topics::Span {
        writer: 1,
        after: [0; 4],
        last: [1; 4],
    };
    comes_to(Some("is no admin"), async || {
        posing.batch([]).feed(span).await
    })
    .await;

    // An export keeps the shards' links, so that only an admin may bring it back.
    let (cluster, file) = (Cluster::new(&shop), network.file("export"));
    succeeds("an export", cluster.export("bank.payouts", &file)).await;
    let import = async || cluster.import("bank.payouts", &file).await;
    comes_to(Some("only servers publish"), &import).await;
    drop(member);
    comes_to(None, async || cluster.drop("bank").await).await;
    let refused = within("an import", import()).await.unwrap_err();
    assert!(refused.to_string().contains("is no admin"), "{refused}");
}
