//! Runs a [`Plan`] with real processes and passes the results to the [`Oracle`] for checking. Also
//! fails if a member stops serving reads without reporting a stall.

use {
    super::{
        client::{Client, Exit},
        oracle::{Oracle, SHARED},
        plan::{Action, Plan, Role, State},
        program::{Content, Kind, Request},
        runner::{run_all, setting},
        world::{ADVICE, DESK, World, counts, has_said, holds_within, promised},
    },
    std::{collections::BTreeMap, fs, thread, time::Instant},
    testkit::seconds,
};

// Guarantees: H1 to H4
#[test]
fn random_lifecycles_keep_one_history() {
    let (first, count) = setting("SEED").map_or((0, 4), |seed: u64| (seed, 1));
    let jobs = (first..)
        .take(setting("HISTORIES").unwrap_or(count))
        .map(|seed| {
            let plan = Plan::new(seed);
            let name = format!("MOSAIK_LIFECYCLE_SEED={seed}");
            (name, plan.layout, move |world: &World| run(world, &plan))
        });
    run_all(jobs.collect());
}

fn run(world: &World, plan: &Plan) {
    let mut history = History {
        world,
        roles: plan.roles.iter().copied().enumerate().collect(),
        clients: BTreeMap::new(),
        oracle: Oracle::default(),
        writes: 0,
        reads: 0,
        deferred_reads: 0,
    };
    for (action, duration) in &plan.steps {
        world.note(format_args!("== {action:?}"));
        let started = Instant::now();
        history.act(*action);
        if let Some(duration) = duration {
            history.exercise();
            // Sleep to let the fault last for its planned duration. No check relies on this timing.
            if let Some(rest) = duration.checked_sub(started.elapsed()) {
                thread::sleep(rest);
                history.exercise();
            }
        }
    }
    world.note("== all faults end");
    history.heal();
    history.converge();
    world.remark(format_args!(
        "{} writes, {} reads, {} of them during a possible fork",
        history.writes, history.reads, history.deferred_reads
    ));
}

struct History<'w> {
    world: &'w World,
    roles: BTreeMap<usize, Role>,
    clients: BTreeMap<usize, Client<'w>>,
    oracle: Oracle,
    writes: u64,
    reads: u64,
    deferred_reads: u64,
}

