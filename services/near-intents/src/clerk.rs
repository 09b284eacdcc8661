//! [`Clerk`]: checks, charges and commits the messages of a gateway's or an auctioneer's callers.

use {
    crate::{
        Failure,
        admission::{self, Read},
        council::Council,
        machine::{Assessment, Proposal},
        quota::{Quota, Streams},
    },
    near_intents_core::{
        Hash, Refusal, Signed, Verified,
        auction::{Offer, Progress, Request, Status, Terms},
    },
    std::time::Duration,
    tokio::time::Instant,
};

/// How long a command is retried before the client gets an error.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a request's offers are polled, in case the replica skipped commands by a snapshot.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The auction's decision, unless a failure prevented one.
pub(crate) type Verdict<T = ()> = Result<Result<T, Refusal>, Failure>;

#[derive(Clone, Copy)]
pub(crate) enum Payer<'q> {
    /// The holder of an API key.
    Client(&'q Quota),
    /// The signing account, because node ids cost nothing.
    Signer(&'q Streams),
}

pub(crate) struct Clerk<'c> {
    pub(crate) council: &'c Council,
    pub(crate) payer: Payer<'c>,
}

impl Clerk<'_> {
    /// Returns the offers when the window closes, or once there are some and `min_wait` has passed.
    pub(crate) async fn ask(&self, request: Request, min_wait: Duration) -> Verdict<Vec<Offer>> {
        let request = self.council.own_request(request);
        let id = request.id();
        let mut waiter = self.council.waiters.register(id);
        if let Err(why) = self
            .propose(Proposal::Ask(request), Read::IfRefused)
            .await?
        {
            return Ok(Err(why));
        }
        let begun = Instant::now();
        loop {
            let (offers, is_open) = self.council.offers(id).await?;
            let left = min_wait.checked_sub(begun.elapsed());
            if !is_open || (left.is_none() && !offers.is_empty()) {
                return Ok(Ok(offers));
            }
            let next_poll = left.unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL);
            // A timeout is not an error: the loop rereads the offers either way.
            let _ = tokio::time::timeout(next_poll, waiter.woken()).await;
        }
    }

    pub(crate) async fn publish(&self, messages: Vec<Verified>, terms: Terms) -> Verdict {
        // Clients repeat a call whose answer they missed.
        if self.council.has_accepted(messages.clone()).await? {
            return Ok(Ok(()));
        }
        let proposal = Proposal::Publish(messages.clone(), terms);
        if let Err(why) = self.propose(proposal, Read::Always).await? {
            return Ok(Err(why));
        }
        // Another command may have come between the check and the commit.
        for message in &messages {
            match self.council.status(message.hash()).await?.0 {
                Status::Refused(why) => return Ok(Err(why)),
                Status::Matched {
                    progress: Progress::Failed(why),
                    ..
                } => return Ok(Err(Refusal::failed(why))),
                _ => {}
            }
        }
        Ok(Ok(()))
    }

    /// Publishes those cancellations that concern this shard, and returns their hashes.
    pub(crate) async fn offer_cancellations(
        &self,
        mut messages: Vec<Verified>,
    ) -> Verdict<Vec<Hash>> {
        // Another node may have acknowledged the intent just now.
        self.council.catch_up().await?;
        let concerned = self.council.concerned(messages.clone()).await?;
        if concerned.is_empty() {
            return Ok(Ok(concerned));
        }
        messages.retain(|message| concerned.contains(&message.hash()));
        Ok(self
            .publish(messages, Terms::default())
            .await?
            .map(|()| concerned))
    }

    pub(crate) async fn bid(&self, subject: Hash, signed: Signed, others: Vec<Hash>) -> Verdict {
        let signed = match admission::verify(signed) {
            Ok(signed) => signed,
            Err(why) => return Ok(Err(why)),
        };
        let hash = signed.hash();
        let knows = async || self.council.knows(hash).await;
        let proposal = match others.len() {
            0 => Proposal::Quote(subject, signed),
            1..=Terms::MAX_ENTRIES => Proposal::RoutedQuote(subject, signed, others),
            _ => return Ok(Err(Refusal::TooLarge)),
        };
        let proposed = self.propose(proposal, Read::IfRefused);
        let verdict = proposed.await?;
        match verdict {
            // A sealed quote is judged as its window closes, and is gone at once if it has lost.
            Ok(()) if self.council.is_byzantine() => Ok(Ok(())),
            // A repeated quote is not an error, even if its window has closed since.
            Ok(()) | Err(Refusal::WindowClosed | Refusal::NotOpen) if knows().await? => Ok(Ok(())),
            // The quote passed the local check, but the auction did not store it. Assume that the
            // quote window closed before the quote was committed.
            Ok(()) => Ok(Err(Refusal::WindowClosed)),
            refused => Ok(refused),
        }
    }

    /// Checks a proposal against the local replica and commits it only if it passes, which keeps
    /// invalid proposals out of the log.
    async fn propose(&self, proposal: Proposal, read: Read) -> Verdict {
        if let Err(why) = admission::screen(self.council, &proposal).await? {
            return Ok(Err(why));
        }
        let assessment = self.assess(&proposal, read).await?;
        if assessment.verdict.is_err() {
            return Ok(assessment.verdict);
        }
        match self.payer {
            Payer::Client(quota) => quota.take_gas(&proposal, &assessment)?,
            Payer::Signer(quotas) => quotas.take(&proposal, &assessment)?,
        }
        self.council.propose(proposal, COMMAND_TIMEOUT).await
    }

    async fn assess(&self, proposal: &Proposal, read: Read) -> Result<Assessment, Failure> {
        let quota = match self.payer {
            Payer::Client(quota) => quota,
            Payer::Signer(quotas) => {
                let cached = self.council.assess(proposal.clone()).await?;
                let spare = &quotas.spare[self.council.market.shard_number()];
                if cached.verdict.is_err() {
                    // The caller may have heard of a request or a quote from a replica that is ahead.
                    self.council.catch_up().await?;
                    quotas.of(&cached)
                } else if read == Read::Always
                    && let Ok(_turn) = quotas.spare_turns.try_acquire()
                    && spare.take_messages(1).is_ok()
                {
                    return admission::check(self.council, proposal, read, spare).await;
                } else {
                    return Ok(cached);
                }
            }
        };
        admission::check(self.council, proposal, read, quota).await
    }
}
