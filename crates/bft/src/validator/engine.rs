//! Runs commonware's Simplex, which agrees on the digests of blocks and knows nothing else of them.

use {
    crate::{
        keys,
        limits::{Millis, VIEW, has_passed},
        net::{Lane, Out, Peer, Route},
        replica::membership,
        roster::Validators,
        status::{Audit, Rejected},
    },
    bytes::Bytes,
    commonware_actor::{Feedback, Unreliable},
    commonware_consensus::{
        Automaton, CertifiableAutomaton, Relay, Reporter,
        simplex::{
            self, Floor, ForwardPolicy, Plan, SkipBudget, SkipPolicy,
            elector::RoundRobin,
            scheme::ed25519::Scheme,
            types::{Activity, Attributable, Context},
        },
        types::{Epoch, Round, ViewDelta},
    },
    commonware_cryptography::{
        Sha256,
        blake3::Digest as Payload,
        ed25519::{PrivateKey, PublicKey},
    },
    commonware_p2p::{
        BlockedSubscription, Blocker, CheckedSender, LimitedSender, Receiver, Recipients,
    },
    commonware_parallel::Sequential,
    commonware_runtime::{
        Clock, Handle, IoBuf, IoBufs, Metrics, Spawner, Storage,
        buffer::paged::{CacheRef, page_size},
    },
    commonware_utils::{NZDuration, NZUsize, channel::ring, ordered::Set},
    core::{fmt, num::NonZeroUsize, time::Duration},
    mosaik::{Digest, GroupId, PeerId},
    parking_lot::Mutex,
    rand_chacha::rand_core::CryptoRng,
    std::{collections::BTreeMap, io, sync::Arc, time::SystemTime},
    tokio::sync::{mpsc, oneshot, watch},
};

/// What a faulty leader can cost the group, each time that it leads.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);
const VIEW_TIMEOUT: Duration = Duration::from_millis(VIEW);
/// A validator that has been silent for this long is not waited for.
const SKIP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the engine ignores a validator that sent it something invalid.
const PENALTY: Millis = 10_000;

/// What the engine needs of a runtime: commonware's own on tokio, or its deterministic one.
pub(crate) trait Runtime: Clock + CryptoRng + Spawner + Storage + Metrics {}

impl<E: Clock + CryptoRng + Spawner + Storage + Metrics> Runtime for E {}

/// Where a block would stand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub(crate) view: u64,
    pub(crate) leader: PeerId,
    pub(crate) parent: Digest,
}

/// A question of the engine. The answer may take any time, and `false` is final.
#[derive(Debug)]
pub(crate) enum Request {
    Propose(Slot, oneshot::Sender<Payload>),
    Verify(Slot, Digest, oneshot::Sender<bool>),
    /// Asks to keep a notarized block, before the validator votes to make it final.
    Keep(Digest, oneshot::Sender<bool>),
}

/// The engine of one epoch.
pub(crate) struct Engine {
    pub(crate) epoch: u64,
    pub(crate) task: Handle<()>,
    pub(crate) requests: mpsc::Receiver<Request>,
    /// The view and digest of the latest final block.
    pub(crate) finalized: watch::Receiver<(u64, Digest)>,
    pub(crate) penalties: Penalties,
}

/// The epoch's validators, by id and by key.
struct Participants {
    ids: Validators,
    keys: Set<PublicKey>,
}

/// Returns `None` unless the signer is one of the validators.
pub(crate) fn scheme(
    group: GroupId,
    validators: &Validators,
    signer: &PrivateKey,
) -> Option<Scheme> {
    let namespace = [b"mosaik-bft/votes".as_slice(), group.as_bytes()].concat();
    Scheme::signer(&namespace, keys::participants(validators), signer.clone())
}

pub(crate) const fn payload(digest: &Digest) -> Payload {
    Payload(*digest.as_bytes())
}

