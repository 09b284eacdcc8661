//! The streams configuration, which sets the consumers' retry backoff.

use {
    core::time::Duration,
    mosaik_peers::util::{backoff, impl_debug},
    std::sync::Arc,
};

pub use mosaik_peers::primitives::BackoffFactory;

/// The streams' configuration.
#[derive(Clone)]
pub struct Config {
    /// Creates the backoff with which a consumer retries one producer.
    pub backoff: BackoffFactory,
}

impl Config {
    /// A builder with the defaults.
    pub fn builder() -> ConfigBuilder {
        ConfigBuilder::default()
    }
}

impl_debug! { Config { .. } }

/// Builds a [`Config`].
#[derive(Clone, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct ConfigBuilder {
    backoff: Option<BackoffFactory>,
}

impl_debug! { ConfigBuilder { .. } }

mosaik_peers::util::builder_error!(ConfigBuilderError);

impl ConfigBuilder {
    /// Sets the delays between a consumer's attempts to reach a producer. Default: an
    /// exponential backoff that runs out after 5 minutes.
    ///
    /// A consumer never gives up on a producer. Once the backoff has run out, the consumer
    /// keeps retrying with the longest delay so far, but at least 1 s. The backoff starts over
    /// when the producer's discovery entry changes.
    pub fn with_backoff<B>(mut self, backoff: B) -> Self
    where
        B: backoff::Backoff + Clone + Send + Sync + 'static,
    {
        self.backoff = Some(factory(backoff));
        self
    }

    /// Checks and returns the configuration. A backoff that yields no first wait, or a first wait
    /// of more than a day, is refused.
    pub fn build(self) -> Result<Config, ConfigBuilderError> {
        let backoff = self.backoff.unwrap_or_else(|| factory(default_backoff()));
        match backoff().next_backoff() {
            None => Err("the backoff allows no attempts".to_owned().into()),
            Some(wait) if wait > Duration::from_hours(24) => {
                Err(format!("the backoff's first wait is {wait:?}").into())
            }
            Some(_) => Ok(Config { backoff }),
        }
    }
}

/// Grows from 100 ms to 15 s by a factor of 1.5, with 50% jitter, for 5 minutes.
fn default_backoff() -> backoff::ExponentialBackoff {
    backoff::ExponentialBackoffBuilder::new()
        .with_initial_interval(Duration::from_millis(100))
        .with_max_interval(Duration::from_secs(15))
        .with_max_elapsed_time(Some(Duration::from_mins(5)))
        .build()
}

pub(super) fn factory<B>(backoff: B) -> BackoffFactory
where
    B: backoff::Backoff + Clone + Send + Sync + 'static,
{
    Arc::new(move || Box::new(backoff.clone()))
}

#[cfg(test)]
mod tests {
    use {
        super::{backoff::Backoff, *},
        backoff::{ExponentialBackoff, ExponentialBackoffBuilder},
    };

    #[test]
    fn backoff_grows_to_the_maximum_and_resets() {
        let mut backoff = ExponentialBackoffBuilder::new()
            .with_initial_interval(Duration::from_millis(10))
            .with_multiplier(2.0)
            .with_max_interval(Duration::from_millis(35))
            .with_randomization_factor(0.0)
            .build();
        let waits: Vec<_> = (0..4)
            .map(|_| backoff.next_backoff().unwrap().as_millis())
            .collect();
        assert_eq!(waits, [10, 20, 35, 35]);
        backoff.reset();
        assert_eq!(backoff.next_backoff().unwrap().as_millis(), 10);
    }

    #[test]
    fn backoff_builder_mutates_in_place_and_is_reusable() {
        let mut builder = ExponentialBackoffBuilder::new();
        builder.with_initial_interval(Duration::from_millis(10));
        if builder.build().max_elapsed_time.is_some() {
            builder
                .with_max_elapsed_time(None)
                .with_randomization_factor(0.0);
        }
        let mut backoff = builder.build();
        assert_eq!(backoff.current_interval, Duration::from_millis(10));
        assert_eq!(backoff.next_backoff(), Some(Duration::from_millis(10)));
        assert_eq!(backoff.max_elapsed_time, None);
        let other = builder.with_multiplier(3.0).build();
        assert!(other.multiplier > backoff.multiplier && other.start_time.is_none());
    }

    #[test]
    fn a_backoff_without_attempts_is_a_configuration_error() {
        let never = ExponentialBackoff {
            max_elapsed_time: Some(Duration::ZERO),
            ..ExponentialBackoff::default()
        };
        assert!(Config::builder().with_backoff(never).build().is_err());
        assert!(Config::builder().build().is_ok());
    }
}
