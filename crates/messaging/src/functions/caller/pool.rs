//! [`Pool`]: the handlers that a caller can call, and which of them gets the next call.

use {
    super::{
        budget::Budget,
        builder::Config,
        engine::EncodedCall,
        latency::Latencies,
        prefer::Preference,
        record::{FullUntil, Slot},
    },
    crate::functions::{
        CallContext, Functions,
        requirements::Requirements,
        status::{CandidateInfo, CandidatesMap, HandlerConditions},
        types::Types,
    },
    core::sync::atomic::{AtomicU64, Ordering},
    mosaik_peers::{
        credentials::Gate,
        discovery::waiting::Need,
        tickets::Policy,
        util::{
            FunctionId, PeerId,
            inspection::{
                Lasting, Probe,
                report::{CallerReport, Report, Subject},
            },
            report,
        },
    },
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{Notify, watch},
        time::Instant,
    },
};

pub(super) struct Settings {
    /// The id used to discover handlers.
    pub(super) id: FunctionId,
    pub(super) subject: Subject,
    pub(super) functions: Functions,
    pub(super) policy: Policy,
    pub(super) gate: Arc<Gate>,
    pub(super) types: Types,
    pub(super) requirements: Requirements,
    pub(super) config: Config,
}

/// State shared by a caller's handles, coordinator and calls.
pub(super) struct Pool {
    pub(super) settings: Settings,
    pub(super) candidates: watch::Sender<Arc<CandidatesMap>>,
    pub(super) online: watch::Sender<bool>,
    conditions: HandlerConditions,
    /// How a handler's ticket requirements differ from this caller's. Set only while there are no
    /// candidates.
    pub(super) mismatch: Mutex<Option<String>>,
    /// The explanation, if a handler is not a candidate because it lacks a grant.
    pub(super) ungranted: Mutex<Option<String>>,
    pub(super) budget: Budget,
    pub(super) latencies: Latencies,
    /// Notified when a call ends and frees capacity.
    pub(super) slot_freed: Arc<Notify>,
    /// Notified when a handler's pool of idle sub-streams goes from empty to non-empty.
    pub(super) kept: Notify,
    choice_count: AtomicU64,
    offline: Lasting,
    /// The calls that failed because no handler accepted them.
    pub(super) unserved: AtomicU64,
}

impl Probe for Pool {
    fn report(&self, report: &mut Report) {
        let Settings {
            id,
            subject,
            functions,
            ..
        } = &self.settings;
        report.callers.push(report!(CallerReport {
            function: subject.clone(),
            handlers: self.candidates.borrow().len() as u64,
            unserved: self.unserved.load(Ordering::Relaxed),
        }));
        if let Some(waited) = self.offline.millis() {
            Need::Handlers(*id).report(&functions.0.discovery, subject, waited, report);
        }
    }
}

/// The handlers that a call has tried, each with the time at which it may be tried again. `None`
/// means not before the next discovery update.
#[derive(Default)]
pub(super) struct Tried(Vec<(PeerId, Option<Instant>)>);

impl Tried {
    fn find(&self, peer: &PeerId) -> Option<&(PeerId, Option<Instant>)> {
        self.0.iter().find(|(tried, _)| tried == peer)
    }

    pub(super) fn has(&self, peer: &PeerId) -> bool {
        self.find(peer).is_some()
    }

    pub(super) fn insert(&mut self, peer: PeerId, retry_at: Option<Instant>) {
        self.0.retain(|(tried, _)| *tried != peer);
        self.0.push((peer, retry_at));
    }

    pub(super) fn allow_retries(&mut self) {
        let now = Instant::now();
        self.0
            .iter_mut()
            .for_each(|(_, retry_at)| *retry_at = Some(now));
    }
}

pub(super) enum Choice {
    Handler(CandidateInfo, Slot),
    /// No handler is expected to be available before this time.
    Later(Instant),
    Exhausted,
    NoHandlers,
}

