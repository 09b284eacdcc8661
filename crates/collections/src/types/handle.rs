//! Macros that generate the methods shared by collection handles.

/// Generates the common methods from a handle's name, generic parameters, generic arguments and
/// entry type, the documentation and the return type of `reader`, and a function that checks the
/// settings, if any. The handle needs a `shared` field and the function `try_entry`.
macro_rules! handle {
    (
        $name:ident [$($generics:tt)*] [$($args:ident),*] $entry:ty,
        $opens:literal, $reader:ty $(, $check_config:ident)?
    ) => {
        impl<$($generics)*, const IS_WRITER: bool> $name<$($args),*, IS_WRITER> {
            pub(crate) const fn of(shared: Replicated<<Self as Typed>::State>) -> Self {
                Self {
                    shared,
                    types: PhantomData,
                }
            }

            fn open(network: &Network, store: StoreId, config: CollectionConfig, role: Role) -> Self {
                $($check_config(network, role, &config);)?
                Self::of(Self::blueprint(store, config).open(network, role))
            }

            #[doc = concat!($opens, ".")]
            pub fn reader(network: &Network, store_id: impl Into<StoreId>) -> $reader {
                Self::reader_with_config(network, store_id, CollectionConfig::default())
            }

            #[doc = concat!($opens, ", with settings.")]
            pub fn reader_with_config(
                network: &Network,
                store_id: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> $reader {
                $name::open(network, store_id.into(), config.into(), Role::Reader)
            }

            /// Returns futures that wait for a condition, such as this replica having caught up.
            pub const fn when(&self) -> &$crate::When {
                &self.shared.when
            }

            /// Returns the version of this replica.
            pub fn version(&self) -> $crate::Version {
                self.shared.version()
            }

            /// Returns the id of the group that replicates the collection.
            pub fn group_id(&self) -> &mosaik_peers::util::GroupId {
                self.shared.id()
            }

            /// Returns this node's view of the group: leader, voters and fault tolerance.
            pub fn status(&self) -> mosaik_groups::GroupStatus {
                self.shared.status()
            }

            $crate::replicated::lifecycle::lifecycle!(member);

            /// Returns how this program's types for the collection differ from another node's, if
            /// they do. In that case, writes fail, and a reader that opened the wrong kind of
            /// collection never comes online. Single entries can be
            /// [`Unreadable`]($crate::collections::Unreadable) without a mismatch.
            pub fn mismatch(&self) -> Option<$crate::Mismatch> {
                self.shared.mismatch()
            }

            /// Returns a handle that ignores other versions of the program:
            ///
            /// - Reads that cannot fail, and `changes`, log an
            ///   [`Unreadable`]($crate::collections::Unreadable) entry and leave it out.
            /// - Writes replace such an entry, and discard the fields that this program does not know.
            /// - Writes store a value even if a connected writer cannot read it.
            ///
            /// Use it to repair entries, or to get rid of a field that no version needs any more.
            #[must_use = "other handles keep protecting what they cannot read"]
            pub fn lossy(&self) -> Self {
                Self::of(self.shared.lossy())
            }

            /// Returns the writes that were discarded as conflicts when diverged copies of the
            /// collection merged, oldest first. Each replica keeps the latest 65,536, up to 24 MiB.
            pub fn displaced(&self) -> std::vec::Vec<$crate::Displaced<$entry>> {
                self.shared.displaced(Self::try_entry)
            }

            /// Returns the total number of writes that merges discarded, including old writes that
            /// `displaced` no longer returns.
            pub fn displaced_count(&self) -> u64 {
                self.shared.store.read().reports.total
            }

            /// Returns a stream of the current content followed by every change.
            pub fn changes(&self) -> $crate::Changes<$entry> {
                $crate::Changes::of_all(self.shared.clone(), None, Self::try_entry)
            }

            /// Returns a stream of the changes after a version. If this node does not have all of
            /// them, the stream starts with the full content.
            pub fn changes_since(
                &self,
                version: $crate::Version,
            ) -> $crate::Changes<$entry> {
                $crate::Changes::of_all(self.shared.clone(), Some(version), Self::try_entry)
            }

            /// Resolves when this replica reflects every write that had returned on any node before
            /// the call. Subsequent reads see those writes.
            pub fn refreshed(
                &self,
            ) -> impl Future<
                Output = Result<$crate::Version, $crate::Error<()>>,
            > + Send
            + Sync
            + 'static
            + use<$($args),*, IS_WRITER> {
                self.shared.refreshed()
            }
        }

        impl<$($generics)*> $name<$($args),*, true> {
            /// Opens the collection as a writer.
            pub fn writer(network: &Network, store_id: impl Into<StoreId>) -> Self {
                Self::writer_with_config(network, store_id, CollectionConfig::default())
            }

            /// Opens the collection as a writer, with settings.
            pub fn writer_with_config(
                network: &Network,
                store_id: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> Self {
                Self::open(network, store_id.into(), config.into(), Role::Writer)
            }

            /// The same as `writer`.
            pub fn new(network: &Network, store_id: impl Into<StoreId>) -> Self {
                Self::writer(network, store_id)
            }

            /// The same as `writer_with_config`.
            pub fn new_with_config(
                network: &Network,
                store_id: impl Into<StoreId>,
                config: impl Into<CollectionConfig>,
            ) -> Self {
                Self::writer_with_config(network, store_id, config)
            }

            $crate::replicated::lifecycle::lifecycle!(writer);

            /// Returns a handle whose writes carry a fencing token. They fail with
            /// [`Error::Fenced`]($crate::collections::Error::Fenced) once the collection has seen a
            /// later token of the same lock.
            #[must_use = "writes of other handles do not carry the token"]
            pub fn fenced(&self, token: $crate::Token) -> Self {
                Self::of(self.shared.fenced(token))
            }

            /// Returns whether this replica has seen a later token than that of this `fenced`
            /// handle.
            pub fn is_fenced_out(&self) -> bool {
                self.shared.is_fenced_out()
            }
        }

        /// Clones share the same local replica.
        impl<$($generics)*, const IS_WRITER: bool> Clone for $name<$($args),*, IS_WRITER> {
            fn clone(&self) -> Self {
                Self::of(self.shared.clone())
            }
        }

        mosaik_peers::util::impl_debug! {
            [$($generics)*, const IS_WRITER: bool] $name<$($args),*, IS_WRITER> {
                group: .group_id(), version: .version(), ..
            }
        }

        impl<$($generics)*, const IS_WRITER: bool> $crate::CollectionFromDef
            for $name<$($args),*, IS_WRITER>
        {
            type Reader = $name<$($args),*, false>;
            type Writer = $name<$($args),*, true>;

            fn reader_with_config(
                network: &Network,
                store_id: StoreId,
                config: CollectionConfig,
            ) -> Self::Reader {
                $name::open(network, store_id, config, Role::Reader)
            }

            fn writer_with_config(
                network: &Network,
                store_id: StoreId,
                config: CollectionConfig,
            ) -> Self::Writer {
                $name::open(network, store_id, config, Role::Writer)
            }
        }
    };
}

/// Generates the methods shared by `Cell` and `Once`.
macro_rules! single {
    ($name:ident, $kind:ident) => {
        impl<T: Value, const IS_WRITER: bool> Typed for $name<T, IS_WRITER> {
            type State = Single<$kind>;

            fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State> {
                let of = (type_names::rough::<T>(), Schema::of::<T>());
                Blueprint::new(Opening::new(store, config), of, Single::default())
            }
        }

        impl<T: Value, const IS_WRITER: bool> $name<T, IS_WRITER> {
            fn try_entry(
                shared: &Replicated<Single<$kind>>,
                _: u64,
                item: &Item,
            ) -> Result<T, Unreadable> {
                shared.try_value(Place::Only, item)
            }

            /// Returns the value, if there is one.
            ///
            /// # Panics
            /// If the value is [`Unreadable`], for which `try_read` returns an error.
            pub fn read(&self) -> Option<T> {
                self.shared.readable(self.try_read(), "try_read")?
            }

            /// Returns the value, or an error if this program cannot decode it.
            pub fn try_read(&self) -> Result<Option<T>, Unreadable> {
                let item = self.shared.store.read().state.item.clone();
                item.map(|item| Self::try_entry(&self.shared, 0, &item))
                    .transpose()
            }

            /// The same as `read`.
            pub fn get(&self) -> Option<T> {
                self.read()
            }

            /// Returns the value with a linearizable read. See
            /// [`Map::get_strong`](crate::Map::get_strong).
            pub async fn read_strong(&self) -> Result<Option<T>, Error<()>> {
                self.refreshed().await?;
                self.try_read().map_err(|why| Error::Unreadable((), why))
            }

            /// Returns `true` if there is no value.
            pub fn is_empty(&self) -> bool {
                self.shared.len() == 0
            }

            /// Returns `true` if there is no value.
            pub fn is_none(&self) -> bool {
                self.is_empty()
            }

            /// Returns `true` if there is a value.
            pub fn is_some(&self) -> bool {
                !self.is_empty()
            }
        }
    };
}

pub(crate) use {handle, single};
