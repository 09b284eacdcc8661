//! Backoff policies for a consumer's attempts to reconnect to a producer.

use {core::time::Duration, std::time::Instant};

/// A policy for the delays between retries.
pub trait Backoff {
    /// Resets the policy to its initial state. Called after a successful attempt.
    fn reset(&mut self) {}

    /// Returns the delay before the next attempt, or `None` to stop retrying.
    fn next_backoff(&mut self) -> Option<Duration>;
}

impl<B: Backoff + ?Sized> Backoff for Box<B> {
    fn reset(&mut self) {
        (**self).reset();
    }

    fn next_backoff(&mut self) -> Option<Duration> {
        (**self).next_backoff()
    }
}

/// Exponential backoff with jitter, a maximum delay and an optional total time limit.
#[derive(Clone, Debug)]
pub struct ExponentialBackoff {
    /// The next delay, before jitter.
    pub current_interval: Duration,
    /// The delay before the first retry.
    pub initial_interval: Duration,
    /// The amount of jitter, from 0 to 1. With 0.5, each delay varies by up to 50% either way.
    pub randomization_factor: f64,
    /// The factor by which the delay grows after each attempt.
    pub multiplier: f64,
    /// The maximum delay, before jitter.
    pub max_interval: Duration,
    /// When the first delay began. `None` initially and after a `reset`.
    pub start_time: Option<Instant>,
    /// The time after `start_time` at which retries stop, or `None` for no limit.
    pub max_elapsed_time: Option<Duration>,
}

impl Default for ExponentialBackoff {
    /// Starts at 500 ms and grows by a factor of 1.5 up to 60 s, with a jitter of 0.5. Stops
    /// retrying after 15 minutes.
    fn default() -> Self {
        let initial_interval = Duration::from_millis(500);
        Self {
            current_interval: initial_interval,
            initial_interval,
            randomization_factor: 0.5,
            multiplier: 1.5,
            max_interval: Duration::from_mins(1),
            start_time: None,
            max_elapsed_time: Some(Duration::from_mins(15)),
        }
    }
}

impl Backoff for ExponentialBackoff {
    fn reset(&mut self) {
        self.current_interval = self.initial_interval;
        self.start_time = None;
    }

    fn next_backoff(&mut self) -> Option<Duration> {
        if self.start_time.is_none() {
            self.start_time = Some(Instant::now());
            self.current_interval = self.initial_interval;
        }
        let elapsed = self
            .start_time
            .map_or(Duration::ZERO, |start| start.elapsed());
        if self.max_elapsed_time.is_some_and(|max| elapsed >= max) {
            return None;
        }
        let interval = self.current_interval.min(self.max_interval);
        let longer = interval.as_secs_f64() * self.multiplier.max(1.0);
        self.current_interval = Duration::try_from_secs_f64(longer)
            .unwrap_or(self.max_interval)
            .min(self.max_interval);
        // Uniform in -1.0..=1.0.
        let random = f64::from(mosaik_primitives::Digest::random().as_bytes()[0]) / 127.5 - 1.0;
        let jitter = self.randomization_factor.clamp(0.0, 1.0);
        Some(interval.mul_f64(jitter.mul_add(random, 1.0)))
    }
}

/// Builds an [`ExponentialBackoff`].
///
/// Its methods change the builder in place, so they can be called in one expression or in
/// several statements.
#[derive(Clone, Debug, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct ExponentialBackoffBuilder(ExponentialBackoff);

impl ExponentialBackoffBuilder {
    /// Creates a builder with the default settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the delay before the first retry.
    pub const fn with_initial_interval(&mut self, value: Duration) -> &mut Self {
        self.0.initial_interval = value;
        self
    }

    /// Sets the amount of jitter, from 0 to 1.
    pub const fn with_randomization_factor(&mut self, value: f64) -> &mut Self {
        self.0.randomization_factor = value;
        self
    }

    /// Sets the factor by which the delay grows after each attempt.
    pub const fn with_multiplier(&mut self, value: f64) -> &mut Self {
        self.0.multiplier = value;
        self
    }

    /// Sets the maximum delay, before jitter.
    pub const fn with_max_interval(&mut self, value: Duration) -> &mut Self {
        self.0.max_interval = value;
        self
    }

    /// Sets the total time after which retries stop. `None` means no limit.
    pub const fn with_max_elapsed_time(&mut self, value: Option<Duration>) -> &mut Self {
        self.0.max_elapsed_time = value;
        self
    }

    /// Builds the backoff policy.
    pub fn build(&self) -> ExponentialBackoff {
        ExponentialBackoff {
            current_interval: self.0.initial_interval,
            ..self.0.clone()
        }
    }
}
