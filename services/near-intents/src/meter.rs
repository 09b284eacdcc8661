//! [`Meter`]: the auction's metrics.
//!
//! Auction events are timed by the commit timestamps in the group's log, so all members
//! record the same values. The free functions record events that are local to one node.

use {
    crate::machine::Machine,
    metrics::{counter, gauge, histogram},
    mosaik::{Group, groups::Event as GroupEvent},
    near_intents_core::{
        Auction, Hash, Refusal,
        auction::{Event, Progress, Settlement},
    },
    std::{collections::HashMap, time::Instant},
    tokio::sync::broadcast::error::RecvError,
};

/// Tracks when each open request or intent was accepted, to measure latencies. The map
/// stays bounded because the auction limits the number of open requests and intents.
#[derive(Default)]
pub(crate) struct Meter {
    opened: HashMap<Hash, u64>,
}

impl Meter {
    /// Records the metrics for an event of the command that was just applied.
    pub(crate) fn count(&mut self, event: &Event, auction: &Auction) {
        let now_ms = auction.now_ms();
        match event {
            Event::Asked(id) => {
                self.opened.insert(*id, now_ms);
            }
            Event::Closed(id) => {
                let (opened, asked) = (self.opened.remove(id), auction.request(id));
                if let (Some(opened), Some((request, _))) = (opened, asked) {
                    let waited = now_ms.saturating_sub(opened);
                    let overrun = waited.saturating_sub(request.wait_ms.min(auction.window_ms()));
                    histogram!("near_intents_window_overrun_ms").record(overrun as f64);
                }
            }
            Event::Quoted { subject, .. } => {
                counter!("near_intents_quotes_total").increment(1);
                if let Some(opened) = self.opened.get(subject) {
                    let latency = now_ms.saturating_sub(*opened);
                    histogram!("near_intents_quote_latency_ms").record(latency as f64);
                }
            }
            Event::Published(hash) => {
                counter!("near_intents_acked_total").increment(1);
                self.opened.insert(*hash, now_ms);
            }
            Event::Matched(index) => {
                for settlement in auction.settlements(*index, 1) {
                    self.matched(settlement);
                }
            }
            Event::Progressed(index) => {
                for settlement in auction.settlements(*index, 1) {
                    progressed(settlement, now_ms);
                }
            }
            Event::Suspended(_) => counter!("near_intents_suspensions_total").increment(1),
            Event::Unbalanced(_) => {
                counter!("near_intents_invariant_violations_total").increment(1);
            }
            Event::Refused { subject, why } => {
                self.opened.remove(subject);
                match why {
                    Refusal::Expired => counter!("near_intents_expired_total").increment(1),
                    _ => counter!("near_intents_rejected_total").increment(1),
                }
            }
            _ => {}
        }
    }

    fn matched(&mut self, settlement: &Settlement) {
        for member in &settlement.members {
            if let Some(opened) = self.opened.remove(&member.hash()) {
                let latency = settlement.matched_ms.saturating_sub(opened);
                histogram!("near_intents_match_latency_ms").record(latency as f64);
            }
        }
        if let Some(better) = improvement(settlement) {
            histogram!("near_intents_price_improvement_percent").record(better);
        }
    }
}

fn progressed(settlement: &Settlement, now_ms: u64) {
    match settlement.progress {
        Progress::Settled(_) => {
            counter!("near_intents_settled_total").increment(1);
            let latency = now_ms.saturating_sub(settlement.matched_ms);
            histogram!("near_intents_settlement_latency_ms").record(latency as f64);
        }
        Progress::Failed(_) => counter!("near_intents_failed_total").increment(1),
        _ => {}
    }
}

/// Returns how much extra the user received, as a percentage of the amount that the user asked for.
/// Returns `None` unless the first member buys one token from a counterparty.
fn improvement(settlement: &Settlement) -> Option<f64> {
    let (user, others) = (settlement.members.split_first()).filter(|it| !it.1.is_empty())?;
    let trades = user.payload().trades()?;
    let mut bought = trades.iter().filter(|(_, delta)| *delta > 0);
    let (Some((token, asked)), None) = (bought.next(), bought.next()) else {
        return None;
    };
    let gifts = others
        .iter()
        .filter_map(|other| other.payload().gifts_to(&user.payload().signer_id));
    let extra: f64 = gifts.map(|gifts| gifts.get(token) as f64).sum();
    Some(extra / asked as f64 * 100.0)
}

/// Counts a message received by this node. If `is_known`, also counts it as a duplicate.
pub(crate) fn received(is_known: bool) {
    counter!("near_intents_received_total").increment(1);
    if is_known {
        counter!("near_intents_duplicates_total").increment(1);
    }
}

/// Counts a message that failed, for example because the group was leaderless or overloaded.
pub(crate) fn ineffective() {
    counter!("near_intents_ineffective_total").increment(1);
}

/// Counts an attempt to call NEAR's JSON-RPC. It has `failed` if no usable answer came.
pub(crate) fn rpc_attempt(method: &'static str, failed: bool) {
    counter!("near_intents_rpc_calls_total", "method" => method).increment(1);
    counter!("near_intents_rpc_failures_total", "method" => method).increment(failed.into());
}

/// Counts the gas that a relayer wants to attach, by whether its budget allows that.
pub(crate) fn gas(tgas: u64, is_allowed: bool) {
    counter!("near_intents_attached_tgas_total").increment(if is_allowed { tgas } else { 0 });
    counter!("near_intents_over_budget_total").increment((!is_allowed).into());
}

pub(crate) fn chain_usable(is_usable: bool) {
    gauge!("near_intents_chain_usable").set(u8::from(is_usable));
}

pub(crate) fn answered(status: u16) {
    counter!("near_intents_gateway_answers_total", "status" => status.to_string()).increment(1);
}

/// Counts an error that a gateway returned, by its JSON-RPC code.
pub(crate) fn failed(code: i32) {
    counter!("near_intents_gateway_errors_total", "code" => code.to_string()).increment(1);
}

/// Records metrics for leaderless periods and diverged replicas until the group stops.
pub(crate) async fn watch(group: Group<Machine>) {
    // Register the counters at zero, so that alerts can distinguish zero from missing data.
    counter!("near_intents_invariant_violations_total").increment(0);
    counter!("near_intents_replica_digest_mismatch_total").increment(0);
    let mut events = group.events();
    let mut lost: Option<Instant> = None;
    loop {
        match events.recv().await {
            Ok(GroupEvent::Leader { leader: None, .. }) => {
                lost.get_or_insert_with(Instant::now);
            }
            Ok(GroupEvent::Leader { .. }) => {
                if let Some(lost) = lost.take() {
                    let gap = lost.elapsed().as_millis();
                    histogram!("near_intents_failover_ms").record(gap as f64);
                }
            }
            Ok(GroupEvent::Diverged { peer, index }) => {
                counter!("near_intents_replica_digest_mismatch_total").increment(1);
                eprintln!("the state of {peer} differs from this node's at command {index}");
            }
            Ok(GroupEvent::Left | GroupEvent::Halted(_)) | Err(RecvError::Closed) => return,
            // After missed events, the next `Leader` event brings this task up to date.
            Ok(_) | Err(RecvError::Lagged(_)) => {}
        }
    }
}
