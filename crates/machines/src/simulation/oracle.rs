//! [`Oracle`]: records what each entry did on the first member to apply it, and compares every other
//! member, client and reader with that. It relies on none of the replicas' own records.

use {
    super::{
        Promise,
        drives::inspect,
        member::{Name, Process},
        release::Release,
        report::{Broken, Checked},
    },
    crate::{
        Encoded, Error, Keyed, Output, Place, Reply, Skipped, Types,
        context::{Effect, Hashed},
        fingerprint::mix,
        messages::{Kind, Message},
        outputs::{MAX_BYTES, MAX_OUTPUTS},
        program::Applied,
        replica::{Ran, Source},
    },
    bytes::Bytes,
    mosaik_state::topics::Turn,
    std::collections::BTreeMap,
    timers::Timers,
};

mod timers;

/// An outcome or an output. Equal values can have different bytes, as a `HashMap` has.
pub(super) struct Value {
    encoded: Encoded,
    fingerprint: u64,
}

impl Value {
    fn new(types: u64, Hashed { bytes, fingerprint }: Hashed) -> Self {
        Self {
            encoded: Encoded { types, bytes },
            fingerprint,
        }
    }
}

/// Where a command has come from.
enum Author {
    /// Has the command's tag.
    Client(usize),
    /// Has the task's era.
    Leader(u64),
    Shard(u32, Kind),
    Timer(u128),
}

/// A command, which counts unless the member pauses later in the same entry.
struct Record {
    author: Author,
    place: Place,
    command: Encoded,
    result: Result<Applied, Skipped>,
}

/// What has become of a client's command.
enum Fate {
    Open,
    Ran(Value),
    /// The client was told that the command has not run.
    Refused,
}

#[derive(Default)]
pub(super) struct Oracle<'a> {
    releases: &'a [Release],
    /// A hash of each entry's effects, and the member that has applied it first.
    entries: Vec<(u64, Name)>,
    /// Indexed by tag.
    fates: Vec<Fate>,
    /// The tags of each batch, by its session and number.
    batches: BTreeMap<(u128, u64), Vec<usize>>,
    /// The term in which each era's tasks were started.
    terms: BTreeMap<u64, u64>,
    outputs: Vec<Value>,
    /// The named outputs, with their keys.
    pub(super) named: BTreeMap<&'static str, Vec<(Bytes, Value)>>,
    /// The messages for other shards, and from them, by those shards' indices.
    pub(super) sent: BTreeMap<u32, Vec<Message>>,
    pub(super) received: BTreeMap<u32, Vec<Message>>,
    pub(super) timers: Timers,
    pub(super) skips: u64,
    pub(super) client_commands: u64,
    pub(super) leader_commands: u64,
}

fn hash_reply(reply: &Reply) -> u64 {
    match reply {
        Reply::Done => 1,
        Reply::Stale => 2,
        Reply::Roll(_) => 3,
        Reply::NotActivated(_) => 4,
        Reply::OtherVersion => 5,
        Reply::Forgotten(_) => 6,
        Reply::Withheld => 8,
        Reply::Executed(outcomes, _) => outcomes.iter().fold(7, |hash, outcome| {
            mix(hash, outcome.as_ref().map_or(0, |outcome| outcome.types))
        }),
    }
}

impl<'a> Oracle<'a> {
    pub(super) fn new(releases: &'a [Release]) -> Self {
        Self {
            releases,
            ..Self::default()
        }
    }

    /// Returns the tag of a new command.
    pub(super) fn new_command(&mut self) -> usize {
        self.fates.push(Fate::Open);
        self.fates.len() - 1
    }

    pub(super) fn name_batch(&mut self, turn: &Turn, tags: Vec<usize>) {
        self.batches.insert((turn.session, turn.number), tags);
    }

    pub(super) fn begin_era(&mut self, era: u64, term: u64) {
        self.terms.insert(era, term);
    }

