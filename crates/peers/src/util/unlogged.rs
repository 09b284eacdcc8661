//! [`Unlogged`]: tells the user of a program without logging why the program will wait in vain.

use {
    core::fmt::Display,
    std::{
        io::{self, Write},
        sync::Once,
    },
    tracing::{Dispatch, subscriber::NoSubscriber},
};

/// One kind of message, of which a process writes at most one to standard error.
pub struct Unlogged(Once);

impl Unlogged {
    #[expect(clippy::new_without_default, reason = "only statics hold one")]
    pub const fn new() -> Self {
        Self(Once::new())
    }

    /// Writes `message` to standard error once, unless the program has a `tracing` subscriber.
    pub fn tell(&self, message: impl Display) {
        if tracing::dispatcher::get_default(Dispatch::is::<NoSubscriber>) {
            self.0.call_once(|| {
                // The program does not depend on anyone reading this.
                let _ = io::stderr().write_all(format!("mosaik: {message}\n").as_bytes());
            });
        }
    }
}
