//! [`Rewriter`]: turns the commands of the losing side into those that the winner gets.

use {
    super::{Carried, Form, Journal, Past, Rules, Trailer, expiry::Timeline},
    crate::collections::state::{
        Cx, Fingerprint, Notes, State,
        snapshot::{Command, Content, encode},
    },
    bytes::Bytes,
};

/// Whether a version that does not merge by effect applies this command as this version does.
pub(crate) fn is_portable<S: State>(command: &[u8]) -> bool {
    match postcard::take_from_bytes::<Command<'_, S::Operation<'_>>>(command) {
        Ok((Command::Guarded(..) | Command::RaiseTokens(_), _)) => false,
        Ok((_, trailer)) => Trailer::read(trailer).is_none_or(|trailer| trailer.ttls.is_empty()),
        Err(_) => true,
    }
}

/// A private copy of the losing side's state.
#[derive(Clone)]
pub(crate) struct Rewriter<S> {
    pub(crate) content: Content<S>,
    pub(crate) journal: Journal,
}

impl<S: State> Rewriter<S> {
    /// Applies the next command to the copy, to learn its effect.
    pub(crate) fn apply(&mut self, command: &[u8], cx: Cx) {
        let mut notes = Notes::default();
        self.content.apply(command, cx, &mut notes);
        self.journal.add(cx.index, &mut notes.findings);
    }

    /// Rewrites consecutive commands one to one, starting at index `first`. Together they grow by
    /// at most `room` bytes. Without `can_guard`, all results are [portable](is_portable).
    pub(crate) fn rewrite(
        &self,
        first: u64,
        commands: &[Bytes],
        mut room: usize,
        can_guard: bool,
    ) -> Vec<Bytes> {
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
            room += command.len();
            // If what it found is too large to send, it is treated as unknown.
            let mut attempts = [found.as_deref(), None].into_iter().map(|found| {
                let past = Past {
                    found,
                    expired: &expired,
                    can_guard,
                };
                self.rewrite_one(index, command, past, &timeline)
            });
            let rewritten = attempts
                .find(|rewritten| rewritten.len() <= room)
                .unwrap_or_else(|| Self::displace(command));
            room = room.saturating_sub(rewritten.len());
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
            // The token was checked on this side. On the other it may belong to another history of
            // the lock, and would shut out the rightful holders.
            Ok((
                Command::Operate(schema, operation)
                | Command::Fenced(_, schema, operation)
                | Command::Guarded(schema, operation),
                trailer,
            )) => (schema, operation, Trailer::read(trailer)),
            Ok((Command::RaiseTokens(_), _)) => return self.raise_tokens(past),
            Ok((Command::Declare(_) | Command::Tick | Command::Displaced(..), _)) | Err(_) => {
                return command.to_vec();
            }
        };
        if S::Merge::grants(&operation) {
            return self.raise_tokens(past);
        }
        let carried = match (self.content.had_effect(index), trailer) {
            (Some(false), None) => None,
            (Some(true), earlier) => S::Merge::carry(operation, past).map(|mut carried| {
                carried.trailer.is_blind |= earlier.is_some_and(|earlier| earlier.is_blind);
                if past.can_guard && past.found.is_some() {
                    carried.trailer.ttls = timeline.ttls(index, &carried.operation);
                }
                carried
            }),
            // An earlier merge displaced it, or its outcome is forgotten.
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

    /// A lease ends with the merge, but later tokens have to exceed the one that it had.
    fn raise_tokens(&self, past: Past<'_>) -> Vec<u8> {
        let timers = self.content.state.timers().filter(|_| past.can_guard);
        Self::pack(&timers.map_or(Command::Tick, |timers| {
            Command::RaiseTokens(timers.token(self.content.version))
        }))
    }

    /// A command that only reports this one, and is no larger.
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
