//! The requests and replies of clients, recorded for the linearizability checker.
//!
//! Each operation touches a single key, so the history can be checked separately for each key.

use {
    crate::{linearizability::Model, queue::Nanos},
    std::collections::{BTreeMap, HashMap},
};

/// A client's request for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Sets the value and returns the previous one.
    Swap(u64),
    /// Sets the value if it equals `expected`, and returns whether it did.
    CompareAndSet {
        /// The expected current value.
        expected: u64,
        /// The new value.
        new: u64,
    },
    /// Returns the value.
    Read,
}

/// The response to a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The value read, or the one that a swap replaced.
    Value(u64),
    /// Whether a compare-and-set took place.
    Done(bool),
}

/// One operation as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The key that the operation accesses.
    pub key: u8,
    /// The request.
    pub call: Call,
    /// The time of the request.
    pub invoked: Nanos,
    /// The time and content of the response. If `None`, the operation may take effect at any time
    /// after `invoked`, or never.
    pub answered: Option<(Nanos, Reply)>,
    /// The operation's expected position in the linearization. It is only a hint, which the
    /// checker verifies.
    pub place: Option<Place>,
}

/// A position in the linearization: `(n, false)` is command `n`, and `(n, true)` a read after it.
pub type Place = (u64, bool);

/// The sequential model of one key: a register that starts at zero.
#[derive(Clone, Copy, Debug)]
pub struct Register;

impl Register {
    /// Applies `call` to `value` and returns the new value and the reply.
    pub fn apply(value: u64, call: Call) -> (u64, Reply) {
        match call {
            Call::Swap(new) => (new, Reply::Value(value)),
            Call::CompareAndSet { expected, new } if value == expected => (new, Reply::Done(true)),
            Call::CompareAndSet { .. } => (value, Reply::Done(false)),
            Call::Read => (value, Reply::Value(value)),
        }
    }
}

impl Model for Register {
    type State = u64;
    type Call = Call;
    type Reply = Reply;

    fn initial() -> u64 {
        0
    }

    fn step(state: &u64, call: &Call, reply: Option<&Reply>) -> Option<u64> {
        let (after, answer) = Self::apply(*state, *call);
        reply.is_none_or(|reply| *reply == answer).then_some(after)
    }
}

/// Everything that the clients of a run saw.
#[derive(Clone, Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
}

/// Identifies an operation in a [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(usize);

impl History {
    /// Records the start of an operation.
    pub fn invoke(&mut self, at: Nanos, key: u8, call: Call) -> OperationId {
        self.operations.push(Operation {
            key,
            call,
            invoked: at,
            answered: None,
            place: None,
        });
        OperationId(self.operations.len() - 1)
    }

    /// Records that a client was answered.
    pub fn answer(&mut self, id: OperationId, at: Nanos, reply: Reply) {
        let operation = &mut self.operations[id.0];
        assert!(operation.answered.is_none(), "a client is answered once");
        operation.answered = Some((at, reply));
    }

    /// Records how many commands the serving node had applied when it answered the read.
    pub fn place_read(&mut self, id: OperationId, commands: u64) {
        self.operations[id.0].place = Some((commands, true));
    }

    /// Marks an operation as definitely not applied.
    pub fn refuse(&mut self, id: OperationId) {
        // Turn the operation into an unanswered read, which the checker ignores.
        self.operations[id.0].call = Call::Read;
        self.operations[id.0].answered = None;
    }

    /// Returns all operations in invocation order.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Returns the history as seen by one lineage, whose log contains the operations in `held`.
    /// An operation keeps its reply if `answered` returns `true` for it. Any other operation in
    /// `held` is included without a reply.
    ///
    /// The remaining operations had no effect on this lineage and are omitted.
    #[must_use]
    pub fn restricted(
        &self,
        held: &HashMap<OperationId, u64>,
        answered: impl Fn(OperationId) -> bool,
    ) -> Self {
        let mut operations = Vec::new();
        for (at, operation) in self.operations.iter().enumerate() {
            let id = OperationId(at);
            let number = held.get(&id).map(|number| (*number, false));
            let place = number.or(operation.place);
            let answered = operation.answered.filter(|_| answered(id));
            if answered.is_some() || number.is_some() {
                operations.push(Operation {
                    answered,
                    place,
                    ..operation.clone()
                });
            }
        }
        Self { operations }
    }

    /// Groups the operations by key. Omits unanswered reads, which cannot affect linearizability.
    pub fn by_key(&self) -> BTreeMap<u8, Vec<Operation>> {
        let mut keys: BTreeMap<u8, Vec<Operation>> = BTreeMap::new();
        for operation in &self.operations {
            if operation.call != Call::Read || operation.answered.is_some() {
                keys.entry(operation.key)
                    .or_default()
                    .push(operation.clone());
            }
        }
        keys
    }
}
