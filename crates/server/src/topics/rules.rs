//! Checks a client's tickets against a topic's own access rules.

use {
    super::{TopicServer, log::topic_id, replica::Replica},
    crate::{
        forwarding::{Finding, ForwardedRequest, unexpected},
        object,
    },
    mosaik_peers::{credentials::Services, peer::PeerInfo, tickets::Policy},
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::grants::{Need, Target},
    mosaik_topics::{
        Error,
        state::{Rules, Settings, root},
        wire::{self, Refusal, admit_client},
    },
    std::collections::BTreeSet,
};

impl TopicServer {
    fn policy(&self, signature: &Digest) -> Result<Policy, Error> {
        if !self.node.keeper.is_gated() {
            return Err(wire::unguarded("the server"));
        }
        let discovery = &self.node.discovery;
        let of_services = || {
            let rule = Services::with_signature(*signature, &discovery.owner())?;
            let network = discovery.links().network_id();
            Some(Policy::new(network, "a topic's clients", |_| true, &[rule]))
        };
        let given = self.policies.get(signature).cloned();
        given.or_else(of_services).ok_or_else(|| {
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
            admit_client(&self.node.discovery, &self.policy(signature)?, client).await?;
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
            Need::Manage | Need::Fill | Need::Administer | Need::Reach | Need::Audit => {
                self.check_tickets(&(&rules.publishers | &rules.readers), client)
                    .await
            }
        }
    }

    /// Returns the rules that apply to a topic of this server. There are none before the topic is
    /// first created.
    pub(crate) async fn own_rules(&self, topic: &str) -> Result<Option<Rules>, Refusal> {
        let owner = match self.get(root(topic)) {
            Some(owner) => owner,
            None => self.find(root(topic)).await?.ok_or(Error::NotFound)?,
        };
        owner.rules().await
    }

    /// Like [`Self::own_rules`], whichever servers hold the topic.
    pub(super) async fn rules(&self, topic: &str) -> Result<Option<Rules>, Refusal> {
        let is_open = self
            .get(root(topic))
            .is_some_and(|owner| owner.store.is_current());
        let id = (!is_open).then(|| topic_id(root(topic)));
        let Some(id) = id.filter(|id| !self.node.keeper.is_holder(id)) else {
            return self.own_rules(topic).await;
        };
        match Box::pin(
            self.forwarder
                .run(&id, ForwardedRequest::Rules(topic.to_owned())),
        )
        .await
        {
            Ok(Finding::Rules(rules)) => Ok(rules),
            Ok(_) => Err(Refusal::offline(unexpected().to_string())),
            Err(object::Error::NotFound(_)) => Err(Error::NotFound.into()),
            Err(why) => Err(Refusal::offline(why.to_string())),
        }
    }

    /// Returns the rules that `client` has met.
    pub(crate) async fn authorize(
        &self,
        topic: &str,
        need: Need,
        client: &PeerInfo,
    ) -> Result<Option<Rules>, Refusal> {
        let rules = self.rules(topic).await?;
        if let Some(rules) = &rules {
            self.check_client(rules, need, client).await?;
        }
        Ok(rules)
    }

    /// Like [`Self::check_rules`], but admits keepers regardless. They have the files anyway, and
    /// can then replace rules that no client meets.
    pub(super) async fn check_client(
        &self,
        rules: &Rules,
        need: Need,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        if rules.all().next().is_some()
            && let Err(refusal) = Box::pin(self.check_rules(rules, need, client)).await
        {
            let keeper = &self.node.keeper;
            if !keeper.is_gated()
                || admit_client(&self.node.discovery, &keeper.rule, client)
                    .await
                    .is_err()
            {
                return Err(refusal);
            }
        }
        Ok(())
    }

    /// Refuses settings that are invalid, or whose rules this server cannot enforce.
    pub(super) fn check_settings(&self, settings: &Settings) -> Result<(), Error> {
        settings.validate()?;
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
            replica.rules().await?
        } else {
            replica.log.follow().await?;
            Box::pin(self.rules(name)).await?
        };
        self.check_client(&rules.ok_or(Error::NotFound)?, need, client)
            .await
    }
}

impl Replica {
    async fn rules(&self) -> Result<Option<Rules>, Refusal> {
        self.log.follow().await?;
        Ok(self.store.state.read().settings.rules.clone())
    }
}
