//! A randomized run: injects faults under client load, then heals them and runs the final checks.

use {
    crate::{
        failure::Failure,
        finale,
        history::Call,
        mutants,
        nemesis::{Division, Fault, Nemesis, View},
        node::{Node, Process},
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        setup,
        trace::Trace,
        world::{Ended, Event, Evidence, Halt, World},
    },
    core::fmt,
};

/// The parameters of a run, other than its seed.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Options {
    /// The number of initial nodes.
    #[arg(long, default_value_t = Self::default().members)]
    pub members: usize,
    /// How long faults are injected, in virtual seconds.
    #[arg(long, default_value_t = Self::default().seconds)]
    pub seconds: u64,
    /// The name of the bug to inject into the core, if any.
    #[arg(long, value_parser = crate::mutants::named)]
    pub mutant: Option<&'static str>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            members: 5,
            seconds: 20,
            mutant: None,
        }
    }
}

/// Runs one seed of some kind of randomized run, and returns its number of acknowledged writes.
pub type Runner = fn(u64, &Options, Trace) -> Result<usize, Failure>;

/// The statistics of a successful run.
#[derive(Debug)]
pub struct Report {
    /// The record of the run.
    pub trace: Trace,
    /// Whether the group converged at the end, which is not required if it lost a majority.
    pub together: bool,
    /// The number of acknowledged commands.
    pub acknowledged: usize,
    /// The number of client requests.
    pub operations: usize,
    /// The number of leaders elected.
    pub leaders: usize,
    /// The number of lineages that committed an entry.
    pub lineages: usize,
    /// The number of faults injected.
    pub faults: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "no violation{}; {} events, {} faults, {} leaders, {} lineages, {} operations, \
             {} acknowledged; trace {:016x}",
            if self.together {
                ""
            } else {
                ", but a majority is lost"
            },
            self.trace.events(),
            self.faults,
            self.leaders,
            self.lineages,
            self.operations,
            self.acknowledged,
            self.trace.hash()
        )
    }
}

/// The id of the alarm that triggers the next fault. Client alarms have ids from 1.
const NEMESIS: u64 = 0;
const CLIENTS: u64 = 4;
const DAMAGE: u64 = CLIENTS + 1;
/// How long a client waits for a reply before it picks a node again.
const CLIENT_TIMEOUT: Nanos = 2 * SECOND;

struct Client {
    home: usize,
    open: usize,
    since: Nanos,
}

struct Run {
    world: World,
    nemesis: Nemesis,
    rng: Rng,
    clients: Vec<Client>,
    faults: u64,
    values: u64,
    /// Set if disks are damaged besides the other faults.
    damage: Option<Evidence>,
}

/// Runs the simulation for `seed`.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<Report, Failure> {
    run_with(seed, options, None, trace)
}

/// Runs a shorter simulation of three to five durable members whose files are also damaged. In
/// every fourth, one journal loses its end without a trace. Returns the acknowledged writes.
pub fn run_damaged(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    let mut rng = Rng::split(seed, "damage");
    let options = Options {
        members: [3, 3, 4, 5][rng.below(4) as usize],
        seconds: options.seconds / 3,
        ..*options
    };
    let evidence = if rng.chance(250) {
        Evidence::None
    } else {
        Evidence::Remains
    };
    Ok(run_with(seed, &options, Some(evidence), trace)?.acknowledged)
}

fn run_with(
    seed: u64,
    options: &Options,
    damage: Option<Evidence>,
    trace: Trace,
) -> Result<Report, Failure> {
    mutants::with(options.mutant, || {
        let mut world = setup::world(seed, options, trace);
        if damage.is_some() {
            // Damage is injected only into a group with one history.
            let voters = world.nodes[..options.members].iter();
            let voters = voters.filter(|node| !node.is_observer()).count();
            for node in &mut world.nodes {
                node.durable = true;
                node.config.min_voters = (voters / 2 + 1) as u32;
            }
            world.queue.schedule(SECOND, Event::Alarm(DAMAGE));
        }
        let nemesis = Nemesis::new(seed);
        world.tell(seed, || nemesis.temper());
        world.watch_leaders = nemesis.hunting;
        let rng = Rng::split(seed, "run");
        let clients = Vec::new();
        let mut run = Run {
            world,
            nemesis,
            rng,
            clients,
            faults: 0,
            values: 0,
            damage,
        };
        run.begin(options);
        run.under_faults(options.seconds * SECOND)?;
        let mut world = run.world;
        world.watch_leaders = false;
        let together = finale::play(&mut world)?;
        Ok(Report {
            together,
            acknowledged: world.acknowledged.len(),
            operations: world.history.operations().len(),
            leaders: world.chronicle.leaders.len(),
            lineages: world.chronicle.lineages.len(),
            faults: run.faults,
            trace: world.trace,
        })
    })
}

