//! Runs one command of the program, and records its effects in the ledger.

use {
    super::{Ledger, Place, Replica},
    crate::{
        Encoded, Keyed, Skipped, Stopped,
        context::{Call, Cause, Effect, Hashed},
        fingerprint::mix,
        history::{self, Origin},
        messages::{Kind, Message},
        panics, planted,
        program::{Applied, Input, Program},
        schedule::Timer,
    },
    bytes::Bytes,
    core::sync::atomic::Ordering,
    mosaik_state::topics::Turn,
    serde::{Deserialize, Serialize},
};

/// Why an entry was not applied to its end.
pub(super) enum Interruption {
    Paused,
    Stopped(Stopped),
}

impl From<Stopped> for Interruption {
    fn from(why: Stopped) -> Self {
        Self::Stopped(why)
    }
}

/// Who learns that a command has been skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    /// A client with credentials or a token.
    Service(String),
    /// Any other client, by the upper half of its sessions' numbers.
    Node(u64),
    /// The leader's task.
    Leader,
    /// The shard with this index.
    Shard(u32),
}

impl Caller {
    /// Returns the client that has this service, or else this session.
    pub fn client(sender: Option<&str>, turn: &Turn) -> Self {
        let node = Self::Node((turn.session >> 64) as u64);
        sender.map_or(node, |name| Self::Service(name.to_owned()))
    }
}

/// Where a command comes from.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "simulation"), expect(dead_code))]
pub(crate) enum Source<'a> {
    Client {
        turn: &'a Turn,
        /// The command's place in its batch.
        nth: usize,
        sender: Option<&'a str>,
    },
    Leader {
        era: u64,
    },
    Shard {
        from: u32,
        kind: &'a Kind,
    },
    Timer {
        name: u128,
    },
}

impl Source<'_> {
    pub(crate) const fn cause(self) -> Cause {
        match self {
            Self::Client { .. } => Cause::Client,
            Self::Leader { .. } => Cause::Leader,
            Self::Shard { kind, .. } => match kind {
                Kind::Send => Cause::Send,
                Kind::Call => Cause::Call,
                Kind::Reply(_) => Cause::Reply,
            },
            Self::Timer { .. } => Cause::Timer,
        }
    }

    pub(super) fn caller(self) -> Option<Caller> {
        match self {
            Self::Client { turn, sender, .. } => Some(Caller::client(sender, turn)),
            Self::Leader { .. } => Some(Caller::Leader),
            Self::Shard {
                from,
                kind: Kind::Call,
            } => Some(Caller::Shard(from)),
            Self::Shard { .. } | Self::Timer { .. } => None,
        }
    }
}

/// A command that has run, or has been skipped.
#[cfg_attr(not(feature = "simulation"), expect(dead_code))]
pub(crate) struct Ran<'a> {
    pub(crate) source: Source<'a>,
    pub(crate) place: Place,
    /// The id of the active version.
    pub(crate) types: u64,
    pub(crate) command: &'a Bytes,
    pub(crate) result: &'a Result<Applied, Skipped>,
}

