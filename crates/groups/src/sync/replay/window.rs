//! [`Window`]: how many snapshot parts may be requested from one member at a time.
//!
//! A fixed number would either leave a long link idle, or fill the sender's queue on a slow one.
//! The window therefore follows the rate at which parts arrive, and the time that a request takes.

use {
    core::time::Duration, mosaik_peers::util::push_bounded, std::collections::VecDeque,
    tokio::time::Instant,
};

/// The initial and the smallest window (2 MiB).
pub(super) const MIN_PARTS: usize = 8;
/// The largest window (12 MiB). It is less than half of what the sender queues for one peer.
const MAX_PARTS: usize = 48;
/// The window grows by the parts that arrived recently: within this multiple of the fastest reply's
/// duration. A reply that waits for a lost packet takes two or three times as long.
const RECENT_ROUND_TRIPS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Window {
    fastest_reply: Option<Duration>,
    /// When the latest parts arrived, oldest first.
    arrivals: VecDeque<Instant>,
}

impl Window {
    /// Records the arrival of a part that was requested at `asked`.
    pub(super) fn arrived(&mut self, asked: Instant, now: Instant) {
        let took = now.duration_since(asked);
        self.fastest_reply = Some(self.fastest_reply.map_or(took, |fastest| fastest.min(took)));
        push_bounded(&mut self.arrivals, now, MAX_PARTS - MIN_PARTS);
    }

    pub(super) fn parts(&self, now: Instant) -> usize {
        let period = self.fastest_reply.unwrap_or_default() * RECENT_ROUND_TRIPS;
        let is_recent = |at: &&Instant| now.duration_since(**at) < period;
        MIN_PARTS + self.arrivals.iter().filter(is_recent).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the window after a download over a link that needs `per_part` to send each part.
    fn settled(round_trip: Duration, per_part: Duration) -> usize {
        let (mut window, mut now) = (Window::default(), Instant::now());
        let mut in_flight = VecDeque::new();
        for _ in 0..500 {
            in_flight.resize(window.parts(now).max(in_flight.len()), now);
            let asked = in_flight.pop_front().unwrap();
            now = now.max(asked + round_trip) + per_part;
            window.arrived(asked, now);
        }
        window.parts(now)
    }

    #[test]
    fn the_window_grows_only_on_a_link_that_is_both_long_and_fast() {
        let ms = Duration::from_millis;
        assert_eq!(settled(ms(80), ms(4)), MAX_PARTS);
        assert!(settled(ms(0), ms(4)) <= 2 * MIN_PARTS);
        assert!(settled(ms(80), ms(250)) <= 2 * MIN_PARTS);
    }
}
