//! A metrics recorder that removes the library's series once their subject is gone.
//!
//! Streams, groups and networks hold their metric handles for as long as they exist, so a series
//! without handles has ended. `PrometheusRecorder` can only remove series that have stopped
//! changing, which would include those of idle streams. It still records the program's own metrics,
//! whose handles are usually temporary.

use {
    metrics::{
        Counter, Gauge, Histogram, Key, KeyName, Label, Metadata, SharedString, Unit,
        atomics::AtomicU64,
    },
    metrics_exporter_prometheus::{
        Distribution, DistributionBuilder, LabelSet, PrometheusBuilder, PrometheusRecorder,
        formatting::{sanitize_metric_name, write_help_line, write_metric_line, write_type_line},
    },
    metrics_util::{parse_quantiles, storage::AtomicBucket},
    parking_lot::Mutex,
    quanta::Instant,
    std::{
        collections::{BTreeMap, HashMap, HashSet},
        sync::{Arc, atomic::Ordering},
    },
};

/// The number of upkeeps that an ended series survives, so that its last value can be scraped.
const LINGER_UPKEEPS: u8 = 8;
/// Labels whose values come and go. A series without any of them describes the whole network.
const SUBJECTS: [&str; 4] = ["stream", "group", "instance", "ticket"];
/// The same as `PrometheusRecorder`'s.
const QUANTILES: [f64; 7] = [0.0, 0.5, 0.9, 0.95, 0.99, 0.999, 1.0];

#[derive(Debug)]
pub struct Recorder {
    program: PrometheusRecorder,
    series: Mutex<HashMap<Key, Series>>,
    descriptions: Mutex<HashMap<KeyName, SharedString>>,
}

#[derive(Debug)]
struct Series {
    /// Shared with scrapes, which must not count as handles.
    value: Arc<Value>,
    /// Upkeeps since the series last had a handle.
    unused_for: u8,
}

/// The storage of a series. Each handle is a clone of the `Arc`.
#[derive(Debug)]
enum Value {
    Counter(Arc<AtomicU64>),
    Gauge(Arc<AtomicU64>),
    Summary(Arc<AtomicBucket<f64>>, Box<Mutex<Distribution>>),
}

impl Recorder {
    /// `network` is the default `network` label of the program's own metrics.
    pub fn new(network: String) -> Self {
        let program = PrometheusBuilder::new().add_global_label("network", network);
        Self {
            program: program.build_recorder(),
            series: Mutex::default(),
            descriptions: Mutex::default(),
        }
    }

    /// Removes series that have ended, and aggregates histogram samples.
    pub fn run_upkeep(&self) {
        self.program.handle().run_upkeep();
        for value in self.sweep() {
            value.aggregate();
        }
    }

    /// Removes series that have ended, and returns the values of the others.
    fn sweep(&self) -> Vec<Arc<Value>> {
        let mut all = self.series.lock();
        let held = all.iter().filter(|(_, series)| series.value.is_held());
        let running: HashSet<_> = held.filter_map(|(key, _)| network(key)).collect();
        let running: HashSet<_> = running.into_iter().cloned().collect();
        // For example, the number of producers stays at 0 after the last one is dropped.
        let describes_running_network = |key: &Key| {
            key.labels().all(|label| !SUBJECTS.contains(&label.key()))
                && network(key).is_some_and(|network| running.contains(network))
        };
        all.retain(|key, series| {
            let is_used = series.value.is_held() || describes_running_network(key);
            series.unused_for = if is_used { 0 } else { series.unused_for + 1 };
            series.unused_for <= LINGER_UPKEEPS
        });
        all.values()
            .map(|series| Arc::clone(&series.value))
            .collect()
    }

