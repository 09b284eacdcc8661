//! Executes the sentences of a scenario.

use {
    super::{
        ALL,
        checks::CHECKS,
        pattern::{self, Holes},
        sentences,
    },
    crate::{
        failure::Failure,
        finale,
        history::{OperationId, Reply},
        mutants,
        nemesis::{Fault, Unsynced},
        node::Node,
        queue::{MILLI, Nanos, SECOND},
        run::Options,
        setup::GROUP,
        trace::Trace,
        world::{Ended, Evidence, Filter, Habits, World},
    },
    core::time::Duration,
    mosaik_protocol::consensus::{
        Config, Founding, Horizon, Input, Keeping, Member, MergePolicy, Preference,
    },
    mosaik_protocol::founding::Bar,
};

/// The timeout, in virtual time, of an assertion that starts with `Soon`.
const SOON: Nanos = 30 * SECOND;

pub(super) struct Stage {
    pub(super) world: World,
    /// The operation that a script refers to as "the write" or "the read".
    pub(super) asked: Option<OperationId>,
    pub(super) remembered: u64,
    pub(super) divided: bool,
    /// Each node's member id at the time of the scenario sentence "runs twice". The assertion
    /// "has kept its place" later compares the current ids with these.
    pub(super) lives: Vec<Member>,
    end_here: bool,
}

