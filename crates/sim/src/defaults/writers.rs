//! Programs that write to a map. Every acknowledged write must be present, or its surviving writer must get an error.

use {
    super::{
        Programs, Report,
        replay::Replay,
        site::{Collection, Site},
    },
    crate::{
        failure::Failure,
        history::OperationId,
        invariants::node_name,
        queue::Nanos,
        rng::Rng,
        world::{Ended, World},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Event, Lineage},
    mosaik_state::collections::{
        Entry, KeyHasher, Keyed, KeyedOperation, MapKind, Raw, planted::planted, snapshot::Command,
    },
    std::collections::BTreeMap,
};

/// So few that the sides of a fork conflict, and so many that some writes do not.
const KEYS: u64 = 12;

/// The simulator's version of the library's `Notice`, which makes a write fail with `Error::Displaced`.
#[derive(Clone, Copy)]
enum Notice {
    /// Writes are lost if the winning side has a report.
    Possible,
    Certain,
}

/// One process of a program.
#[derive(Default)]
struct Writer {
    life: u32,
    /// The write in flight, with its tag.
    pending: Option<(OperationId, u64)>,
    notice: Option<Notice>,
    /// When a write last failed with `Error::Displaced`.
    told_at: Option<Nanos>,
    /// When the process last submitted a write.
    asked_at: Nanos,
    /// When it submitted the latest write that was acknowledged.
    succeeded_at: Nanos,
}

struct Write {
    node: usize,
    life: u32,
    /// When the write was acknowledged, or last at risk in a merge. Earlier errors say nothing about it.
    since: Nanos,
    is_displaced: bool,
}

pub(super) struct Writers {
    replay: Replay<Keyed<MapKind>>,
    processes: BTreeMap<usize, Writer>,
    acknowledged: BTreeMap<u64, Write>,
}

impl Default for Writers {
    fn default() -> Self {
        Self {
            replay: Replay::new(Keyed::new(KeyHasher::of::<u8>(&Digest::zero()))),
            processes: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
        }
    }
}

impl Programs for Writers {
    const COLLECTION: Collection = Collection::Map;

    fn step(&mut self, world: &mut World, site: &Site, rng: &mut Rng) -> Result<(), Failure> {
        for tag in self.replay.catch_up(world) {
            if let Some(write) = self.acknowledged.get_mut(&tag) {
                write.is_displaced = true;
            }
        }
        self.hear(world);
        for node in site.users() {
            let (state, writer) = (&world.nodes[node], self.processes.entry(node).or_default());
            if writer.life != state.life {
                *writer = Writer {
                    life: state.life,
                    ..Writer::default()
                };
            }
            if state.is_up() && writer.pending.is_none() && rng.chance(25) {
                self.write(world, node, rng.below(KEYS) as u8)?;
            }
        }
        Ok(())
    }

    fn progress(&self, _: &World, since: Nanos) -> Result<(), String> {
        let mut writers = self.processes.iter();
        match writers.find(|(_, writer)| writer.succeeded_at <= since) {
            Some((node, _)) => Err(format!("{} cannot write", node_name(*node))),
            None => Ok(()),
        }
    }
}

impl Writers {
    fn has_reports(&self, lineage: Lineage, version: u64) -> bool {
        let side = self.replay.sides.get(&lineage).into_iter();
        let mut reports = side.flat_map(|side| &side.content().reports.latest);
        reports.any(|report| report.version <= version)
    }

    fn hear(&mut self, world: &mut World) {
        for (operation, node, ended) in core::mem::take(&mut world.ended) {
            let node = node.expect("every write names its node");
            let writer = self.processes.get_mut(&node).expect("it has written");
            if let Some((_, tag)) = writer.pending.take_if(|(of, _)| *of == operation)
                && let Ended::Answered(_) = ended
            {
                writer.succeeded_at = writer.asked_at;
                let write = Write {
                    node,
                    life: writer.life,
                    since: world.now(),
                    is_displaced: false,
                };
                self.acknowledged.insert(tag, write);
            }
        }
        for (node, event) in core::mem::take(&mut world.told) {
            if let Event::Merged {
                from,
                commands,
                dropped,
                ..
            } = event
                && commands.0 > 0
                && !planted("defaults-displaces-silently")
            {
                let own = self
                    .acknowledged
                    .values_mut()
                    .filter(|write| write.node == node);
                for write in own.filter(|write| !write.is_displaced) {
                    write.since = world.now();
                }
                // A member without a vote resubmits nothing, and cannot tell whether the voters will.
                let has_dropped = dropped > 0 || world.nodes[node].is_observer();
                let has_reports = self.has_reports(from, commands.0);
                let writer = self.processes.entry(node).or_default();
                writer.notice = Some(match writer.notice {
                    _ if has_dropped => Notice::Certain,
                    Some(Notice::Possible) if has_reports => Notice::Certain,
                    Some(notice) => notice,
                    None => Notice::Possible,
                });
            }
        }
    }

    fn write(&mut self, world: &mut World, node: usize, key: u8) -> Result<(), Failure> {
        let state = &world.nodes[node];
        let has_reports = self.has_reports(state.lineage, state.machine.commands);
        let writer = self.processes.get_mut(&node).expect("it runs");
        let is_due = |notice: &mut Notice| match *notice {
            Notice::Possible => has_reports,
            Notice::Certain => true,
        };
        if writer.notice.take_if(is_due).is_some() {
            world.tell(0, || format!("{} gets Error::Displaced", node_name(node)));
            writer.told_at = Some(world.now());
            return Ok(());
        }
        let value = world.number().to_le_bytes();
        let insert = KeyedOperation::Insert(Entry {
            key: Raw(&[key]),
            value: Raw(&value),
            ttl: None,
        });
        writer.asked_at = world.now();
        writer.pending = Some(
            self.replay
                .submit(world, node, &Command::Operate(0, insert))?,
        );
        Ok(())
    }

    /// Checks the acknowledged writes against the lineage on which the members agree.
    pub(super) fn finish(
        &mut self,
        world: &World,
        site: &Site,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let side = &self.replay.sides[&world.nodes[0].lineage];
        report.writes = self.acknowledged.len();
        let acknowledged = self.acknowledged.iter();
        for (tag, write) in acknowledged.filter(|(tag, _)| !side.had_effect(**tag)) {
            report.displaced += usize::from(write.is_displaced);
            let writer = &self.processes[&write.node];
            let facts = format!("#{tag} of {} is lost", node_name(write.node));
            if site.keepers().is_some() {
                return Err(site.failure(world, "servers keep every acknowledged write", &facts));
            }
            if writer.life == write.life && writer.told_at.is_none_or(|at| at < write.since) {
                let promise = "an acknowledged write is present, or its writer gets an error";
                return Err(site.failure(world, promise, &facts));
            }
        }
        Ok(())
    }
}