/// Sees each command.
pub(super) type Witness<'a> = &'a mut dyn FnMut(&Ran<'_>);

impl Replica {
    /// Runs `code`, which changes the program's state, at the entry's next position. Pauses if the
    /// code panics. Leaves the code out if that position is being skipped.
    pub(super) fn guarded<T>(
        &mut self,
        source: Option<Source<'_>>,
        code: impl FnOnce(&mut dyn Program) -> Result<T, Stopped>,
    ) -> Result<Result<T, Skipped>, Interruption> {
        let position = self.own.position;
        self.own.position += 1;
        let caller = || source.and_then(Source::caller);
        if let Some(skip) = self.undo.skip_at(position) {
            skip.caller = caller();
            let location = skip.location.clone();
            return Ok(Err(Skipped { location }));
        }
        let mut panic = None;
        if !self.own.unwanted.contains(&position) {
            // This is the only trace of a command that aborts the process.
            tracing::trace!(shard = self.ledger.shard.index, position, "a command runs");
            let program = self.program.as_deref_mut();
            let program = program.expect("a machine with a version has a program");
            self.own.running.store(position, Ordering::Relaxed);
            let result = panics::catch(|| code(program));
            self.own.running.store(0, Ordering::Relaxed);
            self.own.shelf.check();
            match result {
                Ok(result) => return Ok(Ok(result?)),
                Err(found) => panic = Some(found),
            }
        }
        self.pause(position, caller().is_some(), panic);
        Err(Interruption::Paused)
    }

    /// Applies a command that is encoded in the active version, and returns its outcome.
    pub(super) fn command(
        &mut self,
        command: &Bytes,
        source: Source<'_>,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Result<Hashed, Skipped>, Interruption> {
        let ledger = &self.ledger;
        let active = ledger.versions.active().expect("the caller has checked");
        let (types, mut sender, mut reply) = (active.id(), None, None);
        match source {
            Source::Client { sender: name, .. } => sender = name,
            Source::Shard {
                kind: Kind::Reply(outcome),
                ..
            } => reply = Some(outcome),
            _ => {}
        }
        let call = Call {
            version: active.version(),
            time_ms: place.time_ms,
            sender,
            cause: source.cause(),
            shard: ledger.shard,
            has_room_for_timers: ledger.schedule.has_room(ledger.is_on_servers()),
            effects: Vec::new(),
            misfit: None,
        };
        let input = Input { command, reply };
        let result = self.guarded(Some(source), |program| program.apply(input, call))?;
        witness(&Ran {
            source,
            place,
            types,
            command,
            result: &result,
        });
        if self.ledger.history.is_kept() {
            let origin = match source {
                Source::Client { nth, .. } => Origin::Client(nth),
                Source::Leader { .. } => Origin::Leader(command.clone()),
                Source::Timer { .. } => Origin::Timer(command.clone()),
                Source::Shard { from, kind } => Origin::Shard(from, kind.clone(), command.clone()),
            };
            let outcome = result.as_ref().map(|applied| &applied.outcome.bytes);
            self.own.ran.push(history::Ran::new(origin, outcome));
        }
        Ok(result.map(|Applied { outcome, effects }| {
            self.ledger.record(&outcome, effects, types, place);
            outcome
        }))
    }
}

impl Ledger {
    pub(super) const fn is_on_servers(&self) -> bool {
        self.lineage.is_some()
    }

    /// Returns whether any command must wait, because a topic is behind.
    pub(super) fn lacks_room_for_outputs(&self) -> bool {
        self.outbox.is_full() || self.named.is_full()
    }

    /// Returns whether the commands of clients, the leader and timers must wait.
    pub(super) fn is_full(&self) -> bool {
        self.lacks_room_for_outputs() || self.exchange.is_full()
    }

    fn record(&mut self, outcome: &Hashed, mut effects: Vec<Effect>, types: u64, place: Place) {
        let (era, time_ms) = (self.era, place.time_ms);
        let encoded = |bytes| Encoded { types, bytes };
        self.audit.note_change(outcome.fingerprint);
        // The digests in stored logs cover a command's outputs before its messages.
        effects.sort_by_key(|effect| !matches!(effect, Effect::Output(_)));
        for effect in effects {
            let fingerprint = effect.fingerprint();
            self.audit.note_change(fingerprint);
            match effect {
                Effect::Output(output) => {
                    let output = encoded(output.bytes);
                    self.outbox.push(output, fingerprint, era, time_ms);
                }
                Effect::NamedOutput { name, key, output } => {
                    let output = encoded(output.bytes);
                    let outbox = self.named.outbox(name);
                    outbox.push(Keyed { key, output }, fingerprint, era, time_ms);
                }
                Effect::Message {
                    to,
                    wants_reply,
                    command: Hashed { bytes, fingerprint },
                } => {
                    let message = Message {
                        command: encoded(bytes),
                        kind: if wants_reply { Kind::Call } else { Kind::Send },
                    };
                    self.exchange.send(to, message, fingerprint, era, time_ms);
                }
                Effect::Timer {
                    name,
                    due_ms,
                    command,
                } => {
                    let command = encoded(command.bytes);
                    self.schedule.set(due_ms, Timer { name, command });
                }
                Effect::Cancellation(_) if planted("ignores-cancellations") => {}
                Effect::Cancellation(name) => self.schedule.cancel(name),
            }
        }
    }
}

impl Effect {
    /// Returns the hash that digests cover, which is the same in every build.
    pub(crate) fn fingerprint(&self) -> u64 {
        match self {
            Self::Output(output) => output.fingerprint,
            Self::NamedOutput { name, key, output } => {
                let bytes = name.bytes().chain([0]).chain(key.iter().copied());
                bytes.map(u64::from).fold(output.fingerprint, mix)
            }
            Self::Message {
                to,
                wants_reply,
                command,
            } => mix(
                command.fingerprint,
                u64::from(*to) | u64::from(*wants_reply) << 32,
            ),
            Self::Timer {
                name,
                due_ms,
                command,
            } => mix(mix(command.fingerprint, *name as u64), *due_ms),
            Self::Cancellation(name) => *name as u64,
        }
    }
}
