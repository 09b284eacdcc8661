//! Adds objects to the registry, corrects their descriptions, and gives them slots.

use {
    super::{Keeper, Refusal, refusals, registry::Command},
    mosaik_peers::{peer::PeerEntry, util::GroupId},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{grants::Need, registry::Standing},
};

impl Keeper {
    /// Records an object's description, unless `limit` objects hold a slot.
    pub async fn describe(
        &self,
        group: GroupId,
        description: Vec<u8>,
        limit: u32,
    ) -> Result<(), Refusal> {
        self.describe_group(group, description, limit, false).await
    }

    /// Like [`Self::describe`], for a reader's collection. The collection is tentative.
    pub async fn describe_tentatively(
        &self,
        group: GroupId,
        description: Vec<u8>,
        limit: u32,
    ) -> Result<(), Refusal> {
        self.describe_group(group, description, limit, true).await
    }

    async fn describe_group(
        &self,
        group: GroupId,
        bytes: Vec<u8>,
        limit: u32,
        is_tentative: bool,
    ) -> Result<(), Refusal> {
        let description = bytes.clone();
        let command = match self.choose_holders(&group, &bytes) {
            Some(holders) => Command::Place {
                group,
                description,
                limit,
                is_tentative,
                holders,
            },
            None if is_tentative => Command::Sketch {
                object: group,
                description,
                limit,
            },
            None => Command::Describe {
                group,
                description,
                limit,
            },
        };
        self.list(command, &group, &bytes, limit).await
    }

    /// Like [`Self::describe`], for a topic. The topic goes into the shared `log`, and
    /// holds no slot if it `is_tentative`.
    pub async fn describe_topic(
        &self,
        (topic, log): (GroupId, GroupId),
        description: Vec<u8>,
        limit: u32,
        is_tentative: bool,
    ) -> Result<(), Refusal> {
        // Check the registry first, because the caller may not have read from it. The command would
        // fail without naming the cause.
        self.check_registry()?;
        let command = Command::Share {
            topic,
            description: description.clone(),
            limit,
            is_tentative,
            log,
        };
        let listed = self.list(command, &topic, &description, limit).await;
        listed.map_err(|refusal| {
            let reached = self.state.borrow().reached_tentative_limit(&topic, &description, limit);
            reached.filter(|_| is_tentative).map_or(refusal, |max| {
                Refusal::rejected(
                    format!("the limit of {max} topics that only workers have opened is reached"),
                    "Check the topic's name, publish to it first, or remove unused topics with `mosaik drop`.",
                )
            })
        })
    }

    async fn list(
        &self,
        command: Command,
        group: &GroupId,
        description: &[u8],
        limit: u32,
    ) -> Result<(), Refusal> {
        let reached = || self.state.borrow().reached_limit(group, description);
        if reached().is_some() {
            self.refresh().await?;
        }
        if reached().is_none() && self.state.borrow().directory.has_slot(limit as usize) {
            self.execute(command).await?;
        }
        if self.state.borrow().descriptions.contains_key(group) {
            return Ok(());
        }
        Err(reached().map_or_else(|| refusals::no_slot(limit), refusals::full_prefix))
    }

    pub fn is_tentative(&self, group: &GroupId) -> bool {
        self.state.borrow().directory.tentative.contains(group)
    }

    /// Gives a tentative topic the slot that it needs for items, unless `limit` objects hold one.
    pub async fn give_slot(&self, group: &GroupId, limit: u32) -> Result<(), Refusal> {
        if self.is_tentative(group) {
            Box::pin(self.execute(Command::Keep {
                group: *group,
                limit,
                needs_tombstone: false,
            }))
            .await?;
        }
        if !self.is_tentative(group) {
            return Ok(());
        }
        let reached = self.state.borrow().lacks_slot(group);
        Err(reached.map_or_else(|| refusals::no_slot(limit), refusals::full_prefix))
    }

    /// Returns whether to hide a collection from `peer`. A client that could write must not adopt
    /// the types of a collection that only readers have opened.
    pub fn hides(&self, group: &GroupId, peer: &PeerEntry) -> bool {
        let object = self.object(group);
        object.is_some_and(|object| object.standing == Standing::Unwritten)
            && self.is_tentative(group)
            && self.allows(peer, Need::Prepare, group)
    }

    /// Replaces a collection's description if that is still `from`.
    pub async fn redescribe(
        &self,
        group: GroupId,
        from: &[u8],
        to: Vec<u8>,
        confirms: bool,
    ) -> Result<(), Refusal> {
        let from = Digest::hash(from);
        self.execute(Command::Redescribe {
            group,
            from,
            to,
            confirms,
        })
        .await
    }
}
