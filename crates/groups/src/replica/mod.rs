//! [`Replica`]: this node's copy of a group's state.
//!
//! Calls user code: the state machine, the command store and the state sync. A panic is caught and
//! halts the group on this node, or skips the command if the panic policy says so. The task that
//! makes these calls, and its work queue, are in the `applier` module.

mod audit;
mod catching_up;
mod digests;
mod divergence;
mod parts;
mod saving;
#[cfg(test)]
mod tests;

use {
    super::{
        config::{Durability, GroupConfig},
        consensus::PanicPolicy,
        context::{ApplyContext, Applying, Committed},
        cursor::Cursor,
        driver::proposing::results::Awaited,
        error::{Halted, QueryError},
        event::Event,
        index::{Index, Term},
        log_store::{InMemoryLogStore, Storage},
        machine::{Command, StateMachine},
        query::QueryResultAt,
        sync::{LogReplaySync, Provider, StateSync, StateSyncProvider},
    },
    bytes::Bytes,
    catching_up::CatchingUp,
    core::{
        any::{Any, TypeId},
        panic::AssertUnwindSafe,
    },
    digests::Digests,
    mosaik_peers::{
        primitives::Datum,
        util::{NetworkId, texts},
    },
    mosaik_protocol::consensus::{CommittedEntry, EntryBody},
    parts::Parts,
    saving::Initial,
    std::panic::catch_unwind,
};
pub(super) use {catching_up::CaughtUp, parts::Outlet, saving::MachineFactory};

/// Consecutive decoded commands, and the reason why decoding stopped.
type Decoded<C> = (Vec<Committed<C>>, End);

enum End {
    /// All commands were decoded.
    Reached,
    /// The next command is one that no member can decode. The commands decoded so far must be
    /// applied before it is skipped.
    Before,
    /// No member can decode the next `count` commands, up to `last`, so they must be skipped.
    Unreadable { last: Cursor, count: u64 },
    /// This member cannot decode the next command, but others may be able to.
    Undecodable(String),
    /// The state machine must not apply the next command, or any later one.
    Refused(Halted),
}

enum Read<C> {
    Command(C),
    /// No member could ever decode this command.
    Never,
    Failed(String),
    Refused(Halted),
}

/// A group's state on this node.
pub(super) struct Replica<M: StateMachine> {
    parts: Parts<M>,
    sync: M::StateSync,
    provider: Provider<M::StateSync>,
    catching_up: Option<CatchingUp<M>>,
    /// Whether a sync session has left the state partially updated.
    is_partial: bool,
    policy: PanicPolicy,
    durability: Durability,
    keeps_commands: bool,
    /// State hashes that members compare to detect divergence.
    digests: Digests,
    initial: Initial<M>,
    /// Whether the warning about skipping undecodable commands has been logged.
    skip_reported: bool,
}

impl<M: StateMachine> Replica<M> {
    pub(super) fn new<S: Storage<M::Command>>(
        machine: M,
        log: S,
        network: NetworkId,
        config: &GroupConfig,
        outlet: Outlet,
    ) -> Self {
        let sync = machine.state_sync();
        let parts = Parts {
            machine,
            log: Box::new(log),
            applying: Applying::new(network, *config.group_id(), Cursor::zero()),
            source: outlet.local,
            touched: false,
            lineage: None,
            failed: None,
            outlet,
        };
        Self {
            initial: Initial::default(),
            skip_reported: false,
            provider: sync.create_provider(&parts),
            sync,
            parts,
            catching_up: None,
            is_partial: false,
            policy: config.consensus().panic_policy,
            durability: config.durability(),
            keeps_commands: is_store_read::<M, S>(),
            digests: Digests::new(config),
        }
    }

    pub(super) fn with_factory(mut self, factory: Option<MachineFactory<M>>) -> Self {
        self.initial.factory = factory;
        self
    }

    pub(super) fn committed(&self) -> Cursor {
        self.parts.applying.committed()
    }

    /// Like [`Replica::apply`], and delivers the results of the `awaited` commands.
    pub(super) fn apply_for(
        &mut self,
        entries: &[CommittedEntry],
        awaited: Awaited,
    ) -> Result<usize, Halted> {
        self.parts.applying.awaited = awaited;
        let applied = self.apply(entries);
        self.parts.applying.awaited.clear();
        applied
    }

    /// Applies entries and returns their size. Skips commands that a sync session has applied.
    pub(super) fn apply(&mut self, entries: &[CommittedEntry]) -> Result<usize, Halted> {
        loop {
            let (commands, end) = self.decode(entries)?;
            if !commands.is_empty() || matches!(end, End::Unreadable { .. }) {
                self.check_gapless(entries)?;
            }
            self.store_commands(&commands)?;
            self.run_and_compare(commands)?;
            match end {
                End::Reached => break,
                End::Before => {}
                End::Unreadable { last, count } => self.skip_unreadable(last, count),
                End::Refused(why) => return Err(why),
                End::Undecodable(message) => {
                    self.notify_provider()?;
                    return Err(Halted::Undecodable {
                        index: self.committed().index().next(),
                        message: message.into(),
                    });
                }
            }
        }
        self.notify_provider()?;
        Ok(entries.iter().map(|one| one.entry.body.len()).sum())
    }

