//! A linearizability checker: tests that the group behaves like a single machine to its clients.
//!
//! Uses Wing and Gong's search (1993) with Lowe's cache of visited configurations (2017). The
//! caller splits a history by key first (P-compositionality), which keeps the search small. A
//! search that exceeds its budget returns [`Verdict::TooHard`].

use {
    crate::history::{History, Operation, Register},
    core::hash::Hash,
    std::collections::HashSet,
};

/// A sequential specification.
pub trait Model {
    /// The state between operations.
    type State: Clone + Eq + Hash;
    /// The request type.
    type Call;
    /// The response type.
    type Reply;

    /// The state before the first operation.
    fn initial() -> Self::State;

    /// Returns the state after `call`, or `None` if `call` cannot produce `reply` in `state`. A
    /// missing reply matches any result.
    fn step(
        state: &Self::State,
        call: &Self::Call,
        reply: Option<&Self::Reply>,
    ) -> Option<Self::State>;
}

/// The result of a linearizability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Some order of the operations explains every answer.
    Linearizable,
    /// No order of the operations is consistent with all replies.
    Violated {
        /// The longest valid sequence of operations found, as indices into the checked history.
        longest: Vec<usize>,
    },
    /// The search took more steps than allowed.
    TooHard,
}

/// An operation that takes effect at some time between `start` and `end`.
#[derive(Clone, Debug)]
pub struct Span<C, R> {
    /// The request.
    pub call: C,
    /// The time of the request.
    pub start: u64,
    /// The time and content of the response, if there was one.
    pub end: Option<(u64, R)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    Head,
    Call(usize),
    Return(usize),
}

/// A doubly linked list of calls and returns in time order; position 0 is its head.
struct Timeline {
    marks: Vec<Mark>,
    next: Vec<usize>,
    previous: Vec<usize>,
    call_at: Vec<usize>,
    return_at: Vec<Option<usize>>,
}

impl Timeline {
    fn new<C, R>(spans: &[Span<C, R>]) -> Self {
        // Sort calls before returns with the same timestamp, so that those operations overlap.
        let mut marks: Vec<(u64, u8, Mark)> = Vec::with_capacity(spans.len() * 2);
        for (index, span) in spans.iter().enumerate() {
            marks.push((span.start, 0, Mark::Call(index)));
            if let Some((end, _)) = &span.end {
                marks.push((*end, 1, Mark::Return(index)));
            }
        }
        marks.sort_by_key(|(at, kind, _)| (*at, *kind));
        let marks: Vec<Mark> = core::iter::once(Mark::Head)
            .chain(marks.into_iter().map(|(.., mark)| mark))
            .collect();
        let len = marks.len();
        let mut timeline = Self {
            next: (1..=len).collect(),
            previous: (0..len).map(|at| at.saturating_sub(1)).collect(),
            call_at: vec![0; spans.len()],
            return_at: vec![None; spans.len()],
            marks,
        };
        for (at, mark) in timeline.marks.iter().enumerate() {
            match *mark {
                Mark::Head => {}
                Mark::Call(index) => timeline.call_at[index] = at,
                Mark::Return(index) => timeline.return_at[index] = Some(at),
            }
        }
        timeline
    }

    fn first(&self) -> usize {
        self.next[0]
    }

    fn mark(&self, at: usize) -> Option<Mark> {
        self.marks.get(at).copied()
    }

    fn unlink(&mut self, at: usize) {
        let (before, after) = (self.previous[at], self.next[at]);
        self.next[before] = after;
        if let Some(previous) = self.previous.get_mut(after) {
            *previous = before;
        }
    }

    fn relink(&mut self, at: usize) {
        let (before, after) = (self.previous[at], self.next[at]);
        self.next[before] = at;
        if let Some(previous) = self.previous.get_mut(after) {
            *previous = at;
        }
    }

    fn lift(&mut self, operation: usize) {
        self.unlink(self.call_at[operation]);
        if let Some(at) = self.return_at[operation] {
            self.unlink(at);
        }
    }