/// Starts the engine of one of the epoch's validators, with its journal in `partition`.
pub(crate) fn start(
    context: impl Runtime,
    (group, epoch, signer): (GroupId, &membership::Epoch, &PrivateKey),
    partition: String,
    (out, route): (&Out, &Route),
    audit: &Audit,
) -> Engine {
    let (number, ids) = (epoch.roster.epoch, &epoch.roster.validators);
    let validators = Arc::new(Participants {
        ids: ids.clone(),
        keys: keys::participants(ids),
    });
    let (ask, requests) = mpsc::channel(16);
    let (finalize, finalized) = watch::channel((0, epoch.floor));
    let bridge = Bridge {
        validators: Arc::clone(&validators),
        ask,
        finalize,
        audit: audit.clone(),
    };
    let penalties = Penalties {
        validators,
        audit: audit.clone(),
        state: Arc::default(),
    };
    let config = simplex::Config {
        scheme: scheme(group, ids, signer).expect("the node is a validator"),
        elector: RoundRobin::<Sha256>::default(),
        blocker: penalties.clone(),
        automaton: bridge.clone(),
        relay: bridge.clone(),
        reporter: bridge,
        track_historical_votes: false,
        strategy: Sequential,
        partition,
        mailbox_size: NZUsize!(256),
        epoch: Epoch::new(number),
        floor: Floor::Genesis(payload(&epoch.floor)),
        replay_buffer: NZUsize!(64 << 10),
        write_buffer: NZUsize!(16 << 10),
        page_cache: CacheRef::new(page_size(4 << 10), NZUsize!(64)),
        leader_timeout: LEADER_TIMEOUT,
        certification_timeout: VIEW_TIMEOUT,
        timeout_retry: VIEW_TIMEOUT,
        view_retention: ViewDelta::new(32),
        skip: SkipPolicy::Enabled {
            timeout: SKIP_TIMEOUT,
            budget: SkipBudget::Participants,
        },
        fetch_timeout: NZDuration!(VIEW_TIMEOUT),
        fetch_retry_delay: Duration::from_millis(100),
        forward: ForwardPolicy::Disabled,
    };
    let mut names = Lane::ENGINE.into_iter();
    let [votes, certificates, resolver] = route.open(number).map(|messages| {
        let sender = LaneSender {
            validators: Arc::clone(&penalties.validators),
            out: out.clone(),
            epoch: number,
            lane: names.next().expect("one for each receiver"),
            recipients: Vec::new(),
        };
        let penalties = penalties.clone();
        (
            sender,
            LaneReceiver {
                messages,
                penalties,
            },
        )
    });
    Engine {
        epoch: number,
        task: simplex::Engine::new(context, config).start(votes, certificates, resolver),
        requests,
        finalized,
        penalties,
    }
}

/// Passes the engine's questions and findings to the validator.
#[derive(Clone)]
struct Bridge {
    validators: Arc<Participants>,
    ask: mpsc::Sender<Request>,
    finalize: watch::Sender<(u64, Digest)>,
    audit: Audit,
}

impl Bridge {
    fn slot(&self, context: &Context<Payload, PublicKey>) -> Slot {
        let leader = self.validators.keys.position(&context.leader);
        Slot {
            view: context.round.view().get(),
            leader: self.validators.ids[leader.expect("a validator leads")],
            parent: Digest::from_bytes(context.parent.1.0),
        }
    }

    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> oneshot::Receiver<T> {
        let (answer, answered) = oneshot::channel();
        // If the validator has stopped, dropping the request tells the engine.
        let _ = self.ask.send(request(answer)).await;
        answered
    }
}

impl Automaton for Bridge {
    type Context = Context<Payload, PublicKey>;
    type Digest = Payload;

    async fn propose(&mut self, context: Self::Context) -> oneshot::Receiver<Payload> {
        let slot = self.slot(&context);
        self.ask(|answer| Request::Propose(slot, answer)).await
    }

    async fn verify(&mut self, context: Self::Context, block: Payload) -> oneshot::Receiver<bool> {
        let (slot, block) = (self.slot(&context), Digest::from_bytes(block.0));
        self.ask(|answer| Request::Verify(slot, block, answer))
            .await
    }
}

impl CertifiableAutomaton for Bridge {
    async fn certify(&mut self, _: Round, block: Payload) -> oneshot::Receiver<bool> {
        let block = Digest::from_bytes(block.0);
        self.ask(|answer| Request::Keep(block, answer)).await
    }
}

/// The validator sends its block as it proposes it.
impl Relay for Bridge {
    type Digest = Payload;
    type Plan = Plan<PublicKey>;
    type PublicKey = PublicKey;

    fn broadcast(&mut self, _: Payload, _: Self::Plan) -> Feedback {
        Feedback::Ok
    }
}

impl Reporter for Bridge {
    type Activity = Activity<Scheme, Payload>;

    fn report(&mut self, activity: Self::Activity) -> Feedback {
        // The engine takes a vote only from its signer's own connection.
        let culprit = match activity {
            Activity::Finalization(finalization) => {
                let proposal = finalization.proposal;
                let latest = (
                    proposal.round.view().get(),
                    Digest::from_bytes(proposal.payload.0),
                );
                self.finalize.send_if_modified(|known| {
                    let is_newer = latest.0 > known.0;
                    *known = if is_newer { latest } else { *known };
                    is_newer
                });
                return Feedback::Ok;
            }
            Activity::ConflictingNotarize(votes) => votes.signer(),
            Activity::ConflictingFinalize(votes) => votes.signer(),
            Activity::NullifyFinalize(votes) => votes.signer(),
            _ => return Feedback::Ok,
        };
        let culprit = self.validators.ids[culprit.get() as usize];
        self.audit.blame(culprit, Rejected::InvalidVote);
        Feedback::Ok
    }
}

