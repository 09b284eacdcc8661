//! Buffers metrics until a recorder is installed.
//!
//! Handles of the `metrics` crate that are created before the recorder stay no-ops forever, so a
//! network that starts early would have no metrics. These handles buffer their values and flush
//! them once the application installs a recorder. This module never installs one.
//!
//! Until then, an update costs an atomic addition and a check for a recorder. Histogram samples are
//! not buffered, because that would take unbounded memory.

use {
    core::sync::atomic::{AtomicU64, Ordering},
    metrics::{
        Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Level, Metadata,
        Recorder, SharedString, Unit,
    },
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, HashMap},
        sync::{Arc, OnceLock, Weak},
    },
};

/// Runs `look_up` so that the metric handles it creates work even without a recorder yet.
pub fn metrics<T>(look_up: impl FnOnce() -> T) -> T {
    if has_recorder() {
        hand_over();
        return look_up();
    }
    metrics::with_recorder(|original| metrics::with_local_recorder(&Late { original }, look_up))
}

pub struct ByReason {
    name: &'static str,
    network: String,
    counters: Mutex<BTreeMap<&'static str, Counter>>,
}

impl ByReason {
    pub const fn new(name: &'static str, network: String) -> Self {
        Self {
            name,
            network,
            counters: Mutex::new(BTreeMap::new()),
        }
    }

    pub fn count(&self, reason: &'static str) {
        let mut counters = self.counters.lock();
        let counter = counters.entry(reason).or_insert_with(|| {
            let network = self.network.clone();
            metrics(|| metrics::counter!(self.name, "network" => network, "reason" => reason))
        });
        counter.increment(1);
    }
}

/// Returns whether a metrics recorder is installed. This is inferred from the size of the
/// current recorder, because the default no-op recorder is zero-sized. If the application's
/// recorder is zero-sized too, this wrongly returns `false`. That is harmless, because the
/// metric handles also forward every update to the recorder that they were created with.
pub fn has_recorder() -> bool {
    metrics::with_recorder(|recorder| size_of_val(recorder) > 0)
}

/// The live handles that are waiting for a recorder to be installed.
static WAITING: Mutex<Waiting> = Mutex::new(Waiting {
    counters: None,
    gauges: None,
    histograms: None,
});

type Handles<T> = Option<HashMap<Arc<Key>, Weak<Handle<T>>>>;

struct Waiting {
    counters: Handles<Counter>,
    gauges: Handles<Gauge>,
    histograms: Handles<Histogram>,
}

/// Flushes buffered values to the recorder, and routes later updates to it.
pub fn hand_over() {
    let mut waiting = WAITING.lock();
    let (counters, gauges, histograms) = (
        waiting.counters.take(),
        waiting.gauges.take(),
        waiting.histograms.take(),
    );
    if counters.is_none() && gauges.is_none() && histograms.is_none() {
        return;
    }
    metrics::with_recorder(|recorder| {
        for handle in in_use(counters) {
            let real = recorder.register_counter(&handle.key, &METADATA);
            handle.set_real(real).flush();
        }
        for handle in in_use(gauges) {
            let real = recorder.register_gauge(&handle.key, &METADATA);
            handle.set_real(real).flush();
        }
        for handle in in_use(histograms) {
            let real = recorder.register_histogram(&handle.key, &METADATA);
            handle.set_real(real);
        }
    });
    drop(waiting);
    let describers = DESCRIBERS.lock().clone();
    for describe in describers.values() {
        describe();
    }
}

static DESCRIBERS: Mutex<BTreeMap<&str, fn()>> = Mutex::new(BTreeMap::new());

/// Calls `describe` now, and again when metrics are handed over to a recorder installed later.
pub fn describe_with(layer: &'static str, describe: fn()) {
    DESCRIBERS.lock().insert(layer, describe);
    describe();
}

const METADATA: Metadata<'static> =
    Metadata::new(module_path!(), Level::INFO, Some(module_path!()));

fn in_use<T>(handles: Handles<T>) -> impl Iterator<Item = Arc<Handle<T>>> {
    let handles = handles.into_iter().flatten();
    handles.filter_map(|(_, handle)| handle.upgrade())
}

/// A metric handle that buffers its value until a recorder is installed.
struct Handle<T> {
    key: Arc<Key>,
    /// The handle from the recorder that was current at registration, possibly a no-op.
    original: T,
    real: OnceLock<T>,
    /// The value held until a recorder is installed: a counter's total, or a gauge's `f64` as bits.
    buffered: AtomicU64,
}

