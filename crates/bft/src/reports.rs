//! [`Reports`]: facts from outside the group, on which f + 1 validators agree.

use {
    crate::roster::max_faulty,
    mosaik::{Digest, PeerId, groups::ApplyContext},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

/// How many unconfirmed facts of each validator are remembered, and how many confirmed ones.
const MAX_FACTS: usize = 4_096;

/// Confirms a fact from outside the group, such as a price or a balance on a chain, once f + 1
/// validators have reported it identically. One of them is then honest.
///
/// Keep this in the machine's state, and save it with the rest. Each validator sends its reports
/// through a [`Client`](crate::Client) on its own node. A fact must say what it is about, and when:
/// "the balance at block 7 is 5", not "5".
///
/// The latest 4,096 unconfirmed reports of each validator are kept, as hashes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reports {
    unconfirmed: BTreeMap<PeerId, VecDeque<Digest>>,
    confirmed: VecDeque<Digest>,
}

fn remember(facts: &mut VecDeque<Digest>, fact: Digest) {
    facts.truncate(MAX_FACTS - 1);
    facts.push_front(fact);
}

impl Reports {
    /// Counts the report of the command's sender, if that is a validator. Returns `true` for the
    /// one report that confirms the fact. Further reports have no effect, until 4,096 other facts
    /// have been confirmed. A fact that cannot be encoded is never confirmed.
    pub fn report(&mut self, fact: &impl Serialize, ctx: &dyn ApplyContext) -> bool {
        let validators = ctx.validators();
        let sender = ctx.sender().filter(|it| validators.contains(it));
        let (Some(sender), Ok(fact)) = (sender, postcard::to_stdvec(fact)) else {
            return false;
        };
        let fact = Digest::hash(&fact);
        self.unconfirmed.retain(|peer, _| validators.contains(peer));
        let own = self.unconfirmed.entry(sender).or_default();
        if own.contains(&fact) || self.confirmed.contains(&fact) {
            return false;
        }
        remember(own, fact);
        let reporters = self.unconfirmed.values().filter(|it| it.contains(&fact));
        let is_confirmed = reporters.count() > max_faulty(validators.len());
        if is_confirmed {
            for facts in self.unconfirmed.values_mut() {
                facts.retain(|other| *other != fact);
            }
            remember(&mut self.confirmed, fact);
        }
        is_confirmed
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::machine::Context, mosaik::SecretKey};

    #[test]
    fn a_fact_is_confirmed_once_and_only_by_f_plus_1_current_validators() {
        let ids: Vec<_> = (0..9)
            .map(|byte| SecretKey::from_bytes(&[byte; 32]).public())
            .collect();
        let mut reports = Reports::default();
        let mut report = |validators: &[PeerId], sender: usize, fact: usize| {
            let mut ctx = Context::new((Digest::zero(), Digest::zero()), validators, 0, 0);
            ctx.sender = Some(ids[sender]);
            reports.report(&fact, &ctx)
        };
        // Repeats, strangers and other facts add nothing, and a flood displaces only its sender's.
        for (sender, fact) in [(0, 1), (0, 1), (7, 1), (8, 1), (2, 2), (1, 1)] {
            assert!(!report(&ids[..7], sender, fact));
        }
        assert!((3..MAX_FACTS + 9).all(|fact| !report(&ids[..7], 6, fact)));
        assert!(report(&ids[..7], 3, 1));
        assert!((0..7).all(|sender| !report(&ids[..7], sender, 1)));
        // Validator 2 has left.
        assert!(!report(&ids[3..7], 3, 2));
        assert!(report(&ids[3..7], 4, 2));
        assert!(reports.unconfirmed.values().all(|it| it.len() <= MAX_FACTS));
    }
}
