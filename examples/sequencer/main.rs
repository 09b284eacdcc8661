//! A sequencer for a chain: the leader seals a block every 200 ms, wallets send transfers, and an
//! indexer gets every block once. `docs/machines.md` shows how to run and upgrade it on servers.
//!
//! Nodes are configured by the `MOSAIK_*` variables. Without arguments, one process plays all parts.

mod chain;
#[cfg(test)]
mod tests;

use {
    chain::{Chain, Command, Transfer},
    mosaik::machines::{self, Member, Term},
    mosaik::network::{NetworkBuilder, Preset},
    mosaik::{Network, futures::TryFutureExt, keepers::Server},
    std::{error::Error, time::Duration},
};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

mosaik::machine!(L2 = Chain<2>, "l2", election_timeout: Duration::from_millis(250));

async fn seal<const VERSION: u32>(term: Term<Chain<VERSION>>) -> Result<(), machines::Error> {
    loop {
        if let Err(refusal) = term.execute(Command::Seal).await? {
            eprintln!("no block was sealed: {refusal:?}");
        }
        term.sleep(Duration::from_millis(200)).await;
    }
}

/// Runs a member. A server also stores the blocks, in the topic `l2.outputs`.
async fn node<const VERSION: u32>(network: &Network) -> Outcome {
    let member = Member::<Chain<VERSION>>::with_config(network, "l2", &L2::config())?;
    member.while_leading(seal);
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

async fn send(network: &Network, from: &str, to: &str, amount: u64) -> Outcome {
    let chain = L2::client(network);
    for name in [from, to] {
        let opened = chain.execute(Command::Open(name.into())).await?;
        opened.map_err(|refusal| format!("{name}: {refusal:?}"))?;
    }
    let nonce = chain.query(from.into()).await?.unwrap_or_default().nonce;
    let transfer = Transfer {
        from: from.into(),
        to: to.into(),
        amount,
        nonce,
    };
    let outcome = chain.execute(Command::Submit(transfer)).await?;
    let height = outcome.map_err(|refusal| format!("{refusal:?}"))?;
    let left = chain.query(from.into()).await?.unwrap_or_default().balance;
    println!("the transfer is in block {height}, and {from} has {left} left");
    Ok(())
}

/// Prints each block with the position from which a later run continues, up to a `last` height.
async fn index(network: &Network, position: &str, last: u64) -> Outcome {
    let mut blocks = L2::outputs(network).from(position.parse()?);
    loop {
        match blocks.next().await {
            Ok(block) => {
                let (height, parent, count) = (block.height, block.parent, block.transfers.len());
                let position = blocks.position();
                println!("block {height} after {parent}: {count} transfers, at {position}");
                if height >= last {
                    return Ok(());
                }
            }
            Err(machines::Error::Unavailable(why)) => eprintln!("waiting: {why}"),
            Err(error) => return Err(error.into()),
        }
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let log = tracing_subscriber::fmt().with_env_filter("warn");
    log.with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let builder = match arguments[..] {
        [] => Network::builder(mosaik::NetworkId::random()).with_preset(Preset::Local),
        _ => NetworkBuilder::from_env("l2")?,
    };
    let network = builder.build().await?;
    let outcome = match arguments[..] {
        ["node"] => node::<2>(&network).await,
        ["node", "1"] => node::<1>(&network).await,
        ["send", from, to, amount] => send(&network, from, to, amount.parse()?).await,
        ["index"] => index(&network, "0-0-0-0", u64::MAX).await,
        ["index", position] => index(&network, position, u64::MAX).await,
        [] => tokio::select! {
            stopped = node::<2>(&network) => stopped,
            done = send(&network, "ada", "bob", 5).and_then(|()| index(&network, "0-0-0-0", 5)) => done,
        },
        _ => Err("usage: sequencer [node [1] | send FROM TO AMOUNT | index [POSITION]]".into()),
    };
    network.close().await;
    outcome
}
