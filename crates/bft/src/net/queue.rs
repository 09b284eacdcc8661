//! [`Queue`]: the messages that wait for one channel.

use {super::Absence, bytes::Bytes, parking_lot::Mutex, tokio::sync::Notify};

/// A message is dropped if this much is waiting or being written.
const MAX_BYTES: usize = 4 << 20;
/// What a message takes beside its bytes.
const ENTRY_BYTES: usize = 64;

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
    absence: Option<Absence>,
}

impl Queue {
    pub(super) fn push(&self, message: Bytes) {
        let mut state = self.state.lock();
        if state.waiting_bytes + state.taken_bytes < MAX_BYTES {
            state.waiting_bytes += ENTRY_BYTES + message.len();
            state.messages.push(message);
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
