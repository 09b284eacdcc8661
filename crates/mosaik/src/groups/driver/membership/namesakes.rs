//! Keeps a member from founding an empty group while the content that its program expects has another id.
//!
//! A collection's *alternatives* are the ids that compatible versions of its value type give it. On a server, a program's group
//! has as namesakes the stored groups with its name and key. A namesake that the program has opened does not count.

use {
    crate::{
        groups::{
            Halted,
            driver::{io::Io, member::Member, setup::Join},
            has_history,
            records::Records,
            stored,
        },
        util::{
            GroupId,
            inspection::{problem_kind, report::Problem},
        },
    },
    mosaik_primitives::{ShortFmtExt, time::Instant},
    mosaik_protocol::consensus::RoleName,
    mosaik_storage::{DiskStore, StoreError},
};

/// A group, and how it differs from this one.
pub(crate) type Namesake = (GroupId, String);

pub(super) struct Namesakes {
    alternatives: Vec<Namesake>,
    /// Since when a namesake has kept this member from founding its group.
    since: Option<Instant>,
}

impl Namesakes {
    pub(super) const fn new(alternatives: Vec<Namesake>) -> Self {
        Self {
            alternatives,
            since: None,
        }
    }

    pub(super) const fn exist(&self) -> bool {
        self.since.is_some()
    }
}

impl Join {
    /// Returns the collection's alternatives, unless it is under servers, which compare all collections of a name.
    pub(in crate::groups::driver) fn alternatives(&self) -> Vec<Namesake> {
        match self.shared.kept {
            Some(_) => Vec::new(),
            None => self.config.alternatives(),
        }
    }

    /// Finds the stored namesakes, and checks a program's commands. The `alternatives` must not be open. Blocks.
    pub(in crate::groups::driver) fn check_store(
        &self,
        store: &mut DiskStore,
        records: &Records,
        alternatives: Vec<Namesake>,
    ) -> Result<(), Halted> {
        let failed = |error: StoreError| Halted::Storage(error.to_string().into());
        let mut found = Vec::new();
        if self.config.is_programs() {
            let others = records
                .open(store, &self.config)?
                .into_iter()
                .filter(|_| self.shared.is_keeper());
            found.extend(
                others.map(|id| (id, "with another signature or other settings".to_owned())),
            );
        }
        for (id, difference) in alternatives {
            if has_history(store, id).map_err(failed)?
                && !has_history(store, *self.config.group_id()).map_err(failed)?
                && stored(store, id).map_err(failed)?.status.last.as_u64() > 0
            {
                found.push((id, difference));
            }
        }
        self.shared.namesakes.lock().extend(found);
        Ok(())
    }
}

impl Member {
    pub(in crate::groups::driver) fn review_namesakes(&mut self, io: &mut Io) {
        let problem = (self.core.role() == RoleName::Fresh)
            .then(|| self.find_namesake(io))
            .flatten();
        let before = self.membership.namesakes.since;
        let since = problem.as_ref().map(|_| before.unwrap_or(io.now));
        if since.or(before).is_none() {
            return;
        }
        self.membership.namesakes.since = since;
        if since != before {
            self.review_founding(io);
        }
        // The member may be about to join its own group, and the program about to open the other.
        let is_lasting = since
            .is_some_and(|since| io.now.since(since) >= self.config.consensus().bootstrap_delay);
        let why = problem
            .as_ref()
            .map(|problem| format!("{}: {}. {}", problem.kind, problem.detail, problem.remedy));
        self.shared.blocked.send_if_modified(|blocked| {
            let known = blocked.clone();
            (blocked.not_kept, blocked.namesake) = (why.clone().filter(|_| is_lasting), why);
            *blocked != known
        });
        match problem {
            Some(problem) if is_lasting => self.shared.raise(problem),
            Some(_) => {}
            None => self.shared.withdraw(problem_kind::STRANDED_DATA),
        }
    }

    fn find_namesake(&self, io: &Io) -> Option<Problem> {
        let (stored, alternatives) = (
            self.shared.namesakes.lock().clone(),
            &self.membership.namesakes.alternatives,
        );
        if stored.is_empty() && alternatives.is_empty() {
            return None;
        }
        let (own, peers) = (io.discovery.me(), io.discovery.infos());
        // A server opens all collections, so its keeper says which ones the program has left.
        let is_hosted = self.shared.kept.is_some() && !self.config.is_programs();
        let advertised = alternatives.iter().filter_map(|alternative| {
            let voter = peers.iter().find(|peer| {
                peer.groups().contains(&alternative.0)
                    && !peer.observes(&alternative.0)
                    && io.discovery.is_eligible(peer)
            })?;
            Some((alternative, format!("the node {}", voter.id().fmt_short())))
        });
        let stored = stored
            .iter()
            .map(|namesake| (namesake, "the data directory".to_owned()));
        let ((id, difference), holder) = stored
            .chain(advertised)
            .find(|((id, _), _)| is_hosted || !own.groups().contains(id))?;
        let remedy = if self.config.is_programs() {
            "Go back to that group's signature and settings. If an empty group is meant, give it another name with `with_name`, \
             open the old group too, or stop each server and delete the file `machines` in its data directory."
        } else {
            "An alias, a flattened field or a validated one can change a value type's id. Go back to the earlier type, or move \
             the content with `migrating_from`."
        };
        Some(Problem {
            is_error: true,
            kind: problem_kind::STRANDED_DATA.to_owned(),
            subject: self.config.subject(),
            peers: Vec::new(),
            detail: format!(
                "{holder} holds this name {difference} (group {}), so no empty {} is created",
                id.short(),
                self.config.kind()
            ),
            remedy: remedy.to_owned(),
        })
    }
}
