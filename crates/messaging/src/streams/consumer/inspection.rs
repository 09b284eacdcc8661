//! Reports on a consumer.

use {
    super::builder::Shared,
    crate::streams::inspection::{flow, item_type},
    mosaik_peers::{
        discovery::waiting::Need,
        util::{
            inspection::{
                Probe,
                report::{ConsumerReport, Report},
            },
            report,
        },
    },
};

impl Probe for Shared {
    fn report(&self, report: &mut Report) {
        let channels = self.channels.snapshot();
        let connected = channels.values().filter(|channel| channel.is_connected());
        let flows = connected.map(|channel| flow(&channel.producer_id, channel, 0));
        report.consumers.push(report!(ConsumerReport {
            stream: self.subject.clone(),
            item_type: item_type(self.wanted.shape().as_deref()),
            items: self.stats.datums() as u64,
            lost: self.stats.missed() as u64,
            producers: flows.collect(),
            ..self.queue.report(self.taken.get())
        }));
        if let Some(waited) = self.unconnected.millis() {
            let discovery = &self.streams.0.discovery;
            Need::Producers(self.subject.id).report(discovery, &self.subject, waited, report);
        }
    }
}
