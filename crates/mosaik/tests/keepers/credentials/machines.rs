//! Grants on a machine, and what its members tell it about a command's sender.

use {
    super::{LACKS, Secured, comes_to},
    crate::{
        machines::bank::{Bank, Command, Receipt},
        support::{succeeds, within},
    },
    mosaik::{
        keepers::{Cluster, Right},
        machines::{ClientOf, Member, Outputs},
        topics::Topic,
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
