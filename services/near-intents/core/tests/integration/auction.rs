//! Scenario tests of the auction's guarantees to users and solvers.

use {
    crate::common::{
        START_MS, account, contract, diff, eth, gift, near, nonce, payload, sign, signed, usdc,
        wallet,
    },
    near_intents_core::{
        AccountId, Auction, Deadline, Fee, Hash, Intent, Payload, Refusal, TokenId, Verified,
        auction::{Command, Config, Event, Exact, Limits, News, Progress, Request, Status, Terms},
    },
};

/// An auction with user Alice (1) and solvers Bob (2) and Carol (3). Each has 1,000 of every token.
struct Market {
    auction: Auction,
    now_ms: u64,
}

impl Market {
    fn new() -> Self {
        Self::with(Config::new(contract(), account("fees.near")))
    }

    fn with(config: Config) -> Self {
        let mut market = Self {
            auction: Auction::new(config),
            now_ms: START_MS,
        };
        let holdings = (1..=3).flat_map(|person| [(person, usdc()), (person, near())]);
        for (position, (person, token)) in (1..).zip(holdings) {
            let account = wallet(person).account().clone();
            let news = News::Deposit {
                account,
                token,
                amount: 1000,
            };
            market.run(Command::Observe { position, news });
        }
        market
    }

    fn run(&mut self, command: Command) -> Vec<Event> {
        let events = self.auction.apply(self.now_ms, command);
        assert!(self.auction.adds_up());
        events
    }

    /// Advances time by `ms`, ticking every 200 ms as a group's leader would.
    fn wait(&mut self, ms: u64) -> Vec<Event> {
        let until_ms = self.now_ms + ms;
        let mut events = Vec::new();
        while self.now_ms < until_ms {
            self.now_ms = until_ms.min(self.now_ms + 200);
            events.extend(self.run(Command::Tick));
        }
        events
    }

    fn publish(&mut self, signed: &Verified, terms: Terms) -> Status {
        self.run(Command::Publish {
            signed: signed.clone(),
            terms,
        });
        self.auction.status(&signed.hash())
    }

    fn quote(&mut self, subject: Hash, signed: &Verified) -> Result<(), Refusal> {
        let events = self.run(Command::Quote {
            subject,
            signed: signed.clone(),
        });
        match events.into_iter().next() {
            Some(Event::Refused { why, .. }) => Err(why),
            _ => Ok(()),
        }
    }

    /// Returns the counterparty of a matched intent.
    fn winner(&self, intent: &Verified) -> AccountId {
        let Status::Matched { settlement, .. } = self.auction.status(&intent.hash()) else {
            panic!("{:?}", self.auction.status(&intent.hash()));
        };
        let settlement = self.auction.settlement(&settlement).unwrap();
        settlement.members[1].payload().signer_id.clone()
    }

    fn report(&mut self, intent: &Verified, progress: Progress) {
        let Status::Matched { settlement, .. } = self.auction.status(&intent.hash()) else {
            panic!("not matched");
        };
        self.run(Command::Report {
            settlement,
            progress,
        });
    }

    fn has(&self, person: u8) -> (u128, u128) {
        let balance = |token: &TokenId| {
            self.auction
                .ledger()
                .balance(wallet(person).account(), token)
        };
        (balance(&usdc()), balance(&near()))
    }
}

/// Returns an intent to pay 100 USDC for 40 NEAR.
fn buy(person: u8, number: u64) -> Verified {
    signed(
        &wallet(person),
        number,
        vec![diff(&[(&usdc(), -100), (&near(), 40)])],
    )
}

/// Returns the counterpart of [`buy`], with a bonus of `extra` NEAR for Alice.
fn sell(person: u8, number: u64, extra: u128) -> Verified {
    let mut intents = vec![diff(&[(&usdc(), 100), (&near(), -40)])];
    intents.extend((extra > 0).then(|| gift(&wallet(1), &near(), extra)));
    signed(&wallet(person), number, intents)
}