    /// Decodes the next run of commands to apply.
    fn decode(&self, entries: &[CommittedEntry]) -> Result<Decoded<M::Command>, Halted> {
        let mut commands = Vec::new();
        let mut unreadable = None;
        let applied = self.committed().index();
        for committed in entries.iter().filter(|committed| committed.count > 0) {
            let Ok(EntryBody::Commands(encoded)) = committed.entry.decode() else {
                let why = "failed to decode a validated log entry";
                return Err(Halted::Other(why.into()));
            };
            let (term, time) = (committed.entry.term.into(), encoded.time);
            commands.reserve(encoded.count as usize);
            let numbered = encoded
                .iter()
                .zip(Index::from(committed.before).as_u64() + 1..);
            for (bytes, index) in numbered.filter(|(_, index)| applied < *index) {
                let read = match self.parts.machine.check_command(&bytes) {
                    Ok(()) => decode::<M>(&bytes, encoded.is_read_back),
                    Err(why) => Read::Refused(why),
                };
                match (read, unreadable) {
                    (Read::Never, None) if !commands.is_empty() => {
                        return Ok((commands, End::Before));
                    }
                    (Read::Never, before) => {
                        let count = before.map_or(0, |(_, count)| count) + 1;
                        unreadable = Some((Cursor::new(term, index.into()), count));
                    }
                    (_, Some((last, count))) => {
                        return Ok((commands, End::Unreadable { last, count }));
                    }
                    (Read::Command(command), None) => commands.push(Committed {
                        command,
                        term,
                        time,
                    }),
                    (Read::Failed(why), None) => return Ok((commands, End::Undecodable(why))),
                    (Read::Refused(why), None) => return Ok((commands, End::Refused(why))),
                }
            }
        }
        let end = unreadable.map_or(End::Reached, |(last, count)| End::Unreadable {
            last,
            count,
        });
        Ok((commands, end))
    }

    /// Skips and reports the `count` commands up to `last`, which no member can decode.
    fn skip_unreadable(&mut self, last: Cursor, count: u64) {
        self.parts.applying.skip_to(last);
        let message = format!(
            "{count} commands up to this index lack the field names needed to decode them; \
             an older version accepted them, and no member has applied them"
        );
        let index = last.index();
        if !core::mem::replace(&mut self.skip_reported, true) {
            warn!(%index, %message, "commands are skipped");
        }
        let shared = &self.parts.outlet.shared;
        shared.metrics.quarantines.increment(count);
        shared.notify(Event::Quarantined { index, message });
    }

    /// Fails if there is a gap between the last applied command and `entries`.
    fn check_gapless(&self, entries: &[CommittedEntry]) -> Result<(), Halted> {
        let applied = self.committed().index();
        let first = entries.first().map(|first| Index::from(first.before));
        if first.is_none_or(|before| before <= applied) {
            return Ok(());
        }
        let why = format!("commands are missing after {applied}: the state is inconsistent");
        Err(Halted::Other(why.into()))
    }

    /// Appends commands to the application's command store. After a restart, the store may already
    /// have commands at these indices: equal ones are kept, and differing ones are replaced.
    fn store_commands(&mut self, commands: &[Committed<M::Command>]) -> Result<(), Halted> {
        if !self.keeps_commands {
            return Ok(());
        }
        let (log, committed) = (&mut *self.parts.log, self.parts.applying.committed());
        let appended = guarded("command store", || {
            let mut last = log.last().index();
            if last < committed.index() {
                log.reset_to(committed);
                last = log.last().index();
            }
            for (committed, index) in commands.iter().zip(committed.index().as_u64() + 1..) {
                if last >= index {
                    let is_pruned = log.available().start() > &Index::from(index);
                    if is_pruned || is_same(log.get(index.into()), committed) {
                        continue;
                    }
                    log.truncate(index.into());
                }
                last = log.append_at(committed.command.clone(), committed.term, committed.time);
                if last != index {
                    return Err(last);
                }
            }
            Ok(())
        })?;
        appended.map_err(|last| {
            let why = format!("the command store appended at unexpected index {last}");
            Halted::Storage(why.into())
        })
    }

    /// Applies commands under the group's panic policy.
    fn run_all(&mut self, commands: Vec<Committed<M::Command>>) -> Result<(), Halted> {
        match self.policy {
            PanicPolicy::Halt => self.run(commands)?,
            PanicPolicy::Skip => {
                for command in commands {
                    if let Err(panicked) = self.run([command]) {
                        self.quarantine(&panicked);
                    }
                }
            }
        }
        Ok(())
    }

