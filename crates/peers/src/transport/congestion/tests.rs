//! Tests of [`Bbr`] on a simulated path with one bottleneck.

use {
    super::{ByDistance, bbr::Bbr},
    core::time::Duration,
    mosaik_primitives::prng::Prng,
    std::{collections::VecDeque, time::Instant},
};

const PACKET_BYTES: u64 = 1_400;
const TICK: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
struct Path {
    bytes_per_second: f64,
    rtt: Duration,
    loss: f64,
    /// The longest wait at the bottleneck. Packets that would wait longer are dropped.
    queue: Duration,
}

struct Packet {
    sent_at: Instant,
    /// When the sender learns of the packet's fate.
    known_at: Instant,
    is_lost: bool,
}

struct Sender {
    bbr: Bbr,
    in_flight: VecDeque<Packet>,
    tokens: f64,
    /// The packets that the application has left to send.
    waiting: u64,
    is_app_limited: bool,
}

/// What one sender achieved during a run.
#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    /// The delivered share of the path's bandwidth.
    share: f64,
    delivered: u64,
    lost: u64,
    queued: Duration,
}

struct World {
    now: Instant,
    /// When the bottleneck has sent all that is in its queue.
    free_at: Instant,
    random: Prng,
    /// Whether the bottleneck is a policer, which passes packets at once instead of queueing them.
    is_policed: bool,
    senders: Vec<Sender>,
}

impl World {
    fn new(seed: u64) -> Self {
        let now = Instant::now();
        Self {
            now,
            free_at: now,
            random: Prng::new(seed),
            is_policed: false,
            senders: Vec::new(),
        }
    }

    fn add(&mut self, waiting: u64) {
        self.senders.push(Sender {
            bbr: Bbr::new(self.now),
            in_flight: VecDeque::new(),
            tokens: 0.0,
            waiting,
            is_app_limited: false,
        });
    }

    fn run(&mut self, path: Path, time: Duration) -> Vec<Outcome> {
        let mut outcomes = vec![Outcome::default(); self.senders.len()];
        let end = self.now + time;
        while self.now < end {
            self.now += TICK;
            let first = self.random.below(outcomes.len());
            for at in (first..outcomes.len()).chain(0..first) {
                self.receive(at, path, &mut outcomes[at]);
                self.send(at, path);
            }
        }
        for outcome in &mut outcomes {
            let capacity = path.bytes_per_second * time.as_secs_f64();
            outcome.share = (outcome.delivered * PACKET_BYTES) as f64 / capacity;
            outcome.queued /= outcome.delivered.max(1) as u32;
        }
        outcomes
    }

    fn receive(&mut self, at: usize, path: Path, outcome: &mut Outcome) {
        let (sender, now) = (&mut self.senders[at], self.now);
        let mut has_acks = false;
        while let Some(packet) = sender
            .in_flight
            .pop_front_if(|packet| packet.known_at <= now)
        {
            if packet.is_lost {
                sender.bbr.on_lost(PACKET_BYTES);
                outcome.lost += 1;
            } else {
                sender.bbr.on_acked(packet.sent_at, PACKET_BYTES);
                outcome.delivered += 1;
                outcome.queued += (packet.known_at - packet.sent_at).saturating_sub(path.rtt);
                has_acks = true;
            }
        }
        if has_acks {
            let in_flight = sender.in_flight.len() as u64 * PACKET_BYTES;
            sender
                .bbr
                .on_end_acks(now, in_flight, sender.is_app_limited);
        }
    }

