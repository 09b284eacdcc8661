//! [`Rewriter`]: rewrites the losing side's commands so that the winning side can apply them.

use {
    super::{Carried, Form, Journal, Past, Rules, Trailer, expiry::Timeline},
    crate::collections::{
        Cx, Fingerprint, Notes, State,
        snapshot::{Command, Content, encode},
    },
    bytes::Bytes,
};

/// Rewrites commands for a merge, using a private copy of the losing side's state.
#[derive(Clone)]
pub struct Rewriter<S> {
    pub content: Content<S>,
    pub journal: Journal,
}

impl<S: State> Rewriter<S> {
    /// Applies the next command to this rewriter's copy of the state and records what it changed.
    pub fn apply(&mut self, command: &[u8], cx: Cx) {
        let mut notes = Notes::default();
        self.content.apply(command, cx, &mut notes);
        self.journal.add(cx.index, &mut notes.findings);
    }

    /// Rewrites each of `commands`, which start at log index `first`. Their total size grows by at
    /// most `spare` bytes.
    pub fn rewrite(&self, first: u64, commands: &[Bytes], mut spare: usize) -> Vec<Bytes> {
        let expired = self.journal.expired();
        let timeline = Timeline::new(&self.content, &self.journal);
        let rewritten = commands.iter().zip(first..).map(|(command, index)| {
            let found = self.journal.found(index);
            let alive = self.journal.read(index);
            let expired = |key: &[u8]| {
                let all = expired.get(key).filter(|_| !alive.contains(key))?;
                let earlier = &all[..all.partition_point(|(at, _)| *at <= index)];
                earlier.last().map(|(_, item)| item.clone())
            };
            spare += command.len();
            // Sessions belong to one side's log. A skipped repeat had no effect, and so is not carried.
            let command = match crate::collections::sessions::untagged(command) {
                crate::collections::sessions::END => &[][..],
                command => command,
            };
            // First try to include the items that the write replaced (`found`). If the result does
            // not fit in `spare`, try again without them.
            let mut attempts = [found.as_deref(), None].into_iter().map(|found| {
                let past = Past {
                    found,
                    expired: &expired,
                };
                self.rewrite_one(index, command, past, &timeline)
            });
            let rewritten = attempts
                .find(|rewritten| rewritten.len() <= spare)
                .unwrap_or_else(|| Self::displace(command));
            spare = spare.saturating_sub(rewritten.len());
            rewritten.into()
        });
        rewritten.collect()
    }

    fn rewrite_one<'a>(
        &self,
        index: u64,
        command: &'a [u8],
        past: Past<'a>,
        timeline: &Timeline<'_, S>,
    ) -> Vec<u8> {
        let (schema, operation, trailer) = match postcard::take_from_bytes(command) {
            // Drop the fencing token, which the losing side has already checked. The winning side
            // issued its own tokens, and would reject their holders' writes after seeing a higher
            // one.
            Ok((
                Command::Operate(schema, operation)
                | Command::Fenced(_, schema, operation)
                | Command::Guarded(schema, operation),
                trailer,
            )) => (schema, operation, Trailer::read(trailer)),
            // The winning side keeps its own salt.
            Ok((Command::RaiseTokens(_) | Command::Salt(_), _)) => return self.raise_tokens(),
            Ok((Command::Transition(it), _))
                if !it.is_carried() || self.content.had_effect(index) == Some(false) =>
            {
                return Self::pack(&Command::Tick);
            }
            Ok((
                Command::Transition(_)
                | Command::Declare(_)
                | Command::Tick
                | Command::Raise(_)
                | Command::Displaced(..),
                _,
            ))
            | Err(_) => {
                return command.to_vec();
            }
        };
        let operation = S::Merge::anchor(&self.content.state, operation);
        if let Some(carried) = S::Merge::carry_effect(&self.content, &operation, past) {
            return Self::pack_carried(schema, carried);
        }
        if S::Merge::grants(&operation) {
            return self.raise_tokens();
        }
        let carried = match (self.content.had_effect(index), trailer) {
            (Some(false), None) => None,
            (Some(true), earlier) => S::Merge::carry(operation, past).map(|mut carried| {
                carried.trailer.is_blind |= earlier.is_some_and(|earlier| earlier.is_blind);
                if past.found.is_some() {
                    carried.trailer.ttls = timeline.ttls(index, &carried.operation);
                }
                carried
            }),
            // An earlier merge rejected this write, or its outcome is unknown, so report it as a
            // conflict instead of applying it.
            (_, trailer) => Some(Carried {
                trailer: Trailer {
                    ttls: Vec::new(),
                    ..trailer.unwrap_or_default()
                },
                ..Carried::new(Form::Displaced, operation)
            }),
        };
        carried.map_or_else(
            || Self::pack(&Command::Tick),
            |carried| Self::pack_carried(schema, carried),
        )
    }

    /// Builds a command that raises the winning side's fencing tokens above the losing side's.
    fn raise_tokens(&self) -> Vec<u8> {
        let timers = self.content.state.timers();
        Self::pack(&timers.map_or(Command::Tick, |timers| {
            Command::RaiseTokens(timers.token(self.content.version))
        }))
    }

    /// Converts `command` into one that is only reported as a conflict, and not applied. The result
    /// is never longer than `command`.
    fn displace(command: &[u8]) -> Vec<u8> {
        Self::pack(&match postcard::from_bytes(command) {
            Ok(
                Command::Operate(schema, operation)
                | Command::Fenced(_, schema, operation)
                | Command::Guarded(schema, operation),
            ) => Command::Displaced(schema, operation),
            _ => Command::Tick,
        })
    }

    fn pack_carried(schema: Fingerprint, carried: Carried<S::Operation<'_>>) -> Vec<u8> {
        let schema = carried.schema.unwrap_or(schema);
        let command = Self::pack(&match carried.form {
            Form::Plain => Command::Operate(schema, carried.operation),
            Form::Guarded => Command::Guarded(schema, carried.operation),
            Form::Displaced => Command::Displaced(schema, carried.operation),
        });
        carried.trailer.append_to(command)
    }

    fn pack(command: &Command<'_, S::Operation<'_>>) -> Vec<u8> {
        encode(command).expect("numbers and bytes can be encoded")
    }
}