    fn run(
        &mut self,
        commands: impl IntoIterator<Item = Committed<M::Command>>,
    ) -> Result<(), Halted> {
        let shared = &self.parts.outlet.shared;
        let log = shared.progress.borrow().log;
        let term = shared.leadership.borrow().term;
        self.parts.applying.set_member(log, term);
        let (machine, applying) = (&mut self.parts.machine, &self.parts.applying);
        // `AssertUnwindSafe` holds: after a panic, either the group halts, or every member skips
        // the command and keeps the same partial changes.
        catch_unwind(AssertUnwindSafe(|| applying.apply(machine, commands))).map_err(|panic| {
            Halted::Panicked {
                index: self.committed().index(),
                message: panic_text(&*panic).into(),
            }
        })
    }

    /// Reports a command that was skipped because it panicked.
    fn quarantine(&self, panicked: &Halted) {
        let Halted::Panicked { index, message } = panicked else {
            return;
        };
        error!(%index, %message, "state machine panicked: the command is skipped");
        let shared = &self.parts.outlet.shared;
        shared.metrics.quarantines.increment(1);
        shared.notify(Event::Quarantined {
            index: *index,
            message: message.to_string(),
        });
    }

    fn notify_provider(&mut self) -> Result<(), Halted> {
        let (provider, parts) = (&mut self.provider, &mut self.parts);
        let committed = parts.applying.committed();
        guarded("state synchronisation", || {
            provider.committed(committed, parts);
        })
    }

    pub(super) fn start_over(&mut self) -> Result<(), Halted> {
        let was_torn = self.is_torn() || self.is_partial && self.parts.touched;
        self.catching_up = None;
        self.is_partial = false;
        self.parts.touched = false;
        self.forget_digests();
        if LogReplaySync::<M>::is_used_by_machine() {
            // The provider caches snapshots by lineage, and this member may rejoin the same one.
            self.provider = self.sync.create_provider(&self.parts);
        }
        if self.committed().is_zero() && !was_torn {
            return Ok(());
        }
        self.parts.applying.reset_to(Cursor::zero());
        let (machine, log) = (&mut self.parts.machine, &mut *self.parts.log);
        let initial = &self.initial;
        let started = guarded("state machine", || {
            let started = machine.start_over() || initial.reset(machine);
            log.reset_to(Cursor::zero());
            started && log.last().is_zero()
        })?;
        if started {
            return Ok(());
        }
        Err(Halted::CannotStartOver)
    }

    pub(super) fn query(&self, query: M::Query) -> Result<QueryResultAt<M>, QueryError<M>> {
        let at_position = self.committed().index();
        let machine = &self.parts.machine;
        catch_unwind(AssertUnwindSafe(|| machine.query(query)))
            .map(|result| QueryResultAt {
                result,
                at_position,
            })
            .map_err(|panic| QueryError::Panicked(panic_text(&*panic).into()))
    }
}

/// Decodes a command.
///
/// The release `07a21ce` encoded commands without field names, which some command types need, so no
/// member can decode those commands. `is_read_back` means that the proposer checked that the
/// command decodes, in which case a failure is specific to this member.
fn decode<M: StateMachine>(bytes: &Bytes, is_read_back: bool) -> Read<M::Command> {
    // Catch panics in the user's decoder, so that the preceding commands are still applied.
    let decode = || mosaik_primitives::sharing::from_buffer(bytes, || M::decode_command(bytes));
    let read = catch_unwind(AssertUnwindSafe(|| match decode() {
        Ok(command) => Read::Command(command),
        Err(_) if !is_read_back && M::Command::lacks_names(bytes) => Read::Never,
        Err(why) => Read::Failed(why.to_string()),
    }));
    read.unwrap_or_else(|panic| Read::Failed(format!("decoding panicked: {}", panic_text(&*panic))))
}

/// Returns whether a stored command equals the committed one. Comparing terms is not enough,
/// because they restart from one whenever a group is bootstrapped.
fn is_same<C: Command>(held: Option<(C, Term)>, committed: &Committed<C>) -> bool {
    held.is_some_and(|(command, term)| {
        term == committed.term && command.is_same_datum(&committed.command)
    })
}

/// Returns whether commands must be kept in a command store of type `S`.
///
/// This is `false` only for the default in-memory store combined with `LogReplaySync`. That
/// protocol reads the consensus log or a snapshot instead, so filling the store would just
/// double the memory use.
fn is_store_read<M: StateMachine, S: Storage<M::Command>>() -> bool {
    let is_own = TypeId::of::<S>() != TypeId::of::<InMemoryLogStore<M::Command>>();
    is_own || !LogReplaySync::<M>::is_used_by_machine()
}

/// Runs user code and converts a panic to [`Halted`].
fn guarded<T>(what: &str, code: impl FnOnce() -> T) -> Result<T, Halted> {
    // `AssertUnwindSafe` holds: after a panic the replica halts and never uses its state again.
    catch_unwind(AssertUnwindSafe(code)).map_err(|panic| panicked(what, &*panic))
}

fn panicked(what: &str, panic: &(dyn Any + Send)) -> Halted {
    Halted::Other(texts::panicked(what, &panic_text(panic)).into())
}

pub fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "non-string panic payload".to_owned())
}
