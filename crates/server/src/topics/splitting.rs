//! Moves about half of a shared log's topics to the new log that the planner has listed (ADR 70).
//!
//! 1. The old log *seals* a batch of topics, which then ignore further commands.
//! 2. They move as a topic's own group does (`moving`). Both logs have the same servers, so no file
//!    is copied.
//! 3. The registry records their new log.
//! 4. The old log forgets their states, but remembers where they went, in case a recovery takes the
//!    registry back.
//!
//! The old log's leader takes these steps. Each can be repeated, so any successor continues.

use {
    super::{
        TopicServer,
        log::{Change, Key, Log, log_id, topic_id},
        replica::Replica,
    },
    core::{convert::Infallible, time::Duration},
    futures::future::join_all,
    mosaik_peers::util::GroupId,
    mosaik_state::cluster::registry::Command,
    mosaik_topics::{state::root, wire::Refusal},
    std::collections::BTreeMap,
    tokio::time::sleep,
};

const INTERVAL: Duration = Duration::from_millis(250);
/// About how many topics move together. Their clients wait until the last has moved.
const BATCH: usize = 64;

/// A topic and its dead letters, which stay in one log.
#[derive(Default)]
struct Family {
    keys: Vec<Key>,
    bytes: u64,
    tag: Option<String>,
    /// Whether another topic of the family has moved already.
    is_parted: bool,
}

/// Chooses the next families for the new log, which already has `moved`. If the families require
/// different tags, chooses all those with one tag. Otherwise chooses those that make the two logs'
/// sizes more equal.
fn choose(mut staying: Vec<Family>, moved: &[Family]) -> Vec<Key> {
    let total = |families: &[Family]| families.iter().map(|family| family.bytes).sum::<u64>();
    let (mut left, mut right) = (total(&staying), total(moved));
    let is_mixed = staying
        .iter()
        .chain(moved)
        .any(|family| Some(&family.tag) != staying.first().map(|first| &first.tag));
    let wanted = match moved.first() {
        Some(first) => first.tag.clone(),
        None => staying
            .iter()
            .map(|family| family.tag.clone())
            .max()
            .flatten(),
    };
    staying.sort_by_key(|family| core::cmp::Reverse((family.is_parted, family.bytes)));
    let mut keys = Vec::new();
    for family in staying {
        let is_due = if is_mixed {
            family.tag == wanted
        } else {
            right + family.bytes < left
        };
        if keys.len() < BATCH && (is_due || family.is_parted) {
            (left, right) = (left - family.bytes, right + family.bytes);
            keys.extend(family.keys);
        }
    }
    keys
}

impl TopicServer {
    /// Returns the families of the listed topics in `log`. `new` is the log to which they would
    /// move.
    fn families(&self, log: &Log, new: &GroupId) -> Vec<Family> {
        let mut families = BTreeMap::<_, Family>::new();
        for store in log.table.stores() {
            let replica = Replica::new(&self.node, log.clone(), store);
            if !replica.is_listed() {
                continue;
            }
            let (store, family) = (&replica.store, root(&replica.store.name).to_owned());
            let family = families.entry(family).or_default();
            family.keys.push(replica.label().key);
            family.bytes += {
                let state = store.state.read();
                state.bytes() + state.memory_bytes()
            };
            let registry = self.node.keeper.state.borrow();
            family.tag = registry.tag_of(&store.id).map(str::to_owned);
            family.is_parted |= store.log != *new && registry.is_parted(&store.id, &store.log, new);
        }
        families.into_values().collect()
    }

    /// Completes the moves of the sealed topics. Returns whether there were any.
    async fn finish_sealed(&self, log: &Log) -> Result<bool, Refusal> {
        let (keeper, from) = (&self.node.keeper, *log.group.id());
        let (mut unrecorded, mut departed) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (label, number) in log.table.leavers() {
            let (id, has_state) = (
                topic_id(&label.name),
                log.table.by_key(&label.key).is_some(),
            );
            let state = keeper.state.borrow();
            let listed = state.directory.objects.get(&id);
            if listed.is_none_or(|object| object.generation != label.generation) {
                continue;
            }
            if state.group_of(&id) == from {
                unrecorded.entry(number).or_default().push((id, label));
            } else if has_state {
                departed.push(label.key);
            }
        }
        let has_work = !unrecorded.is_empty() || !departed.is_empty();
        for (number, labels) in unrecorded {
            let to = log_id(number);
            let arrivals = labels.iter().map(|(id, label)| async move {
                if let Some(store) = log.table.by_key(&label.key) {
                    let replica = Replica::new(&self.node, log.clone(), store);
                    let moved = match self.open_shared(&to) {
                        Some(target) => replica.hand_to(&target, self).await,
                        None => Err(Refusal::offline("the server is opening the new log")),
                    };
                    replica.report_move_failure(moved.as_ref().err());
                    moved?;
                }
                Ok::<_, Refusal>((*id, label.generation))
            });
            let arrivals = join_all(arrivals.collect::<Vec<_>>()).await;
            let topics: Vec<_> = arrivals.iter().flatten().copied().collect();
            if !topics.is_empty() {
                let is_last = false;
                keeper
                    .execute(Command::Transfer {
                        from,
                        to,
                        topics,
                        is_last,
                    })
                    .await?;
            }
            arrivals
                .into_iter()
                .try_for_each(|arrival| arrival.map(drop))?;
        }
        if !departed.is_empty() {
            log.prepare(Change::Depart(departed).into()).await?;
        }
        Ok(has_work)
    }

