//! [`Unsent`]: the outcomes that did not fit into the answer to their batch.

use {
    crate::machines::{Error, wire::Answer},
    core::time::Duration,
    mosaik_machines::Encoded,
    mosaik_peers::{discovery::Discovery, util::PeerId},
    mosaik_state::topics::Turn,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
};

/// How long unsent outcomes are kept for a client, which may have stopped.
const OUTCOME_RETENTION: Duration = Duration::from_mins(2);
/// The most bytes in an answer with several outcomes.
const PAGE_BYTES: usize = 8 << 20;

type Outcome = Result<Encoded, Error>;
/// A client, its session, and the number of its batch.
type BatchId = (PeerId, u128, u64);

pub(super) struct Unsent {
    discovery: Discovery,
    /// How many bytes of outcomes fit into a frame, beside the rest of a response.
    max_bytes: usize,
    batches: Arc<Mutex<HashMap<BatchId, Vec<Outcome>>>>,
}

impl Unsent {
    pub(super) fn new(discovery: &Discovery) -> Self {
        let frame_bytes = discovery.links().limits().frame_bytes;
        Self {
            discovery: discovery.clone(),
            max_bytes: frame_bytes - frame_bytes / 64,
            batches: Arc::default(),
        }
    }

    /// Answers with the first outcomes, and keeps those that do not fit.
    pub(super) fn answer(&self, client: PeerId, turn: &Turn, mut outcomes: Vec<Outcome>) -> Answer {
        let (mut bytes, mut fitting) = (0, 0);
        for outcome in &mut outcomes {
            match outcome.as_ref().map_or(0, |outcome| outcome.bytes.len()) {
                size if size > self.max_bytes => {
                    *outcome = Err(Error::Unreadable(format!(
                        "the outcome has {size} bytes, and the limit is {}",
                        self.max_bytes
                    )));
                }
                size if fitting > 0 && bytes + size > self.max_bytes.min(PAGE_BYTES) => break,
                size => bytes += size,
            }
            fitting += 1;
        }
        let rest = outcomes.split_off(fitting);
        let unsent = rest.len();
        if unsent > 0 {
            let batch = (client, turn.session, turn.number);
            self.batches.lock().insert(batch, rest);
            let batches = Arc::clone(&self.batches);
            self.discovery.tasks().spawn(async move {
                tokio::time::sleep(OUTCOME_RETENTION).await;
                batches.lock().remove(&batch);
            });
        }
        Answer::Executed { outcomes, unsent }
    }

    /// Answers with the batch's last `count` outcomes, or as many of them as fit. More may be
    /// stored, because a delayed attempt at the batch can put earlier ones back.
    pub(super) fn next(&self, client: PeerId, turn: &Turn, count: usize) -> Answer {
        let batch = (client, turn.session, turn.number);
        let mut rest = self.batches.lock().remove(&batch).unwrap_or_default();
        match rest.len().checked_sub(count) {
            Some(sent) => self.answer(client, turn, rest.split_off(sent)),
            None => Answer::Forgotten,
        }
    }
}
