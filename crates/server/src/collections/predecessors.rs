//! Erases what a migration to a secret or a ticket rule would leave readable.
//!
//! The migrator discards the content of the direct predecessor. Only the servers have the earlier
//! ones, and the files.

use {
    super::{CollectionServer, review::Open},
    mosaik_collections::state::succession::{Phase, Transition},
    mosaik_node::cluster::Refusal,
    mosaik_state::cluster::registry::Command,
};

fn is_replaced((_, _, replica): &Open) -> bool {
    let seal = replica.summary().succession.migration();
    seal.is_some_and(|seal| seal.phase == Phase::Complete)
}

impl CollectionServer {
    /// If a migration has discarded the content of `own`, discards that of its ancestors too, and
    /// purges the servers' files. Each step can be repeated.
    pub(super) async fn erase_predecessors(
        &self,
        own: &Open,
        same_name: &[Open],
    ) -> Result<(), Refusal> {
        let (_, description, replica) = own;
        if !is_replaced(own) || replica.len() > 0 {
            return Ok(());
        }
        let succession = replica.summary().succession;
        let successor = same_name.iter().find(|(id, successor, _)| {
            succession.seal.is_some_and(|seal| seal.successor == *id)
                && successor.readers().exclude_some_of(&description.readers())
        });
        let Some((successor, protected, _)) = successor else {
            return Ok(());
        };
        let mut has_discarded = false;
        for ancestor @ (id, description, replica) in same_name {
            if succession.ancestors().contains(id)
                && is_replaced(ancestor)
                && replica.len() > 0
                && protected.readers().exclude_some_of(&description.readers())
            {
                replica.transition(Transition::Discard).await?;
                has_discarded = true;
            }
        }
        let created = self.object(successor).map(|object| object.generation.index);
        let purged = self.keeper.state.borrow().directory.purge_upto;
        if has_discarded || created.is_some_and(|created| purged <= created) {
            self.keeper.execute(Command::Purge).await?;
        }
        Ok(())
    }
}
