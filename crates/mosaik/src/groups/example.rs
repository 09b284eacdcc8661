use mosaik::{
    GroupKey, Network, Strong, UniqueId,
    groups::{ApplyContext, LogReplaySync, StateMachine},
    primitives::encoding::{deserialize, try_serialize_to_writer},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    error::Error,
    io::{self, Read, Write},
};

/// The state: the quantity of each item in stock.
#[derive(Default)]
struct Stock(BTreeMap<String, u64>);

#[derive(Clone, Serialize, Deserialize)]
enum Change {
    Add { item: String, count: u64 },
    Take { item: String, count: u64 },
}

impl StateMachine for Stock {
    type Command = Change;
    /// A query: the item whose quantity is wanted.
    type Query = String;
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    // Nodes whose machines have different signatures are in different groups.
    fn signature(&self) -> UniqueId {
        UniqueId::from("example.stock.v1")
    }

    // Must do the same on every member: no clock, no randomness, no outside input.
    fn apply(&mut self, change: Change, _: &dyn ApplyContext) {
        match change {
            Change::Add { item, count } => *self.0.entry(item).or_default() += count,
            Change::Take { item, count } => {
                let left = self.0.entry(item).or_default();
                *left = left.saturating_sub(count);
            }
        }
    }

    fn query(&self, item: String) -> u64 {
        self.0.get(&item).copied().unwrap_or(0)
    }

    // With `save` and `restore`, the group compacts its log now and then. Without them, it keeps
    // every command for as long as it lives.
    fn save(&self, mut out: &mut dyn Write) -> io::Result<bool> {
        try_serialize_to_writer(&self.0, &mut out).map_err(io::Error::other)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.0 = deserialize(bytes).map_err(io::Error::other)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Joins the stock group. All processes that call this on the same network join the same group.
pub async fn keep_stock(network: &Network) -> Result<u64, Box<dyn Error>> {
    // Anyone who has the key can join.
    let key = GroupKey::from_secret("something long that nobody guesses");
    let group = network.groups().with_key(key);
    let stock = group.with_state_machine(Stock::default()).join();
    stock.when().online().await;

    let item = "bolts".to_owned();
    // Returns once a majority has stored the command and it is applied here.
    stock
        .execute(Change::Add {
            item: item.clone(),
            count: 12,
        })
        .await?;
    stock
        .execute(Change::Take {
            item: item.clone(),
            count: 5,
        })
        .await?;
    // A strong query sees every command committed before it, whichever member submitted it.
    Ok(stock.query(item, Strong).await?.into())
}
