//! [`Reputation`]: what each solver has offered and delivered, and suspensions.

use {
    super::{Chain, Reading},
    crate::{
        auction::{Auction, Event},
        ledger::Effects,
        types::{AccountId, Deadline},
        verified::Verified,
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// The most solvers that are tracked. The one that has been inactive for longest makes room.
const MAX_SOLVERS: usize = 1000;

/// When solvers are suspended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Penalties {
    /// The number of faults within `period_ms` that suspends a solver.
    pub faults: u32,
    /// How long a fault counts towards a suspension.
    pub period_ms: u64,
    /// How long a suspension lasts.
    pub suspension_ms: u64,
}

impl Default for Penalties {
    fn default() -> Self {
        Self {
            faults: 3,
            period_ms: 600_000,
            suspension_ms: 600_000,
        }
    }
}

/// A solver's record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reputation {
    /// The quotes that the auction accepted.
    pub quotes: u64,
    /// The quotes that were matched.
    pub wins: u64,
    /// The settlements that failed because the solver no longer had the funds or the key, or
    /// because its account was locked.
    pub faults: u64,
    /// When the latest suspension ends, in milliseconds since the Unix epoch, or 0.
    pub suspended_until_ms: u64,
    /// The times of the faults that count towards the next suspension.
    recent_faults: Vec<u64>,
    active_ms: u64,
}

impl Chain {
    /// Returns a solver's record for updating it.
    pub(in crate::auction) fn solver(&mut self, who: &AccountId, now_ms: u64) -> &mut Reputation {
        if self.solvers.len() >= MAX_SOLVERS && !self.solvers.contains_key(who) {
            // Suspended solvers go last, so that a flood of new accounts lifts no suspension.
            let last_ms = |one: &Reputation| one.active_ms.max(one.suspended_until_ms);
            let oldest = self.solvers.iter().min_by_key(|(_, one)| last_ms(one));
            if let Some(oldest) = oldest.map(|(account, _)| account.clone()) {
                self.solvers.remove(&oldest);
            }
        }
        let reputation = self.solvers.entry(who.clone()).or_default();
        reputation.active_ms = now_ms;
        reputation
    }
}

impl Auction {
    /// Returns the record of each solver, ordered by account.
    pub fn solvers(&self) -> impl Iterator<Item = (&AccountId, &Reputation)> {
        self.state.chain.iter().flat_map(|chain| &chain.solvers)
    }

    /// Returns when the solver's suspension ends, if it is suspended.
    pub(in crate::auction) fn suspension(&self, solver: &AccountId) -> Option<Deadline> {
        let until_ms = (self.state.chain.as_ref()?.solvers.get(solver)?).suspended_until_ms;
        (until_ms > self.state.now_ms).then(|| Deadline::from_millis(until_ms))
    }

    /// Counts a fault for each solver whose account no longer backs its quote.
    pub(super) fn blame<'q>(
        &mut self,
        quotes: impl Iterator<Item = &'q Verified>,
        held: &Effects,
        reading: &Reading,
    ) {
        let now_ms = self.state.now_ms;
        // A solver owes nothing once its quote has expired.
        let quotes = quotes.filter(|quote| quote.payload().deadline.to_millis() > now_ms);
        let broken = quotes.filter(|quote| is_broken(quote, held, reading));
        let solvers: BTreeSet<_> = broken.map(|quote| &quote.payload().signer_id).collect();
        let penalties = &self.chain_config.penalties;
        let chain = self.state.chain.as_mut().expect("checked by the caller");
        for solver in solvers {
            let record = chain.solver(solver, now_ms);
            record.faults += 1;
            (record.recent_faults).retain(|then_ms| now_ms - then_ms < penalties.period_ms);
            record.recent_faults.push(now_ms);
            if record.recent_faults.len() >= penalties.faults as usize {
                record.recent_faults.clear();
                record.suspended_until_ms = now_ms.saturating_add(penalties.suspension_ms);
                self.events.push(Event::Suspended(solver.clone()));
            }
        }
    }
}

fn is_broken(quote: &Verified, held: &Effects, reading: &Reading) -> bool {
    let solver = &quote.payload().signer_id;
    let Some(facts) = reading.accounts.get(solver) else {
        return false;
    };
    let lacks_funds = held.changes().any(|((account, token), _, debit)| {
        account == solver && (facts.balances.get(token)).is_some_and(|balance| *balance < debit)
    });
    let lacks_key = facts.keys.get(&quote.key()) == Some(&false);
    // A used nonce can mean that the solver did deliver: the user may have executed the quote with
    // another intent. Counting that as a fault would let users have any solver suspended.
    !reading.has_used(quote.payload()) && (lacks_funds || lacks_key || facts.locked == Some(true))
}
