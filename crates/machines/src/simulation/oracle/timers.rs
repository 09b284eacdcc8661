//! [`Timers`]: the timers that the commands so far have set, kept apart from any replica's.

use {
    crate::simulation::{
        Promise,
        report::{Broken, Checked},
    },
    std::collections::BTreeMap,
};

#[derive(Default)]
pub(in crate::simulation) struct Timers {
    /// When each timer is due, and how many were set before it, by name.
    waiting: BTreeMap<u128, (u64, u64)>,
    order: BTreeMap<(u64, u64), u128>,
    set: u64,
    /// The number of timers that have run.
    pub(in crate::simulation) count: u64,
}

impl Timers {
    pub(in crate::simulation) fn next_ms(&self) -> Option<u64> {
        self.order.keys().next().map(|(due_ms, _)| *due_ms)
    }

    pub(super) fn set(&mut self, name: u128, due_ms: u64) {
        self.cancel(name);
        self.set += 1;
        self.waiting.insert(name, (due_ms, self.set));
        self.order.insert((due_ms, self.set), name);
    }

    pub(super) fn cancel(&mut self, name: u128) {
        if let Some(turn) = self.waiting.remove(&name) {
            self.order.remove(&turn);
        }
    }

    /// Checks a timer that runs when the time is at most `latest_ms`.
    pub(super) fn run(&mut self, name: u128, latest_ms: u64) -> Checked {
        let what = match (self.waiting.remove(&name), self.order.pop_first()) {
            (None, _) => "has run again, or after it was cancelled".to_owned(),
            (Some(turn), first) if first != Some((turn, name)) => {
                "has run before an earlier one".to_owned()
            }
            (Some((due_ms, _)), _) if due_ms > latest_ms => {
                format!("has run {} ms early", due_ms - latest_ms)
            }
            _ => {
                self.count += 1;
                return Ok(());
            }
        };
        Err(Broken(Promise::Timers, format!("a timer {what}")))
    }
}
