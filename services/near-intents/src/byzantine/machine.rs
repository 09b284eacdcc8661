//! [`Guarded`]: the auction as the state machine of a Byzantine group.
//!
//! The auction trusts its commands, so none reaches it as it was sent. Clients' messages are
//! verified and charged, and what an auctioneer says of the chain counts once f + 1 have said it.

use {
    super::quotas::Quotas,
    crate::{
        machine::{Machine, Proposal, Question, Reply, committed_ms},
        market::SLOT_MS,
        near::EXECUTE,
        quota::{self, Exceeded},
    },
    mosaik::{
        PeerId, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    mosaik_bft::Reports,
    near_intents_core::{
        AccountId, Hash, Refusal, SignedTransaction,
        auction::{
            ChainCommand, Command, Conclusion, Event, Needs, Reading, Settlement, Submission, Terms,
        },
        gas::TGAS,
    },
    postcard::ser_flavors::Size,
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        io::{self, Read, Write},
    },
};

/// How long each auctioneer has to record a transaction, before the next one's turn.
const TURN_MS: u64 = 6000;
/// A record may take this long to be ordered after its turn.
const TURN_GRACE_MS: u64 = 2000;
/// By then, the client that wants a reading has given up.
const WANT_MS: u64 = 20_000;
/// The contract's parameters are read this often while clients are active, or the chain is unknown.
const ACTIVE_MS: u64 = 2000;
/// How often the accounts of pending intents are read, and the state is measured.
const ROUTINE_MS: u64 = 10_000;
const IDLE_MS: u64 = 300_000;
const STALE_PER_ROUTINE: usize = 8;
/// The longest reason that is kept, in bytes.
const MAX_TEXT: usize = 400;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Input {
    /// From anybody.
    Propose(Proposal),
    /// From anybody. The answer has the [`answer_id`].
    Want(Hash, Needs),
    /// From the auctioneer whose turn it is.
    Record {
        settlement: Hash,
        replaces: Option<Hash>,
        sender: AccountId,
        transaction: SignedTransaction,
    },
    /// Why an auctioneer cannot read the chain.
    Trouble(String),
    Report(Fact),
}

/// What f + 1 auctioneers must report identically.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// The answer to a [`Want`].
    Reading(Hash, Reading),
    Executed {
        settlement: Hash,
        transaction: Hash,
        height: u64,
    },
    /// The reading that shows who caused the failure is wanted next, because its block must be agreed.
    Failed {
        settlement: Hash,
        latest: Option<Hash>,
        why: String,
    },
    /// A node holds a gateway's ticket in this period.
    Holder(PeerId, u64),
}

/// Why an input had no effect. The inputs of auctioneers have no result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Denial {
    Refused(Refusal),
    Exceeded(Exceeded),
}

/// A reading that the auctioneers have yet to agree on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Want {
    pub(crate) needs: Needs,
    /// The highest block at which each auctioneer has answered.
    pub(crate) heights: BTreeMap<PeerId, u64>,
    /// Whether the auction itself or a ticket's holder wants the reading.
    pub(crate) is_urgent: bool,
    pub(crate) since_ms: u64,
    /// The latest transaction and the reason, if the reading ends the settlement with this id.
    failure: Option<(Option<Hash>, String)>,
}

/// The state beside the auction's.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Books {
    validators: Vec<PeerId>,
    reports: Reports,
    quotas: Quotas,
    wants: BTreeMap<Hash, Want>,
    /// Who has recorded each transaction of an open settlement.
    recorders: BTreeMap<Hash, Vec<PeerId>>,
    troubles: BTreeMap<PeerId, String>,
    /// When the contract's parameters were last wanted.
    parameters_ms: u64,
    routine_ms: u64,
}

pub(crate) struct Guarded {
    inner: Machine,
    books: Books,
}

/// Otherwise another sender could have the id answered with other facts.
pub(crate) fn answer_id(sender: &PeerId, id: Hash) -> Hash {
    Hash(blake3::derive_key(
        "near-intents reading",
        &[*sender.as_bytes(), id.0].concat(),
    ))
}

fn encoded_len(value: &impl Serialize) -> usize {
    postcard::serialize_with_flavor(value, Size::default()).unwrap_or(0)
}

