//! Detects clock skew between this node and its peers.
//!
//! Entries and announcements are refused if their timestamp is too far off, so two nodes with very
//! different clocks never discover each other. To make the cause visible, a node that refuses a
//! timestamp received directly from its author exchanges wall-clock times with that peer. Both then
//! report the skew, although neither can tell which clock is wrong.

use {
    super::{
        io::{Output, Outputs, Refusal},
        machine::Catalog,
        message::Message,
        receive::Route,
        types::{Authority, NodeKey},
    },
    core::time::Duration,
    mosaik_primitives::time::{Instant, UnixMillis},
    std::collections::BTreeMap,
};

/// Maximum number of skewed peers tracked. If the local clock is wrong, every peer looks skewed,
/// and a few reports are enough to show that.
const MAX_PEERS: usize = 16;
/// A peer is forgotten after this long without a sign of skew, and can then be reported again.
const FORGET_AFTER: Duration = Duration::from_mins(10);
/// The smallest clock difference that is reported. Anything less may be just network delay.
const MIN_SKEW: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Differing {
    /// When the skew was last observed.
    last: Instant,
    reported: bool,
}

#[derive(Debug, Default)]
pub(super) struct Clocks(BTreeMap<NodeKey, Differing>);

impl Clocks {
    /// Records skew for `peer`. Returns its record and whether it is new, or `None` at capacity.
    fn note(&mut self, now: Instant, peer: NodeKey) -> Option<(&mut Differing, bool)> {
        self.0
            .retain(|_, differing| now.since(differing.last) < FORGET_AFTER);
        let is_new = !self.0.contains_key(&peer);
        if is_new && self.0.len() >= MAX_PEERS {
            return None;
        }
        let differing = self.0.entry(peer).or_insert(Differing {
            last: now,
            reported: false,
        });
        differing.last = now;
        Some((differing, is_new))
    }

    /// Forgets all recorded skew. Called after the local clock was set.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl<A: Authority> Catalog<A> {
    /// Starts a clock exchange with `peer` if its statement was refused because of the timestamp.
    pub(super) fn check_clock_skew(
        &mut self,
        now: Instant,
        route: Route,
        peer: NodeKey,
        reason: Refusal,
        out: &mut Outputs,
    ) {
        let for_its_date = matches!(reason, Refusal::FutureDated | Refusal::Stale);
        // Only a message straight from its author shows clock skew: a forwarded one may be old.
        if !for_its_date || route.from != Some(peer) || self.has_left() {
            return;
        }
        if let Some((_, true)) = self.clocks.note(now, peer) {
            let wall = self.wall(now);
            self.send(peer, &Message::Clock { wall, asks: true }, out);
        }
    }

    /// Handles a peer's wall-clock time: replies if asked, and reports significant skew once.
    pub(super) fn take_clock(
        &mut self,
        now: Instant,
        from: NodeKey,
        theirs: UnixMillis,
        asks: bool,
        out: &mut Outputs,
    ) {
        let wall = self.wall(now);
        if asks && !self.has_left() {
            self.send(from, &Message::Clock { wall, asks: false }, out);
        }
        let noise = MIN_SKEW.min(self.config.max_time_drift.max(Duration::from_secs(1)));
        if u128::from(theirs.0.abs_diff(wall.0)) < noise.as_millis() {
            return;
        }
        if let Some((differing, _)) = self.clocks.note(now, from)
            && !core::mem::replace(&mut differing.reported, true)
        {
            out.push_back(Output::ClockDiffers {
                peer: from,
                theirs,
                ours: wall,
            });
        }
    }
}
