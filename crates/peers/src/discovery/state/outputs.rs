//! Turns the state machine's outputs into a snapshot, events, and actions for the driver.

use {
    super::{Action, Core, State, clock::warn_of_clock, own_entry::schedule_publish, with_peer},
    crate::{discovery::event_queue::Change, util::PeerId},
    mosaik_protocol::catalog::{self, Departure, Output},
    parking_lot::MutexGuard,
    std::sync::Arc,
};

impl State {
    pub(super) fn apply(&self, core: &mut Core, output: Output) {
        match output {
            Output::Broadcast(bytes) => core.actions.push_back(Action::Broadcast(bytes)),
            Output::Send { peer, bytes } => {
                with_peer(&peer, |peer| {
                    core.actions.push_back(Action::Send { peer, bytes });
                });
            }
            Output::Probe { peer, nonce } => {
                with_peer(&peer, |peer| {
                    core.actions.push_back(Action::Probe { peer, nonce });
                });
            }
            Output::Event(event) => self.apply_event(core, event),
            Output::Synced(peer) => {
                self.metrics.syncs.increment(1);
                with_peer(&peer, |peer| end_sync(core, &peer, true));
            }
            Output::SyncFailed(peer) => with_peer(&peer, |peer| end_sync(core, &peer, false)),
            Output::Refused { from, reason } => {
                debug!(?from, %reason, "refused");
                self.metrics.refused(reason);
            }
            Output::Superseded(_)
                if core.left
                    || core.suspended
                    || core.incarnations.yields(tokio::time::Instant::now()) => {}
            Output::Superseded(version) => {
                core.local.supersede(version.into());
                schedule_publish(core);
            }
            Output::ClockDiffers { peer, theirs, ours } => {
                with_peer(&peer, |peer| {
                    self.attempts.clocks_differ(&peer, theirs, ours);
                    warn_of_clock(&peer, theirs, ours);
                });
            }
            // The output enum is `#[non_exhaustive]`. The remaining variants need no I/O.
            _ => {}
        }
    }

    fn apply_event(&self, core: &mut Core, event: catalog::Event) {
        core.view_changed = true;
        match event {
            catalog::Event::Discovered(record) => {
                let entry = core.verified.take(&record.digest, &record.bytes);
                self.metrics.discovered.increment(1);
                core.event_queue
                    .push(Change::Discovered(Arc::clone(&entry)));
                core.actions.push_back(Action::Discovered);
                core.view.put_signed(entry);
            }
            catalog::Event::Updated(record) => {
                let entry = core.verified.take(&record.digest, &record.bytes);
                self.metrics.updated.increment(1);
                core.event_queue.push(Change::Updated(Arc::clone(&entry)));
                core.view.put_signed(entry);
            }
            catalog::Event::Departed {
                peer,
                version,
                departure,
            } => {
                with_peer(&peer, |peer| {
                    debug!(peer = %peer.fmt_short(), ?departure, "departed");
                    core.view.remove_signed(&peer);
                    core.reported_rtts.remove(&peer);
                    self.metrics.departed.increment(1);
                    core.event_queue.push(Change::Departed(peer));
                    if departure == Departure::Farewell {
                        core.event_queue.push(Change::Left(peer, version.into()));
                    }
                });
            }
            _ => {}
        }
    }

    /// Publishes the snapshot, emits events, releases the lock and wakes the driver if needed.
    pub(super) fn finish(&self, mut core: MutexGuard<'_, Core>) {
        core.verified.clear();
        if std::mem::take(&mut core.view_changed) {
            // The reported size includes this node.
            self.metrics
                .catalog_size
                .set(core.view.iter().count() as f64);
            self.watch.send_replace(core.view.clone());
        }
        core.event_queue.emit();
        if std::mem::take(&mut core.rtts_changed) {
            self.rtts.send_replace(());
        }
        let wake = !core.actions.is_empty();
        drop(core);
        if wake {
            self.wake.notify_one();
        }
    }
}

fn end_sync(core: &mut Core, peer: &PeerId, worked: bool) {
    for waiter in core.syncs.remove(peer).into_iter().flatten() {
        // The caller may have stopped waiting.
        let _ = waiter.send(worked);
    }
}
