//! Reports on a producer.

use {
    super::{server::subscription_of, shared::Registered},
    crate::streams::inspection::{flow, item_type},
    mosaik_peers::{
        discovery::{Discovery, waiting::Need},
        util::{
            inspection::{
                millis, node,
                report::{FlowReport, ProducerReport, Report},
            },
            report,
        },
    },
};

impl Registered {
    pub(in crate::streams) fn report(&self, discovery: &Discovery, report: &mut Report) {
        let shared = &self.shared;
        let shape = self.offered.shape().cloned();
        let mut producer = report!(ProducerReport {
            stream: shared.subject.clone(),
            item_type: item_type(shape.as_deref()),
            ..ProducerReport::default()
        });
        let channels = shared.channels.snapshot();
        let state = shared.state.lock();
        let flows = channels.iter().map(|(key, channel)| {
            let lag = state.fanout.outstanding(subscription_of(key));
            flow(&channel.consumer_id, channel, lag)
        });
        producer.consumers = flows.collect();
        producer.items = state.fanout.head();
        let is_closed = state.fanout.is_closed();
        drop(state);
        if let Some(stall) = shared.stall() {
            producer.blocked_ms = millis(stall.duration);
            let peer = node(&stall.consumer);
            // A consumer that is away has no channel.
            if !producer.consumers.iter().any(|flow| flow.peer == peer) {
                producer.consumers.push(report!(FlowReport {
                    peer,
                    lag: stall.unconfirmed,
                    ..FlowReport::default()
                }));
            }
        }
        report.producers.push(producer);
        if let (Some(waited), false) = (shared.offline.millis(), is_closed) {
            Need::Consumers(shared.subject.id).report(discovery, &shared.subject, waited, report);
        }
    }
}
