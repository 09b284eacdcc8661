//! The state machine of the simulation, and the [`Judge`] that watches all its replicas.

use {
    crate::{
        ExecuteError, Machine, Receipt,
        envelope::{Envelope, Sealing},
        limits::{Millis, millis},
    },
    bytes::Bytes,
    core::{fmt::Debug, marker::PhantomData},
    mosaik::{
        Digest, PeerId, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    parking_lot::Mutex,
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::{
        collections::{BTreeMap, BTreeSet},
        io,
        sync::Arc,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// Two replicas have different commands or states at one position.
    Disagreement,
    AppliedTwice,
    /// A command was applied that its sender did not submit, or that fails the check.
    Unauthored,
    /// The group's clock passed every honest clock.
    ClockAhead,
    /// The clock passed the time at which all honest validators had a command, without it.
    PassedOver,
    OpenedEarly,
    /// A validator sent its share of a key before the block was final.
    SharedEarly,
    /// Commands that were sealed until one time were not applied in the order that their key decides.
    ChosenOrder,
    /// One sender has far more than its share of the timed envelopes.
    Hogged,
    /// A client believed a receipt or a refusal that was not true.
    FalseAnswer,
    /// A node or a client took others for the validators than a quorum has voted for.
    Usurped,
    /// A node has kept what its share of an earlier epoch is made of.
    KeptShare,
    Halted,
    Stalled,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Command<K> {
    pub(super) tag: u64,
    pub(super) kind: K,
    pub(super) padding: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Normal,
    Panics,
    FailsCheck,
}

/// [`Kind`] in the next version of the program.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum LaterKind {
    Normal,
    Panics,
    FailsCheck,
    Added,
}

impl From<LaterKind> for Kind {
    fn from(kind: LaterKind) -> Self {
        match kind {
            LaterKind::Normal | LaterKind::Added => Self::Normal,
            LaterKind::Panics => Self::Panics,
            LaterKind::FailsCheck => Self::FailsCheck,
        }
    }
}

pub(super) trait Kinds:
    Copy + Debug + Into<Kind> + Serialize + DeserializeOwned + Send + Sync + 'static
{
}

impl Kinds for Kind {}
impl Kinds for LaterKind {}

/// A command that a client has submitted.
struct Issued {
    envelope: Envelope,
    /// When each honest validator admitted the envelope, by its own clock.
    admitted: BTreeMap<PeerId, Millis>,
    /// Whether a validator refused the envelope, or lost its pool.
    is_excused: bool,
    /// Whether the group may not know the command's variant yet.
    is_premature: bool,
    position: Option<u64>,
    is_reported_unapplied: bool,
}

#[derive(Default)]
pub(super) struct Judge {
    /// The honest validators, as of the epoch in which the next commands are ordered.
    pub(super) honest: Vec<PeerId>,
    pub(super) fastest_clock: Millis,
    issued: BTreeMap<u64, Issued>,
    tags: BTreeMap<Digest, u64>,
    /// The hash of all commands up to each position.
    history: BTreeMap<u64, Digest>,
    pub(super) violation: Option<(Violation, String)>,
}

impl Judge {
    pub(super) fn fail(&mut self, violation: Violation, detail: String) {
        self.violation.get_or_insert((violation, detail));
    }

    pub(super) fn issue(&mut self, tag: u64, envelope: &Envelope, is_premature: bool) {
        let issued = Issued {
            envelope: envelope.clone(),
            admitted: BTreeMap::new(),
            is_excused: is_premature,
            is_premature,
            position: None,
            is_reported_unapplied: false,
        };
        self.tags.insert(envelope.id, tag);
        self.issued.insert(tag, issued);
    }

    pub(super) fn has_applied(&self, tag: u64) -> bool {
        self.issued
            .get(&tag)
            .is_some_and(|it| it.position.is_some())
    }

    fn by_id(&mut self, id: &Digest) -> Option<&mut Issued> {
        self.issued.get_mut(self.tags.get(id)?)
    }

    pub(super) fn admitted(&mut self, id: &Digest, validator: PeerId, at: Millis) {
        if self.honest.contains(&validator)
            && let Some(issued) = self.by_id(id)
        {
            issued.admitted.entry(validator).or_insert(at);
        }
    }

    /// Releases the group from ordering this envelope in time, or else every envelope so far.
    pub(super) fn excuse(&mut self, id: Option<&Digest>) {
        match id {
            Some(id) => self
                .by_id(id)
                .into_iter()
                .for_each(|it| it.is_excused = true),
            None => self.issued.values_mut().for_each(|it| it.is_excused = true),
        }
    }

    pub(super) fn answered(&mut self, tag: u64, answer: &Result<Receipt<u64>, ExecuteError>) {
        let Some(issued) = self.issued.get_mut(&tag) else {
            if !answer.as_ref().is_ok_and(|it| it.is_query() != Some(false)) {
                self.fail(
                    Violation::FalseAnswer,
                    format!("{answer:?} for query {tag}"),
                );
            }
            return;
        };
        issued.is_reported_unapplied = answer.is_err();
        let is_true = match answer {
            Ok(receipt) => {
                issued.position.is_some() && receipt.result() == issued.position.as_ref()
            }
            Err(ExecuteError::Invalid) => issued.is_premature && issued.position.is_none(),
            Err(error) => *error == ExecuteError::Expired && issued.position.is_none(),
        };
        if !is_true {
            let detail = format!("{answer:?} for {tag} at {:?}", issued.position);
            self.fail(Violation::FalseAnswer, detail);
        }
    }

    /// Checks the order within each slot whose key is among these.
    pub(super) fn check_slots(&mut self, label_keys: &BTreeSet<Bytes>) {
        let timed = self.issued.values().filter(|it| it.envelope.is_timed());
        let draw = |it: &Issued| {
            let key = label_keys
                .iter()
                .find(|key| it.envelope.open(key).is_some())?;
            Some((it.envelope.head.expiry, it.envelope.id.derive(key)))
        };
        let by_draw: BTreeMap<_, _> = timed
            .filter_map(|it| it.position.and_then(|at| Some((draw(it)?, at))))
            .collect();
        if !by_draw.values().is_sorted() {
            self.fail(Violation::ChosenOrder, format!("{by_draw:?}"));
        }
    }

    pub(super) fn compare(&mut self, (position, state): (u64, Digest)) {
        if *self.history.entry(position).or_insert(state) != state {
            self.fail(Violation::Disagreement, format!("at {position}"));
        }
    }

    fn applied(&mut self, tag: u64, sender: Option<PeerId>, position: u64) {
        let is_senders = |it: &&mut Issued| Some(it.envelope.head.sender) == sender;
        let Some(issued) = self.issued.get_mut(&tag).filter(is_senders) else {
            return self.fail(Violation::Unauthored, format!("tag {tag}"));
        };
        let head = issued.envelope.head;
        let violation = if *issued.position.get_or_insert(position) != position {
            Violation::AppliedTwice
        } else if issued.is_reported_unapplied {
            Violation::FalseAnswer
        } else if head.sealing == Sealing::UntilExpiry && head.expiry > self.fastest_clock {
            Violation::OpenedEarly
        } else {
            return;
        };
        self.fail(violation, format!("tag {tag} at {position}"));
    }

    pub(super) fn ticked(&mut self, time: Millis) {
        if time > self.fastest_clock {
            self.fail(
                Violation::ClockAhead,
                format!("{time} > {}", self.fastest_clock),
            );
        }
        let is_overdue = |issued: &Issued| {
            let (head, by_all) = (issued.envelope.head, issued.admitted.values().max());
            issued.admitted.len() == self.honest.len()
                && by_all.is_some_and(|at| *at < time.min(head.expiry))
                && (head.sealing != Sealing::UntilExpiry || head.expiry <= time)
                && !issued.is_excused
                && issued.position.is_none()
        };
        if let Some((tag, _)) = self.issued.iter().find(|(_, it)| is_overdue(it)) {
            self.fail(Violation::PassedOver, format!("tag {tag} at {time}"));
        }
    }
}

/// Hashes all commands, and returns the position of each.
pub(super) struct Probe<K> {
    pub(super) state: Arc<Mutex<(u64, Digest)>>,
    /// `None` on a faulty validator.
    pub(super) judge: Option<Arc<Mutex<Judge>>>,
    /// Goes into the hash. A replica with another salt is not deterministic.
    pub(super) salt: u64,
    /// Decides the last bit of an answer, so that any part of the nodes may agree on it.
    pub(super) noise: Option<usize>,
    pub(super) kinds: PhantomData<K>,
}

impl<K: Kinds> StateMachine for Probe<K> {
    type Command = Command<K>;
    type Query = ();
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("probe")
    }

    fn apply(&mut self, command: Command<K>, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    fn apply_with_result(&mut self, command: Command<K>, ctx: &dyn ApplyContext) -> Option<u64> {
        if command.kind.into() == Kind::Panics {
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("a command that panics"));
        }
        let (index, time) = (
            u64::from(ctx.committed().index()),
            millis(ctx.committed_time()),
        );
        let facts = [command.tag, index, time, self.salt].map(u64::to_be_bytes);
        let mut state = self.state.lock();
        *state = (state.0 + 1, state.1.derive(facts.concat()));
        if let Some(judge) = &self.judge {
            judge.lock().applied(command.tag, ctx.sender(), state.0);
            judge.lock().compare(*state);
        }
        Some(state.0)
    }

    fn query(&self, (): ()) -> u64 {
        let (count, hash) = *self.state.lock();
        count
            ^ self
                .noise
                .map_or(0, |at| u64::from(hash.as_bytes()[at % 32] & 1))
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        out.write_all(&crate::message::encode(&*self.state.lock()))?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        *self.state.lock() = crate::message::decode(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl<K: Kinds> Machine for Probe<K> {
    fn check(command: &Command<K>) -> bool {
        command.kind.into() != Kind::FailsCheck
    }

    fn tick(&mut self, ctx: &dyn ApplyContext) {
        if let Some(judge) = &self.judge {
            judge.lock().ticked(millis(ctx.committed_time()));
        }
    }
}
