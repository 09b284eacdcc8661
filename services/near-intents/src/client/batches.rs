//! [`Batches`]: sends a program's concurrent orders in shared calls.

use {
    crate::{
        calls::{Fault, MAX_BATCHED, Published, Stage},
        messages::Order,
    },
    mosaik::{
        UniqueId,
        functions::{Caller, Preference},
        futures::StreamExt,
    },
    parking_lot::Mutex,
    std::{sync::Arc, time::Duration},
    tokio::{sync::oneshot, time::sleep},
};

/// How long an order waits for others, if the program is publishing some already.
const DELAY: Duration = Duration::from_millis(5);
/// How long a batch may go without an answer. This covers an optional reading of the chain.
const TIMEOUT: Duration = Duration::from_secs(6);

type Waiting = (Order, oneshot::Sender<Result<Stage, Fault>>);

pub(super) struct Batches {
    caller: Caller<Vec<Order>, Published, Fault>,
    /// While this is not empty, a task is about to send it.
    waiting: Arc<Mutex<Vec<Waiting>>>,
    /// Each order holds a clone until it has its answer.
    publishing: Arc<()>,
}

impl Batches {
    pub(super) fn new(caller: Caller<Vec<Order>, Published, Fault>) -> Self {
        Self {
            caller,
            waiting: Arc::default(),
            publishing: Arc::default(),
        }
    }

    /// Counts an order as under way, until the result is dropped.
    pub(super) fn begin(&self) -> Arc<()> {
        Arc::clone(&self.publishing)
    }

    /// Publishes an order that has [begun](Self::begin). Returns `None` if it needs a call of its own: because no other is
    /// under way, no auctioneer is known to take batches, or the batch has failed.
    pub(super) async fn publish(
        &self,
        order: &Order,
        route: UniqueId,
    ) -> Option<Result<Stage, Fault>> {
        if Arc::strong_count(&self.publishing) <= 2 || !self.caller.when().is_online() {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        let is_first = {
            let mut waiting = self.waiting.lock();
            waiting.push((order.clone(), answer));
            waiting.len() == 1
        };
        if is_first {
            let (caller, waiting) = (self.caller.clone(), Arc::clone(&self.waiting));
            tokio::spawn(async move {
                sleep(DELAY).await;
                let mut orders = core::mem::take(&mut *waiting.lock()).into_iter();
                while orders.len() > 0 {
                    let batch = orders.by_ref().take(MAX_BATCHED).collect();
                    tokio::spawn(send(caller.clone(), batch, route));
                }
            });
        }
        answered.await.ok()
    }
}

/// Passes on each answer as it comes. After a failure, each order's own call finds the cause.
async fn send(caller: Caller<Vec<Order>, Published, Fault>, batch: Vec<Waiting>, route: UniqueId) {
    let batch = batch.into_iter().map(|(order, to)| (order, Some(to)));
    let (orders, mut senders): (Vec<_>, Vec<_>) = batch.unzip();
    let request = caller.request(orders).prefer(Preference::Sticky(route));
    let Ok(mut answers) = request.timeout(TIMEOUT).stream().await else {
        return;
    };
    while let Ok(Some(Ok(published))) = tokio::time::timeout(TIMEOUT, answers.next()).await {
        for (index, answer) in published {
            if let Some(sender) = senders.get_mut(index).and_then(Option::take) {
                // The program may have stopped waiting.
                drop(sender.send(answer));
            }
        }
    }
}