/// The validators that the engine ignores for now. The penalty ends, so that an operator's
/// mistake does not cost the group a validator for good.
#[derive(Clone)]
pub(crate) struct Penalties {
    validators: Arc<Participants>,
    audit: Audit,
    state: Arc<Mutex<Penalized>>,
}

#[derive(Default)]
struct Penalized {
    /// When each penalty began, from the first tick after it.
    since: BTreeMap<usize, Option<Millis>>,
    subscribers: Vec<ring::Sender<Set<PublicKey>>>,
}

impl Penalties {
    pub(crate) fn tick(&self, now: Millis) {
        let mut state = self.state.lock();
        let before = state.since.len();
        let lasts = |since: &mut Option<_>| !has_passed(PENALTY, *since.get_or_insert(now), now);
        state.since.retain(|_, since| lasts(since));
        if state.since.len() < before {
            self.publish(&state);
        }
    }

    fn publish(&self, state: &Penalized) {
        let keys = state
            .since
            .keys()
            .map(|index| self.validators.keys[*index].clone());
        let keys = Set::from_iter_dedup(keys);
        for subscriber in &state.subscribers {
            subscriber.send_lossy(keys.clone());
        }
    }
}

impl Blocker for Penalties {
    type PublicKey = PublicKey;

    fn block(&mut self, peer: PublicKey) -> Feedback {
        if let Some(index) = self.validators.keys.position(&peer) {
            self.audit
                .blame(self.validators.ids[index], Rejected::InvalidVote);
            let mut state = self.state.lock();
            state.since.entry(index).or_default();
            self.publish(&state);
        }
        Feedback::Ok
    }

    fn blocked(&mut self) -> BlockedSubscription<PublicKey> {
        let (sender, receiver) = ring::channel(NonZeroUsize::MIN);
        let mut state = self.state.lock();
        state.subscribers.push(sender);
        self.publish(&state);
        receiver
    }
}

#[derive(Clone)]
struct LaneSender {
    validators: Arc<Participants>,
    out: Out,
    epoch: u64,
    lane: Lane,
    /// Set by `check`.
    recipients: Vec<usize>,
}

impl LimitedSender for LaneSender {
    type Checked<'a> = &'a Self;
    type PublicKey = PublicKey;

    fn check(&mut self, recipients: Recipients<PublicKey>) -> Result<&Self, SystemTime> {
        let is_recipient = |index: &usize| match &recipients {
            Recipients::All => true,
            Recipients::Some(keys) => keys.contains(&self.validators.keys[*index]),
            Recipients::One(key) => *key == self.validators.keys[*index],
        };
        let ids = &self.validators.ids;
        let others = self
            .out
            .others(ids.iter())
            .filter_map(|it| ids.index_of(&it));
        self.recipients = others.filter(is_recipient).collect();
        Ok(self)
    }
}

impl CheckedSender for &LaneSender {
    type PublicKey = PublicKey;

    fn recipients(&self) -> Vec<PublicKey> {
        let key = |index: &usize| self.validators.keys[*index].clone();
        self.recipients.iter().map(key).collect()
    }

    fn send(self, message: impl Into<IoBufs> + Send, _: bool) -> Unreliable<Feedback> {
        let bytes = Route::frame(self.epoch, message.into().coalesce().as_ref());
        for to in &self.recipients {
            self.out.wire.send(
                Peer::Validator(self.validators.ids[*to]),
                self.lane,
                bytes.clone(),
            );
        }
        Unreliable::new(Feedback::Ok)
    }
}

struct LaneReceiver {
    messages: mpsc::Receiver<(PeerId, Bytes)>,
    penalties: Penalties,
}

impl Receiver for LaneReceiver {
    type Error = io::Error;
    type PublicKey = PublicKey;

    async fn recv(&mut self) -> io::Result<(PublicKey, IoBuf)> {
        while let Some((from, bytes)) = self.messages.recv().await {
            if let Some(from) = self.penalties.validators.ids.index_of(&from)
                && !self.penalties.state.lock().since.contains_key(&from)
            {
                return Ok((self.penalties.validators.keys[from].clone(), bytes.into()));
            }
        }
        Err(io::ErrorKind::BrokenPipe.into())
    }

    fn capacity(&self) -> NonZeroUsize {
        NonZeroUsize::new(self.messages.max_capacity()).unwrap_or(NonZeroUsize::MIN)
    }
}

impl fmt::Debug for LaneReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.messages.fmt(f)
    }
}
