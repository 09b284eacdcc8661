//! [`Councils`]: the replicas of all shards of a market, and the choice among them.

use {
    super::{directory::Directory, join_shard},
    crate::{
        Failure,
        admission::is_cancellation,
        calls::Stage,
        clerk::{Clerk, Payer, Verdict},
        council::Council,
        machine::{Notice, Seat},
        market::Market,
        node::Node,
    },
    mosaik::{
        Network,
        futures::{
            FutureExt,
            future::{join_all, select_all},
        },
    },
    near_intents_core::{
        Hash, Refusal, Signed, TokenId, Verified,
        auction::{Settlement, Status, Terms},
        shards::Shards,
    },
    std::{collections::HashSet, sync::Arc, time::Duration},
    tokio::{sync::broadcast::Receiver, time::timeout},
};

/// How long a call waits for its shard. This covers an election.
const ONLINE_TIMEOUT: Duration = Duration::from_secs(5);

/// A market without shards has one council.
#[derive(Clone)]
pub(crate) struct Councils {
    pub(crate) market: Arc<Market>,
    pub(crate) all: Arc<[Council]>,
    /// Stays open, so that new auctioneers meet the market's history for as long as this node has it.
    _directory: Option<Directory>,
}

impl Councils {
    /// Observes every shard. Also returns the notices of each.
    pub(crate) async fn join(
        node: &Node,
        network: &Network,
        market: &Arc<Market>,
    ) -> Result<(Self, Vec<Receiver<Notice>>), Failure> {
        let (joined, directory) = if market.has_shards() {
            let key = node.enter(network, market, Seat::Relayer).await?;
            let directory = Directory::join(network, market, key, Seat::Relayer);
            let entries = directory.founded().await?.0;
            let parts = market.parts().into_iter().zip(entries);
            let joined = parts.map(|(part, entry)| {
                join_shard(network, &part, &key, entry.attempt, Seat::Relayer)
            });
            (joined.collect(), Some(directory))
        } else {
            let council = node.council(network, market, Seat::Relayer).await?;
            (vec![council], None)
        };
        let (all, notices): (Vec<_>, _) = joined.into_iter().unzip();
        let councils = Self {
            market: Arc::clone(market),
            all: all.into(),
            _directory: directory,
        };
        Ok((councils, notices))
    }

    /// Waits until the market can be served. A shard that is down does not keep the others from clients.
    pub(crate) async fn online(&self) -> Result<(), Failure> {
        let any = select_all(self.all.iter().map(|council| council.online().boxed()));
        any.await.0?;
        let shards = (0..self.all.len()).map(|shard| self.shard(shard));
        for why in join_all(shards).await.into_iter().filter_map(Result::err) {
            eprintln!("warning: {why}");
        }
        Ok(())
    }

    /// Waits until a replica has stopped for good.
    pub(crate) async fn ended(&self) -> Failure {
        let any = select_all(self.all.iter().map(|council| council.ended().boxed()));
        any.await.0
    }

    /// Returns a shard once its replica is current, because an empty one would give wrong verdicts.
    async fn shard(&self, shard: usize) -> Result<&Council, Failure> {
        let council = &self.all[shard];
        if self.market.has_shards() {
            let online = timeout(ONLINE_TIMEOUT, council.online()).await;
            online.map_err(|_| unavailable(council))??;
        }
        Ok(council)
    }

    pub(crate) async fn of_pair(
        &self,
        one: &TokenId,
        other: &TokenId,
    ) -> Result<&Council, Failure> {
        self.shard(self.market.shards.of_pair(one, other)).await
    }

    pub(crate) async fn publish(
        &self,
        payer: Payer<'_>,
        messages: Vec<Verified>,
        terms: Terms,
    ) -> Verdict {
        if self.market.has_shards() && !messages.is_empty() && messages.iter().all(is_cancellation)
        {
            return self.cancel(payer, messages).await;
        }
        let shard = match self.market.shard_of(&messages) {
            Ok(shard) => shard,
            Err(why) => return Ok(Err(why)),
        };
        let council = self.shard(shard).await?;
        // A repeated call must succeed, whatever the other shards have learnt since.
        if self.market.has_shards() && !council.has_accepted(messages.clone()).await? {
            if self.has_foreign_quote(shard, &terms.quotes).await? {
                return Ok(Err(Refusal::AcrossShards));
            }
            let cancellations: Vec<_> = messages
                .iter()
                .filter(|one| is_cancellation(one))
                .cloned()
                .collect();
            for other in self.others(shard).filter(|_| !cancellations.is_empty()) {
                if !other.concerned(cancellations.clone()).await?.is_empty() {
                    return Ok(Err(Refusal::AcrossShards));
                }
            }
        }
        Clerk { council, payer }.publish(messages, terms).await
    }

