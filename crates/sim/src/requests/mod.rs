//! Runs the real client, search and admission against the real states of a map, a topic and the grants.
//!
//! Consensus is a model here: one log, which a proposal reaches late or never, even after its server has died.
//! `clients` and `servers` stand in for the library's drivers, `data` has the log and the states, and `faults` disturbs them.

mod clients;
mod data;
mod faults;
mod servers;
mod tasks;

use {
    crate::{failure::Failure, mutants, rng::Rng, run::Options, trace::Trace},
    core::time::Duration,
    data::Data,
    mosaik_state::cluster::registry,
    servers::Server,
    std::collections::BTreeSet,
    tasks::{Clock, Sim},
};

const SERVERS: usize = 3;
/// A further server, which belongs to another cluster.
const FOREIGN: usize = SERVERS;
const CLIENTS: usize = 3;
const CLUSTER: u64 = 1;

/// The faults that these runs must find.
pub(crate) const PLANTED: [&str; 19] = [
    // A write is repeated, or its outcome is misreported.
    "repeats-writes",
    "repeats-any-write",
    "repeats-on-any-server",
    "renumbers-repeats",
    "refreshes-repeats",
    "takes-old-batches",
    "takes-forgotten",
    "forgets-the-end",
    "saves-no-sessions",
    "ignores-write-ids",
    "trusts-silence",
    "forgets-earlier-attempts",
    "never-repeats",
    // A stamp is stale.
    "takes-stale-stamps",
    "trusts-earlier-stamp",
    "any-cluster",
    // A check of rights is skipped.
    "skips-grants",
    "skips-tickets",
    "trusts-earlier-rights",
];

/// Since when a client has lacked its grant, and its ticket.
#[derive(Clone, Copy, Default)]
struct Lapses {
    grant: Option<Duration>,
    ticket: Option<Duration>,
}

struct World {
    clock: Clock,
    rng: Rng,
    trace: Trace,
    /// Whether only single servers and messages fail, so that every request must succeed.
    is_mild: bool,
    /// One for each epoch or generation. The last is current.
    data: Vec<Data>,
    servers: [Server; SERVERS + 1],
    registry: registry::State,
    lapses: [Lapses; CLIENTS],
    /// Until when the map's servers offer no sessions, as a replica on a client never does.
    sessions_resume: Duration,
    writes: u32,
    /// The writes of which a client was told that they have not run.
    disowned: BTreeSet<u32>,
    acknowledged: usize,
    running_clients: usize,
    failure: Option<Failure>,
}

impl World {
    fn require(&mut self, holds: bool, what: &'static str) {
        if !holds {
            self.failure.get_or_insert(Failure {
                at: self.clock.now.as_nanos() as u64,
                ..Failure::new(what, "see the end of the trace")
            });
        }
    }

    fn note(&mut self, text: impl FnOnce() -> String) {
        self.trace.event(self.clock.now.as_nanos() as u64, 0, text);
    }

    const fn current(&self) -> usize {
        self.data.len() - 1
    }

    /// Returns how long a message or a proposal takes. Some outlast several attempts.
    fn delay(&mut self) -> Duration {
        let max = if self.rng.chance(40) { 6_000 } else { 40 };
        Duration::from_millis(self.rng.between(1, max))
    }

    fn had_rights_since(&self, client: usize, since: Duration) -> bool {
        let Lapses { grant, ticket } = self.lapses[client];
        grant.into_iter().chain(ticket).all(|lost| lost >= since)
    }
}

/// Runs one seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    mutants::with(options.mutant, || {
        let sim = Sim::new(World {
            clock: Clock::default(),
            rng: Rng::split(seed, "requests"),
            trace,
            is_mild: seed.is_multiple_of(4),
            data: vec![Data::first()],
            servers: Default::default(),
            registry: registry::State::default(),
            lapses: Default::default(),
            sessions_resume: Duration::ZERO,
            writes: 0,
            disowned: BTreeSet::new(),
            acknowledged: 0,
            running_clients: CLIENTS,
            failure: None,
        });
        for client in 0..CLIENTS {
            sim.with(|world| world.set_grant(client, true));
            sim.spawn(clients::run(sim.clone(), client));
        }
        sim.spawn(faults::run(sim.clone(), seed % 16 == 1));
        sim.run();
        sim.with(|world| {
            for server in 0..SERVERS {
                world.catch_up(server);
                let truth = &world.data[world.current()].truth;
                let agrees = world.servers[server].replica.states == truth.states;
                world.require(agrees, "all replicas have the same state");
            }
            world.failure.take().map_or(Ok(world.acknowledged), Err)
        })
    })
}

// Guarantees: K3
#[test]
fn requests_take_effect_once_on_the_expected_data_and_only_with_rights() {
    for seed in 0..100 {
        assert!(
            run(seed, &Options::default(), Trace::hashed()).is_ok_and(|writes| writes > 0),
            "--request {seed}"
        );
    }
}
