//! [`Replica`]: a group's state on this node, and what brings it up to date.
//!
//! The program's code runs here: its machine, its store of commands, and its state
//! synchronisation. A panic in any of it is caught and ends the group on this node, or skips a
//! command where the members have agreed to. Queues and tasks are the applier's.

mod catching_up;
mod digests;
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
        error::{Halted, QueryError},
        event::Event,
        index::{Index, Term},
        log_store::{InMemoryLogStore, Storage},
        machine::{Command, StateMachine},
        query::QueryResultAt,
        sync::{LogReplaySync, Provider, StateSync, StateSyncProvider},
    },
    crate::{primitives::Datum, util::NetworkId},
    catching_up::CatchingUp,
    core::{
        any::{Any, TypeId},
        panic::AssertUnwindSafe,
    },
    digests::Digests,
    mosaik_protocol::consensus::{CommittedEntry, EntryBody},
    parts::Parts,
    saving::Initial,
    std::panic::catch_unwind,
};
pub(super) use {catching_up::CaughtUp, parts::Outlet, saving::Remake};

/// Commands that are to be applied, and why there are no more of them.
type Decoded<C> = (Vec<Committed<C>>, End);

/// Why no more commands are to be applied for now.
enum End {
    /// There are no more.
    Reached,
    /// Those that follow are to be passed over.
    Before,
    /// So many, up to this one, are to be passed over; there is none before them.
    Unreadable { last: Cursor, count: u64 },
    /// The next one cannot be decoded.
    Undecodable(String),
}

/// A command, as far as it can be read.
enum Read<C> {
    Command(C),
    /// Nobody ever could, whatever it says.
    Never,
    Failed(String),
}

