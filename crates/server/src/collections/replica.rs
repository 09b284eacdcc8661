//! [`Replica`]: a server's copy of a collection of any kind.

use {
    crate::ObjectState,
    bytes::Bytes,
    core::sync::atomic::Ordering,
    futures::future::BoxFuture,
    mosaik_collections::{
        Error,
        description::Visitor,
        machine::{Machine, Packed, Served, export::Sink},
        replicated::{
            Blueprint, Replicated, Role,
            background::{Finding, error},
        },
        state::{
            Notes,
            snapshot::{Command, Content, encode},
            succession::{Phase, Seal, Transition},
        },
    },
    mosaik_groups::{Group, Shared, replay},
    mosaik_node::{Network, cluster::Refusal},
    mosaik_peers::util::GroupId,
    mosaik_state::cluster::{Level, namesakes::Summary},
    mosaik_storage::DiskStore,
    std::{io, sync::Arc},
};

type Done<T = ()> = BoxFuture<'static, Result<T, Error<()>>>;
pub(super) type Opener = Box<dyn FnOnce(&Network) -> Arc<dyn Replica> + Send>;

pub(super) trait Replica: Send + Sync {
    fn group(&self) -> &Group<Machine>;

    /// Returns the state that the rules for names need. A lock that has ever been held counts as
    /// having content.
    fn summary(&self) -> Summary;

    fn len(&self) -> u64;

    /// Returns the size of the keys and values. Blocks.
    fn bytes(&self) -> u64;

    /// Returns the shape of the values that was declared last.
    fn value_type(&self) -> Option<String>;

    /// Returns an upper bound on the fencing tokens so far, or `None` if this kind has none.
    fn token(&self) -> Option<u64>;

    fn set_superseded(&self, is_superseded: bool);

    /// Waits for all acknowledged writes.
    fn refresh(&self) -> Done;

    /// Raises the collection's log to the cluster's `level`, unless it has that level.
    fn raise_level(&self, level: Level) -> BoxFuture<'_, Result<(), Error<()>>>;

    /// Commits commands that are encoded already, and returns whether all had an effect.
    fn execute(&self, commands: Vec<Bytes>) -> Done<bool>;

    /// Writes the commands that recreate the collection to `sink`. Blocks.
    fn export(&self, sink: Sink<'_>) -> io::Result<()>;
}

impl dyn Replica {
    pub(super) fn shared(&self) -> Arc<Shared> {
        self.group().shared()
    }

    /// Raises or withdraws the error of this kind.
    pub(super) fn show(&self, kind: &str, finding: Option<Finding>) {
        match finding {
            Some(finding) => self
                .shared()
                .raise(error(&self.group().config().subject(), finding)),
            None => self.shared().withdraw(kind),
        }
    }

    pub(super) async fn commit(&self, command: Command<'_, ()>) -> Result<(), Refusal> {
        let command = encode(&command).expect("numbers can be encoded");
        self.execute(vec![command.into()])
            .await
            .map(drop)
            .map_err(|why| Refusal::temporary(why.to_string()))
    }

    pub(super) async fn transition(&self, transition: Transition<'_, ()>) -> Result<(), Refusal> {
        self.commit(Command::Transition(transition)).await
    }

    pub(super) async fn seal(&self, after: u64, seal: Seal) -> Result<(), Refusal> {
        self.transition(Transition::Seal { after, seal }).await
    }
}

impl<S: Served> Replica for Replicated<S> {
    fn group(&self) -> &Group<Machine> {
        &self.group
    }

    fn summary(&self) -> Summary {
        let summary = Summary::of(*self.id(), &self.store.read());
        if S::IS_LOCK {
            summary.of_lock()
        } else {
            summary
        }
    }

    fn len(&self) -> u64 {
        self.len() as u64
    }

    fn bytes(&self) -> u64 {
        self.store.frozen().bytes() as u64
    }

    fn value_type(&self) -> Option<String> {
        Some(
            self.store
                .read()
                .schemas
                .iter()
                .last()?
                .shape()?
                .to_string(),
        )
    }

    fn token(&self) -> Option<u64> {
        let content = self.store.read();
        Some(
            content
                .state
                .timers()
                .filter(|_| S::HAS_LEASES)?
                .token(content.version),
        )
    }

    fn set_superseded(&self, is_superseded: bool) {
        if self
            .store
            .is_superseded
            .swap(is_superseded, Ordering::Relaxed)
            != is_superseded
        {
            self.store.standing.send_replace(());
        }
    }

    fn refresh(&self) -> Done {
        Box::pin(self.gate.barrier())
    }

    fn raise_level(&self, level: Level) -> BoxFuture<'_, Result<(), Error<()>>> {
        Box::pin(Self::raise_level(self, level))
    }

    fn execute(&self, commands: Vec<Bytes>) -> Done<bool> {
        let this = self.clone();
        Box::pin(async move {
            let indices = this
                .group
                .execute_many(commands.into_iter().map(Packed).collect::<Vec<_>>())
                .await;
            let indices = indices.map_err(|error| Error::of_command(error, ()))?;
            let content = this.store.read();
            Ok((indices.start().as_u64()..=indices.end().as_u64())
                .all(|index| content.had_effect(index) == Some(true)))
        })
    }

    fn export(&self, sink: Sink<'_>) -> io::Result<()> {
        let content = self.store.read().clone();
        S::export(&content, *self.id(), sink)
    }
}

pub(super) struct Opens;

impl Visitor for Opens {
    type Output = Opener;

    fn visit<S: Served>(self, blueprint: Blueprint<S>) -> Opener {
        Box::new(move |network| Arc::new(blueprint.open(network, Role::Writer)))
    }
}

/// Exports a collection of a backup, unless it is out of use. Blocks.
pub(crate) struct Stored<'a>(
    pub(crate) &'a mut DiskStore,
    pub(crate) GroupId,
    pub(crate) Sink<'a>,
);

impl Visitor for Stored<'_> {
    type Output = io::Result<()>;

    fn visit<S: Served>(self, blueprint: Blueprint<S>) -> io::Result<()> {
        let Self(store, id, sink) = self;
        let stored = replay::<Machine>(store, id)?;
        let mut content = match stored.snapshot {
            Some(snapshot) => Content::restore(blueprint.empty, &mut &snapshot[..])?,
            None => Content::new(blueprint.empty),
        };
        for (Packed(command), cx) in stored.commands {
            content.apply(&command, cx, &mut Notes::default());
        }
        if state_of(&Summary::of(id, &content)) == ObjectState::InUse {
            S::export(&content, id, sink)
        } else {
            Ok(())
        }
    }
}

pub(super) fn state_of(summary: &Summary) -> ObjectState {
    let succession = &summary.succession;
    match succession.migration() {
        Some(seal) if seal.phase != Phase::Pending => ObjectState::Migrated,
        _ if succession.is_arriving() => ObjectState::Incomplete,
        _ if !summary.has_content && (summary.version == 0 || succession.handover().is_some()) => {
            ObjectState::Unused
        }
        _ => ObjectState::InUse,
    }
}
