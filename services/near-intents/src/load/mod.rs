//! Load-tests three local auctioneers, and checks that every intent settles exactly once.
//!
//! - By default, the test measures matching throughput. Intents come in complementary pairs, so
//!   solvers do not limit the rate.
//! - `--kill-leader-every` repeatedly kills the leading auctioneer during the run.
//! - `--quoted` measures the latency of intents for which solvers compete.

pub(crate) mod scale;
mod traders;

use {
    crate::{
        Failure,
        auctioneer::State,
        market::AUCTIONEERS,
        nodes::{Nodes, OutputLine},
    },
    std::{
        collections::BTreeMap,
        sync::mpsc::{Receiver, RecvTimeoutError},
        time::{Duration, Instant},
    },
};

pub(crate) use traders::trade;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Plan {
    /// How many intents to publish.
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) intents: u32,
    /// Intents to publish per second. By default, as many as the auctioneers accept.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,
    /// Let solvers compete for every intent.
    #[arg(long)]
    pub(crate) quoted: bool,
}

/// How long to wait for output from any node, and for the auctioneers' states to converge.
const OUTPUT_TIMEOUT: Duration = Duration::from_mins(1);

struct Cluster {
    nodes: Nodes,
    auctioneers: Vec<usize>,
    states: BTreeMap<usize, State>,
    leader: Option<usize>,
    data: Option<tempfile::TempDir>,
}

/// Runs the load test. Fails unless every intent settles exactly once and all auctioneers end with
/// the same state.
pub(crate) fn run(plan: &Plan, kill_every: Option<Duration>) -> Result<(), Failure> {
    let (nodes, output) = Nodes::new();
    let mut cluster = Cluster {
        nodes,
        auctioneers: Vec::new(),
        states: BTreeMap::new(),
        leader: None,
        // A killed auctioneer needs a data directory to restart with its state.
        data: kill_every
            .map(|_| tempfile::TempDir::with_prefix("near-intents-"))
            .transpose()
            .map_err(|why| format!("failed to create a data directory: {why}"))?,
    };
    for number in 1..=AUCTIONEERS {
        let auctioneer = cluster.start_auctioneer(number)?;
        cluster.auctioneers.push(auctioneer);
    }
    if plan.quoted {
        for solver in ["north", "south"] {
            let title = format!("solver {solver}");
            cluster.nodes.start(&title, &["solver", solver])?;
        }
    }
    let users = traders::users(cluster.nodes.network());
    let fund = users
        .iter()
        .flat_map(|user| ["--fund", user.account().as_str()]);
    let relayer: Vec<_> = ["relayer"].into_iter().chain(fund).collect();
    cluster.nodes.start("relayer", &relayer)?;
    let (intents, rate) = (
        plan.intents.to_string(),
        plan.rate.map(|rate| rate.to_string()),
    );
    let mut role = vec!["traders", intents.as_str()];
    if let Some(rate) = &rate {
        role.extend(["--rate", rate]);
    }
    if plan.quoted {
        role.push("--quoted");
    }
    let traders = cluster.nodes.start("traders", &role)?;
    let killed = cluster.until_done(&output, traders, kill_every)?;
    if kill_every.is_some() && killed == 0 {
        return Err("no leader was killed: publish more intents, or kill more often".into());
    }
    let state = cluster.compare(&output)?;
    if kill_every.is_some() {
        println!("the leader was killed {killed} times");
    }
    println!("all auctioneers agree: {state}");
    Ok(())
}

impl Cluster {
    fn start_auctioneer(&mut self, number: u32) -> Result<usize, Failure> {
        let title = format!("auctioneer {number}");
        let Some(data) = &self.data else {
            return self.nodes.start(&title, &["auctioneer"]);
        };
        let directory = data.path().join(number.to_string());
        let directory = directory.to_str().ok_or("data path is not valid UTF-8")?;
        self.nodes
            .start(&title, &["auctioneer", "--data-dir", directory])
    }

    /// Forwards output and kills leaders until the traders exit. Returns the number of kills.
    fn until_done(
        &mut self,
        output: &Receiver<OutputLine>,
        traders: usize,
        kill_every: Option<Duration>,
    ) -> Result<u32, Failure> {
        let mut killed = 0;
        let mut next_kill: Option<Instant> = None;
        let mut heard = Instant::now();
        // An election can take longer than the interval. Killing each leader at once would then
        // stop the market, so a successor must first settle an intent.
        let mut has_recovered = true;
        loop {
            if let Some(every) = kill_every
                && has_recovered
                && next_kill.is_some_and(|next| next <= Instant::now())
                && let Some(leader) = self.leader.take()
            {
                self.replace(leader)?;
                killed += 1;
                has_recovered = false;
                next_kill = Some(Instant::now() + every);
            }
            let (node, line) = match output.recv_timeout(Duration::from_millis(50)) {
                Ok(output) => output,
                Err(RecvTimeoutError::Timeout) if heard.elapsed() < OUTPUT_TIMEOUT => continue,
                Err(_) => return Err("timed out waiting for output from the nodes".into()),
            };
            heard = Instant::now();
            match line {
                // The relayer prints a line per settlement.
                Some(line) if line.ends_with(": settled") => has_recovered = self.leader.is_some(),
                Some(line) => {
                    println!("{:<14} {line}", self.nodes.title(node));
                    if node == traders && line == traders::BEGIN {
                        next_kill = kill_every.map(|every| Instant::now() + every);
                    }
                    self.handle_line(node, &line);
                }
                None if node == traders => {
                    self.nodes.wait(traders)?;
                    return Ok(killed);
                }
                None => self.check_end(node)?,
            }
        }
    }

    /// Kills an auctioneer and starts it again.
    fn replace(&mut self, auctioneer: usize) -> Result<(), Failure> {
        self.nodes.kill(auctioneer)?;
        println!("{:<14} is killed", self.nodes.title(auctioneer));
        let seat = self.auctioneers.iter().position(|node| *node == auctioneer);
        let seat = seat.ok_or("the leader is not a running auctioneer")?;
        self.auctioneers[seat] = self.start_auctioneer(seat as u32 + 1)?;
        Ok(())
    }

    fn handle_line(&mut self, node: usize, line: &str) {
        if !self.auctioneers.contains(&node) {
            return;
        }
        if line == "leads" {
            self.leader = Some(node);
        }
        if let Some(state) = State::read(line) {
            self.states.insert(node, state);
        }
    }

    /// Handles the exit of `node`. Fails if it was an auctioneer that the test did not kill.
    fn check_end(&self, node: usize) -> Result<(), Failure> {
        if self.auctioneers.contains(&node) {
            Err(format!("{} exited unexpectedly", self.nodes.title(node)).into())
        } else {
            Ok(())
        }
    }

    /// Waits until all auctioneers report the same state.
    fn compare(&mut self, output: &Receiver<OutputLine>) -> Result<State, Failure> {
        let begun = Instant::now();
        loop {
            let states: Vec<_> = self
                .auctioneers
                .iter()
                .filter_map(|node| self.states.get(node))
                .collect();
            if states.len() == self.auctioneers.len() && states.iter().all(|s| *s == states[0]) {
                return Ok(states[0].clone());
            }
            let left = OUTPUT_TIMEOUT.saturating_sub(begun.elapsed());
            let Ok((node, line)) = output.recv_timeout(left) else {
                let states: Vec<_> = states.into_iter().map(ToString::to_string).collect();
                return Err(format!("auctioneers disagree: {}", states.join("; ")).into());
            };
            match line {
                Some(line) => self.handle_line(node, &line),
                None => self.check_end(node)?,
            }
        }
    }
}
