//! Finds the segments of which no keeper has a copy, for `Topic::accept_loss`.

use {
    super::{disks::Question, replica::Replica},
    mosaik_topics::{
        Error,
        state::{MAX_BATCH, Outcome, Segment, Turn},
        wire::Refusal,
    },
    std::collections::BTreeMap,
};

impl Replica {
    /// Returns the segments that this keeper lacks, after reading the files of the `suspects`
    /// again.
    pub(super) async fn missing(&self, suspects: &[Segment]) -> Result<Vec<Segment>, Refusal> {
        self.refresh().await?;
        for suspect in suspects.iter().take(MAX_BATCH) {
            let known = self.store.state.read().segment(suspect.id());
            if let Some(segment) = known {
                self.verify(segment).await;
            }
        }
        Ok(self
            .store
            .unverified_segments(true)
            .into_iter()
            .take(MAX_BATCH)
            .collect())
    }

    /// Returns the segments that any keeper lacks, each with whether all do.
    async fn survey(&self, suspects: Vec<Segment>) -> Result<Vec<(Segment, bool)>, Refusal> {
        let mut lists = vec![self.missing(&suspects).await?];
        let bonds = self.log.group.bonds();
        let mut peers = [self.voters(), bonds.all_peers()].concat();
        peers.sort_unstable();
        peers.dedup();
        for peer in peers
            .iter()
            .filter(|peer| **peer != self.log.group.local_id())
        {
            let question = Question::Missing(self.store.name.clone(), suspects.clone());
            let account = if bonds.contains_peer(peer) {
                self.node
                    .disks
                    .ask(peer, question)
                    .await
                    .map_err(|refusal| Error::from(refusal.uncertain(false)).to_string())
            } else {
                Err("it is not connected".to_owned())
            };
            let account = account.map_err(|why| {
                Error::Invalid(format!(
                    "server {} may have the items, but does not answer ({why}). Start it, \
                 or use `mosaik keeper replace` if it is gone for good",
                    peer.fmt_short()
                ))
            })?;
            lists.push(account.missing);
        }
        let mut counts = BTreeMap::new();
        for segment in lists.iter().flatten() {
            counts
                .entry((segment.id(), segment.len()))
                .or_insert((*segment, 0))
                .1 += 1;
        }
        Ok(counts
            .into_values()
            .take(MAX_BATCH)
            .map(|(segment, count)| (segment, count == lists.len()))
            .collect())
    }

    pub(super) async fn accept_loss(&self, turn: Turn) -> Result<Outcome, Refusal> {
        let suspects = self
            .survey(Vec::new())
            .await?
            .into_iter()
            .map(|pair| pair.0)
            .collect();
        let checked = self.survey(suspects).await?.into_iter();
        let lost: Vec<_> = checked
            .filter_map(|(segment, is_lost)| is_lost.then_some(segment))
            .collect();
        if lost.is_empty() {
            let earlier = self.store.state.read().sessions.recall(&turn);
            return Ok(earlier.unwrap_or(Outcome::Published(Vec::new(), None)));
        }
        let segments = lost.len();
        let operation = self.store.state.read().loss_of(lost);
        let outcome = self.execute(Some(turn), operation).await?;
        warn!(
            topic = self.store.name,
            segments, "a client has accepted the loss of items"
        );
        Ok(outcome)
    }
}
