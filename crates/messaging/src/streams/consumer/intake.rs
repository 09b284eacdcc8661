//! The parts of a consumer's tasks that depend on the item type. The tasks call them once for each
//! batch, through trait objects, so programs compile only these parts.

use {
    super::{
        gap::Gap,
        queue::{Batch, LaneGuard, Queue},
        reader::{Read, Reader, ReaderError},
    },
    core::task::{Context, Poll},
    mosaik_peers::{
        primitives::Datum,
        util::{PeerId, inspection::report::ConsumerReport},
    },
    std::sync::Arc,
};

/// A [`Queue`] of any item type.
pub(super) trait AnyQueue: Send + Sync {
    fn intake(self: Arc<Self>, producer: PeerId) -> Box<dyn Intake>;

    fn report(&self, taken: u64) -> ConsumerReport;

    fn push_gap(&self, gap: Gap);

    fn close(&self);
}

/// Takes one producer's items from its sub-stream to its lane, a batch at a time.
pub(super) trait Intake: Send {
    /// Decodes as many fetched items into the batch as the lane can take.
    fn parse(&mut self, reader: &mut Reader) -> Result<Read, ReaderError>;

    fn batch_len(&self) -> usize;

    fn batch_bytes(&self) -> usize;

    /// Ready once the whole batch is in the lane.
    fn poll_push(&mut self, cx: &Context<'_>) -> Poll<()>;

    /// Ready once the program has emptied the lane.
    fn poll_taken(&mut self, cx: &Context<'_>) -> Poll<()>;
}

struct TypedIntake<D> {
    batch: Batch<D>,
    lane: LaneGuard<D>,
}

impl<D: Datum> AnyQueue for Queue<D> {
    fn intake(self: Arc<Self>, producer: PeerId) -> Box<dyn Intake> {
        Box::new(TypedIntake {
            batch: Batch::default(),
            lane: self.lane(producer),
        })
    }

    fn report(&self, taken: u64) -> ConsumerReport {
        Self::report(self, taken)
    }

    fn push_gap(&self, gap: Gap) {
        Self::push_gap(self, gap);
    }

    fn close(&self) {
        Self::close(self);
    }
}

impl<D: Datum> Intake for TypedIntake<D> {
    fn parse(&mut self, reader: &mut Reader) -> Result<Read, ReaderError> {
        reader.parse(&mut self.batch, self.lane.capacity())
    }

    fn batch_len(&self) -> usize {
        self.batch.len()
    }

    fn batch_bytes(&self) -> usize {
        self.batch.bytes()
    }

    fn poll_push(&mut self, cx: &Context<'_>) -> Poll<()> {
        self.lane.poll_push(&mut self.batch, cx)
    }

    fn poll_taken(&mut self, cx: &Context<'_>) -> Poll<()> {
        self.lane.poll_taken(cx)
    }
}
