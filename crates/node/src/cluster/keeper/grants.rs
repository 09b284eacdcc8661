//! Keeps a keeper's grants confirmed, publishes its revocations, and checks and logs its clients'
//! requests.

use {
    super::{INTERVAL, Keeper, Refusal, wire::Request},
    crate::cluster::client::follow_permits,
    core::fmt,
    mosaik_peers::{
        credentials::{Access, MAX_QUESTIONS, Notice, Question, Verdicts},
        peer::{PeerEntry, PeerInfo},
        util::{GroupId, inspection::node},
    },
    mosaik_state::cluster::grants::{Kind, Need, Target},
    std::sync::Arc,
    tokio::time::{Instant, sleep, timeout},
};

impl Keeper {
    pub fn access(&self) -> Option<&Arc<Access>> {
        self.node.discovery.access()
    }

    /// Returns whether the registry admits only certain nodes, so that it may hold keys.
    pub fn is_gated(&self) -> bool {
        self.locator.has_rule()
    }

    fn has_all_revocations(&self) -> bool {
        self.access()
            .is_some_and(|access| access.was_confirmed() && access.doubted_before().is_none())
    }

    fn notice(&self) -> Notice {
        let is_complete = self.has_all_revocations();
        let grants = &self.state.borrow().grants;
        Notice {
            revision: grants.revision,
            revoked: grants.revoked.clone(),
            is_complete,
        }
    }

    /// Returns the entries of this node and of the keepers that it is connected to.
    pub fn running_entries(&self) -> Vec<PeerInfo> {
        let (discovery, keepers) = (&self.node.discovery, self.keepers());
        let others = self
            .connected()
            .into_iter()
            .filter(|peer| keepers.contains(&node(peer)));
        others
            .filter_map(|peer| discovery.entry(&peer))
            .chain([discovery.my_info()])
            .collect()
    }

    /// Catches up with the registry. The grants lapse if that keeps failing.
    async fn confirm_grants(&self, access: &Access) {
        let asked = Instant::now();
        if self.barrier().await.is_ok() && self.has_begun_epoch() {
            access.learn(&self.notice());
            let has_lapsed = !access.is_confirmed();
            access.confirm(asked);
            if has_lapsed {
                self.changed.send_replace(());
            }
        }
    }

    /// Catches up with changes of grants that another server has just acknowledged. The timeout
    /// keeps a request from waiting for an election.
    pub(crate) async fn catch_up(&self) {
        if let Some(access) = self.access().filter(|access| access.enforces()) {
            drop(Box::pin(timeout(INTERVAL, self.confirm_grants(access))).await);
        }
    }

    pub(super) async fn follow_grants(&self) {
        let Some(access) = self.access() else { return };
        let confirming = async {
            loop {
                tokio::join!(
                    self.confirm_grants(access),
                    sleep(if access.is_confirmed() {
                        INTERVAL
                    } else {
                        INTERVAL / 10
                    })
                );
            }
        };
        let publishing = async {
            let (mut state, mut published) = (self.state.clone(), (0, false));
            let mut confirmed = self.changed.subscribe();
            loop {
                let revision = state.borrow_and_update().grants.revision;
                if (revision, self.has_all_revocations()) == published {
                    tokio::select! {
                        changed = state.changed() => if changed.is_err() { return },
                        Ok(()) = confirmed.changed() => {}
                    }
                    continue;
                }
                let notice = self.notice();
                self.node.discovery.replace_ticket(notice.ticket());
                access.learn(&notice);
                published = (notice.revision, notice.is_complete);
                // Limit the rate of notices, because every node receives each one.
                sleep(INTERVAL / 2).await;
            }
        };
        let permitting = follow_permits(access, |questions| async move {
            self.verdicts(&questions).await.ok()
        });
        tokio::join!(confirming, publishing, permitting);
    }

