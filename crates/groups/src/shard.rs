//! [`MachineShard`]: what a group knows about the machine that it belongs to.

use {
    core::{sync::atomic::AtomicU64, time::Duration},
    mosaik_machines::Shard,
    mosaik_peers::util::{inspection::report::Subject, report},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
    tokio::time::Instant,
};

/// How long a shard's line in the log also stands for the machine's other shards.
const LINE_DURATION: Duration = Duration::from_secs(15);

/// Marks a group as a machine's shard. A machine without shards has one.
#[derive(Clone, Debug)]
pub struct MachineShard {
    /// The machine's name.
    pub name: Arc<str>,
    /// The shard's index, and the number of shards.
    pub shard: Shard,
    /// The position of the command that the machine is running, or 0.
    pub running: Arc<AtomicU64>,
}

impl MachineShard {
    /// Names the whole machine in a report.
    pub fn subject(&self) -> Subject {
        report!(Subject {
            id: Digest::hash(b"machine").derive(&*self.name),
            name: self.name.to_string(),
        })
    }

    /// Returns a command's position as the option `--skip` takes it.
    pub fn position(&self, position: u64) -> String {
        format!("{}/{}:{position}", self.name, self.shard.index)
    }
}

/// A machine's name, the kind of a problem, and the message of its panic.
type Line = (Arc<str>, String, String);

/// The problems that a node's machines have recently logged, each with its shard and its time.
#[derive(Default)]
pub(crate) struct Logged(Mutex<BTreeMap<Line, (u32, Instant)>>);

impl Logged {
    /// Notes a problem. Returns `false` if another shard of the machine has just logged the same.
    pub(crate) fn note(&self, of: &MachineShard, kind: &str, panic_message: &str) -> bool {
        let (mut lines, now) = (self.0.lock(), Instant::now());
        lines.retain(|_, (_, at)| now < *at + LINE_DURATION);
        let line = (Arc::clone(&of.name), kind.into(), panic_message.into());
        let (first, _) = lines.entry(line).or_insert((of.shard.index, now));
        *first == of.shard.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_problem_is_logged_once_for_all_shards_of_a_machine() {
        let logged = Logged::default();
        for (seconds, name, index, kind, message, is_logged) in [
            (0, "bank", 0, "halted group", "", true),
            (1, "bank", 1, "halted group", "", false),
            (0, "bank", 0, "halted group", "", true),
            (0, "shop", 1, "halted group", "", true),
            (0, "bank", 1, "paused shard", "", true),
            (0, "bank", 2, "paused shard", "overflow", true),
            (15, "bank", 1, "halted group", "", true),
        ] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            let shard = MachineShard {
                name: name.into(),
                shard: Shard { index, count: 4 },
                running: Arc::default(),
            };
            let row = (name, index, kind);
            assert_eq!(logged.note(&shard, kind, message), is_logged, "{row:?}");
        }
    }
}