fn request(id: u8, amount: Exact) -> Request {
    Request {
        requester: Hash([1; 32]),
        random: [id; 16],
        asset_in: usdc(),
        asset_out: near(),
        amount,
        min_deadline_ms: 30_000,
        wait_ms: 3000,
    }
}

#[test]
fn the_best_quote_wins_when_the_window_closes() {
    let mut market = Market::new();
    let intent = buy(1, 1);
    assert_eq!(market.publish(&intent, Terms::default()), Status::Pending);
    market.quote(intent.hash(), &sell(2, 1, 3)).unwrap();
    market.quote(intent.hash(), &sell(3, 1, 5)).unwrap();
    market.wait(2999);
    assert_eq!(market.auction.status(&intent.hash()), Status::Pending);
    market.wait(1);
    assert_eq!(market.winner(&intent), *wallet(3).account());
    assert_eq!(market.has(1), (900, 1000), "what was bought is on its way");
    market.report(&intent, Progress::Settled("tx".into()));
    assert_eq!(
        (market.has(1), market.has(2), market.has(3)),
        ((900, 1045), (1000, 1000), (1100, 955))
    );
}

#[test]
fn the_first_of_equal_quotes_wins() {
    let mut market = Market::new();
    let intent = buy(1, 1);
    market.publish(&intent, Terms::default());
    market.quote(intent.hash(), &sell(3, 1, 5)).unwrap();
    market.quote(intent.hash(), &sell(2, 1, 5)).unwrap();
    market.wait(3000);
    assert_eq!(market.winner(&intent), *wallet(3).account());
}

#[test]
fn a_chosen_quote_settles_at_once() {
    let mut market = Market::new();
    let request = request(9, Exact::In(100));
    market.run(Command::Ask(request.clone()));
    let offer = |number, out: i128| {
        signed(
            &wallet(2),
            number,
            vec![diff(&[(&usdc(), 100), (&near(), -out)])],
        )
    };
    let quotes = [offer(1, 38), offer(2, 40), offer(3, 39)];
    for quote in &quotes {
        market.quote(request.id(), quote).unwrap();
    }
    let more = signed(&wallet(3), 1, vec![diff(&[(&usdc(), 101), (&near(), -50)])]);
    assert_eq!(
        market.quote(request.id(), &more),
        Err(Refusal::DoesNotMatch)
    );
    let closed = market.wait(3000);
    assert!(closed.contains(&Event::Closed(request.id())));
    assert_eq!(
        market.quote(request.id(), &offer(4, 50)),
        Err(Refusal::WindowClosed)
    );
    let offers = market.auction.offers(&request.id());
    assert_eq!(
        offers
            .iter()
            .map(|offer| offer.amount_out)
            .collect::<Vec<_>>(),
        [40, 39, 38]
    );
    assert_eq!(
        (offers[0].quote, offers[0].amount_in),
        (quotes[1].hash(), 100)
    );
    let terms = Terms {
        quotes: vec![offers[0].quote],
        ..Terms::default()
    };
    let status = market.publish(&buy(1, 1), terms);
    assert!(matches!(status, Status::Matched { .. }), "{status:?}");
}

#[test]
fn offered_amounts_include_the_fee() {
    let mut config = Config::new(contract(), account("fees.near"));
    config.fee = Fee::from_pips(10_000).unwrap();
    let mut market = Market::with(config);
    let (exact_in, exact_out) = (request(8, Exact::In(100)), request(9, Exact::Out(49)));
    for (number, request) in [(1, exact_in), (2, exact_out)] {
        market.run(Command::Ask(request.clone()));
        let quote = signed(
            &wallet(2),
            number,
            vec![diff(&[(&usdc(), 99), (&near(), -50)])],
        );
        market.quote(request.id(), &quote).unwrap();
        let offer = &market.auction.offers(&request.id())[0];
        assert_eq!((offer.amount_in, offer.amount_out), (100, 49));
        let (gives, gets) = (
            offer.amount_in.cast_signed(),
            offer.amount_out.cast_signed(),
        );
        let intent = signed(
            &wallet(1),
            number,
            vec![diff(&[(&usdc(), -gives), (&near(), gets)])],
        );
        let terms = Terms {
            quotes: vec![offer.quote],
            ..Terms::default()
        };
        market.publish(&intent, terms);
        assert_eq!(market.winner(&intent), *wallet(2).account());
    }
}

