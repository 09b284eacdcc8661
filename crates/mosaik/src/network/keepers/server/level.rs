//! Shows and raises the cluster's feature level (ADR 58).

use {
    super::{INTERVAL, Keeper, Refusal, kept_of, registry::Command},
    crate::{groups::sweep::Scope, peer::PeerInfo, util::inspection::node},
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::Level,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
    tokio::{sync::Notify, time::sleep},
};

/// The revision of the group protocol by which a server shows that it supports each level, in
/// ascending order.
const REVISIONS: [(Level, u8); 2] = [(Level::FIRST, 0), (Level::SECOND, 6)];

/// Which formats and commands the servers use, from
/// [`Cluster::feature_level`](crate::keepers::Cluster::feature_level).
///
/// Level 1 is that of mosaik 0.7.0, and level 2 that of 0.8.0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FeatureLevel {
    /// The cluster's level.
    pub current: u32,
    /// The highest level that the answering server knows.
    pub newest: u32,
    /// The servers, including the spares.
    pub servers: Vec<ServerLevel>,
}

/// The [`FeatureLevel`] that one server supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerLevel {
    /// The node's id.
    pub id: Digest,
    /// The node's name.
    pub name: String,
    /// The highest level that the server supports, or `None` if the server is not connected.
    pub supports: Option<u32>,
}

impl FeatureLevel {
    /// Describes each server that keeps the cluster from the newest level.
    fn holdouts(&self) -> Vec<String> {
        let describe = |server: &ServerLevel| {
            let why = match server.supports {
                None => "is not connected",
                Some(level) if level < self.newest => "runs an older release",
                Some(_) => return None,
            };
            Some(format!("{} ({}) {why}", server.name, server.id.short()))
        };
        self.servers.iter().filter_map(describe).collect()
    }
}

/// Returns the revision that a server needs at `level`.
pub(super) fn revision_for(level: Level) -> u8 {
    let reached = REVISIONS.iter().rfind(|(known, _)| *known <= level);
    reached.map_or(0, |(_, revision)| *revision)
}

impl Keeper {
    /// Returns the cluster's feature level. It may be outdated, but is never too high.
    pub(crate) fn level(&self) -> Level {
        self.state.borrow().level
    }

    /// Returns the level that each server supports. Only a live connection counts, because a
    /// stopped server may return with another release.
    pub(super) fn feature_level(&self) -> FeatureLevel {
        let (status, revisions) = (self.registry.status(), self.registry.bonds().revisions());
        let state = self.state.borrow();
        let members = status.members.iter().map(|member| node(&member.peer));
        let mut servers: BTreeMap<_, _> = members
            .chain(state.keepers.iter().copied())
            .map(|id| (id, None))
            .collect();
        for (peer, revision) in revisions {
            let supported = REVISIONS.iter().rfind(|(_, needed)| *needed <= revision);
            servers.insert(node(&peer), supported.map(|(level, _)| *level));
        }
        servers.insert(self.id, Some(Level::NEWEST));
        let servers = servers.into_iter().map(|(id, level)| {
            let enrolled = state.nodes.iter().find(|(known, _)| *known == id);
            ServerLevel {
                id,
                name: enrolled.map(|(_, name)| name.clone()).unwrap_or_default(),
                supports: level.map(Level::number),
            }
        });
        FeatureLevel {
            current: state.level.number(),
            newest: Level::NEWEST.number(),
            servers: servers.collect(),
        }
    }

    /// Raises a new cluster to the newest level. Until its first keepers have all enrolled it has
    /// never served, and so has no release to go back to.
    pub(super) async fn start_at_newest_level(&self) -> Result<(), Refusal> {
        let is_new = self.state.borrow().keepers.is_empty();
        if is_new
            && self.level() < Level::NEWEST
            && self.role.keepers() <= Some(self.running().len() as u32)
            && self.feature_level().holdouts().is_empty()
        {
            self.execute(Command::Raise(Level::NEWEST)).await?;
        }
        Ok(())
    }

    pub(super) fn mention_pending_upgrade(&self) {
        if self.level() < Level::NEWEST {
            // The tool shows this target by default.
            tracing::info!(
                target: "mosaik::audit",
                "the cluster has feature level {}; once all servers are upgraded, finish with `mosaik cluster upgrade`",
                self.level()
            );
        }
    }

    pub(super) async fn raise_level(&self, client: &PeerInfo) -> Result<(), Refusal> {
        if self.level() < Level::NEWEST {
            let holdouts = self.feature_level().holdouts();
            if !holdouts.is_empty() {
                return Err(Refusal::rejected(
                    format!(
                        "the feature level stays at {}, because {}",
                        self.level(),
                        holdouts.join(", and ")
                    ),
                    "Upgrade and start every server, or retire it with `mosaik keeper retire` and stop it.",
                ));
            }
            // The commands of later levels rely on an epoch.
            self.confirm().await?;
            self.execute(Command::Raise(Level::NEWEST)).await?;
            self.audit(
                client,
                format_args!("raised the feature level to {}", Level::NEWEST),
            );
        }
        Ok(())
    }

    /// Takes a snapshot after each raise. An older release that replayed the log would open objects
    /// before it came to the raise.
    pub(super) async fn save_levels(&self, raised: &Notify) {
        loop {
            raised.notified().await;
            while self.barrier().await.is_err() {
                sleep(INTERVAL).await;
            }
            for registry in kept_of(
                &self.node.groups,
                &Scope::Only([*self.registry.id()].into()),
            ) {
                registry.compact().await;
            }
        }
    }
}
