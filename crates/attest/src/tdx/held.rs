//! [`Held`]: the collateral that a store holds for one family, and which of it is in force.

use {
    super::{Collateral, Quote, explain::is_up_to_date},
    chrono::{DateTime, Utc},
    std::sync::Arc,
};

/// How many superseded sets are kept to date grace periods. Intel issues about three a year.
const MAX_RETIRED: usize = 4;

#[derive(Clone, Debug, Default)]
pub(super) struct Held {
    /// The newest collateral that the program added.
    pub(super) own: Option<Arc<Collateral>>,
    /// The newest collateral that a peer offered.
    pub(super) offered: Option<Arc<Collateral>>,
    /// The program's earlier sets, oldest first, each with the time when it stopped being in force.
    pub(super) retired: Vec<(DateTime<Utc>, Arc<Collateral>)>,
}

impl Held {
    /// Returns the collateral to verify with. Intel serves several sets at once, and the program's
    /// choice among them takes precedence for as long as it is valid.
    pub(super) fn in_force(&self, now: DateTime<Utc>) -> Option<&Arc<Collateral>> {
        let valid = self.current().find(|one| now <= one.ends());
        valid.or_else(|| self.current().max_by_key(|one| one.ends()))
    }

    pub(super) fn current(&self) -> impl Iterator<Item = &Arc<Collateral>> {
        self.own.iter().chain(&self.offered)
    }

    /// Takes the program's collateral if it is newer than what is held, and returns whether it is.
    pub(super) fn add(&mut self, new: Arc<Collateral>, now: DateTime<Utc>) -> bool {
        if self
            .own
            .as_ref()
            .is_some_and(|own| own.rank() >= new.rank())
        {
            return false;
        }
        let numbers = new.numbers();
        if let Some(old) = self.own.replace(new) {
            self.retire(old, now);
        }
        // A set that had expired is back in force once it is renewed.
        self.retired.retain(|(_, old)| old.numbers() != numbers);
        self.offered
            .take_if(|offered| offered.numbers().is_below(numbers));
        true
    }

    /// Records that a set was in force until `at`, or until it expired. Restoring the same set again
    /// can only make that time earlier, and no saved time can exceed the signed expiry.
    pub(super) fn retire(&mut self, old: Arc<Collateral>, at: DateTime<Utc>) {
        let (at, numbers) = (at.min(old.ends()), old.numbers());
        let same = self
            .retired
            .iter_mut()
            .find(|(_, one)| one.numbers() == numbers);
        match same {
            Some(known) if at < known.0 => *known = (at, old),
            Some(_) => {}
            None => self.retired.push((at, old)),
        }
        self.retired.sort_by_key(|(_, one)| one.numbers());
        if self.retired.len() > MAX_RETIRED {
            self.retired.remove(0);
        }
    }

    /// Returns until when the program's collateral found the quote's machine up to date. Offers do
    /// not count, or a peer could start a grace period by offering an old set to a new store.
    pub(super) fn up_to_date_until(&self, quote: &Quote) -> Option<DateTime<Utc>> {
        let own = self.own.iter().map(|own| (own.ends(), own));
        let sets = self.retired.iter().map(|(at, old)| (*at, old)).chain(own);
        let sets = sets.filter(|(_, set)| is_up_to_date(quote, set));
        sets.map(|(at, _)| at).max()
    }
}
