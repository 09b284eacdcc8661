//! Diagnoses problems, other than those of groups.
//!
//! A problem is an error only if this node cannot do its work. A peer's mistake, such as
//! asking with the wrong type, is a warning, so that a working node passes its health check.

use {
    super::{
        ConsumerReport, HandlerReport, Problem, ProducerReport, RefusalReport, Report, Subject,
        TicketReport,
    },
    crate::NetworkStatus,
    core::time::Duration,
    mosaik_peers::{
        discovery::{Discovery, PeerEntry},
        tickets::{Jwt, Ticket, Unproven},
        transport::IncompatiblePeer,
        util::{
            PeerId,
            inspection::{Cause, problem_kind},
            report,
        },
    },
    mosaik_primitives::{Digest, ShortFmtExt},
};

/// How long items may wait for a consumer.
const SLOW_CONSUMER_MS: u64 = 5_000;
/// How long a call may run before it is reported, or twice the function's longest call if that is
/// longer.
const LONG_CALL_MS: u64 = 5_000;
/// A long call is an error after this time, or a third of its timeout if that is longer.
const HUNG_CALL_MS: u64 = 10_000;
/// How long an abandoned call must have run to count as an error. A caller that gives up sooner may
/// just have a short timeout.
const ABANDONED_CALL_MS: u64 = 900;
/// How long a refusal counts as a problem. Peers retry at least once a minute.
const RECENT_REFUSAL_MS: u64 = 80_000;
/// The longest warning before a ticket expires. Shorter tickets are reported in the last tenth of
/// their lifetime.
const EXPIRY_WARNING_MAX_MS: u64 = 24 * 3_600_000;
/// The lifetime that is assumed for a ticket that does not state it.
const DEFAULT_LIFETIME_MS: u64 = 3_600_000;
/// How long a consumer or caller may wait for peers.
const PEER_WAIT_MS: u64 = 10_000;
const MAX_LISTED: usize = 4;
const MAX_INCOMPATIBLE_PEERS: usize = 16;

const READ_FASTER: &str =
    "Make the consumer's program take items faster, or have it select fewer items.";

pub(super) fn error(kind: &str, subject: &Subject, detail: String, remedy: &str) -> Problem {
    warning(kind, subject, detail, remedy).error_if(true)
}

pub(super) fn warning(kind: &str, subject: &Subject, detail: String, remedy: &str) -> Problem {
    report!(Problem {
        is_error: false,
        kind: kind.to_owned(),
        subject: subject.clone(),
        detail,
        remedy: remedy.to_owned(),
    })
}

pub(super) fn list(peers: &[Digest]) -> String {
    let shown = peers.iter().take(MAX_LISTED);
    let names: Vec<_> = shown.map(|peer| peer.short().to_string()).collect();
    let more = if peers.len() > MAX_LISTED {
        ", …"
    } else {
        ""
    };
    format!("{}{more}", names.join(", "))
}

