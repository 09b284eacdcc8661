//! Handles without a replica, for short-lived processes and large collections.

mod cell;
mod lock;
mod map;
mod queue;
mod set;

use {
    super::{CollectionConfig, Error, Key, StoreId, value::Encoded},
    mosaik_node::Network,
};

pub use {
    super::remote::{Listing, Watch},
    cell::CellClient,
    lock::{LockClient, LocksClient},
    map::MapClient,
    queue::QueueClient,
    set::SetClient,
};

fn encode_key<K: Key, Q: ToOwned<Owned = K> + ?Sized>(key: &Q) -> Result<Encoded, Error<()>> {
    Ok(Encoded::default().key(&key.to_owned())?)
}

/// Generates what clients share. A client has the field `remote`. The `open` form adds the
/// constructors to the collection's type, and the `content` form the methods that locks lack. The
/// `typed` form is `content` for a client whose only other field is `types`.
macro_rules! client {
    (open [$($generics:tt)*] $collection:ty => $client:ty) => {
        impl<$($generics)*> $collection {
            /// Opens the collection [without a replica](crate::client).
            pub fn client(network: &mosaik_node::Network, store_id: impl Into<$crate::StoreId>) -> $client {
                Self::client_with_config(network, store_id, $crate::CollectionConfig::default())
            }

            /// Opens the collection without a replica, with settings.
            pub fn client_with_config(
                network: &mosaik_node::Network,
                store_id: impl Into<$crate::StoreId>,
                config: impl Into<$crate::CollectionConfig>,
            ) -> $client {
use crate::replicated::Typed;
                <$client>::of(Remote::open(network, Self::blueprint(store_id.into(), config.into())))
            }
        }

        impl<$($generics)*> $crate::client::HasClient for $collection {
            type Client = $client;

            fn open_client(network: &mosaik_node::Network, store_id: $crate::StoreId, config: $crate::CollectionConfig) -> $client {
                Self::client_with_config(network, store_id, config)
            }
        }
    };
    (typed [$($generics:tt)*] $client:ty) => {
        client!(content [$($generics)*] $client);

        impl<$($generics)*> $client {
            const fn of(remote: Remote) -> Self {
                Self { remote, types: PhantomData }
            }
        }
    };
    (content [$($generics:tt)*] $client:ty) => {
        client!([$($generics)*] $client);

        impl<$($generics)*> $client {
            /// Returns the number of entries.
            pub async fn len(&self) -> Result<usize, Error<()>> {
                let read = $crate::wire::Read::Len;
                Ok(self.remote.read(read).await?.len as usize)
            }

            /// Returns `true` if there is no entry.
            pub async fn is_empty(&self) -> Result<bool, Error<()>> {
                Ok(self.len().await? == 0)
            }

            /// Returns a handle for one write, which takes effect at most once, even if another
            /// process repeats it with this id.
            ///
            /// A repeat returns the first result, and a different write with the id fails with
            /// [`Error::Invalid`]. A collection remembers the id of a write that had an effect for
            /// two minutes, and after that while it is among the latest 100,000. Needs servers.
            ///
            /// A call that reads first, such as `update`, sees its own earlier effect when it is
            /// repeated. It then gets that error, or finds its condition unmet.
            ///
            /// A migration forgets the ids.
            #[must_use = "writes of other handles do not carry the id"]
            pub fn with_write_id(&self, id: impl AsRef<[u8]>) -> Self {
                Self { remote: self.remote.with_write_id(id.as_ref()), ..self.clone() }
            }

            /// Returns a handle whose writes may erase what this program cannot read, or store what
            /// another cannot. See [`Map::lossy`]($crate::collections::Map::lossy).
            #[must_use = "other handles keep protecting what they cannot read"]
            pub fn lossy(&self) -> Self {
                Self { remote: self.remote.lossy(), ..self.clone() }
            }

            /// Returns a handle whose writes carry a fencing [`Token`]($crate::collections::Token).
            /// They fail with [`Error::Fenced`] once the collection has seen a later one.
            #[must_use = "writes of other handles do not carry the token"]
            pub fn fenced(&self, token: $crate::Token) -> Self {
                Self { remote: self.remote.fenced(token), ..self.clone() }
            }
        }
    };
    ([$($generics:tt)*] $client:ty) => {
        impl<$($generics)*> $client {
            /// Waits, without a timeout, until a server answers. Fails if a program or a setting
            /// must change first, as with [`Error::NotKept`], [`Error::OtherType`] or
            /// [`Error::MigrationFailed`].
            pub async fn online(&self) -> Result<(), Error<()>> {
                self.remote.online().await
            }

            /// Sets how long an operation may take before it fails with [`Error::Offline`], or with
            /// [`Error::Unknown`] if a write has been sent. By default, it looks for a server for
            /// 10 s. Calls that wait for a lock or a job keep waiting.
            ///
            /// Writes keep their order only among the result and its clones.
            #[must_use]
            pub fn with_timeout(mut self, timeout: core::time::Duration) -> Self {
                self.remote = self.remote.with_timeout(timeout);
                self
            }

            /// Returns the id of the group that replicates the collection.
            pub fn group_id(&self) -> &mosaik_peers::util::GroupId {
                self.remote.id()
            }
        }

        impl<$($generics)*> core::fmt::Debug for $client {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_struct(stringify!($client))
                    .field("group", self.group_id())
                    .finish_non_exhaustive()
            }
        }
    };
}

pub(super) use client;

/// A collection that can be opened without a replica. Only [`CollectionClient`] needs this.
#[doc(hidden)]
pub trait HasClient {
    type Client;

    fn open_client(network: &Network, store_id: StoreId, config: CollectionConfig) -> Self::Client;
}

/// Opens a collection that `collection!` declares without a replica.
pub trait CollectionClient {
    #[doc(hidden)]
    type Collection;

    #[doc(hidden)]
    fn declaration() -> (StoreId, CollectionConfig);

    /// Opens the collection with its declared name and settings.
    fn client(network: &Network) -> <Self::Collection as HasClient>::Client
    where
        Self::Collection: HasClient,
    {
        let (store_id, config) = Self::declaration();
        Self::Collection::open_client(network, store_id, config)
    }
}
