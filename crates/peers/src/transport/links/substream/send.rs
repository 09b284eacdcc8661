//! [`SendStream`]: the sending half of a sub-stream.

use {
    super::{chunks, routes::Routes, sender::Sender},
    crate::util::impl_debug,
    bytes::Bytes,
    core::{
        future::poll_fn,
        pin::pin,
        task::{Poll, Waker},
    },
    iroh::endpoint::{self as quic, ClosedStream, StoppedError, VarInt, WriteError},
    parking_lot::Mutex,
    std::sync::Arc,
};

/// The sending half of a sub-stream. Its methods behave like those of a QUIC stream, and dropping it
/// finishes the stream.
pub struct SendStream(Arc<Mutex<Shared>>);

/// A sender, and the task that it runs while it has background work.
struct Shared {
    sender: Sender,
    /// Wakes the task, if there is one.
    task: Option<Waker>,
}

impl SendStream {
    pub(crate) fn new(main: quic::SendStream, routes: &Arc<Routes>) -> Self {
        Self(Arc::new(Mutex::new(Shared {
            sender: Sender::new(main, Arc::clone(routes)),
            task: None,
        })))
    }

    /// Writes the beginning of `data`, removes it from there and returns its length. Cancel safe.
    #[expect(clippy::mut_mut, reason = "shortens the caller's slice")]
    pub async fn write_many_chunks(
        &mut self,
        data: &mut &mut [Bytes],
    ) -> Result<usize, WriteError> {
        chunks::advance(data, 0);
        if data.is_empty() {
            return Ok(0);
        }
        let len = poll_fn(|cx| self.with(|sender| sender.poll_write(data, cx))).await?;
        chunks::advance(data, len);
        Ok(len)
    }

    pub async fn write_all_chunks(&mut self, mut data: &mut [Bytes]) -> Result<(), WriteError> {
        while !data.is_empty() {
            self.write_many_chunks(&mut data).await?;
        }
        Ok(())
    }

    pub async fn write_chunk(&mut self, data: Bytes) -> Result<(), WriteError> {
        self.write_all_chunks(&mut [data]).await
    }

    pub async fn write_all(&mut self, data: &[u8]) -> Result<(), WriteError> {
        self.write_chunk(Bytes::copy_from_slice(data)).await
    }

    pub fn finish(&mut self) -> Result<(), ClosedStream> {
        self.with(Sender::finish)
    }

    pub fn reset(&mut self, code: VarInt) -> Result<(), ClosedStream> {
        self.with(|sender| sender.reset(code))
    }

    /// Resolves with the code of the receiver's stop, or with `None` once the receiver has all of a
    /// finished stream.
    pub fn stopped(
        &self,
    ) -> impl Future<Output = Result<Option<VarInt>, StoppedError>> + Send + 'static + use<> {
        self.0.lock().sender.main.stopped()
    }

    #[cfg(test)]
    pub(super) fn inspect<R>(&self, look: impl FnOnce(&Sender) -> R) -> R {
        look(&self.0.lock().sender)
    }

    /// Runs `action`, then wakes or starts the task if it has new work.
    fn with<R>(&self, action: impl FnOnce(&mut Sender) -> R) -> R {
        let mut shared = self.0.lock();
        let result = action(&mut shared.sender);
        if !core::mem::take(&mut shared.sender.has_new_work) {
            return result;
        }
        if let Some(task) = &shared.task {
            task.wake_by_ref();
            return result;
        }
        shared.task = Some(Waker::noop().clone());
        let routes = Arc::clone(&shared.sender.routes);
        // Unlock first: after shutdown, `spawn` drops the task here, and its `Drop` locks.
        drop(shared);
        let task = Background(Some(Arc::clone(&self.0)));
        routes.tasks.spawn(task.run());
        result
    }
}

impl_debug! { SendStream { .. } }

impl Drop for SendStream {
    fn drop(&mut self) {
        // Fails only if the stream has ended already.
        let _ = self.with(Sender::finish);
    }
}

/// The background task's reference to the sender, which is released when the task's work is done.
struct Background(Option<Arc<Mutex<Shared>>>);

impl Background {
    async fn run(mut self) {
        let Some(shared) = &self.0 else { return };
        let stopped = shared.lock().sender.main.stopped();
        let mut stopped = pin!(stopped);
        let done = poll_fn(|cx| {
            let is_stopped = stopped.as_mut().poll(cx).is_ready();
            let mut shared = shared.lock();
            if is_stopped {
                shared.sender.on_stopped();
            }
            let done: Poll<()> = shared.sender.poll_background(cx);
            shared.task = done.is_pending().then(|| cx.waker().clone());
            done
        });
        done.await;
        self.0 = None;
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(shared) = &self.0 {
            shared.lock().sender.on_shutdown();
        }
    }
}
