//! A state machine that supports log compaction, and helpers for joining its group.

use {
    super::{
        hand_over::{HandOver, Whole},
        support::{
            groups::{join_machine, late, quick, together},
            succeeds, until, within,
        },
    },
    mosaik::{
        Network, UniqueId,
        groups::{ApplyContext, ConsensusConfig, Consistency, Group, StateMachine},
    },
    serde::{Deserialize, Serialize},
    std::{
        io,
        sync::{Arc, Mutex},
    },
};

/// Bytes of padding per command, to fill the log quickly.
pub const PADDING: usize = 128 << 10;
/// A number of commands that is more than enough to trigger compaction.
pub const MANY: u64 = 48;

/// Counts the calls made to a member's state machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trace {
    pub applied: u64,
    pub sessions: u64,
    pub saved: u64,
    pub restored: u64,
}

pub type Traced = Arc<Mutex<Trace>>;

/// The replicated state: the sum, count and order-dependent hash of the applied values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    pub sum: u64,
    pub entries: u64,
    pub order: u64,
}

impl Ledger {
    /// Returns the ledger that results from applying `values` in order.
    pub fn of(values: impl IntoIterator<Item = u64>) -> Self {
        let mut ledger = Self::default();
        values.into_iter().for_each(|value| ledger.enter(value));
        ledger
    }

    fn enter(&mut self, value: u64) {
        self.sum += value;
        self.entries += 1;
        self.order = self.order.wrapping_mul(31).wrapping_add(value + 1);
    }
}

/// The state machine that maintains a [`Ledger`].
#[derive(Clone)]
pub struct Bookkeeper {
    pub ledger: Ledger,
    /// Whether the machine supports snapshots.
    pub saves: bool,
    /// Bytes of padding added to each snapshot.
    pub filler: usize,
    /// Called for each snapshot, except the one taken before the first command.
    pub on_save: fn() -> io::Result<()>,
    /// If set, `restore` ignores the snapshot and returns `false`.
    pub forgets: bool,
    pub trace: Traced,
}

impl Default for Bookkeeper {
    fn default() -> Self {
        Self {
            ledger: Ledger::default(),
            saves: false,
            filler: 0,
            on_save: || Ok(()),
            forgets: false,
            trace: Traced::default(),
        }
    }
}

impl Bookkeeper {
    fn note(&self, note: impl FnOnce(&mut Trace)) {
        note(&mut self.trace.lock().expect("not poisoned"));
    }
}

/// A value and its padding.
pub type Command = (u64, Vec<u8>);

impl StateMachine for Bookkeeper {
    type Command = Command;
    type Query = ();
    type QueryResult = Ledger;
    type StateSync = HandOver<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("bookkeeper")
    }

    fn apply(&mut self, (value, _): Command, _: &dyn ApplyContext) {
        self.ledger.enter(value);
        self.note(|trace| trace.applied += 1);
    }

    fn query(&self, (): ()) -> Ledger {
        self.ledger
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        if !self.saves {
            return Ok(false);
        }
        self.note(|trace| trace.saved += 1);
        if self.ledger.entries > 0 {
            (self.on_save)()?;
        }
        let Ledger {
            sum,
            entries,
            order,
        } = self.ledger;
        out.write_all(&sum.to_le_bytes())?;
        out.write_all(&entries.to_le_bytes())?;
        out.write_all(&order.to_le_bytes())?;
        out.write_all(&vec![0; self.filler])?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        if self.forgets {
            return Ok(false);
        }
        let mut number = [0; 8];
        from.read_exact(&mut number)?;
        self.ledger.sum = u64::from_le_bytes(number);
        from.read_exact(&mut number)?;
        self.ledger.entries = u64::from_le_bytes(number);
        from.read_exact(&mut number)?;
        self.ledger.order = u64::from_le_bytes(number);
        self.note(|trace| trace.restored += 1);
        Ok(true)
    }

    fn state_sync(&self) -> HandOver<Self> {
        HandOver::default()
    }
}

impl Whole for Bookkeeper {
    type State = Ledger;

    fn state(&self) -> Ledger {
        self.ledger
    }

    fn become_like(&mut self, ledger: Ledger) {
        self.ledger = ledger;
    }

    fn note_session(&self) {
        self.note(|trace| trace.sessions += 1);
    }
}

pub struct Member<M: StateMachine = Bookkeeper> {
    pub group: Group<M>,
    pub trace: Traced,
}

impl<M: StateMachine<Command = Command, Query = (), QueryResult = Ledger>> Member<M> {
    pub fn trace(&self) -> Trace {
        *self.trace.lock().expect("not poisoned")
    }

    /// Reads the ledger with a strong query.
    pub async fn ledger(&self) -> Ledger {
        let answer = within("an answer", self.group.query((), Consistency::Strong)).await;
        answer.expect("an answer").into()
    }

    /// Executes one padded command per value.
    pub async fn enter(&self, values: impl IntoIterator<Item = u64>) {
        for value in values {
            succeeds("a command", self.group.execute((value, vec![7; PADDING]))).await;
        }
    }

    /// Waits until the log has been compacted.
    pub async fn is_cut(&self) {
        until("the log is cut", || {
            let status = self.group.status();
            !status.snapshot.is_zero() && status.log_entries < u64::from(status.committed)
        })
        .await;
    }
}

/// Joins the group, with snapshots enabled if `saves` is set.
pub fn join(node: &Network, saves: bool) -> Member {
    join_group_of(1, node, saves)
}

/// Joins a group that needs `voters` members to bootstrap.
pub fn join_group_of(voters: usize, node: &Network, saves: bool) -> Member {
    let machine = Bookkeeper {
        saves,
        ..Bookkeeper::default()
    };
    join_as(node, machine, together(voters))
}

/// Joins an existing group with snapshots enabled, and waits until the member is online.
pub async fn join_late(node: &Network) -> Member {
    let machine = Bookkeeper {
        saves: true,
        ..Bookkeeper::default()
    };
    let member = join_as(node, machine, late());
    within("online", member.group.when().online()).await;
    member
}

/// Joins the group with `filler` bytes of snapshot padding and a callback for each snapshot.
pub fn join_saving(node: &Network, filler: usize, on_save: fn() -> io::Result<()>) -> Member {
    let machine = Bookkeeper {
        saves: true,
        filler,
        on_save,
        ..Bookkeeper::default()
    };
    join_with(node, machine)
}

pub fn join_with(node: &Network, machine: Bookkeeper) -> Member {
    join_as(node, machine, quick())
}

pub fn join_as(node: &Network, machine: Bookkeeper, consensus: ConsensusConfig) -> Member {
    let trace = Arc::clone(&machine.trace);
    let group = join_machine(node, "the key", machine, consensus);
    Member { group, trace }
}

/// Bootstraps a group on all `nodes`, and waits until every member is online.
pub async fn formed(nodes: &[Network], saves: bool) -> Vec<Member> {
    let join = |node| join_group_of(nodes.len(), node, saves);
    let members: Vec<_> = nodes.iter().map(join).collect();
    for member in &members {
        within("online", member.group.when().online()).await;
    }
    members
}
