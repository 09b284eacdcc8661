//! What one corrupt auctioneer, or anybody else, can make the state machine do.

use {
    super::{
        input::{Denial, Fact, Input, answer_id},
        machine::Guarded,
    },
    crate::{
        config,
        machine::{Machine, Notice, Proposal, Question, Reply, Seat},
        market::{self, ASSETS, Market},
        near::EXECUTE,
        quota::Exceeded,
        waiters::Waiters,
    },
    mosaik::{
        Digest, GroupId, NetworkId, PeerId, SecretKey,
        groups::{ApplyContext, Cursor, StateMachine, Term},
    },
    mosaik_bft::Machine as _,
    near_intents_core::{
        Amounts, Deltas, FunctionCall, Hash, Intent, Refusal, SignedTransaction, Transaction,
        Verified,
        auction::{Exact, Needs, Progress, Reading, Request, Settlement, Terms},
    },
    std::{
        sync::Arc,
        time::{Duration, SystemTime, UNIX_EPOCH},
    },
};

const CORRUPT: usize = 0;
const GATEWAY: usize = 4;
const STRANGER: usize = 5;

struct Context {
    ids: Vec<PeerId>,
    sender: Option<usize>,
    now_ms: u64,
    zero: Digest,
}

impl ApplyContext for Context {
    fn committed(&self) -> Cursor {
        Cursor::default()
    }

    fn log_position(&self) -> Cursor {
        Cursor::default()
    }

    fn current_term(&self) -> Term {
        Term::from(1)
    }

    fn group_id(&self) -> &GroupId {
        &self.zero
    }

    fn network_id(&self) -> &NetworkId {
        &self.zero
    }

    fn committed_time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.now_ms)
    }

    fn sender(&self) -> Option<PeerId> {
        self.sender.map(|at| self.ids[at])
    }

    fn validators(&self) -> &[PeerId] {
        &self.ids[..4]
    }
}

struct World {
    market: Arc<Market>,
    machine: Guarded,
    notices: tokio::sync::broadcast::Receiver<Notice>,
    ctx: Context,
}

impl World {
    /// Alice and the solver have 1,000 units of two tokens.
    fn new() -> Self {
        let text = "name = 'm'\nchain_id = 'simulated'\ncontract = 'intents.near'\ncharter = 'c'";
        let market = Arc::new(config::parse(text).unwrap());
        let (machine, notices) =
            Machine::new(Arc::clone(&market), Seat::Relayer, Waiters::default());
        let ids = (0..6).map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
        let ctx = Context {
            ids: ids.collect(),
            sender: None,
            now_ms: market::now_ms(),
            zero: Digest::zero(),
        };
        let machine = Guarded::new(machine);
        let mut world = Self {
            market,
            machine,
            notices,
            ctx,
        };
        world.wait(0);
        for (number, who) in [(1, "alice"), (2, "solver")] {
            let id = world.want(GATEWAY, number);
            world.report(&[1, 2], &balances(id, who, 1000));
        }
        world
    }

    fn wait(&mut self, ms: u64) {
        (self.ctx.sender, self.ctx.now_ms) = (None, self.ctx.now_ms + ms);
        self.machine.tick(&self.ctx);
    }

    /// Also saves and restores the state, as a replica may between any two blocks.
    fn send(&mut self, sender: usize, input: Input) -> Result<(), Denial> {
        assert!(Guarded::check(&input));
        let mut saved = Vec::new();
        self.machine.save(&mut saved).unwrap();
        self.machine.restore(&mut &saved[..]).unwrap();
        self.ctx.sender = Some(sender);
        (self.machine.apply_with_result(input, &self.ctx)).unwrap_or(Ok(()))
    }

    fn want(&mut self, sender: usize, number: u8) -> Hash {
        let id = Hash([number; 32]);
        self.send(sender, Input::Want(id, Needs::default()))
            .unwrap();
        answer_id(&self.ctx.ids[sender], id)
    }

