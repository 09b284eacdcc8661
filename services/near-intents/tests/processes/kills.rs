//! Tests settling on an unreliable chain while relayers and leaders are killed at every step.

use {
    crate::{
        account::{self, Account, FUNDS, NEAR, USDC, halves, transfer},
        chain::{ACCESS_KEYS, Chain, SALT, sign},
        client::{Client, Status},
        market::Market,
        nodes::until,
        proxy::{Proxy, Step},
    },
    near_intents_core::{Hash, Intent, Payload},
    serde_json::{Value, json},
    std::{
        collections::HashMap,
        sync::{
            Mutex,
            mpsc::{self, Sender},
        },
        thread,
        time::Duration,
    },
};

const ACCOUNTS: usize = 20;
const PUBLISHERS: usize = 16;
/// The calls that a relayer makes for a settlement.
const METHODS: [&str; 4] = ["simulate_intents", "send_tx", "tx", "block"];
/// At these steps, the other relayer has to take over. That takes 5 s, so elsewhere the killed
/// relayer returns at once.
const TAKEOVERS: [Step; 2] = [Step::Before("send_tx"), Step::After("send_tx")];

/// Returns how many deals start for each kill. Two deals are three intents, and each step has two kills.
fn deals_per_kill() -> usize {
    if testkit::all_variations() { 42 } else { 10 }
}

/// The acknowledged intents, and the latest status that each was reported to have.
struct Book<'t> {
    client: Client,
    chain: &'t Chain,
    intents: Mutex<HashMap<Hash, (Payload, Status)>>,
}

#[test]
fn statuses_agree_with_an_unreliable_chain_while_relayers_and_leaders_are_killed() {
    let accounts: Vec<_> = (0..ACCOUNTS)
        .map(|number| Account::named(&format!("trader-{number}")))
        .collect();
    let chain = Chain::start(&accounts);
    let proxy = Proxy::start(&chain.address);
    let mut market = Market::configured("kills", "main", "simulated");
    // The path tells the proxy which relayer calls.
    let rpc = |name| format!("{}/{name}", proxy.address);
    market.start_auctioneers(&proxy.address);
    for (number, name) in ["east", "west"].into_iter().enumerate() {
        let keys = (number..ACCESS_KEYS).step_by(2);
        let keys: Vec<_> = keys.map(|key| chain.credentials(key)).collect();
        market.start(name, "relayer", &rpc(name), &keys);
    }
    let book = Book {
        client: market.start_gateway(&proxy.address, 100_000),
        chain: &chain,
        intents: Mutex::default(),
    };
    // A settlement fails only if three transactions in a row do, which is about one in 40.
    chain.set_conditions(&json!({ "timeouts": 10, "lag": 3, "failures": 30 }));

    let (deals, queue) = mpsc::channel();
    let queue = Mutex::new(queue.into_iter().enumerate());
    let publish = || {
        let next = || queue.lock().unwrap().next();
        while let Some((number, ())) = next() {
            for signed in deal(&accounts, number) {
                book.publish(&signed);
            }
        }
    };
    thread::scope(|scope| {
        let mut tasks: Vec<_> = (0..PUBLISHERS).map(|_| scope.spawn(publish)).collect();
        tasks.push(scope.spawn(|| kill_at_every_step(&mut market, &proxy, &book, deals)));
        while !tasks.iter().all(thread::ScopedJoinHandle::is_finished) {
            book.poll();
            thread::sleep(Duration::from_millis(250));
        }
    });
    book.cancel_unmatched(&accounts);
    let mut open = book.poll();
    while open > 0 {
        open = until("a settlement", || {
            Some(book.poll()).filter(|now| *now < open)
        });
    }

    // Chance alone may have let every settlement succeed.
    chain.set_conditions(&json!({ "timeouts": 0, "lag": 0, "failures": 100 }));
    book.publish(&sign(&accounts[0], transfer(&accounts[1], USDC, 1)));
    until("the settlement to fail", || {
        (book.poll() == 0).then_some(())
    });

    chain.set_conditions(&json!({ "timeouts": 0, "lag": 0, "failures": 0 }));
    book.assert_outcomes_match_the_chain();
    book.assert_balances_are_right_and_free(&accounts);
    market.nodes.kill("east");
    market.nodes.kill("west");
    market.wait_for_agreement();
}

/// Returns a transfer, or both halves of a trade that nothing else matches.
fn deal(accounts: &[Account], number: usize) -> Vec<Value> {
    let [one, other] = [number / 2, number / 2 + 7].map(|index| &accounts[index % ACCOUNTS]);
    let amount = 1000 + number as i128;
    if number.is_multiple_of(2) {
        return vec![sign(one, transfer(other, USDC, amount))];
    }
    let [first, second] = halves(amount);
    vec![sign(one, first), sign(other, second)]
}

