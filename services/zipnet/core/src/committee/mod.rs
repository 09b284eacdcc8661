//! [`Committee`]: the state that the servers replicate.
//!
//! The state holds no secrets, and anonymity does not depend on it: replication tolerates crashes,
//! not lies. The rules that protect clients are checked by each [`Server`](crate::Server) itself.

mod live;
mod registry;

pub(crate) use live::{Ended, Live, Stage};

use {
    crate::{
        Action, Command, Freeze, Hash, Head, Header, Params, Record, Refusal, ServerId,
        statement::{Statement, Statements},
    },
    bytes::Bytes,
    registry::Registry,
    serde::{Deserialize, Serialize},
    std::{collections::VecDeque, io, sync::Arc},
};

/// The version of the format that [`Committee::save`] writes.
const FORMAT: u8 = 1;
/// The number of past rounds for which receipts can be issued.
const MAX_ENDED_ROUNDS: usize = 8;
const MAX_SUCCESSORS: usize = 16;
const MAX_SUCCESSOR_BYTES: usize = 8 << 10;

/// The servers, the registered clients, the current round and the retained records.
#[derive(Clone, Debug)]
pub struct Committee {
    params: Arc<Params>,
    pub(crate) state: State,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) registry: Registry,
    pub(crate) next_round: u64,
    pub(crate) live: Option<Live>,
    pub(crate) ended: VecDeque<Arc<Ended>>,
    pub(crate) records: VecDeque<Arc<Record>>,
    pub(crate) head: Head,
    frozen_for: Option<Hash>,
    successors: VecDeque<Bytes>,
    /// Saved after the rest, and only if there are any, so that other states keep their bytes.
    #[serde(skip)]
    pub(crate) statements: Statements,
}

impl Committee {
    /// Returns the state before the first command.
    pub fn new(params: Arc<Params>) -> Self {
        let state = State {
            registry: Registry::default(),
            next_round: 1,
            live: None,
            ended: VecDeque::new(),
            records: VecDeque::new(),
            head: Head {
                round: 0,
                hash: params.deployment,
            },
            frozen_for: None,
            successors: VecDeque::new(),
            statements: Statements::default(),
        };
        Self { params, state }
    }

    /// Returns the deployment's settings.
    pub const fn params(&self) -> &Arc<Params> {
        &self.params
    }

    /// Returns the head of the latest record.
    pub const fn head(&self) -> Head {
        self.state.head
    }

    /// Returns the retained records, oldest first.
    pub const fn records(&self) -> &VecDeque<Arc<Record>> {
        &self.state.records
    }

    /// Returns the servers that are thought to be running.
    pub fn roster(&self) -> Vec<ServerId> {
        self.state.registry.roster()
    }

    /// Returns the number of clients that the next round would list.
    pub fn clients(&self) -> usize {
        self.state.registry.members().len()
    }

    /// Returns whether the history has ended.
    pub const fn is_frozen(&self) -> bool {
        self.state.frozen_for.is_some()
    }

    /// Returns the deployment in whose favour the history has ended.
    pub const fn frozen_for(&self) -> Option<Hash> {
        self.state.frozen_for
    }

    /// Returns the number of the latest round that was opened.
    pub const fn round(&self) -> u64 {
        self.state.next_round - 1
    }

    /// Returns the stored successor records.
    pub const fn successors(&self) -> &VecDeque<Bytes> {
        &self.state.successors
    }

    /// Applies a command that was committed at `now_ms`.
    pub fn apply(&mut self, now_ms: u64, command: Command) -> Result<(), Refusal> {
        let (params, state) = (&*self.params, &mut self.state);
        Refusal::UnknownServer.unless(params.allows_server(&command.author.key))?;
        Refusal::BadSignature.unless(command.is_signed(params))?;
        let Command { author, action, .. } = command;
        let is_announcement = matches!(action, Action::Announce(_));
        Refusal::UnknownServer.unless(is_announcement || state.registry.knows(&author))?;
        match action {
            Action::Announce(node) => state.registry.announce(params, author, node)?,
            Action::MarkAbsent(server) => {
                // The others may have opened the slots, so an abort would now lose the messages.
                let is_needed = |it: &Live| it.is_closed() && it.awaited().any(|it| *it == author);
                Refusal::OtherRound
                    .unless(server != author || !state.live.as_ref().is_some_and(is_needed))?;
                state.registry.mark_absent(&server);
            }
            Action::Admit(peer, keys) => {
                Refusal::Frozen.unless(state.frozen_for.is_none())?;
                state.registry.admit(params, author, peer, keys, now_ms)?;
            }
            Action::Evict(client) => state.registry.evict(&client),
            Action::Open(round) => self.open(round, now_ms)?,
            Action::Fold(aggregate) => state.live()?.fold(params, aggregate)?,
            Action::Close(round) => state.live()?.close(params, round)?,
            Action::Unblind(partial) => state.live()?.unblind(params, &author, &partial)?,
            Action::Sign(signature) => {
                if let Some(record) = state.live()?.sign(params, author.key, signature)? {
                    state.publish(params, record);
                }
            }
            Action::Abort(round) => state.abort(round)?,
            Action::Freeze(order) => state.freeze(params, &order)?,
            Action::Remember(bytes) => match Statement::decode(&bytes).transpose()? {
                Some(statement) => {
                    Refusal::UnknownServer.unless(statement.server == author)?;
                    Refusal::OtherRound
                        .unless(Some(statement.round) == state.round_with_slots())?;
                    state.statements.add(params, statement)?;
                }
                None => state.remember(bytes)?,
            },
        }
        self.state.abort_if_stranded();
        Ok(())
    }