    fn unlift(&mut self, operation: usize) {
        if let Some(at) = self.return_at[operation] {
            self.relink(at);
        }
        self.relink(self.call_at[operation]);
    }
}

/// Searches for a linearization of `spans` under the model `M`, in at most `budget` steps.
pub fn check<M: Model>(spans: &[Span<M::Call, M::Reply>], budget: u64) -> Verdict {
    let mut timeline = Timeline::new(spans);
    let mut open = spans.iter().filter(|span| span.end.is_some()).count();
    let mut state = M::initial();
    let mut done = vec![0_u64; spans.len().div_ceil(64)];
    let mut visited: HashSet<(Vec<u64>, M::State)> = HashSet::new();
    let mut stack: Vec<(usize, M::State)> = Vec::new();
    let mut longest: Vec<usize> = Vec::new();
    let mut at = timeline.first();
    let mut steps = 0;
    while open > 0 {
        steps += 1;
        if steps > budget {
            return Verdict::TooHard;
        }
        if let Some(Mark::Call(index)) = timeline.mark(at) {
            let span = &spans[index];
            let reply = span.end.as_ref().map(|(_, reply)| reply);
            if let Some(after) = M::step(&state, &span.call, reply) {
                done[index / 64] |= 1 << (index % 64);
                if visited.insert((done.clone(), after.clone())) {
                    stack.push((index, core::mem::replace(&mut state, after)));
                    open -= usize::from(span.end.is_some());
                    timeline.lift(index);
                    at = timeline.first();
                    if stack.len() > longest.len() {
                        longest = stack.iter().map(|(index, _)| *index).collect();
                    }
                    continue;
                }
                done[index / 64] &= !(1 << (index % 64));
            }
            at = timeline.next[at];
            continue;
        }
        // No remaining call can take effect next, so backtrack by undoing the latest choice.
        let Some((index, before)) = stack.pop() else {
            return Verdict::Violated { longest };
        };
        state = before;
        done[index / 64] &= !(1 << (index % 64));
        open += usize::from(spans[index].end.is_some());
        timeline.unlift(index);
        at = timeline.next[timeline.call_at[index]];
    }
    Verdict::Linearizable
}

/// Returns whether `order`, a list of indices into `spans`, is a valid linearization under `M`.
pub fn explains<M: Model>(spans: &[Span<M::Call, M::Reply>], order: &[usize]) -> bool {
    let mut state = M::initial();
    let mut latest_start = 0;
    let mut seen = vec![false; spans.len()];
    for at in order {
        let span = &spans[*at];
        // An operation cannot be ordered after one that began only after it had ended.
        if span
            .end
            .as_ref()
            .is_some_and(|(end, _)| *end < latest_start)
        {
            return false;
        }
        latest_start = latest_start.max(span.start);
        let reply = span.end.as_ref().map(|(_, reply)| reply);
        let Some(after) = M::step(&state, &span.call, reply) else {
            return false;
        };
        state = after;
        seen[*at] = true;
    }
    spans
        .iter()
        .zip(seen)
        .all(|(span, seen)| seen || span.end.is_none())
}

/// The maximum number of search steps per key.
pub const BUDGET: u64 = 3_000_000;

/// Checks each key of a history. The error holds the first failing key, its operations and verdict.
pub fn check_history(history: &History) -> Result<(), (u8, Vec<Operation>, Verdict)> {
    for (key, operations) in history.by_key() {
        let spans: Vec<_> = operations
            .iter()
            .map(|operation| Span {
                call: operation.call,
                start: operation.invoked,
                end: operation.answered,
            })
            .collect();
        let mut hinted: Vec<usize> = (0..spans.len())
            .filter(|at| operations[*at].place.is_some())
            .collect();
        hinted.sort_by_key(|at| (operations[*at].place, operations[*at].invoked));
        if explains::<Register>(&spans, &hinted) {
            continue;
        }
        let verdict = check::<Register>(&spans, BUDGET);
        if verdict != Verdict::Linearizable {
            return Err((key, operations, verdict));
        }
    }
    Ok(())
}
