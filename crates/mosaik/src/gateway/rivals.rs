//! [`Rivals`]: reports the functions for which a gateway's calls may reach more than one service.

use {
    core::time::Duration,
    mosaik_node::Network,
    mosaik_peers::{
        discovery::Discovery,
        util::{
            FunctionId, impl_debug,
            inspection::{
                Probe, node, problem_kind,
                report::{Problem, Report, Subject},
            },
            report,
        },
    },
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
    tokio::time::Instant,
};

const MAX_FUNCTIONS: usize = 1_024;
const MAX_SHOWN: usize = 8;
const MAX_NAME_BYTES: usize = 256;
/// The shortest time between two checks of one function. A check reads the whole catalog, which
/// costs too much for every call.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CALL_RETENTION: Duration = Duration::from_mins(10);

struct Called {
    function: Subject,
    checked_at: Instant,
    is_contested: bool,
}

/// The functions that were lately called without naming a service.
pub struct Rivals {
    discovery: Discovery,
    called: Mutex<BTreeMap<FunctionId, Called>>,
}

impl_debug! { Rivals { .. } }

impl Rivals {
    /// Adds problems to the node's reports for as long as the result exists.
    pub fn new(network: &Network) -> Arc<Self> {
        let rivals = Arc::new(Self {
            discovery: network.discovery().clone(),
            called: Mutex::default(),
        });
        network.discovery().links().probes().add(&rivals);
        rivals
    }

    /// Notes a call that any service may answer, and logs when several have begun to serve the
    /// function.
    pub fn note_call(&self, id: FunctionId, name: &str) {
        let mut called = self.called.lock();
        if called
            .get(&id)
            .is_some_and(|call| call.checked_at.elapsed() < CHECK_INTERVAL)
        {
            return;
        }
        let was_contested = called.remove(&id).is_some_and(|call| call.is_contested);
        if called.len() >= MAX_FUNCTIONS
            && let Some((&oldest, _)) = called.iter().min_by_key(|(_, call)| call.checked_at)
        {
            called.remove(&oldest);
        }
        let name = name[..name.floor_char_boundary(MAX_NAME_BYTES)].to_owned();
        let function = report!(Subject { id, name });
        let problem = self.problem(&function);
        called.insert(
            id,
            Called {
                function,
                checked_at: Instant::now(),
                is_contested: problem.is_some(),
            },
        );
        drop(called);
        if let Some(problem) = problem.filter(|_| !was_contested) {
            tracing::warn!("{}: {}. {}", problem.kind, problem.detail, problem.remedy);
        }
    }

    fn problem(&self, function: &Subject) -> Option<Problem> {
        let (access, catalog) = (self.discovery.access()?, self.discovery.catalog());
        let handlers: BTreeMap<_, _> = catalog
            .peers()
            .filter(|peer| peer.functions().contains(&function.id))
            .filter_map(|peer| Some((access.holder(peer)?.0.to_string(), node(peer.id()))))
            .collect();
        let (holders, peers): (Vec<_>, Vec<_>) = handlers.into_iter().take(MAX_SHOWN).unzip();
        (holders.len() > 1).then(|| report!(Problem {
            is_error: false,
            kind: problem_kind::CONTESTED_FUNCTION.to_owned(),
            subject: function.clone(),
            peers,
            detail: format!("{} serve {:?}, and HTTP calls may reach any of them", holders.join(" and "), function.name),
            remedy: "Start the gateway with `--require-service NAME`, or call with `?require_service=NAME`.".to_owned(),
        }))
    }
}

impl Probe for Rivals {
    fn report(&self, report: &mut Report) {
        let mut called = self.called.lock();
        called.retain(|_, call| call.checked_at.elapsed() < CALL_RETENTION);
        let functions: Vec<_> = called.values().map(|call| call.function.clone()).collect();
        drop(called);
        report.problems.extend(
            functions
                .iter()
                .filter_map(|function| self.problem(function)),
        );
    }
}
