//! [`Version`]: the deployment that a client or reader uses, and the move to its successor.

use {
    crate::{
        Error, Role, Untyped,
        config::{SafeResends, Settings},
        follower::Follower,
        meter::Meter,
        problem::{self, Board, Problem},
        service::{Service, ServiceHandles},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik::{
        Network,
        deployments::{BindError, BindOptions, Deployment, Successor},
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
    tokio::time::Instant,
    zipnet_core::{Chain, Event, Params, Refusal},
};

/// How long to wait for the last records of a superseded deployment whose servers do not answer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// A server may briefly be behind. After this many signs of that in a row, others are tried.
const DOUBTS_TO_LEAVE: u32 = 4;
/// After this many, no server has the records.
const DOUBTS_TO_STOP: u32 = 20;

/// The payload of a successor record.
#[derive(Serialize, Deserialize)]
pub(crate) struct Handover {
    /// The round of the old deployment's last record.
    pub(crate) last_round: u64,
    pub(crate) settings: Settings,
}

impl Handover {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = postcard::to_stdvec(self).expect("settings can be encoded");
        bytes.extend(self.settings.safe_resends.0.then_some(1));
        bytes.into()
    }

    fn of(successor: &Successor) -> Result<Self, Error> {
        let (mut handover, rest) = postcard::take_from_bytes::<Self>(successor.payload())
            .map_err(|_| Error::Succession("its record is from a later version of zipnet"))?;
        handover.settings.safe_resends = SafeResends(rest.first() == Some(&1));
        Ok(handover)
    }
}

/// The end of a superseded deployment's history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ending {
    pub(crate) epoch: u32,
    pub(crate) last_round: u64,
}

pub(crate) struct Version {
    pub(crate) deployment: Untyped,
    pub(crate) params: Arc<Params>,
    pub(crate) handles: ServiceHandles,
    /// The time spent waiting in vain since the last record, after the successor became known.
    stalled: Duration,
    /// How often in a row a server's history did not contain the records read so far.
    doubts: u32,
    pub(crate) board: Board,
    problem: Problem,
}

