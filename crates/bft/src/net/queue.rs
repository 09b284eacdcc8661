//! [`Queue`]: the messages that wait for one channel.

use {super::Absence, bytes::Bytes, parking_lot::Mutex, std::time::Instant, tokio::sync::Notify};

/// A message is dropped if this much is waiting or being written.
const MAX_BYTES: usize = 4 << 20;
/// The queues of all guests together.
const MAX_GUEST_BYTES: usize = 64 << 20;
/// What a message takes beside its bytes.
pub(super) const ENTRY_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    is_filled: Notify,
}

#[derive(Debug, Default)]
struct State {
    messages: Vec<Bytes>,
    waiting_bytes: usize,
    /// The messages that [`Queue::take`] returned last.
    taken_bytes: usize,
    /// Since when the peer has had something to take, and has not taken it.
    stuck_since: Option<Instant>,
    absence: Option<Absence>,
}

/// Returns the guests to disconnect, so that the others' queues keep to their common limit. These
/// are the ones that have not read for the longest time, so they cannot crowd out those that do.
pub(super) fn surplus<'q>(guests: impl Iterator<Item = (u64, &'q Queue)>) -> Vec<u64> {
    let backlog = |(number, queue): (u64, &Queue)| {
        let state = queue.state.lock();
        Some((
            state.stuck_since?,
            number,
            state.waiting_bytes + state.taken_bytes,
        ))
    };
    let mut backlogs: Vec<_> = guests.filter_map(backlog).collect();
    backlogs.sort_unstable_by(|a, b| b.cmp(a));
    let mut total = 0;
    let beyond = backlogs.into_iter().skip_while(|(.., bytes)| {
        total += bytes;
        total <= MAX_GUEST_BYTES
    });
    beyond.map(|(_, number, _)| number).collect()
}

impl Queue {
    pub(super) fn push(&self, message: Bytes) {
        let mut state = self.state.lock();
        if state.waiting_bytes + state.taken_bytes < MAX_BYTES {
            state.waiting_bytes += ENTRY_BYTES + message.len();
            state.messages.push(message);
            state.stuck_since.get_or_insert_with(Instant::now);
            self.is_filled.notify_one();
        }
    }

    pub(super) fn has_room(&self) -> bool {
        let state = self.state.lock();
        state.absence.is_none() && state.waiting_bytes + state.taken_bytes < MAX_BYTES / 4
    }

    /// Waits for messages. The previous ones must have been written.
    pub(super) async fn take(&self) -> Vec<Bytes> {
        loop {
            {
                let mut state = self.state.lock();
                state.taken_bytes = core::mem::take(&mut state.waiting_bytes);
                state.stuck_since = (!state.messages.is_empty()).then(Instant::now);
                if !state.messages.is_empty() {
                    return core::mem::take(&mut state.messages);
                }
            }
            self.is_filled.notified().await;
        }
    }

    pub(super) fn absence(&self) -> Option<Absence> {
        self.state.lock().absence.clone()
    }

    pub(super) fn set_connected(&self) {
        self.state.lock().absence = None;
    }

    /// Drops the messages, which would be stale by the time of the next connection.
    pub(super) fn set_absent(&self, reason: String) {
        *self.state.lock() = State {
            absence: Some(Absence(reason)),
            ..State::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use {super::*, futures::FutureExt};

    #[test]
    fn guests_that_do_not_read_are_dropped_until_all_queues_fit_together() {
        let queues: Vec<_> = (0..100).map(|_| Queue::default()).collect();
        let message = Bytes::from(vec![0; (1 << 20) - ENTRY_BYTES]);
        for queue in &queues {
            queue.push(message.clone());
        }
        // The first guest has read its message, and has another.
        queues[0].take().now_or_never().unwrap();
        assert_eq!(queues[0].take().now_or_never(), None);
        queues[0].push(message);
        let mut dropped = surplus((0..).zip(&queues));
        dropped.sort_unstable();
        assert_eq!(dropped, (1..=36).collect::<Vec<_>>());
    }
}
