//! [`Context`]: what a machine knows about a command, and the effects that it can have.

use {
    crate::{Machine, Shard, codec::Codec},
    bytes::Bytes,
    core::{fmt, time::Duration},
    mosaik_primitives::Datum,
    mosaik_state::topics::hash,
    std::time::SystemTime,
};

// These limits decide what is applied, so they are part of the stored format.
/// The largest encoded size of an output.
pub const MAX_OUTPUT_BYTES: usize = mosaik_state::topics::MAX_ITEM_BYTES;
/// The largest timer or call of a command that has a caller. The rest of [`MAX_OUTPUT_BYTES`] is
/// room for the commands that follow, which cannot be skipped.
const MAX_CALLERS_BYTES: usize = 256 << 10;
/// A longer key of a named output is replaced by its hash.
const MAX_KEY_BYTES: usize = 255;

/// An output, or a command for another shard, exceeds [`MAX_OUTPUT_BYTES`], and was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the output has {bytes} bytes, and the limit is {MAX_OUTPUT_BYTES}")]
#[non_exhaustive]
pub struct OutputTooLarge {
    /// The output's encoded size.
    pub bytes: usize,
}

/// A value in the active version's encoding.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hashed {
    pub(crate) bytes: Bytes,
    pub(crate) fingerprint: u64,
}

/// What a command does besides changing the state and returning an outcome.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    Output(Hashed),
    NamedOutput {
        name: &'static str,
        key: Bytes,
        output: Hashed,
    },
    Message {
        to: u32,
        wants_reply: bool,
        command: Hashed,
    },
    Timer {
        name: u128,
        due_ms: u64,
        command: Hashed,
    },
    Cancellation(u128),
}

/// Who or what has caused a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Client,
    Leader,
    Send,
    Call,
    Reply,
    Timer,
}

