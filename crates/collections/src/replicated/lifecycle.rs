//! Leaving, deleting and recovering a collection.

use {
    super::Replicated,
    crate::{
        Error, OrderedKey,
        state::{
            CellKind, Keyed, KeyedOperation, Lease, Leases, List, ListOperation, MapKind, OnceKind,
            Queue, QueueOperation, SetKind, Single, SingleOperation, State, succession::Transition,
        },
    },
    mosaik_groups::ManageError,
    mosaik_state::cluster::grants::Need,
};

/// What deleting does to a collection's content.
pub enum Deletion<O> {
    /// Deleting executes the given operation, which clears the content on every node.
    Clear(O),
    /// The content cannot be cleared, as with `Once`, so only the last remaining member may
    /// delete the collection.
    IfAlone,
    /// The collection may be deleted only while empty. Used for locks, which must not be held.
    IfEmpty,
}

pub trait Delete: State {
    fn deletion() -> Deletion<Self::Operation<'static>>;
}

macro_rules! deletion {
    ($([$($generics:tt)*] $state:ty => $deletion:expr,)*) => {$(
        impl<$($generics)*> Delete for $state {
            fn deletion() -> Deletion<Self::Operation<'static>> {
                $deletion
            }
        }
    )*};
}

deletion! {
    [] Keyed<MapKind> => Deletion::Clear(KeyedOperation::Clear),
    [] Keyed<SetKind> => Deletion::Clear(KeyedOperation::Clear),
    [] List => Deletion::Clear(ListOperation::Clear),
    [P: OrderedKey] Queue<P> => Deletion::Clear(QueueOperation::Clear),
    [] Single<CellKind> => Deletion::Clear(SingleOperation::Clear),
    [] Single<OnceKind> => Deletion::IfAlone,
    [] Lease => Deletion::IfEmpty,
    [] Leases => Deletion::IfEmpty,
}

impl<S: Delete> Replicated<S> {
    pub(crate) async fn leave(&self) -> Result<(), ManageError> {
        if self.group.is_keeper() {
            return Err(ManageError::Keeper);
        }
        self.reader.cancelled.settled().await;
        if self.group.is_voter().await? {
            // Check for a majority first, because removing this voter requires one.
            // A diverged replica cannot read, and relies on the check of its connections.
            if !self.group.shared().has_diverged() {
                self.confirm_majority().await?;
            }
            if self.status().voters().count() == 1 && self.len() > 0 {
                return Err(ManageError::LastVoter);
            }
            self.confirm_not_needed().await?;
        }
        self.group.leave().await;
        Ok(())
    }

    pub(crate) async fn delete(&self) -> Result<(), ManageError> {
        self.gate
            .check_grants(&[Need::Write])
            .await
            .map_err(manage_error)?;
        self.confirm_majority().await?;
        let is_sealed = self.store.read().succession.migration().is_some();
        if is_sealed {
            let discarded = self.transition(Transition::Discard);
            discarded.await.map_err(manage_error)?;
        }
        let cleared = match S::deletion() {
            _ if is_sealed && self.len() > 0 => return Err(ManageError::InUse),
            _ if is_sealed => None,
            Deletion::Clear(operation) => Some(self.in_background().submit((), Ok(operation))),
            Deletion::IfAlone if self.status().members.len() == 1 && !self.group.is_keeper() => {
                None
            }
            Deletion::IfAlone | Deletion::IfEmpty if self.len() == 0 => None,
            Deletion::IfAlone | Deletion::IfEmpty => return Err(ManageError::InUse),
        };
        if let Some(cleared) = cleared {
            let version = cleared.await.map_err(manage_error)?;
            if !version.applied() && self.len() > 0 {
                return Err(ManageError::NotAllowed);
            }
        }
        if !self.group.is_keeper() {
            self.group.leave().await;
        }
        Ok(())
    }

