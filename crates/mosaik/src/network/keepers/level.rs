//! Shows and raises the cluster's feature level (ADR 58).

use {
    super::{
        INTERVAL, Keeper, Located, Locator, Obstacle, kept_of,
        registry::Command,
        wire::{Reply, Request, function},
    },
    crate::{
        functions::{Caller, Functions},
        groups::patrol::Scope,
        peer::PeerInfo,
        util::inspection::node,
    },
    core::time::Duration,
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::{
        Level, Rank, Timing,
        grants::{Need, Target},
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
    tokio::{
        sync::Notify,
        time::{Instant, sleep},
    },
};

/// The revision of the group protocol by which a server shows that it supports each level, in ascending order.
const REVISIONS: [(Level, u8); 2] = [(Level::FIRST, 0), (Level::SECOND, 6)];
const TIMING: Timing = Timing {
    stagger: Duration::from_millis(500),
    head_start: Duration::ZERO,
};
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long only servers without levels answer before a client concludes that there are no others.
const GRACE: Duration = Duration::from_secs(3);

/// Which formats and commands the servers use, from [`Cluster::feature_level`](crate::keepers::Cluster::feature_level).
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

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LevelRequest {
    Show,
    Raise,
}

/// Returns the revision that a server needs at `level`.
pub(super) fn revision_for(level: Level) -> u8 {
    let reached = REVISIONS.iter().rfind(|(known, _)| *known <= level);
    reached.map_or(0, |(_, revision)| *revision)
}

impl Keeper {
    /// The result may be outdated, but is never too high.
    pub(crate) fn level(&self) -> Level {
        self.state.borrow().level
    }

    /// Only a live connection counts, because a stopped server may return with another release.
    fn feature_level(&self) -> FeatureLevel {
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

    /// A cluster whose first keepers have not all enrolled has never served, and so has no release to go back to.
    pub(super) async fn start_at_newest_level(&self) -> Result<(), Obstacle> {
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

    pub(super) async fn answer_level(
        &self,
        request: LevelRequest,
        client: &PeerInfo,
    ) -> Result<FeatureLevel, Obstacle> {
        self.refresh().await?;
        self.permit(client, Need::Administer, &Target::nameless(&Digest::zero()))
            .await?;
        if request == LevelRequest::Raise && self.level() < Level::NEWEST {
            let holdouts = self.feature_level().holdouts();
            if !holdouts.is_empty() {
                return Err(Obstacle::refusal(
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
        Ok(self.feature_level())
    }

    /// Takes a snapshot after each raise. An older release that replayed the log would open objects before it came to the raise.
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

/// Asks the servers until one answers or refuses, or `timeout` has passed. Those of 0.7.0 ignore the request.
pub(crate) async fn ask_level(
    functions: &Functions,
    locator: &Locator,
    request: LevelRequest,
    timeout: Duration,
) -> Result<FeatureLevel, Obstacle> {
    let caller = functions
        .caller()
        .with_function_id(function())
        .include_local(true);
    let caller: &Caller<Request, Reply, ()> = &caller
        .with_call_timeout(CALL_TIMEOUT)
        .online_when(|when| when.minimum_of(0))
        .build();
    let silence = || {
        Obstacle::waiting(
            "no server answers",
            "Start `mosaik server`, or see `mosaik doctor`.",
        )
    };
    let ask = |server| async move {
        locator.check(server).await?;
        let request = Request {
            level: Some(request),
            stamp: locator.greeting(None),
            ..Request::default()
        };
        let reply = caller
            .call_peer(&server, request)
            .await
            .map_err(|error| Obstacle::of_call(&error).unwrap_or_else(silence))?;
        reply.obstacle.map_or(Ok(()), Err)?;
        locator.accept(reply.stamp)?;
        Ok::<_, Obstacle>(reply.level)
    };
    let started = Instant::now();
    loop {
        let servers = caller.candidates().borrow().keys().copied().collect();
        let located = locator.find(TIMING, servers, false, |server, _| async move {
            let answer = ask(server).await;
            let rank = match &answer {
                Ok(Some(_)) => Rank::Preferred,
                Err(obstacle) if obstacle.is_refusal => Rank::Refused,
                Ok(None) => Rank::Unavailable,
                Err(_) => Rank::Silent,
            };
            (rank, answer)
        });
        let Located { answers, foreign } = located.await;
        let obstacle = match answers.into_iter().next().map(|(_, answer)| answer) {
            Some(Ok(Some(level))) => return Ok(level),
            Some(Ok(None)) => Obstacle {
                is_refusal: started.elapsed() >= GRACE.min(timeout),
                ..Obstacle::waiting(
                    "only servers of mosaik 0.7.0 or earlier answer, so the cluster has feature level 1",
                    "Upgrade the servers one at a time.",
                )
            },
            Some(Err(obstacle)) => obstacle,
            None => foreign.unwrap_or_else(silence),
        };
        if obstacle.is_refusal || started.elapsed() >= timeout {
            return Err(obstacle);
        }
        sleep(INTERVAL / 5).await;
    }
}