impl Version {
    /// Binds to `deployment` or its nearest usable successor. Also returns the endings of the
    /// versions that were skipped. With `wants_history`, a version is usable while it has a server.
    pub(crate) async fn bind(
        network: &Network,
        deployment: &Untyped,
        wants_history: bool,
    ) -> Result<(Self, Vec<Ending>), Error> {
        let (mut deployment, mut skipped) = (deployment.clone(), Vec::new());
        loop {
            let params = deployment.params()?;
            deployment.config.check_servers_are_pinned()?;
            let options = BindOptions::default().allow_superseded(wants_history);
            match Service::bind_with(network, &deployment, options).await {
                Ok(handles) => {
                    let board = Board::new(network, &deployment);
                    return Ok((Self::new(deployment, params, handles, board), skipped));
                }
                Err(BindError::Superseded { successor, .. })
                    if deployment.config.follows_successors =>
                {
                    let handover = Handover::of(&successor)?;
                    skipped.push(deployment.ending(&handover));
                    deployment = deployment.next(&successor, handover.settings)?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn new(
        deployment: Untyped,
        params: Arc<Params>,
        handles: ServiceHandles,
        board: Board,
    ) -> Self {
        Self {
            deployment,
            params,
            handles,
            stalled: Duration::ZERO,
            doubts: 0,
            problem: board.problem(problem::FUTURE_ROUND),
            board,
        }
    }

    /// Waits for the first event. Returns `None` if this version is superseded and has no server
    /// left; a bind cannot tell that while one of its aggregators is still running.
    pub(crate) async fn connect<'f>(
        &mut self,
        follower: &'f mut Follower,
        from: Option<u64>,
    ) -> Result<Option<&'f Event>, Error> {
        match follower.connect(from).await {
            Err(_) if self.handles.binding().successor().is_some() => {
                self.stalled = DRAIN_TIMEOUT;
                Ok(None)
            }
            first => first.map(Some),
        }
    }

    /// Receives the next event. Only the time spent here counts towards giving up on a superseded
    /// version, so a reader that is slow loses nothing.
    pub(crate) async fn next(&mut self, follower: &mut Follower, chain: &Chain) -> Option<Event> {
        let (started, binding) = (Instant::now(), self.handles.binding());
        let event = follower.next(chain.next_round()).await;
        if event.is_none() && binding.successor().is_some() {
            self.stalled += started.elapsed();
        } else if matches!(event, Some(Event::Record(_))) {
            self.stalled = Duration::ZERO;
        }
        if let Some(Event::Status(status)) = &event {
            let (latest, wanted) = (status.head.round, chain.next_round().unwrap_or(0));
            if chain.is_missing_from(status.head) {
                self.doubts += 1;
                if self.doubts >= DOUBTS_TO_LEAVE {
                    follower.leave().await;
                }
            } else if wanted > latest.saturating_add(1) {
                self.problem.note(format_args!(
                    "waiting for round {wanted}; the latest is {latest}"
                ));
            } else {
                self.doubts = 0;
                self.problem.clear();
            }
        }
        event
    }

    /// Counts a record that `role` refused, and moves to another server.
    pub(crate) async fn refused(&mut self, follower: &mut Follower, role: Role, why: &Refusal) {
        Meter::new(&self.params, role).refused(why);
        tracing::warn!(%why, "refused a record; trying another server");
        self.doubts += u32::from(*why == Refusal::Fork);
        follower.leave().await;
    }

    /// Moves to the successor, if there is one and `chain` has reached the end of this version or
    /// cannot get there. After an error, the caller must stop.
    pub(crate) fn advance(&mut self, chain: &Chain) -> Result<Option<Ending>, Error> {
        if self.doubts >= DOUBTS_TO_STOP {
            return Err(Error::HistoryLost);
        }
        let binding = self.handles.binding();
        let Some(successor) = binding.successor() else {
            return Ok(None);
        };
        let handover = Handover::of(&successor)?;
        if chain.unread(handover.last_round).is_some() {
            if self.stalled < DRAIN_TIMEOUT {
                return Ok(None);
            }
        } else if chain
            .head()
            .is_some_and(|head| head.hash != *successor.final_digest().as_bytes())
        {
            return Err(Error::Succession(
                "the operator signed another end of the history than the servers published",
            ));
        }
        if !self.deployment.config.follows_successors {
            return Err(Error::Succession("following successors is turned off"));
        }
        let ending = self.deployment.ending(&handover);
        let next = self.deployment.next(&successor, handover.settings)?;
        next.config.check_servers_are_pinned()?;
        let handles = binding.follow_now(&successor, &next)?;
        tracing::info!(epoch = successor.epoch(), "moving to the successor");
        let params = next.params()?;
        let board = self.board.about(&next);
        *self = Self::new(next, params, handles, board);
        Ok(Some(ending))
    }
}

impl Untyped {
    fn ending(&self, handover: &Handover) -> Ending {
        Ending {
            epoch: self.config.instance.epoch(),
            last_round: handover.last_round,
        }
    }

    /// Finds the configuration that `successor` names: one that the program has listed, or this
    /// one with the record's settings.
    fn next(&self, successor: &Successor, settings: Settings) -> Result<Self, Error> {
        let mut carried = self.config.clone().with_epoch(successor.epoch());
        carried.settings = settings;
        let listed = self.config.successors.iter().cloned();
        let mut candidates = listed
            .chain([carried])
            .map(|one| Self::new(one, self.datum));
        let next = candidates.find(|next| next.deployment_id() == successor.to());
        let mut next = next.ok_or(Error::Succession(
            "it has other ticket validators; pass its configuration to `Config::with_successor`",
        ))?;
        successor.leads_to(&Service::fingerprint(&next))?;
        next.config.successors.clone_from(&self.config.successors);
        Ok(next)
    }
}
