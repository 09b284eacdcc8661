//! [`Network`]: the links between members, and the delay and loss of messages.

use {
    super::{
        member::{Happening, Process, key, node_of},
        world::World,
    },
    core::time::Duration,
    mosaik_protocol::consensus::{Input, Message},
};

pub(super) struct Network {
    /// Members reach those on the same side. Clients reach all.
    pub(super) sides: Vec<bool>,
    /// While set, messages are lost, delayed and reordered.
    pub(super) is_lossy: bool,
    /// When the latest message arrives, by sender and recipient.
    arrivals: Vec<Vec<Duration>>,
}

impl Network {
    pub(super) fn new(members: usize) -> Self {
        Self {
            sides: vec![false; members],
            is_lossy: false,
            arrivals: vec![vec![Duration::ZERO; members]; members],
        }
    }
}

impl Process {
    pub(super) fn set_link(&mut self, peer: usize, is_up: bool) {
        if core::mem::replace(&mut self.links[peer], is_up) != is_up {
            let input = if is_up {
                Input::LinkUp
            } else {
                Input::LinkDown
            };
            self.inbox.push_back(input(key(peer)));
            self.duties.is_due = true;
        }
    }
}

impl World<'_> {
    pub(super) fn has_link(&self, node: usize, peer: usize) -> bool {
        let sides = &self.network.sides;
        node != peer && self.members[peer].life.is_some() && sides[node] == sides[peer]
    }

    /// Lets the members notice their links. A lost link takes them longer.
    pub(super) fn review_links(&mut self) {
        for node in 0..self.members.len() {
            self.upkeep.drives.of(node).link =
                (self.network.sides[node], self.members[node].life.is_some());
            for peer in (0..self.members.len()).filter(|peer| *peer != node) {
                let is_up = self.has_link(node, peer);
                let delay = self.random.millis(if is_up { 1..40 } else { 10..1_500 });
                self.tell(node, delay, Happening::Link(peer));
            }
        }
    }

    pub(super) fn reconnect(&mut self, node: usize) {
        for peer in 0..self.members.len() {
            self.tell(peer, Duration::ZERO, Happening::Unlink(node));
        }
        self.review_links();
    }

    pub(super) const fn latency(&mut self) -> Duration {
        self.random.micros(200..2_000)
    }

    /// Returns how long a message takes, or `None` if it is lost.
    pub(super) fn transit(&mut self) -> Option<Duration> {
        if !self.network.is_lossy {
            return Some(self.latency());
        }
        match self.random.below(20) {
            0..3 => None,
            3 => Some(self.random.millis(100..3_000)),
            _ => Some(self.random.millis(1..30)),
        }
    }

    pub(super) fn transmit(&mut self, process: &Process, message: Message) {
        let (from, to) = (process.node, node_of(message.to.peer));
        if !process.links[to] || !self.has_link(from, to) {
            return;
        }
        let Some(mut delay) = self.transit() else {
            return;
        };
        if !self.network.is_lossy {
            let (now, latest) = (self.queue.now(), &mut self.network.arrivals[from][to]);
            delay = delay.max(latest.saturating_sub(now));
            *latest = now + delay;
        }
        self.tell(to, delay, Happening::Input(Input::Receive(message)));
    }
}
