//! Stream definitions: one place that sets a stream's id and the type of its items.

use {
    super::{consumer, handle::Streams, producer},
    core::{
        hash::{Hash, Hasher},
        marker::PhantomData,
    },
    mosaik_peers::{discovery::waiting::DECLARED_AS, primitives::Datum, util::StreamId},
    mosaik_primitives::stable_type_name,
};

/// Declares a type that holds the id of a stream of `T`.
#[macro_export]
macro_rules! definition {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub struct $name<T: Datum> {
            /// The stream's id. With `None`, the id is derived from the datum's type.
            pub stream_id: Option<StreamId>,
            datum: core::marker::PhantomData<fn() -> T>,
        }

        impl<T: Datum> core::fmt::Debug for $name<T> {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_struct(stringify!($name)).field("stream_id", &self.stream_id).finish()
            }
        }

        impl<T: Datum> Clone for $name<T> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<T: Datum> Copy for $name<T> {}
    };
}

pub use definition;

definition!(
    /// A stream of `T`, to be produced or consumed.
    StreamDef
);

impl<T: Datum> StreamDef<T> {
    /// The stream whose id is derived from the datum's type.
    pub const fn new() -> Self {
        Self {
            stream_id: None,
            datum: PhantomData,
        }
    }

    /// The stream with this id.
    pub const fn with_stream_id(stream_id: StreamId) -> Self {
        Self {
            stream_id: Some(stream_id),
            datum: PhantomData,
        }
    }

    /// The stream that `stream!` declares without an id, as the type `Declared` with this `name`.
    /// Its id is the hash of a text such as `f64 as Celsius`.
    #[doc(hidden)]
    pub fn declared_as<Declared>(name: &str) -> Self {
        let declared = stable_type_name::<Declared>();
        let arguments = declared.split_once(&format!("::{name}<"));
        let arguments = arguments.map_or_default(|(_, rest)| format!("<{rest}"));
        let of_type = T::derived_stream_id();
        // A type that chooses its own id does not depend on its path.
        let item = if of_type == StreamId::hash(stable_type_name::<T>().as_bytes()) {
            stable_type_name::<T>().into_owned()
        } else {
            of_type.to_string()
        };
        let text = format!("{item}{DECLARED_AS}{name}{arguments}");
        Self::with_stream_id(StreamId::hash(text.as_bytes()).named(&text))
    }
}

impl<T: Datum> Default for StreamDef<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Datum> PartialEq for StreamDef<T> {
    fn eq(&self, other: &Self) -> bool {
        self.stream_id == other.stream_id
    }
}

impl<T: Datum> Eq for StreamDef<T> {}

impl<T: Datum> Hash for StreamDef<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.stream_id.hash(state);
    }
}

impl Streams {
    /// Returns a producer of `D` with default settings, on the stream whose id is derived from `D`.
    /// If there already is one, that one is returned.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(two_nodes)]
    /// use mosaik::futures::SinkExt;
    ///
    /// let mut producer = network.streams().produce::<u32>();
    /// let mut consumer = other.streams().consume::<u32>();
    /// // Waits until a consumer has subscribed.
    /// producer.send(7).await?;
    /// assert_eq!(consumer.recv().await, Some(7));
    /// # Ok(()) }
    /// ```
    pub fn produce<D: Datum>(&self) -> producer::Producer<D> {
        match self.producer::<D>().build() {
            Ok(producer) | Err(producer::BuilderError::AlreadyExists(producer)) => producer,
        }
    }

    /// Returns a builder for a producer of `D`.
    pub fn producer<D: Datum>(&self) -> producer::Builder<'_, D> {
        self.producer_of(StreamDef::new())
    }

    /// Returns a builder for a producer of the stream `def`.
    pub fn producer_of<D: Datum>(&self, def: StreamDef<D>) -> producer::Builder<'_, D> {
        producer::Builder::new(self, def.stream_id)
    }

    /// Returns a new consumer of `D` with default settings, on the stream whose id is derived from
    /// `D`.
    pub fn consume<D: Datum>(&self) -> consumer::Consumer<D> {
        self.consumer::<D>().build()
    }

    /// Returns a builder for a consumer of `D`.
    pub fn consumer<D: Datum>(&self) -> consumer::Builder<'_, D> {
        self.consumer_of(StreamDef::new())
    }

    /// Returns a builder for a consumer of the stream `def`.
    pub fn consumer_of<D: Datum>(&self, def: StreamDef<D>) -> consumer::Builder<'_, D> {
        consumer::Builder::new(self, def.stream_id)
    }
}