/// Counts the bytes that are written.
struct Counter(u64);

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Guarded {
    pub(super) fn new(mut inner: Machine) -> Self {
        inner.apply_at(0, Command::Upgrade, |_| {});
        let books = Books::default();
        Self { inner, books }
    }

    pub(crate) fn answer(&self, question: Question) -> Reply {
        self.inner.query(question)
    }

    pub(crate) const fn wants(&self) -> &BTreeMap<Hash, Want> {
        &self.books.wants
    }

    pub(super) fn closes_ms(&self, subject: &Hash) -> Option<u64> {
        self.inner.auction.closes_ms(subject)
    }

    pub(super) fn vouched_until_ms(&self, holder: &PeerId) -> u64 {
        self.books.quotas.vouched_until_ms(holder)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.inner.auction.now_ms()
    }

    /// Returns whether `who` may record a transaction for the settlement at this time. No auctioneer
    /// can use up the settlement's room for transactions.
    pub(super) fn has_turn(&self, who: &PeerId, settlement: &Settlement, at_ms: u64) -> bool {
        let (all, recorders) = (
            &self.books.validators,
            self.books.recorders.get(&settlement.id),
        );
        let turn = settlement.index + at_ms.saturating_sub(settlement.matched_ms) / TURN_MS;
        let recorded = recorders.into_iter().flatten().filter(|it| *it == who);
        turn.checked_rem(all.len() as u64)
            .is_some_and(|at| all[at as usize] == *who)
            && recorded.count() < Submission::MAX_SENT / all.len()
            && !self.books.wants.contains_key(&settlement.id)
    }

    fn apply_chain(&mut self, command: ChainCommand) {
        (self.inner).apply_at(self.now_ms(), Command::Chain(command), |_| {});
    }

    fn propose(&mut self, sender: &PeerId, proposal: Proposal) -> Result<(), Denial> {
        let (now_ms, messages) = (self.now_ms(), proposal.messages());
        let size = (messages.len().max(1), encoded_len(&proposal));
        (self.books.quotas.take_messages(sender, size, now_ms)).map_err(Denial::Exceeded)?;
        let subject = match &proposal {
            Proposal::Ask(request) if request.requester.0 != *sender.as_bytes() => {
                return Err(Denial::Refused(Refusal::InvalidSignature));
            }
            Proposal::Ask(request) => request.id(),
            _ => messages[0].hash(),
        };
        let assessment = self.inner.assess(&proposal);
        if assessment.crowds {
            return Err(Denial::Exceeded(Exceeded::Crowded));
        }
        if matches!(proposal, Proposal::Publish(..))
            && assessment.verdict.is_ok()
            && !assessment.cancels_pending
            && !self.inner.auction.has_accepted(messages)
        {
            let gas = quota::transactions(messages).fold(0, u64::saturating_add);
            let cost = (gas.div_ceil(TGAS), self.inner.market.client_tgas_per_hour);
            (self.books.quotas.take_gas(sender, cost, now_ms)).map_err(Denial::Exceeded)?;
        }
        if matches!(proposal, Proposal::Ask(_)) && now_ms >= self.books.parameters_ms + ACTIVE_MS {
            self.want_routine(0);
        }
        let mut verdict = Ok(());
        self.inner.apply_at(now_ms, proposal.into(), |event| {
            if let Event::Refused {
                subject: refused,
                why,
            } = event
                && *refused == subject
            {
                verdict = Err(Denial::Refused(why.clone()));
            }
        });
        verdict
    }

    fn take_want(&mut self, sender: &PeerId, id: Hash, needs: Needs) -> Result<(), Exceeded> {
        let (id, now_ms, quotas) = (answer_id(sender, id), self.now_ms(), &mut self.books.quotas);
        // Clients repeat the request until it is answered.
        if !self.books.wants.contains_key(&id) {
            quotas.take_messages(sender, (0, encoded_len(&needs)), now_ms)?;
            quotas.take_calls(sender, needs.calls().max(1), now_ms)?;
            let is_urgent = quotas.vouched_until_ms(sender) > 0;
            self.want(id, needs, is_urgent, None);
        }
        Ok(())
    }

    /// Fixes what the auctioneers read, so that their reports can be identical.
    fn want(
        &mut self,
        id: Hash,
        mut needs: Needs,
        is_urgent: bool,
        failure: Option<(Option<Hash>, String)>,
    ) {
        let (auction, since_ms) = (&self.inner.auction, self.now_ms());
        if !needs.salts.is_empty() || since_ms >= self.books.parameters_ms + ACTIVE_MS {
            needs.salts.extend(auction.stale(0).salts);
            self.books.parameters_ms = since_ms;
        }
        auction.add_witnesses(&mut needs);
        let want = Want {
            needs,
            heights: BTreeMap::new(),
            is_urgent,
            since_ms,
            failure,
        };
        self.books.wants.entry(id).or_insert(want);
        // This wakes the auctioneer's relayer.
        let needs = Needs::default();
        self.apply_chain(ChainCommand::Want { id, needs });
    }

    /// Wants the contract's parameters, and the accounts of up to `stale` pending intents.
    fn want_routine(&mut self, stale: usize) {
        let id = blake3::derive_key("near-intents routine", &self.now_ms().to_be_bytes());
        self.want(Hash(id), self.inner.auction.stale(stale), true, None);
    }

    fn record(&mut self, who: PeerId, command: ChainCommand) {
        let ChainCommand::Record {
            settlement: id,
            replaces,
            sender,
            transaction,
        } = &command
        else {
            return;
        };
        let (auction, now_ms) = (&self.inner.auction, self.now_ms());
        let (Some(settlement), Some(known), Some((signed, _))) = (
            auction.settlement(id),
            auction.submission(id),
            transaction.verify(),
        ) else {
            return;
        };
        // The others conclude from a recorded transaction's success that it was this settlement.
        let is_this_settlement = signed.signer == *sender
            && signed.receiver == self.inner.market.rules.contract
            && signed.call.method == EXECUTE
            && signed.call.arguments == settlement.to_arguments().as_bytes();
        let is_new = known.latest_hash() == *replaces
            && known.sent.len() < Submission::MAX_SENT
            && known
                .sent
                .iter()
                .all(|sent| sent.hash != transaction.hash());
        let times = [now_ms, now_ms.saturating_sub(TURN_GRACE_MS)];
        if is_this_settlement
            && is_new
            && times.iter().any(|at| self.has_turn(&who, settlement, *at))
        {
            self.books.recorders.entry(*id).or_default().push(who);
            self.apply_chain(command);
        }
    }

    /// Clients stop waiting for a reading when so many auctioneers have trouble that none can come.
    fn note_trouble(&mut self, who: PeerId, mut why: String) {
        why.truncate(why.floor_char_boundary(MAX_TEXT));
        let (all, troubles) = (&self.books.validators, &mut self.books.troubles);
        troubles.insert(who, why.clone());
        troubles.retain(|peer, _| all.contains(peer));
        if all.len() - troubles.len() <= all.len().saturating_sub(1) / 3 {
            self.apply_chain(ChainCommand::Trouble(why));
        }
    }

    fn report(&mut self, who: PeerId, fact: Fact, ctx: &dyn ApplyContext) {
        if let Fact::Reading(id, reading) = &fact {
            self.books.troubles.remove(&who);
            let Some(want) = self.books.wants.get_mut(id) else {
                return;
            };
            let height = want.heights.entry(who).or_default();
            *height = reading.height.max(*height);
        }
        if !self.books.reports.report(&fact, ctx) {
            return;
        }
        match fact {
            Fact::Reading(id, reading) => {
                match self.books.wants.remove(&id).and_then(|want| want.failure) {
                    Some((latest, why)) => self.conclude(
                        id,
                        Conclusion::Failed {
                            why,
                            latest,
                            reading,
                        },
                    ),
                    None => self.apply_chain(ChainCommand::Read {
                        answers: Some(id),
                        reading,
                    }),
                }
            }
            Fact::Executed {
                settlement,
                transaction,
                height,
            } => {
                self.conclude(
                    settlement,
                    Conclusion::Executed {
                        transaction,
                        height,
                    },
                );
            }
            Fact::Failed {
                settlement: id,
                latest,
                why,
            } => {
                let auction = &self.inner.auction;
                let known = auction
                    .submission(&id)
                    .filter(|it| it.latest_hash() == latest);
                if let Some(settlement) = known.and(auction.settlement(&id)) {
                    self.want(
                        id,
                        Needs::of(&settlement.members),
                        true,
                        Some((latest, why)),
                    );
                }
            }
            Fact::Holder(holder, period) => self.books.quotas.vouch(holder, period),
        }
    }

    fn conclude(&mut self, settlement: Hash, conclusion: Conclusion) {
        self.books.recorders.remove(&settlement);
        self.books.wants.remove(&settlement);
        // Nobody takes the lease, so the auction accepts any relayer's id.
        let relayer = Hash::default();
        self.apply_chain(ChainCommand::Conclude {
            settlement,
            relayer,
            conclusion,
        });
    }

    fn measure(&mut self) {
        let mut counter = Counter(0);
        self.save(&mut counter).expect("counting cannot fail");
        self.books.quotas.state_bytes = counter.0;
    }
}

