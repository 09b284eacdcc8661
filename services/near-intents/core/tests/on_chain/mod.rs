//! An auction that follows a model chain, with the test acting as its relayer.

use {
    crate::common::{START_MS, account, contract, eth, near, usdc, wallet},
    near_intents_core::{
        AccountId, Auction, Fee, Hash, Ledger, Refusal, Salt, SignedTransaction, TokenId, Verified,
        auction::{
            AccountFacts, ChainCommand, ChainConfig, Command, Conclusion, Config, Event, Needs,
            Parameters, Reading, Settlement, Status, Terms,
        },
    },
    std::collections::BTreeSet,
};

pub(crate) const PEOPLE: std::ops::RangeInclusive<u8> = 1..=4;
pub(crate) const FUNDS: u128 = 1000;

pub(crate) struct World {
    pub(crate) auction: Auction,
    /// Applies every command too, but is saved and restored before each one.
    replica: Auction,
    /// The contract at the final block.
    pub(crate) chain: Ledger,
    pub(crate) locked: BTreeSet<AccountId>,
    pub(crate) height: u64,
    pub(crate) now_ms: u64,
}

pub(crate) fn tokens() -> [TokenId; 3] {
    [usdc(), near(), eth()]
}

pub(crate) fn who(person: u8) -> AccountId {
    wallet(person).account().clone()
}

impl World {
    /// Everybody has [`FUNDS`] of each token, and the auction has read that.
    pub(crate) fn new() -> Self {
        let mut chain = Ledger::new(contract(), account("fees.near"), Fee::ZERO, Salt([7; 4]));
        for person in PEOPLE {
            for token in tokens() {
                chain.set_balance(&who(person), &token, FUNDS);
            }
        }
        let mut config = ChainConfig::default();
        config.forgets_idle = true;
        let auction = Auction::on_chain(Config::new(contract(), contract()), config);
        let mut world = Self {
            replica: auction.clone(),
            auction,
            chain,
            locked: BTreeSet::new(),
            height: 1,
            now_ms: START_MS,
        };
        world.read_all();
        world
    }

    pub(crate) fn run(&mut self, command: Command) -> Vec<Event> {
        let mut saved = Vec::new();
        self.replica.save(&mut saved).unwrap();
        self.replica.restore(&mut saved.as_slice()).unwrap();
        let sent = postcard::from_bytes(&postcard::to_stdvec(&command).unwrap()).unwrap();
        let events = self.auction.apply(self.now_ms, command);
        assert_eq!(self.replica.apply(self.now_ms, sent), events);
        assert_eq!(self.replica.digest(), self.auction.digest());
        assert!(self.auction.adds_up());
        assert!(!events.iter().any(|it| matches!(it, Event::Unbalanced(_))));
        events
    }

    /// Advances time by `ms`, with ticks as a leader would commit them while a window is open.
    pub(crate) fn wait(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while self.now_ms < until_ms {
            self.now_ms = until_ms.min(self.auction.next_tick_ms().unwrap_or(until_ms));
            self.run(Command::Tick);
        }
    }

    /// Publishes a batch. The check that gateways make first must predict the result.
    pub(crate) fn publish(
        &mut self,
        batch: &[&Verified],
        quotes: &[&Verified],
    ) -> Result<(), Refusal> {
        let messages: Vec<_> = batch.iter().copied().cloned().collect();
        let terms = Terms {
            quotes: quotes.iter().map(|quote| quote.hash()).collect(),
            ..Terms::default()
        };
        self.run(Command::Tick);
        let verdict = self.auction.check_batch(&messages, &terms);
        self.run(Command::PublishBatch {
            messages: messages.clone(),
            terms,
        });
        assert_eq!(self.auction.has_accepted(&messages), verdict.is_ok());
        verdict
    }

    pub(crate) fn status(&self, message: &Verified) -> Status {
        self.auction.status(&message.hash())
    }

