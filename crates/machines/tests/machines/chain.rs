//! The builds of a small sequencer, with mistakes that tests can switch on.

use {
    core::{cell::Cell, time::Duration},
    mosaik_machines::{
        Context, Error, Machine, Term,
        simulation::{Random, Simulation},
    },
    serde::{Deserialize, Serialize},
    std::{
        collections::{HashMap, HashSet},
        time::SystemTime,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    ReadsTheClock,
    IteratesOverAHashMap,
    SkipsAField,
    BreaksItsInvariant,
    Panics,
    /// The remaining ones are in the later builds.
    UsesANewFieldEarly,
    EmitsANewFieldEarly,
    ChangesOnlyTheState,
}

thread_local! {
    pub(crate) static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

const BLOCK: Duration = Duration::from_millis(200);

/// Knows only version 1.
pub(crate) type Old = v1::Chain;
/// Charges a fee from version 2 on.
pub(crate) type New = v2::Chain<2, 1>;
/// Has dropped version 1.
pub(crate) type Pruned = v2::Chain<2, 2>;
/// Charges the fee without a new version.
pub(crate) type Greedy = v2::Chain<1, 1>;

fn account(random: &mut Random) -> u8 {
    random.below(12) as u8
}

async fn seal<M: Machine>(term: Term<M>, command: fn() -> M::Command) -> Result<(), Error> {
    loop {
        term.sleep(BLOCK).await;
        term.execute(command()).await?;
    }
}

fn check_supply(accounts: &HashMap<u8, u64>, fees: u64, supply: u64) -> Result<(), String> {
    let held = accounts.values().sum::<u64>() + fees;
    if held == supply {
        return Ok(());
    }
    Err(format!("{held} coins are held, and {supply} exist"))
}

pub(crate) mod v1 {
    use super::{
        Context, Deserialize, HashMap, HashSet, Machine, Mistake, Serialize, Simulation,
        SystemTime, account, check_supply, makes, seal,
    };

    #[derive(Default, Serialize, Deserialize)]
    pub(crate) struct Chain {
        accounts: HashMap<u8, u64>,
        touched: HashSet<u8>,
        supply: u64,
        height: u64,
        #[serde(skip)]
        deposits: u64,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) enum Command {
        Deposit { to: u8, amount: u64 },
        Seal,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Block {
        height: u64,
        touched: HashSet<u8>,
    }

    impl Machine for Chain {
        type Command = Command;
        /// A balance, or a height.
        type Outcome = u64;
        type Query = u8;
        type Answer = u64;
        type Output = Block;

        fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> u64 {
            let Command::Deposit { mut to, mut amount } = command else {
                self.height += 1;
                assert!(!makes(Mistake::Panics) || self.height < 5, "too high");
                let (height, touched) = (self.height, core::mem::take(&mut self.touched));
                cx.emit(&Block { height, touched }).unwrap();
                return height;
            };
            self.deposits += 1;
            if makes(Mistake::ReadsTheClock) {
                amount += SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros() as u64 % 1_000;
            } else if makes(Mistake::IteratesOverAHashMap) && self.accounts.len() > 5 {
                to = *self.accounts.keys().next().unwrap();
            } else if makes(Mistake::SkipsAField) {
                amount += self.deposits;
            }
            self.supply += amount + u64::from(makes(Mistake::BreaksItsInvariant) && to == 7);
            self.touched.insert(to);
            *self.accounts.entry(to).or_default() += amount;
            self.query(to)
        }

        fn query(&self, account: u8) -> u64 {
            self.accounts.get(&account).copied().unwrap_or_default()
        }
    }

    pub(crate) fn simulation() -> Simulation<Chain> {
        Simulation::<Chain>::new()
            .while_leading(|term| seal(term, || Command::Seal))
            .commands(|random| Command::Deposit {
                to: account(random),
                amount: 1 + random.below(100),
            })
            .invariant(|chain| check_supply(&chain.accounts, 0, chain.supply))
    }
}

pub(crate) mod v2 {
    use super::{
        Context, Deserialize, HashMap, HashSet, Machine, Mistake, Serialize, Simulation, account,
        check_supply, makes, seal,
    };

    #[derive(Clone, Default, Serialize, Deserialize)]
    pub(crate) struct Chain<const VERSION: u32, const OLDEST: u32> {
        #[serde(default)]
        fees: u64,
        height: u64,
        accounts: HashMap<u8, u64>,
        touched: HashSet<u8>,
        supply: u64,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) enum Command {
        Burn { from: u8, amount: u64 },
        Deposit { to: u8, amount: u64 },
        Seal,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Block {
        #[serde(default)]
        fees: u64,
        height: u64,
        touched: HashSet<u8>,
    }

    impl<const VERSION: u32, const OLDEST: u32> Machine for Chain<VERSION, OLDEST> {
        const VERSION: u32 = VERSION;
        const OLDEST: u32 = OLDEST;
        type Command = Command;
        type Outcome = u64;
        type Query = u8;
        type Answer = u64;
        type Output = Block;

        fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> u64 {
            match command {
                Command::Burn { from, amount } => {
                    let amount = amount.min(self.query(from));
                    self.supply -= amount;
                    *self.accounts.entry(from).or_default() -= amount;
                    self.query(from)
                }
                Command::Deposit { to, amount } => {
                    let amount = amount - u64::from(cx.version() >= 2 || VERSION == 1);
                    let fee = u64::from(cx.version() >= 2 || makes(Mistake::UsesANewFieldEarly));
                    self.fees += fee;
                    self.supply += amount + fee;
                    if makes(Mistake::ChangesOnlyTheState) {
                        self.accounts.insert(u8::MAX, 0);
                    }
                    self.touched.insert(to);
                    *self.accounts.entry(to).or_default() += amount;
                    self.query(to)
                }
                Command::Seal => {
                    self.height += 1;
                    let block = Block {
                        fees: self.fees + u64::from(makes(Mistake::EmitsANewFieldEarly)),
                        height: self.height,
                        touched: core::mem::take(&mut self.touched),
                    };
                    cx.emit(&block).unwrap();
                    self.height
                }
            }
        }

        fn query(&self, account: u8) -> u64 {
            self.accounts.get(&account).copied().unwrap_or_default()
        }

        fn upgrade(&mut self, _: u32) {
            *self.accounts.entry(TREASURY).or_default() += 1_000;
            self.supply += 1_000;
        }

        fn freeze(&self) -> Option<Self> {
            Some(self.clone())
        }
    }

    /// The account that the upgrade funds.
    pub(crate) const TREASURY: u8 = 100;

    pub(crate) fn simulation<const VERSION: u32, const OLDEST: u32>()
    -> Simulation<Chain<VERSION, OLDEST>> {
        Simulation::<Chain<VERSION, OLDEST>>::new()
            .while_leading(|term| async move {
                term.query(TREASURY).await?;
                seal(term, || Command::Seal).await
            })
            .commands(|random| Command::Deposit {
                to: account(random),
                amount: 1 + random.below(100),
            })
            .commands(|random| Command::Burn {
                from: account(random),
                amount: random.below(50),
            })
            .invariant(|chain| check_supply(&chain.accounts, chain.fees, chain.supply))
    }
}
