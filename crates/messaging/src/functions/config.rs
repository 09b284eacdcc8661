//! The functions' configuration.

use core::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The functions' configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The call timeout, including the time to find a handler.
    pub call_timeout: Duration,
}

impl Config {
    /// A builder with the defaults.
    pub fn builder() -> ConfigBuilder {
        ConfigBuilder::default()
    }
}

/// Builds a [`Config`].
#[derive(Clone, Debug, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct ConfigBuilder {
    call_timeout: Option<Duration>,
}

mosaik_peers::util::builder_error!(ConfigBuilderError);

impl ConfigBuilder {
    /// The call timeout, including the time to find a handler. Default: 30 s.
    pub const fn with_call_timeout(mut self, value: Duration) -> Self {
        self.call_timeout = Some(value);
        self
    }

    /// Checks and returns the configuration. A timeout of zero is refused.
    pub fn build(self) -> Result<Config, ConfigBuilderError> {
        let call_timeout = self.call_timeout.unwrap_or(CALL_TIMEOUT);
        if call_timeout.is_zero() {
            return Err("call_timeout must be greater than zero".to_owned().into());
        }
        Ok(Config { call_timeout })
    }
}
