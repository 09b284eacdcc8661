//! [`When`]: waiting for a producer or consumer to be online.

use {
    super::{channel::ActiveChannelsMap, conditions::ChannelConditions},
    core::future::Future,
    mosaik_peers::discovery::{conditions::becomes, waiting::Waiting},
    std::sync::Arc,
    tokio::sync::watch,
};

/// Waits until a producer or consumer is online, offline or subscribed. Cheap to clone.
///
/// # Cancel safety
/// All these futures are cancel safe.
#[derive(Clone, Debug)]
pub struct When {
    online: watch::Receiver<bool>,
    channels: watch::Receiver<Arc<ActiveChannelsMap>>,
    waiting: Option<Waiting>,
}

pub(crate) type Online = watch::Sender<bool>;

impl When {
    pub(crate) const fn new(
        online: watch::Receiver<bool>,
        channels: watch::Receiver<Arc<ActiveChannelsMap>>,
    ) -> Self {
        Self {
            online,
            channels,
            waiting: None,
        }
    }

    pub(crate) fn explained_by(mut self, waiting: Waiting) -> Self {
        self.waiting = Some(waiting);
        self
    }

    /// Records that the application has started waiting to be online, so that a warning can be
    /// logged if the wait takes long.
    pub(crate) fn begins(&self) {
        if let Some(waiting) = &self.waiting {
            waiting.begins();
        }
    }

    /// Resolves when the condition set with `online_when` is met.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.begins();
        becomes(&self.online, true)
    }

    /// Whether the condition set with `online_when` is met.
    pub fn is_online(&self) -> bool {
        *self.online.borrow()
    }

    /// Resolves when the condition set with `online_when` is not met.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        becomes(&self.online, false)
    }

    /// A condition that is met when at least one channel is connected. You can refine it.
    pub fn subscribed(&self) -> ChannelConditions {
        ChannelConditions::new(self.channels.clone(), 1)
    }

    /// A condition that is met when no channel is connected. You can refine it.
    pub fn unsubscribed(&self) -> ChannelConditions {
        self.subscribed().unmet()
    }
}