    fn report(&mut self, senders: &[usize], fact: &Fact) {
        for sender in senders {
            self.send(*sender, Input::Report(fact.clone())).unwrap();
        }
    }

    fn sign(&self, who: &str, intent: Intent) -> Verified {
        let wallet = market::wallet("tests", who);
        let payload = (self.market).payload(wallet.account(), None, vec![intent], 3_600_000);
        Verified::new(wallet.sign(&payload)).unwrap()
    }

    fn transfer(&self, who: &str) -> Verified {
        let (receiver_id, mut tokens) = ("bob.near".parse().unwrap(), Amounts::default());
        tokens.add(&ASSETS[0].token(), 10).unwrap();
        self.sign(
            who,
            Intent::Transfer {
                receiver_id,
                tokens,
            },
        )
    }

    fn swap(&self, who: &str, amounts: [i128; 2]) -> Verified {
        let mut diff = Deltas::default();
        for (asset, amount) in ASSETS.iter().zip(amounts) {
            diff.add(&asset.token(), amount).unwrap();
        }
        self.sign(who, Intent::TokenDiff { diff })
    }

    fn publish(&mut self, sender: usize, message: &Verified, terms: Terms) -> Result<(), Denial> {
        self.send(
            sender,
            Input::Propose(Proposal::Publish(vec![message.clone()], terms)),
        )
    }

    fn ask(&mut self, sender: usize, number: u16) -> Result<Hash, Denial> {
        let request = self.request(sender, number);
        let id = request.id();
        self.ctx.sender = Some(sender);
        let input = Input::Propose(Proposal::Ask(request));
        self.machine
            .apply_with_result(input, &self.ctx)
            .unwrap()
            .map(|()| id)
    }

    fn request(&self, sender: usize, number: u16) -> Request {
        Request {
            requester: Hash(*self.ctx.ids[sender].as_bytes()),
            random: u128::from(number).to_be_bytes(),
            asset_in: ASSETS[0].token(),
            asset_out: ASSETS[1].token(),
            amount: Exact::In(10),
            min_deadline_ms: 60_000,
            wait_ms: 3000,
        }
    }