    /// Returns all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        // Format without the lock, which opening a stream or group needs too.
        let mut families = BTreeMap::<_, Vec<_>>::new();
        for (key, series) in &*self.series.lock() {
            let family = families.entry(key.name_shared()).or_default();
            family.push((key.clone(), Arc::clone(&series.value)));
        }
        let mut page = self.program.handle().render();
        for (name, family) in families {
            let shown = sanitize_metric_name(name.as_str());
            if let Some(text) = self.descriptions.lock().get(&name) {
                write_help_line(&mut page, &shown, None, None, text);
            }
            write_type_line(&mut page, &shown, None, None, family[0].1.kind());
            for (key, value) in family {
                // The exporter takes some backslashes for escapes, and passes a pair on unchanged.
                let labels = key.labels().map(|label| {
                    Label::new(label.key().to_owned(), label.value().replace('\\', r"\\"))
                });
                let key = Key::from_parts(name.clone(), labels.collect::<Vec<_>>());
                let labels = LabelSet::from_key_and_global(&key, &[].into());
                value.write(&mut page, &shown, &labels);
            }
            page.push('\n');
        }
        page
    }

    /// Finds or creates a series. Returns `None` if the caller is not the library.
    fn register(&self, key: &Key, caller: &Metadata<'_>, new: fn() -> Value) -> Option<Arc<Value>> {
        let module = caller.target();
        if !module.starts_with("mosaik::")
            && mosaik_peers::util::logging::target_of(module).is_none()
        {
            return None;
        }
        let mut all = self.series.lock();
        let series = all.entry(key.clone()).or_insert_with(|| Series {
            value: Arc::new(new()),
            unused_for: 0,
        });
        series.unused_for = 0;
        Some(Arc::clone(&series.value))
    }
}

fn network(key: &Key) -> Option<&Label> {
    key.labels().find(|label| label.key() == "network")
}

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.descriptions.lock().insert(name.clone(), text.clone());
        self.program.describe_counter(name, unit, text);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.descriptions.lock().insert(name.clone(), text.clone());
        self.program.describe_gauge(name, unit, text);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.descriptions.lock().insert(name.clone(), text.clone());
        self.program.describe_histogram(name, unit, text);
    }

    fn register_counter(&self, key: &Key, caller: &Metadata<'_>) -> Counter {
        let value = self.register(key, caller, || Value::Counter(Arc::default()));
        match value.as_deref() {
            Some(Value::Counter(count)) => Counter::from_arc(Arc::clone(count)),
            _ => self.program.register_counter(key, caller),
        }
    }

    fn register_gauge(&self, key: &Key, caller: &Metadata<'_>) -> Gauge {
        let value = self.register(key, caller, || Value::Gauge(Arc::default()));
        match value.as_deref() {
            Some(Value::Gauge(bits)) => Gauge::from_arc(Arc::clone(bits)),
            _ => self.program.register_gauge(key, caller),
        }
    }

    fn register_histogram(&self, key: &Key, caller: &Metadata<'_>) -> Histogram {
        match self.register(key, caller, Value::summary).as_deref() {
            Some(Value::Summary(samples, _)) => Histogram::from_arc(Arc::clone(samples)),
            _ => self.program.register_histogram(key, caller),
        }
    }
}

impl Value {
    fn summary() -> Self {
        let quantiles = parse_quantiles(&QUANTILES);
        let defaults = DistributionBuilder::new(quantiles, None, None, None, None, None);
        let distribution = Mutex::new(defaults.get_distribution(""));
        Self::Summary(Arc::default(), Box::new(distribution))
    }

