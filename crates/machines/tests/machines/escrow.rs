//! Simulates timers, replies, named outputs, senders and panics together, with an upgrade.

use {
    crate::seeded::seeds,
    core::time::Duration,
    mosaik_machines::{
        Context, Machine, Skipped,
        simulation::{Promise, Random, Simulation},
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Pay {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) amount: i64,
    pub(crate) delay: Duration,
}

fn account(random: &mut Random) -> String {
    random.below(24).to_string()
}

fn pay(random: &mut Random) -> Pay {
    Pay {
        from: account(random),
        to: account(random),
        amount: random.below(60).cast_signed(),
        delay: Duration::from_millis(*random.pick(&[0, 0, 30, 700, 2_000, 86_400_000])),
    }
}

/// Holds one payment for each account, and settles it after its delay.
macro_rules! escrow {
    ($module:ident, $version:literal $(, $new:ident)?) => {
        pub(crate) mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(crate) struct Escrow {
                balances: BTreeMap<String, i64>,
                holds: BTreeMap<String, i64>,
            }

            /// The new variants are first, so that the two versions' encodings differ.
            #[derive(Serialize, Deserialize)]
            pub(crate) enum Command {
                $($new(Pay),)?
                Hold(Pay),
                Cancel(Pay),
                Settle(Pay),
                Credit(Pay),
            }

            #[derive(Serialize, Deserialize)]
            pub(crate) enum Outcome {
                $($new,)?
                Done,
                Refused,
            }

            impl Escrow {
                fn add(&mut self, account: &str, amount: i64) {
                    *self.balances.entry(account.to_owned()).or_default() += amount;
                }

                fn release(&mut self, account: &str) {
                    let held = self.holds.remove(account);
                    self.add(account, held.unwrap_or(0));
                }
            }

            impl Machine for Escrow {
                const VERSION: u32 = $version;
                const OUTPUTS: &'static [&'static str] = &["credits", "refunds"];
                type Command = Command;
                type Outcome = Outcome;
                type Query = String;
                type Answer = Option<i64>;
                type Output = i64;

                fn key(command: &Command) -> Option<&str> {
                    Some(match command {
                        Command::Credit(pay) => &pay.to,
                        Command::Hold(pay) | Command::Cancel(pay) | Command::Settle(pay)
                        $(| Command::$new(pay))? => &pay.from,
                    })
                }

                fn query_key(account: &String) -> Option<&str> {
                    Some(account)
                }

                fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> Outcome {
                    match command {
                        Command::Hold(_) if cx.sender() != Some("wallet") => return Outcome::Refused,
                        Command::Hold(pay) => {
                            self.release(&pay.from);
                            self.add(&pay.from, -pay.amount);
                            assert!(pay.amount != 13, "the hold is unlucky");
                            self.holds.insert(pay.from.clone(), pay.amount);
                            let settle = match cx.version() {
                                $(2 => Command::$new(pay.clone()),)?
                                _ => Command::Settle(pay.clone()),
                            };
                            cx.at(cx.time() + pay.delay, &pay.from, &settle);
                        }
                        Command::Cancel(pay) => {
                            self.release(&pay.from);
                            cx.cancel(&pay.from);
                        }
                        _ if cx.is_from_client() => return Outcome::Refused,
                        Command::Settle(pay) $(| Command::$new(pay))? => {
                            self.holds.remove(&pay.from);
                            cx.call(&Command::Credit(pay));
                        }
                        Command::Credit(pay) if pay.amount % 5 == 0 => return Outcome::Refused,
                        Command::Credit(pay) => {
                            self.add(&pay.to, pay.amount);
                            cx.emit_to("credits", &pay.to, &pay.amount);
                            assert!(pay.amount != 17, "the credit is unlucky");
                        }
                    }
                    Outcome::Done
                }

                fn replied(
                    &mut self,
                    sent: Command,
                    reply: Result<Outcome, Skipped>,
                    cx: &mut Context<'_, Self>,
                ) {
                    if let (Command::Credit(pay), Ok(Outcome::Refused) | Err(_)) = (sent, reply) {
                        self.add(&pay.from, pay.amount);
                        cx.emit_to("refunds", &pay.from, &pay.amount);
                    }
                }

                fn query(&self, _: String) -> Option<i64> {
                    None
                }

                fn query_from(&self, account: String, sender: Option<&str>) -> Option<i64> {
                    sender.map(|_| self.balances.get(&account).copied().unwrap_or(0))
                }
            }

            pub(crate) fn simulation() -> Simulation<Escrow> {
                let is_answered = |_: &String, answer: &Option<i64>| {
                    answer.map(drop).ok_or_else(|| "the sender is missing".to_owned())
                };
                Simulation::new()
                    .commands_from("wallet", |random| Command::Hold(pay(random)))
                    .commands(|random| {
                        let kinds: [fn(Pay) -> Command; 3] = [Command::Hold, Command::Cancel, Command::Credit];
                        random.pick(&kinds)(pay(random))
                    })
                    .queries(Some("wallet"), account, is_answered)
                    .final_invariant(|shards: &[&Escrow]| {
                        let amounts = shards.iter().flat_map(|shard| [&shard.balances, &shard.holds]);
                        match amounts.flat_map(BTreeMap::values).sum::<i64>() {
                            0 => Ok(()),
                            sum => Err(format!("{sum} has appeared")),
                        }
                    })
            }
        }
    };
}
escrow!(v1, 1);
escrow!(v2, 2, Clear);

pub(crate) fn whole_life() -> Simulation<v1::Escrow> {
    let simulation = v1::simulation().with_shards(2).with_rate(40).with_panics();
    simulation.upgrade_to(v2::simulation())
}

// Guarantees: M6, M7, M8
#[test]
pub(crate) fn money_is_conserved_through_crashes_wrong_clocks_panics_and_an_upgrade() {
    let report = whole_life().run_seeds(seeds()).unwrap();
    println!("{report:#?}");
    let counts = [report.timers, report.skips, report.queries, report.outputs];
    assert!(!counts.contains(&0) && report.activations > 0, "{report:?}");
    assert_eq!(whole_life().run(7).unwrap(), whole_life().run(7).unwrap());
}

#[test]
fn without_faults_no_skip_needs_an_operator() {
    let simulation = v1::simulation().with_shards(2).without_faults();
    let report = simulation.with_rate(100).with_panics().run(0).unwrap();
    assert!(report.skips > 5, "{report:?}");
}

#[test]
fn a_panic_fails_a_simulation_that_does_not_allow_it() {
    let failure = v1::simulation().run(0).unwrap_err();
    assert_eq!(failure.promise, Promise::NoPanic);
    let has_cause = failure.facts.contains("unlucky") && failure.facts.contains(file!());
    assert!(has_cause, "{failure}");
}
