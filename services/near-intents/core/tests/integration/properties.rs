//! Checks the auction's invariants under random sequences of actions.

use {
    crate::common::{
        START_MS, account, contract, diff, gift, near, nonce, payload, sign, usdc, wallet,
    },
    near_intents_core::{
        Auction, Deadline, Fee, Hash, Payload, TokenId, Verified, Wallet,
        auction::{Command, Config, Event, Exact, News, Progress, Request, Status, Terms},
    },
    proptest::prelude::*,
    std::collections::{BTreeMap, BTreeSet},
};

const PEOPLE: std::ops::Range<u8> = 1..6;

/// A random action. Its `Index` fields select among the items that exist when it runs.
#[derive(Clone, Copy, Debug)]
enum Act {
    Wait {
        ms: u64,
    },
    /// Publishes a trade of USDC for NEAR, or the other way round.
    Trade {
        person: u8,
        nonce: u64,
        gives: i128,
        gets: i128,
        sells: bool,
        valid_ms: u64,
        rounds: Option<u32>,
    },
    /// A solver offers the exact opposite trade for a pending intent, plus a bonus of `gift`.
    Quote {
        person: u8,
        nonce: u64,
        subject: prop::sample::Index,
        gift: u128,
        valid_ms: u64,
    },
    /// A solver offers the opposite trade for a pending intent, with an amount wrong by `off`.
    WrongQuote {
        person: u8,
        nonce: u64,
        subject: prop::sample::Index,
        off: i128,
    },
    Ask {
        id: u8,
        amount: u128,
    },
    Again {
        command: prop::sample::Index,
    },
    Report {
        settlement: u64,
        progress: u8,
    },
}

fn acts() -> impl Strategy<Value = Act> {
    let index = any::<prop::sample::Index>;
    let valid_ms = || prop_oneof![4 => Just(60_000_u64), 1 => 0..10_000_u64];
    let rounds = prop_oneof![3 => Just(None), 1 => (0..3_u32).prop_map(Some)];
    // Small ranges make nonce collisions and matching amounts likely.
    let trade = (
        PEOPLE,
        0..40_u64,
        1..4_i128,
        1..4_i128,
        any::<bool>(),
        valid_ms(),
        rounds,
    );
    let quote = (PEOPLE, 0..40_u64, index(), 0..4_u128, valid_ms());
    prop_oneof![
        3 => (0..1500_u64).prop_map(|ms| Act::Wait { ms }),
        4 => trade.prop_map(|(person, nonce, gives, gets, sells, valid_ms, rounds)| {
            Act::Trade { person, nonce, gives: gives * 50, gets: gets * 50, sells, valid_ms, rounds }
        }),
        6 => quote.prop_map(|(person, nonce, subject, gift, valid_ms)| {
            Act::Quote { person, nonce, subject, gift, valid_ms }
        }),
        1 => (PEOPLE, 0..40_u64, index(), 1..3_i128).prop_map(|(person, nonce, subject, off)| {
            Act::WrongQuote { person, nonce, subject, off }
        }),
        1 => (0..4_u8, 1..4_u128).prop_map(|(id, amount)| Act::Ask { id, amount: amount * 50 }),
        2 => index().prop_map(|command| Act::Again { command }),
        4 => (0..10_u64, 0..3_u8).prop_map(|(settlement, progress)| Act::Report { settlement, progress }),
    ]
}

fn start(pips: u32) -> (Auction, Vec<(u64, Command)>) {
    let mut config = Config::new(contract(), account("fees.near"));
    config.fee = Fee::from_pips(pips).unwrap();
    let holdings = PEOPLE.flat_map(|person| [(person, usdc()), (person, near())]);
    let deposits = (1..).zip(holdings).map(|(position, (person, token))| {
        let account = wallet(person).account().clone();
        let news = News::Deposit {
            account,
            token,
            amount: 400,
        };
        (START_MS, Command::Observe { position, news })
    });
    (Auction::new(config), deposits.collect())
}

/// Applies actions to an auction, checking its invariants after each.
struct Run {
    auction: Auction,
    log: Vec<(u64, Command)>,
    now_ms: u64,
    decided: BTreeMap<Hash, Status>,
    /// The accepted quotes, as `(subject hash, quote hash)`.
    quoted: BTreeSet<(Hash, Hash)>,
}