fn time(millis: u64) -> String {
    match millis / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

pub(super) fn incompatible_peer(other: IncompatiblePeer, network: &Subject) -> Problem {
    let problem = error(other.kind(), network, other.detail(), other.remedy());
    problem.involving(vec![Digest::from_bytes(*other.peer.as_bytes())])
}

/// Adds the problems of the node as a whole.
pub(super) fn of_node(discovery: &Discovery, status: &NetworkStatus, report: &mut Report) {
    let tickets = report.tickets.iter();
    let tickets = tickets.filter_map(|one| ticket(one, &report.tickets));
    report.problems.extend(tickets);
    let has_expired = report
        .problems
        .iter()
        .any(|problem| problem.kind == problem_kind::EXPIRED_TICKET);
    if let (Some(Err(why)), false) = (discovery.own_admission(), has_expired) {
        let kind = match why.label() {
            "expired" => problem_kind::EXPIRED_TICKET,
            _ => problem_kind::NOT_ADMITTED,
        };
        let detail = format!("this node does not meet its own ticket requirement: {why}");
        let remedy = "Give this node a valid ticket, unless its peers require none.";
        let problem = warning(kind, &report.network, detail, remedy);
        report
            .problems
            .push(problem.error_if(why.label() != "missing"));
    }
    if let Some(other) = &*discovery.shared_key().borrow() {
        let addresses = other.address.ip_addrs().map(ToString::to_string);
        let addresses = addresses.collect::<Vec<_>>().join(", ");
        let detail = format!("another process runs with the same key, at {addresses}");
        let remedy = "Give each node its own identity and data directory.";
        let problem = error(
            problem_kind::DUPLICATE_IDENTITY,
            &report.node,
            detail,
            remedy,
        );
        report.problems.push(problem);
    }
    let is_alone = discovery.catalog().signed_peers_count() == 0;
    let mut others = discovery.incompatible_peers(Duration::from_millis(RECENT_REFUSAL_MS));
    others.sort_by_key(|(other, is_vouched)| (!is_vouched, other.peer));
    for (other, _) in others.into_iter().take(MAX_INCOMPATIBLE_PEERS) {
        let mut problem = incompatible_peer(other, &report.network);
        if discovery
            .incompatible_among([other.peer].into_iter())
            .is_none()
        {
            problem.detail += ", but it has not been heard from lately";
            "Make sure that the node has stopped.".clone_into(&mut problem.remedy);
        }
        let is_cut_off = is_alone && discovery.incompatible_peer() == Some(other);
        report.problems.push(problem.error_if(is_cut_off));
    }
    for seed in discovery.seeds() {
        let Some(why) = seed.problem else { continue };
        let detail = format!("{}: {why}", seed.seed);
        let remedy = "Check the name, that its nodes run, and that their UDP port is open.";
        let problem = warning(
            problem_kind::UNREACHABLE_SEED,
            &report.network,
            detail,
            remedy,
        );
        // Report no error if the seed leads to a node, which may be the only one that runs.
        let is_cut_off = seed.peers.is_empty() && is_alone;
        report
            .problems
            .push(problem.error_if(is_cut_off && report.uptime_ms >= PEER_WAIT_MS));
    }
    if let Some(relay) = status.failed_relays.first() {
        let detail = format!("{}: {}", relay.url, relay.problem.as_deref().unwrap_or("?"));
        let remedy = "Peers behind NAT may not reach this node; run `mosaik doctor`.";
        let problem = warning(problem_kind::NO_RELAY, &report.network, detail, remedy);
        report.problems.push(problem);
    }
}

fn ticket(ticket: &TicketReport, all: &[TicketReport]) -> Option<Problem> {
    let left = ticket.expires_in_ms?;
    let outlasts = |other: &TicketReport| other.expires_in_ms.is_none_or(|other| other > left);
    if all
        .iter()
        .any(|other| other.name == ticket.name && outlasts(other))
    {
        return None;
    }
    let subject = report!(Subject {
        id: Digest::hash(ticket.name.as_bytes()),
        name: ticket.name.clone(),
    });
    let span = time(left.unsigned_abs());
    let remedy = "Issue a new ticket to this node, or replace its credentials file.";
    if left <= 0 {
        let detail = format!("it expired {span} ago");
        return Some(error(
            problem_kind::EXPIRED_TICKET,
            &subject,
            detail,
            remedy,
        ));
    }
    let lifetime = ticket.lifetime_ms.unwrap_or(DEFAULT_LIFETIME_MS);
    (left.unsigned_abs() < (lifetime / 10).min(EXPIRY_WARNING_MAX_MS)).then(|| {
        let detail = format!("it expires in {span}");
        warning(problem_kind::EXPIRING_TICKET, &subject, detail, remedy)
    })
}

/// Adds the recent refusals, and the problems that they point to.
pub(super) fn of_refusals(discovery: &Discovery, report: &mut Report) {
    for (cause, refusal) in discovery.links().probes().refusals() {
        // A peer that has left or restarted since may have been fixed.
        let peer = PeerId::from_bytes(refusal.peer.as_bytes()).ok();
        let entry = peer.and_then(|peer| discovery.entry(&peer));
        let is_renewed = entry
            .as_ref()
            .is_some_and(|entry| has_only_current_tokens(entry));
        let is_same =
            entry.is_some_and(|entry| entry.uptime().as_millis() >= refusal.ago_ms.into());
        let found = |kind, remedy| {
            let detail = format!("{}: {}", refusal.peer.short(), refusal.reason);
            warning(kind, &refusal.subject, detail, remedy).involving(vec![refusal.peer])
        };
        let problem = match cause {
            _ if refusal.ago_ms >= RECENT_REFUSAL_MS => None,
            Cause::TheirType | Cause::OurType if is_same => {
                let remedy =
                    "Run both sides with compatible types, or give each type its own name.";
                let stops_work = cause == Cause::OurType && lacks_service(&refusal, report);
                Some(found(problem_kind::TYPE_MISMATCH, remedy).error_if(stops_work))
            }
            Cause::Settings if is_same => {
                let remedy = "Open the group with the same settings and validators on every node.";
                Some(found(problem_kind::SETTINGS_MISMATCH, remedy))
            }
            Cause::TooSlow if is_same => Some(found(problem_kind::SLOW_CONSUMER, READ_FASTER)),
            Cause::Expired if !is_renewed => Some(found(
                problem_kind::EXPIRED_TICKET,
                "Issue a new ticket to the peer, or replace its credentials file.",
            )),
            _ => None,
        };
        report.problems.extend(problem);
        report.refusals.push(refusal);
    }
}

fn has_only_current_tokens(entry: &PeerEntry) -> bool {
    let expiry = |ticket: &Ticket| Unproven::read(ticket.data()).ok()?.claims.expires;
    let expiries = entry.tickets_of(Jwt::CLASS).filter_map(expiry);
    expiries
        .min()
        .is_some_and(|first| first > chrono::Utc::now())
}

/// Returns whether this node has no other peer for the stream or function that the refusal
/// concerns.
fn lacks_service(refusal: &RefusalReport, report: &Report) -> bool {
    let id = refusal.subject.id;
    match &*refusal.class {
        "stream" => report
            .consumers
            .iter()
            .any(|consumer| consumer.stream.id == id && consumer.producers.is_empty()),
        "function" => report
            .callers
            .iter()
            .any(|caller| caller.function.id == id && caller.unserved > 0),
        _ => true,
    }
}

/// Adds the problems of streams and functions.
pub(super) fn of_activity(report: &mut Report) {
    let producers = report.producers.iter().filter_map(producer);
    let consumers = report.consumers.iter().filter_map(consumer);
    let handlers = report.handlers.iter().filter_map(handler);
    let found = producers.chain(consumers).chain(handlers);
    report.problems.extend(found);
    for wait in &report.waits {
        // Producing without consumers is normal, and the library's own callers have no names.
        let kind = match wait.wanted.as_str() {
            "producers" => problem_kind::NO_PRODUCERS,
            "handlers" => problem_kind::NO_HANDLERS,
            _ => continue,
        };
        let is_unusual = !wait.subject.name.is_empty() && !wait.subject.name.starts_with("mosaik.");
        let is_explained = report
            .problems
            .iter()
            .any(|problem| problem.subject == wait.subject);
        if is_unusual && !is_explained && wait.for_ms >= PEER_WAIT_MS {
            let remedy = "Start one on another node, or check the name and the required tickets.";
            let problem = warning(kind, &wait.subject, wait.detail.clone(), remedy);
            report.problems.push(problem);
        }
    }
}

fn producer(producer: &ProducerReport) -> Option<Problem> {
    let slowest = producer.consumers.iter().max_by_key(|flow| flow.lag)?;
    (producer.blocked_ms >= SLOW_CONSUMER_MS).then(|| {
        let peer = slowest.peer.short();
        let lag = slowest.lag;
        let blocked = time(producer.blocked_ms);
        let detail = format!("{peer} is {lag} items behind, and has blocked sending for {blocked}");
        warning(
            problem_kind::SLOW_CONSUMER,
            &producer.stream,
            detail,
            READ_FASTER,
        )
        .involving(vec![slowest.peer])
    })
}

fn consumer(consumer: &ConsumerReport) -> Option<Problem> {
    let unread = consumer.unread;
    let is_late = consumer.delay_ms >= SLOW_CONSUMER_MS;
    let detail = if is_late {
        format!(
            "{unread} items unread for up to {}",
            time(consumer.delay_ms)
        )
    } else if consumer.is_full && consumer.behind_ms >= SLOW_CONSUMER_MS {
        format!("it has not caught up for {}", time(consumer.behind_ms))
    } else {
        return None;
    };
    let detail = match consumer.lost {
        0 => detail,
        lost => format!("{detail}; {lost} lost"),
    };
    Some(
        warning(
            problem_kind::SLOW_CONSUMER,
            &consumer.stream,
            detail,
            READ_FASTER,
        )
        .error_if(is_late),
    )
}

fn handler(handler: &HandlerReport) -> Option<Problem> {
    let oldest = handler.oldest_ms.unwrap_or_default();
    let is_long = oldest >= LONG_CALL_MS.max(handler.longest_ms.saturating_mul(2));
    let is_hung = is_long && oldest >= HUNG_CALL_MS.max(handler.oldest_timeout_ms.unwrap_or(0) / 3);
    let detail = match handler.abandoned {
        _ if is_long => format!(
            "a call has run for {}; {} running",
            time(oldest),
            handler.running
        ),
        0 => return None,
        1 => "the last call timed out".to_owned(),
        calls => format!("the last {calls} calls timed out"),
    };
    let remedy = "Look for a deadlock, a blocking call or a missing timeout in the function.";
    let problem = warning(
        problem_kind::HUNG_HANDLER,
        &handler.function,
        detail,
        remedy,
    );
    Some(
        problem.error_if(
            is_hung || handler.abandoned >= 2 && handler.abandoned_ms >= ABANDONED_CALL_MS,
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn severity(problem: Option<Problem>) -> &'static str {
        problem.map_or(
            "none",
            |problem| if problem.is_error { "error" } else { "warning" },
        )
    }

    #[test]
    fn long_calls_are_judged_by_their_timeout_and_by_earlier_calls() {
        for (oldest_s, timeout_s, longest_s, abandoned, expected) in [
            (4, 30, 0, 0, "none"),
            (6, 30, 0, 0, "warning"),
            (11, 30, 0, 0, "error"),
            (60, 3_600, 0, 0, "warning"),
            (60, 90, 50, 0, "none"),
            (0, 1, 0, 1, "warning"),
            (0, 1, 0, 2, "error"),
            (0, 0, 0, 9, "warning"),
        ] {
            let report = report!(HandlerReport {
                oldest_ms: Some(oldest_s * 1_000),
                oldest_timeout_ms: Some(timeout_s * 1_000),
                longest_ms: longest_s * 1_000,
                abandoned,
                abandoned_ms: timeout_s * 1_000,
                ..HandlerReport::default()
            });
            assert_eq!(severity(handler(&report)), expected, "{report:?}");
        }
    }

    #[test]
    fn a_ticket_is_a_problem_only_without_a_successor() {
        let of = |name: &str, left_s: i64| {
            report!(TicketReport {
                name: name.to_owned(),
                expires_in_ms: Some(left_s * 1_000),
                lifetime_ms: Some(3_600_000),
            })
        };
        for (all, expected) in [
            (vec![of("a", 1_000)], "none"),
            (vec![of("a", 300)], "warning"),
            (vec![of("a", -1)], "error"),
            (vec![of("a", -1), of("a", 3_000)], "none"),
            (vec![of("a", -1), of("b", 3_000)], "error"),
        ] {
            assert_eq!(severity(ticket(&all[0], &all)), expected, "{all:?}");
        }
    }
}
