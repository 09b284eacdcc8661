//! [`Server`]: a member of the committee.
//!
//! The committee replicates its state in a group ([`machine`]) on a private network. Each server
//! answers the other roles on the public network ([`handlers`]), and executes the commands that the
//! state asks of it ([`duties`]).

mod duties;
mod handlers;
mod machine;
mod start;

pub use start::{Server, ServerSettings};

use {
    crate::{meter::Meter, problem::Board, service::ServiceServer},
    machine::{Machine, Replica},
    mosaik::{Group, discovery::Discovery},
    parking_lot::Mutex,
    std::{sync::Arc, time::Instant},
    zipnet_core::{Action, Command, Refusal, ServerId},
};

/// The state that a server's tasks share.
struct Shared {
    /// Lock this before the replica's state.
    secrets: Mutex<zipnet_core::Server>,
    /// A copy of the id in `secrets`, which can be read while a partial is being computed.
    id: Mutex<ServerId>,
    replica: Arc<Replica>,
    group: Group<Machine>,
    advert: ServiceServer,
    /// The public network's.
    discovery: Discovery,
    meter: Meter,
    board: Board,
    started: Instant,
}

impl Shared {
    /// Returns whether this server has caught up with a working committee.
    fn is_ready(&self) -> bool {
        let id = *self.id.lock();
        self.group.leader().is_some() && self.replica.state.read().roster().contains(&id)
    }

    async fn propose(&self, action: Action) -> Result<(), Refusal> {
        if !self.is_ready() {
            return Err(Refusal::Unavailable);
        }
        let command = self.secrets.lock().command(action);
        self.execute(command).await
    }

    /// Executes a command. Commands are idempotent, so an unknown outcome counts as a failure.
    async fn execute(&self, command: Command) -> Result<(), Refusal> {
        match self.group.execute_with_result(command).await {
            Ok(Some(answer)) => answer.inspect_err(|refusal| self.meter.refused(refusal)),
            Ok(None) => Err(Refusal::Unavailable),
            Err(error) => {
                tracing::debug!(%error, "a command failed");
                Err(Refusal::Unavailable)
            }
        }
    }
}
