//! Decides which process takes part when another one uses this node's key.

use {
    super::{Action, Core, State, Timer, own_entry::schedule_publish},
    crate::{
        discovery::duplicate::{
            check::{ProcessInfo, may_be_duplicate},
            incarnations::{DUPLICATE_LIFETIME, SharedKey, StartOrder, YIELD_PERIOD},
        },
        peer::{PeerEntry, SignedPeerEntry},
    },
    iroh::EndpointAddr,
    tokio::sync::watch,
};

impl State {
    /// Resumes publishing this node's catalog entry. Publishing was paused in favour of an older
    /// process with the same key, which may have exited since.
    pub(in crate::discovery) fn return_after_yielding(&self) {
        let mut core = self.core.lock();
        if !core.left {
            let latest = core.incarnations.latest();
            core.local.supersede(latest);
            schedule_publish(&mut core);
        }
        self.finish(core);
    }

    pub(in crate::discovery) fn key_is_shared(&self, shared: SharedKey) {
        self.shared_key.send_if_modified(|known| {
            if known.as_ref() == Some(&shared) {
                return false;
            }
            // If this node is suspended in favour of that process, the warning was already logged.
            if *self.start_order.borrow() != StartOrder::After(shared.clone()) {
                shared.warn();
            }
            *known = Some(shared);
            true
        });
    }

    pub(in crate::discovery) fn forget_duplicate(&self) {
        self.core.lock().incarnations.forget();
        if self
            .shared_key
            .send_if_modified(|known| known.take().is_some())
        {
            info!("the other process with this node's key seems to have ended");
        }
    }

    pub(in crate::discovery) fn shared_key(&self) -> watch::Receiver<Option<SharedKey>> {
        self.shared_key.subscribe()
    }

    pub(in crate::discovery) fn start_order(&self) -> watch::Receiver<StartOrder> {
        self.start_order.subscribe()
    }

    /// Returns whether this node is inactive because an older process may be using the same key.
    pub(in crate::discovery) fn is_suspended(&self) -> bool {
        self.core.lock().suspended
    }

    /// Waits until it is known whether another process with this node's key started earlier. If one
    /// did, returns its description as the error.
    pub(in crate::discovery) async fn await_start_order(&self) -> Result<(), SharedKey> {
        let mut start_order = self.start_order.subscribe();
        // The channel cannot close, because `self` owns the sender.
        let known = start_order
            .wait_for(|start_order| *start_order != StartOrder::Unknown)
            .await;
        match known.as_deref() {
            Ok(StartOrder::After(first)) => Err(first.clone()),
            _ => Ok(()),
        }
    }

    /// Handles a peer's reply with the catalog entry that it holds for this node's key. If the
    /// entry may belong to another running process, contacts that process. Otherwise, concludes
    /// that this node has no duplicate.
    pub(in crate::discovery) fn on_own_entry_reply(&self, entry: Option<&SignedPeerEntry>) {
        let mut core = self.core.lock();
        if *self.start_order.borrow() != StartOrder::Unknown {
            return;
        }
        let own = core.local.signed();
        let other = entry.filter(|entry| {
            entry.life() != own.life() && may_be_duplicate(entry.address(), own.address())
        });
        if let Some(other) = other {
            core.actions
                .push_back(Action::Call(other.address().clone()));
            return self.finish(core);
        }
        if let Some(before) = entry {
            core.local.supersede(before.update_version());
        }
        self.finish(core);
        self.mark_started_first();
    }

    /// Handles the timeout of the check for an older process with this node's key. If the check
    /// is still undecided, assumes that there is no such process.
    pub(in crate::discovery) fn duplicate_check_timed_out(&self) {
        if *self.start_order.borrow() == StartOrder::Unknown {
            self.mark_started_first();
        }
    }

    /// Records that no earlier process with this node's key is running.
    pub(in crate::discovery) fn mark_started_first(&self) {
        let mut core = self.core.lock();
        if std::mem::replace(&mut core.suspended, false) && !core.left {
            let latest = core.incarnations.latest();
            core.local.supersede(latest);
            schedule_publish(&mut core);
        }
        self.finish(core);
        self.start_order.send_if_modified(|start_order| {
            let changed = *start_order != StartOrder::First;
            if matches!(start_order, StartOrder::After(_)) {
                warn!("the other process with this node's key has ended; joining the network");
            }
            *start_order = StartOrder::First;
            changed
        });
    }

    /// Returns this process's uptime and address for the duplicate key check, or `None` if closing.
    pub(in crate::discovery) fn process_info(&self) -> Option<ProcessInfo> {
        let mut core = self.core.lock();
        let uptime = core.local.uptime();
        let entry = core.local.signed();
        let process_info = ProcessInfo::new(entry.life(), entry.address().clone(), uptime);
        (!core.left).then_some(process_info)
    }

    /// Asks the driver task to contact `address`, where a process may be using this node's key.
    pub(in crate::discovery) fn call(&self, address: EndpointAddr) {
        self.queue(Action::Call(address));
    }

    /// Handles contact with another process that has this node's key. Returns whether it is older.
    pub(in crate::discovery) fn met_duplicate(
        &self,
        mine: &ProcessInfo,
        theirs: &ProcessInfo,
    ) -> bool {
        let shared = SharedKey {
            address: theirs.address.clone(),
            was_first: theirs.was_before(mine),
        };
        let was_first = shared.was_first;
        let mut core = self.core.lock();
        core.incarnations.decide(theirs.life, was_first);
        core.actions
            .push_back(Action::Start(Timer::ForgetDuplicate, DUPLICATE_LIFETIME));
        if was_first && !core.left {
            core.suspended = true;
            let after = StartOrder::After(shared.clone());
            let changed = self.start_order.send_if_modified(|start_order| {
                let changed = !matches!(start_order, StartOrder::After(_));
                *start_order = after;
                changed
            });
            if changed {
                error!("this node is suspended until its duplicate exits: {shared}");
            }
        }
        self.finish(core);
        self.key_is_shared(shared);
        was_first
    }

    pub(super) fn read_other_incarnation(&self, core: &mut Core, entry: &PeerEntry) {
        let now = tokio::time::Instant::now();
        let before = core.incarnations.latest();
        let reaction = core.incarnations.read(entry, now);
        if reaction.shared.is_some() || core.incarnations.latest() > before {
            core.actions
                .push_back(Action::Start(Timer::ForgetDuplicate, DUPLICATE_LIFETIME));
        }
        if let Some(other) = reaction.name
            && !core.left
            && core.local.update(|entry| entry.naming_incarnation(other))
        {
            schedule_publish(core);
        }
        if reaction.name.is_some()
            && core.resumes
            && may_be_duplicate(entry.address(), core.local.signed().address())
        {
            core.actions
                .push_back(Action::Call(entry.address().clone()));
        }
        if reaction.yields {
            core.actions
                .push_back(Action::Start(Timer::Return, YIELD_PERIOD));
        }
        if let Some(shared) = reaction.shared {
            self.key_is_shared(shared);
        }
    }
}
