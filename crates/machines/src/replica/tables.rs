//! A replica's tables: the program's, and those of the timers, the ids and the history.

use {
    super::{Ledger, Replica},
    crate::{
        Stopped, Store, planted,
        tables::{Rows, Shelf},
    },
    std::sync::Arc,
};

/// Lists the library's tables by reference or mutably. Snapshots have them in this order.
macro_rules! own_tables {
    ($ledger:ident, $($borrow:tt)*) => {[
        $($borrow)* $ledger.schedule.timers,
        $($borrow)* $ledger.schedule.names,
        $($borrow)* $ledger.repeats.timed.newer,
        $($borrow)* $ledger.repeats.timed.older,
        $($borrow)* $ledger.unsent.rows,
    ]};
}

impl Ledger {
    pub(super) fn tables(&self) -> impl Iterator<Item = &Rows> {
        let fixed = own_tables!(self, &).into_iter();
        fixed.chain(self.history.tables())
    }

    pub(super) fn tables_mut(&mut self) -> impl Iterator<Item = &mut Rows> {
        let fixed = own_tables!(self, &mut).into_iter();
        fixed.chain(self.history.tables_mut())
    }

    /// Gives a ledger without timers or timed ids a place for them.
    pub(super) fn use_shelf(&mut self, shelf: &Arc<Shelf>) {
        for rows in self.tables_mut() {
            *rows = Rows::new(Arc::clone(shelf));
        }
    }
}

impl Replica {
    /// Makes a new replica keep its tables in `store`. Call this after [`Self::of_shard`].
    #[must_use]
    pub fn with_store(mut self, store: Arc<dyn Store>) -> Self {
        self.own.shelf = Shelf::new(store, self.own.shard.count);
        self.ledger.use_shelf(&self.own.shelf);
        self.undo = super::Undo::of(&self.ledger);
        self
    }

    pub(super) fn each_table(&self, mut visit: impl FnMut(&Rows)) {
        self.ledger.tables().for_each(&mut visit);
        if let Some(program) = &self.program {
            program.tables().each(|_, rows| visit(rows));
        }
    }

    pub(super) fn each_table_mut(&mut self, mut visit: impl FnMut(&mut Rows)) {
        self.ledger.tables_mut().for_each(&mut visit);
        if let Some(program) = &self.program {
            program.tables().each(|_, rows| visit(rows));
        }
    }

    pub(super) fn any_table(&self, condition: impl Fn(&Rows) -> bool) -> bool {
        let mut holds = false;
        self.each_table(|rows| holds |= condition(rows));
        holds
    }

    /// Returns why a table cannot be read. The replica then does nothing until it has
    /// [restored](Self::restore) another member's snapshot.
    pub fn loss(&self) -> Option<&str> {
        self.own.shelf.loss()
    }

    /// Returns the ids of the files that a snapshot of the current state needs.
    pub fn files(&self) -> Vec<u128> {
        let mut files = Vec::new();
        self.each_table(|rows| files.extend(rows.files()));
        files.sort_unstable();
        files.dedup();
        files
    }

    /// Returns whether the member should apply no entries, because its files cannot be written.
    /// [`Self::stopped`] notices when they have been.
    pub fn is_backlogged(&self) -> bool {
        self.loss().is_none() && self.any_table(Rows::is_backlogged)
    }

    /// Notes that a damaged file cannot be repaired. Either the state is then lost, or the stored
    /// snapshot and the copy for undoing may need the file, and must be replaced.
    pub fn note_unreadable(&mut self, id: u128, why: String) {
        if self.files().contains(&id) {
            self.own.shelf.lose(why);
        } else {
            self.own.compactions += 1;
            self.own.has_damaged_checkpoint = !planted("keeps-damaged-checkpoint");
        }
    }

    pub(super) fn purge(&mut self) {
        self.own.is_purging = true;
        self.each_table_mut(Rows::purge);
    }

    /// Takes over the results of merges. After a purge or damage, lets go of the earlier files.
    pub(super) fn tend_tables(&mut self) -> Result<(), Stopped> {
        self.each_table_mut(Rows::tend);
        let has_purged = self.own.is_purging && !self.any_table(Rows::is_purging);
        if (has_purged || self.own.has_damaged_checkpoint) && self.is_current() {
            self.own.is_purging &= !has_purged;
            self.own.has_damaged_checkpoint = false;
            self.take_checkpoint()?;
        }
        Ok(())
    }
}
