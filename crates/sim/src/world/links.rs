//! Link state, message filters and message transmission.

use {
    super::{World, events::Event},
    crate::{
        failure::Failure,
        invariants::node_name,
        node::{Node, Process},
        queue::{MILLI, Nanos},
    },
    bytes::Bytes,
    mosaik_protocol::consensus::{Input, Preference},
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

/// The actual state of each link, and the state last reported to each node.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    /// Whether the link is actually up, indexed by node and peer.
    there: Vec<Vec<bool>>,
    /// Whether the link was last reported as up, indexed by node and peer.
    reported: Vec<Vec<bool>>,
    serial: u64,
    latest: Vec<Vec<u64>>,
}

impl Links {
    pub(crate) fn new(len: usize) -> Self {
        Self {
            there: vec![vec![false; len]; len],
            reported: vec![vec![false; len]; len],
            serial: 0,
            latest: vec![vec![0; len]; len],
        }
    }

    /// Adds a process without links.
    pub(crate) fn grow(&mut self) {
        let len = self.there.len() + 1;
        for rows in [&mut self.there, &mut self.reported] {
            rows.resize(len, Vec::new());
            for row in rows {
                row.resize(len, false);
            }
        }
        self.latest.resize(len, Vec::new());
        for row in &mut self.latest {
            row.resize(len, 0);
        }
    }

    pub(crate) fn is_up(&self, node: usize, peer: usize) -> bool {
        self.reported[node][peer]
    }

    /// Clears the link state of a terminated process.
    pub(crate) fn forget(&mut self, node: usize) {
        self.reported[node].fill(false);
        for peer in 0..self.there.len() {
            self.there[node][peer] = false;
            self.latest[node][peer] = 0;
        }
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
                let observes =
                    |node: usize| self.nodes[node].config.preference == Preference::Observer;
                let aloof = self.habits.aloof_observers && observes(node) && observes(end);
                let timed_out = self.habits.pauses_lose_links
                    && [node, end]
                        .iter()
                        .any(|one| self.nodes[*one].process == Process::Paused);
                let there = self.nodes[end].is_up() && reaches && !timed_out && !aloof;
                if self.links.there[node][peer] != there {
                    self.links.there[node][peer] = there;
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
        self.links.latest[node][peer] = serial;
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
        if self.links.latest[node][peer] != serial || !self.nodes[node].is_up() {
            return Ok(());
        }
        if self.links.reported[node][peer] == up {
            return Ok(());
        }
        self.links.reported[node][peer] = up;
        let key = u64::from(up) << 8 | peer as u64;
        self.tell(key, || {
            let what = if up {
                "has a link to"
            } else {
                "lost its link to"
            };
            format!("{} {what} {}", node_name(node), node_name(peer))
        });
        let key = Node::key(peer);
        self.input(
            node,
            if up {
                Input::LinkUp(key)
            } else {
                Input::LinkDown(key)
            },
        )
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
        self.links.there[node][peer] = false;
        self.links.latest[node][peer] = 0;
        if peer != node && self.nodes[node].is_up() && self.links.reported[node][peer] {
            self.links.reported[node][peer] = false;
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
