//! What operators ask of a keeper: its view, and changes to the list of keepers.

use {
    super::{Keeper, Refusal, Role, kept, registry::Command, role::MAX_KEEPERS, wire::MAX_BATCH},
    crate::cluster::{KeeperNode, KeepersOverview, KeptGroup},
    core::{fmt, time::Duration},
    mosaik_groups::{Overview, keeping::HostingMode},
    mosaik_peers::{
        peer::PeerInfo,
        util::{
            PeerId,
            inspection::{millis, node, problem_kind, report::Subject},
            report,
        },
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::{MachineDescription, roster::Amendment},
    std::collections::BTreeMap,
};

/// Marks a refusal as final, which tells the caller that the change has certainly not happened.
fn not_attempted(refusal: Refusal) -> Refusal {
    refusal.final_if(true)
}

impl Keeper {
    pub(crate) fn overview(&self) -> KeepersOverview {
        let running = self.running();
        let problem = self.check_registry().err();
        let dispute = self.dispute().map(|refusal| refusal.to_string());
        let (identity, is_superseded) = (self.identity(), self.superseded_by().is_some());
        let refusal = self.check_admitted().err();
        let status = self.registry.status();
        let fork = status.problem(problem_kind::FORKED_GROUP);
        let fork =
            fork.map(|problem| format!("the keepers' registry exists twice: {}", problem.detail));
        let plan = self.has_planner().then(|| self.plan());
        // A topic's state is locked before the registry's, never after it.
        let open = kept(&self.node.groups).into_iter();
        let open: Vec<_> = open
            .map(|group| (group.shared.topic_summaries(), group))
            .collect();
        let catalog = self.node.discovery.catalog();
        let state = self.state.borrow();
        let nodes = state.nodes.iter().cloned().map(|(id, name)| KeeperNode {
            node: report!(Subject { id, name }),
            is_listed: state.keepers.contains(&id),
            is_running: running.contains(&id),
        });
        let unopened = |id, exists| {
            (
                id,
                KeptGroup {
                    group: report!(Subject { id }),
                    exists,
                    ..KeptGroup::default()
                },
            )
        };
        let mut groups: BTreeMap<_, _> = state
            .origins
            .keys()
            .filter(|id| state.assigns(&self.id, id))
            .map(|id| unopened(*id, true))
            .collect();
        for (topics, Overview { config, shared, .. }) in open {
            let exists = shared.has_history() || groups.contains_key(config.group_id());
            let (status, holders) = (shared.status.lock(), state.holders(config.group_id()));
            let is_settled = status.leader.is_some()
                && status.is_membership_committed
                && !status.is_joint
                && status.lost_voters.is_empty()
                && status.voters().count() == holders.len()
                && status
                    .voters()
                    .all(|voter| holders.contains(&node(&voter.peer)));
            let has_leader = status.leader.is_some();
            let kind = match config.hosting_mode {
                HostingMode::Machine(_) => MachineDescription::KIND,
                _ => config.kind(),
            };
            let group = KeptGroup {
                group: config.subject(),
                kind: Some(kind.to_owned()),
                exists,
                has_leader,
                is_settled: is_settled
                    && topics
                        .iter()
                        .all(|topic| topic.report.incomplete.is_empty()),
            };
            groups.insert(*config.group_id(), group);
            groups.extend(topics.into_iter().map(|topic| {
                let row = KeptGroup {
                    group: topic.subject,
                    kind: Some("topic".to_owned()),
                    exists,
                    has_leader,
                    is_settled: is_settled && topic.report.incomplete.is_empty(),
                };
                (row.group.id, row)
            }));
        }
        // List the groups of nodes without a role too, because ending an adoption now would leave
        // them behind.
        let roleless = catalog
            .peers()
            .filter(|peer| Role::advertised_by(peer).is_none());
        let unknown =
            roleless.flat_map(|peer| peer.groups().iter().filter(|id| !peer.observes(id)));
        let unknown: Vec<_> = unknown
            .filter(|id| !groups.contains_key(*id))
            .take(MAX_BATCH)
            .collect();
        groups.extend(unknown.into_iter().map(|id| unopened(*id, false)));
        KeepersOverview {
            nodes: nodes
                .filter(|node| node.is_running || state.is_in_service(&node.node.id))
                .collect(),
            groups: groups.into_values().collect(),
            is_refused: refusal.is_some(),
            problem: refusal
                .or(problem)
                .map(|refusal| refusal.to_string())
                .or(fork
                    .into_iter()
                    .chain(dispute)
                    .reduce(|fork, dispute| format!("{fork}; {dispute}"))),
            cluster: identity.map(|identity| super::ClusterId(identity.cluster).to_string()),
            is_superseded,
            registry: Some(*self.registry.id()),
            plan,
            stalled_elsewhere: Vec::new(),
        }
    }

    /// Returns the other members of the registry that are connected.
    pub fn connected(&self) -> Vec<PeerId> {
        self.registry.bonds().all_peers()
    }

    /// Logs a change that `client` has asked for. Without a client, the request came through the
    /// control socket.
    fn audit_order(&self, client: Option<&PeerInfo>, change: fmt::Arguments<'_>) {
        if let Some(client) = client {
            self.audit(client, change);
        } else {
            tracing::info!(target: "mosaik::audit", "an operator on this machine {change}");
        }
    }

    /// Suspends the planner for `time`. Zero resumes it.
    pub(crate) async fn pause(
        &self,
        time: Duration,
        client: Option<&PeerInfo>,
    ) -> Result<(), Refusal> {
        self.refresh().await.map_err(not_attempted)?;
        self.execute(Command::Roster(Amendment::Pause(millis(time))))
            .await?;
        match millis(time).div_ceil(1_000) {
            0 => self.audit_order(client, format_args!("resumed repairs")),
            seconds => self.audit_order(client, format_args!("paused repairs for {seconds} s")),
        }
        Ok(())
    }

    /// Makes the objects with a name or prefix require a tag of their servers, or none.
    pub(super) async fn require_tag(
        &self,
        objects: String,
        tag: Option<String>,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        if !self.is_automatic() {
            return Err(Refusal::rejected(
                "only servers with the role server:N place objects",
                "Restart each server with that role.",
            ));
        }
        let checked = self.state.borrow().check_tag_rule(&objects, tag.as_deref());
        checked.map_err(|why| Refusal::rejected(why, "Nothing was changed"))?;
        let rule = Amendment::RequireTag(objects.clone(), tag.clone());
        self.execute(Command::Roster(rule)).await?;
        if self.state.borrow().placement.tags.get(&objects) != tag.as_ref() {
            return Err(Refusal::temporary(
                "another command has changed the rules meanwhile",
            ));
        }
        match tag {
            Some(tag) => self.audit(
                client,
                format_args!("required the tag {tag:?} for {objects:?}"),
            ),
            None => self.audit(client, format_args!("required no tag for {objects:?}")),
        }
        Ok(())
    }

    pub(crate) async fn change(
        &self,
        added: Option<Digest>,
        retired: Option<Digest>,
        client: Option<&PeerInfo>,
    ) -> Result<(), Refusal> {
        self.commit_change(added, retired).await?;
        for (verb, server) in [("added", added), ("retired", retired)] {
            if let Some(server) = server {
                self.audit_order(client, format_args!("{verb} server {}", server.short()));
            }
        }
        Ok(())
    }

    /// Validates and commits a change of the servers. Under `server:N`, their number only moves
    /// towards N, so a retired server may have to wait for its replacement.
    async fn commit_change(
        &self,
        added: Option<Digest>,
        retired: Option<Digest>,
    ) -> Result<(), Refusal> {
        self.check_registry().map_err(not_attempted)?;
        let inability = match &added {
            Some(spare) => self.inability(spare).await,
            None => None,
        };
        let (from, running) = (self.keepers(), self.running());
        let staying = from.iter().copied().filter(|id| Some(*id) != retired);
        let to: Vec<_> = staying.chain(added).collect();
        let is_automatic = self.state.borrow().is_automatic();
        let copies = |id: &Digest| {
            self.state
                .borrow()
                .roster
                .copies
                .get(id)
                .map(|copies| *copies as usize)
        };
        // A holder that is not among the keepers needs no successor in their list, because the
        // planner moves its groups.
        let is_unlisted_holder =
            |id: &Digest| !from.contains(id) && self.state.borrow().is_in_service(id);
        if let Some(old) = retired.filter(is_unlisted_holder) {
            return self.execute(Command::Roster(Amendment::Retire(old))).await;
        }
        if let Some(old) = retired
            .filter(|id| is_automatic && added.is_none() && self.state.borrow().is_enrolled(id))
            && (to == from || to.is_empty() || to.iter().any(|id| copies(id) > Some(to.len())))
        {
            return self.execute(Command::Roster(Amendment::Retire(old))).await;
        }
        let objection = if added.is_some_and(|id| from.contains(&id)) {
            "the node to add is a keeper already"
        } else if retired.is_some_and(|id| !from.contains(&id)) {
            "the node to retire is no keeper"
        } else if added
            .is_some_and(|id| !running.contains(&id) || !self.state.borrow().is_enrolled(&id))
        {
            "the node to add must be running with the role of a keeper"
        } else if is_automatic && added.is_some_and(|id| copies(&id) < Some(to.len())) {
            &format!(
                "the node to add needs the role server:N with an N of at least {}; spares need no command",
                to.len()
            )
        } else if let Some(why) = inability {
            &format!("the node to add {why}")
        } else if !(1..=MAX_KEEPERS as usize).contains(&to.len()) {
            &format!("there must be 1 to {MAX_KEEPERS} keepers")
        } else if retired.is_some_and(|id| running.contains(&id))
            && 2 * to.iter().filter(|id| running.contains(id)).count() <= to.len()
        {
            "the running keepers would have no majority: start or replace the missing ones first"
        } else {
            let command = if is_automatic {
                Command::Roster(Amendment::List {
                    from,
                    to: to.clone(),
                })
            } else {
                Command::Change {
                    from,
                    to: to.clone(),
                }
            };
            self.execute(command).await?;
            if self.keepers() == to {
                return Ok(());
            }
            "another command has changed the keepers meanwhile"
        };
        Err(Refusal::rejected(objection, "Nothing was changed"))
    }
}
