//! Keeps the copies from before a group's recovery from serving.
//!
//! Lost keepers that return may follow the recovered registry, and still have a majority of another
//! group among themselves. In a spread cluster, a recovery also changes its objects' stamps
//! (ADR 72).

use {
    super::{Keeper, Refusal, kept_of, registry::Command},
    mosaik_groups::{Overview, sweep::Scope},
    mosaik_peers::util::GroupId,
    mosaik_protocol::consensus::Term,
    mosaik_state::cluster::{Fate, Generation},
};

/// Returns how often the group has been recovered. Each recovery begins a new range of terms.
fn count(group: &Overview) -> u64 {
    Term(group.shared.status.lock().term.as_u64()).epoch()
}

impl Keeper {
    pub(super) fn check_recovered(&self, group: &Overview) -> Result<(), Refusal> {
        let recorded = self.state.borrow().recoveries(group.id());
        if !group.shared.has_history() || count(group) >= recorded {
            return Ok(());
        }
        Err(Refusal::unavailable(
            "this server's copy is from before the group's recovery, and does not serve",
            "Start the server that was recovered. If this lasts, give each returned server an empty data directory, one at a time.",
        ))
    }

    /// Returns the generation for the stamps of a copy. Fails after a recovery of its group until
    /// the registry has recorded it, because clients could not tell that the data has been rolled
    /// back.
    pub(super) fn stamped_generation(
        &self,
        object: &GroupId,
        stored: Generation,
    ) -> Result<Generation, Refusal> {
        let group = Some(self.state.borrow()).filter(|state| state.is_spread());
        let group = group.map(|state| state.group_of(object));
        let recoveries = group.and_then(|id| {
            let member = self.kept_group(&id)?;
            Some((id, count(&member)))
        });
        let state = self.state.borrow();
        if recoveries.is_some_and(|(group, count)| state.misses_recovery(&group, count)) {
            return Err(Refusal::temporary(
                "the object's recovery is being recorded",
            ));
        }
        Ok(state.stamped_generation(object, stored))
    }

    pub(super) async fn record_recoveries(&self, scope: &Scope) -> Result<(), Refusal> {
        let changes = kept_of(&self.node.groups, scope)
            .into_iter()
            .filter(|member| member.shared.is_online())
            .filter_map(|member| {
                let (group, count, state) = (*member.id(), count(&member), self.state.borrow());
                // Lower the count again if the recovered side has since merged into the other.
                let has_merged = state
                    .directory
                    .recoveries
                    .get(&group)
                    .is_some_and(|(keeper, then)| *keeper == self.id && count < *then);
                let is_unrecorded = state.origins.contains_key(&group)
                    && state.holders(&group).contains(&self.id)
                    && (count > state.recoveries(&group) || has_merged)
                    // A restored server recovers groups of which it is no holder.
                    || state.misses_recovery(&group, count);
                (is_unrecorded && self.fate(&state, &group) != Fate::Dropped).then_some(
                    Command::Recovered {
                        group,
                        keeper: self.id,
                        count,
                    },
                )
            });
        self.execute_all(changes.collect()).await
    }
}
