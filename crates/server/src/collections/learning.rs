//! Learns from a collection's later clients what its first one did not know: the name, and the
//! exact types.

use {
    super::CollectionServer,
    crate::registry::description_of,
    mosaik_collections::description::Description,
    mosaik_peers::{peer::PeerInfo, util::GroupId},
    mosaik_primitives::shape::Shape,
    mosaik_state::cluster::grants::{Need, Target},
};

/// Returns whether the key's shape tells all variants apart. Releases up to 0.7 describe similar
/// variants alike, so that one key can be taken for another.
fn has_exact_key([key, _]: &[String; 2]) -> bool {
    key.parse::<Shape>()
        .is_ok_and(|key| !key.has_hidden_variants())
}

fn corrects_key(new: &[String; 2], old: &[String; 2]) -> bool {
    new[0] != old[0] && has_exact_key(new) && !has_exact_key(old)
}

fn has_name(description: &Description) -> bool {
    !Target::collection(&description.store, &description.name).is_nameless()
}

impl CollectionServer {
    /// Returns the shapes of a collection's keys and values that lookups show.
    pub(super) fn types(&self, group: &GroupId) -> [String; 2] {
        let recorded = self
            .recorded(group)
            .map_or_default(|description| description.types);
        let latest = self.latest_types.lock().get(group).cloned();
        latest
            .filter(|latest| !corrects_key(&recorded, latest))
            .unwrap_or(recorded)
    }

    /// Updates a collection's name and types from a client's description. Corrections go to the
    /// registry, once each. Other changes of type stay in memory, because two versions of a program
    /// would overwrite each other's types for ever.
    pub(super) async fn learn(&self, group: &GroupId, asked: &Description, client: &PeerInfo) {
        let bytes = description_of(&self.keeper, group).unwrap_or_default();
        let Ok(mut recorded) = Description::decode(&bytes) else {
            return;
        };
        let (shown, is_tentative) = (self.types(group), self.keeper.is_tentative(group));
        let has_new_types = corrects_key(&asked.types, &shown)
            || !asked.types[1].is_empty()
                && asked.types != shown
                && !corrects_key(&shown, &asked.types);
        let is_correction = is_tentative || corrects_key(&asked.types, &recorded.types);
        let is_accepted = (has_new_types || is_correction)
            && self.keeper.allows(client, Need::Prepare, group)
            && self
                .check_rules(&asked.writer_rules(), client)
                .await
                .is_ok();
        if is_accepted && has_new_types && self.get(group).is_some() {
            self.latest_types.lock().insert(*group, asked.types.clone());
        }
        let (retypes, names) = (
            is_accepted && is_correction,
            !has_name(&recorded) && has_name(asked),
        );
        if !retypes && !names {
            return;
        }
        if retypes {
            recorded.types.clone_from(&asked.types);
        }
        if names {
            recorded.name.clone_from(&asked.name);
        }
        let corrected = recorded.with_own_timing();
        let done = async {
            // The parts of two descriptions may together be too large to open.
            Description::decode(&corrected)?;
            self.keeper
                .redescribe(*group, &bytes, corrected, retypes)
                .await
        };
        // Only log a failure, so that a server with a full disk still lets the client read.
        if let Err(refusal) = done.await {
            debug!(%refusal, "cannot correct a description; the next client tries again");
        }
    }
}
