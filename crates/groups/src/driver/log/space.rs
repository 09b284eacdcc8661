//! What durable members do while the node's disk is full.
//!
//! The consensus core's writes are essential batches, which may use the store's reserve and never
//! fail for lack of space. To make the reserve last, members refuse new commands, and leaders hand
//! over to other voters. Elections, joins and strong reads continue, and so do the commands by
//! which the registry lets other servers take over. If the reserve runs out too, the writes wait,
//! and a follower cuts itself off so that its group counts it as missing. So does a follower that
//! needs a snapshot, which would otherwise stay online with ever older data.

use {
    crate::{
        driver::{io::Io, member::Member, run::Driver, timers::Timer},
        store::Disk,
    },
    core::time::Duration,
    mosaik_protocol::consensus::{Body, Message, RoleName},
    mosaik_storage::Shortage,
};

/// How often the store is asked about its space, while it is writing or lacks space.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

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
            None => info!(%directory, "the disk has space again"),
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

    pub(crate) const fn on_space_timer(&mut self) {
        self.io.space_timer = None;
    }
}

impl Member {
    pub(crate) fn on_shortage(&mut self, io: &Io) {
        self.log.low_space = io.shortage.filter(|_| self.log.is_durable());
        self.log.lacks_snapshot &= self.log.low_space.is_some();
        self.review_fitness(&self.core.status(), io.now);
        self.publish_stall(io);
    }

    /// Returns whether this member must neither send nor receive consensus messages, because it
    /// cannot store anything. A leader stays connected to serve reads and to hand over, and so
    /// does a new member, which would otherwise bootstrap a second group.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.log
            .low_space
            .is_some_and(|shortage| shortage.is_blocked || self.log.lacks_snapshot)
            && !matches!(self.core.status().role, RoleName::Leader | RoleName::Fresh)
    }

    /// Returns whether this member refuses commands for lack of space.
    pub(crate) fn refuses_commands(&self) -> bool {
        let is_registry = self.config.is_registry();
        self.log
            .low_space
            .is_some_and(|shortage| shortage.is_blocked || !is_registry)
    }

    /// Notes a message that was dropped for lack of space.
    pub(crate) fn note_dropped(&mut self, message: &Message) {
        self.log.lacks_snapshot |= matches!(message.body, Body::Snapshot(_))
            && self.core.status().leader == Some(message.from);
    }

    /// Returns whether a message must be dropped for lack of space. Its sender will repeat it.
    pub(crate) fn lacks_space_for(&self, body: &Body) -> bool {
        let brings_data = match body {
            Body::Forward(_) => self.refuses_commands(),
            Body::Resubmit(_) | Body::Snapshot(_) | Body::CopySnapshot(_) => true,
            _ => false,
        };
        self.log.low_space.is_some() && (brings_data || self.is_cut_off())
    }
}
