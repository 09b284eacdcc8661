//! [`Refusals`]: shows refused requests in the metrics, in reports and in the log.
//!
//! Peers that are refused admission to the network are left to the ticket rules, which count them.

use {
    super::{Access, Holder, Refused},
    crate::{
        peer::PeerEntry,
        util::{
            NetworkId,
            inspection::{Cause, Probes, report::Subject},
            label, meter,
        },
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::collections::VecDeque,
    tokio::time::Instant,
};

const LOG_WINDOW: Duration = Duration::from_mins(1);
const MAX_LINES: usize = 100;
/// The log lines per holder and window, so that one service's refusals cannot hide another's. All
/// peers without valid credentials count as one holder.
const MAX_LINES_OF_HOLDER: usize = 10;
/// A refusal may quote a name that the peer has chosen, so it is truncated.
const MAX_DETAIL_BYTES: usize = 512;

meter! {
    struct Meter {
        refused: ByReason("mosaik.credentials.refused", "Requests refused for their credentials or grants, by reason"),
    }
}

pub(super) struct Refusals {
    meter: Meter,
    probes: Probes,
    network: Subject,
    log: Mutex<Log>,
}

struct Line {
    at: Instant,
    holder: Option<Holder>,
    detail: String,
}

#[derive(Default)]
struct Log {
    /// The lines of the last [`LOG_WINDOW`], the oldest first.
    lines: VecDeque<Line>,
    omitted: u64,
}

impl Log {
    /// Decides whether to log a refusal. If so, returns how many were omitted since the previous
    /// line.
    fn admit(&mut self, holder: Option<Holder>, detail: &str, now: Instant) -> Option<u64> {
        self.lines.retain(|line| now - line.at < LOG_WINDOW);
        let own = || self.lines.iter().filter(|line| line.holder == holder);
        if self.lines.len() >= MAX_LINES
            || own().count() >= MAX_LINES_OF_HOLDER
            || own().any(|line| line.detail == detail)
        {
            self.omitted += 1;
            return None;
        }
        self.lines.push_back(Line {
            at: now,
            holder,
            detail: detail.to_owned(),
        });
        Some(core::mem::take(&mut self.omitted))
    }
}

impl Access {
    pub(crate) fn record_refusals_in(&self, probes: &Probes, network: &NetworkId) {
        self.ledger.refusals.get_or_init(|| Refusals {
            meter: Meter::new(&[label("network", network)]),
            probes: probes.clone(),
            network: Subject::of(*network),
            log: Mutex::default(),
        });
    }

    /// Records that a request of `peer` has been denied. Unconfirmed grants are not recorded here,
    /// because they are reported as a problem of the server.
    pub fn record(&self, peer: &PeerEntry, why: &Refused) {
        let (Some(refusals), Refused::Denied { detail, .. }) = (self.ledger.refusals.get(), why)
        else {
            return;
        };
        let detail = &detail[..detail.floor_char_boundary(MAX_DETAIL_BYTES)];
        let (holder, id) = self
            .holder(peer)
            .filter(|_| !self.is_in_grace(peer))
            .unzip();
        refusals.meter.refused.count(if holder.is_some() {
            "not_allowed"
        } else {
            "unauthenticated"
        });
        refusals.probes.refused(
            peer.id(),
            ("network", &refusals.network),
            Cause::Other,
            detail,
        );
        let admitted = refusals.log.lock().admit(holder, detail, Instant::now());
        if let Some(omitted) = admitted {
            tracing::warn!(
                target: "mosaik::audit",
                peer = %peer.id().fmt_short(),
                credentials = id.map(tracing::field::display),
                omitted = (omitted > 0).then_some(omitted),
                "refused a request: {detail}"
            );
        }
    }
}

#[test]
fn the_log_is_bounded_for_all_holders_together_and_resumes_with_the_number_omitted() {
    let (mut log, start) = (Log::default(), Instant::now());
    let logged = (0..MAX_LINES + 7)
        .filter_map(|number| log.admit(Some(Holder::Service(number.to_string())), "why", start));
    assert_eq!(logged.count(), MAX_LINES);
    assert_eq!(log.admit(None, "why", start + LOG_WINDOW), Some(7));
    assert_eq!(log.admit(None, "why", start + LOG_WINDOW), None);
}
