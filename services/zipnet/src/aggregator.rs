//! [`Aggregator`]: XORs the clients' envelopes, so that servers receive a few vectors per round.

use {
    crate::{
        Error, Role, Untyped,
        follower::{Follower, describe},
        meter::Meter,
        problem::{self, Board, Problem},
        service::{Service, ServiceHandles, ServiceServer},
    },
    core::{fmt, time::Duration},
    mosaik::{
        Network, SecretKey,
        deployments::Deployment,
        functions::{CallError, Handler},
    },
    std::sync::Arc,
    tokio::{
        sync::watch,
        time::{sleep, timeout},
    },
    tokio_util::task::AbortOnDropHandle,
    zipnet_core::{Envelope, Event, Fold, Params, Refusal},
};

const RETRY_DELAY: Duration = Duration::from_millis(20);

/// A running aggregator. It stops when dropped. It stores nothing and holds no secret of a client.
#[must_use = "dropping the aggregator stops it"]
pub struct Aggregator {
    _advert: ServiceServer,
    _handler: Handler<Envelope, (), Refusal>,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    params: Arc<Params>,
    meter: Meter,
    /// Notifies when a round starts or is complete.
    fold: watch::Sender<Option<Fold>>,
    /// Notifies of each accepted envelope.
    arrived: tokio::sync::Notify,
}

impl Untyped {
    /// See [`Zipnet::aggregate`](crate::Zipnet::aggregate).
    pub fn aggregate(
        &self,
        network: &Network,
        key: Option<&SecretKey>,
    ) -> Result<Aggregator, Error> {
        let params = self.params()?;
        self.prove(network, Role::Aggregator, key)?;
        let advert = Service::serve(network, self)?;
        let max_calls = 2 * params.max_participants as usize;
        let shared = Arc::new(Shared {
            meter: Meter::new(&params, Role::Aggregator),
            params,
            fold: watch::Sender::new(None),
            arrived: tokio::sync::Notify::new(),
        });
        let serving = Arc::clone(&shared);
        let handler = advert.submit().with_max_concurrent(max_calls);
        let handler = handler.serve(move |envelope, _| Arc::clone(&serving).accept(envelope))?;
        let (handles, board) = (advert.handles(), Board::new(network, self));
        let task = tokio::spawn(async move {
            tokio::select! {
                () = handles.binding().closed() => {}
                () = shared.follow(&handles, &board) => {}
            }
        });
        Ok(Aggregator {
            _advert: advert,
            _handler: handler,
            _task: AbortOnDropHandle::new(task),
        })
    }
}

impl Shared {
    async fn accept(self: Arc<Self>, envelope: Envelope) -> Result<(), Refusal> {
        // Checked first, so that an oversized envelope is not held while it waits.
        if envelope.vector.len() != self.params.vector_bytes() {
            self.meter.refused(&Refusal::Malformed);
            return Err(Refusal::Malformed);
        }
        // The client may have heard of the round from a faster server.
        let mut fold = self.fold.subscribe();
        let is_known =
            |fold: &Option<Fold>| fold.as_ref().is_some_and(|f| f.round() >= envelope.round);
        // After a timeout, the envelope is refused below.
        drop(timeout(self.params.round_deadline, fold.wait_for(is_known)).await);
        let mut answer = Err(Refusal::Unavailable);
        self.fold.send_if_modified(|fold| {
            let Some(fold) = fold else { return false };
            answer = fold.accept(envelope);
            answer.is_ok() && fold.is_complete()
        });
        answer.inspect_err(|refusal| self.meter.refused(refusal))?;
        self.meter.counter("zipnet.envelopes").increment(1);
        self.arrived.notify_one();
        Ok(())
    }

    async fn follow(self: &Arc<Self>, handles: &ServiceHandles, board: &Board) {
        let mut follower = Follower::new(handles.headers(), board);
        let committee = handles.fold();
        let problem = Arc::new(parking_lot::Mutex::new(
            board.problem(problem::UNSENT_ENVELOPES),
        ));
        let mut forwarding: Option<(u64, AbortOnDropHandle<()>)> = None;
        loop {
            let Some(Event::Open(header)) = follower.next(None).await else {
                continue;
            };
            let round = header.round;
            if forwarding
                .as_ref()
                .is_some_and(|(current, _)| *current == round)
            {
                continue;
            }
            match Fold::new(&self.params, header) {
                Ok(fold) => {
                    drop(forwarding.take());
                    self.fold.send_replace(Some(fold));
                    let forward = Arc::clone(self).forward(committee.clone(), Arc::clone(&problem));
                    forwarding = Some((round, AbortOnDropHandle::new(tokio::spawn(forward))));
                }
                Err(refusal) => self.meter.refused(&refusal),
            }
        }
    }

    /// Sends the current round's envelopes at the fold deadline, and later ones as they arrive.
    async fn forward(
        self: Arc<Self>,
        committee: mosaik::functions::Caller<zipnet_core::Aggregate, (), Refusal>,
        problem: Arc<parking_lot::Mutex<Problem>>,
    ) {
        let mut fold = self.fold.subscribe();
        let complete = fold.wait_for(|fold| fold.as_ref().is_some_and(Fold::is_complete));
        // Either condition starts the forwarding.
        drop(timeout(self.params.fold_deadline, complete).await);
        loop {
            let aggregate = self.fold.borrow().as_ref().and_then(Fold::aggregate);
            let Some(aggregate) = aggregate else {
                self.arrived.notified().await;
                continue;
            };
            let answer = match committee.call(aggregate.clone()).await {
                Ok(()) => Ok(()),
                Err(CallError::Application(refusal)) => Err(refusal),
                Err(error) => {
                    (problem.lock()).note(format_args!("cannot forward: {}", describe(error)));
                    Err(Refusal::Unavailable)
                }
            };
            self.fold.send_if_modified(|fold| {
                if let Some(fold) = fold {
                    fold.answered(&aggregate, &answer);
                }
                false
            });
            if answer.is_ok() {
                problem.lock().clear();
            } else {
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl fmt::Debug for Aggregator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aggregator").finish_non_exhaustive()
    }
}
