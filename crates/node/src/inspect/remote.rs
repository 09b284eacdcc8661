//! Inspection by peers. It is an ordinary function, so it adds no protocol, and a node's discovery
//! entry shows whether the node allows it.

use {
    super::{InspectError, Report, Subject},
    crate::{Network, subsystems::Subsystems},
    core::time::Duration,
    mosaik_messaging::functions::{Caller, Handler, caller::CallError},
    mosaik_peers::{
        peer::PeerInfo,
        tickets::{Policy, TicketValidator},
        util::{FunctionId, PeerId, inspection::node},
    },
    std::sync::Arc,
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds the work that inspectors can cause at once.
const MAX_CONCURRENT: usize = 8;

/// The handler of remote inspection. `Err(())` refuses the caller.
pub(crate) type Served = Handler<(), Report, ()>;

pub(super) fn function() -> FunctionId {
    FunctionId::from("mosaik.inspect")
}

/// Answers peers that have a ticket which one of the validators accepts.
pub(crate) fn serve(
    subsystems: &Arc<Subsystems>,
    validators: &[Arc<dyn TicketValidator>],
) -> Option<Served> {
    if validators.is_empty() {
        return None;
    }
    // With `require_caller_ticket`, the function's id would depend on the validators, and an
    // inspector would need the same ones.
    let links = subsystems.discovery.links();
    let policies = validators.iter().map(|validator| {
        let validators = core::slice::from_ref(validator);
        Policy::new(links.network_id(), "inspection", |_| true, validators).recording(
            links.probes(),
            "function",
            Subject::of(function()),
        )
    });
    let policies: Arc<[Policy]> = policies.collect();
    // `subsystems` owns the functions, so a strong reference would form a cycle.
    let weak = Arc::downgrade(subsystems);
    let answer = move |caller: PeerInfo| {
        let (policies, subsystems) = (Arc::clone(&policies), weak.upgrade());
        async move {
            let subsystems = subsystems.ok_or(())?;
            for policy in policies.iter() {
                let limits = subsystems.discovery.links().limits();
                if policy.admit_when_decided(&caller, limits).await.is_ok() {
                    return Ok(super::report(&subsystems));
                }
            }
            Err(())
        }
    };
    let handler = subsystems.functions.handler().with_function_id(function());
    let handler = handler.with_max_concurrent(MAX_CONCURRENT);
    let served = handler.serve(move |(), context| answer(context.caller_info().clone()));
    Some(served.expect("a node that is starting has no other handlers"))
}

/// Asks peers for their reports. This node needs a ticket that they
/// [accept for inspection](crate::NetworkBuilder::allow_inspection). Cheap to clone.
#[derive(Clone, Debug)]
pub struct Remote(Caller<(), Report, ()>);

impl Remote {
    /// Starts looking for peers that allow inspection.
    pub fn new(network: &Network) -> Self {
        let caller = network.functions().caller().with_function_id(function());
        let caller = caller.with_call_timeout(TIMEOUT);
        Self(caller.online_when(|when| when.minimum_of(0)).build())
    }

    /// Returns the known peers that allow inspection.
    pub fn peers(&self) -> Vec<PeerId> {
        self.0.candidates().borrow().keys().copied().collect()
    }

    /// Asks a peer for its report. Fails after 10 s without an answer.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    #[mosaik_macros::precompiled]
    pub async fn report(&self, peer: PeerId) -> Result<Report, InspectError> {
        match self.0.call_peer(&peer, ()).await {
            Ok(report) if report.node.id == node(&peer) => Ok(report),
            Ok(_) => Err(InspectError::Failed(
                "the report names another node".to_owned(),
            )),
            Err(CallError::Application(())) => Err(InspectError::NotAllowed),
            Err(CallError::Unavailable) => Err(InspectError::Stopped),
            Err(error) => Err(InspectError::Failed(error.to_string())),
        }
    }
}
