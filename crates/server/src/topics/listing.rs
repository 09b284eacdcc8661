//! Lists the topics that a client may see, whichever servers hold them.

use {
    super::{TopicServer, log::Log},
    crate::forwarding::{Finding, ForwardedRequest, unexpected},
    futures::future::try_join_all,
    mosaik_peers::{
        peer::PeerInfo,
        util::{GroupId, inspection::report::TopicReport},
    },
    mosaik_state::cluster::grants::Need,
    mosaik_topics::{
        state::{Rules, root},
        wire::{Answer, Refusal},
    },
    std::collections::BTreeMap,
};

impl TopicServer {
    /// Returns the report and the rules of each of these topics that has been created.
    pub(crate) async fn own_reports(
        &self,
        names: &[String],
    ) -> Result<Vec<(TopicReport, Rules)>, Refusal> {
        let mut replicas = Vec::new();
        for name in names {
            replicas.extend(match self.get(name) {
                None => self.find(name).await?,
                found => found,
            });
        }
        let logs = replicas
            .iter()
            .map(|replica| (replica.store.log, &replica.log));
        let logs: BTreeMap<_, _> = logs.collect();
        try_join_all(logs.into_values().map(Log::refresh)).await?;
        let mut reports = Vec::new();
        for replica in replicas {
            let name = &replica.store.name;
            let rules = if root(name) == name {
                replica.store.state.read().settings.rules.clone()
            } else {
                match self.own_rules(name).await {
                    Err(refusal) if refusal.is_final() => None,
                    rules => rules?,
                }
            };
            reports.extend(
                Some(replica.report())
                    .filter(|report| report.exists)
                    .zip(rules),
            );
        }
        Ok(reports)
    }

    /// Like [`Self::own_reports`], for the topics of one group.
    async fn reports(
        &self,
        group: GroupId,
        names: Vec<String>,
    ) -> Result<Vec<(TopicReport, Rules)>, Refusal> {
        if self.node.keeper.is_holder(&group) {
            return self.own_reports(&names).await;
        }
        let first = names[0].clone();
        let why = match self
            .forwarder
            .run(&group, ForwardedRequest::Topics(names))
            .await
        {
            Ok(Finding::Topics(reports)) => return Ok(reports),
            Ok(_) => unexpected(),
            Err(why) => why,
        };
        Err(Refusal::offline(format!(
            "the list would lack the topic {first:?}: {why}"
        )))
    }

    pub(super) async fn list(&self, client: &PeerInfo) -> Result<Answer, Refusal> {
        let keeper = &self.node.keeper;
        keeper.refresh().await?;
        let listed: Vec<_> = {
            let state = keeper.state.borrow();
            let ids = state.descriptions.keys();
            ids.filter_map(|id| Some((*id, state.group_of(id), state.topic_name(id)?.to_owned())))
                .collect()
        };
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (id, group, name) in listed {
            if keeper.exists(&id) && keeper.allows(client, Need::See, &id) {
                groups.entry(group).or_default().push(name);
            }
        }
        let parts = groups
            .into_iter()
            .map(|(group, names)| self.reports(group, names));
        let all = try_join_all(parts.collect::<Vec<_>>())
            .await?
            .into_iter()
            .flatten();
        let visible = all.map(|(report, rules)| async move {
            match self.check_client(&rules, Need::See, client).await {
                Ok(()) => Ok(Some(report)),
                Err(refusal) if refusal.is_final() => Ok(None),
                Err(refusal) => Err(refusal),
            }
        });
        let visible = try_join_all(visible.collect::<Vec<_>>()).await?;
        let mut reports: Vec<_> = visible.into_iter().flatten().collect();
        reports.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Answer::Reports(reports))
    }
}
