//! A checkout in Rust asks a model in Python whether to accept each payment, and streams its decisions back.
//!
//! Start both, in any order:
//!
//! ```sh
//! python examples/fraud-check/model.py
//! cargo run -p mosaik-examples --example checkout
//! ```

use {
    mosaik::{FunctionCaller, Network, StreamProducer, futures::SinkExt, network::Preset},
    serde::{Deserialize, Serialize},
};

#[derive(Serialize, Deserialize)]
struct Payment {
    customer: String,
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Decision {
    Accepted { cents: u64 },
    Declined { risk: f32 },
}

// Python can reach only what has a name.
mosaik::function!(Risk = Payment -> f32, "risk");
mosaik::stream!(Decisions = Decision, "decisions");

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let network = Network::builder("fraud-check")
        .with_preset(Preset::Local)
        .build()
        .await?;
    println!("waiting for model.py");
    let mut decisions = Decisions::online_producer(&network).await;
    let model = Risk::caller(&network);
    for cents in [1_200, 950, 1_100, 98_000] {
        let risk = model
            .call(Payment {
                customer: "ada".to_owned(),
                cents,
            })
            .await?;
        println!("{cents} cents: risk {risk:.2}");
        decisions
            .send(if risk < 0.5 {
                Decision::Accepted { cents }
            } else {
                Decision::Declined { risk }
            })
            .await?;
    }
    decisions.finish().await?;
    network.close().await;
    Ok(())
}
