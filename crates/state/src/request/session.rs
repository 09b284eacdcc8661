//! [`Session`]: numbers a client's writes, so that an object's state recognises a repeated one.

use crate::{collections::planted::planted, topics::Turn};

/// A sequence of writes, of which one is in flight at a time.
#[derive(Debug)]
pub struct Session(Turn);

impl Session {
    /// `id` must be random.
    pub const fn new(id: u128) -> Self {
        Self(Turn {
            session: id,
            number: 0,
            after: 0,
        })
    }

    /// Returns the sequence number of an attempt, given the latest version of the object that the client has seen.
    ///
    /// If an earlier attempt may have run, the attempt `is_repeat`, and keeps that one's number and version. A state that has
    /// evicted the session compares the version with the latest that it has forgotten.
    pub fn attempt(&mut self, version: u64, is_repeat: bool) -> Turn {
        if !is_repeat || planted("renumbers-repeats") {
            self.0.number += 1;
        }
        if !is_repeat || planted("refreshes-repeats") {
            self.0.after = version;
        }
        self.0
    }
}
