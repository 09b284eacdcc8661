//! Tells when a settlement must not overtake an older one.
//!
//! A settlement holds only its net debits. The contract, however, executes intents in turn, so an
//! account that pays a token and then receives it needs more than is held. Later settlements can
//! have been promised that surplus, which is correct only if they execute later.

use {
    super::cache::Holding,
    crate::{
        auction::{Auction, Settlement},
        ledger::Effects,
        types::{Hash, Intent},
        verified::Verified,
    },
};

impl Auction {
    /// Returns whether executing this settlement now could take funds that an older, open one
    /// needs while it executes. In all other cases, settlements can execute in any order.
    pub fn must_wait(&self, id: &Hash) -> bool {
        let (Some(chain), Some(later)) = (&self.state.chain, self.settlement(id)) else {
            return false;
        };
        let changes = later.held.iter().flat_map(Effects::changes);
        let mut debits = changes.filter(|(.., debit)| *debit > 0);
        debits.any(|(holding, ..)| {
            let available = self.state.ledger.balance(&holding.0, &holding.1);
            let mut older = chain.submissions.range(..later.index);
            older.any(|(index, _)| self.refund(&self.state.settlements[index], holding) > available)
        })
    }

    /// Returns how much of a balance the settlement both takes and gives back. It needs at most
    /// that much beyond its hold.
    fn refund(&self, settlement: &Settlement, holding: &Holding) -> u128 {
        let ((account, token), ledger) = (holding, &self.state.ledger);
        let mut received = 0_u128;
        for payload in settlement.members.iter().map(Verified::payload) {
            for intent in &payload.intents {
                received = received.saturating_add(match intent {
                    Intent::TokenDiff { diff } => match diff.get(token) {
                        delta @ 1.. if payload.signer_id == *account => delta.unsigned_abs(),
                        delta @ ..=-1 if ledger.collector() == account => {
                            ledger.fee().of(token, delta.unsigned_abs())
                        }
                        _ => 0,
                    },
                    Intent::Transfer {
                        receiver_id,
                        tokens,
                    } if receiver_id == account => tokens.get(token),
                    _ => 0,
                });
            }
        }
        let mut changes = settlement.held.iter().flat_map(Effects::changes);
        let change = changes.find(|(other, ..)| *other == holding);
        received.saturating_sub(change.map_or(0, |(_, credit, _)| credit))
    }
}
