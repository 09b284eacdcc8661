//! Checks a client's tickets against a topic's own access rules.

use {
    super::{TopicServer, replica::Replica},
    crate::{
        peer::PeerInfo,
        tickets::Policy,
        topics::{
            Error,
            state::{Rules, Settings, root},
            wire::{self, Refusal, admit_client},
        },
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::grants::{Need, Target},
    std::collections::BTreeSet,
};

impl TopicServer {
    fn policy(&self, signature: &Digest) -> Result<&Policy, Error> {
        if !self.node.keeper.is_gated() {
            return Err(wire::unguarded("the server"));
        }
        self.policies.get(signature).ok_or_else(|| {
            Error::NotAllowed(format!(
                "the server lacks the topic's validator {}. Give every server that rule with \
                 --validator (`Server::with_validator`)",
                signature.short()
            ))
        })
    }

    async fn check_tickets(
        &self,
        validators: &BTreeSet<Digest>,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        for signature in validators {
            admit_client(&self.node.discovery, self.policy(signature)?, client).await?;
        }
        Ok(())
    }

    pub(super) async fn check_rules(
        &self,
        rules: &Rules,
        need: Need,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        match need {
            Need::Write | Need::Grow => self.check_tickets(&rules.publishers, client).await,
            Need::Read | Need::Seek => {
                self.check_tickets(&rules.readers_and_workers().0, client)
                    .await
            }
            Need::Work => self.check_tickets(&rules.readers, client).await,
            Need::See | Need::Prepare => {
                let Err(to_publish) = self.check_tickets(&rules.publishers, client).await else {
                    return Ok(());
                };
                // A handshake does not say which operation follows, so the refusal explains both.
                self.check_tickets(&rules.readers_and_workers().0, client)
                    .await
                    .map_err(|to_read| match (to_publish.error(), to_read.error()) {
                        (Some(Error::NotAllowed(publish)), Some(Error::NotAllowed(read)))
                            if publish != read =>
                        {
                            Error::NotAllowed(format!("to publish, {publish}; to read, {read}"))
                                .into()
                        }
                        _ if to_publish.is_final() => to_read,
                        _ => to_publish,
                    })
            }
            Need::Manage | Need::Fill | Need::Administer => {
                self.check_tickets(&(&rules.publishers | &rules.readers), client)
                    .await
            }
        }
    }

    /// Returns the rules that `client` has met. There are none before the topic is first created.
    pub(super) async fn authorize(
        &self,
        topic: &str,
        need: Need,
        client: &PeerInfo,
    ) -> Result<Option<Rules>, Refusal> {
        let owner = match self.get(root(topic)) {
            Some(owner) => owner,
            None => self.find(root(topic)).await?.ok_or(Error::NotFound)?,
        };
        self.authorize_by(&owner, need, client).await
    }

    /// Like [`Self::authorize`], by the topic that has the rules.
    async fn authorize_by(
        &self,
        owner: &Replica,
        need: Need,
        client: &PeerInfo,
    ) -> Result<Option<Rules>, Refusal> {
        owner.log.follow().await?;
        let rules = owner.store.state.read().settings.rules.clone();
        if let Some(rules) = rules.as_ref().filter(|rules| rules.all().next().is_some())
            && let Err(refusal) = Box::pin(self.check_rules(rules, need, client)).await
        {
            // Admit keepers regardless. They have the files anyway, and can then replace rules that
            // no client meets.
            let keeper = &self.node.keeper;
            if !keeper.is_gated()
                || admit_client(&self.node.discovery, &keeper.rule, client)
                    .await
                    .is_err()
            {
                return Err(refusal);
            }
        }
        Ok(rules)
    }

    /// Refuses settings that are invalid, or whose rules this server cannot enforce.
    pub(super) fn check_settings(&self, settings: &Settings) -> Result<(), Error> {
        settings.validate()?;
        let has_workers = settings
            .rules
            .as_ref()
            .is_some_and(|rules| !rules.readers_and_workers().1.is_empty());
        if has_workers && !self.node.keeper.state.borrow().is_upgraded() {
            return Err(Error::invalid(
                "a rule for workers needs every server to run mosaik 0.7.0 or later",
            ));
        }
        settings
            .rules
            .iter()
            .flat_map(Rules::all)
            .try_for_each(|signature| self.policy(signature).map(drop))
    }

    pub(super) async fn check_creation(
        &self,
        topic: &str,
        declared: &Settings,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        self.check_settings(declared)?;
        if root(topic) != topic {
            self.find(root(topic)).await?.ok_or_else(|| {
                Error::invalid(
                    "names that end in .dead are for the dead letters of an existing topic",
                )
            })?;
            self.authorize(topic, Need::See, client).await?;
        } else if let Some(rules) = &declared.rules {
            self.check_rules(rules, Need::See, client).await?;
        }
        Ok(())
    }

    pub(super) fn may_write(&self, topic: &str, client: &PeerInfo) -> bool {
        let access = self.node.keeper.access();
        access.is_none_or(|access| {
            access
                .preview(client, Need::Write, &Target::topic(topic))
                .is_ok()
        })
    }

    /// Like [`Self::authorize`], for a topic that must have been created.
    pub(super) async fn require(
        &self,
        replica: &Replica,
        need: Need,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        let name = &replica.store.name;
        let rules = if root(name) == name {
            self.authorize_by(replica, need, client).await?
        } else {
            replica.log.follow().await?;
            Box::pin(self.authorize(name, need, client)).await?
        };
        rules.map(drop).ok_or(Error::NotFound.into())
    }
}