type Action = (&'static str, fn(&mut Stage, &Holes) -> Result<(), Failure>);

/// A sentence that configures the world before its nodes start.
type Premise = (&'static str, fn(&mut World, &Holes));

fn configs(world: &mut World) -> impl Iterator<Item = &mut Config> {
    world.nodes.iter_mut().map(|node| &mut node.config)
}

const PREMISES: &[Premise] = &[
    ("at most {number} vote", |world, holes| {
        configs(world).for_each(|config| config.max_voters = holes.numbers[0] as u32);
    }),
    ("at least {number} found", |world, holes| {
        configs(world).for_each(|config| config.min_voters = holes.numbers[0] as u32);
    }),
    ("{nodes} only read|reads", |world, holes| {
        for node in &holes.nodes[0] {
            world.nodes[*node].config.preference = Preference::Observer;
        }
    }),
    ("{nodes} is|are reluctant", |world, holes| {
        for node in &holes.nodes[0] {
            world.nodes[*node].config.preference = Preference::Reluctant { factor: 3 };
        }
    }),
    ("appends carry {number} bytes", |world, holes| {
        let bytes = holes.numbers[0] as usize;
        configs(world).for_each(|config| config.append_bytes = bytes);
    }),
    ("the memory keeps {number} bytes", |world, holes| {
        let bytes = holes.numbers[0] as usize;
        configs(world).for_each(|config| config.cache_bytes = bytes);
    }),
    ("idle leaders pause", |world, _| {
        configs(world).for_each(|config| config.quiesce = true);
    }),
    ("nothing is stored on disk", |world, _| {
        world.nodes.iter_mut().for_each(|node| node.durable = false);
    }),
    ("{node} keeps nothing on disk", |world, holes| {
        world.nodes[holes.node(0)].durable = false;
    }),
    ("a merge refuses", |world, _| {
        configs(world).for_each(|config| config.merge = MergePolicy::Refuse);
    }),
    ("a merge discards", |world, _| {
        configs(world).for_each(|config| config.merge = MergePolicy::Discard);
    }),
    (
        "snapshots are taken every {number} entries",
        |world, holes| {
            world.habits.snapshot_every = Some(holes.numbers[0]);
        },
    ),
];

fn try_each(
    stage: &mut Stage,
    holes: &Holes,
    act: impl Fn(&mut World, usize) -> Result<(), Failure>,
) -> Result<(), Failure> {
    holes.nodes[0]
        .iter()
        .try_for_each(|node| act(&mut stage.world, *node))
}

fn each(stage: &mut Stage, holes: &Holes, act: fn(&mut World, usize)) -> Result<(), Failure> {
    try_each(stage, holes, |world, node| {
        act(world, node);
        Ok(())
    })
}

fn tell_each(stage: &mut Stage, holes: &Holes, input: &Input) -> Result<(), Failure> {
    try_each(stage, holes, |world, node| world.input(node, input.clone()))
}

fn suffer_each(
    stage: &mut Stage,
    holes: &Holes,
    fault: impl Fn(usize) -> Fault,
) -> Result<(), Failure> {
    try_each(stage, holes, |world, node| {
        world.suffer(fault(node)).map(drop)
    })
}

fn cut(stage: &mut Stage, one: &[usize], other: &[usize]) {
    for from in one {
        for to in other.iter().filter(|to| !one.contains(to)) {
            stage.world.network.set_cut(*from, *to, true);
            stage.world.network.set_cut(*to, *from, true);
        }
    }
    stage.divided = true;
    stage.world.refresh_links();
}

fn filter(stage: &mut Stage, holes: &Holes, hold: bool) {
    let kind = holes.words.first().cloned();
    let (from, to) = (holes.nodes[0].clone(), holes.nodes[1].clone());
    stage.world.filters.push(Filter {
        from,
        to,
        kind,
        hold,
    });
}

const ACTIONS: &[Action] = &[
    ("{nodes} start|starts", |stage, holes| {
        try_each(stage, holes, World::start)
    }),
    ("{nodes} restart|restarts", |stage, holes| {
        try_each(stage, holes, World::start)
    }),
    ("{nodes} form|forms a group", Stage::form),
    ("{nodes} crash|crashes", |stage, holes| {
        each(stage, holes, |world, node| {
            world.crash(node, Unsynced::Lost);
        })
    }),
    ("{nodes} crash|crashes with torn writes", |stage, holes| {
        each(stage, holes, |world, node| {
            world.crash(node, Unsynced::Torn);
        })
    }),
    ("{nodes} lose|loses everything", |stage, holes| {
        each(stage, holes, World::wipe)
    }),
    (
        "{node} finds its last {number} records damaged",
        |stage, holes| {
            stage
                .world
                .lose_tail(holes.node(0), holes.numbers[0] as usize, Evidence::Remains)
        },
    ),
    (
        "{node} loses its last {number} records without a trace",
        |stage, holes| {
            stage
                .world
                .lose_tail(holes.node(0), holes.numbers[0] as usize, Evidence::None)
        },
    ),
    ("{nodes} expect|expects other machines", |stage, holes| {
        tell_each(stage, holes, &Input::Horizon(Horizon::Network))
    }),
    ("{nodes} wait|waits for a seed", |stage, holes| {
        tell_each(stage, holes, &Input::Barred(Some(Bar::SilentSeeds)))
    }),
    ("{nodes} leave|leaves founding to others", |stage, holes| {
        tell_each(stage, holes, &Input::Barred(Some(Bar::NoFounder)))
    }),
    ("{nodes} may found", |stage, holes| {
        tell_each(stage, holes, &Input::Barred(None))
    }),
    ("{nodes} is|are copied", |stage, holes| {
        each(stage, holes, World::copy)
    }),
    ("{nodes} is|are put back", |stage, holes| {
        each(stage, holes, |world, node| {
            let latest = world.nodes[node].copies.len().saturating_sub(1);
            world.put_back(node, latest);
        })
    }),
    ("{nodes} stop|stops", |stage, holes| {
        try_each(stage, holes, World::stop)
    }),
    ("{node} is restored", |stage, holes| {
        stage.world.restore(holes.node(0));
        Ok(())
    }),
    ("{nodes} go|goes back in time", |stage, holes| {
        try_each(stage, holes, World::turn_back)
    }),
    (
        "{node} runs twice and {nodes} reach|reaches the copy",
        |stage, holes| {
            let members = stage.world.nodes.iter().map(|node| node.member);
            stage.lives = members.collect();
            let reached_by = Some(&holes.nodes[1][..]);
            if stage.world.duplicate(holes.node(0), 0, reached_by)? {
                return Ok(());
            }
            Err(stage
                .world
                .failure("the scenario is valid", "cannot duplicate the node"))
        },
    ),
    ("{nodes} reach|reaches the other one", |stage, holes| {
        try_each(stage, holes, |world, node| world.mislead(node).map(drop))
    }),
    ("the copy ends", |stage, _| {
        stage.world.end_duplicate().map(drop)
    }),
    ("the clocks are far ahead", |stage, _| {
        stage.world.habits.fast_clocks = 1_000;
        Ok(())
    }),
    ("the clocks are right", |stage, _| {
        (
            stage.world.habits.slow_clocks,
            stage.world.habits.fast_clocks,
        ) = (0, 0);
        Ok(())
    }),
    ("the clocks are not set", |stage, _| {
        stage.world.habits.slow_clocks = 1_000;
        Ok(())
    }),
    ("{nodes} pause|pauses", |stage, holes| {
        each(stage, holes, |world, node| world.pause(node, None))
    }),
    ("{nodes} go|goes on", |stage, holes| {
        try_each(stage, holes, World::resume)
    }),
    ("{nodes} leave|leaves", |stage, holes| {
        try_each(stage, holes, |world, node| {
            world.nodes[node].leaving = true;
            world.input(node, Input::Leave)
        })
    }),
    ("{nodes} is|are told to go on alone", |stage, holes| {
        tell_each(stage, holes, &Input::Recover)
    }),
    ("{nodes} become|becomes the keepers", |stage, holes| {
        let mut keeping = Keeping::default();
        keeping.keepers = holes.nodes[0].iter().copied().map(Node::key).collect();
        keeping.founding = Founding::Adopted;
        (0..stage.world.nodes.len())
            .try_for_each(|node| stage.world.input(node, Input::Keeping(keeping.clone())))
    }),
    ("{nodes} compact|compacts", |stage, holes| {
        each(stage, holes, World::take_snapshot)
    }),
    ("{nodes} disk stalls", |stage, holes| {
        each(stage, holes, |world, node| world.set_sync_time(node, None))
    }),
    ("{nodes} disk recovers", |stage, holes| {
        each(stage, holes, |world, node| {
            world.set_sync_time(node, Some(MILLI));
        })
    }),
    ("{nodes} disk fails", |stage, holes| {
        suffer_each(stage, holes, Fault::DiskError)
    }),
    ("{nodes} clock jumps {time}", |stage, holes| {
        let by = holes.numbers[0];
        suffer_each(stage, holes, |node| Fault::Jump(node, by))
    }),
    (
        "{nodes} clock runs {number} times too slow",
        |stage, holes| {
            let rate = 1_000 / holes.numbers[0] as u32;
            suffer_each(stage, holes, |node| Fault::Rate(node, rate))
        },
    ),
    (
        "{nodes} clock runs {number} times too fast",
        |stage, holes| {
            let rate = 1_000 * holes.numbers[0] as u32;
            suffer_each(stage, holes, |node| Fault::Rate(node, rate))
        },
    ),
    ("{nodes} stand|stands for election", |stage, holes| {
        // Advance the node's clock past its election timeout.
        suffer_each(stage, holes, |node| Fault::Jump(node, SECOND))
    }),
    ("{node} is asked to hand over to {node}", |stage, holes| {
        let to = stage.world.nodes[holes.node(1)].member;
        stage.world.input(holes.node(0), Input::Transfer(Some(to)))
    }),
    ("cut {nodes} off", |stage, holes| {
        let all: Vec<usize> = (0..stage.world.nodes.len()).collect();
        cut(stage, &holes.nodes[0], &all);
        Ok(())
    }),
    ("cut {nodes} off from {nodes}", |stage, holes| {
        cut(stage, &holes.nodes[0], &holes.nodes[1]);
        Ok(())
    }),
    ("the network heals", |stage, _| {
        stage.divided = false;
        stage.world.suffer(Fault::Heal).map(drop)
    }),
    (
        "messages from {nodes} to {nodes} are lost",
        |stage, holes| {
            filter(stage, holes, false);
            Ok(())
        },
    ),
    (
        "messages from {nodes} to {nodes} are held",
        |stage, holes| {
            filter(stage, holes, true);
            Ok(())
        },
    ),
    (
        "{word} messages from {nodes} to {nodes} are lost",
        |stage, holes| {
            filter(stage, holes, false);
            Ok(())
        },
    ),
    (
        "{word} messages from {nodes} to {nodes} are held",
        |stage, holes| {
            filter(stage, holes, true);
            Ok(())
        },
    ),
    ("the messages flow", |stage, _| {
        stage.world.filters.clear();
        Ok(())
    }),
    ("held messages arrive", |stage, _| {
        let held = core::mem::take(&mut stage.world.held);
        stage.world.release(held);
        finale::pass(&mut stage.world, 5 * MILLI)
    }),
    ("held messages arrive in reverse", |stage, _| {
        // Keep the messages, so that a later sentence can deliver them again.
        let held: Vec<_> = stage.world.held.iter().rev().cloned().collect();
        stage.world.release(held);
        finale::pass(&mut stage.world, 5 * MILLI)
    }),
    ("held messages arrive twice", |stage, _| {
        let held = stage.world.held.clone();
        stage.world.release(held.clone());
        finale::pass(&mut stage.world, MILLI)?;
        stage.world.release(held);
        finale::pass(&mut stage.world, 5 * MILLI)
    }),
    ("held messages are lost", |stage, _| {
        stage.world.held.clear();
        Ok(())
    }),
    ("write {number} to {key} through {node}", |stage, holes| {
        let asked = stage
            .world
            .swap(holes.node(0), holes.keys[0], holes.numbers[0])?;
        stage.asked = Some(asked);
        Ok(())
    }),
    ("read {key} through {node}", |stage, holes| {
        stage.asked = Some(stage.world.read(holes.node(0), holes.keys[0], None)?);
        Ok(())
    }),
    ("{node} writes {number} to {key}", |stage, holes| {
        let (key, value) = (holes.keys[0], holes.numbers[0]);
        stage.retry(|stage| stage.world.swap(holes.node(0), key, value))?;
        Ok(())
    }),
    ("{node} reads {number} from {key}", |stage, holes| {
        let ended = stage.retry(|stage| stage.world.read(holes.node(0), holes.keys[0], None))?;
        let wanted = Ended::Answered(Some(Reply::Value(holes.numbers[0])));
        if ended == wanted {
            return Ok(());
        }
        Err(stage
            .world
            .failure("reads return the written value", format!("{ended:?}")))
    }),
    ("{time} pass|passes", |stage, holes| {
        finale::pass(&mut stage.world, holes.numbers[0])
    }),
    ("remember the term", |stage, _| {
        stage.remembered = stage.term();
        Ok(())
    }),
    ("nothing more is expected", |stage, _| {
        stage.end_here = true;
        Ok(())
    }),
];

fn config(node: usize) -> Config {
    Config {
        heartbeat_interval: Duration::from_millis(50),
        heartbeat_jitter: Duration::from_millis(10),
        max_missed_heartbeats: 20,
        election_timeout: Duration::from_millis(300),
        election_timeout_jitter: Duration::from_millis(150),
        bootstrap_delay: Duration::from_millis(300),
        settle_delay: Duration::from_millis(50),
        quiesce: false,
        ..Config::new(GROUP, Node::key(node), 0, 0)
    }
}

impl Stage {
    fn new(nodes: usize, seed: u64, trace: Trace) -> Self {
        let nodes = (0..nodes)
            .map(|id| {
                let mut node = Node::new(id, config(id), id as Nanos * SECOND);
                node.sync_time = Some(MILLI);
                node
            })
            .collect();
        Self {
            world: World::new(
                seed,
                nodes,
                Habits {
                    link_loss: SECOND,
                    ..Habits::default()
                },
                trace,
            ),
            asked: None,
            remembered: 0,
            divided: false,
            lives: Vec::new(),
            end_here: false,
        }
    }

    pub(super) fn term(&self) -> u64 {
        let up = self.world.nodes.iter().filter(|node| node.is_up());
        up.map(|node| node.view.term.0).max().unwrap_or_default()
    }

    /// Retries a request until it succeeds or `SOON` has passed.
    fn retry(
        &mut self,
        ask: impl Fn(&mut Self) -> Result<OperationId, Failure>,
    ) -> Result<Ended, Failure> {
        let until = self.world.now() + SOON;
        let mut asked = ask(self)?;
        loop {
            let ended = self.world.outcome(asked);
            match ended {
                Some(ended @ Ended::Answered(_)) => return Ok(ended),
                _ if self.world.now() >= until => {
                    let facts = format!("the request returned {ended:?}");
                    return Err(self.world.failure("the group answers", facts));
                }
                Some(_) => {
                    finale::pass(&mut self.world, 20 * MILLI)?;
                    asked = ask(self)?;
                }
                None => finale::pass(&mut self.world, MILLI)?,
            }
        }
    }

    /// Starts the nodes and waits until they form one group, led by the first eligible node.
    fn form(&mut self, holes: &Holes) -> Result<(), Failure> {
        let nodes = holes.nodes[0].clone();
        for node in &nodes {
            self.world.start(*node)?;
        }
        let mut candidates = nodes.clone();
        candidates.retain(|node| !self.world.nodes[*node].is_observer());
        let max = self.world.nodes[0].config.max_voters as usize;
        let wanted = candidates.len().min(max);
        let until = self.world.now() + SOON;
        finale::until_holds(&mut self.world, until, "a group forms", |world| {
            world.agreement(&nodes, false)?;
            let image = world.nodes[nodes[0]].disk.written();
            let voters = image
                .memberships
                .last()
                .map_or(0, |(_, members)| members.voters().len());
            (voters == wanted).ok_or_else(|| format!("{voters} voters"))
        })?;
        let first = candidates[0];
        if !self.world.nodes[first].leads() {
            let to = self.world.nodes[first].member;
            for node in &nodes {
                self.world.input(*node, Input::Transfer(Some(to)))?;
            }
        }
        finale::until_holds(&mut self.world, until, "a group forms", |world| {
            let leads = world.nodes[first].leads();
            leads.ok_or_else(|| "the first listed node does not lead".into())
        })?;
        finale::pass(&mut self.world, 50 * MILLI)
    }

    fn play(&mut self, sentence: &str) -> Result<(), Failure> {
        let words = pattern::words(sentence);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let everybody = self.world.nodes.len();
        let (soon, body) = match words.split_first() {
            Some((&"soon", rest)) => (true, rest),
            _ => (false, words.as_slice()),
        };
        for (pattern, holds) in CHECKS {
            let Some(holes) = pattern::matches(pattern, body, everybody) else {
                continue;
            };
            let until = self.world.now() + if soon { SOON } else { 0 };
            loop {
                let Err(why) = holds(self, &holes) else {
                    return Ok(());
                };
                if self.world.now() >= until {
                    return Err(self.world.failure("the story", why));
                }
                finale::pass(&mut self.world, 10 * MILLI)?;
            }
        }
        for (pattern, act) in ACTIONS {
            if let Some(holes) = pattern::matches(pattern, body, everybody) {
                return act(self, &holes);
            }
        }
        for (pattern, set) in PREMISES {
            if let Some(holes) = pattern::matches(pattern, body, everybody) {
                set(&mut self.world, &holes);
                return Ok(());
            }
        }
        Err(Failure::new("scenario statements parse", sentence))
    }
}

/// Returns the number of nodes that `sentence` declares, if any.
fn node_count(sentence: &str) -> Option<u64> {
    let words = pattern::words(sentence);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let holes = pattern::matches("there is|are {number} node|nodes", &words, 0)?;
    holes.numbers.first().copied()
}

/// Whether some pattern matches a sentence.
#[cfg(test)]
pub(super) fn is_understood(sentence: &str) -> bool {
    let words = pattern::words(sentence);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let rest = words.strip_prefix(&["soon"]).unwrap_or(&words);
    let known = |pattern: &str| pattern::matches(pattern, rest, 9).is_some();
    node_count(sentence).is_some()
        || CHECKS.iter().any(|(pattern, _)| known(pattern))
        || ACTIONS.iter().any(|(pattern, _)| known(pattern))
        || PREMISES.iter().any(|(pattern, _)| known(pattern))
}

/// Runs the scenario called `name`.
pub fn run_named(name: &str, options: &Options, trace: fn() -> Trace) -> Result<(), Failure> {
    let script = ALL
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, script)| *script);
    let script = script.ok_or_else(|| Failure::new("the scenario exists", name))?;
    mutants::with(options.mutant, || run_script(script, trace()))
}

fn run_script(script: &str, trace: Trace) -> Result<(), Failure> {
    let mut sentences = sentences(script).into_iter();
    let count = sentences
        .next()
        .and_then(|(_, sentence)| node_count(&sentence));
    let count = count.ok_or_else(|| Failure::new("the scenario is valid", "missing node count"))?;
    let mut stage = Stage::new(count as usize, 1, trace);
    for (line, sentence) in sentences {
        stage.world.tell(line as u64, || format!("=== {sentence}"));
        stage.play(&sentence).map_err(|mut failure| {
            failure.facts = format!("line {line} ({sentence}): {}", failure.facts);
            failure
        })?;
    }
    if stage.end_here {
        return Ok(());
    }
    stage.world.ended.clear();
    if finale::play(&mut stage.world)? {
        Ok(())
    } else {
        Err(stage
            .world
            .failure("the group converges", "a majority is lost"))
    }
}
