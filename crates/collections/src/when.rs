//! [`When`]: futures that wait for a condition of a collection.

use {
    super::{Error, Version},
    core::{future::Future, pin::Pin, time::Duration},
    mosaik_groups::{Index, Stall},
    mosaik_peers::util::{PeerId, impl_debug},
    std::sync::Arc,
};

pub(super) type Pending<T> = Pin<Box<dyn Future<Output = T> + Send + Sync>>;

/// The conditions that depend on a collection's content.
pub(super) trait Conditions: Send + Sync {
    /// Resolves when the replica has all writes committed so far, and no migration blocks it.
    fn usable(self: Arc<Self>) -> Pending<()>;

    fn unusable(self: Arc<Self>) -> Pending<Error<()>>;
}

/// Futures that resolve when a condition of a collection holds on this node.
///
/// A condition that already holds resolves at once. Once the network has closed, [`When::offline`]
/// resolves, and futures whose condition does not hold stay pending.
///
/// # Cancel safety
/// These futures are cancel safe, except that a new call of `updated` misses earlier changes.
#[derive(Clone)]
pub struct When {
    group: mosaik_groups::When,
    /// How long the group must keep refusing this node's tickets before `online` stops waiting. Set
    /// only for writers that vote.
    refusal_grace: Option<Duration>,
    pub(super) content: Arc<dyn Conditions>,
}

impl_debug! { When(.group) }

impl When {
    pub(super) fn new(
        group: mosaik_groups::When,
        refusal_grace: Option<Duration>,
        content: Arc<dyn Conditions>,
    ) -> Self {
        Self {
            group,
            refusal_grace,
            content,
        }
    }

    /// Resolves when the collection is ready for writes, and this replica reflects every write that
    /// had already returned on any node.
    ///
    /// If the members [refuse](When::refused) a voting writer's tickets for `bootstrap_delay`, this
    /// also resolves, although the replica has not caught up. The first write then fails with
    /// [`Error::NotAllowed`](super::Error::NotAllowed), so the program does not hang here.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let this = self.clone();
        async move {
            tokio::select! {
                () = Arc::clone(&this.content).usable() => {}
                () = this.refused_for_long() => {}
            }
        }
    }

    /// Resolves with the reason when the keepers refuse to create the collection for this
    /// client. [`online`](Self::online) keeps waiting meanwhile.
    pub fn not_kept(&self) -> impl Future<Output = String> + Send + Sync + 'static + use<> {
        self.group.blocked(|now| now.not_kept.clone())
    }

    /// Resolves with the error when a program or a setting must change before the collection comes
    /// [`online`](Self::online): [`Error::NotKept`], [`Error::Denied`], [`Error::Migrated`],
    /// [`Error::MigrationFailed`], or [`Error::Halted`] if this node lacks the collection's
    /// [feature level](mosaik_groups::Halted::FeatureLevel), or its settings would not protect the
    /// collection.
    pub fn unusable(&self) -> impl Future<Output = Error<()>> + Send + Sync + 'static + use<> {
        let (not_kept, migration) = (self.not_kept(), Arc::clone(&self.content).unusable());
        async move {
            tokio::select! {
                why = not_kept => Error::of_keepers((), why),
                error = migration => error,
            }
        }
    }

    /// Resolves when the collection cannot continue because too many voters are missing, or this
    /// node's disk is full. The [`Stall`] names the cause and the remedy. If voters are missing,
    /// [`When::online`] resolves when the stall ends.
    pub fn stalled(&self) -> impl Future<Output = Stall> + Send + Sync + 'static + use<> {
        self.group.stalled()
    }

    /// Resolves when the group refuses this node's tickets, with the id of a refusing member.
    pub fn refused(&self) -> impl Future<Output = PeerId> + Send + Sync + 'static + use<> {
        self.group.refused()
    }

    async fn refused_for_long(&self) {
        let Some(grace) = self.refusal_grace else {
            return core::future::pending().await;
        };
        loop {
            self.refused().await;
            let admitted = self
                .group
                .blocked(|now| now.refused_by.is_none().then_some(()));
            if tokio::time::timeout(grace, admitted).await.is_err() {
                return;
            }
        }
    }

    /// Resolves when this replica is cut off from the others or is catching up. Its content can
    /// still be read.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.group.offline()
    }

    /// Resolves once this replica's version differs from its version at the time of the call.
    pub fn updated(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let changed = self.group.committed().changed();
        async move {
            changed.await;
        }
    }

    /// Resolves when this replica has reached `version`. The node that made a write has reached its
    /// version by the time the write returns.
    pub fn reaches(
        &self,
        version: Version,
    ) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let index: Index = *version;
        let reached = self.group.committed().reaches(index);
        async move {
            reached.await;
        }
    }
}
