//! Decides whether and when the packets of one direction arrive. Performs no I/O.

use {
    super::LinkSettings,
    std::{
        collections::VecDeque,
        time::{Duration, Instant},
    },
};

/// The packets on their way from one end to the other.
pub(super) struct Direction {
    settings: LinkSettings,
    random: fastrand::Rng,
    /// When the last packet that was accepted has passed the bottleneck.
    busy_until: Instant,
    short_until: Instant,
    packets: VecDeque<(Instant, Vec<u8>)>,
}

impl Direction {
    /// Creates the direction that starts at `end`.
    pub(super) fn new(settings: LinkSettings, end: u64, now: Instant) -> Self {
        Self {
            settings,
            random: fastrand::Rng::with_seed(settings.seed.wrapping_mul(2) | end),
            busy_until: now,
            short_until: now + settings.short_for,
            packets: VecDeque::new(),
        }
    }

    /// Accepts or drops a packet.
    pub(super) fn send(&mut self, now: Instant, packet: &[u8]) {
        let mut leaves = now;
        if let Some(bandwidth) = self.settings.bandwidth {
            let time_for = |bytes: u64| {
                Duration::from_secs_f64(bytes as f64 / bandwidth.bytes_per_second as f64)
            };
            leaves = self.busy_until.max(now) + time_for(packet.len() as u64);
            if leaves - now > time_for(bandwidth.queue_bytes) {
                return;
            }
            self.busy_until = leaves;
        }
        if self.settings.is_policed {
            leaves = now;
        }
        if now < self.short_until {
            self.packets.push_back((leaves, packet.to_vec()));
        } else if self.random.f64() >= self.settings.loss {
            let (mut arrives, mut at) = (leaves + self.settings.round_trip / 2, self.packets.len());
            if !self.settings.jitter.is_zero() {
                arrives += self.settings.jitter.mul_f64(self.random.f64());
                at = self.packets.partition_point(|(other, _)| *other <= arrives);
            }
            self.packets.insert(at, (arrives, packet.to_vec()));
        }
    }

    /// Returns when the next packet arrives.
    pub(super) fn next_arrival(&self) -> Option<Instant> {
        self.packets.front().map(|(arrives, _)| *arrives)
    }

    /// Takes the next packet if it has arrived.
    pub(super) fn receive(&mut self, now: Instant) -> Option<Vec<u8>> {
        let arrived = self.packets.pop_front_if(|(arrives, _)| *arrives <= now);
        arrived.map(|(_, packet)| packet)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::Bandwidth, std::iter};

    #[test]
    fn the_seed_determines_which_packets_are_lost() {
        let arrived = |seed| {
            let now = Instant::now();
            let settings = LinkSettings {
                loss: 0.1,
                seed,
                ..LinkSettings::default()
            };
            let mut direction = Direction::new(settings, 0, now);
            for number in 0..10_000_u16 {
                direction.send(now, &number.to_be_bytes());
            }
            iter::from_fn(|| direction.receive(now)).collect::<Vec<_>>()
        };
        assert!((8_800..9_200).contains(&arrived(1).len()));
        assert!(arrived(1).is_sorted());
        assert_eq!(arrived(1), arrived(1));
        assert_ne!(arrived(1), arrived(2));
    }

    #[test]
    fn a_bottleneck_spaces_packets_and_drops_those_that_do_not_fit_its_queue() {
        let now = Instant::now();
        let settings = LinkSettings {
            round_trip: Duration::from_secs(20),
            bandwidth: Some(Bandwidth {
                bytes_per_second: 100,
                queue_bytes: 300,
            }),
            ..LinkSettings::default()
        };
        let mut direction = Direction::new(settings, 0, now);
        for number in 0..5 {
            direction.send(now, &[number; 100]);
        }
        direction.send(now + Duration::from_secs(1), &[5; 100]);
        for (second, number) in [(11, 0), (12, 1), (13, 2), (14, 5)] {
            let arrives = now + Duration::from_secs(second);
            let before = now + Duration::from_millis(second * 1_000 - 1);
            assert_eq!(direction.receive(before), None);
            assert_eq!(direction.receive(arrives), Some(vec![number; 100]));
        }
        assert_eq!(direction.next_arrival(), None);
    }
}
