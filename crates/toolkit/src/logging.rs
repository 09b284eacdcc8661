//! Logs and messages, which must never stop a node.

use {
    core::sync::atomic::{AtomicBool, Ordering},
    std::io::{IsTerminal, Write},
    tracing_subscriber::{
        EnvFilter,
        filter::{LevelFilter, dynamic_filter_fn, filter_fn},
        prelude::*,
    },
};

static LOGS_WARNINGS: AtomicBool = AtomicBool::new(true);

/// Starts logging to `stderr`, with the filter in `RUST_LOG` or else `default`.
pub fn start<W: Write + 'static>(default: &str, stderr: fn() -> W) {
    // Gossip and QUIC warn whenever a peer exits.
    let filter = mosaik::network::environment::text(EnvFilter::DEFAULT_ENV)
        .unwrap_or_else(|| format!("{default},iroh_gossip=error,noq_proto=error"));
    // `Endpoint::close` in iroh 1.4 stops the relay task before the task that reads from it, which
    // may then log "relay_recv_channel closed". That is this module's only error, and no caller of
    // `close` can prevent it.
    let not_from_closing = filter_fn(|event| {
        event.target() != "iroh::socket::transports::relay" || *event.level() != LevelFilter::ERROR
    });
    let not_muted = dynamic_filter_fn(|event, _| {
        *event.level() != LevelFilter::WARN || LOGS_WARNINGS.load(Ordering::Relaxed)
    });
    // This fails if the program has set a subscriber of its own, which then gets the logs.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::builder().parse_lossy(filter))
        .log_internal_errors(false)
        .with_writer(stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .finish()
        .with(not_from_closing)
        .with(not_muted)
        .try_init();
}

/// Stops logging warnings. Errors are still logged.
pub fn mute_warnings() {
    LOGS_WARNINGS.store(false, Ordering::Relaxed);
}

/// Unlike the standard macro, this does not panic if the output is closed or its disk is full.
#[macro_export]
macro_rules! eprintln {
    ($($format:tt)*) => {{
        let line = format!($($format)*) + "\n";
        // A node does not depend on anyone reading its messages.
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    }};
}
