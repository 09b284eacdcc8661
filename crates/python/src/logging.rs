//! Queues mosaik's log events until a Python thread passes them to `logging`.

use {
    crate::{failure::Result, operation::Operation, runtime},
    core::{
        fmt::{Debug, Write},
        sync::atomic::{AtomicI64, Ordering},
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::sync::Once,
    tokio::sync::Notify,
    tracing::{Event, Level, Metadata, Subscriber, field::Field},
    tracing_subscriber::{Layer, filter::filter_fn, layer::Context, prelude::*},
};

const MAX_RECORDS: usize = 4_096;

/// A level of `logging`, the module, and the message.
type Record = (i64, &'static str, String);

/// The queued records, and the number that did not fit.
static RECORDS: Mutex<(Vec<Record>, u64)> = Mutex::new((Vec::new(), 0));
static QUEUED: Notify = Notify::const_new();
static MIN_LEVEL: AtomicI64 = AtomicI64::new(0);

fn level(event: &Metadata<'_>) -> i64 {
    match *event.level() {
        Level::ERROR => 40,
        Level::WARN => 30,
        Level::INFO => 20,
        Level::DEBUG => 10,
        Level::TRACE => 5,
    }
}

struct Queueing;

impl<S: Subscriber> Layer<S> for Queueing {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (mut message, mut fields) = (String::new(), String::new());
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // A value that cannot be formatted leaves the rest of the message.
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(fields, " {name}={value:?}"),
            };
        });
        // Peers choose some of the text, which must not control a terminal.
        let text = (message + &fields).replace(char::is_control, " ");
        let (records, dropped) = &mut *RECORDS.lock();
        if records.len() < MAX_RECORDS {
            records.push((level(event.metadata()), event.metadata().target(), text));
        } else {
            *dropped += 1;
        }
        QUEUED.notify_one();
    }
}

/// Queues the events of this level and above from now on.
#[pyfunction]
pub(crate) fn set_log_level(minimum: i64) -> Result<()> {
    static INSTALLED: Once = Once::new();
    let _runtime = runtime::enter()?;
    INSTALLED.call_once(|| {
        let wanted = filter_fn(|it| {
            it.is_event()
                && it.target().starts_with("mosaik")
                && level(it) >= MIN_LEVEL.load(Ordering::Relaxed)
        });
        tracing_subscriber::registry()
            .with(Queueing)
            .with(wanted)
            .init();
        mosaik_cli::redirect_messages(|text| tracing::warn!(target: "mosaik::tickets", "{text}"));
    });
    if MIN_LEVEL.swap(minimum, Ordering::Relaxed) != minimum {
        tracing::callsite::rebuild_interest_cache();
    }
    Ok(())
}

/// Waits until an event is queued.
#[pyfunction]
pub(crate) fn logged() -> Operation {
    Operation::new("a log event", Some(false), async {
        QUEUED.notified().await;
        Ok(())
    })
}

#[pyfunction]
pub(crate) fn take_logs() -> Result<(Vec<Record>, u64)> {
    let _runtime = runtime::enter()?;
    Ok(core::mem::take(&mut *RECORDS.lock()))
}
