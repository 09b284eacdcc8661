//! Reports and logs the problems of a handle without a replica.

use {
    super::connection::Connection,
    crate::{
        replicated::background::{self, Finding},
        wire::Fault,
    },
    core::time::Duration,
    mosaik_peers::util::inspection::{Probe, problem_kind, report::Report},
    tokio::time::sleep,
};

/// How often the keepers are asked about a collection that works.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

const fn not_kept(why: String) -> Finding {
    (
        problem_kind::NOT_KEPT,
        why,
        "Follow the message; the client keeps asking.",
    )
}

impl Connection {
    /// Asks the servers periodically whether they still accept the collection. They stop accepting
    /// it if another collection of its name gains content, as when an old program writes to an
    /// empty queue.
    pub(super) async fn follow_keepers(&self) {
        while self.site.keepers.is_some() {
            sleep(REFRESH_INTERVAL).await;
            *self.refusal_reason.lock() = match self.keepers().await {
                Err(refusal) if refusal.is_final() => Some(refusal.to_string()),
                Err(_) => continue,
                Ok(_) => None,
            };
            self.log_problem();
        }
    }

    /// Logs a new problem of the collection itself.
    pub(super) fn log_problem(&self) {
        let problem = self.problem_of_content();
        let kind = problem.as_ref().map(|(kind, ..)| *kind);
        if core::mem::replace(&mut *self.logged.lock(), kind) != kind
            && let Some((kind, detail, remedy)) = problem
        {
            error!(group = ?self.config.group_id(), "{kind}: {}. {remedy}", detail.trim_end_matches('.'));
        }
    }

    fn problem_of_content(&self) -> Option<Finding> {
        let sealed = self.successor.lock().as_ref().map(background::migrated);
        sealed
            .or_else(|| {
                self.access
                    .lasting_mismatch()
                    .as_ref()
                    .map(background::other_type)
            })
            .or_else(|| self.refusal_reason.lock().clone().map(not_kept))
    }
}

impl Probe for Connection {
    fn report(&self, report: &mut Report) {
        let absent = |why| {
            (
                problem_kind::NO_SERVER,
                why,
                "Remove any cause that a server reports. Start or reconnect the nodes that keep the collection, and check its name, types and settings.",
            )
        };
        let server = self.server.borrow().clone();
        let finding = match server.map_err(Fault::from) {
            Ok(_) => self
                .problem_of_content()
                .or_else(|| self.no_server_reason.lock().clone().map(absent)),
            Err(Fault::NotKept(why)) => Some(not_kept(why)),
            Err(Fault::NotAllowed) => Some((
                problem_kind::NOT_ADMITTED,
                "the servers accept none of this node's tickets".to_owned(),
                "Give this node a valid ticket.",
            )),
            Err(Fault::MigrationFailed(_)) => Some(background::failed_migration()),
            Err(_) => self.no_server_reason.lock().clone().map(absent),
        };
        report
            .problems
            .extend(finding.map(|finding| background::error(&self.config.subject(), finding)));
    }
}