    pub(crate) async fn recover(&self) -> Result<(), ManageError> {
        if !self.votes {
            return Err(ManageError::CannotVote);
        }
        self.group.recover_stalled().await?;
        // Wait until the new leader has applied its log, so that the content is complete.
        let confirmed = self.confirm_majority().await;
        confirmed.map_err(|_| ManageError::Unknown)
    }

    /// Succeeds if the other voters have a majority among themselves. Otherwise this node's removal
    /// could not be committed, and erasing its copy would stall the group.
    async fn confirm_not_needed(&self) -> Result<(), ManageError> {
        let (bonds, local) = (self.group.bonds(), self.group.local_id());
        let is_not_needed = || {
            let status = self.status();
            let others = || status.voters().filter(|voter| voter.peer != local);
            let connected = others().filter(|voter| bonds.contains_peer(&voter.peer));
            others().count() == 0 || 2 * connected.count() > others().count()
        };
        // A node that has just started may still be connecting.
        let connected = async {
            while !is_not_needed() {
                bonds.changed().await;
            }
        };
        let timeout = self.group.config().consensus().election_timeout;
        let is_connected = tokio::time::timeout(timeout, connected).await.is_ok();
        (is_connected || is_not_needed()).ok_or(ManageError::NeededVoter)
    }

    async fn confirm_majority(&self) -> Result<(), ManageError> {
        self.group.await_online().await?;
        self.gate.barrier().await.map_err(manage_error)
    }
}

fn manage_error(error: Error<()>) -> ManageError {
    match error {
        Error::Denied((), why) => ManageError::Denied(why),
        Error::NotAllowed(()) | Error::Fenced(()) => ManageError::NotAllowed,
        Error::OtherType(..) => ManageError::OtherType,
        Error::NetworkDown | Error::Halted(..) => ManageError::Ended,
        Error::Unknown(()) => ManageError::Unknown,
        _ => ManageError::Offline,
    }
}

/// Generates the lifecycle methods of all handles (`member`) or of writers (`writer`). The handle
/// needs a `shared` field.
macro_rules! lifecycle {
    (member) => {
        /// Subscribes to the group's future events, such as stalls, refusals and merges.
        pub fn events(&self) -> tokio::sync::broadcast::Receiver<mosaik_groups::Event> {
            self.shared.group.events()
        }

        /// Leaves the collection for good: this node gives up its vote and erases its stored copy.
        /// The other nodes keep the content. All handles on this node stop working; opening the
        /// collection again joins it as a new member.
        ///
        /// A voter can leave only while the others have a majority, and the last voter only if the
        /// collection is empty. These checks are reliable only if voters leave one at a time.
        pub async fn leave(&self) -> Result<(), mosaik_groups::ManageError> {
            self.shared.leave().await
        }
    };
    (writer) => {
        /// Removes the content on every node, then leaves the collection and erases this node's
        /// stored copy. Other members keep an empty collection until they leave, and may write to
        /// it again. Needs a majority. A keeper does not leave.
        ///
        /// Fails with [`InUse`]($crate::groups::ManageError::InUse) for a lock that is held, for
        /// a `Once` that has a value and other members, and while the content is being migrated.
        pub async fn delete(&self) -> Result<(), mosaik_groups::ManageError> {
            self.shared.delete().await
        }

        /// Resumes a [stalled]($crate::collections::When::stalled) collection with this node as the
        /// only voter, and waits until writes are accepted. Fails if there is a leader.
        ///
        /// **Writes that only the missing voters had are lost.** If those voters are still running
        /// elsewhere, the collection exists twice until the copies merge. Call this on one node
        /// only, and only when the missing voters are gone for good.
        pub async fn recover(&self) -> Result<(), mosaik_groups::ManageError> {
            self.shared.recover().await
        }

        /// Removes a member that is gone for good, see
        /// [`Group::remove_member`]($crate::groups::Group::remove_member).
        pub async fn remove_member(
            &self,
            peer: mosaik_peers::util::PeerId,
        ) -> Result<(), mosaik_groups::ManageError> {
            self.shared.group.remove_member(peer).await
        }
    };
}

pub(crate) use lifecycle;
