//! The leader's task that moves outputs from the replicated outbox into the machine's topic.
//!
//! Each item's id is its link in the chain of outputs, so the topic drops the items that an earlier
//! leader has stored. A topic forgets old ids, so each batch also states the topic's expected end.
//! A leader that was paused then fails, instead of appending old outputs.

use {
    super::{host::Host, leading::Task},
    crate::machines::{Types, raw::Raw, wire::LINK_HEADER},
    core::time::Duration,
    mosaik_groups::Consistency,
    mosaik_machines::{Entry, Output},
    mosaik_peers::util::inspection::problem_kind,
    mosaik_topics::{Publisher, Topic},
    std::sync::Arc,
    tokio::{sync::watch, time::sleep},
};

/// The shortest time between two entries that remove stored outputs from the outbox.
const RECORD_STORED_INTERVAL: Duration = Duration::from_millis(250);
/// How long the topic may be unavailable before that is a problem.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn task(host: Host, topic: Topic<Raw>) -> Task {
    let topic = topic.with_timeout(TIMEOUT);
    Box::new(move |era| Box::pin(export(host.clone(), topic.clone(), era)))
}

/// Returns the task that gives the machine's ticket rules to a topic that predates them.
pub(super) fn apply_ticket_rules(topic: Topic<Raw>, rules: mosaik_topics::Config) -> Task {
    Box::new(move |_| {
        let (topic, rules) = (topic.clone(), rules.clone());
        Box::pin(async move {
            let protected = match topic.status().await {
                // A server is refused only if it declares other rules than the topic has.
                Err(mosaik_topics::Error::NotAllowed(_)) => topic.configure(rules).await,
                Err(mosaik_topics::Error::NotFound) => Ok(()),
                status => status.map(drop),
            };
            protected.map_err(|why| {
                format!(
                    "the topic {:?} may lack the machine's ticket rules: {why}",
                    topic.name()
                )
            })
        })
    })
}

#[mosaik_macros::precompiled]
async fn export(host: Host, topic: Topic<Raw>, era: u64) -> Result<(), String> {
    let stored = watch::Sender::new(0);
    tokio::select! {
        failed = publish(&host, &topic, &stored) => failed,
        failed = record_stored(&host, era, stored.subscribe()) => failed,
    }
}

async fn record_stored(
    host: &Host,
    era: u64,
    mut stored: watch::Receiver<u64>,
) -> Result<(), String> {
    while stored.changed().await.is_ok() {
        let count = *stored.borrow_and_update();
        let noted = host.propose(&Entry::Stored { era, count }).await;
        noted.map_err(|why| why.to_string())?;
        sleep(RECORD_STORED_INTERVAL).await;
    }
    Ok(())
}

/// Publishes outputs, and sends the number of those that the topic has to `stored`.
async fn publish(
    host: &Host,
    topic: &Topic<Raw>,
    stored: &watch::Sender<u64>,
) -> Result<(), String> {
    let (mut status, mut sent, mut end) = (host.status.clone(), 0, 0);
    let mut consistency = Consistency::Strong;
    let mut publisher: Option<(Types, Publisher<Raw>)> = None;
    loop {
        let waiting = status.wait_for(|status| {
            status.has_topic && status.held_outputs > 0 && status.outputs > sent
        });
        if waiting.await.is_err() {
            return Ok(());
        }
        let found = host.page(sent, consistency).await;
        let page = found.map_err(|why| why.to_string())?;
        consistency = Consistency::Weak;
        let Some(types) = page.types.first() else {
            continue;
        };
        if publisher.as_ref().is_none_or(|(known, _)| known != types) {
            let shaped = topic.clone().with_encoded_shape(Arc::clone(types.output()));
            publisher = Some((types.clone(), shaped.publisher()));
        }
        let (_, publisher) = publisher.as_ref().expect("it has just been set");
        // A page is sorted by version. Publish only the outputs of its first, earliest version.
        let count = page
            .outputs
            .partition_point(|output| output.value.types == types.id());
        let outputs = &page.outputs[..count];
        let item = |Output { link, value }: &Output| {
            let link = link.to_string();
            let item = publisher.publish(Raw(value.bytes.clone()));
            item.id(&link).header(LINK_HEADER, &link)
        };
        match publisher
            .batch(outputs.iter().map(item))
            .expect_end(end)
            .of_machine()
            .await
        {
            Ok(offsets) => {
                end = offsets.iter().fold(end, |end, offset| end.max(offset + 1));
                sent = outputs.last().map_or(sent, |last| last.link.count);
                stored.send_replace(sent);
                host.group.shared().withdraw(problem_kind::UNSTORED_OUTPUTS);
            }
            Err(mosaik_topics::Error::Conflict { next, .. }) => {
                (end, consistency) = (next, Consistency::Strong);
            }
            Err(why) => {
                host.raise(
                    problem_kind::UNSTORED_OUTPUTS,
                    false,
                    format!("the topic {:?} takes no outputs: {why}", topic.name()),
                    "Check that the members' program runs a `mosaik::keepers::Server` with the machine's validators, and see `mosaik inspect topics`. \
                     The machine refuses commands once 16,384 outputs or 16 MiB are waiting.",
                );
                return Err(why.to_string());
            }
        }
    }
}

/// Withdraws the problem once no output is waiting, whichever member has stored them.
#[mosaik_macros::precompiled]
pub(super) async fn withdraw_problem(host: Host) {
    let mut status = host.status.clone();
    while status.changed().await.is_ok() {
        if status.borrow_and_update().held_outputs == 0 || host.leads().is_none() {
            host.group.shared().withdraw(problem_kind::UNSTORED_OUTPUTS);
        }
    }
}
