//! [`ResumeOffsets`]: a consumer's resume offsets, one per producer.
//!
//! On resubscribing, the offset lets the producer avoid duplicates and report missed items.

use {
    crate::streams::greeting::{Resume, Subscribed},
    mosaik_peers::util::{PeerId, push_bounded},
    parking_lot::Mutex,
    std::collections::VecDeque,
};

/// Maximum number of producers whose resume offset is kept. Beyond that, the oldest offset
/// is dropped, and the next subscription to that producer starts as a new one.
const MAX_OFFSETS: usize = 256;

/// Resume offsets, oldest first.
#[derive(Debug, Default)]
pub(super) struct ResumeOffsets(VecDeque<(PeerId, Resume)>);

impl ResumeOffsets {
    pub(super) fn of(&self, producer: &PeerId) -> Option<Resume> {
        let known = self.0.iter().rfind(|(peer, _)| peer == producer);
        known.map(|(_, resume)| *resume)
    }

    fn remember(&mut self, producer: PeerId, resume: Resume) {
        self.0.retain(|(peer, _)| *peer != producer);
        push_bounded(&mut self.0, (producer, resume), MAX_OFFSETS);
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Received {
    /// Items that entered the consumer's queue.
    pub(super) delivered: u64,
    /// The number of items that the producer reported this consumer to have missed.
    pub(super) missed: u64,
}

/// A guard that saves a subscription's resume offset on drop.
pub(super) struct OffsetGuard<'s> {
    pub(super) offsets: &'s Mutex<ResumeOffsets>,
    pub(super) producer: PeerId,
    pub(super) subscribed: Subscribed,
    pub(super) received: Received,
}

impl Drop for OffsetGuard<'_> {
    fn drop(&mut self) {
        let resume = Resume {
            subscribed: self.subscribed,
            received: self.received.delivered + self.received.missed,
        };
        self.offsets.lock().remember(self.producer, resume);
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    fn peer(n: usize) -> PeerId {
        let mut secret = [7; 32];
        secret[..8].copy_from_slice(&n.to_le_bytes());
        SecretKey::from_bytes(&secret).public()
    }

    #[test]
    fn resume_offsets_are_kept_per_producer_and_bounded() {
        let offsets = Mutex::default();
        let end = |n, received| {
            drop(OffsetGuard {
                offsets: &offsets,
                producer: peer(n),
                subscribed: Subscribed {
                    session: 1,
                    subscription: 2,
                    start: 3,
                },
                received: Received {
                    delivered: received,
                    missed: 10,
                },
            });
        };
        let known = |n| offsets.lock().of(&peer(n)).map(|resume| resume.received);
        assert_eq!(known(0), None);
        end(0, 5);
        assert_eq!(known(0), Some(15));
        for n in 1..MAX_OFFSETS {
            end(n, 1);
        }
        end(0, 7);
        end(MAX_OFFSETS, 1);
        assert_eq!((known(0), known(1), known(2)), (Some(17), None, Some(11)));
        assert_eq!(offsets.lock().0.len(), MAX_OFFSETS);
    }
}
