//! Decides which of a leader's messages to other keepers may wait for their lane's next write
//! (ADR 51).
//!
//! A commit needs only the fastest majority, and a follower rarely needs to hear of it at once.
//! Consensus tolerates any delay, so a wrong decision costs only the time that a lane defers a
//! frame.

use {
    crate::driver::member::Member,
    core::{cmp::Reverse, time::Duration},
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Body, LogIndex, Message, PeerKey},
};

/// How long a follower counts as waiting for commits after it has forwarded a command.
const FORWARDING_WINDOW: Duration = Duration::from_secs(1);
/// After this many acknowledgements, a follower no longer counts as waiting: in a busy group, its
/// command has long been committed. Without this bound, a machine's vote on each second's digest
/// would keep every follower waiting.
const FORWARDING_ACKS: u8 = 32;

/// What a leader has heard from one follower.
#[derive(Clone, Copy, Default)]
pub(super) struct Urgency {
    /// The follower's latest acknowledgement, and when it arrived.
    acked: (LogIndex, Reverse<Instant>),
    forwarding_until: Instant,
    forwarding_acks: u8,
}

impl Urgency {
    fn note(&mut self, body: &Body, now: Instant) {
        match body {
            Body::AppendAck { matched } if *matched != self.acked.0 => {
                self.acked = (*matched, Reverse(now));
                self.forwarding_acks = self.forwarding_acks.saturating_sub(1);
            }
            Body::Forward(_) => self.note_forward(now),
            _ => {}
        }
    }

    fn note_forward(&mut self, now: Instant) {
        self.forwarding_until = now + FORWARDING_WINDOW;
        self.forwarding_acks = FORWARDING_ACKS;
    }

    fn awaits_commit(&self, now: Instant) -> bool {
        self.forwarding_acks > 0 && now < self.forwarding_until
    }
}

/// Returns whether a majority of `keepers` has been faster than `peer`. `of` looks up a connected
/// follower.
fn is_spare(peer: PeerKey, keepers: &[PeerKey], of: impl Fn(&PeerKey) -> Option<Urgency>) -> bool {
    let rank = |peer: &PeerKey| Some((of(peer)?.acked, *peer));
    let own = rank(&peer);
    keepers.iter().filter(|other| rank(other) > own).count() >= keepers.len() / 2
}

impl Member {
    pub(super) fn note_urgency(&mut self, message: &Message, now: Instant) {
        if let Some(up) = self.membership.up_mut(&message.from.peer) {
            up.urgency.note(&message.body, now);
        }
    }

    pub(super) fn can_wait(&self, message: &Message, now: Instant) -> bool {
        let (Body::Append { entries, .. }, Some(kept)) = (&message.body, &self.shared.kept) else {
            return false;
        };
        let (to, keeping) = (message.to.peer, kept.keeping.lock());
        let of = |peer: &PeerKey| Some(self.membership.up(peer)?.urgency);
        // All keepers act on the registry's commits, and programs watch their own replicas.
        !kept.is_client
            && keeping.registry_of.is_none()
            && keeping.keepers.contains(&to)
            && of(&to).is_some_and(|urgency| !urgency.awaits_commit(now))
            && (entries.is_empty() || is_spare(to, &keeping.keepers, of))
    }
}

#[test]
fn the_fastest_connected_followers_that_complete_a_majority_never_wait() {
    let mut random = mosaik_primitives::prng::Prng::new(1);
    for _ in 0..1_000 {
        let keepers: Vec<_> = (0..=random.next() % 7)
            .map(|index| PeerKey([index as u8; 32]))
            .collect();
        let mut followers = std::collections::BTreeMap::new();
        // The first keeper leads.
        for peer in &keepers[1..] {
            let (mut urgency, matched) = (Urgency::default(), LogIndex(random.next() % 3));
            urgency.note(
                &Body::AppendAck { matched },
                Instant::from_millis(random.next() % 3),
            );
            if !random.next().is_multiple_of(4) {
                followers.insert(*peer, urgency);
            }
        }
        let (spare, needed): (Vec<_>, Vec<_>) = followers.iter().partition(|(peer, _)| {
            is_spare(**peer, &keepers, |follower| {
                followers.get(follower).copied()
            })
        });
        assert_eq!(needed.len(), followers.len().min(keepers.len() / 2));
        for (_, fast) in needed {
            assert!(spare.iter().all(|(_, slow)| slow.acked <= fast.acked));
        }
    }
}

#[test]
fn a_rare_forward_makes_only_the_next_commits_urgent() {
    let (mut urgency, now) = (Urgency::default(), Instant::from_millis(1));
    for _ in 0..2 {
        urgency.note_forward(now);
        assert!(!urgency.awaits_commit(now + FORWARDING_WINDOW));
        for index in 1..100 {
            assert_eq!(urgency.awaits_commit(now), index <= FORWARDING_ACKS);
            let matched = LogIndex(index.into());
            urgency.note(&Body::AppendAck { matched }, now);
        }
    }
}