    pub(super) const fn entries(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(super) const fn outputs(&self) -> u64 {
        self.outputs.len() as u64
    }

    /// Applies an entry to a process's replica, and checks its effects. No correct clock has passed
    /// `latest_ms`. Returns `None` if the entry has cost the member its state.
    pub(super) fn apply(
        &mut self,
        process: &mut Process,
        entry: &[u8],
        place: Place,
        latest_ms: u64,
    ) -> Checked<Option<Reply>> {
        let (name, index) = (process.name(), process.replica.index() + 1);
        let first = self.entries.get(index as usize - 1).copied();
        let (mut hash, mut records) = (0, Vec::new());
        let mut witness = |ran: &Ran<'_>| {
            hash = ran.result.as_ref().map_or(mix(hash, 1), |applied| {
                let effects = applied.effects.iter().map(Effect::fingerprint);
                effects.fold(mix(hash, applied.outcome.fingerprint), mix)
            });
            if first.is_none() {
                records.push(self.describe(ran));
            }
        };
        let Some(reply) = process.replica.apply_witnessed(entry, place, &mut witness) else {
            return process.check_running().map(|()| None);
        };
        if let Some(why) = process.replica.loss() {
            let facts = format!("entry {index} has had a result on {name}, although {why}");
            return Err(Broken(Promise::Files, facts));
        }
        if reply == Reply::Withheld {
            records.clear();
        }
        let has_run = !records.is_empty();
        for record in records {
            self.record(record, latest_ms)?;
        }
        let hash = mix(hash, hash_reply(&reply));
        match first {
            Some((expected, other)) if expected != hash => {
                let facts = format!(
                    "entry {index} has other outcomes or outputs on {name} than it had on {other}. \
                     The machine may depend on the clock, on the order of a `HashMap` or on a field \
                     that serde skips, or a rule has changed without a new `VERSION`"
                );
                return Err(Broken(Promise::Determinism, facts));
            }
            Some(_) => {}
            None => {
                self.entries.push((hash, name));
                if has_run {
                    self.check_invariants(process)?;
                }
            }
        }
        Ok(Some(reply))
    }

    fn describe(&self, ran: &Ran<'_>) -> Record {
        let author = match ran.source {
            Source::Client { turn, nth, .. } => {
                Author::Client(self.batches[&(turn.session, turn.number)][nth])
            }
            Source::Leader { era } => Author::Leader(era),
            Source::Shard { from, kind } => Author::Shard(from, kind.clone()),
            Source::Timer { name } => Author::Timer(name),
        };
        Record {
            author,
            place: ran.place,
            command: Encoded {
                types: ran.types,
                bytes: ran.command.clone(),
            },
            result: ran.result.clone(),
        }
    }

    fn record(&mut self, record: Record, latest_ms: u64) -> Checked {
        let Record {
            author,
            place,
            command,
            result,
        } = record;
        let types = command.types;
        if let Author::Timer(name) = author {
            self.timers.run(name, latest_ms.min(place.time_ms))?;
        }
        self.skips += u64::from(result.is_err());
        let outcome = result.map(|Applied { outcome, effects }| {
            for effect in effects {
                self.record_effect(effect, types);
            }
            Value::new(types, outcome)
        });
        match (author, outcome) {
            (Author::Shard(from, kind), outcome) => {
                if kind == Kind::Call {
                    self.sent.entry(from).or_default().push(Message {
                        command: command.clone(),
                        kind: Kind::Reply(outcome.map(|outcome| outcome.encoded.bytes)),
                    });
                }
                let received = self.received.entry(from).or_default();
                received.push(Message { command, kind });
                Ok(())
            }
            (Author::Timer(_), _) | (_, Err(_)) => Ok(()),
            (Author::Leader(era), Ok(_)) => {
                self.leader_commands += 1;
                let (own, term) = (self.terms[&era], place.term);
                if own == term {
                    return Ok(());
                }
                let facts = format!("a command of term {own} has run in term {term}");
                Err(Broken(Promise::Terms, facts))
            }
            (Author::Client(tag), Ok(outcome)) => {
                self.client_commands += 1;
                let what = match core::mem::replace(&mut self.fates[tag], Fate::Ran(outcome)) {
                    Fate::Open => return Ok(()),
                    Fate::Ran(_) => "has run twice",
                    Fate::Refused => "has run after its client was told that it had failed",
                };
                Err(Broken(Promise::AtMostOnce, format!("command {tag} {what}")))
            }
        }
    }