impl StateMachine for Guarded {
    type Command = Input;
    /// Anybody can have the group answer a query, so questions are put to a replica instead.
    type Query = ();
    type QueryResult = Result<(), Denial>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.inner.signature()
    }

    fn apply(&mut self, input: Input, ctx: &dyn ApplyContext) {
        self.apply_with_result(input, ctx);
    }

    fn apply_with_result(
        &mut self,
        input: Input,
        ctx: &dyn ApplyContext,
    ) -> Option<Self::QueryResult> {
        let who = ctx.sender()?;
        match input {
            Input::Propose(proposal) => return Some(self.propose(&who, proposal)),
            Input::Want(id, needs) => {
                return Some(self.take_want(&who, id, needs).map_err(Denial::Exceeded));
            }
            _ if !ctx.validators().contains(&who) => {}
            Input::Record {
                settlement,
                replaces,
                sender,
                transaction,
            } => {
                self.record(
                    who,
                    ChainCommand::Record {
                        settlement,
                        replaces,
                        sender,
                        transaction,
                    },
                );
            }
            Input::Trouble(why) => self.note_trouble(who, why),
            Input::Report(fact) => self.report(who, fact, ctx),
        }
        None
    }

    fn query(&self, (): ()) -> Self::QueryResult {
        Ok(())
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        postcard::to_io(&self.books, &mut *out).map_err(io::Error::other)?;
        self.inner.save(out)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let (books, mut rest) = postcard::take_from_bytes(&bytes).map_err(io::Error::other)?;
        self.books = books;
        self.inner.restore(&mut rest)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl mosaik_bft::Machine for Guarded {
    fn check(input: &Input) -> bool {
        let Input::Propose(proposal) = input else {
            return !matches!(input, Input::Want(_, needs) if needs.calls() > Needs::MAX_CALLS);
        };
        let is_well_formed = match proposal {
            Proposal::Ask(request) => request.wait_ms.is_multiple_of(SLOT_MS),
            Proposal::Publish(messages, terms) => {
                !messages.is_empty() && terms.not_before_ms.is_multiple_of(SLOT_MS)
            }
            Proposal::RoutedQuote(.., others) => others.len() <= Terms::MAX_ENTRIES,
            Proposal::Quote(..) => true,
        };
        // Decoding a message does not verify it.
        let mut messages = proposal.messages().iter();
        is_well_formed
            && messages.all(|it| it.check_again().and_then(|()| it.check_format()).is_ok())
    }

    /// The auction's clock moves in whole slots, so every window closes on one. The quotes that are
    /// sealed until then are applied just before this call, and no quote after them counts.
    fn tick(&mut self, ctx: &dyn ApplyContext) {
        let now_ms = committed_ms(ctx) / SLOT_MS * SLOT_MS;
        ctx.validators().clone_into(&mut self.books.validators);
        if now_ms == self.now_ms() {
            return;
        }
        self.inner.apply_at(now_ms, Command::Tick, |_| {});
        let books = &mut self.books;
        books.quotas.expire(now_ms);
        (books.wants).retain(|_, want| want.failure.is_some() || now_ms < want.since_ms + WANT_MS);
        let is_routine = now_ms >= books.routine_ms + ROUTINE_MS;
        if is_routine {
            books.routine_ms = now_ms;
            self.measure();
        }
        let auction = &self.inner.auction;
        let is_unknown = auction
            .chain()
            .is_none_or(|it| it.height == 0 || it.trouble.is_some());
        let interval_ms = if is_unknown { ACTIVE_MS } else { IDLE_MS };
        if is_routine && !auction.stale(1).accounts.is_empty() {
            self.want_routine(STALE_PER_ROUTINE);
        } else if now_ms >= self.books.parameters_ms + interval_ms {
            self.want_routine(0);
        }
    }
}
