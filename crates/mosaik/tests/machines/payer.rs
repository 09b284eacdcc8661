//! A machine with named outputs, for the servers' tests.

use {
    crate::support::succeeds,
    core::ops::Range,
    futures::future::join_all,
    mosaik::{
        Network,
        machines::{ClientOf, Context, Machine},
        topics::Topic,
    },
    serde::{Deserialize, Serialize},
    testkit::seconds,
};

pub type Payout = (String, u64);

/// Emits each command under the name `payouts`, or with `IS_MISNAMED`, has an unusable name.
#[derive(Default, Serialize, Deserialize)]
pub struct Payer<const IS_MISNAMED: bool = false>;

impl<const IS_MISNAMED: bool> Machine for Payer<IS_MISNAMED> {
    type Answer = ();
    type Command = Payout;
    type Outcome = ();
    type Output = Payout;
    type Query = ();

    const OUTPUTS: &[&str] = if IS_MISNAMED { &["dead"] } else { &["payouts"] };

    fn apply(&mut self, payout: Payout, cx: &mut Context<'_, Self>) {
        cx.emit_to("payouts", &payout.0, &payout);
    }

    fn query(&self, (): ()) {}
}

pub fn payouts(node: &Network) -> Topic<Payout> {
    Topic::new(node, "bank.payouts").with_timeout(seconds(60))
}

/// Sends these numbers, in order, to the shard of `key`.
pub async fn pay(node: &Network, key: &str, numbers: Range<u64>) {
    let bank = ClientOf::<Payer>::new(node, "bank").with_timeout(seconds(60));
    let shard = succeeds("a shard", bank.shard(key)).await;
    let sent: Vec<_> = numbers
        .map(|number| shard.execute((key.to_owned(), number)).send())
        .collect();
    for outcome in join_all(sent).await {
        outcome.unwrap();
    }
}