    /// Checks that a round could start now.
    pub(crate) fn can_open(&self) -> Result<(), Refusal> {
        Refusal::Frozen.unless(!self.is_frozen())?;
        Refusal::OtherRound.unless(self.state.live.is_none())?;
        Refusal::TooFewServers.unless(self.roster().len() >= self.params.min_servers as usize)?;
        Refusal::BelowMinimum.unless(self.clients() >= self.params.min_participants as usize)
    }

    fn open(&mut self, round: u64, now_ms: u64) -> Result<(), Refusal> {
        self.can_open()?;
        let state = &mut self.state;
        Refusal::OtherRound.unless(round == state.next_round)?;
        let (clients, recipients) = state.registry.enrol(now_ms);
        let header = Header {
            deployment: self.params.deployment,
            round,
            previous: state.head,
            roster: state.registry.roster(),
            clients,
        };
        state.live = Some(Live::new(&self.params, header, recipients));
        state.next_round += 1;
        Ok(())
    }

    /// Writes the state.
    pub fn save(&self, out: &mut dyn io::Write) -> io::Result<()> {
        out.write_all(&[FORMAT])?;
        out.write_all(&postcard::to_stdvec(&self.state).map_err(io::Error::other)?)?;
        if !self.state.statements.is_empty() {
            out.write_all(&postcard::to_stdvec(&self.state.statements).map_err(io::Error::other)?)?;
        }
        Ok(())
    }

    /// Replaces the state with one that [`Committee::save`] wrote.
    pub fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let Some((&FORMAT, state)) = bytes.split_first() else {
            return Err(io::Error::other("the saved state has an unknown format"));
        };
        let (mut state, rest) =
            postcard::take_from_bytes::<State>(state).map_err(io::Error::other)?;
        if !rest.is_empty() {
            state.statements = postcard::from_bytes(rest).map_err(io::Error::other)?;
        }
        if !state.is_consistent(&self.params) {
            return Err(io::Error::other("the saved state is inconsistent"));
        }
        self.state = state;
        Ok(())
    }
}

impl State {
    /// A snapshot can come from a server that lies, which must not make this one panic.
    fn is_consistent(&self, params: &Params) -> bool {
        let signing = self.live.iter().filter_map(Live::record);
        let records = self.records.iter().map(|record| &**record).chain(signing);
        let mut rounds = (records.map(|record| record.body.round))
            .chain(self.ended.iter().map(|ended| ended.round))
            .chain(self.live.iter().map(|live| live.header.round))
            .chain([self.head.round]);
        rounds.all(|round| round < self.next_round)
            && self.next_round < u64::MAX / 2
            && self.records.len() <= params.retention as usize
            && self.records.iter().is_sorted_by_key(|it| it.body.round)
            && self.ended.len() <= MAX_ENDED_ROUNDS
            && self.successors.len() <= MAX_SUCCESSORS
            && self.statements.is_consistent(params)
            && self.live.iter().all(|live| live.is_consistent(params))
    }

    /// Returns the round after the latest record, once it has opened. No later one has slots.
    pub(crate) fn round_with_slots(&self) -> Option<u64> {
        Some(self.head.round + 1).filter(|round| (2..self.next_round).contains(round))
    }

    fn live(&mut self) -> Result<&mut Live, Refusal> {
        self.live.as_mut().ok_or(Refusal::OtherRound)
    }

    fn publish(&mut self, params: &Params, record: Record) {
        self.head = record.body.head();
        if self.records.len() == params.retention as usize {
            self.records.pop_front();
        }
        self.records.push_back(Arc::new(record));
        self.end_round(true);
    }

    fn abort(&mut self, round: u64) -> Result<(), Refusal> {
        let live = self.live()?;
        Refusal::OtherRound
            .unless(live.header.round == round && live.awaited().next().is_some())?;
        if live.is_closed() {
            // A server that is running will announce itself again.
            let late: Vec<_> = live.awaited().copied().collect();
            for server in &late {
                self.registry.mark_absent(server);
            }
        }
        self.end_round(false);
        Ok(())
    }

    /// Ends a round at once if it needs the pads of a server that has stopped or restarted.
    fn abort_if_stranded(&mut self) {
        let Some(live) = &self.live else { return };
        let roster = self.registry.roster();
        if !live.awaited().all(|server| roster.contains(server)) {
            self.end_round(false);
        }
    }

    fn end_round(&mut self, is_published: bool) {
        let Some(live) = self.live.take() else { return };
        // An early abort cuts the clients' time short, so it does not count against them.
        let roster = self.registry.roster();
        if live.is_closed() || live.awaited().all(|server| roster.contains(server)) {
            for (client, has_sent) in live.attendance() {
                self.registry.attended(client, has_sent);
            }
        }
        if self.ended.len() == MAX_ENDED_ROUNDS {
            self.ended.pop_front();
        }
        self.ended.push_back(Arc::new(live.end(is_published)));
    }

    /// Also drops a record that lacks signatures, so that a server that is lost for good cannot
    /// prevent its own replacement.
    fn freeze(&mut self, params: &Params, order: &Freeze) -> Result<(), Refusal> {
        Refusal::BadSignature.unless(order.is_signed(params))?;
        let successor = self.frozen_for.get_or_insert(order.successor);
        Refusal::Frozen.unless(*successor == order.successor)?;
        self.end_round(false);
        Ok(())
    }

    fn remember(&mut self, record: Bytes) -> Result<(), Refusal> {
        Refusal::Malformed.unless(record.len() <= MAX_SUCCESSOR_BYTES)?;
        if !self.successors.contains(&record) {
            if self.successors.len() == MAX_SUCCESSORS {
                self.successors.pop_front();
            }
            self.successors.push_back(record);
        }
        Ok(())
    }
}