impl<T> Handle<T> {
    fn of(handles: &mut Handles<T>, key: &Key, original: T) -> Arc<Self> {
        let handles = handles.get_or_insert_default();
        if let Some(known) = handles.get(key).and_then(Weak::upgrade) {
            return known;
        }
        if handles.len() == handles.capacity() {
            handles.retain(|_, handle| handle.strong_count() > 0);
        }
        let handle = Arc::new(Self {
            key: Arc::new(key.clone()),
            original,
            real: OnceLock::new(),
            buffered: AtomicU64::new(0),
        });
        handles.insert(Arc::clone(&handle.key), Arc::downgrade(&handle));
        handle
    }

    fn set_real(&self, real: T) -> &Self {
        // Another thread may have already set an equivalent handle.
        let _ = self.real.set(real);
        self
    }

    /// Returns this metric's handle in the application's recorder, once one is installed.
    /// Callers must call this again after buffering a value, because another thread may have
    /// just flushed the buffer for the last time, which would leave the value unreported.
    fn real(&self) -> Option<&T> {
        if self.real.get().is_none() && has_recorder() {
            hand_over();
        }
        self.real.get()
    }
}

impl Handle<Counter> {
    fn flush(&self) {
        let buffered = self.buffered.swap(0, Ordering::AcqRel);
        if let (Some(real), 1..) = (self.real.get(), buffered) {
            real.increment(buffered);
        }
    }
}

impl CounterFn for Handle<Counter> {
    fn increment(&self, value: u64) {
        if let Some(real) = self.real.get() {
            return real.increment(value);
        }
        self.original.increment(value);
        self.buffered.fetch_add(value, Ordering::AcqRel);
        if self.real().is_some() {
            self.flush();
        }
    }

    fn absolute(&self, value: u64) {
        if let Some(real) = self.real.get() {
            return real.absolute(value);
        }
        self.original.absolute(value);
        self.buffered.fetch_max(value, Ordering::AcqRel);
        if self.real().is_some() {
            self.flush();
        }
    }
}

impl Handle<Gauge> {
    fn flush(&self) {
        let buffered = f64::from_bits(self.buffered.swap(0, Ordering::AcqRel));
        if let (Some(real), true) = (self.real.get(), buffered != 0.0) {
            real.increment(buffered);
        }
    }

    fn add(&self, value: f64) {
        let add = |bits| Some((f64::from_bits(bits) + value).to_bits());
        // Cannot fail: the closure always returns `Some`.
        let _ = self
            .buffered
            .try_update(Ordering::AcqRel, Ordering::Acquire, add);
        if self.real().is_some() {
            self.flush();
        }
    }
}

impl GaugeFn for Handle<Gauge> {
    fn increment(&self, value: f64) {
        if let Some(real) = self.real.get() {
            return real.increment(value);
        }
        self.original.increment(value);
        self.add(value);
    }

    fn decrement(&self, value: f64) {
        if let Some(real) = self.real.get() {
            return real.decrement(value);
        }
        self.original.decrement(value);
        self.add(-value);
    }

    fn set(&self, value: f64) {
        if let Some(real) = self.real.get() {
            return real.set(value);
        }
        self.original.set(value);
        self.buffered.swap(value.to_bits(), Ordering::AcqRel);
        if let Some(real) = self.real() {
            // A recorder was just installed, and another thread may have flushed the buffer before
            // `value` was stored in it. Set the real gauge directly instead.
            self.buffered.swap(0, Ordering::AcqRel);
            real.set(value);
        }
    }
}

impl HistogramFn for Handle<Histogram> {
    fn record(&self, value: f64) {
        match self.real() {
            Some(real) => real.record(value),
            None => self.original.record(value),
        }
    }
}

/// A recorder that creates buffering handles. Active only inside [`metrics()`].
struct Late<'r> {
    original: &'r dyn Recorder,
}

impl Recorder for Late<'_> {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.original.describe_counter(key, unit, text);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.original.describe_gauge(key, unit, text);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, text: SharedString) {
        self.original.describe_histogram(key, unit, text);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        let original = self.original.register_counter(key, metadata);
        Counter::from_arc(Handle::of(&mut WAITING.lock().counters, key, original))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        let original = self.original.register_gauge(key, metadata);
        Gauge::from_arc(Handle::of(&mut WAITING.lock().gauges, key, original))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        let original = self.original.register_histogram(key, metadata);
        Histogram::from_arc(Handle::of(&mut WAITING.lock().histograms, key, original))
    }
}