impl Run {
    fn sign(
        &self,
        wallet: &Wallet,
        number: u64,
        valid_ms: u64,
        intents: Vec<near_intents_core::Intent>,
    ) -> Verified {
        let deadline = Deadline::from_millis(self.now_ms + valid_ms);
        sign(
            wallet,
            &Payload {
                deadline,
                ..payload(wallet, nonce(number), intents)
            },
        )
        .unwrap()
    }

    /// Picks a pending intent and returns it with the balance changes of the opposite trade. `off`
    /// is added to each negative change, which is an amount that the solver pays.
    fn complement(
        &self,
        subject: prop::sample::Index,
        off: i128,
    ) -> Option<(Verified, Vec<(TokenId, i128)>)> {
        let pending = self.auction.pending();
        let intent = pending.get(subject.index(pending.len().max(1)))?;
        let trade = self.auction.ledger().fee().complement(intent.payload())?;
        let sides = trade.iter().map(|(token, delta)| {
            let off = if delta < 0 { off } else { 0 };
            (token.clone(), delta + off)
        });
        Some((intent.clone(), sides.collect()))
    }

    fn command(&self, act: Act) -> Option<Command> {
        match act {
            Act::Wait { .. } => Some(Command::Tick),
            Act::Trade {
                person,
                nonce,
                gives,
                gets,
                sells,
                valid_ms,
                rounds,
            } => {
                let (give, get) = if sells {
                    (near(), usdc())
                } else {
                    (usdc(), near())
                };
                let trade = diff(&[(&give, -gives), (&get, gets)]);
                let signed = self.sign(&wallet(person), nonce, valid_ms, vec![trade]);
                Some(Command::Publish {
                    signed,
                    terms: Terms {
                        rounds,
                        ..Terms::default()
                    },
                })
            }
            Act::Quote {
                person,
                nonce,
                subject,
                gift: extra,
                valid_ms,
            } => {
                let (intent, sides) = self.complement(subject, 0)?;
                let solver = wallet(person);
                let sides: Vec<_> = sides.iter().map(|(token, delta)| (token, *delta)).collect();
                let mut intents = vec![diff(&sides)];
                let user = PEOPLE
                    .map(wallet)
                    .find(|wallet| *wallet.account() == intent.payload().signer_id)?;
                if extra > 0 && user.account() != solver.account() {
                    let (token, _) = sides.iter().find(|(_, delta)| *delta < 0)?;
                    intents.push(gift(&user, token, extra));
                }
                let signed = self.sign(&solver, nonce, valid_ms, intents);
                Some(Command::Quote {
                    subject: intent.hash(),
                    signed,
                })
            }
            Act::WrongQuote {
                person,
                nonce,
                subject,
                off,
            } => {
                let (intent, sides) = self.complement(subject, off)?;
                let sides: Vec<_> = sides.iter().map(|(token, delta)| (token, *delta)).collect();
                let signed = self.sign(&wallet(person), nonce, 60_000, vec![diff(&sides)]);
                Some(Command::Quote {
                    subject: intent.hash(),
                    signed,
                })
            }
            Act::Ask { id, amount } => Some(Command::Ask(Request {
                requester: Hash([id; 32]),
                random: [id; 16],
                asset_in: usdc(),
                asset_out: near(),
                amount: Exact::In(amount),
                min_deadline_ms: 5000,
                wait_ms: 1000,
            })),
            Act::Again { command } => Some(self.log[command.index(self.log.len())].1.clone()),
            Act::Report {
                settlement,
                progress,
            } => {
                let settlement = self.auction.settlements(settlement, 1).next()?.id;
                let progress = match progress {
                    0 => Progress::Broadcast("tx".into()),
                    1 => Progress::Settled("tx".into()),
                    _ => Progress::Failed("refused".into()),
                };
                Some(Command::Report {
                    settlement,
                    progress,
                })
            }
        }
    }

