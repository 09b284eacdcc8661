//! [`Member`]: a node's replica of the market, and its client, which seals what must stay secret.

use {
    super::{
        health::{self, Inspected},
        input::{Denial, Fact, Input},
        machine::Guarded,
    },
    crate::{
        Failure,
        council::{Backend, Council, Members},
        machine::{Machine, Notice, Proposal, Seat},
        market::{Market, SLOT_MS},
        waiters::Waiters,
    },
    mosaik::{Network, PeerId, futures::future::try_join_all, groups::Standing},
    mosaik_bft::{Charter, Client, ConnectError, ExecuteError, Group, Problem, Seal},
    near_intents_core::{
        Hash, Refusal,
        auction::{
            CANCELLATIONS_PER_SETTLEMENT, ChainCommand, Command, Conclusion, Request, Settlement,
        },
    },
    std::{
        sync::Arc,
        time::{Duration, UNIX_EPOCH},
    },
    tokio::{sync::broadcast::Receiver, time::timeout},
};

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Member {
    pub(crate) own: PeerId,
    pub(crate) group: Arc<Group<Guarded>>,
    pub(super) client: Client<Guarded>,
    window: Duration,
    _inspected: Inspected,
}

/// The program that a member is part of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Host {
    /// One of the service's roles, which prints its problems and waits for the group.
    Role,
    CorruptAuctioneer,
    /// A user's or solver's program.
    Library,
}

/// Joins the market's group, as a validator if that lists this node, and waits until it has a key.
pub(crate) async fn join(
    network: &Network,
    market: &Arc<Market>,
    host: Host,
) -> Result<(Council, Receiver<Notice>), Failure> {
    let path = market
        .charter
        .as_ref()
        .ok_or("the market has no `charter`")?;
    let charter = Charter::read(path)?;
    if charter.signature() != market.signature() {
        return Err(format!(
            "{} is for a market with other shared settings. Restore them, or found a new, empty \
             market with `near-intents charter` under another name",
            path.display()
        )
        .into());
    }
    let waiters = Waiters::default();
    let (machine, notices) = Machine::new(Arc::clone(market), Seat::Relayer, waiters.clone());
    let group = Arc::new(if host == Host::CorruptAuctioneer {
        mosaik_bft::join_corrupt(network, &charter, Guarded::new(machine)).await?
    } else {
        mosaik_bft::join(network, &charter, Guarded::new(machine)).await?
    });
    let inspected = health::watch(network, &group, host);
    // The stored state may know later validators than the file.
    group.reached(0).await?;
    let client = loop {
        match Client::connect(network, &group.charter()).await {
            Err(ConnectError::Timeout(_)) if host == Host::Library => {}
            Err(why @ ConnectError::Timeout(_)) => eprintln!("waiting for the auctioneers: {why}"),
            connected => break connected?,
        }
    };
    let member = Member {
        own: network.local().id(),
        group,
        client,
        window: Duration::from_millis(market.rules.window_ms),
        _inspected: inspected,
    };
    let council = Council {
        backend: Backend::Byzantine(Arc::new(member)),
        market: Arc::clone(market),
        discovery: network.discovery().clone(),
        waiters,
    };
    // The notices so far are about the past.
    Ok((council, notices.resubscribe()))
}

impl Member {
    pub(crate) fn members(&self) -> Members {
        let status = self.group.status();
        let has_failed = |id: &&PeerId| {
            let is_its = |it: &Problem| matches!(it, Problem::Unreachable(peer, _) | Problem::Misbehaved(peer) if peer == *id);
            status.problems.iter().any(is_its)
        };
        let failed = status.validators.iter().filter(has_failed).count();
        Members {
            leader: status.leader,
            committed: status.height,
            can_lose: self.group.charter().max_faulty().checked_sub(failed),
            standings: status
                .validators
                .iter()
                .map(|id| (*id, Standing::Voter))
                .collect(),
        }
    }

    /// The group counts a request against its sender, and closes windows only on slots.
    pub(crate) fn own_request(&self, request: Request) -> Request {
        let wait_ms = request.wait_ms.min(self.window.as_millis() as u64);
        Request {
            requester: Hash(*self.own.as_bytes()),
            wait_ms: wait_ms.next_multiple_of(SLOT_MS),
            ..request
        }
    }

    pub(crate) fn has_turn(&self, settlement: &Settlement) -> bool {
        let has_turn = |it: &Guarded| it.has_turn(&self.own, settlement, it.now_ms());
        self.group.read(has_turn) == Ok(true)
    }

