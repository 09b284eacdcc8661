//! Introduces the members of a derived network to each other, through a function on the parent.
//!
//! ```text
//! request    the caller's proof of the secret, if the network has one
//! response   the handler's address on the derived network, and its own proof
//! ```
//!
//! Every member serves the function and calls each other handler until it has met that member. A
//! request holds no address, and a member dials only an address that came with a proof, so posing
//! as a caller or as a handler reveals none. The function's id does not depend on the secret: the
//! parent's catalog thus holds nothing against which to test guesses, and members with different
//! secrets reach each other and can name the cause.

use {
    super::{
        DeriveError,
        secret::{Key, Purpose},
    },
    core::time::Duration,
    iroh::EndpointAddr,
    mosaik_messaging::functions::{CallError, Caller, FunctionDef, Functions, Handler},
    mosaik_peers::{
        discovery::Discovery,
        tickets::TicketValidator,
        transport::close::functions::NotAllowed,
        util::{Backoff, LogOnce, NetworkId, PeerId},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    std::{collections::HashMap, sync::Arc},
    tokio::sync::Semaphore,
};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_CALLS: usize = 16;
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// How often a handler must refuse this node's tickets before that is logged. The first refusals
/// are normal, because a new ticket takes a moment to reach the other nodes.
const REFUSALS_BEFORE_WARNING: u32 = 6;

type Proof = Option<Digest>;
type Response = (EndpointAddr, Proof);

/// A member's side of the exchange of proofs.
#[derive(Clone, Copy)]
pub(super) struct Prover {
    pub(super) key: Option<Key>,
    /// The member's id on the parent.
    pub(super) id: PeerId,
}

impl Prover {
    fn prove(&self, purpose: Purpose) -> Proof {
        self.key.map(|key| key.proof(purpose, &self.id))
    }

    fn accepts(&self, proof: Proof, purpose: Purpose, sender: &PeerId) -> bool {
        let expected = self.key.map(|key| key.proof(purpose, sender));
        // Unlike digests, the hashes inside them are compared in constant time.
        proof.as_deref() == expected.as_deref()
    }
}

struct Introducer {
    caller: Caller<Proof, Response>,
    prover: Prover,
    network: NetworkId,
    derived: Discovery,
    calls: Semaphore,
    logged: LogOnce,
}

/// Serves and calls the function on `parent` until either network closes.
pub(super) fn start(
    parent: &Functions,
    derived: &Discovery,
    prover: Prover,
    validators: &[Arc<dyn TicketValidator>],
) -> Result<(), DeriveError> {
    let network = derived.catalog().network_id();
    let function = || FunctionDef::with_function_id(network.derive("introduction"));
    let mut handler = parent.handler_of(function()).without_grants();
    let mut caller = parent.caller_of(function()).without_grants();
    for validator in validators {
        handler = handler.require_ticket(Arc::clone(validator));
        caller = caller.require_ticket(Arc::clone(validator));
    }
    let member = derived.clone();
    let handler = handler.serve(move |proof: Proof, context| {
        let is_member = prover.accepts(proof, Purpose::Request, context.caller().id());
        let respond = || {
            let address = member.me().address().clone();
            (address, prover.prove(Purpose::Response))
        };
        core::future::ready(is_member.then(respond).ok_or(()))
    });
    let handler = handler.map_err(|_| DeriveError::AlreadyDerived)?;
    // The first member is alone for a while, which must not cause a warning.
    let caller = caller.online_when(|handlers| handlers.minimum_of(0));
    let introducer = Arc::new(Introducer {
        caller: caller.with_call_timeout(CALL_TIMEOUT).build(),
        prover,
        network,
        derived: derived.clone(),
        calls: Semaphore::new(MAX_CONCURRENT_CALLS),
        logged: LogOnce::default(),
    });
    let parent_closed = parent.closed();
    derived.tasks().spawn(async move {
        tokio::select! {
            () = introducer.run(handler) => {}
            () = parent_closed => {}
        }
    });
    Ok(())
}

impl Introducer {
    /// Keeps one task for each other handler.
    async fn run(self: Arc<Self>, _handler: Handler<Proof, Response>) {
        let mut candidates = self.caller.candidates();
        let mut followed = HashMap::new();
        loop {
            let handlers = Arc::clone(&candidates.borrow_and_update());
            followed.retain(|peer, _| handlers.contains_key(peer));
            for &peer in handlers.keys() {
                followed.entry(peer).or_insert_with(|| {
                    let tasks = self.derived.tasks();
                    tasks.spawn_owned(Arc::clone(&self).follow(peer))
                });
            }
            if candidates.changed().await.is_err() {
                return;
            }
        }
    }

    /// Meets the member whose id on the parent is `peer`, and does so again whenever it leaves the
    /// derived network's catalog.
    async fn follow(self: Arc<Self>, peer: PeerId) {
        let mut catalog = self.derived.catalog_watch();
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        let mut refusals = 0;
        loop {
            match self.ask(peer).await {
                Ok(address) => {
                    refusals = 0;
                    let member = address.id;
                    if self.meet(address).await {
                        backoff.reset();
                        let gone = catalog.wait_for(|all| all.get_signed(&member).is_none());
                        if gone.await.is_err() {
                            return;
                        }
                    }
                }
                Err(CallError::Application(())) => self.warn(
                    peer,
                    "it has a different secret, or only one of the two nodes has a secret",
                ),
                Err(CallError::Rejected(reason)) if NotAllowed == reason => {
                    refusals += 1;
                    if refusals == REFUSALS_BEFORE_WARNING {
                        self.warn(peer, "it accepts none of this node's tickets on the parent");
                    }
                }
                Err(error) => {
                    debug!(peer = %peer.fmt_short(), %error, "no address from a member");
                }
            }
            tokio::time::sleep(backoff.next_jittered()).await;
        }
    }

    /// Asks a handler for its address. A wrong proof on either side is an application error.
    async fn ask(&self, peer: PeerId) -> Result<EndpointAddr, CallError<()>> {
        // The semaphore is never closed, so this holds a permit.
        let _permit = self.calls.acquire().await;
        let request = self.prover.prove(Purpose::Request);
        let (address, proof) = self.caller.call_peer(&peer, request).await?;
        let is_member = self.prover.accepts(proof, Purpose::Response, &peer);
        is_member
            .then_some(address)
            .ok_or(CallError::Application(()))
    }

    /// Returns whether the member is now in the derived network's catalog.
    async fn meet(&self, address: EndpointAddr) -> bool {
        let member = address.id;
        if self.derived.entry(&member).is_none()
            && let Err(error) = self.derived.sync_with(address).await
        {
            debug!(member = %member.fmt_short(), %error, "a member was not reached");
        }
        self.derived.entry(&member).is_some()
    }

    fn warn(&self, peer: PeerId, why: &str) {
        if self.logged.should_log(peer) {
            let (network, peer) = (self.network.short(), peer.fmt_short());
            warn!(%network, "cannot join node {peer} in a derived network: {why}");
        }
    }
}
