//! Tests shards whose auctioneers are added, lost and restarted.

use {
    super::{DOORS, Door, SHARDS, World, swap},
    crate::{
        account,
        chain::{SALT, sign},
        client::{Client, INTERNAL, Status},
        market::{AUCTIONEERS, Market},
        nodes::until,
    },
    mosaik::network::control,
    near_intents_core::Hash,
    serde_json::{Value, json},
    std::{
        collections::BTreeMap,
        fs,
        sync::atomic::{AtomicBool, Ordering},
        thread,
        time::Duration,
    },
};

type Holders = BTreeMap<&'static str, Vec<&'static str>>;

/// Tells the load to stop, also if an assertion fails.
struct Stop<'s>(&'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    /// Returns the leader of each shard, as the status page shows it.
    fn leaders(&self) -> BTreeMap<String, Value> {
        let state = self.client.get("/state");
        let shards = state["shards"].as_array().unwrap().iter();
        let leader = |shard: &Value| {
            (
                shard["name"].as_str().unwrap().into(),
                shard["leader"].clone(),
            )
        };
        shards.map(leader).collect()
    }

    /// Returns the groups that an auctioneer runs.
    fn groups(&self, market: &Market, name: &str) -> Vec<control::GroupOverview> {
        let directory = market.directory.file(name);
        let mut groups = self
            .runtime
            .block_on(control::status(&directory))
            .unwrap()
            .groups;
        groups.retain(|group| group.joined);
        groups
    }

    /// Returns each shard's holders, once each of nine auctioneers votes in one shard and runs no other.
    fn holders(&self, market: &Market, running: &[&'static str]) -> Option<Holders> {
        let mut holders = Holders::new();
        for name in running {
            let when =
                |shard, event| Some(market.nodes.said(name, &format!("{shard}: {event}"))?.0);
            let mut held = SHARDS.map(|(shard, _)| shard).to_vec();
            held.retain(|shard| when(*shard, "held") > when(*shard, "handed over"));
            let [shard] = held[..] else {
                return None;
            };
            let groups = self.groups(market, name);
            let answers = |group: &control::GroupOverview| {
                let voters = group
                    .members
                    .iter()
                    .filter(|member| member.standing == "voter");
                voters.map(|voter| voter.silent_ms.is_none()).collect()
            };
            let mut answering: Vec<Vec<_>> = groups.iter().map(answers).collect();
            answering.sort();
            // The other group is the directory.
            if answering != [vec![true; 3], vec![true; 5]] {
                return None;
            }
            holders.entry(shard).or_default().push(*name);
        }
        holders.values().map(Vec::len).eq([3; 3]).then_some(holders)
    }

    fn votes_in_directory(&self, market: &Market, name: &str) -> bool {
        self.groups(market, name).iter().any(|group| {
            let voters = || {
                group
                    .members
                    .iter()
                    .filter(|member| member.standing == "voter")
            };
            voters().count() == 5 && voters().any(|voter| voter.is_self)
        })
    }

    fn wait_for_spread(&self, market: &Market, running: &[&'static str]) -> Holders {
        until("the shards to spread", || {
            thread::sleep(Duration::from_millis(300));
            self.holders(market, running)
        })
    }

    /// Returns a shard whose loss leaves the directory a majority, and its pair.
    fn victim(&self, market: &Market, holders: &Holders) -> (&'static str, [&'static str; 2]) {
        let votes = |name: &&str| self.votes_in_directory(market, name);
        let is_spare = |(shard, _): &(&str, _)| !holders[shard].iter().all(votes);
        SHARDS.into_iter().find(is_spare).unwrap()
    }

    /// Returns the messages that must settle.
    fn survive_the_outage_of_a_shard(&self, market: &mut Market, holders: &Holders) -> Vec<Hash> {
        let ((shard, pair), mut acknowledged) = (self.victim(market, holders), Vec::new());
        // These settlements take both of the relayer's slots, and cannot be concluded.
        self.chain.set_conditions(&json!({ "hold_calls": true }));
        for amount in [81, 82] {
            let deal = self.deal(Door::Gateway, pair, amount);
            testkit::until("a transaction", || {
                self.client.status(deal[0]) == Status::Broadcast
            });
            acknowledged.extend(deal);
        }
        for name in &holders[shard] {
            market.nodes.kill(name);
        }
        self.chain.set_conditions(&json!({ "hold_calls": false }));
        testkit::until("the page to show the outage", || {
            self.leaders()[shard].is_null()
        });
        assert_eq!(self.client.get("/state")["group"]["leader"], Value::Null);
        let answer = self.client.publish_once(&sign(&self.bob, swap(pair, 5)));
        assert_eq!(answer["error"]["code"], INTERNAL, "{answer}");
        let (_, other) = SHARDS
            .into_iter()
            .rfind(|(name, _)| *name != shard)
            .unwrap();
        acknowledged.extend(self.a_shard_works_while_another_is_down(other));
        for name in &holders[shard] {
            market.nodes.restart(name);
        }
        acknowledged
    }

    /// Stops every replica of a shard, so that only the directory shows that it has existed. Returns
    /// the client of a new gateway.
    fn refuse_to_found_a_lost_shard_again(&self, market: &mut Market, holders: &Holders) -> Client {
        let (shard, _) = self.victim(market, holders);
        for name in ["gateway", "relayer"].iter().chain(&holders[shard]) {
            market.nodes.kill(name);
        }
        let subject = format!("main, shard {shard}");
        testkit::until("three successors to report the outage", || {
            thread::sleep(Duration::from_millis(500));
            let problems = self.runtime.block_on(market.all_problems()).into_iter();
            let outages = problems.filter(|problem| problem.kind == "unavailable shard");
            outages
                .filter(|problem| problem.subject.name == subject)
                .count()
                == 3
        });
        for name in holders[shard].iter().chain(&["relayer"]) {
            market.nodes.restart(name);
        }
        market.start_gateway("127.0.0.1:0", 100_000)
    }

    /// Returns the messages that must settle.
    fn a_shard_works_while_another_is_down(&self, pair: [&str; 2]) -> [Hash; 3] {
        let [first, second] = self.deal(Door::Library, pair, 83);
        for door in DOORS {
            self.assert_settles(door, first);
        }
        let nonce = account::nonce(SALT);
        let pending = self
            .client
            .publish(&self.alice.sign(nonce, &[swap(pair, 84)]));
        let cancellation = self.alice.sign(nonce, &[]);
        // The silent shard may have the nonce too.
        assert_eq!(
            self.client.publish_once(&cancellation)["error"]["code"],
            INTERNAL
        );
        assert!(matches!(
            self.client.status(pending.unwrap()),
            Status::Failed(_)
        ));
        [first, second, account::parse(&cancellation).hash()]
    }

    /// Trades in every shard through both doors until `stop` is set. Returns the acknowledged intents.
    fn load(&self, stop: &AtomicBool) -> Vec<Hash> {
        let mut acknowledged = Vec::new();
        for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let (door, (_, pair)) = (DOORS[number % 2], SHARDS[number % 3]);
            acknowledged.extend(self.deal(door, pair, 1000 + number as i128));
            thread::sleep(Duration::from_millis(250));
        }
        acknowledged
    }
}

