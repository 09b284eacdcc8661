//! Shows and raises the cluster's feature level (ADR 73).

use {
    super::{INTERVAL, Keeper, Refusal, registry::Command},
    mosaik_peers::{
        peer::PeerInfo,
        util::{inspection::node, level::newest},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::Level,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
    tokio::{sync::Notify, time::sleep},
};

/// Which formats and commands the servers use, from
/// `Cluster::feature_level`.
///
/// This release has level 3. Its servers raise stored data of a lower level by themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FeatureLevel {
    /// The cluster's level.
    pub current: u32,
    /// The highest level that a connected server supports.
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

impl Keeper {
    /// Returns the cluster's feature level. It may be outdated, but is never too high.
    pub fn level(&self) -> Level {
        self.state.borrow().level
    }

    /// Returns the level that each server supports. Only a live connection counts, because a
    /// stopped server may return with another release.
    pub(super) fn feature_level(&self) -> FeatureLevel {
        let (status, levels) = (self.registry.status(), self.registry.bonds().levels());
        let state = self.state.borrow();
        let members = status.members.iter().map(|member| node(&member.peer));
        let mut servers: BTreeMap<_, _> = members
            .chain(state.keepers.iter().copied())
            .map(|id| (id, None))
            .collect();
        for (peer, level) in levels {
            servers.insert(node(&peer), Some(level));
        }
        servers.insert(self.id, Some(newest()));
        let highest = servers
            .values()
            .flatten()
            .copied()
            .fold(state.level, Level::max);
        let servers = servers.into_iter().map(|(id, level)| {
            let enrolled = state.nodes.iter().find(|(known, _)| *known == id);
            ServerLevel {
                id,
                name: enrolled.map_or_default(|(_, name)| name.clone()),
                supports: level.map(Level::number),
            }
        });
        FeatureLevel {
            current: state.level.number(),
            newest: highest.number(),
            servers: servers.collect(),
        }
    }

    /// Fails unless the cluster has reached `level`. Every feature above [`Level::OLDEST`] must
    /// pass this gate. Refresh the registry first.
    pub(super) fn require_level(&self, level: Level) -> Result<(), Refusal> {
        let current = self.level();
        if current >= level {
            return Ok(());
        }
        Err(Refusal::unsupported(format!(
            "this needs feature level {level}, but the cluster has level {current}"
        )))
    }

    /// Raises the feature level as far as is safe without an operator: to the lowest level at which
    /// this release serves, or to the newest in a new cluster. A cluster is new until its first
    /// keepers have all enrolled. It has then never served, and so has no release to go back to.
    /// The epoch must have begun.
    pub(super) async fn raise_automatically(&self) -> Result<(), Refusal> {
        let is_new = self.state.borrow().keepers.is_empty();
        let level = if is_new
            && self.role.keepers() <= Some(self.running().len() as u32)
            && self.feature_level().holdouts().is_empty()
        {
            newest()
        } else {
            Level::OLDEST
        };
        if self.level() < level {
            self.commit(Command::Raise(level)).await?;
        }
        Ok(())
    }

    pub(super) fn mention_pending_upgrade(&self) {
        if self.level() < newest() {
            // The tool shows this target by default.
            tracing::info!(
            target: "mosaik::audit",
            "the cluster has feature level {}; once all servers are upgraded, finish with `mosaik cluster upgrade`",
            self.level()
            );
        }
    }

    pub(super) async fn raise_level(&self, client: &PeerInfo) -> Result<(), Refusal> {
        let levels = self.feature_level();
        if levels.current >= levels.newest {
            return Ok(());
        }
        let holdouts = levels.holdouts();
        if !holdouts.is_empty() {
            return Err(Refusal::rejected(
                format!(
                    "the feature level stays at {}, because {}",
                    levels.current,
                    holdouts.join(", and ")
                ),
                "Upgrade and start every server, or retire it with `mosaik keeper retire` and stop it.",
            ));
        }
        self.execute(Command::Raise(newest())).await?;
        self.audit(
            client,
            format_args!("raised the feature level to {}", newest()),
        );
        Ok(())
    }

    /// Takes a snapshot after each raise of the level. Otherwise an older release would replay the
    /// log, and open objects before it reached the raise.
    pub(super) async fn save_levels(&self, raised: &Notify) {
        loop {
            raised.notified().await;
            while self.barrier().await.is_err() {
                sleep(INTERVAL).await;
            }
            if let Some(registry) = self.kept_group(self.registry.id()) {
                registry.compact().await;
            }
        }
    }
}
