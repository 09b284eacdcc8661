//! A link with delay, loss and limited bandwidth between two network namespaces.
//!
//! Many kernels lack netem, so each namespace has a tun device, and a thread of this process carries
//! the packets between them. The link never corrupts packets, and carries only IPv4.

mod direction;
mod forwarder;
mod tun;

use {
    crate::Namespace,
    forwarder::Forwarder,
    std::{net::Ipv4Addr, process::Command, time::Duration},
};

/// What a [`LongLink`] does to packets. The default is a link without delay, loss or limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinkSettings {
    /// The round-trip time of the idle link. Each direction takes half of it.
    pub round_trip: Duration,
    /// The probability, from 0 to 1, that a packet is lost. It applies to each direction.
    pub loss: f64,
    /// Determines which packets are lost.
    pub seed: u64,
    /// The limit on each direction's bandwidth.
    pub bandwidth: Option<Bandwidth>,
    /// Whether packets pass the bottleneck at once or not at all. Its queue is then a token bucket.
    pub is_policed: bool,
    /// Delays each packet by a random time of up to this, which reorders packets.
    pub jitter: Duration,
    /// For how long the link has neither delay nor loss at first.
    pub short_for: Duration,
}

/// A bottleneck with a drop-tail queue in front of it.
#[derive(Clone, Copy, Debug)]
pub struct Bandwidth {
    /// The rate at which the queue drains, including IP headers. Must not be zero.
    pub bytes_per_second: u64,
    /// The capacity of the queue. A packet that does not fit is dropped.
    pub queue_bytes: u64,
}

/// Two network namespaces, the ends 0 and 1, and a link with an MTU of 1,500 bytes between them.
///
/// Each end holds any number of processes, which reach each other without delay. The devices
/// disappear when the link is dropped or this process ends.
#[derive(Debug)]
pub struct LongLink {
    _forwarder: Forwarder,
    ends: [Namespace; 2],
}

impl LongLink {
    /// Creates the link. Fails if network namespaces or tun devices are unavailable.
    pub fn new(settings: LinkSettings) -> Result<Self, String> {
        let first = Namespace::hub()?;
        let second = first.inner()?;
        let devices = [
            tun::create(&first, Self::address(0))?,
            tun::create(&second, Self::address(1))?,
        ];
        let forwarder = Forwarder::start(devices, settings)
            .map_err(|error| format!("failed to start forwarding packets: {error}"))?;
        Ok(Self {
            _forwarder: forwarder,
            ends: [first, second],
        })
    }

    /// Returns the address of end 0 or 1, which is the same on every link.
    pub const fn address(end: usize) -> Ipv4Addr {
        [Ipv4Addr::new(10, 78, 0, 1), Ipv4Addr::new(10, 78, 0, 2)][end]
    }

    /// Returns how many packets end 0 or 1 has received and sent.
    pub fn packets(&self, end: usize) -> Result<(u64, u64), String> {
        self.ends[end].packets(|device| device != "lo")
    }

    /// Returns the namespace of end 0 or 1.
    pub fn namespace(&self, end: usize) -> &Namespace {
        &self.ends[end]
    }

    /// Returns a command prefix that runs the appended program at end 0 or 1.
    pub fn enter(&self, end: usize) -> Command {
        self.ends[end].enter()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{Process, or_skip, piped, seconds, test_command},
        std::{env, net::UdpSocket, time::Instant},
    };

    #[test]
    fn a_packet_and_its_echo_take_at_least_the_round_trip() {
        const END: &str = "MOSAIK_TEST_LINK_END";
        const ROUND_TRIP: Duration = Duration::from_millis(60);
        const PORT: u16 = 4_000;

        if let Ok(end) = env::var(END) {
            let end = end.parse().unwrap();
            let socket = UdpSocket::bind((LongLink::address(end), PORT)).unwrap();
            socket.connect((LongLink::address(1 - end), PORT)).unwrap();
            socket.set_read_timeout(Some(seconds(30))).unwrap();
            eprintln!("bound");
            let (largest, mut received) = ([7; 1_472], [0; 1_472]);
            let started = Instant::now();
            if end == 0 {
                socket.send(&largest).unwrap();
            }
            socket.recv(&mut received).unwrap();
            assert_eq!(received, largest);
            if end == 0 {
                assert!(started.elapsed() >= ROUND_TRIP);
            } else {
                socket.send(&received).unwrap();
            }
            return;
        }

        let link = LongLink::new(LinkSettings {
            round_trip: ROUND_TRIP,
            ..LinkSettings::default()
        });
        let Some(link) = or_skip("network namespaces and tun devices", link) else {
            return;
        };
        let start = |end: usize| {
            let test = "long_link::tests::a_packet_and_its_echo_take_at_least_the_round_trip";
            let mut command = test_command(Some(link.enter(end)), test);
            let process = Process::start(piped(&mut command).env(END, end.to_string()));
            process.wait_said("a socket", |line| (line == "bound").then_some(()));
            process
        };
        for mut process in [start(1), start(0)] {
            process.succeed(seconds(60));
        }
    }
}
