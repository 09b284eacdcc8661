//! Bills an order with a stream, a function, a map and a topic. Needs a `mosaik server` in the network `shop`.
//!
//! `docs/internals/measurements.md` measures how long this program takes to rebuild.

use {
    mosaik::{
        FunctionCaller, FunctionHandler, Network, StreamConsumer, StreamProducer, collections::Map,
        futures::SinkExt, keepers::Role, network::Preset, topics::Start,
    },
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Order {
    product: String,
    count: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Price {
    cents: u64,
    note: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Invoice {
    orders: Vec<Order>,
    cents: u64,
}

mosaik::stream!(Orders = Order, "shop.orders");
mosaik::function!(Bill = Order -> Invoice, "shop.bill");
mosaik::topic!(Invoices = Invoice, "shop.invoices");

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = || {
        Network::builder("shop")
            .with_preset(Preset::Local)
            .with_role(Role::Client)
            .build()
    };
    let network = node().await?;
    let other = node().await?;

    let prices = Map::<String, Price>::writer(&network, "prices");
    prices.when().online().await;
    let price = Price {
        cents: 250,
        note: None,
    };
    prices.insert("tea".to_owned(), price).await?;

    let _handler = Bill::handler(&other, move |order: Order, _| {
        let each = prices.get(&order.product).map_or(0, |price| price.cents);
        let cents = each * u64::from(order.count);
        async move {
            Ok(Invoice {
                orders: vec![order],
                cents,
            })
        }
    })?;

    let mut consumer = Orders::consumer(&network);
    let mut producer = Orders::online_producer(&other).await;
    producer
        .send(Order {
            product: "tea".to_owned(),
            count: 2,
        })
        .await?;
    let order = consumer.recv().await.ok_or("the stream has ended")?;

    let invoice = Bill::caller(&network).call(order).await?;
    Invoices::publisher(&network).publish(invoice).await?;
    let stored = Invoices::reader(&network, Start::First).next().await?;
    println!("{} cents", stored.ok_or("the topic is empty")?.cents);
    other.close().await;
    network.close().await;
    Ok(())
}