    const fn kind(&self) -> &'static str {
        match self {
            Self::Counter(_) => "counter",
            Self::Gauge(_) => "gauge",
            Self::Summary(..) => "summary",
        }
    }

    fn is_held(&self) -> bool {
        match self {
            Self::Counter(number) | Self::Gauge(number) => Arc::strong_count(number) > 1,
            Self::Summary(samples, _) => Arc::strong_count(samples) > 1,
        }
    }

    fn aggregate(&self) {
        if let Self::Summary(samples, distribution) = self {
            let mut distribution = distribution.lock();
            let now = Instant::now();
            samples.clear_with(|samples| {
                for sample in samples {
                    distribution.record_samples(&[(*sample, now)]);
                }
            });
        }
    }

    fn write(&self, page: &mut String, name: &str, labels: &LabelSet) {
        let mut line = |suffix, quantile: Option<f64>, value: &dyn core::fmt::Display| {
            let quantile = quantile.map(|quantile| ("quantile", quantile));
            write_metric_line(page, name, suffix, labels, quantile, value, None);
        };
        match self {
            Self::Counter(count) => line(None, None, &count.load(Ordering::Acquire)),
            Self::Gauge(bits) => line(None, None, &f64::from_bits(bits.load(Ordering::Acquire))),
            Self::Summary(_, distribution) => {
                self.aggregate();
                let Distribution::Summary(summary, _, sum) = &*distribution.lock() else {
                    unreachable!("a distribution without buckets is a summary");
                };
                let recent = summary.snapshot(Instant::now());
                for quantile in QUANTILES {
                    let value = recent.quantile(quantile).unwrap_or(0.0);
                    line(None, Some(quantile), &value);
                }
                line(Some("sum"), None, sum);
                line(Some("count"), None, &summary.count());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn linger(recorder: &Recorder) {
        (0..LINGER_UPKEEPS).for_each(|_| recorder.run_upkeep());
    }

    #[test]
    fn the_page_equals_that_of_the_standard_recorder() {
        let record = || {
            let labels = [("network", "n"), ("instance", "a\"b\n")];
            metrics::describe_counter!("a.bytes", Unit::Bytes, "Two\nlines");
            metrics::counter!("a.bytes", &labels).increment(u64::MAX);
            metrics::counter!("a.bytes", &labels[..1]).increment(1);
            metrics::gauge!("a.gauge", &labels).set(f64::NAN);
            drop(metrics::histogram!("a.empty", &labels));
            // Beyond 64 samples, the standard recorder omits the oldest from its first quantiles.
            (0..60).for_each(|n| metrics::histogram!("a.seconds", &labels).record(n));
            metrics::counter!(target: "shop", "orders").increment(1);
        };
        let ours = Recorder::new("n".into());
        let standard = Recorder::new("n".into()).program;
        metrics::with_local_recorder(&ours, record);
        metrics::with_local_recorder(&standard, record);
        let pages = [ours.render(), standard.handle().render()];
        let [ours, standard] = pages.each_ref().map(|page| {
            let mut lines: Vec<_> = page.lines().collect();
            lines.sort_unstable();
            lines
        });
        assert_eq!(ours, standard);
    }

    #[test]
    fn every_label_is_escaped_exactly() {
        let (recorder, letters) = (Recorder::new("n".into()), ['\\', '"', '\n', 'n']);
        let _recording = metrics::set_default_local_recorder(&recorder);
        for number in 0..64 {
            let name = String::from_iter([0, 2, 4].map(|shift| letters[(number >> shift) & 3]));
            metrics::counter!("a", "topic" => name.clone()).increment(number as u64);
            assert!(
                recorder
                    .render()
                    .contains(&format!("a{{topic={name:?}}} {number}\n")),
                "{name:?}"
            );
        }
    }

    #[test]
    fn an_ended_series_lingers_and_a_program_keeps_its_own() {
        let recorder = Recorder::new("n".into());
        let _recording = metrics::set_default_local_recorder(&recorder);
        metrics::counter!(target: "shop", "orders", "group" => "g").increment(1);
        for count in 1..=2 {
            metrics::counter!("sent").increment(1);
            linger(&recorder);
            assert!(recorder.render().contains(&format!("\nsent {count}\n")));
        }
        recorder.run_upkeep();
        let page = recorder.render();
        assert!(page.contains("orders{") && !page.contains("sent"), "{page}");
    }
}
