//! [`Registrar`]: asks the keepers to keep the node's groups, and reports why they do not.

use {
    super::{
        ClusterId, Copies, INTERVAL, Locator, Refusal,
        copies::Note,
        kept, redialing,
        refusals::show,
        role::MAX_KEEPERS,
        wire::{MAX_BATCH, Reply, Request},
    },
    crate::subsystems::Subsystems,
    core::{sync::atomic::Ordering, time::Duration},
    futures::{StreamExt, stream},
    mosaik_groups::{
        GroupConfig, Groups, Overview, Role,
        keeping::RoleState,
        peer_policy::{PeerPolicy, Side},
    },
    mosaik_peers::{
        credentials::Access,
        util::{GroupId, impl_debug, inspection::problem_kind},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::Founding,
    mosaik_state::cluster::{Stamp, grants::Need},
    parking_lot::Mutex,
    std::{collections::BTreeMap, io, sync::Arc},
    tokio::time::{Instant, sleep},
};

/// How often the keepers are asked about a group that works.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const MAX_CONCURRENT: usize = 32;

pub struct Registrar {
    locator: Arc<Locator>,
    groups: Groups,
    access: Option<Arc<Access>>,
    copies: Copies,
    /// The generations that private copies may join. A copy is *private* if it has a history that
    /// the keepers lack. No drop applies to it until the keepers have that history.
    invited: Mutex<BTreeMap<GroupId, Note>>,
}

impl_debug! { Registrar { .. } }

pub(in crate::cluster) fn start(
    node: &Subsystems,
    locator: &Arc<Locator>,
    copies: Copies,
) -> Arc<Registrar> {
    let (access, tasks) = (node.discovery.access().cloned(), node.discovery.tasks());
    node.groups.take_role(true, access.clone());
    let client = Arc::new(Registrar {
        locator: Arc::clone(locator),
        groups: node.groups.clone(),
        access,
        copies,
        invited: Mutex::default(),
    });
    let this = Arc::clone(&client);
    tasks.spawn(async move {
        tokio::join!(this.set_first_policies(), this.run());
    });
    tasks.spawn(redialing::run(node.discovery.clone()));
    client
}

impl Registrar {
    fn peer_policy(&self, group: &GroupId) -> PeerPolicy {
        let invited = || self.invited.lock().get(group).copied();
        let stamp = self
            .copies
            .note(group)
            .or_else(invited)
            .map(|(cluster, generation)| {
                let epoch = self
                    .locator
                    .handshake_stamp(None)
                    .map_or_default(|stamp| stamp.epoch);
                Stamp {
                    cluster,
                    epoch,
                    generation: Some(generation),
                }
            });
        PeerPolicy {
            grants: self.access.as_ref().map(|access| access.version()),
            ..PeerPolicy::of(Side {
                is_keeper: false,
                stamp,
            })
        }
    }

    /// Gives each new member its first policy, so that it can bond without waiting for a keeper.
    /// Other nodes may still keep its group.
    async fn set_first_policies(&self) {
        let mut joins = self.groups.joins();
        loop {
            for group in kept(&self.groups)
                .iter()
                .filter(|group| group.shared.peer_policy().is_none())
            {
                group.set_peer_policy(self.peer_policy(group.id()));
            }
            if joins.changed().await.is_err() {
                return;
            }
        }
    }

    async fn run(&self) {
        let mut unknown: Vec<_> = self
            .copies
            .stored
            .lock()
            .iter()
            .copied()
            .filter(|id| self.copies.note(id).is_none())
            .collect();
        let (mut joins, mut candidates) = (self.groups.joins(), self.locator.caller().candidates());
        let mut grants = self
            .access
            .as_ref()
            .map(|access| access.changed.subscribe());
        loop {
            if !unknown.is_empty() {
                let rest = unknown.len().saturating_sub(MAX_BATCH);
                let request = Request {
                    existing: unknown[rest..].to_vec(),
                    stamp: self.locator.handshake_stamp(None),
                    ..Request::default()
                };
                if self.locator.ask(&request).await.refusal.is_none() {
                    unknown.truncate(rest);
                }
            }
            self.copies.forget_closed(&self.groups);
            self.invited
                .lock()
                .retain(|id, _| self.groups.has_joined(id));
            stream::iter(kept(&self.groups))
                .for_each_concurrent(MAX_CONCURRENT, |group| self.review(group))
                .await;
            tokio::select! {
                Ok(()) = joins.changed() => {}
                Ok(()) = candidates.changed() => {}
                Some(()) = async { grants.as_mut()?.changed().await.ok() } => self.ask_again(),
                () = sleep(INTERVAL) => {}
            }
        }
    }

    fn ask_again(&self) {
        for kept in kept(&self.groups)
            .iter()
            .filter_map(|group| group.shared.kept.as_ref())
        {
            *kept.ask_at.lock() = Instant::now();
        }
    }

    /// Empties the replica if its generation has been dropped, and records the generation that the
    /// keepers list.
    async fn follow(&self, group: &Overview, kept: &RoleState, reply: &Reply) -> io::Result<()> {
        let id = *group.id();
        let listed = reply
            .stamp
            .and_then(|stamp| Some((stamp.cluster, stamp.generation?)));
        if reply.is_private {
            self.invited.lock().extend(listed.map(|note| (id, note)));
            return Ok(());
        }
        if reply.is_dropped {
            self.invited.lock().remove(&id);
            // A running program does not create a dropped collection again, but one that starts
            // later does.
            if kept.was_listed.load(Ordering::Acquire) && !group.shared.status.lock().last.is_zero()
            {
                kept.is_dropped.store(true, Ordering::Release);
            }
            group.set_peer_policy(PeerPolicy {
                is_suspended: true,
                ..self.peer_policy(&id)
            });
            while group.shared.status.lock().lineage.is_some() || self.groups.has_stored(id).await {
                if group.shared.has_ended() {
                    return Ok(());
                }
                group.forget();
                sleep(INTERVAL / 10).await;
            }
            self.copies.stored.lock().remove(&id);
        }
        if listed.is_some() {
            kept.was_listed.store(true, Ordering::Release);
            kept.is_dropped.store(false, Ordering::Release);
        }
        self.copies
            .edit(&self.groups, |notes| match listed {
                Some(note) => drop(notes.groups.insert(id, note)),
                None if reply.is_dropped && !group.shared.is_dropped() => {
                    notes.groups.remove(&id);
                }
                None => {}
            })
            .await
    }

    async fn ask_about(&self, group: &Overview, kept: &RoleState, exists: bool) -> Reply {
        let id = group.id();
        let stamp = self.copies.note(id).and(self.peer_policy(id).side.stamp);
        if let Some((own, seen)) = stamp
            .zip(self.locator.handshake_stamp(None))
            .filter(|(own, seen)| own.cluster != seen.cluster)
        {
            let detail = format!(
                "wrong cluster: this node's copy is from cluster {}, but the node uses cluster {}",
                ClusterId(own.cluster),
                ClusterId(seen.cluster)
            );
            let remedy =
                "Give the node another data directory, or correct --cluster (MOSAIK_CLUSTER).";
            return Refusal::excluded(detail, remedy).into();
        }
        let mut reply = self
            .request(&group.config, exists, stamp, group.shared.root())
            .await;
        if let Err(error) = self.follow(group, kept, &reply).await {
            reply.refusal = Some(Refusal::unavailable(
                format!("the data directory cannot be written: {error}"),
                "Check its disk.",
            ));
        } else if reply.is_dropped && self.copies.note(id).is_none() {
            reply.refusal = Some(Refusal::temporary("the collection is being created again"));
        }
        reply
    }

    /// Asks the keepers about a group when that is due, and updates its policy and problems.
    async fn review(&self, group: Overview) {
        let (id, shared) = (*group.id(), &group.shared);
        let is_led = || {
            shared.leader().is_some_and(|leader| {
                shared.bonds.silence(&leader).is_none() || shared.status.lock().role == Role::Leader
            })
        };
        let Some(kept) = shared
            .kept
            .as_ref()
            .filter(|kept| !is_led() || *kept.ask_at.lock() <= Instant::now())
        else {
            return;
        };
        let exists = || shared.has_history() || self.copies.stored.lock().contains(&id);
        let reply = self.ask_about(&group, kept, exists()).await;
        if (1..=MAX_KEEPERS as usize).contains(&reply.keepers.len()) {
            group.keep(&reply.keepers, Founding::Forbidden, None);
        }
        let has_leader = shared.leader().is_some();
        let is_excluded = reply
            .refusal
            .as_ref()
            .is_some_and(Refusal::excludes_replica);
        let is_answered = is_excluded || !reply.keepers.is_empty();
        let refusals = match reply.refusal.as_ref().filter(|refusal| refusal.is_denial()) {
            Some(denial) => Some(
                Need::OF_COMMANDS
                    .map(|need| (need, denial.to_string()))
                    .to_vec(),
            ),
            None => is_answered.then_some(reply.refusals),
        };
        let (refusal, wait) = match reply.refusal {
            Some(refusal) if refusal.is_final() => (Some(refusal), None),
            None if !has_leader && reply.has_tombstone && exists() => (
                None,
                Some(Refusal::unavailable(
                    "the keepers have not admitted this node, whose copy may be from before the collection was dropped",
                    "If this lasts, restart the node with an empty data directory.",
                )),
            ),
            None if !has_leader => (
                None,
                Some(Refusal::temporary(
                    "the keepers have not admitted this node yet",
                )),
            ),
            None if reply.is_private => (None, None),
            None => {
                *kept.ask_at.lock() = Instant::now()
                    + if reply.lacks_name {
                        2 * INTERVAL
                    } else {
                        REFRESH_INTERVAL
                    };
                (None, None)
            }
            wait => (None, wait),
        };
        // An exclusion lasts until a keeper lifts it.
        if !is_answered
            && shared
                .peer_policy()
                .is_some_and(|peer_policy| peer_policy.is_suspended)
        {
            return;
        }
        // Refuse writes only in these cases, because a group that exists may work despite a
        // refusal.
        let not_kept = refusal
            .as_ref()
            .filter(|_| is_excluded || !reply.exists && !exists() || !is_answered && !has_leader)
            .map(ToString::to_string);
        show(&group, problem_kind::NOT_KEPT, true, refusal);
        show(
            &group,
            problem_kind::WAITING_FOR_KEEPERS,
            !has_leader || !*self.locator.is_verified.borrow(),
            wait,
        );
        shared.blocked.send_if_modified(|blocked| {
            core::mem::replace(&mut blocked.not_kept, not_kept) != blocked.not_kept
        });
        if let Some((grants, refusals)) = kept.grants.as_ref().zip(refusals) {
            grants.set_room(reply.room);
            grants.set_refusals(refusals);
        }
        if is_answered {
            group.set_peer_policy(PeerPolicy {
                is_suspended: is_excluded,
                admits_any: !reply.has_tombstone,
                ..self.peer_policy(&id)
            });
        }
    }

    /// Registers a group. `exists` says that the group has data, and `used` is its last known
    /// stamp.
    #[mosaik_macros::precompiled]
    pub async fn request(
        &self,
        config: &GroupConfig,
        exists: bool,
        used: Option<Stamp>,
        root: Option<Digest>,
    ) -> Reply {
        let id = *config.group_id();
        // A handle without a replica can ask before `run` has registered the stored groups.
        let exists =
            exists || self.copies.stored.lock().contains(&id) && self.copies.note(&id).is_none();
        let request = Request {
            existing: Vec::from_iter(exists.then_some(id)),
            has_replica: self.groups.has_joined(&id),
            root,
            ..Request::default()
        };
        self.locator.ask_to_keep(config, used, request).await
    }
}
