//! A simulated internet: sites connected by a central router.

use testkit::Namespace;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Site {
    /// A public address without a firewall.
    Public,
    /// NAT that uses one public port for all peers, and admits only replies.
    Nat,
    /// NAT that uses a random port for each peer, which defeats hole punching.
    SymmetricNat,
}

/// A simulated internet. `hub` is the network namespace of the router that connects all sites.
#[derive(Debug)]
pub(crate) struct World {
    hub: Namespace,
}

/// A host and its NAT router, if any.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) host: Namespace,
    /// The NAT router. It is dropped after the host, because dropping it removes the host's link.
    router: Option<Namespace>,
    /// The site number, which is the third byte of the address.
    pub(crate) number: u8,
}

impl World {
    /// Creates the simulated internet. Fails if network namespaces or `nft` are unavailable.
    pub(crate) fn new() -> Result<Self, String> {
        let hub = Namespace::hub()?;
        hub.nft("add table ip filter\n")?;
        let chain = "add chain ip filter forward { type filter hook forward priority 0 ; }\n";
        hub.nft(chain).expect("what can be made can be filled");
        Ok(Self { hub })
    }

    /// Adds a machine whose public address is 10.90.NUMBER.2.
    pub(crate) fn machine(&self, number: u8, site: Site) -> Machine {
        self.try_machine(number, site)
            .expect("as the first namespace was")
    }

    fn try_machine(&self, number: u8, site: Site) -> Result<Machine, String> {
        let edge = self
            .hub
            .routed(&format!("n{number}"), &format!("10.90.{number}"))?;
        if site == Site::Public {
            return Ok(Machine {
                host: edge,
                router: None,
                number,
            });
        }
        let host = edge.routed("inside", &format!("192.168.{number}"))?;
        let how = match site {
            Site::SymmetricNat => "masquerade fully-random",
            _ => "masquerade",
        };
        // Like a home router, drop unsolicited packets without tracking them.
        let rules = format!(
            "table ip router {{
               chain out {{ type nat hook postrouting priority 100; oifname eth0 {how}; }}
               chain forward {{ type filter hook forward priority 0; iifname eth0 ct state new drop; }}
               chain input {{ type filter hook input priority 0; iifname eth0 ct state new drop; }}
             }}\n"
        );
        edge.nft(&rules)?;
        Ok(Machine {
            host,
            router: Some(edge),
            number,
        })
    }

    /// Adds a rule that drops the packets matching an `nft` expression.
    pub(crate) fn drop(&self, which: &str) {
        let rule = format!("add rule ip filter forward {which} drop\n");
        let done = self.hub.nft(&rule);
        done.expect("rules can be added");
    }

    pub(crate) fn allow_all(&self) {
        let flush = "flush chain ip filter forward\n";
        self.hub.nft(flush).expect("rules can go");
    }

    /// Delays packets to a site with `netem`, or with a rate limit if the kernel lacks `netem`.
    pub(crate) fn delay(&self, machine: &Machine) {
        let line = format!("n{}", machine.number);
        let delay = [
            "tc", "qdisc", "add", "dev", &line, "root", "netem", "delay", "40ms", "5ms",
        ];
        if self.hub.run(&delay, "").is_err() {
            let slow = "rate 4mbit burst 4kb latency 100ms".split(' ');
            let mut order = vec!["tc", "qdisc", "add", "dev", &line, "root", "tbf"];
            order.extend(slow);
            self.hub.run(&order, "").expect("some kind of delay");
        }
    }
}

impl Machine {
    fn network(&self) -> String {
        match self.router {
            None => format!("10.90.{}", self.number),
            Some(_) => format!("192.168.{}", self.number),
        }
    }

    /// Takes the interface down and removes its address.
    pub(crate) fn disconnect(&self) {
        let order = "addr flush dev eth0\nlink set eth0 down\n";
        self.host.ip(order).expect("an interface");
    }

    /// Brings the interface up with its initial address.
    pub(crate) fn connect(&self) {
        let up = "link set eth0 up\n";
        self.host.ip(up).expect("an interface");
        self.move_to(2);
    }

    /// Changes the last byte of the machine's address.
    pub(crate) fn move_to(&self, last: u8) {
        let network = self.network();
        let order = format!(
            "addr flush dev eth0\naddr add {network}.{last}/24 dev eth0\n\
             route add default via {network}.1\n"
        );
        self.host.ip(&order).expect("an address");
    }
}