fn kill_at_every_step(market: &mut Market, proxy: &Proxy, book: &Book<'_>, deals: Sender<()>) {
    // Starts deals, and returns the held calls with the relayer that has reached `step` first.
    let reach = move |market: &mut Market, step| {
        let is_lookup = matches!(step, Step::Before("tx") | Step::After("tx"));
        let mut trap = proxy.trap(if is_lookup {
            Step::After("send_tx")
        } else {
            step
        });
        (0..deals_per_kill()).for_each(|_| deals.send(()).unwrap());
        let mut relayer = trap.wait();
        if is_lookup {
            // A relayer is certain to look up a transaction only if it has missed the outcome.
            market.nodes.kill(&relayer);
            trap = proxy.trap(step);
            market.nodes.restart(&relayer);
            relayer = trap.wait();
        }
        (trap, relayer)
    };
    // Stay only one round of deals ahead of the outcomes, so that the kills spread over all deals.
    let mut due = 0;
    let mut recover = || {
        until("the market to recover", || {
            let intents = book.intents.lock().unwrap();
            let ended = intents.values().filter(|(_, status)| status.is_final());
            (ended.count() > due).then_some(())
        });
        due += deals_per_kill() * 3 / 2;
    };
    for step in METHODS
        .into_iter()
        .flat_map(|name| [Step::Before(name), Step::After(name)])
    {
        let (trap, relayer) = reach(market, step);
        market.nodes.kill(&relayer);
        drop(trap);
        if TAKEOVERS.contains(&step) {
            let mut lookup = proxy.trap(Step::Before("tx"));
            // The last calls of the killed relayer may still arrive.
            while lookup.wait() == relayer {}
            lookup.release();
        }
        market.nodes.restart(&relayer);
        recover();

        let (trap, _) = reach(market, step);
        let leader = market.leader();
        market.nodes.kill(leader);
        trap.release();
        market.nodes.restart(leader);
        recover();
    }
}

impl Book<'_> {
    fn publish(&self, signed: &Value) {
        let hash = self.client.publish(signed).unwrap();
        let entry = (account::parse(signed).payload().clone(), Status::Pending);
        self.intents.lock().unwrap().insert(hash, entry);
    }

    /// Asks for every status that was not final. Returns how many still are not.
    fn poll(&self) -> usize {
        let intents = self.intents.lock().unwrap();
        let open = intents.iter().filter(|(_, (_, status))| !status.is_final());
        let open: Vec<_> = open.map(|(hash, _)| *hash).collect();
        drop(intents);
        let statuses = self.client.statuses(&open);
        let mut executed = None;
        for (hash, status) in open.iter().zip(&statuses) {
            assert_ne!(*status, Status::Unknown, "{hash} is lost");
            if let Status::Settled(transaction) = status {
                // The execution has to be final by now, and not only at the end of the test.
                let executed = executed.get_or_insert_with(|| self.chain.executed());
                assert_eq!(executed.get(hash), Some(transaction), "{hash}");
            }
            self.intents.lock().unwrap().get_mut(hash).unwrap().1 = status.clone();
        }
        statuses.iter().filter(|one| !one.is_final()).count()
    }

    /// Cancels the intents that have no counterparty left. If a publisher had to send an intent
    /// again, its settlement may have failed in between.
    fn cancel_unmatched(&self, accounts: &[Account]) {
        for open in self.client.get("/state")["open"].as_array().unwrap() {
            let hash: Hash = open["id"].as_str().unwrap().parse().unwrap();
            let payload = self.intents.lock().unwrap()[&hash].0.clone();
            // The page is cached, so the intent may have been matched since.
            let signer = accounts.iter().find(|one| one.id == payload.signer_id);
            let cancellation = signer.unwrap().sign(payload.nonce, &[]);
            match self.client.publish(&cancellation) {
                Ok(_) => self.publish(&cancellation),
                Err(why) => assert_eq!(why, "nonce was already used"),
            }
        }
    }

    fn assert_outcomes_match_the_chain(&self) {
        let intents = self.intents.lock().unwrap();
        let hashes: Vec<_> = intents.keys().copied().collect();
        let mut settled = HashMap::new();
        for (hash, status) in hashes.iter().zip(self.client.statuses(&hashes)) {
            assert_eq!(status, intents[hash].1, "the outcome of {hash} changed");
            if let Status::Settled(transaction) = status {
                settled.insert(*hash, transaction);
            }
        }
        let executed = self.chain.executed();
        for hash in executed.keys().chain(&hashes) {
            assert_eq!(
                settled.get(hash),
                executed.get(hash),
                "{:?}",
                intents.get(hash)
            );
        }
        eprintln!("{} of {} intents are settled", settled.len(), intents.len());
        assert!(intents.len() > 16 * deals_per_kill() * 3 / 2);
        assert!((intents.len() * 8 / 10..intents.len()).contains(&settled.len()));
    }

    fn assert_balances_are_right_and_free(&self, accounts: &[Account]) {
        let mut expected: HashMap<_, _> = accounts.iter().map(|one| (&one.id, FUNDS)).collect();
        for (payload, status) in self.intents.lock().unwrap().values() {
            if !matches!(status, Status::Settled(_)) {
                continue;
            }
            for (index, token) in [USDC, NEAR].into_iter().enumerate() {
                let token = token.parse().unwrap();
                let mut change = payload.trades().unwrap().get(&token);
                if let [
                    Intent::Transfer {
                        receiver_id,
                        tokens,
                    },
                ] = &payload.intents[..]
                {
                    change -= tokens.get(&token).cast_signed();
                    expected.get_mut(receiver_id).unwrap()[index] -= change;
                }
                expected.get_mut(&payload.signer_id).unwrap()[index] += change;
            }
        }
        // An account can spend everything only if no failed settlement still holds its funds.
        let sink = Account::named("sink");
        let sweeps = accounts.iter().map(|account| {
            let [usdc, near] = self.chain.balances(account);
            assert_eq!([usdc, near], expected[&account.id], "{}", account.id);
            let intents = [transfer(&sink, USDC, usdc), transfer(&sink, NEAR, near)];
            let sweep = account.sign(account::nonce(SALT), &intents);
            self.client.publish(&sweep).unwrap()
        });
        for sweep in sweeps.collect::<Vec<_>>() {
            self.client.settled(sweep);
        }
    }
}
