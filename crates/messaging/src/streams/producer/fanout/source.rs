//! [`FrameSource`]: an encoded item on its way into the queue.

use {
    super::LARGE_FRAME_BYTES,
    crate::streams::frame,
    bytes::{Bytes, BytesMut},
};

/// An encoded frame that is converted to shared [`Bytes`] only if needed.
pub(in crate::streams::producer) struct FrameSource<'b> {
    buffer: &'b mut BytesMut,
    start: usize,
    /// Size in bytes, excluding framing.
    pub(super) payload: usize,
    shared: Option<Bytes>,
}

impl<'b> FrameSource<'b> {
    pub(in crate::streams::producer) fn new(buffer: &'b mut BytesMut, start: usize) -> Self {
        Self {
            payload: buffer.len() - frame::MAX_PREFIX,
            buffer,
            start,
            shared: None,
        }
    }

    pub(in crate::streams::producer) fn len(&self) -> usize {
        self.bytes().len()
    }

    pub(in crate::streams::producer) fn bytes(&self) -> &[u8] {
        match &self.shared {
            Some(bytes) => bytes,
            None => &self.buffer[self.start..],
        }
    }

    /// Returns the frame as [`Bytes`], converting it on the first call.
    pub(in crate::streams::producer) fn shared(&mut self) -> Bytes {
        let frame = self.shared.get_or_insert_with(|| {
            if self.buffer.len() - self.start >= LARGE_FRAME_BYTES {
                self.buffer.split().freeze().slice(self.start..)
            } else {
                Bytes::copy_from_slice(&self.buffer[self.start..])
            }
        });
        frame.clone()
    }
}
