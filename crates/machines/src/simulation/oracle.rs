//! [`Oracle`]: records what each entry did on the first member to apply it, and compares every other
//! member, client and reader with that. It relies on none of the replicas' own records.

use {
    super::{
        Promise,
        member::{Name, Process},
        release::Release,
        report::{Broken, Checked},
    },
    crate::{
        Batch, Encoded, Error, Origin, Output, Place, Reply, Types,
        build::Effects,
        fingerprint::mix,
        outputs::{MAX_BYTES, MAX_OUTPUTS},
    },
    bytes::Bytes,
    mosaik_state::topics::Turn,
    std::collections::BTreeMap,
};

/// An outcome or an output. Equal values can have different bytes, as a `HashMap` has.
struct Value {
    encoded: Encoded,
    fingerprint: u64,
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
    /// The commands for other shards, and from them, by those shards' indices.
    pub(super) sent: BTreeMap<u32, Vec<Encoded>>,
    pub(super) received: BTreeMap<u32, Vec<Encoded>>,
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
        Reply::Executed(outcomes, _) => outcomes.iter().fold(7, |hash, outcome| {
            mix(
                hash,
                outcome
                    .as_ref()
                    .map_or_else(|why| *why as u64, |it| it.types),
            )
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

    /// Applies an entry to a process's replica, and checks its effects.
    pub(super) fn apply(
        &mut self,
        process: &mut Process,
        entry: &[u8],
        place: Place,
    ) -> Checked<Reply> {
        let (name, index) = (process.name(), process.replica.index() + 1);
        let first = self.entries.get(index as usize - 1).copied();
        let (mut hash, mut has_run, mut recorded) = (0, false, Ok(()));
        let mut witness = |batch: &Batch, nth: usize, effects: &Effects| {
            has_run = true;
            hash = mix(mix(hash, nth as u64), effects.fingerprint);
            hash = effects
                .outputs
                .iter()
                .fold(hash, |hash, it| mix(hash, it.1));
            let messages = effects.messages.iter();
            hash = messages.fold(hash, |hash, (to, _, fingerprint)| {
                mix(mix(hash, (*to).into()), *fingerprint)
            });
            if first.is_none() && recorded.is_ok() {
                recorded = self.record(batch, nth, effects, place);
            }
        };
        let Some(reply) = process.replica.apply_witnessed(entry, place, &mut witness) else {
            return Err(process.check_running().expect_err("it has stopped"));
        };
        recorded?;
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
        Ok(reply)
    }

    fn record(&mut self, batch: &Batch, nth: usize, effects: &Effects, place: Place) -> Checked {
        let value = |bytes: &Bytes, fingerprint| Value {
            encoded: Encoded {
                types: batch.types,
                bytes: bytes.clone(),
            },
            fingerprint,
        };
        let outputs = effects.outputs.iter();
        (self.outputs).extend(outputs.map(|(bytes, fingerprint)| value(bytes, *fingerprint)));
        for (to, command, _) in &effects.messages {
            self.sent
                .entry(*to)
                .or_default()
                .push(value(command, 0).encoded);
        }
        match &batch.origin {
            Origin::Shard(from) => {
                let commands = batch.orders.iter().flatten();
                let commands = commands.map(|order| value(&order.command, 0).encoded);
                self.received.entry(*from).or_default().extend(commands);
                Ok(())
            }
            Origin::Leader { era } => {
                self.leader_commands += 1;
                let (own, term) = (self.terms[era], place.term);
                if own == term {
                    return Ok(());
                }
                let facts = format!("a command of term {own} has run in term {term}");
                Err(Broken(Promise::Terms, facts))
            }
            Origin::Client { turn, .. } => {
                self.client_commands += 1;
                let tag = self.batches[&(turn.session, turn.number)][nth];
                let ran = Fate::Ran(value(&effects.outcome, effects.fingerprint));
                let what = match core::mem::replace(&mut self.fates[tag], ran) {
                    Fate::Open => return Ok(()),
                    Fate::Ran(_) => "has run twice",
                    Fate::Refused => "has run after its client was told that it had failed",
                };
                Err(Broken(Promise::AtMostOnce, format!("command {tag} {what}")))
            }
        }
    }

    pub(super) fn check_invariants(&self, process: &Process) -> Checked {
        let Some(machine) = process.replica.machine() else {
            return Ok(());
        };
        let mut invariants = self.releases[process.release].invariants.iter();
        invariants
            .try_for_each(|check| check(machine))
            .map_err(|why| {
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

    /// Returns whether the members cannot keep all outputs after the first `count`.
    pub(super) fn exceeds_tail(&self, count: u64) -> bool {
        let later = &self.outputs[count as usize..];
        let bytes: usize = later.iter().map(|value| value.encoded.bytes.len()).sum();
        later.len() > MAX_OUTPUTS || bytes > MAX_BYTES
    }
}