fn start_auctioneer(market: &mut Market, name: &str) {
    let data = format!("--data-dir={}", market.directory.file(name).display());
    market.start(name, "auctioneer", "127.0.0.1:0", &[data]);
}

#[test]
fn no_acknowledged_intent_is_lost_while_auctioneers_are_added_and_killed() {
    let (mut market, mut world) = World::start("shard-moves", 3000);
    let waiting = SHARDS.map(|(_, pair)| {
        world
            .client
            .publish(&sign(&world.alice, swap(pair, 77)))
            .unwrap()
    });
    let (stop, mut running) = (AtomicBool::new(false), AUCTIONEERS.to_vec());
    let (mut acknowledged, holders) = thread::scope(|scope| {
        let (load, stop) = (scope.spawn(|| world.load(&stop)), Stop(&stop));
        for name in ["3", "4", "5", "6", "7", "8"] {
            start_auctioneer(&mut market, name);
            running.push(name);
        }
        world.wait_for_spread(&market, &running);
        market.nodes.kill(running.remove(0));
        fs::remove_dir_all(market.directory.file("0")).unwrap();
        start_auctioneer(&mut market, "9");
        running.push("9");
        let holders = world.wait_for_spread(&market, &running);
        drop(stop);
        (load.join().unwrap(), holders)
    });

    // The next step needs both of the relayer's slots.
    for hash in &acknowledged {
        world.client.settled(*hash);
    }
    acknowledged.extend(world.survive_the_outage_of_a_shard(&mut market, &holders));
    let holders = world.wait_for_spread(&market, &running);
    world.client = world.refuse_to_found_a_lost_shard_again(&mut market, &holders);

    let last = SHARDS.map(|(_, [one, other])| {
        world
            .publish(Door::Library, &sign(&world.bob, swap([other, one], 77)))
            .unwrap()
    });
    let all = [&acknowledged[..], &waiting, &last].concat();
    let statuses = until("final statuses", || {
        Some(world.client.statuses(&all)).filter(|statuses| statuses.iter().all(Status::is_final))
    });
    let executed = world.chain.executed();
    assert_eq!(executed.len(), all.len());
    for (hash, status) in all.iter().zip(statuses) {
        assert_eq!(status, Status::Settled(executed[hash]));
    }
    world.assert_settles(Door::Library, acknowledged[0]);
    world.wait_for_spread(&market, &running);
    for name in running {
        assert_eq!(market.nodes.said(name, "other shared settings"), None);
    }
}
