//! [`Machine`], and running one without letting a command stop the group.

use {
    crate::{
        envelope::Body,
        limits::{Millis, RESULT_BYTES, STATE_BYTES, system_time},
        receipt::Outcome,
        status::Halt,
    },
    bytes::Bytes,
    mosaik::{
        Datum, GroupId, NetworkId, PeerId,
        groups::{ApplyContext, Cursor, ResultSlot, StateMachine, Term},
        primitives::Audience,
    },
    std::{
        any::Any,
        io,
        panic::{AssertUnwindSafe, catch_unwind},
        time::SystemTime,
    },
};

/// A state machine for a Byzantine group.
///
/// Anybody can send commands, so `apply` must authorise [`ApplyContext::sender`]. It should
/// validate a command before changing anything: a command that panics is skipped, but the changes
/// that it made until then stay.
///
/// [`save`](StateMachine::save) and [`restore`](StateMachine::restore) are required. The saved
/// state and all results must encode to the same bytes on every node, so use `BTreeMap` instead of
/// `HashMap`. A node that computes other bytes halts with [`Halt::Diverged`]. Only the answers to
/// queries may differ without that; the client then gets [`Outcome::ResultDropped`].
///
/// The group does not use `state_sync`, `start_over`, `digest`, `freeze` or `leadership_preference`.
pub trait Machine: StateMachine {
    /// Returns whether a command is well-formed, without looking at any state. Validators refuse
    /// an envelope with a command that is not. The default accepts every command.
    fn check(command: &Self::Command) -> bool {
        let _ = command;
        true
    }

    /// Called whenever the group's clock has advanced, about ten times a second or more.
    fn tick(&mut self, ctx: &dyn ApplyContext) {
        let _ = ctx;
    }

    /// Says whether the group has left the rules of 0.6.0. Called when that happens, and after every
    /// `restore`, so that a released machine can change its own rules at the same block.
    #[doc(hidden)]
    fn set_upgraded(&mut self, is_upgraded: bool) {
        let _ = is_upgraded;
    }
}

/// What an envelope asks of the machine.
pub(crate) enum Work<M: Machine> {
    Commands(Vec<M::Command>),
    Queries(Vec<M::Query>),
}

impl<M: Machine> Work<M> {
    /// Returns `None` unless every item decodes and passes the machine's check.
    pub(crate) fn decode(Body { is_query, items }: &Body) -> Option<Self> {
        let command = |item: &Bytes| decode_whole(item).filter(M::check);
        let items = items.iter();
        let decoded = contained(|| {
            if *is_query {
                items
                    .map(decode_whole)
                    .collect::<Option<_>>()
                    .map(Self::Queries)
            } else {
                let commands = items.map(command).collect::<Option<_>>();
                commands.map(Self::Commands)
            }
        });
        decoded.ok().flatten()
    }

    /// Returns the outcome of each item.
    pub(crate) fn run(self, machine: &mut M, ctx: &mut Context<'_>) -> Vec<Outcome<Bytes>> {
        let mut room = RESULT_BYTES;
        let mut outcome = |run: &mut dyn FnMut() -> Option<M::QueryResult>| match contained(|| {
            run().map(|result| result.encoded_for(Audience::Bytewise))
        }) {
            Ok(None) => Outcome::Applied(None),
            Ok(Some(Ok(bytes))) if bytes.len() <= room => {
                room -= bytes.len();
                Outcome::Applied(Some(bytes))
            }
            Ok(Some(_)) => Outcome::ResultDropped,
            Err(_) => Outcome::Panicked,
        };
        match self {
            Self::Queries(queries) => {
                let each = queries.into_iter().map(Some);
                each.map(|mut query| outcome(&mut || Some(machine.query(query.take()?))))
                    .collect()
            }
            Self::Commands(commands) => {
                let apply = |mut command: Option<_>| {
                    ctx.commands += 1;
                    ctx.result = ResultSlot::default();
                    outcome(&mut || {
                        machine.apply_batch(command.take(), ctx);
                        ctx.result.take_result()
                    })
                };
                commands.into_iter().map(Some).map(apply).collect()
            }
        }
    }
}

/// Decoding ignores trailing bytes, so the start of another type could pass for a value. Only the
/// lengths are compared, because a hash map encodes in any order.
pub(crate) fn decode_whole<T: Datum>(item: &Bytes) -> Option<T> {
    let value = T::decode(item).ok()?;
    (value.encoded_for(Audience::Bytewise).ok()?.len() == item.len()).then_some(value)
}