/// A group's state on this node.
pub(super) struct Replica<M: StateMachine> {
    parts: Parts<M>,
    sync: M::StateSync,
    provider: Provider<M::StateSync>,
    catching_up: Option<CatchingUp<M>>,
    /// Whether a session has begun to change the state, and none has come to its end since.
    is_partial: bool,
    policy: PanicPolicy,
    durability: Durability,
    /// Whether the store of commands is filled.
    keeps_commands: bool,
    /// Where states are compared.
    digests: Option<Digests>,
    /// The state before the first command.
    initial: Initial<M>,
    /// Whether it was told that commands were passed over.
    has_passed_over: bool,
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
            has_passed_over: false,
            provider: sync.create_provider(&parts),
            sync,
            parts,
            catching_up: None,
            is_partial: false,
            policy: config.consensus().panic_policy,
            durability: config.durability(),
            keeps_commands: is_looked_into::<M, S>(),
            digests: config.consensus().digest_interval.map(Digests::new),
        }
    }

    /// Sets what makes the machine anew, where the program has said it.
    pub(super) fn remade_by(mut self, remake: Option<Remake<M>>) -> Self {
        self.initial.remake = remake;
        self
    }

    /// The last command whose effect the state holds.
    pub(super) fn committed(&self) -> Cursor {
        self.parts.applying.committed()
    }

    /// Applies entries; says how many bytes they were. What a session has applied already is
    /// passed over.
    pub(super) fn apply(&mut self, entries: &[CommittedEntry]) -> Result<usize, Halted> {
        loop {
            let (mut commands, end) = self.decode(entries)?;
            self.check_gapless(entries, commands.is_empty())?;
            self.keep(&commands)?;
            while let Some(digests) = &self.digests {
                let room = digests.room(self.committed().index());
                if commands.len() < room {
                    break;
                }
                let rest = commands.split_off(room);
                self.run_all(core::mem::replace(&mut commands, rest))?;
                self.tell_digest()?;
            }
            self.run_all(commands)?;
            match end {
                End::Reached => break,
                End::Before => {}
                End::Unreadable { last, count } => self.pass_over(last, count),
                End::Undecodable(message) => {
                    self.tell_provider()?;
                    return Err(Halted::Undecodable {
                        index: self.committed().index().next(),
                        message: message.into(),
                    });
                }
            }
        }
        self.tell_provider()?;
        Ok(entries.iter().map(|one| one.entry.body.len()).sum())
    }

    /// The commands that are to be applied next, and why there are no more of them.
    fn decode(&self, entries: &[CommittedEntry]) -> Result<Decoded<M::Command>, Halted> {
        let mut commands = Vec::new();
        let mut unreadable = None;
        let applied = self.committed().index();
        for committed in entries.iter().filter(|committed| committed.count > 0) {
            let Ok(EntryBody::Commands(encoded)) = committed.entry.decode() else {
                let why = "an entry that was checked cannot be read";
                return Err(Halted::Other(why.into()));
            };
            let (term, time) = (committed.entry.term.into(), encoded.time);
            let numbered = encoded
                .iter()
                .zip(Index::from(committed.before).as_u64() + 1..);
            for (bytes, index) in numbered.filter(|(_, index)| applied < *index) {
                match (decode::<M>(&bytes, encoded.is_read_back), unreadable) {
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
                }
            }
        }
        let end = unreadable.map_or(End::Reached, |(last, count)| End::Unreadable {
            last,
            count,
        });
        Ok((commands, end))
    }

    /// Goes on after commands that no member has ever applied.
    fn pass_over(&mut self, last: Cursor, count: u64) {
        let applying = &self.parts.applying;
        let (network, group) = (*applying.network_id(), *applying.group_id());
        self.parts.applying = Applying::new(network, group, last);
        let message = format!(
            "{count} commands up to this one are in an encoding in which their type cannot be read; \
             an earlier version took them, and no member has applied them"
        );
        let index = last.index();
        if !core::mem::replace(&mut self.has_passed_over, true) {
            tracing::warn!(%index, %message, "commands are skipped");
        }
        let shared = &self.parts.outlet.shared;
        shared.metrics.quarantines.increment(count);
        shared.tell(Event::Quarantined { index, message });
    }

    /// Whether commands are missing between the state and the entries that are to be applied.
    fn check_gapless(&self, entries: &[CommittedEntry], is_known: bool) -> Result<(), Halted> {
        let applied = self.committed().index();
        let first = entries.first().map(|first| Index::from(first.before));
        if is_known || first.is_none_or(|before| before <= applied) {
            return Ok(());
        }
        let why =
            format!("commands are missing after {applied}: the state is not what it should be");
        Err(Halted::Other(why.into()))
    }

    /// Appends commands that are to be applied to the program's store. A store that outlives the
    /// process has some of them already, and maybe others that were never committed.
    fn keep(&mut self, commands: &[Committed<M::Command>]) -> Result<(), Halted> {
        if !self.keeps_commands {
            return Ok(());
        }
        let (log, committed) = (&mut *self.parts.log, self.parts.applying.committed());
        let appended = guarded("the store of commands", || {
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
                let Committed {
                    command,
                    term,
                    time,
                } = committed;
                last = log.append_at(command.clone(), *term, *time);
                if last != index {
                    return Err(last);
                }
            }
            Ok(())
        })?;
        appended.map_err(|last| {
            let why = format!("the store of commands is at {last}, where it cannot be");
            Halted::Storage(why.into())
        })
    }

    /// Applies commands, in the way that the members have agreed to.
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
        // After a panic the machine is not used again, or used as it is on every member.
        catch_unwind(AssertUnwindSafe(|| applying.apply(machine, commands))).map_err(|panic| {
            Halted::Panicked {
                index: self.committed().index(),
                message: panic_text(&*panic).into(),
            }
        })
    }

    /// A command is passed over.
    fn quarantine(&self, panicked: &Halted) {
        let Halted::Panicked { index, message } = panicked else {
            return;
        };
        tracing::error!(%index, %message, "state machine panicked: the command is skipped");
        let shared = &self.parts.outlet.shared;
        shared.metrics.quarantines.increment(1);
        shared.tell(Event::Quarantined {
            index: *index,
            message: message.to_string(),
        });
    }

    /// Tells the provider how far the state is.
    fn tell_provider(&mut self) -> Result<(), Halted> {
        let (provider, parts) = (&mut self.provider, &mut self.parts);
        let committed = parts.applying.committed();
        guarded("state synchronisation", || {
            provider.committed(committed, parts);
        })
    }

    /// Makes the state what it was before the first command, if it can be.
    pub(super) fn start_over(&mut self) -> Result<(), Halted> {
        let was_torn = self.is_torn() || self.is_partial && self.parts.touched;
        self.catching_up = None;
        self.is_partial = false;
        self.parts.touched = false;
        if let Some(digests) = &mut self.digests {
            digests.start_over(None);
        }
        if self.committed().is_zero() && !was_torn {
            return Ok(());
        }
        let applying = &self.parts.applying;
        let (network, group) = (*applying.network_id(), *applying.group_id());
        self.parts.applying = Applying::new(network, group, Cursor::zero());
        let (machine, log) = (&mut self.parts.machine, &mut *self.parts.log);
        let initial = &self.initial;
        let started = guarded("state machine", || {
            let started = machine.start_over() || initial.bring_back(machine);
            log.reset_to(Cursor::zero());
            started && log.last().is_zero()
        })?;
        if started {
            return Ok(());
        }
        Err(Halted::CannotStartOver)
    }

    /// Answers a query from the state as it is.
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

