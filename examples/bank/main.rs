//! A bank whose accounts are spread over 16 shards, and whose transfers cross them.
//!
//! Nodes are configured by the `MOSAIK_*` variables, and run as `docs/machines.md` shows for the
//! sequencer. Without arguments, one process plays all parts.

mod accounts;
#[cfg(test)]
mod tests;

use {
    accounts::{Accounts, Command, GIFT, Query, Transfer},
    mosaik::network::{NetworkBuilder, Preset},
    mosaik::{Network, keepers::Server},
    std::{error::Error, time::Duration},
};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

mosaik::machine!(Bank = Accounts, "bank", shards: 16);

async fn node(network: &Network) -> Outcome {
    let member = Bank::member(network)?;
    let is_server = std::env::var_os("MOSAIK_ROLE").is_some();
    let stopping = async {
        mosaik::shutdown_signal().await;
        Server::hand_over(network).await;
    };
    tokio::select! {
        why = member.stopped() => Err(why.to_string().into()),
        Err(error) = Server::new().run(network), if is_server => Err(error.into()),
        () = stopping => Ok(()),
    }
}

/// Opens both accounts if necessary, and starts a transfer.
async fn pay(network: &Network, from: &str, to: &str, amount: u64) -> Outcome {
    let bank = Bank::client(network);
    for name in [from, to] {
        let shard = bank.shard(name).await?;
        shard.execute(Command::Open(name.into())).await??;
    }
    let transfer = Transfer {
        from: from.into(),
        to: to.into(),
        amount,
    };
    let shard = bank.shard(from).await?;
    shard.execute(Command::Pay(transfer)).await??;
    let left = shard.query(Query::Balance(from.into())).await?;
    println!("{from} has {left} left");
    Ok(())
}

/// Adds the shards up. They answer at different times, so the sum is exact only while no money moves.
async fn total(network: &Network) -> Outcome<u64> {
    let mut total = 0;
    for shard in Bank::client(network).shards().await? {
        total += shard.query(Query::Total).await?;
    }
    Ok(total)
}

async fn demonstrate(network: &Network) -> Outcome {
    pay(network, "ada", "bob", 5).await?;
    while total(network).await? != 2 * GIFT {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("the transfer has arrived");
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome {
    let log = tracing_subscriber::fmt().with_env_filter("warn");
    log.with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let builder = match arguments[..] {
        [] => Network::builder(mosaik::NetworkId::random()).with_preset(Preset::Local),
        _ => NetworkBuilder::from_env("bank")?,
    };
    let network = builder.build().await?;
    let outcome = match arguments[..] {
        ["node"] => node(&network).await,
        ["pay", from, to, amount] => pay(&network, from, to, amount.parse()?).await,
        ["total"] => total(&network).await.map(|total| println!("{total}")),
        [] => tokio::select! {
            stopped = node(&network) => stopped,
            done = demonstrate(&network) => done,
        },
        _ => Err("usage: bank [node | pay FROM TO AMOUNT | total]".into()),
    };
    network.close().await;
    outcome
}