/// Runs the program's code, and returns the message if it panics.
pub(crate) fn contained<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic: Box<dyn Any + Send>| {
        let literal = panic.downcast_ref::<&str>().map(ToString::to_string);
        let message = literal.or_else(|| panic.downcast_ref::<String>().cloned());
        message.unwrap_or_else(|| "a panic without a message".to_owned())
    })
}

/// Appends the machine's state to `state`.
pub(crate) fn save(machine: &impl Machine, state: &mut Vec<u8>) -> Result<(), Halt> {
    let len = state.len();
    let mut out = Bounded { state, len };
    supported("save", || machine.save(&mut out))?;
    if out.len > STATE_BYTES {
        return Err(Halt::Machine(format!(
            "its state has {} bytes, and the limit is {STATE_BYTES}",
            out.len
        )));
    }
    Ok(())
}

/// Only counts the bytes of a state that is too large.
struct Bounded<'s> {
    state: &'s mut Vec<u8>,
    len: usize,
}

impl io::Write for Bounded<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.len = self.len.saturating_add(bytes.len());
        if self.len <= STATE_BYTES {
            self.state.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn restore(machine: &mut impl Machine, mut state: &[u8]) -> Result<(), Halt> {
    supported("restore", || machine.restore(&mut state))
}

fn supported(method: &str, call: impl FnOnce() -> io::Result<bool>) -> Result<(), Halt> {
    Err(Halt::Machine(match contained(call) {
        Ok(Ok(true)) => return Ok(()),
        Ok(Ok(false)) => format!("it does not implement `{method}`"),
        Ok(Err(error)) => format!("`{method}` failed: {error}"),
        Err(panic) => format!("`{method}` panicked: {panic}"),
    }))
}

/// What the machine sees while it applies a command.
pub(crate) struct Context<'c> {
    validators: &'c [PeerId],
    group: GroupId,
    network: NetworkId,
    pub(crate) time: Millis,
    /// How many commands have been applied, including the current one.
    pub(crate) commands: u64,
    pub(crate) sender: Option<PeerId>,
    result: ResultSlot,
}

impl<'c> Context<'c> {
    pub(crate) fn new(
        (network, group): (NetworkId, GroupId),
        validators: &'c [PeerId],
        time: Millis,
        commands: u64,
    ) -> Self {
        Self {
            validators,
            group,
            network,
            time,
            commands,
            sender: None,
            result: ResultSlot::default(),
        }
    }
}

impl ApplyContext for Context<'_> {
    fn committed(&self) -> Cursor {
        Cursor::new(self.current_term(), self.commands.into())
    }

    fn log_position(&self) -> Cursor {
        self.committed()
    }

    /// Leaders rotate with every block, so the group has no terms.
    fn current_term(&self) -> Term {
        Term::from(1)
    }

    fn group_id(&self) -> &GroupId {
        &self.group
    }

    fn network_id(&self) -> &NetworkId {
        &self.network
    }

    fn committed_time(&self) -> SystemTime {
        system_time(self.time)
    }

    fn sender(&self) -> Option<PeerId> {
        self.sender
    }

    fn validators(&self) -> &[PeerId] {
        self.validators
    }

    fn result_slot(&self) -> Option<&ResultSlot> {
        Some(&self.result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validity_depends_neither_on_earlier_commands_nor_on_the_release() {
        #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        enum Command {
            Add(u64, u8),
            Adjust(u64, i64),
            Describe(u64, serde_json::Value),
        }

        let rare = Command::Describe(1, serde_json::json!({ "a": 1 }));
        let bytes = rare.encoded_for(Audience::Bytewise).unwrap();
        for _ in 0..100 {
            assert_eq!(
                decode_whole(&Bytes::from_static(&[1, 1, 9])),
                Some(Command::Adjust(1, -5))
            );
        }
        assert_eq!(decode_whole(&bytes), Some(rare));
    }

    #[test]
    fn the_start_of_another_type_is_not_a_value() {
        let text = Datum::encode(&"hello".to_owned()).unwrap();
        assert_eq!(decode_whole::<u64>(&text), None);
        assert_eq!(decode_whole(&text), Some("hello".to_owned()));
    }
}
