//! A user, who needs no durable state: after any failure, it sends the same order again.

use {
    crate::{
        party::{Failure, Party, retry},
        services::{Coordinator, Swap, SwapError, Transfer},
    },
    mosaik::{deployments::Deployment, functions::CallError},
    tokio::sync::mpsc,
};

/// Reads `ID EUROS DOLLARS`: Alice pays Bob the euros, and Bob pays Alice the dollars.
fn parse(order: &str) -> Result<Swap, Failure> {
    let [id, euros, dollars] = order.split_whitespace().collect::<Vec<_>>()[..] else {
        return Err(format!("expected `ID EUROS DOLLARS`, found {order:?}").into());
    };
    let transfer = |from: &str, to: &str, amount: &str| match amount.parse() {
        Ok(amount) => Ok(Transfer {
            from: from.into(),
            to: to.into(),
            amount,
        }),
        Err(error) => Err(format!("{amount:?} is not an amount: {error}")),
    };
    Ok(Swap {
        id: id.into(),
        parts: [
            transfer("alice", "bob", euros)?,
            transfer("bob", "alice", dollars)?,
        ],
    })
}

/// Places each order and prints its outcome.
pub(crate) async fn run(party: Party, mut orders: mpsc::Receiver<String>) -> Result<(), Failure> {
    let bind = || Coordinator::bind(&party.network, &party.configs.coordinator);
    let coordinator = retry("bind", bind).await.swap();
    while let Some(order) = orders.recv().await {
        let swap = parse(&order)?;
        party.step(&swap.id, "order read").await;
        let answer = retry("order", || async {
            match coordinator.call(swap.clone()).await {
                Ok(outcome) => Ok(format!("{outcome:?}")),
                Err(CallError::Application(
                    refusal @ (SwapError::IdInUse | SwapError::InvalidName),
                )) => Ok(format!("{refusal:?}")),
                Err(error) => Err(error),
            }
        });
        let answer = answer.await;
        party.step(&swap.id, "answer received").await;
        println!("{} = {answer}", swap.id);
    }
    Ok(())
}
