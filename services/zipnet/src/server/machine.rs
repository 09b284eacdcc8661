//! [`Machine`]: the committee's state as the state machine of a group.

use {
    mosaik::{
        UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    parking_lot::RwLock,
    std::{io, sync::Arc, time::SystemTime},
    tokio::sync::watch,
    zipnet_core::{Command, Committee, Params, Refusal},
};

/// This server's copy of the state, which its tasks read directly.
pub(super) struct Replica {
    pub(super) state: RwLock<Committee>,
    pub(super) changed: watch::Sender<()>,
}

pub(super) struct Machine(Arc<Replica>);

impl Machine {
    pub(super) fn new(params: Arc<Params>) -> (Self, Arc<Replica>) {
        let machine = Self::of(Committee::new(params));
        let replica = Arc::clone(&machine.0);
        (machine, replica)
    }

    fn of(committee: Committee) -> Self {
        Self(Arc::new(Replica {
            state: RwLock::new(committee),
            changed: watch::Sender::new(()),
        }))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Committee) -> T) -> T {
        let result = change(&mut self.0.state.write());
        self.0.changed.send_replace(());
        result
    }
}

impl StateMachine for Machine {
    type Command = Command;
    type Query = ();
    type QueryResult = Result<(), Refusal>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("zipnet.committee.1").derive(self.0.state.read().params().deployment)
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    fn apply_with_result(
        &mut self,
        command: Command,
        ctx: &dyn ApplyContext,
    ) -> Option<Self::QueryResult> {
        let time = ctx.committed_time().duration_since(SystemTime::UNIX_EPOCH);
        let now_ms = time.map_or(0, |time| time.as_millis() as u64);
        Some(self.change(|committee| committee.apply(now_ms, command)))
    }

    fn query(&self, (): ()) -> Self::QueryResult {
        Ok(())
    }

    fn start_over(&mut self) -> bool {
        self.change(|committee| *committee = Committee::new(Arc::clone(committee.params())));
        true
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        self.0.state.read().save(out).map(|()| true)
    }

    /// Records are shared, so the copy is cheap.
    fn freeze(&self) -> Option<Self> {
        Some(Self::of(self.0.state.read().clone()))
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        // Read without the lock, which the server's tasks must not wait long for.
        let mut restored = Committee::new(Arc::clone(self.0.state.read().params()));
        restored.restore(from)?;
        self.change(|committee| *committee = restored);
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
