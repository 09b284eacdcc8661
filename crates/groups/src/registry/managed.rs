//! [`Managed`]: a type-erased group handle, used to serve requests on the control socket.

use {
    crate::{Group, ManageError, StateMachine, handle::Inner},
    core::any::Any,
    futures::future::BoxFuture,
    mosaik_peers::util::PeerId,
    std::sync::Arc,
};

pub(crate) trait Managed: Any + Send + Sync {
    /// See [`Group::remove_member`].
    fn remove_member(self: Arc<Self>, peer: PeerId) -> BoxFuture<'static, Result<(), ManageError>>;
}

impl<M: StateMachine> Managed for Inner<M> {
    fn remove_member(self: Arc<Self>, peer: PeerId) -> BoxFuture<'static, Result<(), ManageError>> {
        Box::pin(async move { Group(self).remove_member(peer).await })
    }
}
