//! [`Once`]: a replicated value that is written once.

use {
    super::handle::{handle, single},
    crate::{
        CollectionConfig, Error, StoreId, Unreadable, Value, Version,
        config::warn_if_split_brain_possible,
        reading::unreadable::Place,
        replicated::{Blueprint, Opening, Replicated, Role, Typed},
        state::{Item, OnceKind, Raw, Schema, Single, SingleOperation},
        type_names,
        value::Encoded,
    },
    core::{future::Future, marker::PhantomData},
    mosaik_node::Network,
};

/// A replicated value that can be written only once.
///
/// The first write wins. [`Version::applied`] tells each writer whether it won.
///
/// ```no_run
/// use mosaik::collections::{CollectionConfig, Once};
/// use mosaik::groups::ConsensusConfig;
///
/// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// // Require two of the three writers, so that a partition cannot create two values.
/// let consensus = ConsensusConfig::builder().with_min_voters(2).build()?;
/// let config = CollectionConfig::default().with_consensus(consensus);
/// let genesis = Once::<String>::writer_with_config(network, "ledger.genesis", config);
/// genesis.when().online().await;
/// genesis.write("mine".to_owned()).await?;
/// println!("it is {}", genesis.await_value().await);
/// # Ok(())
/// # }
/// ```
///
/// **With the default settings, two partitioned writers can each write a value.** Only one value
/// survives when the partition heals, see [`CollectionConfig::with_consensus`].
///
/// See [the module](crate) for what all collections have in common.
pub struct Once<T: Value, const IS_WRITER: bool = true> {
    shared: Replicated<Single<OnceKind>>,
    types: PhantomData<fn() -> T>,
}

/// A read-only [`Once`] handle.
pub type OnceReader<T> = Once<T, false>;
/// A writable [`Once`] handle.
pub type OnceWriter<T> = Once<T, true>;

handle!(Once [T: Value] [T] T, "Opens the value to read it", OnceReader<T>, check_config);
single!(Once, OnceKind);

/// Warns if the settings allow two different values to be written.
fn check_config(network: &Network, role: Role, config: &CollectionConfig) {
    if role == Role::Writer {
        let what = "a value that is written once can be written twice";
        warn_if_split_brain_possible(
            &config.consensus,
            config.is_founded_once(network.groups()),
            what,
        );
    }
}

impl<T: Value, const IS_WRITER: bool> Once<T, IS_WRITER> {
    /// Resolves with the value as soon as there is one.
    ///
    /// # Panics
    /// If the value is [`Unreadable`], for which [`Once::try_await_value`] returns an error.
    ///
    /// # Cancel safety
    /// This method and `try_await_value` are cancel safe.
    pub async fn await_value(&self) -> T {
        loop {
            let updated = self.when().updated();
            if let Some(Some(value)) = self.shared.readable(self.try_read(), "try_await_value") {
                return value;
            }
            updated.await;
        }
    }

    /// Resolves as soon as there is a value, with an error if this program cannot decode it.
    pub async fn try_await_value(&self) -> Result<T, Unreadable> {
        loop {
            let updated = self.when().updated();
            if let Some(value) = self.try_read()? {
                return Ok(value);
            }
            updated.await;
        }
    }
}

impl<T: Value> Once<T, true> {
    /// Sets the value if there is none. [`Version::applied`] tells whether this write won.
    pub fn write(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        let encoded = Encoded::default().value(&value);
        let operation = encoded
            .as_ref()
            .map(|encoded| SingleOperation::Write(Raw(encoded.nth(0))));
        self.shared.submit(value, operation)
    }

    /// The same as [`Once::write`].
    pub fn set(
        &self,
        value: T,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<T> {
        self.write(value)
    }
}