    /// Returns which services may use a node's streams and functions. The verdicts must reflect
    /// every acknowledged change, because the node caches them until a notice has another revision.
    pub(super) async fn verdicts(&self, questions: &[Question]) -> Result<Verdicts, Refusal> {
        if questions.len() > MAX_QUESTIONS {
            return Err(Refusal::rejected("the request has too many questions", ""));
        }
        self.refresh().await?;
        if !self.has_all_revocations() {
            return Err(Refusal::temporary(
                "the server has not confirmed the grants",
            ));
        }
        let grants = &self.state.borrow().grants;
        let is_granted =
            |asked: &Question| grants.allows(&asked.service, asked.need, &asked.target());
        Ok(Verdicts {
            revision: grants.revision,
            are_granted: questions.iter().map(is_granted).collect(),
        })
    }

    /// Succeeds if the node has no credentials, or `peer` has the right `need` on `target`.
    pub async fn permit(
        &self,
        peer: &PeerEntry,
        need: Need,
        target: &Target,
    ) -> Result<(), Refusal> {
        let Some(access) = self
            .access()
            .filter(|access| access.decide(peer, need, target).is_err())
        else {
            return Ok(());
        };
        self.catch_up().await;
        Ok(access.check(peer, need, target)?)
    }

    /// Returns whether `peer` has a right on an object that the registry lists. Refresh the
    /// registry first.
    pub fn allows(&self, peer: &PeerEntry, need: Need, group: &GroupId) -> bool {
        self.access()
            .is_none_or(|access| access.preview(peer, need, &self.target(group)).is_ok())
    }

    pub fn target(&self, group: &GroupId) -> Target {
        self.state
            .borrow()
            .target(group)
            .unwrap_or_else(|| Target::nameless(group))
    }

    /// Checks a request to keep a group, and returns which of the client's commands would be
    /// refused.
    pub(super) async fn permit_keeping(
        &self,
        group: &GroupId,
        request: &Request,
        client: &PeerEntry,
    ) -> Result<Vec<(Need, String)>, Refusal> {
        let Some(access) = self.access() else {
            return Ok(Vec::new());
        };
        if request.has_replica {
            self.catch_up().await;
        }
        let asked = Target::described(group, &request.description);
        let lacks_name = !request.description.is_empty() && asked.is_nameless();
        let target = match self.state.borrow().target(group) {
            None => asked,
            // The collection's first client had only its id. The registry is about to learn the
            // name.
            Some(recorded)
                if recorded.id == asked.id
                    && recorded.kind == asked.kind
                    && recorded.is_nameless() =>
            {
                asked
            }
            Some(recorded) if recorded.id == asked.id && recorded.kind != Kind::Topic => recorded,
            // Groups' ids are public, so a refusal must not reveal their names.
            Some(_) => Target::nameless(group),
        };
        if let Err(mut refusal) = self.permit(client, Need::Read, &target).await {
            if refusal.is_final() && lacks_name && target.is_nameless() {
                refusal.remedy.push_str(
                    " No prefix covers a collection that is known only by its id: when you open it, pass the name itself, of at most 256 bytes.",
                );
            }
            return Err(refusal);
        }
        if !request.has_replica {
            return Ok(Vec::new());
        }
        access.check_replica(client, true)?;
        Ok(Need::OF_COMMANDS
            .into_iter()
            .filter_map(|need| {
                Some((
                    need,
                    access.preview(client, need, &target).err()?.to_string(),
                ))
            })
            .collect())
    }

    /// Logs who has made an administrative change.
    pub fn audit(&self, peer: &PeerEntry, change: fmt::Arguments<'_>) {
        let holder = self.access().and_then(|access| access.holder(peer));
        let who = holder.map_or_else(
            || "a node".to_owned(),
            |(holder, id)| format!("{holder} (credentials {id})"),
        );
        tracing::info!(target: "mosaik::audit", peer = %peer.id().fmt_short(), "{who} {change}");
    }
}
