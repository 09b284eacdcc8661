//! What platforms, operators and accidents do to the machines.

use {
    super::{
        Checked, GROUPS, MACHINES, REGISTRY, Run,
        server::{Kind, Process, Server},
    },
    crate::{
        finale,
        invariants::{node_name, node_names},
        nemesis::Unsynced,
        network::{Network, Weather},
        queue::{MILLI, Nanos, SECOND},
    },
    mosaik_state::cluster::{registry::Command, roster::Amendment},
};

const HANDOVER_TIMEOUT: Nanos = 20 * SECOND;

impl Run {
    /// Starts the first servers, gives them data, and pins them to their cluster.
    pub(super) fn found(&mut self) -> Checked {
        for _ in 0..self.copies {
            let id = self.add(Kind::Sound)?;
            (self.servers[id].item_bytes, self.servers[id].is_pinned) = (self.item_bytes, true);
        }
        self.expect_repair()
    }

    /// Starts a blank server on a new machine.
    pub(super) fn add(&mut self, kind: Kind) -> Checked<usize> {
        let id = self.servers.len();
        let slowest = if self.rng.chance(200) { 20 } else { 2 };
        self.servers.push(Server {
            kind,
            disk_bytes: self.disk_bytes,
            copy_time: self.rng.between(MILLI, slowest * SECOND),
            is_pinned: id >= self.copies,
            is_blank: true,
            ..Server::default()
        });
        self.start(id).map(|()| id)
    }

    pub(super) fn start(&mut self, id: usize) -> Checked {
        if self.runs(id) || self.servers[id].is_destroyed {
            return Ok(());
        }
        // The groups of a stopped process may still be closing.
        self.crash(id);
        let (started_at, server) = (self.now(), &mut self.servers[id]);
        let (started_blank, kind) = (core::mem::take(&mut server.is_blank), server.kind);
        (server.process, server.hung_at) = (
            Some(Process {
                started_at,
                started_blank,
                ..Process::default()
            }),
            None,
        );
        for group in GROUPS.into_iter().filter(|group| kind.opens(*group)) {
            let keeping = self.keeping(id, group);
            self.groups[group].roles.insert(id, keeping);
            self.groups[group].start(id)?;
        }
        Ok(())
    }

    pub(super) fn crash(&mut self, id: usize) {
        self.servers[id].process = None;
        for group in &mut self.groups {
            group.crash(id, Unsynced::Torn);
        }
    }

    /// The server loses its data, and keeps its identity.
    pub(super) fn wipe(&mut self, id: usize) {
        let server = &mut self.servers[id];
        (server.process, server.item_bytes, server.is_blank) = (None, 0, true);
        (server.copies, server.stored) = Default::default();
        for group in &mut self.groups {
            group.wipe(id);
        }
    }

    pub(super) fn destroy(&mut self, id: usize) {
        self.wipe(id);
        self.servers[id].is_destroyed = true;
    }

    /// Sends SIGTERM.
    pub(super) fn signal(&mut self, id: usize) {
        let now = self.now();
        self.tell(|| format!("{} GETS SIGTERM", node_name(id)));
        self.process_mut(id).signalled_at.get_or_insert(now);
    }

    /// Ends the processes that have had SIGTERM, once they no longer wait for a handover.
    pub(super) fn end_stopped(&mut self) -> Checked {
        let now = self.now();
        for id in 0..self.servers.len() {
            let Some(process) = &mut self.servers[id].process else {
                self.crash(id);
                continue;
            };
            if process
                .signalled_at
                .is_some_and(|at| process.planning.has_handed_over || at + HANDOVER_TIMEOUT < now)
            {
                process
                    .ends_at
                    .get_or_insert_with(|| now + self.rng.below(SECOND));
            }
            if process.ends_at.is_some_and(|at| at <= now) {
                self.servers[id].process = None;
                self.groups
                    .iter_mut()
                    .try_for_each(|group| group.stop(id))?;
            }
        }
        Ok(())
    }

    pub(super) fn hang_disk(&mut self, id: usize) {
        let now = self.now();
        self.tell(|| format!("{} HAS A DISK THAT HANGS", node_name(id)));
        self.servers[id].hung_at.get_or_insert(now);
        for group in &mut self.groups {
            group.set_sync_time(id, None);
        }
    }

    /// Lets an hour pass in which no process gets to run.
    pub(super) fn freeze(&mut self) -> Checked {
        for group in &mut self.groups {
            (0..MACHINES).for_each(|id| group.pause(id, None));
            finale::pass(group, 3_600 * SECOND)?;
            (0..MACHINES).try_for_each(|id| group.resume(id))?;
        }
        Ok(())
    }

    pub(super) fn change_network(&mut self, change: impl Fn(&mut Network)) {
        for group in &mut self.groups {
            change(&mut group.network);
            group.refresh_links();
        }
    }

    pub(super) fn cut(&mut self, one: usize, other: usize) {
        self.tell(|| format!("{} IS CUT OFF from {}", node_name(one), node_name(other)));
        self.change_network(|network| {
            network.set_cut(one, other, true);
            network.set_cut(other, one, true);
        });
    }

    pub(super) fn isolate(&mut self, side: &[usize]) {
        self.tell(|| format!("{} ARE CUT OFF", node_names(side.iter().copied())));
        self.change_network(|network| network.isolate(side));
    }

    /// Ends the faults of the network and the disks.
    pub(super) fn heal(&mut self) {
        self.tell(|| "ALL FAULTS END".to_owned());
        self.change_network(|network| {
            network.heal();
            network.weather = Weather::CALM;
        });
        for (id, server) in self.servers.iter_mut().enumerate() {
            if server.hung_at.take().is_some() {
                for group in &mut self.groups {
                    group.set_sync_time(id, Some(MILLI));
                }
            }
        }
    }

    /// Gives an operator's command, and waits until it has succeeded.
    pub(super) fn order(&mut self, amendment: &Amendment) -> Checked {
        self.expect_write(REGISTRY, |run, id| {
            run.propose(id, Command::Roster(amendment.clone()))
        })
    }
}