    fn apply(&mut self, command: Command) {
        self.log.push((self.now_ms, command.clone()));
        let before = self.auction.clone();
        let events = self.auction.apply(self.now_ms, command);
        assert!(
            self.auction.adds_up(),
            "every token adds up to what was deposited"
        );
        for event in events {
            match event {
                Event::Matched(index) => self.check_match(&before, index),
                Event::Quoted { subject, quote } => {
                    self.quoted.insert((subject, quote));
                }
                _ => {}
            }
        }
        for (hash, status) in &self.decided {
            assert_eq!(
                self.auction.status(hash),
                *status,
                "what was decided changed"
            );
        }
        let settlements = self
            .auction
            .settlements(0, usize::MAX)
            .filter(|settlement| settlement.progress.is_final());
        for member in settlements.flat_map(|settlement| &settlement.members) {
            self.decided
                .insert(member.hash(), self.auction.status(&member.hash()));
        }
    }

    fn check_match(&self, before: &Auction, index: u64) {
        let settlement = self.auction.settlements(index, 1).next().unwrap();
        let ledger = self.auction.ledger();
        let mut sum = near_intents_core::Deltas::default();
        for member in &settlement.members {
            let payload = member.payload();
            assert!(
                payload.deadline > Deadline::from_millis(self.now_ms + 1000),
                "matched too late to be submitted in time"
            );
            for (token, delta) in ledger.fee().imbalance(payload).unwrap().iter() {
                sum.add(token, delta).unwrap();
            }
            let earlier = self.auction.settlements(0, index as usize);
            let mut earlier = earlier.flat_map(|settlement| &settlement.members);
            let same = |other: &Verified| {
                (&other.payload().signer_id, other.payload().nonce)
                    == (&payload.signer_id, payload.nonce)
            };
            assert!(!earlier.any(same), "a nonce settled twice");
        }
        assert!(sum.is_empty(), "a match leaves {sum:?}");
        let [user, other] = &settlement.members[..] else {
            return;
        };
        // Check that no solver with sufficient funds offered a better quote than the winner.
        let quotes = self.log.iter().filter_map(|(_, command)| match command {
            Command::Quote { subject, signed } => (*subject == user.hash()
                && self.quoted.contains(&(*subject, signed.hash())))
            .then_some(signed),
            _ => None,
        });
        let gain = |quote: &Verified| {
            let gifts = quote.payload().gifts_to(&user.payload().signer_id).unwrap();
            gifts.iter().map(|(_, amount)| amount).sum::<u128>()
        };
        let was_published = |quote: &Verified| before.status(&quote.hash()) == Status::Pending;
        if was_published(other) {
            return;
        }
        for quote in quotes.filter(|quote| gain(quote) > gain(other)) {
            let batch = [user.clone(), quote.clone()];
            let soon = Deadline::from_millis(self.now_ms + 1000);
            // A better quote may lose if its solver spent the funds on another match meanwhile.
            let able = self
                .auction
                .ledger()
                .simulate(&batch[1..], self.now_ms)
                .is_ok();
            let refused = before.check_quote(&user.hash(), quote).is_err();
            assert!(
                quote.payload().deadline <= soon || !able || refused,
                "a better quote lost"
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn auctions_are_fair_and_repeatable(
        acts in prop::collection::vec(acts(), 1..120),
        pips in prop::sample::select(vec![0, 1, 10_000]),
        interruption in any::<prop::sample::Index>(),
    ) {
        let (auction, deposits) = start(pips);
        let mut run = Run { auction, log: Vec::new(), now_ms: START_MS, decided: BTreeMap::new(), quoted: BTreeSet::new() };
        for (_, command) in deposits {
            run.apply(command);
        }
        for act in acts {
            if let Act::Wait { ms } = act {
                run.now_ms += ms;
            }
            if let Some(command) = run.command(act) {
                run.apply(command);
            }
        }
        // A replica that is saved and restored midway reaches the same state.
        let (mut other, _) = start(pips);
        let interruption = interruption.index(run.log.len());
        for (at, (time_ms, command)) in run.log.iter().enumerate() {
            if at == interruption {
                let mut saved = Vec::new();
                other.save(&mut saved).unwrap();
                (other, _) = start(pips);
                other.restore(&mut saved.as_slice()).unwrap();
            }
            // Serialize and deserialize the command, as replication would.
            let command = postcard::to_stdvec(command).unwrap();
            other.apply(*time_ms, postcard::from_bytes(&command).unwrap());
        }
        prop_assert_eq!(other.digest(), run.auction.digest());
    }
}
