//! [`Divergence`]: concludes from compared digests which members are wrong, and reports it.

use {
    super::{digests::Statement, parts::Outlet},
    crate::{driver::Action, index::Index},
    core::sync::atomic::Ordering,
    mosaik_peers::util::{
        PeerId,
        inspection::{
            node, problem_kind,
            report::{Problem, Subject},
        },
        report,
    },
    mosaik_primitives::ShortFmtExt,
    std::collections::BTreeMap,
};

fn set_outvoted(outlet: &Outlet, is_outvoted: bool) {
    if !outlet
        .shared
        .is_outvoted
        .swap(is_outvoted, Ordering::Relaxed)
        && is_outvoted
    {
        // This wakes an idle leader's driver, which repeats the transfer if necessary.
        outlet.inbox.act(outlet.slot, Action::Transfer(None));
    }
}

/// The latest comparison with a peer.
struct Compared {
    theirs: Statement,
    differs_since: Option<Index>,
}

pub(super) struct Divergence {
    subject: Subject,
    peers: BTreeMap<PeerId, Compared>,
}

impl Divergence {
    pub(super) const fn new(subject: Subject) -> Self {
        Self {
            subject,
            peers: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, peer: PeerId, theirs: Statement, differs: bool) {
        let since = self
            .peers
            .get(&peer)
            .and_then(|compared| compared.differs_since);
        let differs_since = differs.then(|| since.unwrap_or(theirs.at.index));
        self.peers.insert(
            peer,
            Compared {
                theirs,
                differs_since,
            },
        );
    }

    pub(super) fn any_differs(&self) -> bool {
        self.peers
            .values()
            .any(|compared| compared.differs_since.is_some())
    }

    /// Forgets the peers for which `keep` returns `false`.
    pub(super) fn retain(&mut self, keep: impl Fn(&PeerId) -> bool) {
        self.peers.retain(|peer, _| keep(peer));
    }

    /// Withdraws the report, because this member's state was discarded.
    pub(super) fn clear(&mut self, outlet: &Outlet) {
        self.peers.clear();
        set_outvoted(outlet, false);
        outlet.shared.withdraw(problem_kind::DIVERGED_REPLICA);
    }

    pub(super) fn report(&self, outlet: &Outlet) {
        let Some(since) = self
            .peers
            .values()
            .filter_map(|compared| compared.differs_since)
            .max()
        else {
            // A wrong state does not become right because the other members are away.
            if !self.peers.is_empty() || !outlet.shared.has_diverged() {
                set_outvoted(outlet, false);
                outlet.shared.withdraw(problem_kind::DIVERGED_REPLICA);
            }
            return;
        };
        let voters = outlet.shared.voters();
        let votes = || voters.iter().filter_map(|peer| self.peers.get(peer));
        let is_majority = |count| 2 * count > voters.len();
        // An agreement from before the difference says nothing about whose state went wrong.
        let agreeing = votes().filter(|compared| {
            compared.differs_since.is_none() && compared.theirs.at.index >= since
        });
        let is_confirmed =
            is_majority(agreeing.count() + usize::from(voters.contains(&outlet.local)));
        let is_outvoted = votes().any(|one| {
            one.differs_since.is_some()
                && is_majority(votes().filter(|other| other.theirs == one.theirs).count())
        });
        let is_outvoted = is_outvoted || outlet.shared.has_diverged() && !is_confirmed;
        set_outvoted(outlet, is_outvoted);

        let differing = self
            .peers
            .iter()
            .filter(|(_, compared)| compared.differs_since.is_some());
        let differing = differing.map(|(peer, _)| *peer);
        outlet.shared.raise(if is_outvoted {
            self.problem([outlet.local], true)
        } else if is_confirmed {
            self.problem(differing, true)
        } else {
            self.problem(differing.chain([outlet.local]), false)
        });
    }

    /// Builds the problem. Members with the same knowledge produce the same text, so that views
    /// show it once.
    fn problem(&self, peers: impl IntoIterator<Item = PeerId>, is_decided: bool) -> Problem {
        let mut peers: Vec<_> = peers.into_iter().map(|peer| node(&peer)).collect();
        peers.sort_unstable();
        let names = peers.iter().map(|peer| peer.short().to_string());
        let names = names.collect::<Vec<_>>().join(", ");
        let (detail, first) = if is_decided {
            (
                format!("the state of {names} differs from the majority's after the same commands"),
                format!("Do not trust reads on {names}. There"),
            )
        } else {
            (
                format!("the states of {names} differ after the same commands; no majority agrees"),
                "Compare their contents and choose one to keep. On the other nodes".to_owned(),
            )
        };
        report!(Problem {
            is_error: true,
            kind: problem_kind::DIVERGED_REPLICA.to_owned(),
            subject: self.subject.clone(),
            peers,
            detail,
            remedy: format!(
                "{first}, leave the group (`leave()`, or the tool's `leave`) and open it again, \
                 which fetches a fresh copy; restart a server with an empty data directory. \
                 If this recurs, check the hardware, and that all \
                 members' programs apply commands and order priorities alike."
            ),
        })
    }
}