    fn record_effect(&mut self, effect: Effect, types: u64) {
        match effect {
            Effect::Output(output) => self.outputs.push(Value::new(types, output)),
            Effect::NamedOutput { name, key, output } => {
                let outputs = self.named.entry(name).or_default();
                outputs.push((key, Value::new(types, output)));
            }
            Effect::Message {
                to,
                wants_reply,
                command,
            } => self.sent.entry(to).or_default().push(Message {
                command: Value::new(types, command).encoded,
                kind: if wants_reply { Kind::Call } else { Kind::Send },
            }),
            Effect::Timer { name, due_ms, .. } => self.timers.set(name, due_ms),
            Effect::Cancellation(name) => self.timers.cancel(name),
        }
    }

    pub(super) fn check_invariants(&self, process: &Process) -> Checked {
        let Some(machine) = process.replica.machine() else {
            return Ok(());
        };
        let mut invariants = self.releases[process.release].invariants.iter();
        inspect(|| invariants.try_for_each(|check| check(machine))).map_err(|why| {
            let (name, index) = (process.name(), process.replica.index());
            Broken(
                Promise::Invariant,
                format!("on {name} at entry {index}: {why}"),
            )
        })
    }

    /// Returns whether `found` is `value`. `hash` computes its fingerprint with its version's build.
    fn is_same(
        &self,
        value: &Value,
        found: &Encoded,
        hash: impl Fn(&Release, &Types) -> Option<u64>,
    ) -> bool {
        let mut hashes = self.releases.iter().filter_map(|release| {
            let types = &release.build.as_ref().ok()?.types;
            (types.id() == found.types).then(|| hash(release, types))?
        });
        value.encoded == *found
            || value.encoded.types == found.types && hashes.next() == Some(value.fingerprint)
    }

    /// Checks what a client is told. A command with an id may also run through another call.
    pub(super) fn answer(
        &mut self,
        tag: usize,
        has_id: bool,
        outcome: &Result<Encoded, Error>,
    ) -> Checked {
        let what = match (outcome, &self.fates[tag]) {
            (Ok(found), Fate::Ran(value)) => {
                let hash = |it: &Release, types: &Types| (it.hash_outcome)(types, &found.bytes);
                if self.is_same(value, found, hash) {
                    return Ok(());
                }
                "has had another outcome than its client got"
            }
            (Ok(_), _) => "has not run, but its client got an outcome",
            (Err(Error::IdInUse), _) => "was refused, although no other command has its id",
            (Err(why), _) if has_id || why.has_run() != Some(false) => return Ok(()),
            (Err(_), Fate::Ran(_)) => "has run, but its client was told that it had failed",
            (Err(_), _) => {
                self.fates[tag] = Fate::Refused;
                return Ok(());
            }
        };
        Err(Broken(Promise::AtMostOnce, format!("command {tag} {what}")))
    }

    /// Checks the output that a reader gets after the first `count`.
    pub(super) fn check_output(&self, count: u64, output: &Output) -> Checked {
        let found = &output.value;
        let hash = |it: &Release, types: &Types| (it.hash_output)(types, &found.bytes);
        let expected = self.outputs.get(count as usize);
        let number = output.link.count;
        if number == count + 1 && expected.is_some_and(|it| self.is_same(it, found, hash)) {
            return Ok(());
        }
        let facts = format!("after {count} outputs, the reader got a wrong one, numbered {number}");
        Err(Broken(Promise::Outputs, facts))
    }

    /// Checks the named output that a topic gets after the first `count` of this shard.
    pub(super) fn check_named(&self, name: &str, count: u64, output: &Output<Keyed>) -> Checked {
        let Keyed { key, output: found } = &output.value;
        let hash = |release: &Release, types: &Types| (release.hash_output)(types, &found.bytes);
        let expected = self.named.get(name).and_then(|all| all.get(count as usize));
        if expected.is_some_and(|(own, value)| own == key && self.is_same(value, found, hash))
            && output.link.count == count + 1
        {
            return Ok(());
        }
        let facts = format!("after {count} outputs, the topic {name:?} got a wrong one");
        Err(Broken(Promise::Outputs, facts))
    }

    /// Returns whether the members cannot keep all outputs after the first `count`.
    pub(super) fn exceeds_tail(&self, count: u64) -> bool {
        let later = &self.outputs[count as usize..];
        let bytes: usize = later.iter().map(|value| value.encoded.bytes.len()).sum();
        later.len() > MAX_OUTPUTS || bytes > MAX_BYTES
    }
}
