//! Records a run as a hash and, optionally, as text.
//!
//! The hash covers every event and the full content of every message, so equal hashes indicate
//! identical runs.

use crate::queue::Nanos;

/// The record of a run.
#[derive(Clone, Debug)]
pub struct Trace {
    hash: u64,
    events: u64,
    lines: Option<Vec<String>>,
    echo: bool,
}

impl Trace {
    /// Creates a trace that records only a hash.
    pub fn hashed() -> Self {
        Self {
            hash: 0xcbf2_9ce4_8422_2325,
            events: 0,
            lines: None,
            echo: false,
        }
    }

    /// Creates a trace that records both a hash and the text of each event.
    pub fn told() -> Self {
        Self {
            lines: Some(Vec::new()),
            ..Self::hashed()
        }
    }

    /// Creates a trace that prints each event as it happens.
    pub fn printed() -> Self {
        Self {
            echo: true,
            ..Self::hashed()
        }
    }

    /// Mixes one number into the hash.
    pub fn mix(&mut self, word: u64) {
        self.hash = (self.hash ^ word)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29);
    }

    /// Mixes bytes into the hash.
    pub fn mix_bytes(&mut self, bytes: &[u8]) {
        self.mix(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.mix(u64::from_le_bytes(*word));
        }
        for byte in rest {
            self.mix(u64::from(*byte));
        }
    }

    /// Records an event by mixing `at` and `key` into the hash, so different events must have
    /// different keys. `text` is called only if the trace prints or stores its text.
    pub fn event(&mut self, at: Nanos, key: u64, text: impl FnOnce() -> String) {
        self.mix(at);
        self.mix(key);
        self.events += 1;
        if !self.is_read() {
            return;
        }
        let line = format!("{:>10.3} ms  {}", at as f64 / 1e6, text());
        if self.echo {
            println!("{line}");
        }
        if let Some(lines) = &mut self.lines {
            lines.push(line);
        }
    }

    /// Returns whether the text is printed or kept.
    pub fn is_read(&self) -> bool {
        self.echo || self.lines.is_some()
    }

    /// The hash of everything recorded so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Number of events recorded.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns the recorded lines, or an empty slice if this trace keeps no text.
    pub fn lines(&self) -> &[String] {
        self.lines.as_deref().unwrap_or_default()
    }
}
