//! Turns orders into invoices exactly once, although the shop repeats an order and a worker dies.
//!
//! A consumer group gets each order *at least* once. The worker publishes the invoice with the order's
//! offset as its id, and acknowledges afterwards, so a repeated order gives no second invoice.

use {
    mosaik::{
        Digest, Network,
        keepers::{Role, Server},
        network::Preset,
        topics::{Error, Start},
    },
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

#[derive(Serialize, Deserialize)]
struct Order {
    number: u32,
    customer: String,
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct Invoice {
    order: u32,
    cents_with_tax: u64,
}

mosaik::topic!(Orders = Order, "orders", max_bytes: 64 << 20);
mosaik::topic!(Invoices = Invoice, "invoices", max_bytes: 64 << 20);

async fn bill(network: &Network, dies_at: Option<u32>) -> Result<(), Error> {
    let invoices = Invoices::publisher(network);
    invoices.online().await?;
    let mut billing = Orders::worker(network, "billing")
        .with_lease(Duration::from_secs(2))
        .until_empty();
    while let Some(order) = billing.next().await? {
        println!(
            "billing order {} of {}, delivery {}",
            order.number,
            order.customer,
            order.attempt()
        );
        let invoice = Invoice {
            order: order.number,
            cents_with_tax: order.cents * 120 / 100,
        };
        invoices
            .publish(invoice)
            .id(order.offset().to_string())
            .await?;
        if dies_at == Some(order.number) {
            println!("the worker dies before it acknowledges");
            std::mem::forget(order);
            break;
        }
        match order.done().await {
            // A worker that was too slow has lost the order, which is then delivered again.
            Ok(()) | Err(Error::Stale) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn shop(network: &Network) -> Result<(), Error> {
    let orders = Orders::publisher(network);
    for (number, customer) in [(1, "ada"), (2, "bob"), (2, "bob"), (3, "bob"), (4, "ada")] {
        let order = Order {
            number,
            customer: customer.to_owned(),
            cents: 250,
        };
        let offset = orders
            .publish(order)
            .id(number.to_string())
            .key(customer)
            .await?;
        println!("order {number} has offset {offset}");
    }
    bill(network, Some(2)).await?;
    bill(network, None).await?;

    let (mut invoices, mut billed) = (
        Invoices::reader(network, Start::First).until_end(),
        Vec::new(),
    );
    while let Some(invoice) = invoices.next().await? {
        println!(
            "invoice for order {}: {} cents",
            invoice.order, invoice.cents_with_tax
        );
        billed.push(invoice.order);
    }
    billed.sort_unstable();
    assert_eq!(billed, [1, 2, 3, 4]);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // This program is its own server. In production, run three `mosaik server`, and use `Role::Client` here.
    let name = Digest::random();
    let directory = std::env::temp_dir().join(format!("orders-{name}"));
    let node = Network::builder(name)
        .with_preset(Preset::Local)
        .with_role(Role::Keeper { of: 1 });
    let network = node.with_data_dir(&directory).build().await?;
    tokio::select! {
        Err(error) = Server::new().run(&network) => return Err(error.into()),
        done = shop(&network) => done?,
    }
    network.close().await;
    Ok(std::fs::remove_dir_all(directory)?)
}
