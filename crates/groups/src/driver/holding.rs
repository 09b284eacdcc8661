//! Pauses the driver while its store is frozen, so that several servers can freeze theirs at the
//! same moment (ADR 72). During such a *hold*, the driver appends, commits and acknowledges
//! nothing.

use {
    super::{
        inbox::{Command, Inbox},
        run::Driver,
    },
    crate::store::Done,
    core::time::Duration,
    mosaik_peers::util::impl_debug,
    mosaik_storage::Frozen,
    tokio::{sync::oneshot, time::timeout},
};

/// The longest hold. Together with the interval of heartbeats, it stays below the default election
/// timeout.
pub const MAX_HOLD: Duration = Duration::from_millis(800);

/// The driver's side of a [`Hold`].
pub(crate) struct HoldRequest {
    begun: oneshot::Sender<()>,
    released: oneshot::Receiver<()>,
    frozen: oneshot::Sender<Frozen>,
}

impl_debug! { HoldRequest { .. } }

/// Pauses the driver until this is released or dropped, or [`MAX_HOLD`] has passed.
pub struct Hold {
    release: oneshot::Sender<()>,
    frozen: oneshot::Receiver<Frozen>,
}

impl Hold {
    /// Resolves once the driver has paused. Returns `None` if the driver has ended.
    pub(crate) async fn begin(inbox: &Inbox) -> Option<Self> {
        let (begun, has_begun) = oneshot::channel();
        let (release, released) = oneshot::channel();
        let (sender, frozen) = oneshot::channel();
        inbox.notify(Command::Hold(HoldRequest {
            begun,
            released,
            frozen: sender,
        }));
        has_begun.await.ok()?;
        Some(Self { release, frozen })
    }

    /// Returns the store with exactly the entries from before the hold, if the hold has lasted
    /// until this call.
    pub async fn release(self) -> Option<Frozen> {
        self.release.send(()).ok()?;
        self.frozen.await.ok()
    }
}

impl Driver {
    /// Pauses between two rounds. Returns the writes that have finished meanwhile.
    pub(super) async fn hold(&mut self, request: HoldRequest) -> Vec<Done> {
        let HoldRequest {
            begun,
            released,
            frozen,
        } = request;
        let (io, mut stored) = (&mut self.io, Vec::new());
        let held = async {
            begun.send(()).ok()?;
            let clock = io.clock();
            let disk = io.disk.as_mut()?;
            disk.drain(clock, &mut stored).await;
            stored
                .iter()
                .all(|done| done.result.is_ok())
                .then_some(())?;
            let (store, (sender, result)) = (disk.reader(), oneshot::channel());
            // The hold may have timed out meanwhile.
            io.spawn_blocking(move || drop(sender.send(store.inner().freeze())));
            let store = result.await.ok()?.inspect_err(|error| {
                warn!(%error, "the store cannot be read for a backup");
            });
            let store = store.ok()?;
            released.await.ok().map(|()| store)
        };
        if let Ok(Some(store)) = timeout(MAX_HOLD, held).await {
            // The backup may have been cancelled.
            drop(frozen.send(store));
        }
        stored
    }
}
