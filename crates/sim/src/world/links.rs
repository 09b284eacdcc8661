//! Link state, message filters and message transmission.

use {
    super::{World, events::Event},
    crate::{
        failure::Failure,
        invariants::node_name,
        network,
        node::{Node, Process},
        queue::{MILLI, Nanos},
    },
    bytes::Bytes,
    mosaik_protocol::consensus::Input,
};

/// How often both ends learn that a large command is on its way.
const DELAY_INTERVAL: Nanos = 100 * MILLI;

/// A scenario's rule that drops or holds matching messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The filter applies to messages sent by these nodes.
    pub from: Vec<usize>,
    /// The filter applies to messages sent to these nodes.
    pub to: Vec<usize>,
    /// The message kind to match (see [`crate::story::kind`]), or `None` for all kinds.
    pub kind: Option<String>,
    /// Whether to hold the messages for later release instead of dropping them.
    pub hold: bool,
}

/// One node's end of a link.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    /// Whether the link is actually up.
    there: bool,
    /// Whether the link was last reported as up.
    reported: bool,
    /// The serial number of the link's latest change.
    latest: u64,
}

/// The actual state of each link, and the state last reported to each node.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    /// Indexed by node and peer.
    all: Vec<Vec<Link>>,
    serial: u64,
}

impl Links {
    pub(crate) fn new(len: usize) -> Self {
        Self {
            all: vec![vec![Link::default(); len]; len],
            serial: 0,
        }
    }

    /// Adds a process without links.
    pub(crate) fn grow(&mut self) {
        network::add_node(&mut self.all);
    }

    pub(crate) fn is_up(&self, node: usize, peer: usize) -> bool {
        self.all[node][peer].reported
    }

    /// Clears the link state of a terminated process.
    pub(crate) fn forget(&mut self, node: usize) {
        self.all[node].fill(Link::default());
    }
}

impl World {
    /// Recomputes all links and schedules delayed notifications for those that changed.
    pub fn refresh_links(&mut self) {
        for node in 0..self.nodes.len() {
            if !self.nodes[node].is_up() {
                continue;
            }
            for peer in 0..self.nodes.len() {
                if !self.is_peer(node, peer) {
                    continue;
                }
                let end = self.end_of(node, peer);
                let reaches = if self.habits.one_way_unseen {
                    self.network.passes(node, end) || self.network.passes(end, node)
                } else {
                    self.network.connected(node, end)
                };
                let observes = |node: usize| self.nodes[node].is_observer();
                let aloof = self.habits.aloof_observers && observes(node) && observes(end);
                let timed_out = self.habits.pauses_lose_links
                    && [node, end]
                        .iter()
                        .any(|one| self.nodes[*one].process == Process::Paused);
                let there = self.nodes[end].is_up() && reaches && !timed_out && !aloof;
                if self.links.all[node][peer].there != there {
                    self.links.all[node][peer].there = there;
                    let after = if there {
                        self.rng.between(MILLI, 40 * MILLI)
                    } else {
                        self.rng
                            .between(self.habits.link_loss / 10, self.habits.link_loss)
                    };
                    self.link_later(node, peer, there, after);
                }
            }
            let at = self.now() + self.rng.between(MILLI, 100 * MILLI);
            self.queue.schedule(at, Event::Discover { node });
        }
    }

    fn link_later(&mut self, node: usize, peer: usize, up: bool, after: Nanos) {
        self.links.serial += 1;
        let serial = self.links.serial;
        self.links.all[node][peer].latest = serial;
        let at = self.now() + after;
        self.queue.schedule(
            at,
            Event::Link {
                node,
                peer,
                up,
                serial,
            },
        );
    }

