//! Passes the requests of guarded groups to the node's warden, and its answers back.

use {
    super::{
        inbox::{Command, Slot},
        io::Io,
        run::Driver,
        warden::Permit,
    },
    mosaik_peers::util::GroupId,
    mosaik_protocol::consensus::Input,
    std::sync::Arc,
};

/// A member's request for a permit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(super) slot: Slot,
    pub(super) group: GroupId,
    pub(super) permit: Permit,
    pub(super) token: u64,
}

impl Io {
    /// Asks the warden, unless it has yet to answer for the same group. The core repeats requests.
    pub(super) fn ask_permit(&mut self, request: Request) {
        let Some(warden) = &self.warden else {
            return;
        };
        if self.pending_permits.insert(request.group) {
            let answer = warden.permit(request.group, request.permit, request.token);
            let inbox = Arc::clone(&self.inbox);
            self.links.tasks().spawn(async move {
                let granted = answer.await;
                inbox.notify(Command::Permit { request, granted });
            });
        }
    }

    pub(super) fn release(&self, group: GroupId) {
        if let Some(warden) = &self.warden {
            warden.release(group);
        }
    }
}

impl Driver {
    pub(super) fn on_permit(&mut self, request: Request, granted: bool) {
        self.io.pending_permits.remove(&request.group);
        if !granted {
            return;
        }
        if self.members.contains_key(&request.slot) {
            let input = Input::Permitted(request.token);
            self.with(request.slot, |member, io| member.handle(input, io));
        } else if request.permit == Permit::Bootstrap && !self.io.is_closing {
            // The member has gone, and no other could ever bootstrap the group.
            self.io.release(request.group);
        }
    }
}
