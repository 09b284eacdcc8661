//! [`Remark`]: a worker's label or error, which follows a queue's operation in its command (ADR 53).
//!
//! A remark upgrades no queue and has no effect on jobs, and digests leave it out.

use serde::{Deserialize, Serialize};

/// A merge's trailer starts with a boolean, which this is not.
const MARK: u8 = 0xfe;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Remark<'a> {
    /// The worker of the claim that the command creates.
    Worker(&'a str),
    /// Why the attempt of this claim has failed.
    Error(u64, &'a str),
}

impl<'a> Remark<'a> {
    /// Reads the bytes that follow an operation.
    pub fn decode(trailer: &'a [u8]) -> Option<Self> {
        postcard::from_bytes(trailer.strip_prefix(&[MARK])?).ok()
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![MARK]).expect("numbers and text can be encoded")
    }
}