    pub(crate) fn report_link(
        &mut self,
        node: usize,
        peer: usize,
        up: bool,
        serial: u64,
    ) -> Result<(), Failure> {
        let link = &mut self.links.all[node][peer];
        if link.latest != serial || !self.nodes[node].is_up() || link.reported == up {
            return Ok(());
        }
        link.reported = up;
        let key = u64::from(up) << 8 | peer as u64;
        self.tell(key, || {
            let what = if up {
                "has a link to"
            } else {
                "lost its link to"
            };
            format!("{} {what} {}", node_name(node), node_name(peer))
        });
        let report = if up { Input::LinkUp } else { Input::LinkDown };
        self.input(node, report(Node::key(peer)))
    }

    /// Notifies the peers of a restarted node that their links to its old process are down.
    pub(crate) fn reconnect(&mut self, node: usize) -> Result<(), Failure> {
        let key = self.key_of(node);
        for peer in 0..self.nodes.len() {
            if self.end_of(peer, key) == node {
                self.cut_link(peer, key)?;
            }
        }
        self.refresh_links();
        Ok(())
    }

    /// Immediately notifies `node` that its link to `peer` is down.
    pub(crate) fn cut_link(&mut self, node: usize, peer: usize) -> Result<(), Failure> {
        let link = &mut self.links.all[node][peer];
        link.there = false;
        link.latest = 0;
        if peer != node && self.nodes[node].is_up() && link.reported {
            link.reported = false;
            self.input(node, Input::LinkDown(Node::key(peer)))?;
        }
        Ok(())
    }

    pub(crate) fn discover(&mut self, node: usize) -> Result<(), Failure> {
        let peers = (0..self.nodes.len()).filter(|peer| {
            let end = self.end_of(node, *peer);
            let there = !matches!(self.nodes[end].process, Process::Absent);
            self.is_peer(node, *peer) && there && self.network.connected(node, end)
        });
        let peers = peers.map(Node::key).collect();
        self.input(node, Input::Discovered(peers))?;
        // Only paused holders are listed, because simulated partitions also divide a single host.
        let holders = (0..self.nodes.len()).filter(|peer| {
            let other = &self.nodes[self.end_of(node, *peer)];
            self.is_peer(node, *peer)
                && other.host == self.nodes[node].host
                && other.process == Process::Paused
                && other
                    .core
                    .as_ref()
                    .is_some_and(|core| !core.status().commit.is_zero())
        });
        let holders: Vec<_> = holders.map(Node::key).collect();
        let had_any = core::mem::replace(&mut self.nodes[node].knows_holders, !holders.is_empty());
        if had_any || !holders.is_empty() {
            self.input(node, Input::LocalHolders(holders))?;
        }
        Ok(())
    }

    /// Sends an encoded message, unless a filter drops or holds it. It has this many `large` commands.
    pub(crate) fn transmit(
        &mut self,
        from: usize,
        to: usize,
        kind: &str,
        bytes: Bytes,
        large: u64,
    ) {
        let filter = self.filters.iter().find(|filter| {
            filter.from.contains(&from)
                && filter.to.contains(&to)
                && filter.kind.as_ref().is_none_or(|wanted| wanted == kind)
        });
        if let Some(filter) = filter {
            if filter.hold {
                self.held.push((from, to, bytes));
            }
            return;
        }
        let now = self.now();
        let transfer = self.network.enqueue(now, (from, to), large);
        self.large_transfers += large;
        for at in transfer.clone().step_by(DELAY_INTERVAL as usize) {
            for (node, peer) in [(from, to), (to, from)] {
                self.schedule_input(node, at - now, Input::Delayed(Node::key(peer)));
            }
        }
        for at in self
            .network
            .route(&mut self.net_rng, transfer.end, from, to)
            .into_iter()
            .flatten()
        {
            self.queue.schedule(
                at,
                Event::Deliver {
                    from,
                    to,
                    bytes: bytes.clone(),
                },
            );
        }
    }

    /// Schedules held messages for immediate delivery, in the given order.
    pub fn release(&mut self, messages: impl IntoIterator<Item = (usize, usize, Bytes)>) {
        let mut at = self.now();
        for (from, to, bytes) in messages {
            at += 1;
            self.queue.schedule(at, Event::Deliver { from, to, bytes });
        }
    }
}
