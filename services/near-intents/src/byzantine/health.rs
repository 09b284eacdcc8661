//! Shows a node's problems in its log and in `mosaik inspect`.

use {
    super::{Host, machine::Guarded},
    crate::{
        health::{TICKET_NOT_ACCEPTED, UNREADABLE_CHAIN},
        machine::{Question, Reply},
    },
    core::any::Any,
    mosaik::{Network, inspect, tickets::Jwt},
    mosaik_bft::{Group, Problem},
    mosaik_toolkit::problems,
    std::{
        mem::discriminant,
        sync::{Arc, Weak},
        time::{Duration, Instant},
    },
};

const LOG_INTERVAL: Duration = Duration::from_secs(2);
/// How long the auctioneers may take to see a ticket and to vouch for it.
const TICKET_DELAY: Duration = Duration::from_secs(15);

/// Includes its problems in the node's reports until it is dropped.
pub(crate) type Inspected = Arc<dyn Any + Send + Sync>;

/// Names the market in problems.
pub(crate) fn subject(group: &Group<Guarded>) -> inspect::Subject {
    let charter = group.charter();
    problems::subject(charter.id(), charter.name())
}

/// Watches a replica for as long as the returned value lives.
pub(super) fn watch(network: &Network, group: &Arc<Group<Guarded>>, host: Host) -> Inspected {
    let ticket = Ticket {
        discovery: network.discovery().clone(),
        since: Instant::now(),
    };
    if host != Host::Library {
        tokio::spawn(log(Arc::downgrade(group), ticket.clone()));
    }
    let group = Arc::clone(group);
    network.extend_reports(move |report| {
        if let Some(why) = chain_trouble(&group) {
            report
                .problems
                .push(UNREADABLE_CHAIN.problem(subject(&group), why));
        }
        if ticket.counts(&group) == Some(false) {
            let detail = NOT_ACCEPTED.to_owned();
            report
                .problems
                .push(TICKET_NOT_ACCEPTED.problem(subject(&group), detail));
        }
    })
}

const NOT_ACCEPTED: &str = "the auctioneers do not accept this node's ticket, so it shares the quotas of all nodes without one";

/// A replica that is not current has a problem of its own, and none of these.
fn chain_trouble(group: &Group<Guarded>) -> Option<String> {
    let Ok(Reply::Overview(overview)) = group.read(|it| it.answer(Question::Overview(0))) else {
        return None;
    };
    let chain = overview.chain?;
    let is_unread = chain.height == 0;
    (chain.trouble)
        .or_else(|| is_unread.then(|| "the market has not read the chain yet".to_owned()))
}

#[derive(Clone)]
struct Ticket {
    discovery: mosaik::discovery::Discovery,
    since: Instant,
}

impl Ticket {
    /// Returns `None` if this node has no ticket, or it is too early to tell.
    fn counts(&self, group: &Group<Guarded>) -> Option<bool> {
        let own = self.discovery.me();
        own.tickets_of(Jwt::CLASS).next()?;
        let counts = group.read(|it| it.vouched_until_ms(own.id()) > 0).ok()?;
        (counts || self.since.elapsed() >= TICKET_DELAY).then_some(counts)
    }
}

async fn log(group: Weak<Group<Guarded>>, ticket: Ticket) {
    let (mut logged, mut counted) = (Vec::new(), None);
    loop {
        tokio::time::sleep(LOG_INTERVAL).await;
        let Some(group) = group.upgrade() else {
            return;
        };
        match ticket.counts(&group) {
            Some(counts) if counted.replace(counts) == Some(counts) => {}
            Some(true) => eprintln!("this node's ticket counts, so it has quotas of its own"),
            Some(false) => eprintln!("warning: {NOT_ACCEPTED}"),
            None => {}
        }
        let status = group.status();
        // The text of a problem can change every second.
        let kinds: Vec<_> = status
            .problems
            .iter()
            .map(discriminant::<Problem>)
            .collect();
        if core::mem::replace(&mut logged, kinds) != logged {
            for problem in &status.problems {
                eprintln!("warning: {problem}");
            }
            if logged.is_empty() {
                eprintln!(
                    "the auctioneers' group is healthy, in epoch {}",
                    status.epoch
                );
            }
        }
    }
}
