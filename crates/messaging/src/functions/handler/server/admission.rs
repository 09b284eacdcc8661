//! Decides whether a caller may make a call.

use {
    super::{Call, reading},
    crate::functions::{
        Functions,
        handler::{serving::Serving, shutdown::OpenCall},
        wire::Ask,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_peers::{
        credentials::{Gate, guest},
        peer::PeerInfo,
        tickets::Denial,
        transport::close::{
            ProtocolViolation, Reason, UnknownPeer,
            functions::{DifferentType, FunctionNotFound, NoCapacity, NotAllowed, RequestTooLarge},
        },
        util::{FunctionId, PeerId, inspection::Cause},
    },
    tokio::time::Instant,
};

const PEER_CACHE_TTL: Duration = Duration::from_millis(250);

pub(in crate::functions::handler) struct Caller {
    peer: PeerId,
    function: FunctionId,
    /// When the caller was last looked up in discovery, and the result of that lookup.
    known: Option<(Instant, PeerInfo)>,
    /// The latest call's guest and its proof, cached so that the same proof is not verified again.
    guest: Option<(Bytes, PeerInfo)>,
}

impl Caller {
    pub(in crate::functions::handler) const fn new(peer: PeerId, function: FunctionId) -> Self {
        Self {
            peer,
            function,
            known: None,
            guest: None,
        }
    }

    async fn resolve(&mut self, functions: &Functions) -> Result<PeerInfo, Reason> {
        if self.peer == functions.0.links.local_id() {
            // Not cached, so that a call sees a ticket that the program has just added or removed.
            return functions.entry(&self.peer).ok_or(UnknownPeer::REASON);
        }
        if let Some((at, known)) = &self.known
            && at.elapsed() < PEER_CACHE_TTL
        {
            return Ok(known.clone());
        }
        let known = functions.0.discovery.resolve(self.peer).await;
        let known = known.ok_or(UnknownPeer::REASON)?;
        self.known = Some((Instant::now(), known.clone()));
        Ok(known)
    }

    /// Returns this node or, given a `proof`, the guest for which the node acts, with the node's
    /// round-trip time.
    pub(in crate::functions::handler) async fn identify(
        &mut self,
        functions: &Functions,
        proof: Option<&Bytes>,
    ) -> Result<PeerInfo, Reason> {
        let node = self.resolve(functions).await?;
        let Some(proof) = proof else {
            return Ok(node);
        };
        let guest = match self.guest.take() {
            Some((known, guest)) if known == proof => guest,
            _ => guest::verify(proof, functions.0.links.network_id(), &self.peer)
                .ok_or(NotAllowed::REASON)?,
        };
        self.guest = Some((proof.clone(), guest.clone()));
        if let Some(access) = functions.0.discovery.access() {
            access.admit_guest(&guest).map_err(|why| {
                debug!(%why, "refused a guest");
                NotAllowed::REASON
            })?;
        }
        Ok(node
            .rtt()
            .into_iter()
            .fold(guest, |guest, rtt| guest.with_rtt(rtt)))
    }
}

pub(super) async fn admit(
    functions: &Functions,
    caller: &mut Caller,
    greeting: &Bytes,
) -> Result<(Call, OpenCall), Reason> {
    let peer = caller.peer;
    let serving = functions.serving(&caller.function);
    let serving = serving.ok_or(FunctionNotFound::REASON)?;
    let (ask, front) = Ask::decode(greeting).map_err(|error| {
        debug!(%error, "malformed call");
        ProtocolViolation::REASON
    })?;
    let deadline = ask.remaining_us.map(Duration::from_micros);
    let deadline = deadline.and_then(|left| Instant::now().checked_add(left));
    let limits = functions.0.links.limits();
    if ask.request_bytes as usize > limits.frame_bytes {
        return Err(RequestTooLarge::REASON);
    }
    let caller = caller.identify(functions, ask.guest.as_ref()).await?;
    allow(functions, &serving, &caller).await?;
    let reading = reading(functions, &serving, peer, &ask)?;
    let record = |cause, why: &str| functions.refused(&serving.subject, &peer, cause, why);
    if serving.many && !ask.many {
        record(
            Cause::TheirType,
            "the function returns a stream, but the call expects one value",
        );
        return Err(DifferentType::REASON);
    }
    let open = serving.shutdown.open_call(&functions.0.shutdown);
    let open = open.ok_or(FunctionNotFound::REASON)?;
    let quota_permit = functions
        .0
        .quota
        .try_acquire(peer, ask.request_bytes as usize);
    let quota_permit = quota_permit.filter(|_| serving.has_capacity());
    if quota_permit.is_none() {
        record(Cause::Other, "too many calls are running");
    }
    let call = Call {
        serving,
        caller,
        ask,
        front,
        reading,
        deadline,
        quota_permit: quota_permit.ok_or(NoCapacity::REASON)?,
    };
    Ok((call, open))
}

/// Checks that the caller meets the handler's requirements.
pub(in crate::functions::handler) async fn allow(
    functions: &Functions,
    serving: &Serving,
    caller: &PeerInfo,
) -> Result<(), Reason> {
    let record = |cause, why: &str| functions.refused(&serving.subject, caller.id(), cause, why);
    if !functions.0.discovery.is_eligible(caller) {
        record(Cause::Other, "the peer is too far away");
        return Err(NotAllowed::REASON);
    }
    let limits = functions.0.links.limits();
    let verdict = match serving.policy.known(caller) {
        Some(verdict) if verdict != Err(Denial::PENDING) => verdict,
        _ => serving.policy.admit_when_decided(caller, limits).await,
    };
    verdict.map(drop).map_err(|why| {
        record(why.cause(), &why.to_string());
        Gate::code(&why).unwrap_or(NotAllowed::REASON)
    })
}
