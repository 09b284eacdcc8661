//! [`Meter`]: the metrics of one role in one deployment. The README lists them.

use {
    crate::Role,
    metrics::{Counter, Gauge, Histogram, Label},
    zipnet_core::{Params, Refusal},
};

#[derive(Clone, Debug)]
pub(crate) struct Meter {
    labels: Vec<Label>,
}

impl Meter {
    pub(crate) fn new(params: &Params, role: Role) -> Self {
        let deployment = Label::new("deployment", hex::encode(&params.deployment[..5]));
        let labels = vec![deployment, Label::new("role", role.name())];
        Self { labels }
    }

    pub(crate) fn counter(&self, name: &'static str) -> Counter {
        metrics::counter!(name, self.labels.clone())
    }

    pub(crate) fn gauge(&self, name: &'static str) -> Gauge {
        metrics::gauge!(name, self.labels.clone())
    }

    pub(crate) fn histogram(&self, name: &'static str) -> Histogram {
        metrics::histogram!(name, self.labels.clone())
    }

    /// Counts one event, with a further label.
    pub(crate) fn count(&self, name: &'static str, label: &'static str, value: &'static str) {
        let labels = [&self.labels[..], &[Label::new(label, value)]].concat();
        metrics::counter!(name, labels).increment(1);
    }

    pub(crate) fn refused(&self, refusal: &Refusal) {
        tracing::debug!(labels = ?self.labels, %refusal, "refused a message");
        self.count("zipnet.refused", "reason", refusal.label());
    }
}
