//! Keeps a member from founding an empty group if the content that its program expects exists under
//! another id.
//!
//! There are two kinds of name conflict. A collection's *alternatives* are the ids that it would
//! have with compatible versions of its value type. The others are stored groups with the same
//! name, but other types or settings. A group that the program has opened is no conflict.

use {
    super::founding::Reason,
    crate::{
        Halted,
        driver::{io::Io, member::Member, setup::Join},
        founding::settings::Unopened,
        has_history,
        records::Records,
        stored,
    },
    mosaik_peers::util::{GroupId, inspection::problem_kind},
    mosaik_primitives::ShortFmtExt,
    mosaik_storage::{DiskStore, StoreError},
};

/// A group with the same name, and how it differs from this one.
pub(crate) type NameConflict = (GroupId, String);

impl Join {
    /// Returns the collection's alternatives. There are none under servers, which themselves
    /// compare all collections of a name.
    pub(in crate::driver) fn alternatives(&self) -> Vec<NameConflict> {
        match self.shared.kept {
            Some(_) => Vec::new(),
            None => self.config.alternatives(),
        }
    }

    /// Finds name conflicts in the store, and checks that a program's commands match the stored
    /// log. The `alternatives` must not be open. Blocks.
    pub(in crate::driver) fn check_store(
        &self,
        store: &mut DiskStore,
        (records, unopened): (&Records, Option<&Unopened>),
        alternatives: Vec<NameConflict>,
    ) -> Result<(), Halted> {
        let failed = |error: StoreError| Halted::Storage(error.to_string().into());
        let (own, naming, mut found) = (*self.config.group_id(), &self.config.naming, Vec::new());
        // Servers compare their collections themselves, and a migration says where the content is.
        let unopened = unopened
            .inspect(|unopened| unopened.open(&own))
            .filter(|_| {
                self.shared.kept.is_none() && !naming.is_internal && naming.predecessors.is_empty()
            });
        if let Some(unopened) = unopened
            && !has_history(store, own).map_err(failed)?
        {
            found.extend(unopened.namesakes(store, &self.config));
        }
        if self.config.is_programs() {
            let others = records.open(store, &self.config)?.into_iter().filter(|id| {
                self.shared.is_keeper() || unopened.is_some_and(|unopened| unopened.contains(id))
            });
            found.extend(
                others.map(|id| (id, "with another signature or other settings".to_owned())),
            );
        }
        for (id, difference) in alternatives {
            if has_history(store, id).map_err(failed)?
                && !has_history(store, own).map_err(failed)?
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
    pub(super) fn find_name_conflict(&self, io: &Io) -> Option<Reason> {
        let (stored, alternatives) = (
            self.shared.namesakes.lock().clone(),
            &self.membership.alternatives,
        );
        if stored.is_empty() && alternatives.is_empty() {
            return None;
        }
        let (own, peers) = (io.discovery.me(), io.discovery.infos());
        // A server opens all collections, so being open means nothing there. Its keeper says which
        // ones the program has left.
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
            .map(|conflict| (conflict, "the data directory".to_owned()));
        let ((id, difference), holder) = stored
            .chain(advertised)
            .find(|((id, _), _)| is_hosted || !own.groups().contains(id))?;
        let remedy = if self.config.is_programs() {
            "Go back to that group's signature and settings. If an empty group is meant, give it another name with `with_name`, \
             open the old group too, or stop each node and delete the file `machines` in its data directory."
        } else {
            "Go back to the earlier types and settings, or move the content with `migrating_from`. Even an alias, a flattened \
             field or a validated one can change a value type's id."
        };
        Some(Reason {
            kind: problem_kind::STRANDED_DATA,
            detail: format!(
                "{holder} holds this name {difference} (group {}), so no empty {} is created",
                id.short(),
                self.config.kind()
            ),
            remedy: remedy.to_owned(),
        })
    }
}
