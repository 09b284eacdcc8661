//! An in-memory group in which one member catches up from correct or faulty peers.

use {
    crate::{
        ApplyContext, Bonds, Cursor, GroupId, InMemoryLogStore, Index, LogReplayProvider,
        LogReplaySession, LogReplaySync, LogReplaySyncMessage, StateMachine, StateSync,
        StateSyncProvider, StateSyncSession, Storage, SyncContext, SyncProviderContext,
        SyncSessionContext, Term,
        bond::{BondControl, BondState, BondsSender, PeerCell},
        sync::Sealed,
    },
    bytes::Bytes,
    core::{
        future::poll_fn,
        task::{Context, Poll},
        time::Duration,
    },
    iroh::{EndpointAddr, SecretKey, endpoint::ApplicationClose},
    mosaik_peers::{
        discovery::{PeerEntry, SignedPeerEntry},
        primitives::encoding::{EncodeError, deserialize, try_serialize},
        util::{NetworkId, PeerId},
    },
    mosaik_primitives::{Digest, Encoded, UniqueId, time::UnixMillis},
    mosaik_state::cluster::Level,
    std::{
        collections::VecDeque,
        io::{self, Read, Write},
        sync::Arc,
        time::SystemTime,
    },
};

pub(super) type Sync = LogReplaySync<Notes>;
pub(super) type Message = LogReplaySyncMessage<Vec<u8>>;

/// Records every command with its position and time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Notes(
    pub(super) Vec<(Vec<u8>, Cursor, SystemTime)>,
    pub(super) Saves,
);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Saves {
    #[default]
    Not,
    Yes,
    /// The machine saves snapshots only from a copy of its state, made by `freeze`.
    Copied,
    /// The machine can save snapshots, but cannot restore them.
    Only,
    Panics,
}

impl StateMachine for Notes {
    type Command = Vec<u8>;
    type Query = ();
    type QueryResult = ();
    type StateSync = Sync;

    fn signature(&self) -> UniqueId {
        UniqueId::from("notes")
    }

    fn apply(&mut self, command: Vec<u8>, ctx: &dyn ApplyContext) {
        self.0
            .push((command, ctx.committed(), ctx.committed_time()));
    }

