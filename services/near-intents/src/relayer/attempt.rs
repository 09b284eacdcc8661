//! [`Attempt`]: one recorded transaction, and what is known about it.

use {
    super::{
        keys::{Key, Turn},
        link::Link,
    },
    crate::near::{Block, CallError, Rejection, RpcError, Sighting},
    near_intents_core::{
        Hash, PublicKey, SignedTransaction,
        auction::{Needs, Sent, Settlement},
    },
    std::time::{Duration, Instant},
    tokio::time::{sleep, timeout},
};

/// After this long, a transaction holds back neither its key nor other settlements.
pub(super) const INCLUSION_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for a server's report of progress, before lookups take over.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(6);
/// How often the key's nonce is read while no server confirms the inclusion.
const NONCE_INTERVAL: Duration = Duration::from_millis(2500);
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

pub(super) struct Attempt<'l> {
    link: &'l Link,
    pub(super) sent: Sent,
    /// The key and its nonce. The group keeps them only for a settlement's latest transaction.
    signer: Option<(PublicKey, u64)>,
    /// When this relayer learned of the transaction.
    begun: Instant,
    pub(super) sighting: Sighting,
    /// Why the transaction was invalid when it was last sent or applied.
    pub(super) rejection: Option<Rejection>,
}

impl<'l> Attempt<'l> {
    fn new(link: &'l Link, sent: Sent, signer: Option<(PublicKey, u64)>) -> Self {
        Self {
            link,
            sent,
            signer,
            begun: Instant::now(),
            sighting: Sighting::Unclear,
            rejection: None,
        }
    }

    /// Continues with a transaction from another relayer, or from before a restart.
    pub(super) fn inherited(
        link: &'l Link,
        sent: Sent,
        signed: Option<&SignedTransaction>,
    ) -> Self {
        let decoded = signed.and_then(SignedTransaction::verify);
        Self::new(link, sent, decoded.map(|(it, key)| (key, it.nonce)))
    }

    /// Sends a new transaction, frees its key once it is included, and waits briefly for its outcome.
    pub(super) async fn send(
        link: &'l Link,
        sent: Sent,
        signed: &SignedTransaction,
        nonce: u64,
        turn: Turn<'_>,
    ) -> Self {
        let (account, key) = turn.key.credentials.access_key();
        let mut attempt = Self::new(link, sent, Some((key, nonce)));
        // A server that does not track the sender's shard never confirms the inclusion.
        let nonce_is_spent = async {
            loop {
                sleep(NONCE_INTERVAL).await;
                match link.contract.access_key(&account, key, None).await {
                    Ok(Some(key)) if key.nonce >= nonce => break,
                    Ok(_) => {}
                    Err(why) => link.note_failure(&why),
                }
            }
        };
        tokio::select! {
            () = attempt.deliver(signed) => link.note_sent(),
            () = nonce_is_spent => link.note_sent(),
            () = sleep(INCLUSION_TIMEOUT) => {
                link.note_unsent(&format!("no inclusion within {INCLUSION_TIMEOUT:?}"));
            }
        }
        drop(turn);
        if let Sighting::Included | Sighting::Started | Sighting::Succeeded(_) = attempt.sighting
            && let Ok(seen) = timeout(PROGRESS_TIMEOUT, link.contract.follow(&attempt.sent)).await
        {
            match seen {
                Ok(sighting) => attempt.see(sighting),
                Err(why) => link.note_failure(&why),
            }
        }
        attempt
    }

    /// Sends the transaction until it is included, or rejected for a lasting reason.
    async fn deliver(&mut self, signed: &SignedTransaction) {
        let mut delay = MIN_RETRY_DELAY;
        loop {
            match self.link.contract.send(signed).await {
                Ok(Ok(Sighting::Unclear)) => {}
                Ok(Ok(sighting)) => return self.see(sighting),
                Ok(Err(Rejection::Chain(why))) => self.link.note_failure(&why),
                Ok(Err(rejection)) => return self.reject(rejection),
                Err(why) => self.link.note_unsent(&why.to_string()),
            }
            sleep(delay).await;
            delay = MAX_RETRY_DELAY.min(delay * 2);
        }
    }

