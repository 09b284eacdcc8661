//! An internet of the test's own: a router in the middle, and sites around it.

use testkit::Namespace;

/// What leads from a site into the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Site {
    /// The machine has a public address, and is open to all.
    Public,
    /// A router gives the machine the same public address and port for everybody it talks to, and lets in
    /// whoever the machine has written to.
    Nat,
    /// The router gives it another port for each peer, so no peer learns the one that is meant for it.
    SymmetricNat,
}

/// The router in the middle.
#[derive(Debug)]
pub(crate) struct World {
    hub: Namespace,
}

/// One machine, with what is before it.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) host: Namespace,
    /// Goes after the host: a cable goes with its first end.
    router: Option<Namespace>,
    /// Where its site is.
    pub(crate) number: u8,
}

impl World {
    /// Says why there can be none here.
    pub(crate) fn new() -> Result<Self, String> {
        let hub = Namespace::hub()?;
        hub.run(&["nft", "add", "table", "ip", "filter"], "")?;
        forward(&hub)?;
        let chain = "add chain ip filter forward { type filter hook forward priority 0 ; }\n";
        hub.run(&["nft", "-f", "-"], chain)
            .expect("what can be made can be filled");
        Ok(Self { hub })
    }

    /// A machine at 10.90.NUMBER.2, or behind a router that is there.
    pub(crate) fn machine(&self, number: u8, site: Site) -> Machine {
        self.try_machine(number, site)
            .expect("as the first namespace was")
    }

    fn try_machine(&self, number: u8, site: Site) -> Result<Machine, String> {
        let edge = self.hub.inner()?;
        cable(
            &self.hub,
            &edge,
            &format!("n{number}"),
            &format!("10.90.{number}"),
        )?;
        if site == Site::Public {
            return Ok(Machine {
                host: edge,
                router: None,
                number,
            });
        }
        let host = self.hub.inner()?;
        forward(&edge)?;
        cable(&edge, &host, "inside", &format!("192.168.{number}"))?;
        let how = match site {
            Site::SymmetricNat => "masquerade fully-random",
            _ => "masquerade",
        };
        // A packet that nobody has asked for leaves no trace, as with routers that people have at home.
        let rules = format!(
            "table ip router {{
\
             chain out {{
type nat hook postrouting priority 100
oifname eth0 {how}
}}
\
             chain forward {{
type filter hook forward priority 0
iifname eth0 ct state new drop
}}
\
             chain input {{
type filter hook input priority 0
iifname eth0 ct state new drop
}}
\
             }}
"
        );
        edge.run(&["nft", "-f", "-"], &rules)?;
        Ok(Machine {
            host,
            router: Some(edge),
            number,
        })
    }

    /// Drops packets on their way as a rule of `nft` says, besides those of earlier rules.
    pub(crate) fn drop(&self, which: &str) {
        let rule = format!("add rule ip filter forward {which} drop\n");
        let done = self.hub.run(&["nft", "-f", "-"], &rule);
        done.expect("rules can be added");
    }

    /// Drops nothing any more.
    pub(crate) fn allow_all(&self) {
        let flush = "flush chain ip filter forward\n";
        self.hub
            .run(&["nft", "-f", "-"], flush)
            .expect("rules can go");
    }

    /// Delays what goes to a site: by a fixed time where the kernel can, and otherwise by a line so slow
    /// that packets queue.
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

    /// Turns the machine's interface off, as a laptop does without a network.
    pub(crate) fn disconnect(&self) {
        let order = "addr flush dev eth0\nlink set eth0 down\n";
        self.host
            .run(&["ip", "-batch", "-"], order)
            .expect("an interface");
    }

    /// Turns it on again, with the address that it had.
    pub(crate) fn connect(&self) {
        let up = "link set eth0 up\n";
        self.host
            .run(&["ip", "-batch", "-"], up)
            .expect("an interface");
        self.move_to(2);
    }

    /// Gives the machine another address in the same network, in place of the one it has.
    pub(crate) fn move_to(&self, last: u8) {
        let network = self.network();
        let order = format!(
            "addr flush dev eth0\naddr add {network}.{last}/24 dev eth0\n\
             route add default via {network}.1\n"
        );
        self.host
            .run(&["ip", "-batch", "-"], &order)
            .expect("an address");
    }
}

fn forward(router: &Namespace) -> Result<(), String> {
    router.run(&["sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"], "")
}

/// Connects `to`, as `eth0`, to a router that is called `name` there.
fn cable(router: &Namespace, to: &Namespace, name: &str, network: &str) -> Result<(), String> {
    let pid = to.id();
    let outside = format!(
        "link add {name} type veth peer name eth0 netns {pid}\n\
         addr add {network}.1/24 dev {name}\nlink set {name} up\n"
    );
    router.run(&["ip", "-batch", "-"], &outside)?;
    let inside = format!(
        "link set lo up\naddr add {network}.2/24 dev eth0\nlink set eth0 up\n\
         route add default via {network}.1\n"
    );
    to.run(&["ip", "-batch", "-"], &inside)
}
