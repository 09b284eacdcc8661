//! [`Machine`]: the state and the rules that a program writes.

use {
    crate::{Context, Migration, Skipped, Tables},
    serde::{Serialize, de::DeserializeOwned},
};

/// A replicated state machine that can be upgraded while it runs.
///
/// The type itself is the state, and `Default` gives the state of a new machine. Every member
/// applies the same commands in the same order, so [`apply`](Self::apply) and
/// [`upgrade`](Self::upgrade) must be deterministic: they must not depend on the clock, randomness,
/// I/O or the iteration order of a `HashMap`, nor on fields that serde skips. Members compare
/// digests, and one that differs [stops](crate::Stopped).
///
/// To change a rule, raise [`VERSION`](Self::VERSION), and keep the old rule for as long as
/// [`Context::version`] is the old one. All six types are stored and sent by the names of their
/// fields and variants. A new version can add variants anywhere, add fields that have a default, and
/// widen integers. To remove or rename a field, or to give it another kind of type, such as an
/// `Option` of the old one, it needs a [`migration`](Self::migration).
pub trait Machine: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The newest version of the rules that this build can run. It is part of no id.
    const VERSION: u32 = 1;
    /// The oldest version that this build can run. Raise it to remove old rules, once a later
    /// version is active.
    const OLDEST: u32 = 1;
    /// The names that [`Context::emit_to`] takes. Each is a topic on the servers, `MACHINE.NAME`.
    ///
    /// There are at most 16 names, of up to 32 lower-case ASCII letters, digits, `-` and `_`.
    /// `outputs` is reserved.
    const OUTPUTS: &'static [&'static str] = &[];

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
    /// the outcome.
    ///
    /// If this panics, the members undo the command, and its caller gets
    /// [`Error::Skipped`](crate::Error::Skipped). That pauses the shard for a moment. A panic at a
    /// timer, a reply or a command from [`Context::send`] pauses the shard until an operator acts.
    fn apply(&mut self, command: Self::Command, cx: &mut Context<'_, Self>) -> Self::Outcome;

    /// Answers a query from the current state.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Answers a query of the service `sender`, which is `None` in the same cases as
    /// [`Context::sender`]. Calls [`query`](Self::query) by default.
    fn query_from(&self, query: Self::Query, sender: Option<&str>) -> Self::Answer {
        let _ = sender;
        self.query(query)
    }

    /// Returns the key whose shard applies a command. Clients and [`Context::call`] send the command
    /// there, and other shards refuse it from clients. With `None` (the default), the client
    /// chooses the shard.
    ///
    /// No later version may give a command another key.
    fn key(command: &Self::Command) -> Option<&str> {
        let _ = command;
        None
    }

    /// Like [`key`](Self::key), for a query.
    fn query_key(query: &Self::Query) -> Option<&str> {
        let _ = query;
        None
    }

    /// Receives the outcome of a command that this shard has `sent` with [`Context::call`], or
    /// [`Skipped`] if the command has panicked and had no effect. Runs once for each call, and
    /// must be deterministic.
    fn replied(
        &mut self,
        sent: Self::Command,
        reply: Result<Self::Outcome, Skipped>,
        cx: &mut Context<'_, Self>,
    ) {
        let _ = (sent, reply, cx);
    }

    /// Lists the state's [`Table`](crate::Table)s, always the same ones. A new table needs a new
    /// [`VERSION`](Self::VERSION), and so does one that replaces a `BTreeMap`.
    fn tables(&mut self, all: &mut Tables<'_>) {
        let _ = all;
    }

    /// Returns named values for the metrics and for `mosaik inspect`. A member calls this about
    /// once a second while the state changes, and applies no commands meanwhile.
    fn gauges(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }

    /// Converts the state when the version `to` is activated. All members call this at the same
    /// position of the log, for each later version in turn. A machine that starts at a version is
    /// not upgraded to it.
    fn upgrade(&mut self, to: u32) {
        let _ = to;
    }

    /// Returns how an earlier machine type becomes this one. The build runs that type for its
    /// versions. An activation tries the migration on a copy first, and is refused if that fails.
    ///
    /// A later build can drop the migration, once all rows have been converted.
    fn migration() -> Option<Migration<Self>> {
        None
    }

    /// Returns a copy of the state, if copying is cheap, as with persistent data structures.
    ///
    /// The member then saves, hashes and queries the copy on another thread. With `None` (the
    /// default), the member applies no commands while it does any of these. Tables need no copy,
    /// and a machine that has any answers queries between its commands.
    fn freeze(&self) -> Option<Self> {
        None
    }
}