#[test]
fn opposite_intents_need_no_solver() {
    let mut market = Market::new();
    let (alice, bob) = (buy(1, 1), sell(2, 1, 0));
    assert_eq!(market.publish(&alice, Terms::default()), Status::Pending);
    assert!(matches!(
        market.publish(&bob, Terms::default()),
        Status::Matched { .. }
    ));
    assert!(matches!(
        market.auction.status(&alice.hash()),
        Status::Matched { .. }
    ));
    // Two intents of the same account are never matched.
    market.publish(&buy(3, 1), Terms::default());
    assert_eq!(
        market.publish(&sell(3, 2, 0), Terms::default()),
        Status::Pending
    );
}

#[test]
fn three_intents_that_complement_each_other_need_no_solver() {
    let (dollars, coins, ether) = ((usdc(), 100), (near(), 40), (eth(), 5));
    let swap = |person, number, gives: &(TokenId, i128), gets: &(TokenId, i128)| {
        let changes = [(&gives.0, -gives.1), (&gets.0, gets.1)];
        signed(&wallet(person), number, vec![diff(&changes)])
    };
    let ring = [
        swap(1, 1, &dollars, &coins),
        swap(2, 1, &coins, &ether),
        swap(3, 1, &ether, &dollars),
    ];
    let mut market = Market::new();
    for (position, person) in (7..).zip([1, 3]) {
        let account = wallet(person).account().clone();
        let news = News::Deposit {
            account,
            token: eth(),
            amount: 100,
        };
        market.run(Command::Observe { position, news });
    }
    // A ring, which is a cycle of intents that satisfy each other, never contains an account twice,
    // or an account that another participant excludes.
    market.publish(&swap(1, 2, &ether, &dollars), Terms::default());
    let picky = Terms {
        excluded: [wallet(3).account().clone()].into(),
        ..Terms::default()
    };
    market.publish(&swap(2, 2, &coins, &ether), picky);
    assert_eq!(market.publish(&ring[0], Terms::default()), Status::Pending);
    assert_eq!(market.publish(&ring[2], Terms::default()), Status::Pending);
    market.publish(&ring[1], Terms::default());
    for intent in &ring {
        let status = market.auction.status(&intent.hash());
        assert!(matches!(status, Status::Matched { .. }), "{status:?}");
    }
    assert!(market.auction.adds_up());
}

#[test]
fn a_self_contained_intent_settles_alone() {
    let mut market = Market::new();
    let transfer = signed(&wallet(1), 1, vec![gift(&wallet(2), &usdc(), 10)]);
    assert!(matches!(
        market.publish(&transfer, Terms::default()),
        Status::Matched { .. }
    ));
    market.report(&transfer, Progress::Settled("tx".into()));
    assert_eq!((market.has(1).0, market.has(2).0), (990, 1010));
}

#[test]
fn final_outcomes_do_not_change() {
    let mut config = Config::new(contract(), account("fees.near"));
    config.memory_ms = 1000;
    let mut market = Market::with(config);
    let (settled, failed, given_up) = (buy(1, 1), buy(1, 2), buy(1, 3));
    for (intent, quote, end) in [
        (&settled, sell(2, 1, 0), Progress::Settled("tx".into())),
        (
            &failed,
            sell(2, 2, 0),
            Progress::Failed("contract panicked".into()),
        ),
    ] {
        market.publish(intent, Terms::default());
        market.quote(intent.hash(), &quote).unwrap();
        market.wait(3000);
        market.report(intent, end.clone());
        market.report(intent, Progress::Broadcast("late".into()));
        market.report(intent, Progress::Failed("late".into()));
        for _ in 0..2 {
            let status = market.publish(intent, Terms::default());
            assert!(matches!(status, Status::Matched { progress, .. } if progress == end));
        }
    }
    assert_eq!(market.has(1), (900, 1040), "a failure costs nothing");
    let once = Terms {
        rounds: Some(0),
        ..Terms::default()
    };
    assert_eq!(
        market.publish(&given_up, once),
        Status::Refused(Refusal::NotFilled)
    );
    // The nonces stay used after the intents' statuses have been pruned.
    market.wait(1000);
    for intent in [&settled, &failed, &given_up] {
        assert_eq!(market.auction.status(&intent.hash()), Status::Unknown);
        let status = market.publish(intent, Terms::default());
        assert_eq!(status, Status::Refused(Refusal::NonceUsed));
    }
}