    /// Seals the next batch, or ends the split. Returns whether it has sealed any.
    async fn seal_next(&self, log: &Log) -> Result<bool, Refusal> {
        let (keeper, from) = (&self.node.keeper, *log.group.id());
        let new = keeper.state.borrow().placement.splits.get(&from).copied();
        let Some(target) = new.and_then(|new| self.open_shared(&new)) else {
            return Ok(false);
        };
        // Begin no move that would have to wait for a server.
        if keeper.is_paused() || !log.is_steady(&self.node) || !target.is_steady(&self.node) {
            return Ok(false);
        }
        target.refresh().await?;
        let to = *target.group.id();
        // A topic of dead letters may be listed, but not in the log yet.
        let parted: Vec<_> = {
            let state = keeper.state.borrow();
            let parted = state
                .logs
                .homes
                .keys()
                .filter(|id| state.is_parted(id, &from, &to));
            parted
                .filter_map(|id| Some(state.topic_name(id)?.to_owned()))
                .collect()
        };
        for name in parted {
            self.open(&name).await?;
        }
        let keys = choose(self.families(log, &to), &self.families(&target, &to));
        if keys.is_empty() {
            let (topics, is_last) = (Vec::new(), true);
            keeper
                .execute(Command::Transfer {
                    from,
                    to,
                    topics,
                    is_last,
                })
                .await?;
            return Ok(false);
        }
        let stores = keys.iter().filter_map(|key| log.table.by_key(key));
        let mut replicas = stores.map(|store| Replica::new(&self.node, log.clone(), store));
        if replicas.any(|replica| replica.check_disks().is_err()) {
            return Ok(false);
        }
        log.prepare(Change::Seal(keys, target.table.number).into())
            .await?;
        Ok(true)
    }

    async fn split(&self, log: &Log) -> Result<(), Refusal> {
        let keeper = &self.node.keeper;
        keeper.serving()?;
        loop {
            // A backup waits for the batch, so that each topic's files belong to one log.
            let no_backup = keeper.item_files.try_read().ok();
            let is_sealed = no_backup.is_some()
                && log.group.is_leader()
                && !self.finish_sealed(log).await?
                && self.seal_next(log).await?;
            if !self.finish_sealed(log).await? && !is_sealed {
                return Ok(());
            }
        }
    }

    pub(super) async fn split_logs(&self) -> Infallible {
        let (keeper, mut finished) = (&self.node.keeper, BTreeMap::new());
        loop {
            sleep(INTERVAL + self.node.groups.pause_after_pass()).await;
            let mut logs = self.shared_logs();
            logs.retain(|log| log.group.is_leader() && log.table.is_current());
            finished.retain(|id, _| logs.iter().any(|log| log.group.id() == id));
            logs.retain(|log| {
                let (id, state) = (log.group.id(), keeper.state.borrow());
                state.placement.splits.contains_key(id)
                    || log.table.has_leavers()
                        && finished.get(id) != Some(&(state.directory.epoch, log.table.revision()))
            });
            let inputs = |log: &Log| (keeper.state.borrow().directory.epoch, log.table.revision());
            let splits = logs
                .iter()
                .map(async |log| (*log.group.id(), inputs(log), self.split(log).await));
            for (id, inputs, outcome) in join_all(splits.collect::<Vec<_>>()).await {
                match outcome {
                    Ok(()) => drop(finished.insert(id, inputs)),
                    // A topic whose move keeps failing reports that.
                    Err(refusal) => debug!(?refusal, "cannot split a shared log yet"),
                }
            }
        }
    }
}

#[test]
fn a_split_ends_with_equal_halves_or_with_one_tag_in_the_new_log() {
    use mosaik_primitives::{Digest, prng::Prng};
    for seed in 0..200 {
        let mut random = Prng::new(seed);
        let tags = [None, Some("ssd"), Some("gpu")];
        let all: Vec<_> = (0..=random.next() % 300)
            .map(|number| {
                let tag = tags[(random.next() % (1 + seed % 3)) as usize];
                (
                    Key::Own(Digest::hash(&number.to_le_bytes())),
                    1 << (random.next() % 20),
                    tag,
                )
            })
            .collect();
        let families = |keys: &[Key], has_moved: bool| -> Vec<_> {
            let part = all
                .iter()
                .filter(|(key, ..)| keys.contains(key) == has_moved);
            part.map(|(key, bytes, tag)| Family {
                keys: vec![*key],
                bytes: *bytes,
                tag: tag.map(str::to_owned),
                is_parted: false,
            })
            .collect()
        };
        let mut moved = Vec::new();
        while let batch @ [_, ..] = &choose(families(&moved, false), &families(&moved, true))[..] {
            moved.extend_from_slice(batch);
        }
        let [old, new] = [false, true].map(|has_moved| families(&moved, has_moved));
        assert!(
            !old.is_empty() && (all.len() == 1 || !new.is_empty()),
            "seed {seed}"
        );
        if all.iter().all(|(.., tag)| *tag == all[0].2) {
            let [left, right] =
                [&old, &new].map(|part| part.iter().map(|one| one.bytes).sum::<u64>());
            let largest = all.iter().map(|(_, bytes, _)| *bytes).max().unwrap();
            assert!(left.abs_diff(right) <= largest, "seed {seed}");
        } else {
            assert!(
                new.iter().all(|family| family.tag == new[0].tag),
                "seed {seed}"
            );
            assert!(
                old.iter().all(|family| family.tag != new[0].tag),
                "seed {seed}"
            );
        }
    }
}