    fn latest(&self) -> Settlement {
        match self.machine.answer(Question::Latest(1)) {
            Reply::Settlements(mut latest) => latest.remove(0),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the hash of the transaction if the group has recorded it.
    fn record(&mut self, sender: usize, nonce: u64, arguments: &str) -> Option<Hash> {
        let (relayer, settlement) = (market::wallet("tests", "relayer"), self.latest());
        let call = FunctionCall {
            method: EXECUTE.into(),
            arguments: arguments.into(),
            gas: 1,
            deposit: 0,
        };
        let transaction: SignedTransaction = Transaction {
            signer: relayer.account().clone(),
            nonce,
            receiver: self.market.rules.contract.clone(),
            block: Hash::default(),
            call,
        }
        .sign(&relayer);
        let replaces = match &settlement.progress {
            Progress::Broadcast(hash) => Some(hash.parse().unwrap()),
            _ => None,
        };
        let hash = transaction.hash();
        let record = Input::Record {
            settlement: settlement.id,
            replaces,
            sender: relayer.account().clone(),
            transaction,
        };
        self.send(sender, record).unwrap();
        (self.latest().progress != settlement.progress).then_some(hash)
    }
}

fn balances(id: Hash, who: &str, amount: u128) -> Fact {
    let mut reading = Reading {
        height: 7,
        ..Reading::default()
    };
    let account = market::wallet("tests", who).account().clone();
    let facts = reading.accounts.entry(account).or_default();
    facts.balances = ASSETS[..2].iter().map(|it| (it.token(), amount)).collect();
    Fact::Reading(id, reading)
}

#[test]
fn one_auctioneer_invents_no_balance_and_answers_no_request() {
    let mut world = World::new();
    let (id, theft) = (world.want(GATEWAY, 9), world.transfer("mallory"));
    world.report(
        &[CORRUPT, CORRUPT, GATEWAY, STRANGER],
        &balances(id, "mallory", 1000),
    );
    world.report(&[1], &balances(id, "mallory", 0));
    let verdict = world.publish(GATEWAY, &theft, Terms::default());
    assert!(matches!(verdict, Err(Denial::Refused(why)) if why.may_be_stale()));
    // The honest ones answer the corrupt one's request, which has the gateway's id and no needs.
    let copied = world.want(CORRUPT, 9);
    world.report(&[1, 2], &Fact::Reading(copied, Reading::default()));
    assert!(world.machine.wants().contains_key(&id));
    world.report(&[2, 3], &balances(id, "mallory", 10));
    assert_eq!(world.publish(GATEWAY, &theft, Terms::default()), Ok(()));
}

#[test]
fn one_auctioneer_concludes_nothing_and_relays_only_this_settlement_in_its_turns() {
    let mut world = World::new();
    (world.publish(GATEWAY, &world.transfer("alice"), Terms::default())).unwrap();
    let (settlement, arguments) = (world.latest().id, world.latest().to_arguments());
    for (sender, arguments) in [
        (CORRUPT, "{\"signed\":[]}"),
        (1, &arguments),
        (STRANGER, &arguments),
    ] {
        assert_eq!(world.record(sender, 1, arguments), None);
    }
    let junk: Vec<_> = (0..40)
        .filter_map(|nonce| world.record(CORRUPT, nonce, &arguments))
        .collect();
    assert_eq!(junk.len(), 8);
    let (transaction, height, why) = (junk[7], 8, "no".to_owned());
    world.report(
        &[CORRUPT, STRANGER],
        &Fact::Executed {
            settlement,
            transaction,
            height,
        },
    );
    world.report(
        &[CORRUPT, STRANGER],
        &Fact::Failed {
            settlement,
            latest: Some(transaction),
            why,
        },
    );
    assert!(
        !world.latest().progress.is_final() && !world.machine.wants().contains_key(&settlement)
    );

    world.wait(6000);
    assert_eq!(
        world.record(1, 0, &arguments),
        None,
        "it is recorded already"
    );
    let transaction = world.record(1, 99, &arguments).unwrap();
    world.report(
        &[2, 3],
        &Fact::Executed {
            settlement,
            transaction,
            height,
        },
    );
    assert_eq!(
        world.latest().progress,
        Progress::Settled(transaction.to_string())
    );
}

/// The corrupt auctioneer and a stranger send anything, in any order, while time passes.
#[test]
fn no_sequence_of_lies_funds_an_account_or_keeps_a_settlement_from_executing() {
    for seed in 0..20_u64 {
        let (mut world, mut state) = (World::new(), Digest::hash(&seed.to_be_bytes()));
        let mut draw = |count: u8| {
            state = state.derive("next");
            state.as_bytes()[0] % count
        };
        (world.publish(GATEWAY, &world.transfer("alice"), Terms::default())).unwrap();
        let (settlement, arguments) = (world.latest().id, world.latest().to_arguments());
        let (mut latest, height) = (None, 8);
        for nonce in 0..40 {
            let liar = [CORRUPT, STRANGER][usize::from(draw(2))];
            let (transaction, why) = (latest.unwrap_or_default(), "no".to_owned());
            match draw(6) {
                0 => world.wait(u64::from(draw(40)) * 100),
                1 => latest = world.record(liar, nonce, &arguments).or(latest),
                2 => world.report(
                    &[liar],
                    &Fact::Executed {
                        settlement,
                        transaction,
                        height,
                    },
                ),
                3 => world.report(
                    &[liar],
                    &Fact::Failed {
                        settlement,
                        latest,
                        why,
                    },
                ),
                4 => world.send(liar, Input::Trouble(why)).unwrap(),
                _ => {
                    let id = world.want([GATEWAY, liar][usize::from(draw(2))], 9 + draw(2));
                    world.report(&[liar], &balances(id, "mallory", 1000));
                }
            }
            assert!(!world.latest().progress.is_final(), "seed {seed}");
        }
        let theft = world.publish(GATEWAY, &world.transfer("mallory"), Terms::default());
        assert!(matches!(theft, Err(Denial::Refused(_))), "seed {seed}");
        // Any honest auctioneer's turn comes within one rotation.
        let honest = 1 + usize::from(draw(3));
        let transaction = (0..4).find_map(|_| {
            world.wait(6000);
            world.record(honest, 99, &arguments)
        });
        let transaction = transaction.unwrap_or_else(|| panic!("seed {seed}: no turn"));
        world.report(
            &[2, 3],
            &Fact::Executed {
                settlement,
                transaction,
                height,
            },
        );
        assert_eq!(
            world.latest().progress,
            Progress::Settled(transaction.to_string())
        );
    }
}

#[test]
fn a_failure_needs_agreement_on_its_reason_and_then_on_a_reading() {
    let mut world = World::new();
    (world.publish(GATEWAY, &world.transfer("alice"), Terms::default())).unwrap();
    let (settlement, latest, why) = (world.latest().id, None, "no funds".to_owned());
    world.report(
        &[1, 2],
        &Fact::Failed {
            settlement,
            latest,
            why: why.clone(),
        },
    );
    assert_eq!(
        world.record(CORRUPT, 1, &world.latest().to_arguments()),
        None
    );
    world.wait(100_000);
    world.report(&[CORRUPT, 1], &balances(settlement, "alice", 0));
    assert_eq!(world.latest().progress, Progress::Failed(why));
}

#[test]
fn windows_close_on_their_slot_also_after_an_outage_and_the_first_terms_stay() {
    let mut world = World::new();
    world.wait(37);
    let (intent, id) = (
        world.swap("alice", [-10, 20]),
        world.ask(GATEWAY, 0).unwrap(),
    );
    world.publish(GATEWAY, &intent, Terms::default()).unwrap();
    let allowed = ["corrupt.near".parse().unwrap()].into();
    (world.publish(
        CORRUPT,
        &intent,
        Terms {
            allowed,
            ..Terms::default()
        },
    ))
    .unwrap();
    let closes_ms = world.machine.closes_ms(&id).unwrap();
    assert_eq!(
        (closes_ms % 100, world.machine.closes_ms(&intent.hash())),
        (0, Some(closes_ms))
    );

    world.wait(closes_ms - 1 - world.ctx.now_ms);
    let quote = |world: &mut World, subject, pays: i128| {
        let quote = world.swap("solver", [10, -pays]);
        world.send(GATEWAY, Input::Propose(Proposal::Quote(subject, quote)))
    };
    assert_eq!(
        (
            quote(&mut world, id, 20),
            quote(&mut world, intent.hash(), 20)
        ),
        (Ok(()), Ok(()))
    );
    world.wait(1);
    assert_eq!(
        quote(&mut world, id, 21),
        Err(Denial::Refused(Refusal::WindowClosed))
    );
    assert_eq!(world.latest().members[0], intent);
}

#[test]
fn forged_and_misaligned_proposals_fail_the_check() {
    let world = World::new();
    let mut bytes = postcard::to_stdvec(&world.transfer("alice")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    let forged: Verified = postcard::from_bytes(&bytes).unwrap();
    let late = Terms {
        not_before_ms: 150,
        ..Terms::default()
    };
    for proposal in [
        Proposal::Publish(
            vec![world.transfer("alice"), forged.clone()],
            Terms::default(),
        ),
        Proposal::Quote(Hash::default(), forged),
        Proposal::Publish(Vec::new(), Terms::default()),
        Proposal::Publish(vec![world.transfer("alice")], late),
        Proposal::Ask(Request {
            wait_ms: 150,
            ..world.request(GATEWAY, 0)
        }),
    ] {
        assert!(
            !Guarded::check(&Input::Propose(proposal.clone())),
            "{proposal:?}"
        );
    }
}

#[test]
fn a_flood_uses_up_only_the_quotas_of_senders_without_a_ticket() {
    let mut world = World::new();
    let (ids, period) = (world.ctx.ids.clone(), world.ctx.now_ms / 60_000);
    world.report(&[1, 2], &Fact::Holder(ids[GATEWAY], period));
    world.report(&[CORRUPT], &Fact::Holder(ids[CORRUPT], period));
    let impostor = Input::Propose(Proposal::Ask(world.request(GATEWAY, 0)));
    assert!(world.send(CORRUPT, impostor).is_err());
    let flood = (0..5000).find_map(|number| world.ask(CORRUPT, number).err());
    let exceeded = Err(Denial::Exceeded(Exceeded::Messages));
    assert_eq!(
        (flood.map_or(Ok(()), Err), world.ask(STRANGER, 0).map(drop)),
        (exceeded.clone(), exceeded)
    );
    world.ask(GATEWAY, 0).unwrap();
    world.wait(120_000);
    assert_eq!(world.machine.vouched_until_ms(&ids[GATEWAY]), 0);
    world.ask(STRANGER, 0).unwrap();
}

#[test]
fn only_the_trouble_of_nearly_all_auctioneers_is_the_markets() {
    let mut world = World::new();
    for (sender, is_shown) in [(CORRUPT, false), (STRANGER, false), (1, false), (2, true)] {
        world.send(sender, Input::Trouble("down".into())).unwrap();
        let Reply::Overview(overview) = world.machine.answer(Question::Overview(0)) else {
            panic!("not an overview");
        };
        assert_eq!(overview.chain.unwrap().trouble.is_some(), is_shown);
    }
}

#[test]
fn an_upgraded_market_refuses_deadlines_that_a_dead_auctioneers_turn_would_pass() {
    let mut world = World::new();
    let wallet = market::wallet("tests", "alice");
    // A replica that restores an old checkpoint replays the blocks after it by the old rules.
    for (is_upgraded, valid_ms, is_accepted) in [
        (false, 6500, true),
        (true, 6500, false),
        (true, 10_500, false),
        (true, 11_500, true),
        (false, 6500, true),
    ] {
        world.machine.set_upgraded(is_upgraded);
        let mut payload = world.transfer("alice").payload().clone();
        payload.deadline = near_intents_core::Deadline::from_millis(world.ctx.now_ms + valid_ms);
        let message = Verified::new(wallet.sign(&payload)).unwrap();
        let verdict = world.publish(GATEWAY, &message, Terms::default());
        assert_eq!(
            verdict.is_ok(),
            is_accepted,
            "{is_upgraded} {valid_ms}: {verdict:?}"
        );
    }
}

#[test]
fn solvers_hear_of_few_requests_without_a_ticket_and_of_all_with_one() {
    let mut world = World::new();
    let period = world.ctx.now_ms / super::quotas::PERIOD_MS;
    world.report(&[1, 2], &Fact::Holder(world.ctx.ids[GATEWAY], period));
    let mut numbers = 0..;
    for (sender, wait_ms, expected) in [(STRANGER, 0, 64), (GATEWAY, 0, 200), (STRANGER, 1000, 32)]
    {
        world.wait(wait_ms);
        let asked = numbers
            .by_ref()
            .take(200)
            .map(|number| world.ask(sender, number).unwrap());
        let asked: Vec<_> = asked.collect();
        let notices = core::iter::from_fn(|| world.notices.try_recv().ok());
        let heard = notices.filter(|it| matches!(it, Notice::Asked(..))).count();
        let withheld = asked
            .iter()
            .filter(|id| world.machine.announcements.has_withheld(id));
        assert_eq!((heard, withheld.count()), (expected, 200 - expected));
    }
}
