//! Writes to standard output on its own thread, so that a slow pipe cannot block the runtime.

use {
    crate::{
        failure::Failure,
        session::{complain, interrupted},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik::futures::FutureExt,
    std::{
        io::{self, BufWriter, Write},
        thread::JoinHandle,
    },
    tokio::{sync::mpsc, time::sleep},
};

/// Resolves when the reading end of standard output is closed, even if nothing is being written.
/// Never resolves if standard output is a file.
#[cfg(unix)]
pub(crate) async fn reader_left() {
    use rustix::{
        event::{PollFd, PollFlags, poll},
        io::Errno,
    };

    let (left, noticed) = tokio::sync::oneshot::channel();
    let watch = move || {
        let stdout = io::stdout();
        // With no events requested, `poll` reports only errors and hang-ups.
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        while poll(&mut watched, None) == Err(Errno::INTR) {}
        if !watched[0].revents().is_empty() {
            // Sending fails only if the caller has stopped waiting.
            let _ = left.send(());
        }
    };
    let thread = std::thread::Builder::new().name("reader".to_owned());
    if thread.spawn(watch).is_err() || noticed.await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Never resolves: without `poll`, a closed pipe is detected only by the next write.
#[cfg(not(unix))]
pub(crate) async fn reader_left() {
    std::future::pending::<()>().await;
}

/// Prints what a server has to say when it starts. The server goes on whether or not anyone reads it.
pub(crate) fn announce(text: String) {
    std::thread::spawn(move || {
        if let Err(error) = io::stdout().write_all(text.as_bytes())
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            complain(format_args!("warning: standard output: {error}"));
        }
    });
}

const BATCHES: usize = 2;
/// How long to keep flushing the output after a signal.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Output {
    batches: mpsc::Sender<Vec<Bytes>>,
    thread: JoinHandle<io::Result<()>>,
}

impl Output {
    pub(crate) fn to(writer: impl Write + Send + 'static) -> io::Result<Self> {
        let (batches, receiver) = mpsc::channel(BATCHES);
        let thread = std::thread::Builder::new()
            .name("output".to_owned())
            .spawn(move || write(writer, receiver))?;
        Ok(Self { batches, thread })
    }

    /// Queues a batch, waiting for capacity. Returns `false` if the writer has failed.
    pub(crate) async fn put(&self, batch: Vec<Bytes>) -> bool {
        self.batches.send(batch).await.is_ok()
    }

    pub(crate) async fn failed(&self) {
        self.batches.closed().await;
    }

    /// Waits until all batches are written. Returns `Ok(false)` if the pipe was closed first.
    pub(crate) async fn finish(self) -> io::Result<bool> {
        drop(self.batches);
        let thread = self.thread;
        let written = tokio::task::spawn_blocking(move || thread.join())
            .await
            .map_err(io::Error::other)?
            .map_err(|_| io::Error::other("the writing thread panicked"))?;
        match written {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            Err(error) => Err(error),
            Ok(()) => Ok(true),
        }
    }

    /// Like [`Self::finish`], but gives up shortly after a signal.
    pub(crate) async fn finish_unless_interrupted(self) -> Result<bool, Failure> {
        let signalled = interrupted().then(|()| sleep(FLUSH_TIMEOUT));
        tokio::select! {
            written = self.finish() => Ok(written?),
            () = signalled => Err(Failure::interrupted()),
        }
    }
}

fn write(writer: impl Write, mut batches: mpsc::Receiver<Vec<Bytes>>) -> io::Result<()> {
    let mut writer = BufWriter::with_capacity(64 << 10, writer);
    while let Some(batch) = batches.blocking_recv() {
        for item in batch {
            writer.write_all(&item)?;
        }
        // Flush before blocking, so that items appear promptly.
        if batches.is_empty() {
            writer.flush()?;
        }
    }
    writer.flush()
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        std::sync::{Arc, Mutex},
    };

    #[derive(Clone, Default)]
    struct Shared(Arc<Mutex<Vec<u8>>>);

    impl Write for Shared {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("whole").extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    struct Gone;

    impl Write for Gone {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn finish_flushes_all_output() {
        let written = Shared::default();
        let output = Output::to(written.clone()).expect("a thread");
        for batch in 0..100u8 {
            assert!(
                output
                    .put(vec![Bytes::from(vec![batch; 10]), Bytes::new()])
                    .await
            );
        }
        assert!(output.finish().await.expect("written"));
        let expected: Vec<u8> = (0..100).flat_map(|batch| [batch; 10]).collect();
        assert_eq!(*written.0.lock().expect("whole"), expected);
    }

    #[tokio::test]
    async fn a_closed_reader_is_detected_and_is_not_an_error() {
        let output = Output::to(Gone).expect("a thread");
        assert!(output.put(vec![Bytes::from(vec![0; 100_000])]).await);
        output.failed().await;
        assert!(!output.put(Vec::new()).await);
        assert!(!output.finish().await.expect("no failure"));
    }
}
