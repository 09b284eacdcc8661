//! [`Connections`]: a [`Connection`] to each shard of a market, and the choice among them.

use {
    super::{Error, Tracker, connection::Connection},
    crate::{
        calls::{Call, Party, Stage},
        market::Market,
    },
    core::fmt,
    mosaik::{
        Network,
        futures::{
            FutureExt, StreamExt,
            future::{join_all, select_ok, try_join_all},
            stream::FuturesUnordered,
        },
    },
    near_intents_core::{Hash, Intent, TokenId, shards::Shards},
    std::sync::Arc,
};

/// A market without shards has one connection.
#[derive(Clone)]
pub(super) struct Connections(Arc<[Arc<Connection>]>);

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rest().fmt(f)
    }
}

impl Connections {
    /// Returns once any shard answers, so that one which is down does not close the whole market.
    pub(super) async fn open(
        network: &Network,
        market: &Market,
        party: Party,
    ) -> Result<Self, Error> {
        let all = Connection::open_all(network, market, party).await?;
        select_ok(all.iter().map(|connection| connection.hello().boxed())).await?;
        Ok(Self(all.into()))
    }

    pub(super) fn all(&self) -> &[Arc<Connection>] {
        &self.0
    }

    /// Returns the shard that every market has.
    pub(super) fn rest(&self) -> &Arc<Connection> {
        &self.0[Shards::REST]
    }

    pub(super) fn of_pair(&self, one: &TokenId, other: &TokenId) -> &Arc<Connection> {
        &self.0[self.rest().market.shards.of_pair(one, other)]
    }

    pub(super) fn of_intents(&self, intents: &[Intent]) -> Result<&Arc<Connection>, Error> {
        Ok(&self.0[self.rest().market.shards.of_messages([intents])?])
    }

    /// Fails unless every shard has a leader and admits this node.
    pub(super) async fn check(&self) -> Result<(), Error> {
        let greetings = self.0.iter().map(|connection| connection.hello());
        try_join_all(greetings).await.map(drop)
    }

    /// Asks every shard for a message, because a hash names no pair.
    pub(super) async fn follow(&self, hash: Hash) -> Result<Tracker, Error> {
        let ask = |connection: &Arc<Connection>| {
            let connection = Arc::clone(connection);
            async move {
                let stage = connection
                    .stage(Call::Watch(connection.party, hash, 0))
                    .await?;
                Ok::<_, Error>((connection, stage))
            }
        };
        let mut asked: FuturesUnordered<_> = self.0.iter().map(ask).collect();
        let mut answers = Vec::new();
        while let Some(answer) = asked.next().await {
            let is_found = answer.as_ref().is_ok_and(|(_, stage)| !stage.is_failure());
            answers.push(answer);
            if is_found {
                break;
            }
        }
        let (connection, stage) = Stage::most_telling(answers, |(_, stage)| stage.clone())?;
        Ok(Tracker::new(&connection, hash, stage))
    }

    /// Offers a cancellation to every shard. If none takes it, it must still reach the chain, and only once.
    pub(super) async fn cancel(&self, hash: Hash, publish: Call) -> Result<Tracker, Error> {
        if self.0.len() > 1 {
            let offers = (self.0.iter()).map(|connection| connection.offer(publish.clone()));
            let stages: Result<Vec<_>, _> = join_all(offers).await.into_iter().collect();
            let mut stages = self.0.iter().zip(stages?);
            if let Some((connection, stage)) =
                stages.find(|(_, stage)| !matches!(stage, Stage::Absent))
            {
                return Ok(Tracker::new(connection, hash, stage));
            }
        }
        Tracker::start(self.rest(), hash, publish).await
    }
}
