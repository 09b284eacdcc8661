//! What the auctioneers say of the chain: readings, transactions and outcomes.

use {
    super::{ACTIVE_MS, Guarded},
    crate::{byzantine::input::Fact, near::EXECUTE},
    mosaik::{PeerId, groups::ApplyContext},
    near_intents_core::{
        AccountId, Hash, SignedTransaction,
        auction::{ChainCommand, Command, Conclusion, Needs, Settlement, Submission},
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// How long each auctioneer has to record a transaction, before the next one's turn.
const TURN_MS: u64 = 6000;
/// A record may take this long to be ordered after its turn.
const TURN_GRACE_MS: u64 = 2000;
/// The time that a settlement needs once a working auctioneer has its turn.
const SETTLING_MS: u64 = 5000;
/// The longest reason that is kept, in bytes.
const MAX_TEXT: usize = 400;

/// A reading that the auctioneers have yet to agree on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Want {
    pub(crate) needs: Needs,
    /// The highest block at which each auctioneer has answered.
    pub(crate) heights: BTreeMap<PeerId, u64>,
    /// Whether the auction itself or a ticket's holder wants the reading.
    pub(crate) is_urgent: bool,
    pub(crate) since_ms: u64,
    /// The latest transaction and the reason, if the reading ends the settlement with this id.
    pub(super) failure: Option<(Option<Hash>, String)>,
}

impl Guarded {
    /// Returns whether `who` may record a transaction for the settlement at this time. No auctioneer
    /// can use up the settlement's room for transactions.
    pub(crate) fn has_turn(&self, who: &PeerId, settlement: &Settlement, at_ms: u64) -> bool {
        let (all, recorders) = (
            &self.books.validators,
            self.books.recorders.get(&settlement.id),
        );
        let turn = settlement.index + at_ms.saturating_sub(settlement.matched_ms) / TURN_MS;
        let recorded = recorders.into_iter().flatten().filter(|it| *it == who);
        turn.checked_rem(all.len() as u64)
            .is_some_and(|at| all[at as usize] == *who)
            && recorded.count() < Submission::MAX_SENT / all.len()
            && !self.books.wants.contains_key(&settlement.id)
    }

    /// Returns how far ahead a deadline must be. A settlement may first wait out the turns of all
    /// faulty auctioneers. The setting is part of the market's id, so it is only a minimum.
    pub(crate) fn margin_ms(&self) -> u64 {
        let faulty = self.books.validators.len().saturating_sub(1) as u64 / 3;
        let needed = u64::from(self.is_upgraded) * (faulty * TURN_MS + SETTLING_MS);
        needed.max(self.inner.market.rules.margin_ms)
    }

    pub(super) fn update_margin(&mut self) {
        let margin_ms = self.margin_ms();
        self.inner.auction.set_margin_ms(margin_ms);
    }

    fn apply_chain(&mut self, command: ChainCommand) {
        (self.inner).apply_at(self.now_ms(), Command::Chain(command), |_| {});
    }

    /// Fixes what the auctioneers read, so that their reports can be identical.
    pub(super) fn want(
        &mut self,
        id: Hash,
        mut needs: Needs,
        is_urgent: bool,
        failure: Option<(Option<Hash>, String)>,
    ) {
        let (auction, since_ms) = (&self.inner.auction, self.now_ms());
        if !needs.salts.is_empty() || since_ms >= self.books.parameters_ms + ACTIVE_MS {
            needs.salts.extend(auction.stale(0).salts);
            self.books.parameters_ms = since_ms;
        }
        auction.add_witnesses(&mut needs);
        let want = Want {
            needs,
            heights: BTreeMap::new(),
            is_urgent,
            since_ms,
            failure,
        };
        self.books.wants.entry(id).or_insert(want);
        // This wakes the auctioneer's relayer.
        let needs = Needs::default();
        self.apply_chain(ChainCommand::Want { id, needs });
    }

    /// Wants the contract's parameters, and the accounts of up to `stale` pending intents.
    pub(super) fn want_routine(&mut self, stale: usize) {
        let id = blake3::derive_key("near-intents routine", &self.now_ms().to_be_bytes());
        self.want(Hash(id), self.inner.auction.stale(stale), true, None);
    }

    pub(super) fn record(
        &mut self,
        who: PeerId,
        id: Hash,
        replaces: Option<Hash>,
        sender: AccountId,
        transaction: SignedTransaction,
    ) {
        let (auction, now_ms) = (&self.inner.auction, self.now_ms());
        let (Some(settlement), Some(known), Some((signed, _))) = (
            auction.settlement(&id),
            auction.submission(&id),
            transaction.verify(),
        ) else {
            return;
        };
        // The others conclude from a recorded transaction's success that it was this settlement.
        let is_this_settlement = signed.signer == sender
            && signed.receiver == self.inner.market.rules.contract
            && signed.call.method == EXECUTE
            && signed.call.arguments == settlement.to_arguments().as_bytes();
        let is_new = known.latest_hash() == replaces
            && known.sent.len() < Submission::MAX_SENT
            && known
                .sent
                .iter()
                .all(|sent| sent.hash != transaction.hash());
        let times = [now_ms, now_ms.saturating_sub(TURN_GRACE_MS)];
        if is_this_settlement
            && is_new
            && times.iter().any(|at| self.has_turn(&who, settlement, *at))
        {
            self.books.recorders.entry(id).or_default().push(who);
            self.apply_chain(ChainCommand::Record {
                settlement: id,
                replaces,
                sender,
                transaction,
            });
        }
    }

    /// Clients stop waiting for a reading when so many auctioneers have trouble that none can come.
    pub(super) fn note_trouble(&mut self, who: PeerId, mut why: String) {
        why.truncate(why.floor_char_boundary(MAX_TEXT));
        let (all, troubles) = (&self.books.validators, &mut self.books.troubles);
        troubles.insert(who, why.clone());
        troubles.retain(|peer, _| all.contains(peer));
        if all.len() - troubles.len() <= all.len().saturating_sub(1) / 3 {
            self.apply_chain(ChainCommand::Trouble(why));
        }
    }

    pub(super) fn report(&mut self, who: PeerId, fact: Fact, ctx: &dyn ApplyContext) {
        if let Fact::Reading(id, reading) = &fact {
            self.books.troubles.remove(&who);
            let Some(want) = self.books.wants.get_mut(id) else {
                return;
            };
            let height = want.heights.entry(who).or_default();
            *height = reading.height.max(*height);
        }
        if !self.books.reports.report(&fact, ctx) {
            return;
        }
        match fact {
            Fact::Reading(id, reading) => {
                match self.books.wants.remove(&id).and_then(|want| want.failure) {
                    Some((latest, why)) => self.conclude(
                        id,
                        Conclusion::Failed {
                            why,
                            latest,
                            reading,
                        },
                    ),
                    None => self.apply_chain(ChainCommand::Read {
                        answers: Some(id),
                        reading,
                    }),
                }
            }
            Fact::Executed {
                settlement,
                transaction,
                height,
            } => {
                self.conclude(
                    settlement,
                    Conclusion::Executed {
                        transaction,
                        height,
                    },
                );
            }
            Fact::Failed {
                settlement: id,
                latest,
                why,
            } => {
                let auction = &self.inner.auction;
                let known = auction
                    .submission(&id)
                    .filter(|it| it.latest_hash() == latest);
                if let Some(settlement) = known.and(auction.settlement(&id)) {
                    self.want(
                        id,
                        Needs::of(&settlement.members),
                        true,
                        Some((latest, why)),
                    );
                }
            }
            Fact::Holder(holder, period) => self.books.quotas.vouch(holder, period),
        }
    }

    fn conclude(&mut self, settlement: Hash, conclusion: Conclusion) {
        self.books.recorders.remove(&settlement);
        self.books.wants.remove(&settlement);
        // Nobody takes the lease, so the auction accepts any relayer's id.
        let relayer = Hash::default();
        self.apply_chain(ChainCommand::Conclude {
            settlement,
            relayer,
            conclusion,
        });
    }
}