    /// Offers the cancellations to every shard, because they name no pair. Those that no shard takes
    /// must still reach the chain, and only once.
    async fn cancel(&self, payer: Payer<'_>, mut messages: Vec<Verified>) -> Verdict {
        let offers = (0..self.all.len()).map(|shard| {
            let messages = messages.clone();
            async move {
                let council = self.shard(shard).await?;
                Clerk { council, payer }.offer_cancellations(messages).await
            }
        });
        let mut taken = HashSet::new();
        for verdict in join_all(offers).await {
            match verdict? {
                Ok(hashes) => taken.extend(hashes),
                Err(why) => return Ok(Err(why)),
            }
        }
        messages.retain(|message| !taken.contains(&message.hash()));
        if messages.is_empty() {
            return Ok(Ok(()));
        }
        let council = self.shard(Shards::REST).await?;
        let clerk = Clerk { council, payer };
        clerk.publish(messages, Terms::default()).await
    }

    /// Submits a quote to the shard of its subject. A routing solver's own message may trade any tokens.
    pub(crate) async fn bid(
        &self,
        payer: Payer<'_>,
        subject: Hash,
        signed: Signed,
        legs: Vec<Hash>,
    ) -> Verdict {
        let shard = self.shard_of_bid(subject, signed.hash()).await?;
        let council = self.shard(shard).await?;
        if self.has_foreign_quote(shard, &legs).await? {
            return Ok(Err(Refusal::AcrossShards));
        }
        Clerk { council, payer }.bid(subject, signed, legs).await
    }

    async fn shard_of_bid(&self, subject: Hash, quote: Hash) -> Result<usize, Failure> {
        let mut found = Shards::REST;
        for (shard, council) in self.all.iter().enumerate().skip(1) {
            if council.has_subject(subject).await? {
                return Ok(shard);
            }
            // A solver may repeat a quote after its subject has ended.
            if council.knows(quote).await? && !self.all[Shards::REST].has_subject(subject).await? {
                found = shard;
            }
        }
        Ok(found)
    }

    fn others(&self, shard: usize) -> impl Iterator<Item = &Council> {
        self.all[..shard].iter().chain(&self.all[shard + 1..])
    }

    async fn has_foreign_quote(&self, shard: usize, quotes: &[Hash]) -> Result<bool, Failure> {
        // The auction refuses longer lists.
        for quote in quotes.iter().take(Terms::MAX_ENTRIES) {
            if !self.market.has_shards() || self.all[shard].knows(*quote).await? {
                continue;
            }
            for other in self.others(shard) {
                if other.knows(*quote).await? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Asks the leaders before giving an answer that makes a client stop waiting without success.
    /// These replicas may lag behind the gateway that accepted the intent.
    pub(crate) async fn status(&self, intent: Hash) -> Result<Status, Failure> {
        let stage = |status: &Status| Stage::from(status.clone());
        let local = self.all.iter().map(|council| council.status(intent));
        let local = join_all(local).await.into_iter().map(|found| Ok(found?.0));
        let status = Stage::most_telling::<_, Failure>(local, stage)?;
        if !stage(&status).is_failure() {
            return Ok(status);
        }
        let latest = self.all.iter().map(|council| async move {
            let status = council.latest_status(intent).await;
            status.map_err(|why| format!("{}{why}", council.market.prefix()).into())
        });
        Stage::most_telling(join_all(latest).await, stage)
    }

    pub(crate) async fn settlement(&self, id: Hash) -> Result<Option<Settlement>, Failure> {
        for council in self.all.iter() {
            if let Some(settlement) = council.settlement(id).await? {
                return Ok(Some(settlement));
            }
        }
        // A shard that this node has never reached may have the settlement.
        let is_offline = |council: &&Council| council.online().now_or_never().is_none();
        match self.all.iter().find(is_offline) {
            Some(council) if self.market.has_shards() => Err(unavailable(council)),
            _ => Ok(None),
        }
    }
}

fn unavailable(council: &Council) -> Failure {
    let prefix = council.market.prefix();
    format!("{prefix}its auctioneers have no leader, or this node lags behind").into()
}
