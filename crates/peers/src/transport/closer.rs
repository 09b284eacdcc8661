//! [`Closer`]: closes an iroh endpoint, no matter how its owner ends.
//!
//! iroh logs an error if an endpoint is dropped before `Endpoint::close` has finished, and a call
//! that was cancelled cannot be repeated. A task would be cancelled when its runtime shuts down, as
//! at the end of `main`, so the call runs on a thread of its own. There it always finishes, because
//! it waits for the endpoint's tasks, which also end when their runtime shuts down.

use {
    iroh::Endpoint,
    parking_lot::Mutex,
    std::{io, thread},
    tokio::{runtime, sync::oneshot},
    tracing::{Dispatch, instrument::WithSubscriber},
};

/// Closes an endpoint when asked to, or else when it is dropped.
#[derive(Debug)]
pub struct Closer(Mutex<Option<Endpoint>>);

impl Closer {
    pub const fn new(endpoint: Endpoint) -> Self {
        Self(Mutex::new(Some(endpoint)))
    }

    /// Closes the endpoint. If this future is dropped, closing continues in the background.
    pub async fn close(&self) {
        let Some(endpoint) = self.0.lock().take() else {
            return;
        };
        match close_on_thread(endpoint.clone()) {
            Ok(closed) => {
                drop(endpoint);
                // The thread sends nothing; it drops the sender when it is done.
                let _ = closed.await;
            }
            Err(error) => {
                debug!(%error, "cannot start a thread; closing the endpoint in this task");
                endpoint.close().await;
            }
        }
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.get_mut().take().map(close_on_thread) {
            warn!(%error, "cannot start a thread to close the endpoint");
        }
    }
}

fn close_on_thread(endpoint: Endpoint) -> io::Result<oneshot::Receiver<()>> {
    let (done, closed) = oneshot::channel();
    let close = move || {
        match runtime::Builder::new_current_thread().enable_time().build() {
            // The call's only warnings are that iroh's main task was cancelled, which is expected
            // when its runtime has shut down or is blocked. Other tasks and `drop` still log.
            Ok(runtime) => runtime.block_on(endpoint.close().with_subscriber(Dispatch::none())),
            Err(error) => warn!(%error, "cannot start a runtime to close the endpoint"),
        }
        // Release the socket before reporting that it is closed.
        drop(endpoint);
        drop(done);
    };
    thread::Builder::new()
        .name("mosaik-close".into())
        .spawn(close)?;
    Ok(closed)
}
