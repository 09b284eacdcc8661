//! Finds and describes the problems of nodes that have a role.

use {
    super::{
        Keeper, Refusal, Role,
        refusals::{show, starting},
    },
    mosaik_groups::{GroupStatus, Overview, Shared, Standing},
    mosaik_peers::{
        credentials::Refused,
        tickets::Denial,
        util::inspection::{node, problem_kind},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_protocol::founding::Bar,
};

pub(super) fn names(nodes: impl Iterator<Item = Digest>) -> Option<String> {
    let names: Vec<_> = nodes.take(8).map(|id| id.short().to_string()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn has_leader(group: &Overview) -> bool {
    group.shared.leader().is_some()
}

/// Fails if `bar` keeps this node from founding the group.
fn check_bar(group: &Shared, bar: Bar) -> Result<(), Refusal> {
    match group.blocked.borrow().reason(bar) {
        Some(reason) => Err(Refusal::unavailable(reason.detail.clone(), &reason.remedy)),
        None => Ok(()),
    }
}

impl Keeper {
    pub(super) fn report(&self, groups: &[Overview], keepers: &[Digest]) {
        let registry = self.check_registry().err();
        let running = self.running();
        let is_repairing = self.planning.outlook.borrow().has_newcomer;
        for group in groups {
            let error = |kind, refusal| show(group, kind, true, refusal);
            let warning = |kind, refusal| show(group, kind, false, refusal);
            let is_registry = group.id() == self.registry.id();
            if is_registry {
                self.report_plan(group);
                // This is only a warning while some group works, as when voters become keepers one
                // at a time.
                let is_error = registry.is_some()
                    && (!super::kept(&self.node.groups).iter().any(has_leader)
                        || self.wrong_keeper_count().is_some());
                show(
                    group,
                    problem_kind::WAITING_FOR_KEEPERS,
                    is_error,
                    registry.clone(),
                );
                error(
                    problem_kind::FURTHER_KEEPER,
                    self.check_listed(keepers).err(),
                );
                warning(problem_kind::NUMBER_OF_KEEPERS, self.outdated_role(keepers));
                error(problem_kind::NOT_KEPT, self.host_failure());
                warning(problem_kind::OVERDUE_BACKUP, self.overdue_backup());
                warning(problem_kind::FULL_PREFIX, self.full_prefixes());
                error(problem_kind::RESTORED_GRANTS, self.restored_grants());
                // Delay the problem on a keeper without a majority, which may be about to follow
                // the others.
                let dispute = self.dispute().map(|why| why.final_if(has_leader(group)));
                error(problem_kind::SECOND_CLUSTER, dispute);
                error(problem_kind::UNQUALIFIED_KEEPER, self.check_rule().err());
            } else {
                // Skip the groups that report their own cause: a stall if they have a history, or a
                // name conflict.
                let wait = (!group.shared.has_history()
                    && group.shared.blocked.borrow().namesake().is_none())
                .then(|| registry.clone().or_else(|| self.check_group(group).err()));
                error(
                    problem_kind::WAITING_FOR_KEEPERS,
                    wait.flatten()
                        .or_else(|| self.check_recovered(group).err())
                        .or_else(|| self.check_quorum(group).err().filter(|_| has_leader(group))),
                );
                warning(
                    problem_kind::WRITER_WITHOUT_A_ROLE,
                    self.without_role(group),
                );
            }
            // A keeper that is down is reported once, for the registry. The plan shows a new
            // server's progress, and the holders that have yet to get their votes.
            let placed = self.state.borrow().placed(group.id()).map(<[_]>::to_vec);
            let lacks_votes = |holders: &Vec<Digest>| {
                self.leads(group) && self.live_voters(group).len() < holders.len()
            };
            let placed =
                placed.map(|holders| Some(holders).filter(lacks_votes).unwrap_or_default());
            let expected = placed
                .as_deref()
                .unwrap_or(keepers)
                .iter()
                .filter(|id| is_registry || !is_repairing && running.contains(id));
            warning(problem_kind::MISSING_KEEPER, self.missing(group, expected));
        }
    }

    /// Returns this node and the others that it is connected to in the registry.
    pub fn running(&self) -> Vec<Digest> {
        self.connected().iter().map(node).chain([self.id]).collect()
    }

    pub(super) fn host_failure(&self) -> Option<Refusal> {
        self.host()?.failure()
    }

    /// Reports a restore or recovery until the grants are confirmed. Even a backup without any
    /// grant may lack revocations.
    pub fn restored_grants(&self) -> Option<Refusal> {
        self.access()?.doubted_before()?;
        Some(Refusal::rejected(
            "the cluster has been restored or recovered, which may have rolled back grants and revocations, so services' and admins' files from before that are refused",
            "With a server's file or a newly issued admin's, check `mosaik grants`, repeat the missing revocations, and then run `mosaik grants --confirm`.",
        ))
    }

    pub fn full_prefixes(&self) -> Option<Refusal> {
        let (access, limits) = (self.access()?, &self.state.borrow().grants.limits);
        let full = limits
            .iter()
            .filter(|(pattern, max)| access.usage(pattern).bytes >= max.bytes);
        let full: Vec<_> = full
            .take(8)
            .map(|(pattern, _)| format!("{pattern:?}"))
            .collect();
        if full.is_empty() {
            return None;
        }
        Some(Refusal::rejected(
            format!("writes that add data to {} fail", full.join(", ")),
            "Remove entries, lower a topic's retention, or raise the limit with `mosaik limit`.",
        ))
    }

    /// Returns why the nodes that are present must not found a registry.
    pub(super) fn wrong_keeper_count(&self) -> Option<Refusal> {
        let of = self
            .role
            .keepers()
            .filter(|_| self.registry.status().lineage.is_none())?;
        let peers: Vec<_> = self
            .registry
            .bonds()
            .iter()
            .map(|bond| bond.peer())
            .collect();
        let declared = peers
            .iter()
            .filter_map(|peer| Some((peer.id(), Role::advertised_by(peer)?.keepers()?)));
        let detail = match declared.filter(|(_, theirs)| *theirs != of).min() {
            Some((peer, theirs)) => format!(
                "keeper {} declares {of} keepers, but {} declares {theirs}",
                self.id.short(),
                peer.fmt_short()
            ),
            None if self.location_chooses_cluster() => return None,
            // Each server joins one registry, which takes N of them, so fewer than 2N cannot form
            // two.
            None if self.has_planner() && peers.len() + 1 < 2 * of as usize => {
                return None;
            }
            None if peers.len() >= of as usize => format!(
                "{} keepers are running, but their role declares {of}",
                peers.len() + 1
            ),
            None => return None,
        };
        Some(Refusal::unavailable(
            detail,
            if self.has_planner() {
                "Start fewer than twice N servers, each with the role server:N. Add the others once those are ready."
            } else {
                "Start exactly N keepers, each with the role keeper:N."
            },
        ))
    }

    /// Fails if another keeper refuses this node. A refusal by any other node does not count.
    pub(super) fn check_admitted(&self) -> Result<(), Refusal> {
        let refuser = self.registry.status().refused_by.as_ref().map(node);
        match refuser.filter(|keeper| self.state.borrow().keepers.contains(keeper)) {
            None => Ok(()),
            Some(keeper) => Err(Refusal::unavailable(
                format!(
                    "keeper {} is running, but its rule for keepers refuses this node",
                    keeper.short()
                ),
                "Correct this node's ticket, or the others' --keeper-id or --require-keeper-ticket. Do not recover.",
            )),
        }
    }

    /// Fails if this node's credentials are invalid, or it has no leader and refuses those of
    /// another keeper.
    fn check_credentials(&self) -> Result<(), Refusal> {
        let Some(access) = self.access() else {
            return Ok(());
        };
        let status = self.registry.status();
        let voters = status.voters().filter(|_| status.leader.is_none());
        match access.separation(voters.map(|voter| voter.peer)) {
            Some(Refused::Denied { detail, remedy, .. }) => {
                Err(Refusal::unavailable(detail, &remedy))
            }
            _ => Ok(()),
        }
    }

    /// Fails if this node does not meet its own rule for keepers, or the others'.
    pub(super) fn check_rule(&self) -> Result<(), Refusal> {
        self.check_credentials()?;
        match self
            .is_gated()
            .then(|| self.rule.admit_now(&self.node.discovery.my_info()))
        {
            Some(Err(why)) if why != Denial::UNDECIDED && why != Denial::PENDING => {
                Err(Refusal::unavailable(
                    format!("this node does not meet its own rule for keepers ({why})"),
                    "Give it a valid keeper's ticket, or add its id to --keeper-id everywhere.",
                ))
            }
            _ => self.check_admitted(),
        }
    }

    pub(super) fn check_registry(&self) -> Result<(), Refusal> {
        let status = self.registry.status();
        if status.leader.is_some() && !self.keepers().is_empty() {
            return Ok(());
        }
        // The status has no incarnation until the member has loaded its store. The missing lineage
        // then does not mean that the server is blank.
        if status.incarnation == 0 && !self.started_blank {
            return Err(match &status.halted {
                None => starting(),
                Some(halted) => Refusal::unavailable(
                    format!("the keepers' registry did not start on this node: {halted}"),
                    "Check this node's data directory and disk.",
                ),
            });
        }
        if status.leader.is_none()
            && let Some(other) = self.node.discovery.incompatible_peer()
        {
            return Err(Refusal::unavailable(
                format!(
                    "the keepers' registry has no leader, and {}",
                    other.detail()
                ),
                other.remedy(),
            ));
        }
        if status.lineage.is_none()
            && let Some(refusal) = self.location_forbids_founding()
        {
            return Err(refusal);
        }
        if let Some(cluster) = self.pinned.filter(|_| status.lineage.is_none()) {
            return Err(Refusal::unavailable(
                format!("this server has no data, and waits for cluster {cluster}"),
                "Check that its data directory is mounted, and start the cluster's other servers. To found a new cluster, leave out --cluster (MOSAIK_CLUSTER).",
            ));
        }
        let (running, of) = (
            self.running().len(),
            self.role.keepers().unwrap_or_default(),
        );
        let registry = self.registry.shared();
        check_bar(&registry, Bar::StoredElsewhere)?;
        // With fewer servers running, the silent seeds are probably just the missing servers.
        if running >= of as usize {
            check_bar(&registry, Bar::SilentSeeds)?;
        }
        Err(self.wrong_keeper_count().unwrap_or_else(|| match status.lineage {
            Some(_) if status.leader.is_none() && self.are_all_connected(&status) => Refusal::unavailable("the keepers' registry has no leader", "All keepers are connected, and may only be busy. Check their load and disks."),
            Some(_) if status.leader.is_none() => Refusal::unavailable("the keepers' registry has no leader", "Start or reconnect a majority of the keepers. If a majority has lost its data, see `mosaik keeper recover`."),
            lineage if lineage.is_some() || running >= of as usize => starting(),
            _ => Refusal::unavailable(
                format!("the keepers' registry has not formed: {running} of {of} keepers are present"),
                "Start or reconnect the others, and check their network keys, tickets and ids. The first start needs all keepers.",
            ),
        }))
    }

    /// Returns whether all voters of the registry are connected, and have their data.
    fn are_all_connected(&self, status: &GroupStatus) -> bool {
        let running = self.running();
        status.lost_voters.is_empty()
            && status
                .stall
                .as_ref()
                .is_none_or(|stall| stall.missing.is_empty())
            && status
                .voters()
                .all(|voter| running.contains(&node(&voter.peer)))
    }

    pub(super) fn check_group(&self, group: &Overview) -> Result<(), Refusal> {
        if has_leader(group) {
            return Ok(());
        }
        if self.exists(group.id()) {
            return Err(Refusal::unavailable(
                "the group exists, but has no leader",
                "Start or reconnect the nodes that have its data.",
            ));
        }
        self.check_group_limit()?;
        self.check_machine_name(group)?;
        check_bar(&group.shared, Bar::StoredElsewhere)?;
        Err(match self.role {
            Role::Adopting { .. } => Refusal::unavailable(
                "the keepers are adopting, so they found no new group",
                "Start the nodes that have its data. Once all of them have had a role, restart the keepers as keeper:N.",
            ),
            _ => Refusal::unavailable(
                "too few keepers have opened the group",
                "Start or replace missing keepers. Keepers that are not servers must open it themselves.",
            ),
        })
    }

    pub(super) fn check_listed(&self, keepers: &[Digest]) -> Result<(), Refusal> {
        if keepers.is_empty() || keepers.contains(&self.id) || self.is_automatic() {
            return Ok(());
        }
        let id = self.id.short();
        Err(Refusal::unavailable(
            format!(
                "this node is not one of the {} keepers, so it gains no vote",
                keepers.len()
            ),
            &format!(
                "Run `mosaik keeper replace OLD {id}` or `mosaik keeper add {id}`. If the node is retired, stop it."
            ),
        ))
    }

    fn outdated_role(&self, keepers: &[Digest]) -> Option<Refusal> {
        let (role, count) = (self.role, keepers.len());
        (keepers.contains(&self.id) && role.keepers() != Some(count as u32)).then(|| {
            Refusal::unavailable(
                format!("this node's role is {role}, but there are {count} keepers"),
                "Correct the role. After a loss of disks, too low a number could found a second registry.",
            )
        })
    }

    /// Returns whether this node leads `group`. Only the leader reports on members, because only it
    /// is connected to all of them.
    pub(super) fn leads(&self, group: &Overview) -> bool {
        group.shared.leader().as_ref().map(node) == Some(self.id)
    }

    fn without_role(&self, group: &Overview) -> Option<Refusal> {
        let members = self
            .leads(group)
            .then(|| group.shared.status.lock().members.clone())?;
        let writers = members
            .iter()
            .filter(|member| member.standing != Standing::Observer);
        let entries = writers.filter_map(|member| self.node.discovery.entry(&member.peer));
        let names = names(
            entries
                .filter(|entry| Role::advertised_by(entry).is_none())
                .map(|entry| node(entry.id())),
        )?;
        Some(Refusal::unavailable(
            format!("{names} could found the group again when cut off from the keepers"),
            "Restart those nodes with the role `client`.",
        ))
    }

    fn missing<'a>(
        &self,
        group: &Overview,
        expected: impl Iterator<Item = &'a Digest>,
    ) -> Option<Refusal> {
        let voters = self.leads(group).then(|| self.live_voters(group))?;
        let names = names(expected.copied().filter(|id| !voters.contains(id)))?;
        Some(Refusal::unavailable(
            format!("the group lacks the vote of {names}"),
            if self.is_automatic() && self.is_paused() {
                "Repairs are paused. Start that server, or run `mosaik keeper resume`. Stop no other."
            } else if self.is_automatic() {
                "Start that server or a new one, and stop no other."
            } else {
                "Start or reconnect that keeper, and stop no other. If it is gone for good, or was left out \
             of a recovery, use `mosaik keeper replace`."
            },
        ))
    }

    /// Returns whether exactly its holders vote in `group`, and all are connected.
    pub fn is_steady(&self, group: &Overview) -> bool {
        let (listed, live) = (self.holders(group.id()), self.live_voters(group));
        let status = group.shared.status.lock();
        status.is_membership_committed
            && status.voters().count() == listed.len()
            && listed.iter().all(|server| live.contains(server))
    }

    /// Returns the voters that are this node or connected to it.
    pub(super) fn live_voters(&self, group: &Overview) -> Vec<Digest> {
        let status = group.shared.status.lock().clone();
        let live = status.voters().filter(|voter| {
            if node(&voter.peer) == self.id {
                return voter.incarnation == status.incarnation;
            }
            group.shared.bonds.silence(&voter.peer).is_none()
                && !status.lost_voters.contains(&voter.peer)
        });
        live.map(|voter| node(&voter.peer)).collect()
    }
}