#[test]
fn a_refused_intent_can_be_resubmitted() {
    let mut market = Market::new();
    let intent = signed(&wallet(4), 1, vec![diff(&[(&usdc(), -100), (&near(), 40)])]);
    let status = market.publish(&intent, Terms::default());
    assert_eq!(status, Status::Refused(Refusal::Balance));
    let account = wallet(4).account().clone();
    let news = News::Deposit {
        account,
        token: usdc(),
        amount: 100,
    };
    // An event that is observed twice is applied once.
    for position in [7, 7] {
        market.run(Command::Observe {
            position,
            news: news.clone(),
        });
    }
    assert_eq!(market.has(4), (100, 0));
    assert_eq!(market.publish(&intent, Terms::default()), Status::Pending);
}

#[test]
fn one_nonce_settles_once() {
    let mut market = Market::new();
    let (first, second) = (buy(1, 1), buy(1, 2));
    // The solver reuses one nonce, so its first winning quote invalidates the other.
    for (intent, extra) in [(&first, 1), (&second, 2)] {
        market.publish(intent, Terms::default());
        market.quote(intent.hash(), &sell(2, 1, extra)).unwrap();
    }
    market.wait(3000);
    assert_eq!(market.winner(&first), *wallet(2).account());
    assert_eq!(market.auction.status(&second.hash()), Status::Pending);
    let changed = signed(&wallet(1), 2, vec![diff(&[(&usdc(), -100), (&near(), 41)])]);
    let status = market.publish(&changed, Terms::default());
    assert_eq!(status, Status::Refused(Refusal::NonceUsed));
}

#[test]
fn money_is_spent_once() {
    let mut market = Market::new();
    let all = |number, out| {
        signed(
            &wallet(1),
            number,
            vec![diff(&[(&usdc(), -1000), (&near(), out)])],
        )
    };
    let other = |number, out: i128| {
        signed(
            &wallet(2),
            number,
            vec![diff(&[(&usdc(), 1000), (&near(), -out)])],
        )
    };
    for (number, out) in [(1, 10), (2, 20)] {
        let intent = all(number, out);
        market.publish(&intent, Terms::default());
        market.quote(intent.hash(), &other(number, out)).unwrap();
    }
    market.wait(3000);
    assert_eq!(market.winner(&all(1, 10)), *wallet(2).account());
    let status = market.auction.status(&all(2, 20).hash());
    assert_eq!(status, Status::Refused(Refusal::Balance));
}

#[test]
fn nothing_is_matched_too_close_to_its_deadline() {
    let mut market = Market::new();
    let until = |person: u8, number, ms, intent: &Verified| {
        let deadline = Deadline::from_millis(START_MS + ms);
        let intents = intent.payload().intents.clone();
        let wallet = wallet(person);
        sign(
            &wallet,
            &Payload {
                deadline,
                ..payload(&wallet, nonce(number), intents)
            },
        )
        .unwrap()
    };
    let late = until(1, 1, 1000, &buy(1, 1));
    assert_eq!(
        market.publish(&late, Terms::default()),
        Status::Refused(Refusal::Expired)
    );
    let intent = until(1, 2, 3500, &buy(1, 1));
    assert_eq!(market.publish(&intent, Terms::default()), Status::Pending);
    market.quote(intent.hash(), &sell(2, 1, 0)).unwrap();
    market.wait(3000);
    assert_eq!(
        market.auction.status(&intent.hash()),
        Status::Refused(Refusal::Expired)
    );
    // The deadline also applies to an intent whose `not_before_ms` is never reached.
    let never = Terms {
        not_before_ms: u64::MAX,
        ..Terms::default()
    };
    let never_matched = buy(1, 9);
    assert_eq!(market.publish(&never_matched, never), Status::Pending);
    // A quote that expires too soon is not matched either.
    let intent = buy(1, 3);
    market.publish(&intent, Terms::default());
    market
        .quote(intent.hash(), &until(2, 2, 6500, &sell(2, 1, 9)))
        .unwrap();
    market.quote(intent.hash(), &sell(3, 1, 0)).unwrap();
    market.wait(3000);
    assert_eq!(market.winner(&intent), *wallet(3).account());
    market.wait(60_000);
    assert_eq!(
        market.auction.status(&never_matched.hash()),
        Status::Refused(Refusal::Expired)
    );
}