impl Pool {
    pub(super) fn new(settings: Settings) -> Self {
        let candidates = watch::Sender::new(Arc::<CandidatesMap>::default());
        let conditions = HandlerConditions::new(candidates.subscribe(), 1);
        let conditions = (settings.config.online_when)(conditions);
        Self {
            online: watch::Sender::new(conditions.is_condition_met()),
            offline: Lasting::new(!conditions.is_condition_met()),
            unserved: AtomicU64::new(0),
            settings,
            candidates,
            conditions,
            mismatch: Mutex::default(),
            ungranted: Mutex::default(),
            budget: Budget::new(),
            latencies: Latencies::default(),
            slot_freed: Arc::new(Notify::new()),
            kept: Notify::new(),
            choice_count: AtomicU64::new(0),
        }
    }

    pub(super) fn update_online(&self) {
        let met = self.conditions.is_condition_met();
        self.offline.set(!met);
        self.online
            .send_if_modified(|online| std::mem::replace(online, met) != met);
    }

    /// Returns the key under which this node remembers a call's handler. Returns `None` if the call
    /// has no idempotency key, or may run twice.
    pub(super) fn route_key(&self, call: &EncodedCall) -> Option<Digest> {
        let key = call.key.filter(|_| !self.settings.config.idempotent)?;
        let key = key.derive(self.settings.id.as_bytes());
        let functions = &self.settings.functions;
        Some(functions.guest().map_or(key, |guest| {
            let scope = CallContext::key_scope_of_guest(&functions.0.discovery, &guest.entry);
            key.derive(scope.as_bytes())
        }))
    }

    /// Returns the handler that may have executed a request with this call's key.
    pub(super) fn handler_of_key(&self, call: &EncodedCall) -> Option<PeerId> {
        let key = self.route_key(call)?;
        self.settings.functions.0.key_routes.handler(&key)
    }

    /// Chooses a handler for a call, and reserves capacity for the call on that handler.
    pub(super) fn choose(&self, call: &EncodedCall, tried: &Tried) -> Choice {
        let preference = &call.preference;
        // Stay with the sticky handler even if it is failing, because another gateway may already
        // have sent it this request.
        let is_pinned = call.key.is_some() && matches!(preference, Preference::Sticky(_));
        // Prefer the handler that has the key. The others refuse a repeat unless they share their
        // keys.
        let handler_of_key = self.handler_of_key(call);
        let candidates = Arc::clone(&self.candidates.borrow());
        let now = Instant::now();
        let mut best: Option<(_, &CandidateInfo)> = None;
        let mut later: Option<Instant> = None;
        let mut wait = |until: Instant| later = Some(later.map_or(until, |at| at.min(until)));
        for (peer, candidate) in candidates.iter() {
            match tried.find(peer) {
                Some((_, None)) => continue,
                Some((_, Some(until))) if *until > now => {
                    wait(*until);
                    continue;
                }
                _ => {}
            }
            let (is_broken, choice_number) = match candidate.record.standing(now) {
                Ok(standing) => standing,
                Err(FullUntil(until)) => {
                    wait(until);
                    continue;
                }
            };
            let rank = if candidates.len() == 1 {
                Default::default()
            } else if let Some(key) = &call.key {
                preference.rank_keyed(candidate, key)
            } else {
                preference.rank(candidate)
            };
            let lacks_key = handler_of_key != Some(*peer);
            let rank = (is_broken && !is_pinned, lacks_key, rank, choice_number);
            if best.as_ref().is_none_or(|(best, _)| rank < *best) {
                best = Some((rank, candidate));
            }
        }
        match (best, later) {
            (Some((_, best)), _) => {
                let choice_number = self.choice_count.fetch_add(1, Ordering::Relaxed) + 1;
                let slot = best.record.take(now, choice_number, &self.slot_freed);
                Choice::Handler(best.clone(), slot)
            }
            (None, Some(until)) => Choice::Later(until),
            (None, None) if candidates.is_empty() => Choice::NoHandlers,
            (None, None) => Choice::Exhausted,
        }
    }

    /// Returns whether any handler is untried or due for a retry.
    pub(super) fn has_others(&self, tried: &Tried) -> bool {
        let now = Instant::now();
        let may_be_asked = |peer| match tried.find(peer) {
            Some((_, retry_at)) => retry_at.is_some_and(|retry_at| retry_at <= now),
            None => true,
        };
        self.candidates.borrow().keys().any(may_be_asked)
    }
}
