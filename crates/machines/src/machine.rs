//! [`Machine`]: the state and the rules that a program writes, and the [`Context`] of a command.

use {
    crate::{Shard, types::Codec},
    bytes::Bytes,
    core::{fmt, time::Duration},
    serde::{Serialize, de::DeserializeOwned},
    std::time::SystemTime,
};

/// The largest encoded size of an output.
pub const MAX_OUTPUT_BYTES: usize = mosaik_state::topics::MAX_ITEM_BYTES;

/// A replicated state machine that can be upgraded while it runs.
///
/// The type itself is the state, and `Default` gives the state of a new machine. Every member
/// applies the same commands in the same order, so [`apply`](Self::apply) and
/// [`upgrade`](Self::upgrade) must be deterministic: they must not depend on the clock, randomness,
/// I/O or the iteration order of a `HashMap`, nor on fields that serde skips. Members compare
/// digests, and one that differs [stops](crate::Stopped). So does a member whose `apply` panics.
///
/// To change a rule, raise [`VERSION`](Self::VERSION), and keep the old rule for as long as
/// [`Context::version`] is the old one. All six types are stored and sent by the names of their
/// fields and variants. A new version can add variants anywhere, add fields that have a default, and
/// widen integers. It cannot remove or rename a field, or give it another kind of type, such as an
/// `Option` of the old one.
pub trait Machine: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The newest version of the rules that this build can run. It is part of no id.
    const VERSION: u32 = 1;
    /// The oldest version that this build can run. Raise it to remove old rules, once a later
    /// version is active.
    const OLDEST: u32 = 1;

    /// Changes the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command, for its caller.
    type Outcome: Serialize + DeserializeOwned + Send + 'static;
    /// Reads the state.
    type Query: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned + Send + 'static;
    /// What commands [emit](Context::emit) for any number of readers, or `()`.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Applies a committed command. Clients choose the commands, so refuse an invalid one through
    /// the outcome, and never panic.
    fn apply(&mut self, command: Self::Command, cx: &mut Context<'_, Self>) -> Self::Outcome;

    /// Answers a query from the current state.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Converts the state when the version `to` is activated. All members call this at the same
    /// position of the log, for each later version in turn. A machine that starts at a version is
    /// not upgraded to it.
    fn upgrade(&mut self, to: u32) {
        let _ = to;
    }

    /// Returns a copy of the state, if copying is cheap, as with persistent data structures.
    ///
    /// The member then saves and hashes the copy on another thread. With `None` (the default), the
    /// member applies no commands while it does either.
    fn freeze(&self) -> Option<Self> {
        None
    }
}

/// An output, or a command for another shard, exceeds [`MAX_OUTPUT_BYTES`], and was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the output has {bytes} bytes, and the limit is {MAX_OUTPUT_BYTES}")]
#[non_exhaustive]
pub struct OutputTooLarge {
    /// The output's encoded size.
    pub bytes: usize,
}

/// The circumstances of one command, and its effects besides the outcome.
#[derive(Default)]
pub(crate) struct Call<'a> {
    pub(crate) version: u32,
    pub(crate) time_ms: u64,
    pub(crate) sender: Option<&'a str>,
    pub(crate) is_from_leader: bool,
    pub(crate) is_from_shard: bool,
    pub(crate) shard: Shard,
    /// The encoded outputs, with their fingerprints.
    pub(crate) outputs: Vec<(Bytes, u64)>,
    /// Likewise the commands for shards, after each receiver's index.
    pub(crate) messages: Vec<(u32, Bytes, u64)>,
    /// The kind of value that the active version cannot express, and why.
    pub(crate) misfit: Option<(&'static str, String)>,
}

/// What a machine knows while it applies a command. All of this is the same on every member, and in
/// every replay.
pub struct Context<'a, M: Machine> {
    pub(crate) call: Call<'a>,
    pub(crate) outputs: &'a Codec<M::Output>,
    pub(crate) commands: &'a Codec<M::Command>,
}

impl<M: Machine> fmt::Debug for Context<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("version", &self.call.version)
            .field("sender", &self.call.sender)
            .finish_non_exhaustive()
    }
}

impl<M: Machine> Context<'_, M> {
    /// Returns the active version, whose rules the command must follow.
    pub const fn version(&self) -> u32 {
        self.call.version
    }

    /// Returns when the leader accepted the command, by its clock, to the millisecond. The time
    /// never decreases.
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
            .checked_add(Duration::from_millis(self.call.time_ms))
            .unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Returns the name of the service whose credentials or token sent the command. Returns `None`
    /// for admins and members, and in a network without credentials.
    pub const fn sender(&self) -> Option<&str> {
        self.call.sender
    }

    /// Returns whether the leader's task sent the command, through its [`Term`](crate::Term).
    /// Clients can send every variant, so check this for the commands that are not theirs to send.
    pub const fn is_from_leader(&self) -> bool {
        self.call.is_from_leader
    }

    /// Returns whether a shard sent the command, with [`send`](Self::send). Clients can send every
    /// variant, so check this for the commands that are not theirs to send.
    pub const fn is_from_shard(&self) -> bool {
        self.call.is_from_shard
    }

    /// Returns whether `key` belongs to this shard. A client can send any command to any shard, so
    /// check this before you store something under a key.
    pub fn owns(&self, key: &str) -> bool {
        Shard::of(key, self.call.shard.count) == self.call.shard
    }

    /// Sends a command to the shard that owns `key`, which may be this one. That shard applies it later,
    /// once, and after the commands that this shard has sent it before. Its outcome is discarded.
    ///
    /// # Errors
    /// Fails if the command is too large. The machine's changes so far remain, so send first.
    pub fn send(&mut self, key: &str, command: &M::Command) -> Result<(), OutputTooLarge> {
        let encoded = self.commands.encode_with_fingerprint(command);
        if let Some((bytes, fingerprint)) = self.checked("a command for a shard", encoded)? {
            let to = Shard::of(key, self.call.shard.count).index;
            self.call.messages.push((to, bytes, fingerprint));
        }
        Ok(())
    }

    /// Hands an output to the machine's readers, which get it once and in order.
    ///
    /// # Errors
    /// Fails if the output is too large. The machine's changes so far remain, so emit first.
    pub fn emit(&mut self, output: &M::Output) -> Result<(), OutputTooLarge> {
        let encoded = self.outputs.encode_with_fingerprint(output);
        let encoded = self.checked("an output", encoded)?;
        self.call.outputs.extend(encoded);
        Ok(())
    }

    fn checked(
        &mut self,
        what: &'static str,
        encoded: Result<(Bytes, u64), String>,
    ) -> Result<Option<(Bytes, u64)>, OutputTooLarge> {
        match encoded {
            Ok((bytes, _)) if bytes.len() > MAX_OUTPUT_BYTES => {
                Err(OutputTooLarge { bytes: bytes.len() })
            }
            Ok(encoded) => Ok(Some(encoded)),
            // Another build could accept this value, so the machine must not see a refusal.
            Err(why) => {
                self.call.misfit = Some((what, why));
                Ok(None)
            }
        }
    }
}