    /// Reads `needs` at a new final block, as a relayer does.
    pub(crate) fn reading(&mut self, mut needs: Needs) -> Reading {
        self.height += 1;
        self.auction.add_witnesses(&mut needs);
        let chain = &self.chain;
        let accounts = needs.accounts.into_iter().map(|(id, needs)| {
            let facts = AccountFacts {
                locked: (!needs.keys.is_empty()).then(|| self.locked.contains(&id)),
                balances: (needs
                    .tokens
                    .iter()
                    .map(|it| (it.clone(), chain.balance(&id, it))))
                .collect(),
                keys: (needs.keys.iter().map(|it| (*it, chain.has_key(&id, it)))).collect(),
                nonces: (needs.nonces.iter().map(|it| (*it, chain.is_used(&id, it)))).collect(),
            };
            (id, facts)
        });
        let parameters = (!needs.salts.is_empty()).then(|| Parameters {
            fee: chain.fee(),
            collector: chain.collector().clone(),
            salt: chain.salt(),
            salts: (needs.salts.iter().map(|it| (*it, chain.is_valid_salt(*it)))).collect(),
        });
        Reading {
            height: self.height,
            parameters,
            accounts: accounts.collect(),
        }
    }

    pub(crate) fn commit(&mut self, reading: Reading) {
        let answers = None;
        self.run(Command::Chain(ChainCommand::Read { answers, reading }));
    }

    pub(crate) fn read(&mut self, needs: Needs) {
        let reading = self.reading(needs);
        self.commit(reading);
    }

    pub(crate) fn read_all(&mut self) {
        let mut needs = self.auction.stale(0);
        for person in PEOPLE {
            needs.account(&who(person)).tokens = tokens().into();
        }
        self.read(needs);
    }

    /// Records a transaction for a settlement, and returns its hash.
    pub(crate) fn record(&mut self, settlement: Hash, replaces: Option<Hash>) -> Hash {
        self.height += 1;
        let transaction = SignedTransaction(self.height.to_le_bytes().repeat(10));
        let hash = transaction.hash();
        self.run(Command::Chain(ChainCommand::Record {
            settlement,
            replaces,
            sender: account("relayer.near"),
            transaction,
        }));
        hash
    }

    /// Executes a settlement in a new block, and returns the conclusion without committing it.
    pub(crate) fn execute(&mut self, settlement: &Settlement) -> Conclusion {
        let transaction = self.record(settlement.id, None);
        let members = &settlement.members;
        let is_locked = (members.iter()).any(|it| self.locked.contains(&it.payload().signer_id));
        if !is_locked && self.chain.execute(members, self.now_ms).is_ok() {
            let height = self.height;
            return Conclusion::Executed {
                transaction,
                height,
            };
        }
        Conclusion::Failed {
            why: "refused".into(),
            latest: Some(transaction),
            reading: self.reading(Needs::of(members)),
        }
    }

    pub(crate) fn conclude(&mut self, settlement: Hash, conclusion: Conclusion) {
        self.run(Command::Chain(ChainCommand::Conclude {
            settlement,
            relayer: Hash::default(),
            conclusion,
        }));
    }

    /// Takes every open settlement to the chain, and returns how many executed.
    pub(crate) fn settle(&mut self) -> usize {
        let open: Vec<_> = self.auction.unsettled().collect();
        let is_executed = |id: &Hash| {
            let conclusion = self.execute(&self.auction.settlement(id).unwrap().clone());
            let is_executed = matches!(conclusion, Conclusion::Executed { .. });
            self.conclude(*id, conclusion);
            is_executed
        };
        open.into_iter().filter(is_executed).count()
    }

    /// Returns a person's balances, after checking that the auction agrees with the chain.
    pub(crate) fn has(&self, person: u8) -> [u128; 3] {
        let of = |ledger: &Ledger| tokens().map(|token| ledger.balance(&who(person), &token));
        assert_eq!(of(self.auction.ledger()), of(&self.chain));
        of(&self.chain)
    }
}
