//! What durable members do while the node's disk is full.
//!
//! The consensus core's writes are essential batches, which may use the store's reserve and never
//! fail for lack of space. To make the reserve last, members refuse new commands, and leaders hand
//! over to other voters. Elections, joins and strong reads continue. If the reserve runs out too,
//! the writes wait, and a follower cuts itself off so that its group counts it as missing.

use {
    crate::{
        groups::{
            driver::{io::Io, member::Member, run::Driver, timers::Timer},
            store::{Disk, Store},
        },
        util::Backoff,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Body, Input, RoleName},
    mosaik_storage::Shortage,
};

/// How often the store is asked about its space, while it is writing or lacks space.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The delays between a leader's attempts to hand over. They grow because the other voters' disks
/// may be full too, and each election uses space.
const HAND_OVER_DELAY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// A member's state while its node lacks disk space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LowSpace {
    pub(crate) shortage: Shortage,
    hand_overs: u32,
    hand_over_at: Instant,
}

impl Driver {
    /// Tells the members if the store's shortage has begun, changed or ended.
    pub(crate) fn review_space(&mut self) {
        let Some(disk) = &self.io.disk else {
            return;
        };
        let shortage = disk.shortage();
        let before = std::mem::replace(&mut self.io.shortage, shortage);
        if before == shortage {
            return;
        }
        let directory = disk.directory().display();
        let needed = |shortage: Option<Shortage>| shortage.map(|one| one.needed_bytes >> 20);
        match needed(shortage) {
            None => tracing::info!(%directory, "the disk has space again"),
            same if same == needed(before) => {}
            Some(mebibytes) => tracing::warn!(
                target: "mosaik::groups::stall", %directory,
                "the disk is full, so this node's groups refuse writes: free at least {mebibytes} MiB",
            ),
        }
        for (slot, member) in &mut self.members {
            member.on_shortage(&self.io);
            self.dirty.insert(*slot);
        }
    }

    /// Schedules the next review, because the store does not signal changes of its space.
    pub(crate) fn watch_space(&mut self) {
        let io = &mut self.io;
        let may_change = io.shortage.is_some() || io.disk.as_ref().is_some_and(Disk::is_writing);
        if may_change && io.space_timer.is_none() {
            let next = Some(io.now + POLL_INTERVAL);
            io.timers.set(Timer::Space, &mut io.space_timer, next);
        }
    }

    pub(crate) fn on_space_timer(&mut self) {
        self.io.space_timer = None;
        if self.io.shortage.is_none() {
            return;
        }
        for (slot, member) in &mut self.members {
            if let Some(transfer) = member.next_hand_over(self.io.now) {
                member.handle(transfer, &mut self.io);
                self.dirty.insert(*slot);
            }
        }
    }
}

impl Member {
    pub(crate) fn on_shortage(&mut self, io: &Io) {
        let before = self.log.low_space;
        let shortage = io
            .shortage
            .filter(|_| matches!(self.log.store, Store::Disk(_)));
        self.log.low_space = shortage.map(|shortage| LowSpace {
            shortage,
            hand_overs: before.map_or(0, |before| before.hand_overs),
            hand_over_at: before.map_or(io.now, |before| before.hand_over_at),
        });
        self.publish_stall(io);
    }

    /// Returns the input that transfers leadership, if that is due. The other voters are tried in
    /// turn, so that two with full disks cannot pass it back and forth for ever.
    fn next_hand_over(&mut self, now: Instant) -> Option<Input> {
        let low = self.log.low_space.as_mut()?;
        if !self.core.is_leader() || self.leaving.is_some() || now < low.hand_over_at {
            return None;
        }
        let status = self.core.status();
        let is_connected = |peer| self.membership.up(peer).is_some();
        let voters = status.membership.voters().iter();
        let others = voters.filter(|voter| is_connected(&voter.peer));
        let to = *others.cycle().nth(low.hand_overs as usize % 1_024)?;
        low.hand_over_at = now + HAND_OVER_DELAY.after(low.hand_overs);
        low.hand_overs = low.hand_overs.saturating_add(1);
        Some(Input::Transfer(Some(to)))
    }

    /// Returns whether this member must neither send nor receive consensus messages, because it
    /// cannot store anything. A leader stays connected to serve reads and to hand over, and so
    /// does a new member, which would otherwise bootstrap a second group.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.log
            .low_space
            .is_some_and(|low| low.shortage.is_blocked)
            && !matches!(self.core.status().role, RoleName::Leader | RoleName::Fresh)
    }

    /// Returns whether a message must be dropped for lack of space. Its sender will repeat it.
    pub(crate) fn lacks_space_for(&self, body: &Body) -> bool {
        let brings_data = matches!(
            body,
            Body::Forward(_) | Body::Resubmit(_) | Body::Snapshot(_) | Body::CopySnapshot(_)
        );
        self.log.low_space.is_some() && (brings_data || self.is_cut_off())
    }
}
