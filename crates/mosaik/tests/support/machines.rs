//! Simple state machines and a log store.

use {
    super::groups::Counter,
    mosaik::{
        UniqueId,
        groups::{
            ApplyContext, Command, Cursor, InMemoryLogStore, Index, LeadershipPreference,
            LogReplaySync, StateMachine, StateMachineMessage, Storage, Term,
        },
    },
    std::{
        ops::RangeInclusive,
        sync::{Arc, Mutex},
    },
};

/// An append-only list that implements only the required `StateMachine` methods.
#[derive(Default)]
pub struct List<T>(pub Vec<T>);

impl<T: StateMachineMessage> StateMachine for List<T> {
    type Command = T;
    type Query = ();
    type QueryResult = Vec<T>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("list")
    }

    fn apply(&mut self, item: T, _: &dyn ApplyContext) {
        self.0.push(item);
    }

    fn query(&self, (): ()) -> Vec<T> {
        self.0.clone()
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// A [`Counter`] with a leadership preference. It does not support being reset to an empty state.
pub struct Tally(Counter, LeadershipPreference);

impl Tally {
    pub fn new(preference: LeadershipPreference) -> Self {
        Self(Counter::default(), preference)
    }
}

impl StateMachine for Tally {
    type Command = i64;
    type Query = ();
    type QueryResult = (i64, u64);
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.0.signature()
    }

    fn apply(&mut self, command: i64, ctx: &dyn ApplyContext) {
        self.0.apply(command, ctx);
    }

    fn query(&self, (): ()) -> (i64, u64) {
        self.0.query(())
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.1
    }
}

/// A shared log store that the test can inspect.
#[derive(Clone, Default)]
pub struct SharedStore<C: Command>(Arc<Mutex<InMemoryLogStore<C>>>);

impl<C: Command> SharedStore<C> {
    fn look<T>(&self, look: impl FnOnce(&mut InMemoryLogStore<C>) -> T) -> T {
        look(&mut self.0.lock().expect("not poisoned"))
    }
}

impl<C: Command> Storage<C> for SharedStore<C> {
    fn append(&mut self, command: C, term: Term) -> Index {
        self.look(|store| store.append(command, term))
    }

    fn available(&self) -> RangeInclusive<Index> {
        self.look(|store| store.available())
    }

    fn get(&self, index: Index) -> Option<(C, Term)> {
        self.look(|store| store.get(index))
    }

    fn get_range(&self, range: &RangeInclusive<Index>) -> Vec<(Term, Index, C)> {
        self.look(|store| store.get_range(range))
    }

    fn truncate(&mut self, at: Index) {
        self.look(|store| store.truncate(at));
    }

    fn last(&self) -> Cursor {
        self.look(|store| store.last())
    }

    fn prune_prefix(&mut self, up_to: Index) {
        self.look(|store| store.prune_prefix(up_to));
    }

    fn reset_to(&mut self, cursor: Cursor) {
        self.look(|store| store.reset_to(cursor));
    }
}
