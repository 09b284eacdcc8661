//! Writes messages and logs to standard error.
//!
//! A write normally blocks while the reader is slow. A process that must answer its peers, or renew
//! a lease in time, cannot afford that, and calls [`never_block`].

use {
    crate::program::name,
    core::time::Duration,
    std::{
        io::{self, Write},
        sync::{
            OnceLock,
            atomic::{AtomicUsize, Ordering},
            mpsc::{self, SyncSender},
        },
    },
};

/// Further messages are dropped while this many wait.
const QUEUED_MESSAGES: usize = 1_024;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

static QUEUE: OnceLock<SyncSender<Queued>> = OnceLock::new();
/// The number of dropped messages that have not been reported yet.
static DROPPED: AtomicUsize = AtomicUsize::new(0);

enum Queued {
    Message(Vec<u8>),
    /// Dropped when all earlier messages are written.
    Flush(SyncSender<()>),
}

/// Standard error. It ignores write errors, since there is nowhere left to report them.
pub(crate) struct Stderr;

impl Write for Stderr {
    /// Writes all of `bytes` at once, so that other threads' messages do not interleave.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let message = name::in_message(bytes);
        match QUEUE.get() {
            Some(queue) => {
                if queue
                    .try_send(Queued::Message(message.into_owned()))
                    .is_err()
                {
                    DROPPED.fetch_add(1, Ordering::Relaxed);
                }
            }
            None => drop(io::stderr().write_all(&message)),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Hands all further messages to a thread.
pub(crate) fn never_block() {
    QUEUE.get_or_init(|| {
        let (queue, queued) = mpsc::sync_channel(QUEUED_MESSAGES);
        std::thread::spawn(move || {
            for next in queued {
                if let count @ 1.. = DROPPED.swap(0, Ordering::Relaxed) {
                    let text = format!(
                        "{}: standard error was full; messages dropped: {count}\n",
                        name::get()
                    );
                    drop(io::stderr().write_all(text.as_bytes()));
                }
                match next {
                    Queued::Message(bytes) => drop(io::stderr().write_all(&bytes)),
                    Queued::Flush(done) => drop(done),
                }
            }
        });
        queue
    });
}

/// Waits a few seconds for queued messages to be written. Call this before the process exits.
pub(crate) fn flush() {
    let (done, flushed) = mpsc::sync_channel(1);
    if QUEUE
        .get()
        .is_some_and(|queue| queue.try_send(Queued::Flush(done)).is_ok())
    {
        // After the timeout, the messages are lost.
        let _ = flushed.recv_timeout(FLUSH_TIMEOUT);
    }
}
