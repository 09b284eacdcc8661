//! [`Machine`]: the replicated state machine behind a collection.

pub(super) mod candidates;
pub mod export;
mod kinds;
#[cfg(test)]
mod level_tests;
mod notice;
mod passed_over;
mod store;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod ticking;

pub use kinds::Served;
pub(crate) use store::Store;
use {
    super::{
        SyncConfig,
        state::{Cx, LacksLevel, Lease, PREFETCH_BATCH, merge::Findings, snapshot::check_level},
    },
    bytes::{Bytes, BytesMut},
    mosaik_groups::{ApplyContext, Halted, LeadershipPreference, LogReplaySync, StateMachine},
    mosaik_peers::{
        primitives::{
            Datum, Unreadable,
            encoding::{DecodeError, EncodeError},
        },
        util::level,
    },
    mosaik_primitives::UniqueId,
    mosaik_state::cluster::Level,
    std::{
        io::{self, Read, Write},
        sync::Arc,
        time::UNIX_EPOCH,
    },
    store::AnyStore,
};

/// An encoded command. The state decodes it, and treats a malformed command as a no-op.
#[derive(Clone, Debug)]
pub struct Packed(pub Bytes);

impl Datum for Packed {
    type DecodeError = DecodeError;
    type EncodeError = EncodeError;

    fn encode(&self) -> Result<Bytes, EncodeError> {
        Ok(self.0.clone())
    }

    fn encode_into(&self, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        buffer.extend_from_slice(&self.0);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }

    /// Always succeeds, because a `Packed` can hold any bytes.
    fn reads_back(_: &[u8]) -> Result<(), Unreadable> {
        Ok(())
    }
}

/// Adapts a collection to its group's state machine interface.
pub struct Machine {
    pub(crate) store: Arc<dyn AnyStore>,
    pub(crate) signature: UniqueId,
    pub(crate) preference: LeadershipPreference,
    pub(crate) sync: SyncConfig,
    /// The newest feature level that this replica applies.
    pub(crate) supported: Level,
    /// Set once a snapshot has had a later level.
    pub(crate) lacks: Option<LacksLevel>,
}

impl Machine {
    /// Returns a machine that has the signatures of any collection with this description, for
    /// computing the id of its group.
    pub(crate) fn named(description: &str) -> Self {
        Self {
            store: Arc::new(Store::new(Lease::default())),
            signature: UniqueId::hash(description.as_bytes()),
            preference: LeadershipPreference::Observer,
            sync: SyncConfig::default(),
            supported: level::newest(),
            lacks: None,
        }
    }
}

impl StateMachine for Machine {
    type Command = Packed;
    /// An empty query only waits for this node to catch up. Handles then read the content directly.
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.signature
    }

    fn decode_command(bytes: &Bytes) -> Result<Packed, DecodeError> {
        Ok(Packed(bytes.clone()))
    }

    fn check_command(&self, bytes: &[u8]) -> Result<(), Halted> {
        check_level(bytes, self.supported).map_err(Halted::lacking)
    }

    fn review(&mut self) -> Result<(), Halted> {
        self.lacks.map(Halted::lacking).map_or(Ok(()), Err)
    }

    fn apply(&mut self, command: Packed, ctx: &dyn ApplyContext) {
        self.apply_batch([command], ctx);
    }

    fn apply_batch(&mut self, commands: impl IntoIterator<Item = Packed>, ctx: &dyn ApplyContext) {
        let since = ctx.committed_time().duration_since(UNIX_EPOCH);
        let at = since.map_or(0, |since| since.as_millis() as u64);
        // Each step of `commands` advances the log position in `ctx`, so read it per command.
        let mut commands = commands.into_iter().map(|Packed(command)| {
            let cx = Cx {
                index: ctx.committed().index().as_u64(),
                term: ctx.committed().term().as_u64(),
                at,
                ..Cx::default()
            };
            (command, cx)
        });
        let mut next = Vec::new();
        let mut findings = Findings::default();
        loop {
            next.extend(commands.by_ref().take(PREFETCH_BATCH));
            if next.is_empty() {
                break;
            }
            self.store.apply_all(&next, &mut findings);
            next.clear();
        }
        self.store.notify_watchers();
    }

    fn query(&self, (): ()) {}

    fn start_over(&mut self) -> bool {
        self.store.start_over();
        true
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        self.store.save(out).map(|()| true)
    }

    fn freeze(&self) -> Option<Self> {
        Some(Self {
            store: self.store.freeze(),
            sync: self.sync.clone(),
            ..*self
        })
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        let restored = self.store.restore(self.supported, from);
        if let Some(cause) = restored.as_ref().err().and_then(io::Error::get_ref) {
            self.lacks = self.lacks.or(cause.downcast_ref().copied());
        }
        restored.map(|()| true)
    }

    fn digest(&self) -> Option<UniqueId> {
        self.store.digest()
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        let store = Arc::clone(&self.store);
        self.sync
            .for_machine()
            .on_session(move || store.count_sync())
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.preference
    }
}