    fn send(&mut self, at: usize, path: Path) {
        let (sender, size) = (&mut self.senders[at], PACKET_BYTES as f64);
        let per_tick = sender.bbr.pacing_rate() as f64 * TICK.as_secs_f64();
        sender.tokens = (sender.tokens + per_tick).min(2.0 * per_tick + size);
        while sender.waiting > 0
            && sender.tokens >= size
            && (sender.in_flight.len() as u64 + 1) * PACKET_BYTES <= sender.bbr.window()
        {
            (sender.tokens, sender.waiting) = (sender.tokens - size, sender.waiting - 1);
            sender.bbr.on_sent(self.now, PACKET_BYTES);
            self.free_at = self.free_at.max(self.now);
            let is_lost = self.free_at > self.now + path.queue || self.random.unit() < path.loss;
            if !is_lost {
                self.free_at += Duration::from_secs_f64(size / path.bytes_per_second);
            }
            sender.in_flight.push_back(Packet {
                sent_at: self.now,
                known_at: if self.is_policed {
                    self.now
                } else {
                    self.free_at
                } + path.rtt,
                is_lost,
            });
        }
        sender.is_app_limited = sender.waiting == 0;
    }
}

/// Returns a path of 0.2 to 20 MB/s and 10 to 300 ms, with up to 2 % loss and a short or long queue.
fn any_path(random: &mut Prng) -> Path {
    let rtt = Duration::from_millis(10).mul_f64(30f64.powf(random.unit()));
    Path {
        bytes_per_second: 2e5 * 100f64.powf(random.unit()),
        rtt,
        loss: [0.0, 0.001, 0.01, 0.02][random.below(4)],
        queue: [rtt / 2 + 20 * TICK, Duration::from_secs(5)][random.below(2)],
    }
}

fn assert_fills(path: Path, outcome: Outcome) {
    let smallest_queue = Duration::from_secs_f64(24_000.0 / path.bytes_per_second);
    assert!(outcome.share > 0.75, "{path:?} {outcome:?}");
    assert!(
        outcome.queued < path.rtt * 3 / 2 + smallest_queue,
        "{path:?} {outcome:?}"
    );
}

#[test]
fn a_sender_fills_any_path_with_a_short_queue_and_follows_its_changes() {
    for seed in 0..if testkit::all_variations() { 40 } else { 10 } {
        let mut world = World::new(seed);
        let mut path = any_path(&mut world.random);
        world.add(u64::MAX);
        world.run(path, path.rtt * 20);
        for factor in [1.0, 0.25, 4.0] {
            path.bytes_per_second *= factor;
            // Round trips take longer while the queue is full.
            world.run(path, Duration::from_secs(10) + path.rtt * 100);
            assert_fills(path, world.run(path, Duration::from_secs(12))[0]);
        }
        path.rtt *= 3;
        world.run(path, Duration::from_secs(12) + path.rtt * 50);
        assert_fills(path, world.run(path, Duration::from_secs(12))[0]);
    }
}

#[test]
fn senders_share_a_path_without_losing_much() {
    for seed in 0..if testkit::all_variations() { 20 } else { 5 } {
        let mut world = World::new(seed);
        let path = Path {
            bytes_per_second: 5e6,
            ..any_path(&mut world.random)
        };
        for _ in 0..3 {
            world.add(u64::MAX);
            world.run(path, Duration::from_secs(3));
        }
        world.run(path, Duration::from_secs(20));
        for outcome in world.run(path, Duration::from_secs(30)) {
            assert!(outcome.share > 0.1, "{path:?} {outcome:?}");
            assert!(
                outcome.lost * 10 < outcome.delivered,
                "{path:?} {outcome:?}"
            );
        }
    }
}

#[test]
fn short_bursts_on_a_lossy_path_are_not_held_back() {
    let path = Path {
        bytes_per_second: 50e6,
        rtt: Duration::from_millis(250),
        loss: 0.01,
        queue: Duration::from_secs(1),
    };
    let mut world = World::new(1);
    world.add(0);
    for burst in 0..500 {
        world.senders[0].waiting = 30;
        world.run(path, 10 * TICK);
        assert!(burst < 5 || world.senders[0].waiting == 0, "burst {burst}");
        world.run(path, path.rtt);
    }
}

