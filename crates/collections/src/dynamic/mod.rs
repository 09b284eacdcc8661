//! Collections whose types are known only at run time, for tools and for bindings to other
//! languages.

mod clients;
mod codec;
mod edits;
mod map;
mod migration;
mod queue;
mod replacing;
mod search;

pub use {
    super::replicated::collection_type::{CollectionType, Kind},
    clients::{DynamicCellClient, DynamicMapClient, DynamicQueueClient, DynamicSetClient},
    edits::MapChange,
    map::DynamicMap,
    mosaik_peers::util::progress::JobState,
    queue::{DynamicClaim, DynamicQueue, Job},
    search::{Found, Search},
};

/// Generates the methods that both handles have. The handle needs the fields `shared` and `codec`.
macro_rules! dynamic_handle {
    ($name:ident) => {
        impl $name {
            /// Returns futures that wait for a condition, such as this replica having caught up.
            pub const fn when(&self) -> &$crate::When {
                &self.shared.when
            }

            /// Returns the id of the group that replicates the collection.
            pub fn group_id(&self) -> &mosaik_peers::util::GroupId {
                self.shared.id()
            }

            /// Returns this node's view of the group: leader, voters and fault tolerance.
            pub fn status(&self) -> mosaik_groups::GroupStatus {
                self.shared.status()
            }

            /// Returns the number of entries.
            pub fn len(&self) -> usize {
                self.shared.len()
            }

            /// Returns `true` if there is no entry.
            pub fn is_empty(&self) -> bool {
                self.len() == 0
            }

            /// Resolves when this replica reflects every write that had returned on any node before
            /// the call.
            pub async fn refreshed(&self) -> Result<Version, Error<()>> {
                self.shared.refreshed().await
            }

            /// Returns a handle that ignores other versions of the program, see
            /// [`Map::lossy`]($crate::collections::Map::lossy).
            #[must_use = "other handles keep protecting what they cannot read"]
            pub fn lossy(&self) -> Self {
                Self {
                    shared: self.shared.lossy(),
                    ..self.clone()
                }
            }

            /// Checks that `key` fits the key type. Fails with [`Error::Invalid`] otherwise.
            pub fn check_key(&self, key: &Value) -> Result<(), Error<()>> {
                self.codec.encode_key(&self.shared, key).map(drop)
            }

            /// Checks that `value` fits the value type. Fails with [`Error::Invalid`] otherwise.
            /// Call this when the collection is online, because its types are replicated with it.
            pub fn check_value(&self, value: &Value) -> Result<(), Error<()>> {
                self.codec.encode_values(&self.shared, &[value]).map(drop)
            }

            $crate::replicated::lifecycle::lifecycle!(member);
            $crate::replicated::lifecycle::lifecycle!(writer);
        }

        mosaik_peers::util::impl_debug! { $name { group: .group_id(), .. } }
    };
}

use dynamic_handle;