impl<'w> History<'w> {
    fn client(&mut self, member: usize) -> &mut Client<'w> {
        self.clients.get_mut(&member).expect("a process")
    }

    fn running(&self) -> Vec<usize> {
        let members = self.clients.keys().copied();
        members
            .filter(|member| self.oracle.state(*member) == State::Running)
            .collect()
    }

    fn running_voters(&self) -> Vec<usize> {
        let members = self.running().into_iter();
        members.filter(|member| self.roles[member].votes).collect()
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Start(member) => self.start(member),
            Action::End(member, exit) => self.end(member, exit),
            Action::Restart(member, exit) => {
                self.end(member, exit);
                self.start(member);
            }
            Action::Pause(member) => self.signal(member, "STOP", State::Paused),
            Action::Resume(member) => self.signal(member, "CONT", State::Running),
            Action::Partition(sides) => {
                for machine in self.roles.keys() {
                    self.world.move_to(*machine, (sides >> machine) & 1);
                }
                self.oracle.partition(sides);
            }
            Action::Script { votes, exit } => {
                self.roles.insert(
                    DESK,
                    Role {
                        votes,
                        is_durable: false,
                    },
                );
                self.start(DESK);
                self.exercise();
                self.end(DESK, exit);
                self.roles.remove(&DESK);
            }
            Action::Restore(member) => self.restore(member),
        }
    }

    fn start(&mut self, member: usize) {
        let role = self.roles[&member];
        let kind = match (role.votes, member) {
            (true, _) => Kind::Writer,
            (false, DESK) => Kind::WriterWithoutVote,
            (false, _) => Kind::Reader,
        };
        let data = role.is_durable.then(|| member.to_string());
        let client = Client::start(self.world, member, &kind, data.as_deref());
        self.clients.insert(member, client);
        self.oracle.set_state(member, role, State::Running);
    }

    fn end(&mut self, member: usize, exit: Exit) {
        self.clients.remove(&member).expect("a process").end(exit);
        self.oracle
            .set_state(member, self.roles[&member], State::Down);
    }

    fn signal(&mut self, member: usize, signal: &str, state: State) {
        self.client(member).process.signal(signal);
        self.oracle.set_state(member, self.roles[&member], state);
    }

    /// Backs up `member`, wipes all writers and restores the backup. Does nothing if `member` is
    /// unavailable or the group may have forked, because the backup's content would be unknown.
    fn restore(&mut self, member: usize) {
        let content = self.settle().remove(&member);
        let Some(content) = content.filter(|_| !self.oracle.may_be_forked()) else {
            return;
        };
        let world = self.world;
        let data = world.path(&member.to_string());
        let backup = world.path(&format!("backup-{}", self.reads));
        world.group(member, &["backup", &data, &backup]);
        self.exercise();
        let writers = self.running_voters();
        for writer in &writers {
            self.end(*writer, Exit::Kill);
        }
        for (writer, role) in &self.roles {
            let data = world.path(&writer.to_string());
            if role.votes && fs::exists(&data).expect("a readable directory") {
                fs::remove_dir_all(data).expect("our own directory");
            }
        }
        world.group(member, &["restore", &backup, &data]);
        world.remark("restored");
        self.oracle.restored(member, &content);
        self.start(member);
        self.converge();
        for writer in writers.into_iter().filter(|writer| *writer != member) {
            self.start(writer);
        }
    }

    fn read(&mut self, members: &[usize]) -> BTreeMap<usize, Content> {
        for member in members {
            self.client(*member).send(&Request::ReadStrong);
        }
        let mut contents = BTreeMap::new();
        for &member in members {
            if let Ok(content) = self.client(member).reply() {
                self.oracle.read(member, &content);
                self.reads += 1;
                self.deferred_reads += u64::from(self.oracle.may_be_forked());
                contents.insert(member, content);
            }
        }
        contents
    }

    /// Waits until each running member either serves a read or reports that the group is stalled.
    fn settle(&mut self) -> BTreeMap<usize, Content> {
        let mut silent = self.running();
        let mut contents = BTreeMap::new();
        let is_settled = holds_within(promised(10.0), || {
            contents.extend(self.read(&silent));
            silent.retain(|member| !contents.contains_key(member) && !self.is_excused(*member));
            silent.is_empty()
        });
        let silent = silent
            .into_iter()
            .map(|member| (member, self.client(member).status()));
        let silent: Vec<_> = silent.collect();
        assert!(
            is_settled,
            "H4: neither an answer nor a reason from {silent:?}"
        );
        contents
    }

    fn is_excused(&mut self, member: usize) -> bool {
        let status = self.client(member).status();
        match status.stall {
            // Members that may only be slow must be looked at, not recovered.
            Some(stall) => [ADVICE, "may only be busy"].into_iter().any(|advice| {
                stall.contains(advice) && has_said(&self.client(member).process, advice)
            }),
            // A reader that never joined the group knows no voters, so it cannot report a stall.
            None => status.lineage.is_none() && !self.roles[&member].votes,
        }
    }

    /// Writes through each writer that answers, and reads the result back everywhere. Returns
    /// whether all writes succeeded and all running members agree.
    fn exercise(&mut self) -> bool {
        let online: Vec<_> = self.settle().into_keys().collect();
        // Also write through a stalled writer, to check that a rejected write never takes effect.
        if let Some(stalled) = self
            .running_voters()
            .into_iter()
            .find(|at| !online.contains(at))
        {
            self.write(stalled, &format!("w{}", self.writes + 1));
        }
        let mut is_written = true;
        for &member in &online {
            if self.roles[&member].votes || member == DESK {
                is_written &= self.write(member, &format!("w{}", self.writes + 1));
                is_written &= self.write(member, SHARED);
            }
        }
        let contents = self.read(&online);
        let members: Vec<_> = contents.keys().copied().collect();
        let views = contents.into_iter();
        let views = views.map(|(member, content)| (content, self.client(member).status().lineage));
        let mut views: Vec<_> = views.collect();
        views.dedup();
        let [(content, _)] = &views[..] else {
            return false;
        };
        let logged = self.world.logged();
        let reports = logged
            .iter()
            .filter(|line| counts(line, "dropped") || counts(line, "displaced"));
        self.oracle.agreed(&members, content, reports.count());
        is_written && members == self.running()
    }

    fn write(&mut self, member: usize, key: &str) -> bool {
        self.writes += 1;
        let request = Request::Insert(key.to_owned(), self.writes);
        let error = self.client(member).ask::<bool>(&request).err();
        self.oracle.wrote(member, key, self.writes, error.as_ref());
        error.is_none()
    }

    fn heal(&mut self) {
        if self.world.is_lan() {
            self.act(Action::Partition(0));
        }
        // First bring back the members that still have their data. If a member without data
        // started before them, the oracle would assume that the group may fork, and skip checks.
        let mut members: Vec<_> = self.roles.keys().copied().collect();
        members.sort_by_key(|member| {
            (
                !self.clients.contains_key(member),
                !self.roles[member].is_durable,
            )
        });
        for member in members {
            match self.oracle.state(member) {
                State::Down => self.start(member),
                State::Paused => self.act(Action::Resume(member)),
                State::Running => {}
            }
        }
    }

    /// Waits until all running members agree. Runs `mosaik group recover` if a stall persists.
    fn converge(&mut self) {
        let mut since = Instant::now();
        let has_converged = holds_within(seconds(90), || {
            if self.exercise() {
                return true;
            }
            let voters = self.running_voters().into_iter();
            let mut voters: Vec<_> = voters.map(|at| (at, self.client(at).status())).collect();
            if voters.iter().any(|(_, status)| status.stall.is_none()) {
                since = Instant::now();
            } else if since.elapsed() > seconds(10) {
                voters.sort_by_key(|(_, status)| status.last);
                let (member, _) = voters.pop().expect("a writer runs");
                self.world.recover(member);
                since = Instant::now();
            }
            self.oracle.may_stay_apart()
                && self
                    .world
                    .logged()
                    .iter()
                    .any(|line| line.contains("apart"))
        });
        assert!(has_converged, "the members never agreed");
    }
}
