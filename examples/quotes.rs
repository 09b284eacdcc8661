//! Three brokers serve a function, which a customer calls without knowing their addresses. When one
//! broker stops, calls fail over to the others. A second function returns a stream.

use {
    mosaik::{
        FunctionCaller, FunctionHandler, Network,
        functions::{FunctionDef, Preference},
        futures::{StreamExt, stream},
        network::{NetworkError, Preset},
    },
    std::{collections::BTreeMap, error::Error},
};

// Returns the broker's number and a share's price in cents. The function is idempotent, so a call
// can be retried on another broker if the first one fails.
mosaik::function! {
    Quote = String -> Result<(usize, u64), String>, "shares.quote",
    prefer: Preference::RoundRobin,
    idempotent: true,
}

/// Streams price updates for a share.
const TICKER: FunctionDef<String, u64> =
    FunctionDef::with_function_id(mosaik::id!("shares.ticker"));

/// Starts a node that finds peers on this machine. Normally each node is a separate process.
async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

fn price(share: &str) -> Result<u64, String> {
    match share {
        "ACME" => Ok(1_234),
        "HOOLI" => Ok(99_950),
        other => Err(format!("{other} is not traded here")),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = format!("quotes-{}", std::process::id());
    let mut brokers = Vec::new();
    for broker in 0..3 {
        let network = join(&name).await?;
        let handler = Quote::handler(&network, move |share, _| async move {
            price(&share).map(|price| (broker, price))
        })?;
        brokers.push((network, handler));
    }
    let customer = join(&name).await?;
    let quote = Quote::caller(&customer);
    quote.when().available().minimum_of(3).await;

    let mut answered = BTreeMap::new();
    for call in 0..30 {
        if call == 15 {
            // Stop one broker halfway through.
            let (network, handler) = brokers.remove(1);
            drop(handler);
            network.close().await;
        }
        let (broker, price) = quote.call("ACME".into()).await?;
        assert_eq!(price, 1_234);
        *answered.entry(broker).or_insert(0) += 1;
    }
    println!("all 30 calls were answered, by broker: {answered:?}");
    assert_eq!(answered.len(), 3);
    let unknown = quote.call("INITECH".into()).await;
    println!("{}", unknown.expect_err("there is no such share"));

    let (first, _) = &brokers[0];
    let _ticker = first
        .functions()
        .handler_of(TICKER)
        .serve_stream(|share: String, _| {
            let start = price(&share).unwrap_or_default();
            stream::iter((0..5).map(move |tick| Ok(start + tick)))
        })?;
    let ticker = customer.functions().caller_of(TICKER).build();
    let mut prices = ticker.call_stream("ACME".into()).await?;
    while let Some(price) = prices.next().await {
        println!("ACME: {}", price?);
    }
    Ok(())
}