    pub(crate) async fn catch_up(&self) -> Result<(), Failure> {
        let caught_up = async {
            let receipt = self.client.query(()).await?;
            Ok(self.group.reached(receipt.height()).await?)
        };
        let timed = timeout(QUERY_TIMEOUT, caught_up).await;
        timed.map_err(|_| "the auctioneers do not answer, or this node lags behind")?
    }

    /// Returns once this replica has applied the input too.
    async fn submit(
        &self,
        input: Input,
        seal: Seal,
        limit: Duration,
    ) -> Result<Result<(), Refusal>, Failure> {
        let applied = async {
            let receipt = loop {
                match self.client.execute_sealed(input.clone(), seal).await {
                    Ok(receipt) => break receipt,
                    Err(ExecuteError::TooLarge(_)) => return Ok(Err(Refusal::TooLarge)),
                    Err(ExecuteError::Expired) if matches!(seal, Seal::Until(_)) => {
                        return Ok(Err(Refusal::WindowClosed));
                    }
                    // Every input is safe to repeat.
                    Err(ExecuteError::Unknown(_)) => {}
                    Err(why) => return Err(why.into()),
                }
            };
            self.group.reached(receipt.height()).await?;
            match receipt.result().cloned() {
                None | Some(Ok(())) => Ok(Ok(())),
                Some(Err(Denial::Refused(why))) => Ok(Err(why)),
                Some(Err(Denial::Exceeded(why))) => Err(why.into()),
            }
        };
        let timed = timeout(limit, applied).await;
        timed.map_err(|_| format!("the auctioneers did not confirm a command within {limit:?}"))?
    }

    /// Seals a quote until its window closes, so that nobody outbids it by one unit or drops it by
    /// its price. Seals a publication until it is ordered, because its signature does not cover its
    /// terms, and the first publication's terms apply.
    pub(crate) async fn propose(
        &self,
        proposal: Proposal,
        limit: Duration,
    ) -> Result<Result<(), Refusal>, Failure> {
        let seal = match &proposal {
            Proposal::Ask(request) => {
                let id = request.id();
                let verdict = self
                    .submit(Input::Propose(proposal), Seal::None, limit + self.window)
                    .await?;
                // Otherwise the request would look as if no solver wanted to quote.
                if self.group.read(|it| it.announcements.has_withheld(&id))? {
                    return Err("too many requests for quotes from nodes without a ticket".into());
                }
                return Ok(verdict);
            }
            // So many would not fit an envelope, and they settle in these groups anyway.
            Proposal::Publish(messages, terms)
                if messages.len() > CANCELLATIONS_PER_SETTLEMENT
                    && messages.iter().all(|it| it.payload().intents.is_empty()) =>
            {
                let groups = messages.chunks(CANCELLATIONS_PER_SETTLEMENT).map(|some| {
                    let input = Input::Propose(Proposal::Publish(some.to_vec(), terms.clone()));
                    self.submit(input, Seal::UntilOrdered, limit)
                });
                return Ok(try_join_all(groups).await?.into_iter().collect());
            }
            Proposal::Publish(..) => Seal::UntilOrdered,
            Proposal::Quote(subject, _) | Proposal::RoutedQuote(subject, ..) => {
                match self.group.read(|it| it.closes_ms(subject))? {
                    Some(closes_ms) => Seal::Until(UNIX_EPOCH + Duration::from_millis(closes_ms)),
                    None => return Ok(Err(Refusal::WindowClosed)),
                }
            }
        };
        (self.submit(Input::Propose(proposal), seal, limit + self.window)).await
    }

    /// Submits a relayer's command, or a request for a reading.
    pub(crate) async fn execute(&self, command: Command, limit: Duration) -> Result<(), Failure> {
        let unknown = "a market with a `charter` has no such command";
        let Command::Chain(command) = command else {
            return Err(unknown.into());
        };
        let input = match command {
            ChainCommand::Want { id, needs } => Input::Want(id, needs),
            ChainCommand::Trouble(why) => Input::Trouble(why),
            ChainCommand::Read {
                answers: Some(id),
                reading,
            } => Input::Report(Fact::Reading(id, reading)),
            ChainCommand::Record {
                settlement,
                replaces,
                sender,
                transaction,
            } => Input::Record {
                settlement,
                replaces,
                sender,
                transaction,
            },
            ChainCommand::Conclude {
                settlement,
                conclusion,
                ..
            } => Input::Report(match conclusion {
                Conclusion::Executed {
                    transaction,
                    height,
                } => Fact::Executed {
                    settlement,
                    transaction,
                    height,
                },
                Conclusion::Failed { why, latest, .. } => Fact::Failed {
                    settlement,
                    latest,
                    why,
                },
            }),
            _ => return Err(unknown.into()),
        };
        Ok(self.submit(input, Seal::None, limit).await??)
    }
}
