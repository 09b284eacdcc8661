//! The rolling deploy of [`Behaviour::NewVariant`](super::behaviours::Behaviour::NewVariant).

use {
    super::{
        behaviours::body,
        judge::LaterKind,
        world::{Event, Node, World},
    },
    crate::{Halt, client::LIFETIME, envelope::Sealing, limits::Millis},
};

const FIRST_TAG: u64 = 1 << 32;
const INTERVAL: Millis = 250;

#[derive(Default)]
pub(super) struct Deploy {
    next_at: Millis,
    steps: u64,
    pub(super) is_complete: bool,
}

impl World {
    /// Restarts one node after another with the new program, the founders last. Meanwhile a client
    /// sends the new variant, which must work once all nodes have it.
    pub(super) fn drive_deploy(&mut self) {
        let is_due = |it: &&mut Deploy| self.now >= it.next_at && !it.is_complete;
        let Some(deploy) = self.deploy.as_mut().filter(is_due) else {
            return;
        };
        // Founders with different types would found nothing.
        let has_state = |it: &Node| it.is_retired || it.status().is_some_and(|it| it.height > 0);
        let is_ready = deploy.steps > 0 || self.nodes.iter().all(has_state);
        if !is_ready || self.clients[0].session.key().is_none() {
            return;
        }
        let next = self.nodes.iter().rposition(|it| !it.is_upgraded);
        (deploy.next_at, deploy.steps) = (self.now + INTERVAL, deploy.steps + 1);
        deploy.is_complete = next.is_none();
        let step = deploy.steps;
        if let Some(at) = next.filter(|_| step % 3 == 0) {
            self.nodes[at].is_upgraded = true;
            self.happen(Event::Crash(at));
            self.schedule(INTERVAL / 5, Event::Start(at));
        }
        let (tag, is_premature) = (FIRST_TAG + step, next.is_some());
        let sealing = if is_premature && step % 4 > 0 {
            Sealing::UntilOrdered
        } else {
            Sealing::Plain
        };
        let terms = (sealing, self.now + LIFETIME);
        self.issue(0, tag, &body(tag, LaterKind::Added, 0), terms, is_premature);
    }

    /// The group does not wait for an observer, nor for a validator that has been away.
    pub(super) fn may_halt_outdated(&self, node: &Node, halt: &Halt) -> bool {
        let outdated = self.nodes.iter().filter(|it| !it.is_upgraded).count();
        matches!(halt, Halt::Outdated(_))
            && !node.is_upgraded
            && (self.change.is_some() || outdated <= self.charter.max_faulty())
    }
}