/// Reads a command.
///
/// Earlier versions took commands of types that ask for names, which their encoding did not have, and
/// every member stopped at the first of them. Those are told from commands that this member alone
/// cannot read by who wrote them: since commands are read back, there are no such any more.
fn decode<M: StateMachine>(bytes: &[u8], is_read_back: bool) -> Read<M::Command> {
    // The program's code: the commands before the one at which it panics are applied all the same.
    let read = catch_unwind(AssertUnwindSafe(|| match M::Command::decode(bytes) {
        Ok(command) => Read::Command(command),
        Err(_) if !is_read_back && M::Command::lacks_names(bytes) => Read::Never,
        Err(why) => Read::Failed(why.to_string()),
    }));
    read.unwrap_or_else(|panic| Read::Failed(format!("decoding panicked: {}", panic_text(&*panic))))
}

/// Whether a store of commands that outlives the process holds the one that is to be applied.
/// Terms alone do not tell: each side of a group that forms, or forms anew, counts them from one.
fn is_same<C: Command>(held: Option<(C, Term)>, committed: &Committed<C>) -> bool {
    held.is_some_and(|(command, term)| {
        term == committed.term
            && match (command.encode(), committed.command.encode()) {
                (Ok(held), Ok(applied)) => held == applied,
                _ => false,
            }
    })
}

/// Whether anybody ever looks into a store of type `S`.
///
/// Members that lag are fed from the group's own log, and get the state where that was cut. Nobody
/// would look into a copy of it in memory, which would cost as much again.
fn is_looked_into<M: StateMachine, S: Storage<M::Command>>() -> bool {
    let is_own = TypeId::of::<S>() != TypeId::of::<InMemoryLogStore<M::Command>>();
    is_own || !LogReplaySync::<M>::is_that_of_machine()
}

/// What the program's code returns, or the end of the group on this node when it panics.
fn guarded<T>(what: &str, code: impl FnOnce() -> T) -> Result<T, Halted> {
    // Nothing of what the code could have left half done is used after that.
    catch_unwind(AssertUnwindSafe(code)).map_err(|panic| {
        let why = format!("{what} panicked: {}", panic_text(&*panic));
        Halted::Other(why.into())
    })
}

/// What a panic said.
pub(super) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without text".to_owned())
}
