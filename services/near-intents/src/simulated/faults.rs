//! [`Faults`]: decides from a seed which calls and executions go wrong.

use crate::Failure;

/// The maximum lag, which is limited because a state is kept for every block of it.
const MAX_LAG: u64 = 1000;

/// How unreliable the chain is. By default, nothing goes wrong.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "the faults are independent")]
pub(crate) struct Conditions {
    /// The share of calls that hang or fail. Half of the transactions among them still execute
    #[arg(long, value_name = "PERCENT", default_value_t = 0)]
    pub(crate) timeouts: u64,
    /// Answer each call from a node that is up to this many blocks behind
    #[arg(long, value_name = "BLOCKS", default_value_t = 0)]
    pub(crate) lag: u64,
    /// Refuse calls beyond this many per second with HTTP 429; 0 means no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) rate: u64,
    /// The share of executions that fail. Half as many transactions meet a congested shard
    #[arg(long, value_name = "PERCENT", default_value_t = 0)]
    pub(crate) failures: u64,
    /// The seed of the random faults
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) seed: u64,
    /// Whether every call gets HTTP 503. Blocks are still produced.
    #[arg(skip)]
    pub(crate) down: bool,
    /// Whether new transactions are refused because their signers cannot pay for gas.
    #[arg(skip)]
    pub(crate) no_gas_money: bool,
    /// How many of the next transactions stay `INCLUDED` for good, as after a lost fork.
    #[arg(skip)]
    pub(crate) strand: u64,
    /// Whether the next transaction never reaches the pool, however often it is sent.
    #[arg(skip)]
    pub(crate) lose: bool,
    /// How much more gas each execution needs, as after an upgrade of the contract.
    #[arg(skip)]
    pub(crate) extra_tgas: u16,
    /// Whether the node does not track the senders' shard, and reports every transaction as `NONE`.
    #[arg(skip)]
    pub(crate) untracked: bool,
    /// Whether errors have only `code`, `message` and `data`.
    #[arg(skip)]
    pub(crate) causeless: bool,
    /// Whether a block takes a key's highest nonce first, and so drops the others.
    #[arg(skip)]
    pub(crate) reorder: bool,
    /// Whether included transactions stay `Started`, as on a congested shard.
    #[arg(skip)]
    pub(crate) hold_calls: bool,
    /// Whether transactions stay below `FINAL`, as while a bridge's receipts are pending.
    #[arg(skip)]
    pub(crate) hold_final: bool,
}

impl Conditions {
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.timeouts > 100 || self.failures > 100 {
            return Err("`timeouts` and `failures` must be 0 to 100 percent".into());
        }
        if self.lag > MAX_LAG {
            return Err(format!("`lag` must be at most {MAX_LAG} blocks").into());
        }
        Ok(())
    }
}

/// What happens to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// A node that is `lag` blocks behind answers.
    Answered {
        lag: u64,
    },
    /// The caller does not learn the result. If `delivered`, a transaction still reaches the pool.
    Lost {
        loss: Loss,
        delivered: bool,
    },
    Limited,
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Hang,
    Timeout,
    Internal,
}

pub(super) struct Faults {
    pub(super) conditions: Conditions,
    random: blake3::OutputReader,
    /// The current second, and the number of calls in it.
    window: (u64, u64),
}

impl Faults {
    pub(super) fn new(conditions: Conditions) -> Self {
        let seed = conditions.seed.to_le_bytes();
        Self {
            conditions,
            random: blake3::Hasher::new().update(&seed).finalize_xof(),
            window: (0, 0),
        }
    }

    pub(super) fn fate(&mut self, now_ms: u64) -> Fate {
        if self.conditions.down {
            return Fate::Down;
        }
        if self.window.0 != now_ms / 1000 {
            self.window = (now_ms / 1000, 0);
        }
        self.window.1 += 1;
        if (1..self.window.1).contains(&self.conditions.rate) {
            return Fate::Limited;
        }
        if self.below(100) < self.conditions.timeouts {
            let loss = [Loss::Hang, Loss::Timeout, Loss::Internal][self.below(3) as usize];
            let delivered = self.coin();
            return Fate::Lost { loss, delivered };
        }
        let lag = self.below(self.conditions.lag + 1);
        Fate::Answered { lag }
    }

    pub(super) fn execution_fails(&mut self) -> bool {
        self.below(100) < self.conditions.failures
    }

    pub(super) fn is_congested(&mut self) -> bool {
        self.below(200) < self.conditions.failures
    }

    pub(super) fn coin(&mut self) -> bool {
        self.below(2) == 0
    }

    fn below(&mut self, bound: u64) -> u64 {
        let mut bytes = [0; 8];
        self.random.fill(&mut bytes);
        u64::from_le_bytes(bytes) % bound
    }
}