/// The circumstances of one command, and its effects so far.
pub(crate) struct Call<'a> {
    pub(crate) version: u32,
    pub(crate) time_ms: u64,
    pub(crate) sender: Option<&'a str>,
    pub(crate) cause: Cause,
    pub(crate) shard: Shard,
    pub(crate) has_room_for_timers: bool,
    pub(crate) effects: Vec<Effect>,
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
    /// for admins, members, timers and shards, and in a network without credentials.
    pub const fn sender(&self) -> Option<&str> {
        self.call.sender
    }

    /// Returns whether a client sent the command, rather than a timer, a shard or the leader's
    /// task. Clients can send every variant, so check this for the commands that are internal.
    pub const fn is_from_client(&self) -> bool {
        matches!(self.call.cause, Cause::Client)
    }

    /// Returns whether the leader's task sent the command, through its [`Term`](crate::Term).
    pub const fn is_from_leader(&self) -> bool {
        matches!(self.call.cause, Cause::Leader)
    }

    /// Returns whether a shard sent the command or the reply.
    pub const fn is_from_shard(&self) -> bool {
        matches!(self.call.cause, Cause::Send | Cause::Call | Cause::Reply)
    }

    /// Returns whether `key` belongs to this shard. A client can send a command without a
    /// [key](Machine::key) to any shard, so check this before such a command stores something.
    pub fn owns(&self, key: &str) -> bool {
        Shard::of(key, self.call.shard.count) == self.call.shard
    }

    /// Sets the timer `name`, which applies `command` on this shard, once, at `time` or soon after.
    /// Replaces this shard's timer of that name. Timers run in the order of their times, and then
    /// in the order in which they were set.
    ///
    /// # Panics
    /// Panics if the encoded command exceeds 256 KiB, or 1 MiB while applying a timer, a reply or
    /// a command from [`send`](Self::send). A client's command also panics if the shard has
    /// 256 million timers or 64 GiB of them on servers, and 4 million or 1 GiB elsewhere.
    #[track_caller]
    pub fn at(&mut self, time: SystemTime, name: impl AsRef<[u8]>, command: &M::Command) {
        assert!(
            self.call.has_room_for_timers || !self.is_from_client(),
            "the shard has too many timers"
        );
        let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
        let due_ms = since_epoch
            .unwrap_or_default()
            .as_nanos()
            .div_ceil(1_000_000);
        if let Some(command) = self.call.encode("a timer", self.commands, command) {
            self.call.check_command(&command);
            self.call.effects.push(Effect::Timer {
                name: hash(name.as_ref()),
                due_ms: due_ms.try_into().unwrap_or(u64::MAX),
                command,
            });
        }
    }

    /// Removes this shard's timer `name`, if it is set.
    pub fn cancel(&mut self, name: impl AsRef<[u8]>) {
        let name = hash(name.as_ref());
        self.call.effects.push(Effect::Cancellation(name));
    }

    /// Sends a command to the shard of its [key](Machine::key), as [`send`](Self::send) does. Its
    /// outcome comes back to [`Machine::replied`]. There is no timeout.
    ///
    /// # Panics
    /// Panics if the command is too large for [`at`](Self::at), or if the machine has shards and
    /// the command has no key.
    #[track_caller]
    pub fn call(&mut self, command: &M::Command) {
        let to = match (M::key(command), self.call.shard.count) {
            (Some(key), count) => Shard::of(key, count).index,
            (None, 1) => 0,
            (None, _) => panic!("`Machine::key` gives the called command no key"),
        };
        if let Some(command) = self.call.encode("a call", self.commands, command) {
            self.call.check_command(&command);
            self.call.effects.push(Effect::Message {
                to,
                wants_reply: true,
                command,
            });
        }
    }

    /// Sends a command to the shard that owns `key`, which may be this one. That shard applies it later,
    /// once, and after the commands that this shard has sent it before. Its outcome is discarded.
    ///
    /// # Errors
    /// Fails if the command is too large. The machine's changes so far remain, so send first.
    pub fn send(&mut self, key: &str, command: &M::Command) -> Result<(), OutputTooLarge> {
        let what = "a command for a shard";
        if let Some(command) = self.call.encode(what, self.commands, command) {
            check_size(&command)?;
            self.call.effects.push(Effect::Message {
                to: Shard::of(key, self.call.shard.count).index,
                wants_reply: false,
                command,
            });
        }
        Ok(())
    }

    /// Hands an output to the machine's readers, which get it once and in order.
    ///
    /// # Errors
    /// Fails if the output is too large. The machine's changes so far remain, so emit first.
    pub fn emit(&mut self, output: &M::Output) -> Result<(), OutputTooLarge> {
        if let Some(output) = self.call.encode("an output", self.outputs, output) {
            check_size(&output)?;
            self.call.effects.push(Effect::Output(output));
        }
        Ok(())
    }

    /// Publishes an output with `key` to the topic `MACHINE.NAME`, which all shards share. The topic
    /// stores it once, and after this shard's earlier ones. A key of more than 255 bytes is
    /// replaced by its hash.
    ///
    /// # Panics
    /// Panics if [`Machine::OUTPUTS`] lacks `name`, or if the output exceeds [`MAX_OUTPUT_BYTES`].
    #[track_caller]
    pub fn emit_to(&mut self, name: &str, key: &str, output: &M::Output) {
        let Some(name) = M::OUTPUTS.iter().find(|known| **known == name) else {
            panic!("`Machine::OUTPUTS` lacks the name {name:?}");
        };
        if let Some(output) = self.call.encode("an output", self.outputs, output) {
            self.call.push_named(name, key, output);
        }
    }
}

fn check_size(value: &Hashed) -> Result<(), OutputTooLarge> {
    let bytes = value.bytes.len();
    (bytes <= MAX_OUTPUT_BYTES).ok_or(OutputTooLarge { bytes })
}

impl Call<'_> {
    /// Returns `None` if the active version cannot express the value. Another build could accept
    /// that value, so the member stops, and the machine sees no refusal.
    fn encode<D: Datum>(
        &mut self,
        what: &'static str,
        codec: &Codec<D>,
        value: &D,
    ) -> Option<Hashed> {
        let encoded = codec.encode_with_fingerprint(value);
        encoded.map_err(|why| self.misfit = Some((what, why))).ok()
    }

    #[track_caller]
    fn check_command(&self, command: &Hashed) {
        let max = match self.cause {
            Cause::Client | Cause::Leader | Cause::Call => MAX_CALLERS_BYTES,
            Cause::Send | Cause::Reply | Cause::Timer => MAX_OUTPUT_BYTES,
        };
        let bytes = command.bytes.len();
        assert!(
            bytes <= max,
            "the command has {bytes} bytes, and the limit is {max}"
        );
    }

    #[track_caller]
    fn push_named(&mut self, name: &'static str, key: &str, output: Hashed) {
        if let Err(why) = check_size(&output) {
            panic!("{why}");
        }
        let key = if key.len() > MAX_KEY_BYTES {
            format!("{:032x}", hash(key.as_bytes()))
        } else {
            key.to_owned()
        };
        let key = key.into();
        self.effects.push(Effect::NamedOutput { name, key, output });
    }
}
