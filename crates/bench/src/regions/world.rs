//! [`World`]: a long link and the processes at its ends.

use {
    super::{Result, incidents::Incidents, orders::Order},
    crate::child::Child,
    serde::de::DeserializeOwned,
    std::{io::Write, net::SocketAddr, time::Duration},
    tempfile::TempDir,
    testkit::{LinkSettings, LongLink},
};

const FIRST_PORT: u16 = 7_000;
/// How long an order may take, beyond the length of its measurement.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Node 0 is alone at its end of the link, and all others are at the other end.
fn end(number: usize) -> usize {
    number.min(1)
}

pub(super) fn address(number: usize) -> SocketAddr {
    (LongLink::address(end(number)), FIRST_PORT + number as u16).into()
}

pub(super) struct World {
    nodes: Vec<Child>,
    _directory: TempDir,
    _link: LongLink,
}

impl World {
    /// Starts `count` nodes and waits until they know each other.
    pub(super) fn start(settings: LinkSettings, count: usize) -> Result<Self> {
        let (link, directory) = (LongLink::new(settings)?, tempfile::tempdir()?);
        let mut nodes = Vec::new();
        for number in 0..count {
            let mut command = link.enter(end(number));
            command
                .arg(std::env::current_exe()?)
                .args(["regions-node", &number.to_string()])
                .arg(directory.path().join(number.to_string()));
            nodes.push(Child::start(&mut command));
        }
        let world = Self {
            nodes,
            _directory: directory,
            _link: link,
        };
        for number in 0..count {
            world.tell(number, Order::Meet { peers: count - 1 })?;
        }
        Ok(world)
    }

    /// Makes all nodes voters of the map. Node 0 founds it and thus leads it, so that every commit
    /// needs an answer from across the link.
    pub(super) fn form_group(&self) -> Result<()> {
        let voters = self.nodes.len();
        for number in 0..voters {
            self.tell(number, Order::Join)?;
        }
        self.tell(0, Order::Lead { voters })?;
        // Forming the group takes an election.
        self.incidents().map(drop)
    }

    pub(super) fn tell(&self, number: usize, order: Order) -> Result<()> {
        self.ask(number, order)
    }

    pub(super) fn ask<T: DeserializeOwned>(&self, number: usize, order: Order) -> Result<T> {
        let node = &self.nodes[number];
        let mut orders = node.process.stdin.as_ref().expect("it is piped");
        writeln!(orders, "{}", serde_json::to_string(&order)?)?;
        let timeout = match order {
            Order::Load(load) => TIMEOUT + load.window,
            _ => TIMEOUT,
        };
        let answer = node.line(timeout);
        let answer = answer.map_err(|why| format!("node {number} failed at {order:?}: {why}"))?;
        Ok(serde_json::from_str(&answer)?)
    }

    /// Returns the sum of all nodes' incidents since the last call.
    pub(super) fn incidents(&self) -> Result<Incidents> {
        let mut sum = Incidents::<u64>::default();
        for number in 0..self.nodes.len() {
            let one: Incidents = self.ask(number, Order::Incidents)?;
            sum.elections += one.elections;
            sum.deaths += one.deaths;
            sum.failures += one.failures;
            sum.warnings += one.warnings;
        }
        Ok(sum)
    }
}
