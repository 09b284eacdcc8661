//! Reaps orphans, which is the duty of a container's first process.
//!
//! Linux gives orphans to the main thread of process 1. The tool therefore runs on another thread, and
//! the main thread waits only for its own children, so that it never takes a job's exit status.

use {
    rustix::process::{WaitOptions, wait},
    std::{io, panic::resume_unwind, thread},
    tokio::{
        runtime::Builder,
        signal::unix::{SignalKind, signal},
        sync::oneshot,
    },
};

/// `__WNOTHREAD` of wait(2).
const OWN_THREAD: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);
/// The usual size of a main thread's stack.
const STACK_BYTES: usize = 8 << 20;

/// Runs `tool`, and reaps orphans until it returns.
pub(crate) fn run(tool: impl FnOnce() -> u8 + Send + 'static) -> io::Result<u8> {
    Builder::new_current_thread()
        .enable_io()
        .build()?
        .block_on(async {
            let mut exits = signal(SignalKind::child())?;
            let (running, mut ended) = oneshot::channel::<()>();
            let tool = thread::Builder::new()
                .stack_size(STACK_BYTES)
                .spawn(move || {
                    let _running = running;
                    tool()
                })?;
            loop {
                // An error means that this thread has no children.
                while let Ok(Some(_)) = wait(WaitOptions::NOHANG | OWN_THREAD) {}
                tokio::select! {
                    _ = &mut ended => break,
                    _ = exits.recv() => {}
                }
            }
            Ok(tool.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
}