    /// Sends the transaction again, unless a server has it.
    pub(super) async fn send_again(&mut self, signed: &SignedTransaction) {
        if self.sighting < Sighting::Included
            && !matches!(self.rejection, Some(Rejection::Nonce(_)))
        {
            self.rejection = None;
            match timeout(PROGRESS_TIMEOUT, self.link.contract.send(signed)).await {
                Ok(Ok(Ok(sighting))) => self.see(sighting),
                Ok(Ok(Err(rejection))) => self.reject(rejection),
                Ok(Err(why)) => self.link.note_failure(&why),
                Err(_) => self.link.note_failure(&"`send_tx` timed out"),
            }
        }
    }

    pub(super) async fn look_up(&mut self) -> Result<(), RpcError> {
        if matches!(self.sighting, Sighting::Final(..)) {
            return Ok(());
        }
        let seen = self.link.contract.look_up(&self.sent).await;
        self.see(seen.clone().unwrap_or(Sighting::Unclear));
        seen.map(drop)
    }

    fn see(&mut self, sighting: Sighting) {
        if let Sighting::Invalid(rejection) = &sighting
            && sighting != self.sighting
        {
            self.reject(rejection.clone());
        }
        self.sighting = sighting;
    }

    fn reject(&mut self, rejection: Rejection) {
        match (&rejection, self.key()) {
            (Rejection::Nonce(nonce), Some(key)) => key.note_nonce(*nonce),
            (Rejection::Sender(why), Some(key)) => key.note_refusal(why),
            _ => {}
        }
        self.rejection = Some(rejection);
    }

    fn key(&self) -> Option<&'l Key> {
        let signer = (self.sent.sender.clone(), self.signer?.0);
        (self.link.keys.iter()).find(|key| key.credentials.access_key() == signer)
    }

    pub(super) fn is_mine(&self) -> bool {
        self.key().is_some()
    }

    pub(super) fn age(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.age() >= INCLUSION_TIMEOUT
    }

    /// Returns whether an outcome is to be expected soon.
    pub(super) fn is_on_its_way(&self) -> bool {
        let may_be_valid = matches!(self.rejection, None | Some(Rejection::Chain(_)));
        may_be_valid && self.failure().is_none() && !self.is_overdue()
    }

    /// Returns the final block in which the call failed, and why.
    pub(super) fn failure(&self) -> Option<(Hash, &CallError)> {
        match &self.sighting {
            Sighting::Final(block, Some(why)) => Some((*block, why)),
            _ => None,
        }
    }

    /// Returns the height of the final block in which the call succeeded.
    pub(super) async fn executed(&self, settlement: &Settlement) -> Result<Option<u64>, RpcError> {
        let (Sighting::Final(hash, None) | Sighting::Succeeded(hash)) = self.sighting else {
            return Ok(None);
        };
        let contract = &self.link.contract;
        let height = contract.block_by(hash).await?.height;
        if matches!(self.sighting, Sighting::Final(..)) {
            return Ok(Some(height));
        }
        // `FINAL` also waits for the receipts of bridges, but only the call's block matters. The
        // nonce confirms it, in case the server that names the block is on a losing fork.
        let last = contract.final_block(0).await?;
        let (first, mut needs) = (settlement.members[0].payload(), Needs::default());
        needs.account(&first.signer_id).nonces.insert(first.nonce);
        let is_final = height <= last.height
            && contract.block_by(height).await?.hash == hash
            && contract.read(&needs, last).await?.has_used(first);
        Ok(is_final.then_some(height))
    }

    /// Returns whether the transaction has not started, and cannot after the final `block`. A spent
    /// nonce alone does not show that, because the call may be queued.
    pub(super) async fn is_gone(&self, block: Block) -> Result<bool, RpcError> {
        let (Sighting::Unknown | Sighting::Invalid(_), Some((key, nonce))) =
            (&self.sighting, self.signer)
        else {
            return Ok(false);
        };
        let key = (self.link.contract).access_key(&self.sent.sender, key, Some(block));
        // A key that is added again starts with a higher nonce.
        Ok(key.await?.is_none_or(|key| key.nonce >= nonce))
    }
}