    fn query(&self, (): ()) {}

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        if matches!(self.1, Saves::Not | Saves::Copied) {
            return Ok(false);
        }
        for (command, at, time) in &self.0 {
            let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap();
            out.write_all(&at.term().as_u64().to_le_bytes())?;
            out.write_all(&at.index().as_u64().to_le_bytes())?;
            out.write_all(&(since.as_millis() as u64).to_le_bytes())?;
            out.write_all(&(command.len() as u64).to_le_bytes())?;
            out.write_all(command)?;
        }
        Ok(true)
    }

    fn freeze(&self) -> Option<Self> {
        (self.1 == Saves::Copied).then(|| Self(self.0.clone(), Saves::Yes))
    }

    fn restore(&mut self, mut from: &mut dyn Read) -> io::Result<bool> {
        assert_ne!(self.1, Saves::Panics, "simulated decoding panic");
        self.0.clear();
        let mut numbers = [0; 32];
        let restores = matches!(self.1, Saves::Yes | Saves::Copied);
        while restores && from.read(&mut numbers[..1])? == 1 {
            from.read_exact(&mut numbers[1..])?;
            let number =
                |n: usize| u64::from_le_bytes(*numbers.as_chunks().0[n..].first().unwrap());
            let at = Cursor::new(number(0).into(), number(1).into());
            let time = SystemTime::UNIX_EPOCH + Duration::from_millis(number(2));
            let mut command = Vec::new();
            (&mut from).take(number(3)).read_to_end(&mut command)?;
            self.0.push((command, at, time));
        }
        Ok(restores)
    }

    fn state_sync(&self) -> Sync {
        Sync::default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behavior {
    Honest,
    /// Says which commands it has, then stops answering.
    Silent,
    /// Advertises commands but sends empty responses.
    Refuses,
    /// Sends fewer commands than its response's range covers.
    Miscounts,
    /// Replies with a range of log indices that is off by one.
    Shifts,
    /// Sends more than it was asked for.
    Overdoes,
    /// Sends commands with decreasing terms.
    TermsFall,
    /// Sends commands with higher terms than they have in the log.
    TermsRise,
    /// Sends the wrong number of timestamps.
    TimesMiscount,
    Repeats,
    /// Sends corrupt snapshot parts.
    Garbles,
    /// Offers a snapshot of another lineage.
    Strays,
}

impl Behavior {
    pub(super) const BAD: [Self; 9] = [
        Self::Silent,
        Self::Refuses,
        Self::Miscounts,
        Self::Shifts,
        Self::Overdoes,
        Self::TermsFall,
        Self::TermsRise,
        Self::TimesMiscount,
        Self::Repeats,
    ];

    fn answer(self, mut message: Message) -> Vec<Message> {
        match (self, &mut message) {
            (Self::Garbles, LogReplaySyncMessage::PartResponse(_, part)) => {
                *part = Some(Bytes::from_static(b"garbled"));
            }
            (Self::Strays, LogReplaySyncMessage::StateResponse { lineage, .. }) => {
                *lineage = Some(UniqueId::from("another"));
            }
            (Self::Silent, LogReplaySyncMessage::PartResponse(..)) => return Vec::new(),
            _ => {}
        }
        let LogReplaySyncMessage::FetchEntriesResponse {
            mut range,
            mut entries,
            mut times,
        } = message
        else {
            return vec![message];
        };
        match self {
            Self::Silent => return Vec::new(),
            Self::Refuses => entries.clear(),
            Self::Miscounts => drop(entries.pop()),
            Self::Shifts => range = range.start().next()..=range.end().next(),
            Self::Overdoes => {
                range = *range.start()..=range.end().next();
                entries.push((Encoded(vec![0]), entries.last().unwrap().1));
                times.last_mut().unwrap().1 += 1;
            }
            Self::TermsFall => entries.last_mut().unwrap().1 = Term::zero(),
            Self::TermsRise => {
                let last = entries.last_mut().unwrap();
                last.1 = last.1 + 100u8;
            }
            Self::TimesMiscount => times[0].1 += 1,
            Self::Honest | Self::Repeats | Self::Garbles | Self::Strays => {}
        }
        let answer = LogReplaySyncMessage::FetchEntriesResponse {
            range,
            entries,
            times,
        };
        match self {
            Self::Repeats => vec![answer.clone(), answer],
            _ => vec![answer],
        }
    }
}

struct NoControl;

impl BondControl for NoControl {
    fn close(&self, _: ApplicationClose) {}

    fn rtt(&self) -> Option<Duration> {
        None
    }
}

pub(super) struct Member {
    entry: SignedPeerEntry,
    pub(super) machine: Notes,
    pub(super) log: InMemoryLogStore<Vec<u8>>,
    pub(super) committed: Cursor,
    pub(super) outbox: Vec<(PeerId, Message)>,
    bonds: BondsSender,
    pub(super) behavior: Behavior,
    /// Number of commands sent.
    pub(super) served: usize,
    /// Number of command requests received.
    pub(super) asked: usize,
    /// Size of the largest message sent, in bytes.
    pub(super) largest: usize,
    provider: Option<LogReplayProvider<Notes>>,
    /// Number of snapshot parts sent.
    pub(super) parts: usize,
    /// The reason why this member's catch-up session failed, if it did.
    pub(super) failed: Option<String>,
}

impl Member {
    fn new(id: u8) -> Self {
        let secret = SecretKey::from_bytes(&[id; 32]);
        let address = EndpointAddr::new(secret.public());
        let entry = PeerEntry::starting_now(NetworkId::from("net"), address);
        Self {
            entry: entry.sign(&secret).unwrap(),
            machine: Notes::default(),
            log: InMemoryLogStore::default(),
            committed: Cursor::zero(),
            outbox: Vec::new(),
            bonds: BondsSender::new(),
            behavior: Behavior::Honest,
            served: 0,
            asked: 0,
            largest: 0,
            provider: None,
            parts: 0,
            failed: None,
        }
    }

    pub(super) fn id(&self) -> PeerId {
        *self.entry.id()
    }
}

impl Sealed for Member {}

impl SyncContext<Sync> for Member {
    fn state_machine(&self) -> &Notes {
        &self.machine
    }

    fn state_machine_mut(&mut self) -> &mut Notes {
        &mut self.machine
    }

    fn log(&self) -> &dyn Storage<Vec<u8>> {
        &self.log
    }

    fn log_mut(&mut self) -> &mut dyn Storage<Vec<u8>> {
        &mut self.log
    }

    fn committed(&self) -> Cursor {
        self.committed
    }

    fn lineage(&self) -> Option<UniqueId> {
        Some(UniqueId::from("lineage"))
    }

    fn local_id(&self) -> PeerId {
        self.id()
    }

    fn group_id(&self) -> GroupId {
        GroupId::from("group")
    }

    fn network_id(&self) -> NetworkId {
        NetworkId::from("net")
    }

    fn send_to(&mut self, peer: PeerId, message: Message) -> Result<(), EncodeError> {
        self.outbox.push((peer, message));
        Ok(())
    }

    fn broadcast(&mut self, message: Message) -> Result<Vec<PeerId>, EncodeError> {
        let peers = self.bonds().peers();
        for peer in &peers {
            self.send_to(*peer, message.clone())?;
        }
        Ok(peers)
    }

    fn bonds(&self) -> Bonds<Notes> {
        self.bonds.bonds()
    }
}

impl SyncSessionContext<Sync> for Member {
    fn leader(&self) -> PeerId {
        self.id()
    }

    fn set_committed(&mut self, position: Cursor) {
        assert!(position.index() >= self.committed.index());
        self.committed = position;
    }

    fn fail(&mut self, why: String) {
        self.failed = Some(why);
    }
}

impl SyncProviderContext<Sync> for Member {
    fn leader(&self) -> Option<PeerId> {
        None
    }

    fn feed_command(&mut self, command: Vec<u8>) -> Result<(), Vec<u8>> {
        Err(command)
    }
}

pub(super) struct World {
    pub(super) joiner: Member,
    pub(super) others: Vec<Member>,
    /// Responses in flight to the joiner.
    pub(super) answers: VecDeque<(PeerId, Message)>,
    /// Whether the latest answer arrives first.
    pub(super) reordered: bool,
    /// How many more answers will be delivered.
    pub(super) arriving: usize,
}

impl World {
    /// Creates one member per behavior, each holding `commands` commands across three terms.
    pub(super) fn new(commands: u64, behaviors: &[Behavior]) -> Self {
        let mut world = Self {
            joiner: Member::new(1),
            others: Vec::new(),
            answers: VecDeque::new(),
            reordered: false,
            arriving: usize::MAX,
        };
        for behavior in behaviors {
            let other = world.meet(*behavior);
            for index in 1..=commands {
                let (term, time) = (1 + 3 * (index - 1) / commands, 1_000 + index / 7);
                let command = index.to_le_bytes().to_vec();
                other.log.append_at(command, term.into(), UnixMillis(time));
            }
            other.committed = other.log.last();
        }
        world
    }

    /// Adds a member and bonds it with the joiner.
    pub(super) fn meet(&mut self, behavior: Behavior) -> &mut Member {
        let mut other = Member::new(2 + self.others.len() as u8);
        other.behavior = behavior;
        let bond = BondState::new(
            Digest::random(),
            PeerCell::new(Arc::new(other.entry.clone())),
            Level::NEWEST,
            NoControl,
        );
        self.joiner.bonds.insert(other.id(), bond);
        self.others.push(other);
        self.others.last_mut().unwrap()
    }

    /// Makes the other members apply and compact their logs.
    pub(super) fn compact(&mut self) {
        self.joiner.machine.1 = Saves::Yes;
        for other in &mut self.others {
            let held = other.log.get_range(&other.log.available());
            let noted = held.into_iter().map(|(term, index, command)| {
                let millis = other.log.time_at(index).unwrap().0;
                let time = SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
                (command, Cursor::new(term, index), time)
            });
            other.machine = Notes(noted.collect(), Saves::Yes);
            other.log.prune_prefix(other.committed.index());
        }
    }

    pub(super) fn lose(&mut self, other: usize) {
        let id = self.others[other].id();
        self.joiner.bonds.remove(&id).unwrap();
    }

    /// Creates a session in which the joining node catches up to the first peer's last commit.
    pub(super) fn session(&mut self, sync: &Sync) -> LogReplaySession<Notes> {
        let target = self.others[0].committed;
        sync.create_session(&mut self.joiner, target, target.index(), Vec::new())
    }

    /// Runs the session to completion, within ten virtual minutes.
    pub(super) async fn run(&mut self, session: &mut LogReplaySession<Notes>) -> Cursor {
        let done = poll_fn(|cx| self.step(session, cx));
        tokio::time::timeout(Duration::from_mins(10), done)
            .await
            .expect("the session completes")
    }

    /// Delivers messages until none are left.
    pub(super) fn step(
        &mut self,
        session: &mut LogReplaySession<Notes>,
        cx: &mut Context<'_>,
    ) -> Poll<Cursor> {
        loop {
            if let Poll::Ready(cursor) = session.poll(cx, &mut self.joiner) {
                return Poll::Ready(cursor);
            }
            self.ask(cx);
            let answer = if self.arriving == 0 {
                None
            } else if self.reordered {
                self.answers.pop_back()
            } else {
                self.answers.pop_front()
            };
            let Some((from, message)) = answer else {
                return Poll::Pending;
            };
            self.arriving -= 1;
            session.receive(message, from, &mut self.joiner);
        }
    }

    fn ask(&mut self, cx: &mut Context<'_>) {
        let joiner = self.joiner.id();
        for (to, message) in core::mem::take(&mut self.joiner.outbox) {
            let Some(other) = self.others.iter_mut().find(|other| other.id() == to) else {
                continue;
            };
            if matches!(message, LogReplaySyncMessage::FetchEntriesRequest(_)) {
                other.asked += 1;
            }
            let provider = other.provider.take();
            let mut provider = provider.unwrap_or_else(|| Sync::default().create_provider(other));
            let refused = provider.receive(round_trip(&message).0, joiner, other);
            assert!(refused.is_ok(), "the provider accepts requests");
            other.provider = Some(provider);
        }
        for other in &mut self.others {
            if let Some(mut provider) = other.provider.take() {
                // Ignore the result. `Ready` only means that the provider has no work at the
                // moment.
                let _: Poll<()> = provider.poll(cx, other);
                other.provider = Some(provider);
            }
            for (_, answer) in core::mem::take(&mut other.outbox) {
                if let LogReplaySyncMessage::FetchEntriesResponse { entries, .. } = &answer {
                    other.served += entries.len();
                }
                let is_part = matches!(answer, LogReplaySyncMessage::PartResponse(..));
                other.parts += usize::from(is_part);
                for answer in other.behavior.answer(answer) {
                    let (answer, bytes) = round_trip(&answer);
                    other.largest = other.largest.max(bytes);
                    self.answers.push_back((other.id(), answer));
                }
            }
        }
    }

    /// Asserts that the joiner matches the first peer up to `index`.
    pub(super) fn check(&self, index: Index) {
        let source = &self.others[0].log;
        assert_eq!(self.joiner.machine.0.len(), index.as_usize());
        for ((command, at, time), index) in self.joiner.machine.0.iter().zip(1u64..) {
            let (expected, term) = source.get(index.into()).unwrap();
            assert_eq!((command, at), (&expected, &Cursor::new(term, index.into())));
            let millis = source.time_at(index.into()).unwrap().0;
            let expected = SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
            assert_eq!(*time, expected);
        }
        let all = Index::one()..=index;
        assert_eq!(self.joiner.log.get_range(&all), source.get_range(&all));
        assert_eq!(self.joiner.committed.index(), index);
    }
}

/// Encodes and decodes a message, and returns it with its encoded length.
fn round_trip(message: &Message) -> (Message, usize) {
    let bytes = try_serialize(message).unwrap();
    (deserialize(&bytes).unwrap(), bytes.len())
}
