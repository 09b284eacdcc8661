//! Partitions a network: each member has a namespace, and a router between them drops packets.
//!
//! Senders see no error for dropped packets, and no traffic leaves the namespaces. Random loss,
//! delay and reordering are not offered, because many kernels lack the modules for them.

use {
    crate::namespace::Namespace,
    std::{
        collections::BTreeSet,
        fmt::Write as _,
        net::{Ipv4Addr, SocketAddr},
        process::Command,
    },
};

/// The port that every member binds. Members have distinct IP addresses, so they do not conflict.
const PORT: u16 = 4_000;

/// Returns the address that a member binds.
pub fn address(member: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(10, 77, member as u8, 2), PORT))
}

/// One direction between two members: `(from, to)`.
pub type Way = (usize, usize);

/// Two or more network namespaces, and one that routes between them.
#[derive(Debug)]
pub struct Router {
    /// The members' namespaces. Dropping one also removes its link to `hub`.
    hosts: Vec<Namespace>,
    hub: Namespace,
    cut: BTreeSet<Way>,
}

impl Router {
    /// Creates a router for `members` hosts. Fails if network namespaces are unavailable.
    pub fn new(members: usize) -> Result<Self, String> {
        let hub = Namespace::hub()?;
        let host = |member| hub.routed(&format!("n{member}"), &format!("10.77.{member}"));
        let hosts = (0..members).map(host).collect::<Result<_, _>>()?;
        let cut = BTreeSet::new();
        Ok(Self { hosts, hub, cut })
    }

    /// Returns a command prefix that runs the appended program in a member's namespace.
    pub fn enter(&self, member: usize) -> Command {
        self.hosts[member].enter()
    }

    /// Drops all packets in these directions, and restores the other directions.
    pub fn cut(&mut self, ways: &BTreeSet<Way>) {
        let mut commands = String::new();
        for way in self.cut.symmetric_difference(ways) {
            let (from, to) = way;
            let verb = if ways.contains(way) { "add" } else { "del" };
            writeln!(
                commands,
                "rule {verb} pref 1{from:02}{to:02} from {} to {} blackhole",
                address(*from).ip(),
                address(*to).ip()
            )
            .expect("writing to a String cannot fail");
        }
        let done = self.hub.ip(&commands);
        done.expect("the router can be reconfigured");
        self.cut.clone_from(ways);
    }

    /// Sets a member's link up or down. The member can detect this, but not a
    /// [`cut`](Self::cut).
    pub fn plug(&self, member: usize, plugged: bool) {
        let state = if plugged { "up" } else { "down" };
        let command = format!("link set n{member} {state}\n");
        let done = self.hub.ip(&command);
        done.expect("the router can be reconfigured");
    }
}
