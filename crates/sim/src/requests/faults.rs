//! What happens to the servers, their data and the clients' rights during a run.

use {
    super::{
        CLIENTS, SERVERS, World,
        data::{Data, Entry, Replica},
        tasks::Sim,
    },
    core::time::Duration,
    mosaik_state::{
        cluster::{
            Epoch, Generation,
            grants::{Change, Grant, Right},
            registry::Command,
        },
        collections::sessions::Tag,
        topics::Turn,
    },
};

/// More sessions than a map or a topic remembers.
const FLOOD: usize = 4_200;

pub(super) fn service(client: usize) -> String {
    format!("client{client}")
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash(usize),
    Partition(usize),
    LostMajority,
    LostGrant(usize),
    LostTicket(usize),
    NoSessions,
    Restore,
    Drop,
    Flood,
}

/// Injects one fault at a time. Only a run that `floods` evicts sessions, which is slow.
pub(super) async fn run(sim: Sim, mut floods: bool) {
    while sim.with(|world| world.running_clients > 0) {
        let pause = || Duration::from_millis(sim.with(|world| world.rng.below(1_500)));
        sim.sleep(pause()).await;
        let lasts = pause();
        let fault = sim.with(|world| {
            let server = world.rng.below(SERVERS as u64) as usize;
            let client = world.rng.below(CLIENTS as u64) as usize;
            let fault = match world.rng.below(if world.is_mild { 3 } else { 11 }) {
                0 | 1 => Fault::Crash(server),
                2 => Fault::Partition(server),
                3 => Fault::LostMajority,
                4 => Fault::LostGrant(client),
                5 => Fault::LostTicket(client),
                6 => Fault::Restore,
                7 => Fault::Drop,
                _ if core::mem::take(&mut floods) => Fault::Flood,
                _ => Fault::NoSessions,
            };
            world.note(|| format!("{fault:?} for {lasts:?}"));
            world.begin(fault, lasts);
            fault
        });
        sim.sleep(lasts).await;
        sim.with(|world| world.end(fault));
    }
}

impl World {
    pub(super) fn set_grant(&mut self, client: usize, is_granted: bool) {
        let grants = [Right::Read, Right::Write]
            .map(|right| Grant::new(&service(client), right, "orders"))
            .into();
        let change = if is_granted {
            Change::Grant(grants)
        } else {
            Change::Revoke(grants)
        };
        self.registry
            .apply(Command::Grants(change), 0)
            .expect("the change is valid");
        self.lapses[client].grant = (!is_granted).then_some(self.clock.now);
    }

    fn begin(&mut self, fault: Fault, lasts: Duration) {
        match fault {
            Fault::Crash(server) => self.servers[server].is_down = true,
            Fault::Partition(server) => self.servers[server].is_cut_off = true,
            Fault::LostMajority => self
                .servers
                .iter_mut()
                .for_each(|server| server.is_cut_off = true),
            Fault::LostGrant(client) => self.set_grant(client, false),
            Fault::LostTicket(client) => self.lapses[client].ticket = Some(self.clock.now),
            Fault::NoSessions => {
                self.commit(Entry::EndSessions);
                self.sessions_resume = self.clock.now + lasts;
            }
            Fault::Restore => self.replace_data(true),
            Fault::Drop => self.replace_data(false),
            Fault::Flood => (0..FLOOD).for_each(|_| self.write_in_new_sessions()),
        }
    }

    fn end(&mut self, fault: Fault) {
        match fault {
            Fault::Crash(server) => {
                let server = &mut self.servers[server];
                server.is_down = false;
                server.restarts += 1;
                server.replica.states = server.replica.states.restored();
            }
            Fault::Partition(_) | Fault::LostMajority => self
                .servers
                .iter_mut()
                .for_each(|server| server.is_cut_off = false),
            Fault::LostGrant(client) => self.set_grant(client, true),
            Fault::LostTicket(client) => self.lapses[client].ticket = None,
            Fault::NoSessions | Fault::Restore | Fault::Drop | Fault::Flood => {}
        }
    }

    /// Begins an epoch with a part of the log, or a generation with none of it.
    fn replace_data(&mut self, is_restore: bool) {
        let number = self.data.len() as u64 + 1;
        let old = &self.data[self.current()];
        let mut stamp = old.stamp;
        let kept = if is_restore {
            stamp.epoch = Epoch {
                time: number,
                id: number,
            };
            old.log.len().saturating_sub(self.rng.below(12) as usize)
        } else {
            stamp.generation = Some(Generation {
                epoch: stamp.epoch.id,
                index: number,
            });
            0
        };
        self.data.push(Data::new(stamp, old.log[..kept].to_vec()));
        for server in &mut self.servers {
            server.replica = Replica::default();
        }
    }

    fn write_in_new_sessions(&mut self) {
        let session = self.rng.bits();
        let truth = &self.data[self.current()].truth.states;
        let turn = Turn {
            session: session.into(),
            number: 1,
            after: truth.topic.version,
        };
        let tag = Tag {
            session: session.to_le_bytes(),
            number: 1,
            after: truth.map.version,
            position: 0,
            id: None,
            wants_sum: false,
            is_repeat: false,
        };
        for entry in [
            Entry::Add(self.next_write(), Some(tag)),
            Entry::Publish(self.next_write(), turn),
        ] {
            self.commit(entry);
        }
    }
}
