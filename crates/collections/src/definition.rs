//! Collection definitions: one place that sets a collection's id, its types and its settings.

use {
    super::{CollectionConfig, StoreId},
    core::{future::Future, marker::PhantomData},
    mosaik_node::Network,
    mosaik_peers::util::impl_debug,
};

/// Opens readers of one collection. Implemented by the types that `collection!` declares.
pub trait CollectionReader {
    /// The reader's type.
    type Reader;

    /// Opens the collection as a reader.
    fn reader(network: &Network) -> Self::Reader;

    /// Opens the collection as a reader, and returns it once it is online.
    ///
    /// # Cancel safety
    /// Cancelling the call drops the handle that it has opened.
    fn online_reader(
        network: &Network,
    ) -> impl Future<Output = Self::Reader> + Send + Sync + 'static;
}

/// Opens writers of one collection. Implemented by the types that `collection!` declares.
pub trait CollectionWriter {
    /// The writer's type.
    type Writer;

    /// Opens the collection as a writer.
    fn writer(network: &Network) -> Self::Writer;

    /// Opens the collection as a writer, and returns it once it is online.
    ///
    /// # Cancel safety
    /// Cancelling the call drops the handle that it has opened.
    fn online_writer(
        network: &Network,
    ) -> impl Future<Output = Self::Writer> + Send + Sync + 'static;
}

/// The reader type of a collection definition.
pub type ReaderOf<C> = <C as CollectionReader>::Reader;
/// The writer type of a collection definition.
pub type WriterOf<C> = <C as CollectionWriter>::Writer;

/// A type of collection that can be opened by its id.
pub trait CollectionFromDef {
    /// The type of a read-only handle to the collection.
    type Reader;
    /// The type of a handle that can write to the collection.
    type Writer;

    /// Opens the collection as a reader.
    fn reader(network: &Network, store_id: StoreId) -> Self::Reader {
        Self::reader_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens the collection as a writer.
    fn writer(network: &Network, store_id: StoreId) -> Self::Writer {
        Self::writer_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens the collection as a reader, with settings.
    fn reader_with_config(
        network: &Network,
        store_id: StoreId,
        config: CollectionConfig,
    ) -> Self::Reader;

    /// Opens the collection as a writer, with settings.
    fn writer_with_config(
        network: &Network,
        store_id: StoreId,
        config: CollectionConfig,
    ) -> Self::Writer;
}

macro_rules! definition {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub struct $name<C: CollectionFromDef> {
            /// The collection's id.
            pub store_id: StoreId,
            config: fn() -> CollectionConfig,
            collection: PhantomData<fn() -> C>,
        }

        impl<C: CollectionFromDef> $name<C> {
            /// Defines a collection with this id and default settings.
            pub const fn new(store_id: StoreId) -> Self {
                Self {
                    store_id,
                    config: CollectionConfig::default,
                    collection: PhantomData,
                }
            }

            /// Sets the function that supplies the settings each time the collection is opened.
            #[must_use]
            pub const fn with_config(mut self, config: fn() -> CollectionConfig) -> Self {
                self.config = config;
                self
            }
        }

        impl<C: CollectionFromDef> Clone for $name<C> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<C: CollectionFromDef> Copy for $name<C> {}

        impl_debug! { [C: CollectionFromDef] $name<C> { store_id, .. } }
    };
}

definition!(
    /// A collection definition that opens readers and writers.
    CollectionDef
);
definition!(
    /// A collection definition that opens readers.
    ReaderDef
);
definition!(
    /// A collection definition that opens writers.
    WriterDef
);

impl<C: CollectionFromDef> CollectionDef<C> {
    /// Creates a definition of the same collection as `reader_def`.
    pub const fn from_reader(reader_def: &ReaderDef<C>) -> Self {
        Self::new(reader_def.store_id).with_config(reader_def.config)
    }

    /// Creates a definition of the same collection as `writer_def`.
    pub const fn from_writer(writer_def: &WriterDef<C>) -> Self {
        Self::new(writer_def.store_id).with_config(writer_def.config)
    }

    /// Returns the reader definition for this collection.
    pub const fn as_reader(&self) -> ReaderDef<C> {
        ReaderDef::new(self.store_id).with_config(self.config)
    }

    /// Returns the writer definition for this collection.
    pub const fn as_writer(&self) -> WriterDef<C> {
        WriterDef::new(self.store_id).with_config(self.config)
    }

    /// Opens the collection as a reader.
    pub fn reader(&self, network: &Network) -> C::Reader {
        self.as_reader().open(network)
    }

    /// Opens the collection as a writer.
    pub fn writer(&self, network: &Network) -> C::Writer {
        self.as_writer().open(network)
    }
}

impl<C: CollectionFromDef> ReaderDef<C> {
    /// Opens the collection as a reader.
    pub fn open(&self, network: &Network) -> C::Reader {
        C::reader_with_config(network, self.store_id, (self.config)())
    }
}

impl<C: CollectionFromDef> WriterDef<C> {
    /// Opens the collection as a writer.
    pub fn open(&self, network: &Network) -> C::Writer {
        C::writer_with_config(network, self.store_id, (self.config)())
    }
}