impl Run {
    fn begin(&mut self, options: &Options) {
        // Start some runs partitioned, so that several sides bootstrap concurrently.
        if self.rng.chance(300) && self.damage.is_none() {
            let victim = self.rng.below(options.members as u64) as usize;
            let division = match self.rng.below(4) {
                0 => Division::One(victim),
                1 => Division::MajorityWith(victim),
                2 => Division::Bridge(victim),
                _ => Division::MinorityWith(victim),
            };
            let members: Vec<usize> = (0..options.members).collect();
            crate::nemesis::divide(&mut self.world.network, division, &members, &mut self.rng);
        }
        for node in 0..options.members {
            let at = self.rng.below(400 * MILLI);
            self.world.queue.schedule(at, Event::Start { node });
        }
        for client in 0..CLIENTS {
            let home = self.rng.below(options.members as u64) as usize;
            self.clients.push(Client {
                home,
                open: 0,
                since: 0,
            });
            self.world
                .queue
                .schedule(client * MILLI, Event::Alarm(1 + client));
        }
        let first = self.nemesis.gap();
        self.world.queue.schedule(first, Event::Alarm(NEMESIS));
    }

    fn under_faults(&mut self, until: Nanos) -> Result<(), Failure> {
        loop {
            match self.world.go_on(until)? {
                Halt::Time => return Ok(()),
                Halt::Acted(node) => {
                    let (now, view) = (self.world.now(), self.view());
                    if let Some(fault) = self.nemesis.provoked(now, node, &view) {
                        self.suffer(fault)?;
                    }
                }
                Halt::Alarm(NEMESIS) => {
                    let view = self.view();
                    if let Some(fault) = self.nemesis.strike(&view) {
                        self.suffer(fault)?;
                    }
                    let at = self.world.now() + self.nemesis.gap();
                    self.world.queue.schedule(at, Event::Alarm(NEMESIS));
                }
                Halt::Alarm(DAMAGE) => {
                    match self.damage {
                        // The next damage is worse if a node lags by then.
                        Some(evidence) if self.rng.chance(600) => {
                            self.world.damage(evidence, &mut self.rng)?;
                        }
                        _ => {
                            let node = self.rng.below(self.world.nodes.len() as u64) as usize;
                            self.suffer(Fault::Divide(Division::One(node)))?;
                        }
                    }
                    let at = self.world.now() + self.rng.between(20 * MILLI, 1_200 * MILLI);
                    self.world.queue.schedule(at, Event::Alarm(DAMAGE));
                }
                Halt::Alarm(client) => {
                    self.client(client as usize - 1)?;
                    let at = self.world.now() + self.rng.between(MILLI, 120 * MILLI);
                    self.world.queue.schedule(at, Event::Alarm(client));
                }
            }
        }
    }

    fn suffer(&mut self, fault: Fault) -> Result<(), Failure> {
        // A run with damage is short, so it lets the group form first.
        let is_early = self.damage.is_some() && self.world.acknowledged.is_empty();
        if !is_early && self.world.suffer(fault)? {
            self.faults += 1;
        }
        Ok(())
    }

    fn view(&self) -> View {
        let world = &self.world;
        View {
            running: world.select(Node::is_up),
            down: world.select(|node| node.process == Process::Down),
            absent: world.select(|node| node.process == Process::Absent && !node.is_duplicate()),
            leader: world.nodes.iter().position(Node::leads),
            duplicate: world.has_duplicate(),
        }
    }

    /// Issues the client's next request, unless one is still pending.
    fn client(&mut self, client: usize) -> Result<(), Failure> {
        for (_, told, ended) in core::mem::take(&mut self.world.ended) {
            if let Some(told) = told {
                let state = &mut self.clients[told];
                state.open = state.open.saturating_sub(1);
                if ended != Ended::Refused && self.rng.chance(900) {
                    continue;
                }
                state.home = self.rng.below(self.world.nodes.len() as u64) as usize;
            }
        }
        let now = self.world.now();
        let state = &mut self.clients[client];
        if state.open > 0 && now < state.since + CLIENT_TIMEOUT {
            return Ok(());
        }
        if state.open > 0 {
            state.open = 0;
            state.home = self.rng.below(self.world.nodes.len() as u64) as usize;
        }
        state.since = now;
        let home = state.home;
        if !self.world.nodes[home].is_up() {
            state.home = self.rng.below(self.world.nodes.len() as u64) as usize;
            return Ok(());
        }
        let key = self.rng.below(3) as u8;
        if self.rng.chance(350) {
            self.clients[client].open = 1;
            self.world.read(home, key, Some(client))?;
            return Ok(());
        }
        let count = if self.rng.chance(150) {
            self.rng.between(2, 4)
        } else {
            1
        };
        let calls: Vec<(u8, Call)> = (0..count)
            .map(|_| {
                self.values += 1;
                let new = self.values;
                let expected = self.values.saturating_sub(self.rng.between(1, 5));
                let call = match self.rng.below(4) {
                    0 => Call::CompareAndSet { expected, new },
                    _ => Call::Swap(new),
                };
                (key, call)
            })
            .collect();
        self.clients[client].open = calls.len();
        self.world.propose(home, &calls, Some(client))?;
        Ok(())
    }
}
