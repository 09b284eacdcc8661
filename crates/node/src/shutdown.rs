//! [`shutdown_signal`]: waiting for the process to be asked to exit.
//!
//! A network never installs signal handlers by itself, because they belong to the whole process.

/// Resolves when the process receives SIGTERM, SIGINT (Ctrl-C) or SIGHUP (its terminal was closed).
/// On systems other than Unix, resolves on Ctrl-C.
///
/// Follow it with [`Network::close`](crate::Network::close), so that the node hands over its groups
/// and delivers what it has sent. If a signal kills the process instead, its peers see a crash.
///
/// ```no_run
/// # async fn serve(_: &mosaik::Network) {}
/// # async fn run() -> Result<(), mosaik::network::Error> {
/// let shutdown = mosaik::shutdown_signal();
/// let network = mosaik::Network::new("shop").await?;
/// tokio::select! {
///     () = serve(&network) => {}
///     () = shutdown => {}
/// }
/// network.close().await;
/// # Ok(())
/// # }
/// ```
///
/// On Unix, the future sees every signal that arrives after this call, even before it is polled. In
/// a loop, create it once and pin it. The handlers stay installed, so these signals no longer kill
/// the process; call this again to wait for a second one.
///
/// SIGHUP stays ignored in a process that was started with `nohup`. Once the future has resolved,
/// standard output and standard error are redirected to `/dev/null` if their terminal or pipe is
/// closed. Otherwise `println!` and loggers would panic in the middle of the shutdown.
///
/// Panics if it is called outside a Tokio runtime with I/O enabled.
///
/// # Cancel safety
/// A signal that arrives between dropping the future and the next call is lost.
pub fn shutdown_signal() -> impl Future<Output = ()> + Send + 'static {
    system::listen()
}

#[cfg(unix)]
mod system {
    use {
        core::{future::poll_fn, task::Poll},
        rustix::{
            event::{PollFd, PollFlags, Timespec, poll},
            fd::BorrowedFd,
            io::retry_on_intr,
            stdio,
        },
        std::{
            fs::{self, File},
            io,
            process::Command,
            sync::Once,
            thread,
        },
        tokio::signal::unix::{Signal, SignalKind, signal},
    };

    pub(super) fn listen() -> impl Future<Output = ()> + Send + 'static {
        let hangup = (!ignores_hangup()).then(SignalKind::hangup);
        let mut signals = Vec::new();
        for kind in [SignalKind::terminate(), SignalKind::interrupt()]
            .into_iter()
            .chain(hangup)
        {
            match signal(kind) {
                Ok(signal) => signals.push(signal),
                Err(error) => {
                    warn!(?kind, %error, "cannot handle a signal: it will kill the process");
                }
            }
        }
        poll_fn(move |cx| {
            let arrived = |signal: &mut Signal| signal.poll_recv(cx).is_ready();
            if !signals.iter_mut().any(arrived) {
                return Poll::Pending;
            }
            guard_output();
            Poll::Ready(())
        })
    }

    /// Returns whether SIGHUP is ignored. Avoids `sigaction`, which needs unsafe code.
    fn ignores_hangup() -> bool {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        if let Some(Ok(mask)) = mask.map(|mask| u128::from_str_radix(mask.trim(), 16)) {
            return mask & 1 == 1;
        }
        // Without procfs, start a shell that sends itself SIGHUP. A child inherits ignored signals,
        // so the shell survives only if this process ignores SIGHUP.
        let child = Command::new("/bin/sh")
            .args(["-c", "kill -HUP $$"])
            .status();
        child.is_ok_and(|status| status.success())
    }

    type Redirect = fn(File) -> rustix::io::Result<()>;

    /// Redirects stdout and stderr to `/dev/null` as soon as their readers close.
    fn guard_output() {
        static GUARDED: Once = Once::new();
        let streams: [(_, Redirect); 2] = [
            (stdio::stdout(), stdio::dup2_stdout),
            (stdio::stderr(), stdio::dup2_stderr),
        ];
        GUARDED.call_once(|| {
            for (stream, redirect) in streams {
                let now = discard_if_closed(stream, redirect, Some(&Timespec::default()));
                if matches!(now, Ok(false)) {
                    // The stream is still open, but keep watching it: the signal that is stopping
                    // this process may also kill the process that reads the pipe.
                    let later = move || discard_if_closed(stream, redirect, None);
                    // Ignore a failure to spawn: logging it could panic if the output is closed.
                    let _ = thread::Builder::new()
                        .name("mosaik-output".into())
                        .spawn(later);
                }
            }
        });
    }

    fn discard_if_closed(
        stream: BorrowedFd<'_>,
        redirect: Redirect,
        wait: Option<&Timespec>,
    ) -> io::Result<bool> {
        let mut polled = [PollFd::new(&stream, PollFlags::empty())];
        retry_on_intr(|| poll(&mut polled, wait))?;
        let is_closed = polled[0]
            .revents()
            .intersects(PollFlags::HUP | PollFlags::ERR);
        if is_closed {
            redirect(File::options().write(true).open("/dev/null")?)?;
        }
        Ok(is_closed)
    }
}

#[cfg(not(unix))]
mod system {
    pub(super) async fn listen() {
        if let Err(error) = tokio::signal::ctrl_c().await {
            warn!(%error, "cannot handle Ctrl-C: it will kill the process");
            core::future::pending::<()>().await;
        }
    }
}
