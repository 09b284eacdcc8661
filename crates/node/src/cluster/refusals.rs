//! The refusals that several protocols share, and how a group shows one as a problem.

use {
    core::time::Duration,
    mosaik_groups::Overview,
    mosaik_messaging::functions::CallError,
    mosaik_peers::{
        transport::close::functions::NotAllowed,
        util::{inspection::report::Problem, report},
    },
    mosaik_state::request::{self, NoObject},
    tokio::time::Instant,
};

/// A refusal that concerns the cluster or the registry.
pub type Refusal = request::Refusal<NoObject>;

/// Starting, bootstrapping and electing normally take less than this.
const PROBLEM_DELAY: Duration = Duration::from_secs(4);

pub fn no_slot(limit: u32) -> Refusal {
    Refusal::rejected(
        format!("the servers have reached their limit of {limit} collections"),
        "Remove unused ones with `mosaik drop`, or raise --max-collections. For many locks, use one `Locks` collection.",
    )
}

pub fn full_prefix((pattern, max): (String, u64)) -> Refusal {
    Refusal::rejected(
        format!("{pattern:?} has reached its limit of {max} objects"),
        "Remove unused ones with `mosaik drop`, or raise it with `mosaik limit`.",
    )
}

/// Refuses a protected collection, because `who` has no rule for keepers and so cannot handle its
/// key.
pub fn unguarded(who: &str) -> Refusal {
    Refusal::rejected(
        format!(
            "the collection has a secret or validators, but {who} would accept any node as a keeper"
        ),
        "Give clients and servers --require-keeper-ticket or --keeper-id (`require_keeper_ticket`, \
         `with_keeper_ids`).",
    )
}

pub(super) fn unopened_machine(name: &str) -> Refusal {
    Refusal::unavailable(
        format!("this server's program has not opened the machine {name:?}"),
        "Start the program that has the machine, or remove the machine with `mosaik drop`. \
         Replace no server meanwhile, because the new one would get no copy.",
    )
}

/// Explains a call from a node that the server does not admit to the network. A new ticket may be
/// on its way, so this is not final.
pub(super) fn not_admitted<F>(error: &CallError<F>) -> Option<Refusal> {
    matches!(error, CallError::Rejected(close) if NotAllowed == *close).then(|| {
        Refusal::unavailable(
            "the servers do not admit this node",
            "Give it a valid credentials file (--credentials, MOSAIK_CREDENTIALS_FILE), or the network's ticket.",
        )
    })
}

pub fn stopping() -> Refusal {
    Refusal::offline("the server is stopping")
}

pub(super) fn starting() -> Refusal {
    Refusal::temporary("the keepers' registry is starting")
}

/// Refuses a question that only the cluster's servers may ask.
pub(super) fn not_a_server() -> Refusal {
    Refusal::offline("the caller is not connected as a server of this cluster")
}

/// Raises or withdraws a problem. A final refusal is raised at once, and any other after
/// [`PROBLEM_DELAY`].
pub(super) fn show(group: &Overview, kind: &'static str, is_error: bool, refusal: Option<Refusal>) {
    let Some(mut troubled) = group.shared.kept.as_ref().map(|kept| kept.troubled.lock()) else {
        return;
    };
    let Some(refusal) = refusal else {
        if troubled.remove(kind).is_some() {
            group.shared.withdraw(kind);
        }
        return;
    };
    if troubled.entry(kind).or_insert_with(Instant::now).elapsed() >= PROBLEM_DELAY
        || refusal.is_final()
    {
        group.shared.raise(report!(Problem {
            is_error,
            kind: kind.to_owned(),
            subject: group.config.subject(),
            detail: refusal.detail,
            remedy: refusal.remedy,
        }));
    }
}