#[test]
fn quotes_must_meet_the_intents_terms() {
    let bob = wallet(2).account().clone();
    let mut out = near_intents_core::Amounts::default();
    out.add(&near(), 45).unwrap();
    for (terms, winner) in [
        (
            Terms {
                excluded: [bob.clone()].into(),
                ..Terms::default()
            },
            Some(3),
        ),
        (
            Terms {
                allowed: [bob.clone()].into(),
                ..Terms::default()
            },
            Some(2),
        ),
        (
            Terms {
                min_out: out,
                ..Terms::default()
            },
            Some(2),
        ),
        (
            Terms {
                not_before_ms: START_MS + 3001,
                ..Terms::default()
            },
            None,
        ),
    ] {
        let mut market = Market::new();
        let intent = buy(1, 1);
        market.publish(&intent, terms.clone());
        let _ = market.quote(intent.hash(), &sell(3, 1, 4)); // Refused where the terms exclude it.
        let _ = market.quote(intent.hash(), &sell(2, 1, 5));
        market.wait(3000);
        match winner {
            Some(person) => assert_eq!(
                market.winner(&intent),
                *wallet(person).account(),
                "{terms:?}"
            ),
            None => assert_eq!(market.auction.status(&intent.hash()), Status::Pending),
        }
    }
}

#[test]
fn an_intent_waits_until_its_deadline_or_round_limit() {
    let mut market = Market::new();
    let (patient, impatient) = (buy(1, 1), buy(1, 2));
    market.publish(&patient, Terms::default());
    market.publish(
        &impatient,
        Terms {
            rounds: Some(2),
            ..Terms::default()
        },
    );
    market.wait(3000);
    assert_eq!(market.auction.status(&impatient.hash()), Status::Pending);
    market.wait(3000);
    assert_eq!(
        market.auction.status(&impatient.hash()),
        Status::Refused(Refusal::NotFilled)
    );
    market.quote(patient.hash(), &sell(2, 1, 0)).unwrap();
    market.wait(3000);
    assert_eq!(market.winner(&patient), *wallet(2).account());
}

/// Solvers cannot quote while the group has no leader, so an outage extends the time for quoting.
#[test]
fn an_outage_prolongs_windows_once() {
    let mut market = Market::new();
    let intent = buy(1, 1);
    market.publish(&intent, Terms::default());
    market.wait(1000);
    market.now_ms += 4000;
    market.quote(intent.hash(), &sell(2, 1, 0)).unwrap();
    assert_eq!(market.auction.status(&intent.hash()), Status::Pending);
    market.now_ms += 1500;
    market.run(Command::Tick);
    assert_eq!(
        market.auction.status(&intent.hash()),
        Status::Pending,
        "500 ms are left"
    );
    market.wait(500);
    assert_eq!(market.winner(&intent), *wallet(2).account());
}