#[test]
fn a_sender_that_is_limited_by_its_own_window_sends_evenly() {
    let path = Path {
        bytes_per_second: 1e9,
        rtt: Duration::from_millis(80),
        loss: 0.0,
        queue: Duration::from_secs(1),
    };
    let (mut world, window) = (World::new(1), 4_000);
    world.add(0);
    for _ in 0..3_000 {
        let sender = &mut world.senders[0];
        sender.waiting = window - sender.in_flight.len() as u64;
        world.run(path, TICK);
    }
    let even = (window * PACKET_BYTES) as f64 / path.rtt.as_secs_f64();
    let ratio = world.senders[0].bbr.pacing_rate() as f64 / even;
    assert!((0.6..1.4).contains(&ratio), "{ratio}");
}

#[test]
fn a_sender_loses_little_at_a_policer() {
    for seed in 0..20 {
        let mut world = World::new(seed);
        let path = Path {
            bytes_per_second: 1e6 * 10f64.powf(world.random.unit()),
            rtt: 20 * TICK,
            loss: 0.0,
            queue: 30 * TICK,
        };
        world.is_policed = true;
        world.add(u64::MAX);
        world.run(path, Duration::from_secs(3));
        let outcome = world.run(path, Duration::from_secs(12))[0];
        assert!(
            outcome.share > 0.85 && outcome.lost * 100 < outcome.delivered * 6,
            "{path:?} {outcome:?}"
        );
    }
}

#[test]
fn a_sender_drains_the_queue_again_after_a_competitor_has_stopped() {
    for seed in 0..10 {
        let mut world = World::new(seed);
        let path = Path {
            bytes_per_second: 5e6,
            rtt: (20 + 10 * seed as u32) * TICK,
            loss: 0.0,
            queue: Duration::from_secs(1),
        };
        for _ in 0..2 {
            world.add(u64::MAX);
            world.run(path, Duration::from_secs(7));
        }
        world.senders[1].waiting = 0;
        world.run(path, Duration::from_secs(25));
        let outcome = world.run(path, Duration::from_secs(12))[0];
        assert!(outcome.queued < path.rtt / 3, "{path:?} {outcome:?}");
    }
}

#[test]
fn the_algorithm_follows_lasting_changes_of_the_round_trip() {
    let mut now = Instant::now();
    let mut path = ByDistance::Long {
        bbr: Box::new(Bbr::new(now)),
        mtu: 1_200,
        was_short: false,
    };
    let mut shortest = Duration::MAX;
    for (rtt, ticks, is_short) in [
        (80, 10, false),
        (1, 1, true),
        (80, 900, true),
        (1, 1, true),
        (80, 900, true),
        (80, 200, false),
        (3, 5_000, false),
        (1, 1, true),
        (3, 5_000, true),
    ] {
        shortest = shortest.min(rtt * TICK);
        for _ in 0..ticks {
            now += TICK;
            path.on_round_trip(now, rtt * TICK, shortest);
        }
        assert_eq!(
            matches!(path, ByDistance::Short { .. }),
            is_short,
            "{rtt} ms for {ticks} ms"
        );
    }
}

#[test]
fn late_packets_that_count_as_lost_do_not_slow_a_sender_down() {
    let (mut now, mut random) = (Instant::now(), Prng::new(1));
    let (mut bbr, mut in_flight) = (Bbr::new(now), Vec::<Packet>::new());
    let mut sent = 0;
    for _ in 0..10_000 {
        now += TICK;
        for packet in in_flight.extract_if(.., |packet| packet.known_at <= now) {
            if packet.is_lost {
                bbr.on_lost(PACKET_BYTES);
            } else {
                bbr.on_acked(packet.sent_at, PACKET_BYTES);
            }
        }
        let bytes = in_flight.len() as u64 * PACKET_BYTES;
        bbr.on_end_acks(now, bytes, false);
        // The path carries two packets in a tick.
        for _ in 0..(bbr.window().saturating_sub(bytes) / PACKET_BYTES).min(2) {
            let jitter = random.below(20) as u32;
            bbr.on_sent(now, PACKET_BYTES);
            in_flight.push(Packet {
                sent_at: now,
                known_at: now + (40 + jitter) * TICK,
                is_lost: jitter >= 16,
            });
            sent += 1;
        }
    }
    assert!(sent > 17_000, "{sent} of 20,000");
}