#[test]
fn limits_are_enforced_and_reported() {
    let mut config = Config::new(contract(), account("fees.near"));
    config.limits = Limits {
        intents: 3,
        intents_per_account: 2,
        requests_per_requester: 1,
        quotes_per_subject: 2,
        quotes_per_solver: 4,
        settlements: 1,
        decisions: 2,
        ..Limits::default()
    };
    let mut market = Market::with(config);
    let buys: Vec<_> = (1..=3).map(|number| buy(1, number)).collect();
    let statuses = buys
        .iter()
        .map(|intent| market.publish(intent, Terms::default()));
    let statuses: Vec<_> = statuses.collect();
    assert_eq!(
        statuses,
        [
            Status::Pending,
            Status::Pending,
            Status::Refused(Refusal::TooMany)
        ]
    );
    market.publish(&buy(3, 1), Terms::default());
    assert_eq!(
        market.publish(&buy(3, 2), Terms::default()),
        Status::Refused(Refusal::Busy)
    );
    market.run(Command::Ask(request(1, Exact::In(1))));
    let second = request(2, Exact::In(1));
    let refused = market.run(Command::Ask(second.clone()));
    let (subject, why) = (second.id(), Refusal::TooMany);
    assert_eq!(refused, [Event::Refused { subject, why }]);
    // Only the best two of these four quotes are kept, so the solver may submit two more.
    for (number, extra) in [(1, 4), (2, 1), (3, 3), (4, 2)] {
        market
            .quote(buys[0].hash(), &sell(2, number, extra))
            .unwrap();
    }
    market.quote(buys[1].hash(), &sell(2, 5, 0)).unwrap();
    market.quote(buys[1].hash(), &sell(2, 6, 0)).unwrap();
    assert_eq!(
        market.quote(buys[1].hash(), &sell(2, 7, 0)),
        Err(Refusal::TooMany)
    );
    market.wait(3000);
    for intent in &buys[..2] {
        market.report(intent, Progress::Settled("tx".into()));
    }
    assert_eq!(
        market
            .auction
            .settlements(0, 10)
            .map(|settlement| settlement.index)
            .collect::<Vec<_>>(),
        [1]
    );
    assert_eq!(market.has(1), (800, 1084));
}

#[test]
fn one_relayer_submits_until_its_lease_ends() {
    let mut market = Market::new();
    let [first, second] = [1, 2].map(|relayer| Hash([relayer; 32]));
    market.run(Command::Lease { relayer: first });
    market.run(Command::Lease { relayer: second });
    assert_eq!(market.auction.relayer(), Some((first, START_MS + 5000)));
    market.wait(4000);
    market.run(Command::Lease { relayer: first });
    market.wait(5000);
    assert_eq!(market.auction.relayer(), None);
    market.run(Command::Lease { relayer: second });
    assert_eq!(
        market.auction.relayer().map(|(holder, _)| holder),
        Some(second)
    );
}

/// Refusals are part of the state, so a stored log must give each the reason that it had.
#[test]
fn without_a_chain_newer_intents_are_refused_where_the_first_release_refused_them() {
    let call = Intent::AuthCall {
        contract_id: account("any.near"),
        msg: String::new(),
    };
    let too_much = gift(&wallet(2), &usdc(), 1001);
    let unsupported = Refusal::Unsupported("auth_call".into());
    for (intents, why) in [
        (vec![call.clone(), too_much.clone()], unsupported),
        (vec![too_much, call], Refusal::Balance),
    ] {
        let status = Market::new().publish(&signed(&wallet(1), 1, intents), Terms::default());
        assert_eq!(status, Status::Refused(why));
    }
}

#[test]
fn a_settlement_can_be_executed_by_the_contract() {
    let mut market = Market::new();
    let mut chain = market.auction.ledger().clone();
    let intent = buy(1, 1);
    market.publish(&intent, Terms::default());
    market.quote(intent.hash(), &sell(2, 1, 2)).unwrap();
    market.wait(3000);
    let json = market.auction.settlements(0, 1).next().unwrap().to_json();
    let signed: Vec<near_intents_core::Signed> = serde_json::from_str(&json).unwrap();
    let batch: Vec<_> = signed
        .into_iter()
        .map(|signed| Verified::new(signed).unwrap())
        .collect();
    chain.execute(&batch, market.now_ms).unwrap();
    market.report(&intent, Progress::Settled("tx".into()));
    assert_eq!(chain, *market.auction.ledger());
}
